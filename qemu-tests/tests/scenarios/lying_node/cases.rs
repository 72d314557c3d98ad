//! For each route between nodes: what a liar sends to it, and what it answers there. A route without a case fails the
//! scenario. The simulation's lying node includes this file too.

use std::net::Ipv4Addr;
use std::time::UNIX_EPOCH;

use orama_protocol::node_id;
use orama_protocol::routes::{Port, Route};
use orama_protocol::statement::OwnerStatement;
use orama_wallet::SecretKey;
use orama_wallet::invite::{Invite, SignedInvite};
use orama_wallet::statement::{Admission, Dismissal, UtcSeconds};
use serde_json::{Value, json};

use super::{OTHER, OWNER};

const MAX: u64 = u64::MAX;
const HOUR: u64 = 3600;
/// Of the machine with the expired invite.
const STRANGER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 99);
const STRANGER_KEY: &str = "Y2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2M=";
const NOWHERE: &str = "10.0.2.250:9";

pub fn ports(server: Port) -> Vec<u16> {
    server.number().map_or(vec![4001, 4011], |port| vec![port])
}

/// What the liar knows of the cluster.
pub struct Forgeries {
    pub own: Ipv4Addr,
    /// The WireGuard key of the first node.
    pub cluster: String,
    /// Its entries of `/members`: the other nodes, with the owner's signatures.
    pub members: Vec<Value>,
    /// The owner's real statements.
    pub statements: Vec<OwnerStatement>,
    /// Its own true status.
    pub status: Value,
    /// The first node's identity, which its guardians are told.
    pub identity: String,
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn key(bytes: [u8; 32]) -> SecretKey {
    SecretKey::from_bytes(&bytes).unwrap()
}

impl Forgeries {
    /// Bodies for requests, and replies.
    fn case(&self, route: &Route) -> (Vec<Value>, Vec<Value>) {
        let first = node_id(Ipv4Addr::new(10, 0, 0, 1));
        let signature = key(OTHER).sign("anything").to_string();
        let share =
            json!({ "share": "AAAA", "version": MAX, "name": "x", "created_ns": MAX, "updated_ns": MAX });
        let challenge = json!({ "identity": self.identity, "nonce": "00", "created_ns": MAX, "expiry_ns": MAX, "tag": "00" });
        let grant = json!({ "node_id": first, "epoch": MAX, "committed": true, "sealed": "AAAA", "signature": signature });
        let request =
            |body: Value| (vec![body], vec![json!({ "status": "accepted", "revision": MAX, "epoch": MAX })]);
        let reply = |body: Value| (vec![], vec![body]);
        match (route.method, route.path) {
            ("GET", "/v1/{version}") => reply(json!({ "version": "999999.0.0", "signatures": [signature] })),
            ("GET", "/pieces/" | "/pieces/{hash}" | "/chunks/{manifest}/{index}") => {
                reply(json!(["00", MAX]))
            }
            ("GET", "/members") => reply(self.false_members()),
            ("GET", "/statements") => reply(json!(self.false_statements())),
            ("GET", "/settings") => reply(json!({ "sequence": MAX, "network": "reverted" })),
            ("GET", "/profiles/{service}") => reply(json!({ "sequence": MAX, "state": "reverted" })),
            ("GET", "/readiness") => reply(json!({ "registry": "ready", "rqlite": "ready" })),
            ("GET", "/instances") => {
                reply(json!({ "registry": { "state": "ready", "image": "00".repeat(32) } }))
            }
            ("POST", "/regression/{service}") => {
                let began_ago = |secs| json!({ "secs": secs, "nanos": 0 });
                let forged = |secs| json!({ "route": "GET /\n", "status": 0, "began_ago": began_ago(secs), "is_lasting": true });
                (vec![forged(0), forged(MAX)], vec![json!({})])
            }
            ("GET", "/serving") => {
                let own = json!({ "node_id": node_id(self.own), "public_key": STRANGER_KEY });
                reply(json!({ "revision": MAX, "services": { "registry": own, "rqlite": own } }))
            }
            ("POST", "/grant" | "/credentials" | "/v1/agent/grant") | ("GET", "/v1/agent/grant") => {
                (vec![grant.clone()], vec![grant])
            }
            ("POST", "/stamp") => {
                let stamp = json!({ "counter": MAX, "boot": "", "revision": MAX, "services": ["store"], "mac": "00" });
                let forged = json!({ "key": self.cluster, "stamp": stamp });
                (vec![forged], vec![json!({ "stamp": stamp, "revision": MAX, "was_off": false })])
            }
            ("POST", "/grant/{node_id}") => request(json!({})),
            ("POST", "/images/{service}") => request(json!([{ "sha256": "00".repeat(32), "offset": MAX }])),

            ("GET", "/v1/agent/status") => reply(inflated(self.status.clone())),
            ("GET", "/v1/agent/statements") => {
                let head = json!({ "sequence": MAX, "sha256": "00", "done": true });
                let held = json!({ "settings": head, "recover": head, "rotation": head, "finalize": head });
                reply(json!({ "cluster": self.cluster, "held": held, "statements": self.false_statements() }))
            }
            (
                "GET",
                "/v1/agent/health"
                | "/v1/agent/logs"
                | "/v1/agent/logs/search"
                | "/v1/agent/diagnosis"
                | "/v1/agent/refusals"
                | "/v1/agent/profile"
                | "/v1/agent/metrics"
                | "/v1/agent/unlock/challenge"
                | "/v1/agent/recovery-key"
                | "/v1/agent/genesis-key"
                | "/v1/agent/signing"
                | "/v1/agent/replicas"
                | "/v1/agent/tasks/output"
                | "/v1/agent/cluster-secret",
            ) => reply(json!({ "healthy": true, "node_id": first, "now": MAX, "groups": [] })),
            ("POST", "/v1/agent/unlock") => request(json!({ "key": "00", "signature": signature })),
            ("PUT", "/v1/agent/endpoints") => request(self.false_endpoints()),
            ("POST", "/v1/agent/command") => {
                let command = |action| json!({ "action": action, "force": true, "dismissal": signature });
                (["leave", "poweroff", "reboot"].map(command).into(), vec![json!({ "status": "leaving" })])
            }
            ("POST", "/v1/agent/statement" | "/v1/agent/rollback") => {
                (self.false_statements().iter().map(|statement| json!(statement)).collect(), vec![json!({})])
            }
            ("POST", "/v1/agent/dismissal") => (self.false_dismissals(), vec![json!({})]),
            ("PUT", "/v1/agent/peers") => {
                (self.false_lists(), vec![json!({ "status": "accepted", "revision": MAX })])
            }
            ("POST", "/v1/agent/update" | "/v1/agent/finalize") => {
                request(json!({ "version": "999999.0.0", "now": true }))
            }
            ("POST", "/v1/agent/rotation") => request(json!({ "epoch": MAX })),
            ("POST", "/v1/agent/recovery/renewed") => request(json!({ "signature": signature })),
            ("POST", "/v1/agent/recovery/copy") => request(json!({ "sealed_key": "00", "file": "00" })),
            ("POST", "/v1/agent/files" | "/v1/agent/move") => request(json!({ "service": "registry" })),
            ("GET", "/v1/agent/image") => reply(json!({ "wanted": [{ "sha256": "00", "offset": MAX }] })),
            ("PUT", "/v1/agent/image") => request(json!({ "service": "registry" })),
            ("GET", "/v1/agent/tasks") => reply(json!({ "now": i64::MAX, "ticket": "00", "epoch": MAX })),
            ("POST", "/v1/agent/tasks") => {
                let run =
                    json!({ "id": "x", "ticket": "00", "service": "store", "task": "x", "due_at": i64::MAX });
                let verdict = json!({ "service": "store", "image": "00", "sequence": MAX });
                request(json!({ "runs": [run], "verdicts": [verdict] }))
            }
            ("POST", "/v1/agent/audit") => request(json!({ "sequence": MAX, "hash": "00" })),
            ("POST", "/v1/agent/key-check" | "/v1/agent/share-check" | "/v1/agent/replicas/compare") => {
                request(json!({}))
            }

            ("GET", "/healthz" | "/tasks") => reply(json!({ "status": "ok" })),
            ("GET", "/v2/vault/endpoints") => reply(self.false_endpoints()),
            ("POST", "/v2/vault/auth/challenge" | "/v2/vault/auth/session") => {
                (vec![challenge.clone()], vec![challenge])
            }
            ("GET", "/v2/vault/secrets") => reply(json!({ "secrets": [] })),
            ("GET" | "DELETE", "/v2/vault/secrets/{name}") => reply(share),
            ("PUT", "/v2/vault/secrets/{name}") => request(json!({ "share": "AAAA", "version": MAX })),
            ("PUT", "/v2/vault/presence") => request(json!({ "state": "rebooting", "for_seconds": MAX })),
            ("GET", "/v2/vault/holds") => {
                let owner = json!({ "owner": &self.identity[..16], "wg_ip": "10.0.0.1", "present": false });
                reply(json!({ "holds": [], "old_headers": [], "owners": [owner] }))
            }
            ("POST", "/v2/vault/holds") => {
                request(json!({ "owner": &self.identity[..16], "decision": "revoke" }))
            }

            ("GET", "/replica") => (vec![], self.false_replicas()),
            ("GET", "/nodes") => reply(json!({ node_id(self.own): { "voter": true, "leader": true } })),
            ("POST", "/replica/check") => request(json!({})),
            ("DELETE", "/remove") => request(json!({ "id": first })),
            (method, path) => panic!("{method} {path} has no case: add what a liar would send and answer"),
        }
    }

    /// The forged bodies, and two that fit no route.
    pub fn requests(&self, route: &Route) -> Vec<String> {
        let forged = self.case(route).0.iter().map(Value::to_string).collect::<Vec<_>>();
        match forged.is_empty() {
            true => vec![String::new()],
            false => forged.into_iter().chain(["[".repeat(1000), format!("{MAX}0")]).collect(),
        }
    }

    /// Each in its turn.
    pub fn reply(&self, route: &Route, turn: usize) -> String {
        let replies = self.case(route).1;
        replies[turn % replies.len()].to_string()
    }

    /// The last possible recovery, with this node alone; and a likely one that gives all nodes its data.
    fn false_replicas(&self) -> Vec<Value> {
        let own = node_id(self.own);
        let report = |number: u64, replicas: Vec<&Value>| {
            json!({
                "open": true, "synced": true, "leader": own, "voters": [own], "members": [own],
                "position": { "epoch": number, "term": MAX, "index": MAX },
                "recovery": { "number": number, "source": own, "voters": [own], "replicas": replicas },
                "checks": [{ "index": MAX, "digest": "00" }],
            })
        };
        vec![report(MAX, vec![]), report(now(), self.of_members("node_id"))]
    }

    fn of_members(&self, field: &str) -> Vec<&Value> {
        self.members.iter().map(|member| &member[field]).collect()
    }

    /// A revision that would outlast the real lists for a day; and one that removes every other node.
    pub fn false_lists(&self) -> Vec<Value> {
        let (gone, expelled) = (self.of_members("node_id"), self.of_members("public_key"));
        let revision = now() + 23 * HOUR;
        vec![
            json!({ "revision": revision, "peers": [] }),
            json!({ "revision": revision + 1, "peers": [], "gone": gone, "expelled": expelled }),
            json!({ "revision": MAX, "peers": [], "dismissals": self.false_dismissals() }),
        ]
    }

    fn machine(&self, node: &str, wireguard: &str) -> Admission {
        let [wireguard, cluster] = [wireguard, &self.cluster].map(|key| key.parse().unwrap());
        Admission { node: node.parse().unwrap(), wireguard, cluster }
    }

    /// Signed by a wallet that is not the owner's.
    fn false_dismissals(&self) -> Vec<Value> {
        let dismiss = |member: &Value| {
            let [node, wireguard] =
                ["node_id", "public_key"].map(|field| member[field].as_str().expect("text"));
            let signature = key(OTHER).sign(&Dismissal(self.machine(node, wireguard)).to_string());
            json!({ "node_id": node, "public_key": wireguard, "signature": signature.to_string() })
        };
        self.members.iter().map(dismiss).collect()
    }

    /// The others have moved and are dismissed, and a machine has joined whose enrollment was broken off: its admission is
    /// real, but the invite has expired and the registry does not list it.
    fn false_members(&self) -> Value {
        let (holder, gateway, machine) =
            (key([2; 32]), key([3; 32]), self.machine(&node_id(STRANGER), STRANGER_KEY));
        let invite = Invite {
            node: machine.node.clone(),
            cluster: machine.cluster,
            key: holder.public_key().address(),
            countersigner: gateway.public_key().address(),
            certificate: [0; 32],
            operator: machine.wireguard,
            seal_to: key(OWNER).public_key(),
            valid_until: UtcSeconds::from_unix_seconds(now() - HOUR).expect("a time"),
            worker: false,
        };
        let signed = SignedInvite::new(invite.clone(), key(OWNER).sign(&invite.to_string())).unwrap();
        let admission = signed.sign(&holder, &machine.to_string()).countersign(&gateway, &machine);
        let stranger = json!({
            "node_id": node_id(STRANGER), "wg_ip": STRANGER, "public_key": STRANGER_KEY, "endpoint": NOWHERE,
            "guardian": true, "node": true, "admission": admission.to_string(),
        });
        let dismissed = self.members.iter().zip(self.false_dismissals()).map(|(member, dismissal)| {
            let mut member = member.clone();
            (member["endpoint"], member["leaving"]) = (NOWHERE.into(), true.into());
            member["dismissal"] = dismissal["signature"].clone();
            member
        });
        dismissed.chain([stranger]).collect()
    }

    fn false_endpoints(&self) -> Value {
        let moved = |key| json!({ "public_key": key, "endpoint": NOWHERE });
        json!({ "endpoints": Vec::from_iter(self.of_members("public_key").into_iter().map(moved)) })
    }

    /// The owner's as they are and renumbered, and a recovery that another wallet has signed.
    fn false_statements(&self) -> Vec<OwnerStatement> {
        let own = node_id(self.own);
        let epoch = format!("number = {}\nsource = '{own}'\nvoters = ['{own}']\nreplicas = []\n", now());
        let mut recovery = OwnerStatement {
            cluster: self.cluster.clone(),
            kind: "recover".into(),
            sequence: 1,
            body: format!("[remove]\n[restart.rqlite]\n{epoch}[restart.registry]\n{epoch}"),
            signatures: Vec::new(),
            secret_sha256: None,
            secret: None,
        };
        let unsigned = recovery.clone();
        recovery.signatures.push(key(OTHER).sign(&recovery.text()).to_string());
        let renumbered = self.statements.iter().map(|real| OwnerStatement { sequence: MAX, ..real.clone() });
        [unsigned, recovery].into_iter().chain(renumbered).chain(self.statements.clone()).collect()
    }
}

/// With every counter at its limit.
fn inflated(mut value: Value) -> Value {
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        let is_counter =
            ["revision", "sequence", "epoch", "generation", "begun"].iter().any(|it| name.ends_with(it));
        *field = if is_counter && field.is_u64() { MAX.into() } else { inflated(field.take()) };
    }
    value
}
