//! One control-plane node and five invited workers. Nothing on a worker's volume commands another node, yet workers guard
//! shares, unlock and run what they are assigned. Then the control plane moves to two of them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_protocol::gateway::{CustodyReport, ServiceSecret};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Request, send};
use qemu_tests::node::{self, Database, PATIENCE};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT};
use serde_json::Value;

const NODES: usize = 6;
const FIRST: usize = 0;
/// The first of them comes back to the rqlite that it left.
const PROMOTED: [usize; 2] = [2, 3];
const BUCKET_KEY: &str = "only-the-control-plane-knows-this";

#[test]
fn a_worker_guards_shares_and_commands_no_other_node() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "worker", Image::Database, NODES as u8).or_fail();
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    for machine in 1..NODES {
        let invite = owned.with_wallet(&["node", "invite", "--signed"]).or_fail();
        let (token, public) =
            (invite["token"].as_str().expect("a token"), owned.fleet.public_address(machine));
        let enrolled = owned.with_wallet(&[
            "node",
            "enroll",
            "--worker",
            "--node-ip",
            &public.to_string(),
            "--token",
            token,
        ]);
        assert_eq!(enrolled.or_fail()["node_id"], id(machine));
        // Its address works as soon as the command has returned.
        owned.lead_through([machine]);
        owned.report().or_fail();
        owned.lead_through([FIRST]);
    }
    has_workers(&owned, 1..NODES);
    runs_no_service(&owned, 1);
    owned.told("five workers have joined");

    settings_reach_workers_without_secrets(&mut owned);
    commands_no_other_node(&mut owned, 1, FIRST);
    workers_unlock_the_control_plane_and_each_other(&mut owned);
    a_worker_runs_the_database_while_it_is_assigned(&mut owned);
    two_workers_are_promoted(&mut owned);
    the_members_remove_a_worker_that_is_off(&mut owned);
    the_first_node_is_demoted(&mut owned);
}

/// Machines enroll in order.
fn address(machine: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, machine as u8 + 1)
}

fn id(machine: usize) -> String {
    orama_protocol::node_id(address(machine))
}

fn has_workers(owned: &OwnedCluster, machines: impl IntoIterator<Item = usize>) {
    let report = owned.wait_healthy(NODES);
    let workers = report.nodes.iter().filter(|node| node.worker).map(|node| node.node_id.clone());
    assert_eq!(workers.collect::<BTreeSet<_>>(), machines.into_iter().map(id).collect());
}

#[track_caller]
fn runs_no_service(owned: &OwnedCluster, machine: usize) {
    owned.wait("only a guardian and a gateway", || match owned.status(&id(machine)) {
        Ok(status) if status.healthy && status.services.keys().eq(["gateway", "vault-guardian"]) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

fn volume(owned: &mut OwnedCluster, machine: usize) -> PathBuf {
    owned.fleet.machine(machine).inside().logs().parent().expect("the volume").to_owned()
}

/// Every file below it that is still there when it is read.
fn files(path: &Path) -> Vec<(PathBuf, String)> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => {
            let bytes = std::fs::read(path).into_iter();
            bytes.map(|bytes| (path.to_owned(), String::from_utf8_lossy(&bytes).into_owned())).collect()
        }
    }
}

/// Secrets, tokens and lines of a private key all have 64 characters.
pub fn credentials(volume: &Path) -> BTreeSet<String> {
    let agent = ["agent.token", "cluster.secret", "credentials.json"].map(|name| format!("agent/{name}"));
    let gateway = ["operator.key", "registry.secret", "tls.key"].map(|name| format!("data/gateway/{name}"));
    let texts = agent.into_iter().chain(gateway).flat_map(|name| files(&volume.join(name)));
    let words = |(_, text): (PathBuf, String)| {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c));
        words.filter(|word| word.len() == 64).map(str::to_owned).collect::<Vec<_>>()
    };
    texts.flat_map(words).collect()
}

/// The worker's volume has none of the control-plane node's credentials, and that node accepts none of the worker's.
/// Machines must have enrolled in order, and run as processes.
pub fn commands_no_other_node(owned: &mut OwnedCluster, worker: usize, control_plane: usize) {
    let (own, theirs) = (volume(owned, worker), credentials(&volume(owned, control_plane)));
    assert!(theirs.len() >= 5, "a secret, a token and three of the gateway's, but found {}", theirs.len());
    let everything = files(&own);
    assert!(everything.iter().any(|(path, _)| path.ends_with("agent/credentials.json")));
    for (path, text) in everything {
        let is_leaked = theirs.iter().any(|secret| text.contains(secret)) || text.contains(BUCKET_KEY);
        assert!(!is_leaked, "{} has a secret of the control plane", path.display());
    }

    let (network, target) =
        (owned.fleet.machine(worker).inside().network().or_fail(), address(control_plane));
    let (network, access) = (Arc::new(network), owned.access.clone());
    let key_file = owned.fleet.folder().join("found.key");
    let mut answers = |secret: &String| {
        let bearer = format!("Bearer {secret}");
        let request = Request { headers: &[("Authorization", &bearer)], ..Request::get("/v1/agent/status") };
        let agent = send(&network, node::agent(target), &request, PATIENCE).or_fail();
        let registry = Database::registry(Arc::clone(&network), secret).get(target, "/status").or_fail();
        std::fs::write(&key_file, secret).or_fail();
        owned.access.retain(|(name, _)| *name != "ORAMA_API_KEY_FILE");
        owned.access.push(("ORAMA_API_KEY_FILE", key_file.display().to_string()));
        let gateway = owned.report().is_ok();
        [agent.status == 200, registry.status == 200, gateway]
    };
    for secret in credentials(&own) {
        assert_eq!(answers(&secret), [false; 3], "accepted by agent, registry or gateway");
    }
    let any = |found: [bool; 3], next: [bool; 3]| [0, 1, 2].map(|index| found[index] || next[index]);
    assert_eq!(theirs.iter().map(&mut answers).fold([false; 3], any), [true; 3], "the right ones would work");
    owned.access = access;
    owned.told(&format!("nothing on the volume of {} commands {}", id(worker), id(control_plane)));
}

fn settings_reach_workers_without_secrets(owned: &mut OwnedCluster) {
    let file = owned.fleet.folder().join("settings.toml");
    let settings = format!(
        "[backup]\nendpoint = 'https://127.0.0.1:9'\nbucket = 'unused'\ninterval_minutes = 0\n\
         access_key_id = 'id'\nsecret_access_key = '{BUCKET_KEY}'\n"
    );
    std::fs::write(&file, settings).or_fail();
    // Through a worker's address.
    owned.lead_through([1]);
    owned.with_wallet(&["config", "apply", &file.display().to_string(), "--yes"]).or_fail();
    let audit: Value = owned.orama(&["audit", "log"]).or_fail();
    assert!(audit.to_string().contains(&format!("through {}", address(1))), "{audit}");
    // The answer passes through the gateway that the command stops.
    owned.orama::<Value>(&["node", "restart", &id(1), "--service", "gateway", "--wait", "2m"]).or_fail();
    owned.lead_through([FIRST]);
    assert_eq!([FIRST, 1].map(|machine| has_bucket_key(owned, machine)), [Some(true), Some(false)]);
}

/// `None` without the settings.
fn has_bucket_key(owned: &mut OwnedCluster, machine: usize) -> Option<bool> {
    let text = std::fs::read_to_string(volume(owned, machine).join("agent/statements/settings.json"));
    text.ok().map(|text| text.contains(BUCKET_KEY))
}

fn workers_unlock_the_control_plane_and_each_other(owned: &mut OwnedCluster) {
    let is_split = |it: &CustodyReport| {
        (it.k, it.n, it.reachable) == (3, 5, 5) && matches!(it.state.as_str(), "settled" | "sweeping")
    };
    owned.wait_report("keys split 3 of 5", |report| {
        report.nodes.iter().all(|node| node.custody.as_ref().is_some_and(is_split))
    });
    owned.fleet.power_cut_of(&[FIRST, 1]).or_fail();
    for machine in [FIRST, 1] {
        owned.fleet.machine(machine).power_on().or_fail();
    }
    for machine in [FIRST, 1] {
        owned.fleet.machine(machine).wait_for("orama: volume open", BOOT_LIMIT + PROVISION_LIMIT).or_fail();
    }
    has_workers(owned, 1..NODES);
    runs_no_service(owned, 1);
    owned.told("workers unlocked the control-plane node and a worker");
}

/// From inside this machine.
fn database(owned: &mut OwnedCluster, machine: usize) -> Database {
    let ServiceSecret { secret } = owned.wait("the password", || owned.orama(&["secret", "rqlite"]));
    Database::new(Arc::new(owned.fleet.machine(machine).inside().network().or_fail()), secret.expose())
}

/// Waits until a write through this machine's rqlite is acknowledged, and returns how many rows there are then.
fn write_row(owned: &mut OwnedCluster, machine: usize, row: u8) -> u64 {
    let (database, at) = (database(owned, machine), address(machine));
    let insert = format!("INSERT OR IGNORE INTO kept VALUES ({row})");
    owned.wait(&format!("a write at {at}"), || {
        let written = ["CREATE TABLE IF NOT EXISTS kept (id INTEGER PRIMARY KEY)", &insert]
            .map(|sql| database.execute(at, sql).map(|answer| (answer.status, answer.text())));
        let is_done = |(status, text): &(u16, String)| *status == 200 && !text.contains("error");
        let count =
            database.query(at, "SELECT count(*) FROM kept").ok().filter(|answer| answer.status == 200);
        let count = count.and_then(|answer| answer.json()["results"][0]["values"][0][0].as_u64());
        count.filter(|_| written.iter().all(|it| it.as_ref().is_ok_and(is_done))).ok_or(written)
    })
}

/// The worker is one of two voters, so it must leave the group before it stops.
fn a_worker_runs_the_database_while_it_is_assigned(owned: &mut OwnedCluster) {
    let (worker, node_id) = (2, id(2));
    assert_eq!(write_row(owned, FIRST, 1), 1);
    owned.with_wallet(&["service", "enable", "rqlite", "--node", &node_id, "--yes"]).or_fail();
    assert_eq!(write_row(owned, worker, 2), 2);
    has_workers(owned, 1..NODES);
    commands_no_other_node(owned, worker, FIRST);

    owned.with_wallet(&["service", "disable", "rqlite", "--node", &node_id, "--yes"]).or_fail();
    runs_no_service(owned, worker);
    assert_eq!(write_row(owned, FIRST, 3), 3);
    owned.told("a worker ran rqlite while it was assigned");
}

fn two_workers_are_promoted(owned: &mut OwnedCluster) {
    for machine in PROMOTED {
        owned.with_wallet(&["node", "promote", &id(machine), "--yes"]).or_fail();
    }
    has_workers(owned, [1, 4, 5]);
    for machine in PROMOTED {
        assert_eq!(write_row(owned, machine, 4), 4);
        let file = volume(owned, machine).join("agent/statements/settings.json");
        owned.wait("the settings' secret on a promoted node", || {
            std::fs::read_to_string(&file).ok().filter(|text| text.contains(BUCKET_KEY)).ok_or("missing")
        });
    }
    owned.told("two workers were promoted");
}

fn the_members_remove_a_worker_that_is_off(owned: &mut OwnedCluster) {
    let (worker, node_id) = (4, id(4));
    owned.with_wallet(&["service", "enable", "rqlite", "--node", &node_id, "--yes"]).or_fail();
    assert_eq!(write_row(owned, worker, 4), 4);
    owned.fleet.machine(worker).power_cut().or_fail();
    let disabled =
        owned.with_wallet(&["service", "disable", "rqlite", "--node", &node_id, "--yes", "--no-wait"]);
    let unfinished = disabled.expect_err("one node is off");
    assert!(unfinished.message().contains("not every node has them yet"), "{unfinished}");
    let database = database(owned, FIRST);
    let is_removed =
        || match database.get(address(FIRST), "/nodes?nonvoters&timeout=1s").map(|answer| answer.text()) {
            Ok(members) if members.contains(&id(FIRST)) && !members.contains(&node_id) => Ok(()),
            other => Err(other),
        };
    owned.wait("its removal from rqlite", is_removed);
    owned.fleet.machine(worker).power_on().or_fail();
    runs_no_service(owned, worker);
    // It may have rejoined before it got the settings. The disruption budget counts it until every agent has seen it go.
    owned.wait("its final removal from rqlite", is_removed);
    for machine in [FIRST].into_iter().chain(PROMOTED) {
        owned.wait("three voters in the agent's status", || match owned.status(&id(machine)) {
            Ok(status) if status.services.get("rqlite").is_some_and(|it| it.voters.len() == 3) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
    has_workers(owned, [1, 4, 5]);
    owned.told("a worker that was off lost its vote, and stopped rqlite when it came back");
}

fn the_first_node_is_demoted(owned: &mut OwnedCluster) {
    owned.lead_through(PROMOTED);
    let demote = ["node", "demote", &id(FIRST), "--yes"];
    let unfinished =
        owned.with_wallet(&[&demote[..], &["--wait", "0s"]].concat()).expect_err("it takes a while");
    assert!(unfinished.message().contains("timed out"), "{unfinished}");
    owned.fleet.machine(FIRST).power_cut().or_fail();
    owned.fleet.machine(FIRST).power_on().or_fail();
    owned.wait_report("a leader", |report| report.degraded.is_none());
    owned.with_wallet(&demote).or_fail();
    has_workers(owned, [FIRST, 1, 4, 5]);
    runs_no_service(owned, FIRST);
    let registry = owned.fleet.machine(FIRST).inside().data("registry");
    owned
        .wait("the deletion of its registry", || if registry.exists() { Err("still there") } else { Ok(()) });
    assert_eq!(write_row(owned, PROMOTED[1], 5), 5);
    owned.told("the first node was demoted through a power cut");
    commands_no_other_node(owned, FIRST, PROMOTED[0]);
}
