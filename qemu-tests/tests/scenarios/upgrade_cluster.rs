//! A self-hosted cluster of the previous release, enrolled with that release's CLI, is updated with today's
//! CLI and then rolled back. Three nodes cannot unlock each other, so the owner unlocks one after another.
//! A row is written after each reboot, while the releases are mixed, and every replica must have all rows.
//! Each node also runs a PostgreSQL of its own, and must keep that copy.

mod copies;

use std::path::Path;
use std::time::Duration;

use orama_protocol::gateway::NodeReport;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::Answer;
use qemu_tests::node::Database;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::{TAIL_LINES, tail};
use qemu_tests::publisher::Publisher;
use qemu_tests::vm::Start;
use serde_json::{Value, json};

use crate::examples::kit;

const NODES: usize = 3;
/// Of today's image with PostgreSQL.
const VERSION: &str = "0.2.0.1";
/// Three downloads at once under emulation, or a trial. Before a reboot, the gateway may wait five minutes for an updated node
/// that was unhealthy during an election.
const UPDATE_LIMIT: Duration = Duration::from_secs(900);

#[test]
fn a_cluster_of_the_previous_release_is_upgraded_and_rolled_back_with_its_data() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned =
        OwnedCluster::prepare(&artifacts, "upgrade-cluster", Image::PreviousCluster, NODES as u8).or_fail();
    owned.fleet.slow_clocks();
    let todays_cli = std::mem::replace(&mut owned.program, artifacts.cli_path(Image::PreviousCluster));
    copies::unpack(&owned);
    let disk = copies::add_to(&owned, &artifacts, Image::PreviousCluster, "previous");
    let nodes = enroll(&mut owned, &disk);
    owned.program = todays_cli;
    let database = owned.database().or_fail();
    let create = ["CREATE TABLE kept (note TEXT)", "INSERT INTO kept VALUES ('first'), ('second')"];
    execute(&owned, &database, &nodes[0], &create);
    let mut notes = vec!["first".to_owned(), "second".to_owned()];
    let previous = owned.status(&nodes[0]).or_fail().version;
    copies::write(&owned, &nodes, "before the update");
    owned.told("the previous release has its rows");

    let _server = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    copies::add_to(&owned, &artifacts, Image::UpgradedCluster, "next");
    let [from, to] = ["next", "releases"].map(|name| kit::path(owned.fleet.folder(), name));
    owned
        .with_wallet(&["release", "build", "--level", "1", "--sign", "--from", &from, "--to", &to])
        .or_fail();
    for node in &nodes {
        owned.orama::<Value>(&["node", "update", node, "--check"]).or_fail();
    }
    // Before any trial, which a download beside it would starve.
    let limit = owned.fleet.host_time(UPDATE_LIMIT);
    for machine in 0..NODES {
        owned.fleet.machine(machine).wait_for(&format!("orama: release {VERSION} is ready"), limit).or_fail();
    }
    owned.told("every node has today's release ready");
    let wait = format!("{}s", limit.as_secs());
    for node in &nodes {
        // A service that is unhealthy now would be excused from the trial.
        owned.wait_healthy(NODES);
        owned.with_wallet(&["node", "update", node, "--now", "--unlock", "--wait", &wait]).or_fail();
        notes.push(add_note(&owned, &database, node, "is updated"));
    }
    // Today's CLI and gateway must accept the copies of the recovery files that the previous release stored.
    owned.with_wallet(&["node", "export-recovery"]).or_fail();
    check(&owned, &database, &nodes, &notes, VERSION);
    copies::assert_kept(&owned, &nodes, "before the update");
    copies::assert_named_and_first_is_reached(&owned, &nodes);
    copies::write(&owned, &nodes, "after the update");

    for (machine, node) in nodes.iter().enumerate() {
        roll_back(&mut owned, machine, node);
        notes.push(add_note(&owned, &database, node, "is rolled back"));
    }
    check(&owned, &database, &nodes, &notes, &previous);
    copies::assert_kept(&owned, &nodes, "after the update");
}

/// Writes a row through this node, and returns its text.
fn add_note(owned: &OwnedCluster, database: &Database, node: &str, event: &str) -> String {
    let note = format!("{node} {event}");
    execute(owned, database, node, &[&format!("INSERT INTO kept VALUES ('{note}')")]);
    owned.told(&note);
    note
}

/// Every node must be healthy on this version and have all rows, and the registry must accept a write.
fn check(owned: &OwnedCluster, database: &Database, nodes: &[String], notes: &[String], version: &str) {
    let rows = Value::from_iter(notes.iter().map(|note| json!([note])));
    for node in nodes {
        let overlay = owned.overlay(node).or_fail();
        owned.wait(&format!("every row in the replica of {node}"), || {
            match database.query_replica(overlay.file.wg_ip, "SELECT note FROM kept ORDER BY rowid") {
                Ok(answer) if values(&answer) == rows => Ok(()),
                other => Err(other.map(|answer| answer.text())),
            }
        });
    }
    owned.orama::<Value>(&["node", "invite"]).or_fail();
    owned.wait_report(&format!("three nodes of {version} without another alarm"), |report| {
        let is_calm = |node: &&NodeReport| node.alarms.iter().all(|alarm| alarm.name == "copies-postgres");
        let running = report.nodes.iter().filter(|node| node.healthy && node.version == version);
        report.alarms.is_empty() && running.filter(is_calm).count() == NODES
    });
}

/// Returns the node ids by machine.
fn enroll(owned: &mut OwnedCluster, disk: &Path) -> Vec<String> {
    qemu_tests::disk::enlarge(disk).or_fail();
    for machine in 0..NODES {
        let machine = owned.fleet.machine(machine);
        machine.reflash(disk).or_fail();
        machine.set_memory_mib(1024);
        // The firmware's boot loader counts the tries.
        machine.start_from(Start::Firmware);
    }
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    let mut nodes = vec!["node-10.0.0.1".to_owned()];
    for machine in 1..NODES {
        // Under emulation, a cluster that is still starting can outlast the CLI's wait for a leader.
        owned.wait_healthy(machine);
        nodes.push(owned.joins(machine).or_fail());
    }
    owned.lead_through(0..NODES);
    nodes.iter().for_each(|node| owned.wait_past_trial(node));
    nodes
}

/// The command runs until the node is healthy, so the node is unlocked meanwhile, as from another terminal.
fn roll_back(owned: &mut OwnedCluster, machine: usize, node: &str) {
    owned.wait_healthy(NODES);
    let limit = owned.fleet.host_time(UPDATE_LIMIT);
    let before = owned.fleet.machine(machine).console().to_end().or_fail();
    let log = owned.fleet.folder().join(format!("rollback-{node}.log"));
    let mut command = owned.start_with_wallet(&["node", "rollback", node, "--yes"], &log);
    let is_locked = || {
        let lines = owned.fleet.machine(machine).console().lines_from(before).or_fail();
        lines.iter().any(|line| line.contains("orama: phase waiting-for-owner"))
    };
    command.wait_until("locked node", limit, is_locked).or_fail();

    let file = owned.file_of(node).expect("a node file").display().to_string();
    let public = owned.fleet.public_address(machine).to_string();
    let key: &[&str] = if machine == 0 { &["--genesis"] } else { &["--recovery", &file] };
    owned.with_wallet(&[&["node", "unlock", "--node-ip", &public, "--no-wait"], key].concat()).or_fail();
    assert!(command.wait(limit).or_fail().success(), "{}", tail(&log, TAIL_LINES));
}

/// Once, at this node's rqlite, as soon as that has a leader.
fn execute(owned: &OwnedCluster, database: &Database, node: &str, statements: &[&str]) {
    let overlay = owned.overlay(node).or_fail();
    let address = overlay.file.wg_ip;
    owned.wait("a leader of rqlite", || match database.query(address, "SELECT 1") {
        Ok(answer) if values(&answer) == json!([[1]]) => Ok(()),
        other => Err(other.map(|answer| answer.text())),
    });
    let answer = database.post(address, "/db/execute", statements).or_fail();
    assert!(answer.status == 200 && !answer.text().contains("error"), "{statements:?}: {}", answer.text());
}

fn values(answer: &Answer) -> Value {
    answer.json()["results"][0]["values"].clone()
}
