//! Each command of several steps is killed after its first change. Run again once, it finishes and does nothing twice.

use orama_protocol::gateway::CustodyReport;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

/// Enough for key shares, which a removal must move or delete.
const NODES: usize = 6;
const CONTROL_PLANE: usize = 3;
const WORKER: &str = "node-10.0.0.4";

struct Operator {
    owned: OwnedCluster,
}

impl Operator {
    fn path(&self, name: &str) -> String {
        self.owned.fleet.folder().join(name).display().to_string()
    }

    fn kill(&self, words: &[&str], when: impl Fn(&str) -> bool) {
        self.owned.interrupt_with_wallet(&[words, &["--yes"]].concat(), when);
    }

    fn run(&self, words: &[&str]) -> Value {
        let result = self.owned.with_wallet(&[words, &["--yes"]].concat()).or_fail();
        self.owned.told(&words[..2].join(" "));
        result
    }

    fn kill_and_run(&self, words: &[&str], when: impl Fn(&str) -> bool) -> Value {
        self.kill(words, when);
        self.run(words)
    }

    fn read(&self, words: &[&str]) -> Value {
        self.owned.orama(words).unwrap_or_default()
    }

    fn is_leaving_or_gone(&self, wg_ip: &str) -> bool {
        self.owned.report().is_ok_and(|report| report.nodes.iter().all(|it| it.wg_ip != wg_ip || it.leaving))
    }
}

#[test]
fn a_killed_command_finishes_when_it_is_run_again() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "interrupted", Image::Database, NODES as u8).or_fail();
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    (1..CONTROL_PLANE).for_each(|machine| drop(owned.joins(machine).or_fail()));
    for machine in CONTROL_PLANE..NODES {
        let invite = owned.with_wallet(&["node", "invite", "--signed"]).or_fail();
        let (token, ip) = (invite["token"].as_str().expect("a token"), owned.fleet.public_address(machine));
        owned
            .with_wallet(&["node", "enroll", "--worker", "--node-ip", &ip.to_string(), "--token", token])
            .or_fail();
    }
    owned.wait_healthy(NODES);
    owned.finalize();
    owned.with_wallet(&["backup", "init"]).or_fail();
    let operator = Operator { owned };
    settings_and_owner(&operator);
    restores(&operator);
    roles_and_rotation(&operator);
    removals(&operator);
}

fn settings_and_owner(operator: &Operator) {
    let file = operator.path("settings.toml");
    std::fs::write(&file, "[finalize]\nsoak_hours = 1\n").or_fail();
    let is_first_revision = || operator.read(&["config", "get"])["sequence"] == 1;
    operator.kill_and_run(&["config", "apply", &file], |_| is_first_revision());
    assert!(is_first_revision());

    let other = operator.owned.with_wallet_of("other", &["owner", "key"]).or_fail();
    let [key, address] = ["key", "address"].map(|field| other[field].as_str().expect("a text"));
    let (wallet, password) = (operator.path("other"), operator.path("password"));
    let add = ["owner", "add", key, "--cosigner", &wallet, "--cosigner-password-file", &password];
    for (words, number) in [(&add[..], 1), (&["owner", "remove", address], 2)] {
        let changed =
            operator.kill_and_run(words, |_| operator.read(&["owner", "show"])["successions"] == number);
        assert_eq!(changed["successions"], number);
        assert_ne!(operator.owned.orama::<Value>(&["backup", "status"]).or_fail()["key_outdated"], true);
    }
}

fn restores(operator: &Operator) {
    let (owned, whole, registry) =
        (&operator.owned, operator.path("backup.tar"), operator.path("registry.backup"));
    owned.orama::<Value>(&["backup", "create", "--output", &whole]).or_fail();
    owned.with_wallet(&["cluster", "backup", "--output", &registry]).or_fail();
    for step in ["staging", "switching"] {
        let restored = operator
            .kill_and_run(&["backup", "restore", "--all", "--file", &whole], |said| said.contains(step));
        assert!(restored["parts"]["rqlite"].is_string(), "{restored}");
    }
    operator.kill_and_run(&["cluster", "restore", &registry, "--replace"], |said| said.contains("staging"));
    owned.wait("the end of the hold", || owned.orama::<Value>(&["cluster", "rotate", "--dry-run"]));
    owned.wait_healthy(NODES);
}

fn roles_and_rotation(operator: &Operator) {
    let has_begun =
        |said: &str| ["giving the nodes", "are restarting", "is resealed"].iter().any(|it| said.contains(it));
    operator.kill_and_run(&["node", "promote", WORKER], |said| said.contains("waiting for node"));
    operator.owned.wait_healthy(NODES);

    let demote = ["node", "demote", WORKER];
    operator.kill(&demote, |said| said.contains("waiting for node") || said.contains("rotating"));
    assert_eq!(operator.kill_and_run(&demote, has_begun)["rotation"]["epoch"], 1);
    assert_eq!(operator.run(&demote)["rotation"], Value::Null);
    operator.owned.wait_healthy(NODES);

    assert_eq!(operator.kill_and_run(&["cluster", "rotate"], has_begun)["epoch"], 2);
    operator.owned.wait_healthy(NODES);
}

/// By address, which the gateway no longer lists afterwards.
fn removals(operator: &Operator) {
    let is_split =
        |it: &CustodyReport| it.reachable == 5 && matches!(it.state.as_str(), "settled" | "sweeping");
    operator.owned.wait_report("a share of each key on every other node", |report| {
        report.nodes.iter().all(|node| node.custody.as_ref().is_some_and(is_split))
    });
    for (verb, address, status, left) in
        [("leave", "10.0.0.6", "removed", 5), ("revoke", "10.0.0.5", "revoked", 4)]
    {
        let words = ["node", verb, address];
        assert_eq!(operator.kill_and_run(&words, |_| operator.is_leaving_or_gone(address))["status"], status);
        operator.owned.wait_report("one node fewer", |report| report.nodes.len() == left);
        assert_eq!(operator.run(&words)["status"], status, "as if it was killed at the very end");
    }
}
