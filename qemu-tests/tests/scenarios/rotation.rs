//! docs/runbooks/rotate-secret.md. One of seven nodes is revoked with its volume open. The other six rotate under writes,
//! one of them off. Then nothing from that volume is accepted, even from inside the mesh. A second rotation follows a
//! succession, and loses its command and the power of every node. Only as processes, whose volumes can be read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qemu_tests::artifacts::Image;
use qemu_tests::http::{Request, send};
use qemu_tests::node::{self, Database, PATIENCE};
use qemu_tests::outcome::OrFail;
use qemu_tests::vm::Inside;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::chaos::clients::password;
use super::chaos::cluster::{Cluster, Member};

/// Places among the members.
const REVOKED: usize = 6;
const OFF: usize = 1;

#[test]
fn after_a_rotation_nothing_on_a_revoked_volume_is_accepted() {
    let mut cluster = Cluster::start_with(Image::Whole, "rotation", 7, |_| ());
    let backup_key = cluster.owned.with_wallet(&["backup", "init"]).or_fail()["recipient"].clone();
    on_another_machine(&mut cluster, &["login"]).unwrap();
    let loot = Loot::take(&cluster, &cluster.members[REVOKED].replica.inside);
    let before = loot.accepted(&cluster, &cluster.members[OFF]);
    for door in ["agent", "registry", "rqlite", "gateway", "certificate", "Raft"] {
        assert!(before.iter().any(|it| it.starts_with(door)), "the loot never opened {door}: {before:?}");
    }

    let revoked = cluster.members.remove(REVOKED).id;
    cluster.ask_all_gateways();
    cluster.owned.with_wallet(&["node", "revoke", &revoked, "--yes"]).or_fail();
    wait_alarm(&cluster, true);
    cluster.check();
    let off = cluster.members[OFF].machine;
    cluster.owned.fleet.machine(off).power_cut().or_fail();
    let plan: Value =
        cluster.owned.wait("a plan", || cluster.owned.orama(&["cluster", "rotate", "--dry-run"]));
    let behind = json!([cluster.members[OFF].id]);
    assert_eq!((&plan["exposed"], &plan["behind"]), (&json!([revoked]), &behind), "{plan}");
    cluster.owned.with_wallet_of("other", &["cluster", "rotate", "--yes"]).expect_err("not the owner");

    wait_for_writes(&cluster);
    cluster.ledger.take_longest_pause();
    let began = Instant::now();
    let rotated = cluster.rotate();
    let took = began.elapsed();
    assert_eq!((&rotated["epoch"], &rotated["behind"]), (&json!(1), &behind), "{rotated}");
    assert_eq!(rotated["withdrawn"], json!(["API key first", "API key minted"]), "{rotated}");
    wait_for_writes(&cluster);
    let pause = cluster.ledger.take_longest_pause();
    let measured = format!("the rotation took {took:.1?}, and writes paused for {pause:.1?}");
    // The output of a scenario that passes is not shown.
    std::fs::write(cluster.owned.fleet.folder().join("pause.txt"), &measured).or_fail();
    cluster.note(measured);
    wait_alarm(&cluster, false);

    cluster.owned.fleet.machine(off).power_on().or_fail();
    cluster.check();
    for member in &cluster.members {
        assert_eq!(loot.accepted(&cluster, member), [""; 0], "at {}", member.id);
    }
    cluster.note("the node that was off has caught up, and the loot opens nothing".into());
    what_the_owner_has_still_works(&mut cluster, &backup_key);

    cluster.succeed();
    cluster.rotate_through_power_cut(&[0, 1, 2, 3, 4, 5], Duration::from_millis(700));
    cluster.check();
    let plan: Value = cluster.owned.orama(&["cluster", "rotate", "--dry-run"]).or_fail();
    assert_eq!(plan["epoch"], 3, "the second command must resume, not rotate again: {plan}");
    cluster.replace(0, false);
    cluster.check();
}

fn wait_alarm(cluster: &Cluster, is_raised: bool) {
    cluster.owned.wait_report("whether a rotation is due", |report| {
        report.cluster_alarms.iter().any(|alarm| alarm.name == "rotation") == is_raised
    });
}

fn wait_for_writes(cluster: &Cluster) {
    let since = Instant::now();
    for (_, Member { id, client, .. }) in
        cluster.members.iter().enumerate().filter(|(place, _)| *place != OFF)
    {
        cluster.owned.wait(&format!("a write through {id}"), || {
            client.served_since(since).then_some(()).ok_or("none")
        });
    }
}

/// An environment of its own, with nothing but the wallet.
fn on_another_machine(cluster: &mut Cluster, command: &[&str]) -> Result<(), String> {
    let access = std::mem::take(&mut cluster.owned.access);
    let arguments = [command, &["--env", "laptop", "--gateway", &access[0].1]].concat();
    let done = match command {
        ["login"] => cluster.owned.with_wallet(&arguments),
        _ => cluster.owned.orama(&arguments),
    };
    cluster.owned.orama::<Value>(&["env", "use", "default"]).or_fail();
    cluster.owned.access = access;
    done.map(drop).map_err(|error| error.to_string())
}

fn what_the_owner_has_still_works(cluster: &mut Cluster, backup_key: &Value) {
    let refused = on_another_machine(cluster, &["alarms", "list"]).expect_err("its pin is the old one");
    assert!(refused.contains("login"), "{refused}");
    on_another_machine(cluster, &["login"]).unwrap();
    on_another_machine(cluster, &["alarms", "list"]).unwrap();

    let Member { id, replica, .. } = &cluster.members[0];
    let secret: Value = cluster.owned.orama(&["secret", "rqlite"]).or_fail();
    assert_eq!(secret["secret"], password(&replica.inside, "rqlite").unwrap());
    let status: Value = cluster.owned.orama(&["backup", "status"]).or_fail();
    assert_eq!(&status["recipient"], backup_key, "{status}");
    let overlay = cluster.owned.overlay(id).or_fail();
    let answer =
        cluster.owned.wait("the node file's tunnel", || overlay.ask("GET", "/v1/agent/status", None, ""));
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// What root on a control-plane node finds, or makes from it.
struct Loot {
    /// By what they are.
    secrets: BTreeMap<String, String>,
    api_keys: [PathBuf; 2],
    certificate: PathBuf,
    raft_certificates: [String; 2],
}

impl Loot {
    fn take(cluster: &Cluster, volume: &Inside) -> Self {
        let (gateway, folder) = (volume.data("gateway"), cluster.owned.fleet.folder());
        let keep = |name: &str, content: &str| {
            std::fs::write(folder.join(name), content).or_fail();
            folder.join(name)
        };
        let first = read(&gateway.join("operator.key"));
        let minted: Value =
            cluster.owned.orama(&["operator", "key", "create", "minted", "--role", "own"]).or_fail();
        let mut secrets = agent_tokens(&gateway);
        assert_eq!(secrets.len(), cluster.members.len());
        secrets.extend(
            ["registry", "rqlite"].map(|service| (service.into(), password(volume, service).unwrap())),
        );
        secrets.insert("first key".into(), first.clone());
        Self {
            secrets,
            api_keys: [keep("first", &first), keep("minted", minted["key"].as_str().expect("a key"))],
            certificate: keep("stolen.crt", &read(&gateway.join("tls.crt"))),
            raft_certificates: raft_certificates(volume),
        }
    }

    /// Tries everything at every door of this node. Each must answer.
    fn accepted(&self, cluster: &Cluster, Member { replica, machine, .. }: &Member) -> Vec<String> {
        let (network, address) = (Arc::new(replica.inside.network().or_fail()), replica.address);
        let mut accepted = Vec::new();
        for (name, secret) in &self.secrets {
            let bearer = format!("Bearer {secret}");
            let request =
                Request { headers: &[("Authorization", &bearer)], ..Request::get("/v1/agent/status") };
            let answers = [
                ("agent", send(&network, node::agent(address), &request, PATIENCE)),
                ("registry", Database::registry(Arc::clone(&network), secret).get(address, "/status")),
                ("rqlite", Database::new(Arc::clone(&network), secret).get(address, "/status")),
            ];
            for (door, answer) in answers {
                accepted.extend((answer.or_fail().status != 401).then(|| format!("{door}: {name}")));
            }
        }
        let url = format!("https://{}", cluster.owned.fleet.public_address(*machine));
        let current = [&cluster.owned.access[1].1, &cluster.owned.access[2].1].map(PathBuf::from);
        let mut ask = |door: &str, [ca, key]: [&Path; 2], refusal: &str| {
            let (ca, key) = (ca.display().to_string(), key.display().to_string());
            match cluster.owned.orama::<Value>(&[
                "alarms",
                "list",
                "--gateway",
                &url,
                "--ca",
                &ca,
                "--api-key-file",
                &key,
            ]) {
                Ok(_) => accepted.push(format!("{door}: {ca}, {key}")),
                Err(error) => assert!(error.message().contains(refusal), "{error}"),
            }
        };
        self.api_keys.iter().for_each(|key| ask("gateway", [&current[0], key], "answered 4"));
        // Whoever has its key could pose as a gateway to a CLI that still trusts it.
        ask("certificate", [&self.certificate, &current[1]], "is not trusted");
        // A Raft port trusts exactly its own certificate.
        let own = raft_certificates(&replica.inside);
        accepted
            .extend(self.raft_certificates.iter().filter(|it| own.contains(it)).map(|_| "Raft".to_owned()));
        accepted
    }
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

fn raft_certificates(volume: &Inside) -> [String; 2] {
    ["registry", "rqlite"].map(|service| read(&volume.data(service).join("node.crt")))
}

/// Of all nodes, from the gateway's copy of the registry and the key that seals it.
pub fn agent_tokens(gateway: &Path) -> BTreeMap<String, String> {
    let pem = read(&gateway.join("tls.key"));
    let der = STANDARD.decode(String::from_iter(pem.lines().filter(|line| !line.starts_with('-')))).or_fail();
    let seal: [u8; 32] = Sha256::new_with_prefix("orama registry seal 1").chain_update(der).finalize().into();
    let copy: Value = serde_json::from_str(&read(&gateway.join("standby.json"))).or_fail();
    let rows: Vec<(String, String)> = serde_json::from_value(copy["rows"].clone()).or_fail();
    let token = |(_, row): &(String, String)| {
        let cells: Vec<Value> = serde_json::from_str(row).or_fail();
        let [id, address, key, sealed] = [0, 1, 2, 5].map(|cell| cells[cell].as_str().expect("text"));
        let what = format!("the agent token of {id} at {address} with the key {key}");
        let token = orama_wallet::open_between(&seal, what.as_bytes(), sealed).or_fail();
        (format!("token of {id}"), String::from_utf8_lossy(&token).into_owned())
    };
    rows.iter().filter(|(table, _)| table == "wireguard_peers").map(token).collect()
}
