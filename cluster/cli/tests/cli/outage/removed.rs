//! A node that was forced out and still runs must not be taken for a member, on any operator's machine.

use orama_config::statement::{draft, of_successions};
use orama_protocol::checkpoint::Checkpoint;
use orama_protocol::replicas::{Epoch, Group, Position, Recovery, Replica, ReplicaState, ReplicaSurvey};
use orama_protocol::statement::{Body, OwnerStatement};
use orama_protocol::update::RELEASE_PORT;
use orama_wallet::SecretKey;
use orama_wallet::owner::{Holder, Owner, Succession};
use orama_wallet::statement::{Admission, Dismissal};

use super::*;
use crate::support::FakeGateway;

const CLUSTER: &str = "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=";

/// What an unlocked node stores.
#[derive(Default)]
struct Stored {
    members: Vec<Value>,
    statements: Vec<OwnerStatement>,
    /// The recovery that its group has begun.
    epoch: Option<Epoch>,
}

fn wallet(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn statement(body: &impl Body, by: &SecretKey) -> OwnerStatement {
    let mut statement = draft(CLUSTER, 1, body).unwrap();
    statement.signatures.push(by.sign(&statement.text()).to_string());
    statement
}

/// The owner after each of these wallets has taken the cluster over from the one before it.
fn successions(wallets: &[u8]) -> OwnerStatement {
    let (mut current, mut signer) = (Owner::from(owner().public_key().address()), owner());
    for heir in wallets.iter().copied().map(wallet) {
        let holder = Holder { wallet: heir.public_key().address(), seal_to: heir.public_key() };
        let next = Succession::new((&current, CLUSTER), (1, vec![holder]), [""; 0]).unwrap();
        current = next.signed(&[signer.sign(&next.text()), heir.sign(&next.text())]).unwrap();
        signer = heir;
    }
    of_successions(&current).unwrap()
}

impl Stored {
    fn dismissal(of: Node, by: &SecretKey) -> Self {
        let (node_id, key) = (of.id(), of.key.to_string());
        let (node, wireguard) = (node_id.parse().unwrap(), key.parse().unwrap());
        let text = Dismissal(Admission { node, wireguard, cluster: CLUSTER.parse().unwrap() }).to_string();
        let entry = json!({ "node_id": node_id, "public_key": key, "dismissal": by.sign(&text).to_string() });
        Self { members: vec![entry], ..Self::default() }
    }

    fn recovery(without: Node, by: &SecretKey) -> Self {
        let epoch = Epoch { number: 1, source: "survivor".into(), voters: [].into(), replicas: [].into() };
        let recovery = Recovery {
            remove: [(without.id(), without.key.to_string())].into(),
            restart: [("rqlite".to_owned(), epoch.clone())].into(),
        };
        Self { statements: vec![statement(&recovery, by)], epoch: Some(epoch), ..Self::default() }
    }

    fn checkpoint(of: Node, by: &SecretKey) -> Self {
        let mut checkpoint = Checkpoint::default();
        checkpoint.add(&of.id(), &of.key.to_string(), 0);
        Self { statements: vec![statement(&checkpoint, by)], ..Self::default() }
    }

    fn after(mut self, heirs: &[u8]) -> Self {
        self.statements.push(successions(heirs));
        self
    }
}

impl Node {
    /// The survey of a node whose only other voter is unreachable.
    fn survey(self, unreachable: Self, epoch: Option<Epoch>) -> Value {
        let (position, voters) =
            (Position { epoch: 0, term: 1, index: 9 }, [self.id(), unreachable.id()].into());
        let state = ReplicaState { position, voters, ..ReplicaState::default() };
        let replicas = [(self.id(), Replica::Running(state)), (unreachable.id(), Replica::Unreachable)];
        let group = Group { service: "rqlite".into(), epoch, replicas: replicas.into() };
        json!(ReplicaSurvey { node_id: self.id(), now: 1000, groups: vec![group], ..Default::default() })
    }

    /// Starts it unlocked, with these peers. It does not reach the first of `silent`.
    fn start_with(self, stored: Stored, heard: &[Self], silent: &[Self]) {
        let Stored { members, statements, epoch } = stored;
        let (status, survey) = (Self::status("running", heard, silent), self.survey(silent[0], epoch));
        self.listen(RELEASE_PORT, move |request, _| {
            assert_eq!((request.line.as_str(), request.authorization.as_str()), ("GET /members", ""));
            ok(&json!(members).to_string())
        });
        self.listen(AGENT_PORT, move |request, _| match request.line.as_str() {
            "GET /v1/agent/status" => ok(&status.to_string()),
            "GET /v1/agent/replicas" => ok(&survey.to_string()),
            "GET /v1/agent/statements?full=true" => {
                ok(&json!({ "cluster": CLUSTER, "statements": statements }).to_string())
            }
            "PUT /v1/agent/endpoints" => ok(r#"{"changed":1}"#),
            other => panic!("{other}"),
        });
    }

    /// Starts a gateway that lists only this node, and makes the CLI use it. Without a `status`, the request
    /// for the node's status fails.
    fn start_gateway(self, orama: &Orama, unreachable: Self, status: Option<Value>) -> FakeGateway {
        let node = json!({ "node_id": self.id(), "wg_ip": self.address, "public_ip": "", "role": "agent",
            "reachable": true, "healthy": false, "phase": "running", "version": "1", "unhealthy_services": [],
            "detail": "" });
        let report = json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node] });
        let gateway =
            FakeGateway::start(move |request, _| match (request.line.split('?').next().unwrap(), &status) {
                ("GET /v1/fleet/report", _) => ok(&report.to_string()),
                ("GET /v1/node/status", Some(status)) => ok(&status.to_string()),
                ("GET /v1/node/replicas", _) => ok(&self.survey(unreachable, None).to_string()),
                _ => error(404, "not found"),
            });
        let settings = format!("gateway = '{}'\napi_key_file = 'api.key'\n", gateway.url());
        orama.file(".config/orama/environment.toml", &settings);
        gateway
    }
}

/// The first node has the lowest address, so a recovery would ask it. Returns whether the plan was made
/// without it, for what it and the second node store. Each call needs its own `last` and `last + 1`.
fn is_ignored(last: u8, stored: impl FnOnce(Node) -> [Stored; 2]) -> bool {
    let orama = operator();
    let [first, second] = [last, last + 1].map(|last| Node::enrolled(&orama, last));
    let dead = Node::enrolled(&Orama::new(), 250);
    for (node, stored) in [first, second].into_iter().zip(stored(first)) {
        node.start_with(stored, &[], &[dead]);
    }
    let ran = run(&orama, "--json cluster recover --dry-run");
    let plan: Value = serde_json::from_str(&ran.out).unwrap_or_else(|_| panic!("{ran:?}"));
    let is_ignored = ran.err.contains(&format!("ignoring {}", first.id()));
    assert!(!ran.err.contains("which nodes were removed"), "{ran:?}");
    let source = if is_ignored { second } else { first };
    assert_eq!(plan["services"][0]["source"], source.id(), "{ran:?}");
    is_ignored
}

type Proof = fn(Node, &SecretKey) -> Stored;

const PROOFS: [Proof; 3] = [Stored::dismissal, Stored::recovery, Stored::checkpoint];

#[test]
fn a_recovery_ignores_a_node_whose_signed_removal_another_node_has() {
    for (last, proof) in (150..).step_by(4).zip(PROOFS) {
        assert!(is_ignored(last, |node| [Stored::default(), proof(node, &owner())]), "{last}");
        // The removed node has missed the change of owner.
        let by_heir = |node| [Stored::default(), proof(node, &wallet(2)).after(&[2])];
        assert!(is_ignored(last + 2, by_heir), "{last}");
    }
}

#[test]
fn a_lying_node_cannot_have_a_member_ignored() {
    for (last, proof) in (170..).step_by(8).zip(PROOFS) {
        assert!(!is_ignored(last, |node| [Stored::default(), proof(node, &wallet(2))]), "a stranger, {last}");
        let earlier_machine = |node| Node { key: PrivateKey::generate().public(), ..node };
        let replayed = |node| [Stored::default(), proof(earlier_machine(node), &owner())];
        assert!(!is_ignored(last + 2, replayed), "an earlier machine with its id, {last}");
        let hidden = |node| [Stored::default().after(&[2]), proof(node, &owner())];
        assert!(!is_ignored(last + 4, hidden), "a former owner, {last}");
        let forked = |node| [Stored::default().after(&[2]), proof(node, &wallet(4)).after(&[3, 4])];
        assert!(!is_ignored(last + 6, forked), "a former owner's longer fork, {last}");
    }
}

#[test]
fn a_recovery_that_was_signed_but_never_begun_removes_no_node() {
    let dropped = |node| [Stored::default(), Stored { epoch: None, ..Stored::recovery(node, &owner()) }];
    assert!(!is_ignored(200, dropped));
}

#[test]
fn reconnect_does_not_wait_for_a_node_that_another_operator_has_removed() {
    let orama = operator();
    let [removed, member] = [202, 203].map(|last| Node::enrolled(&orama, last));
    let [moved, dead] = [204, 250].map(|last| Node::enrolled(&Orama::new(), last));
    removed.start_with(Stored::default(), &[], &[moved]);
    member.start_with(Stored::dismissal(removed, &owner()), &[moved], &[dead]);
    let ran = run(&orama, &format!("cluster reconnect {}=127.0.0.1 --wait 1s", moved.address));
    assert!(ran.code == 0 && ran.err.contains(&format!("ignoring {}", removed.id())), "{ran:?}");
}

#[test]
fn two_nodes_that_have_removed_each_other_are_neither_recovered_nor_called_connected() {
    let orama = operator();
    let [first, second] = [209, 210].map(|last| Node::enrolled(&orama, last));
    let moved = Node::enrolled(&Orama::new(), 211);
    first.start_with(Stored::recovery(second, &owner()), &[], &[moved]);
    second.start_with(Stored::dismissal(first, &owner()), &[], &[moved]);
    let ran = run(&orama, "cluster recover --dry-run");
    assert!(ran.code == 3 && ran.err.contains("with --at"), "{ran:?}");
    let ran = run(&orama, &format!("cluster reconnect {}=127.0.0.1 --wait 1s", moved.address));
    assert!(ran.code != 0 && ran.err.contains("2 of 2 nodes do not hear"), "{ran:?}");
}

#[test]
fn a_removed_node_is_not_surveyed_through_its_own_gateway_or_with_at() {
    let orama = operator();
    let [removed, member] = [205, 206].map(|last| Node::enrolled(&orama, last));
    removed.start_with(Stored::default(), &[], &[member]);
    removed.mark_removed(&orama);
    let ran = run(&orama, "cluster recover --dry-run --at .config/orama/recovery/205.toml");
    assert!(ran.code == 3 && ran.err.contains(&format!("ignoring {}", removed.id())), "{ran:?}");

    let mut status = Node::status("running", &[], &[member]);
    status["wireguard"]["public_key"] = json!(removed.key.to_string());
    let _gateway = removed.start_gateway(&orama, member, Some(status));
    let through_gateway = "cluster recover --dry-run --at .config/orama/recovery/206.toml";
    let ran = run(&orama, through_gateway);
    assert!(ran.code == 3 && ran.out.is_empty(), "{ran:?}");
    std::fs::remove_dir_all(orama.folder.path().join(".config/orama/removed")).unwrap();
    let ran = run(&orama, through_gateway);
    assert!(ran.code == 0 && ran.out.contains("source of the data"), "{ran:?}");
}

#[test]
fn a_node_whose_key_a_gateway_does_not_report_is_not_taken_for_a_survivor() {
    let [unknown, dead] = [212, 250].map(|last| Node::enrolled(&Orama::new(), last));
    let empty_key = Node::status("running", &[], &[dead]);
    let mut no_mesh = empty_key.clone();
    no_mesh["wireguard"] = Value::Null;
    for (status, why) in [
        (None, "cannot get the status"),
        (Some(empty_key), "its WireGuard key is invalid"),
        (Some(no_mesh), "no WireGuard interface"),
    ] {
        let orama = operator();
        let _gateway = unknown.start_gateway(&orama, dead, status);
        let ran = run(&orama, "cluster recover --dry-run");
        assert!(ran.code == 3 && ran.out.is_empty() && ran.err.contains(why), "{ran:?}");
    }
}

#[test]
fn a_recovery_warns_of_an_unlocked_node_that_does_not_give_its_removals() {
    for (last, phase, warns) in [(213, "running", true), (215, LOCKED, false)] {
        let orama = operator();
        let [first, second] = [last, last + 1].map(|last| Node::enrolled(&orama, last));
        first.start_with(Stored::default(), &[], &[Node::enrolled(&Orama::new(), 250)]);
        let _keys = second.start(phase, VOLUME, &[], &[]);
        let ran = run(&orama, "cluster recover --dry-run");
        let warning = format!("cannot ask {} which nodes were removed", second.id());
        assert_eq!((ran.code, ran.err.contains(&warning)), (0, warns), "{ran:?}");
    }
}

#[test]
fn a_node_that_reports_no_interface_is_not_taken_for_one_without_peers() {
    let orama = operator();
    let node = Node::enrolled(&orama, 217);
    let survey = node.survey(Node::enrolled(&Orama::new(), 250), None);
    let mut status = Node::status("running", &[], &[]);
    status["wireguard"] = Value::Null;
    node.listen(AGENT_PORT, move |request, _| match request.line.as_str() {
        "GET /v1/agent/status" => ok(&status.to_string()),
        "GET /v1/agent/replicas" => ok(&survey.to_string()),
        "GET /v1/agent/statements?full=true" => {
            ok(&json!({ "cluster": CLUSTER, "statements": [] }).to_string())
        }
        other => panic!("{other}"),
    });
    let reconnect = format!("cluster reconnect {}=127.0.0.1 --wait 1s", node.address);
    for line in ["cluster recover --yes --keystore owner.json --password-file -", &reconnect] {
        let ran = run(&orama, line);
        assert!(ran.code != 0 && ran.err.contains("no WireGuard interface"), "{line}: {ran:?}");
    }
}

#[test]
fn a_removed_node_that_still_runs_is_used_neither_to_recover_nor_to_reconnect() {
    let orama = operator();
    let [removed, member] = [118, 119].map(|last| Node::enrolled(&orama, last));
    let _keys = [removed.start("running", VOLUME, &[], &[]), member.start(LOCKED, VOLUME, &[], &[])];
    removed.mark_removed(&orama);

    let ran = run(&orama, "cluster recover");
    assert!(ran.code == 3 && ran.err.contains("no unlocked node answers directly"), "{ran:?}");
    assert!(ran.err.contains("with 2 files"), "the check for a split network needs both: {ran:?}");
    let ran = run(&orama, &format!("--json cluster reconnect {}=127.0.0.119", member.address));
    let [has_member, has_removed] = [member, removed].map(|it| ran.out.contains(&it.address.to_string()));
    assert!(ran.code == 0 && has_member && !has_removed, "{ran:?}");
}

#[test]
fn a_node_is_not_removed_through_its_own_file() {
    let orama = operator();
    let node = Node::enrolled(&orama, 207);
    let flags = "--force --no-wait --yes --keystore owner.json --password-file -";
    let ran = run(&orama, &format!("node leave {} {flags} --at .config/orama/recovery/207.toml", node.id()));
    assert!(ran.code == 2 && ran.err.contains("files of the nodes that stay"), "{ran:?}");
    assert!(!orama.folder.path().join(".config/orama/removed").exists());
}

#[test]
fn unlocking_a_removed_node_by_its_file_warns() {
    let orama = operator();
    let node = Node::enrolled(&orama, 208);
    let keys = node.start(LOCKED, VOLUME, &[], &[]);
    let unlock = "node unlock --recovery .config/orama/recovery/208.toml --node-ip 127.0.0.208 --no-wait \
                  --keystore owner.json --password-file -";
    let ran = run(&orama, unlock);
    assert!(ran.code == 0 && !ran.err.contains("was removed"), "{ran:?}");
    node.mark_removed(&orama);
    let ran = run(&orama, unlock);
    assert!(ran.code == 0 && ran.err.contains("was removed from its cluster") && keys() == 2, "{ran:?}");
}
