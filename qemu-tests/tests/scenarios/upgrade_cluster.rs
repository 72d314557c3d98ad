//! Three self-hosted nodes of the previous release get a deployed PostgreSQL and a deployed web server from that release's
//! CLI. Today's CLI updates one node after another, and then rolls each back. Clients write to PostgreSQL and rqlite
//! throughout, and every acknowledged write must be there after each reboot.
//! Three nodes cannot unlock each other, so the owner unlocks them.

mod postgres;

use std::time::Duration;

use orama_protocol::gateway::NodeReport;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::backend::Backend;
use qemu_tests::node::Database;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::{TAIL_LINES, tail};
use qemu_tests::publisher::Publisher;
use qemu_tests::vm::Start;
use qemu_tests::writer::Writer;
use serde_json::Value;

use self::postgres::Postgres;
use crate::connect::rows;
use crate::deploy::{PAGE, deploy, save_page, version_of};
use crate::deploy_django::deploy_postgres;
use crate::examples::kit;
use crate::providers::unlock;

/// In the order of their machines.
const NODES: [&str; 3] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3"];
/// Every node stores the image of PostgreSQL, and the pieces of a release.
const DATA_GIBIBYTES: u64 = 2;

struct Release {
    /// The version of its test image.
    version: &'static str,
    programs: Artifacts,
}

#[test]
fn a_cluster_of_the_previous_release_is_updated_and_rolled_back_under_writing_clients() {
    let artifacts = Artifacts::from_environment().or_fail();
    let previous = Release { version: "0.1.0", programs: artifacts.with_programs_of(Image::PreviousCluster) };
    let today = Release { version: "0.2.0", programs: artifacts.clone() };
    let owned = &mut OwnedCluster::prepare(&previous.programs, "upgrade-cluster", Image::PreviousCluster, 3)
        .or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    enroll(owned);
    for machine in 0..NODES.len() {
        assert_runs(owned, machine, &previous);
    }
    deploy_postgres(owned);
    kit::link_packages("bookworm", "nginx,busybox", &owned.fleet.folder().join("base"));
    deploy_page(owned, "one");
    // Their `orama connect` stays the previous release's.
    let clients = Clients::start(owned);
    clients.assert_nothing_is_lost(owned, "the deployments");

    use_cli(owned, &today);
    publisher.publish(Image::DatabaseNext).or_fail();
    fetch(owned, &today);
    for (machine, node) in NODES.into_iter().enumerate() {
        update(owned, node);
        assert_runs(owned, machine, &today);
        clients.assert_nothing_is_lost(owned, &format!("the update of {node}"));
    }
    // Today's CLI and gateway must accept the copies of the recovery files that the previous release stored.
    owned.with_wallet(&["node", "export-recovery"]).or_fail();
    assert_is_settled(owned, &today, "one");

    use_cli(owned, &previous);
    deploy_page(owned, "two");
    assert_is_settled(owned, &today, "two");
    // After the rollback, the previous release must run what today's CLI and agents have stored.
    use_cli(owned, &today);
    deploy_page(owned, "three");

    owned.orama::<Value>(&["node", "update", "--stop", today.version]).or_fail();
    for (machine, node) in NODES.into_iter().enumerate() {
        roll_back(owned, machine, &today);
        assert_runs(owned, machine, &previous);
        clients.assert_nothing_is_lost(owned, &format!("the rollback of {node}"));
    }
    assert_is_settled(owned, &previous, "three");
    use_cli(owned, &previous);
    assert_is_settled(owned, &previous, "three");
}

fn use_cli(owned: &mut OwnedCluster, release: &Release) {
    owned.program = release.programs.program("orama").or_fail();
}

/// The time limit for three downloads at once, or for a reboot and its trial. Before a reboot, the gateway may wait five
/// minutes for an updated node that was unhealthy during an election.
fn update_limit(owned: &OwnedCluster) -> Duration {
    owned.fleet.host_time(Duration::from_secs(900))
}

fn enroll(owned: &mut OwnedCluster) {
    owned.fleet.slow_clocks();
    for machine in 0..NODES.len() {
        let machine = owned.fleet.machine(machine);
        qemu_tests::disk::enlarge_to(&machine.disk(), DATA_GIBIBYTES).or_fail();
        machine.set_memory_mib(1024);
        // The firmware's boot loader counts the tries.
        machine.start_from(Start::Firmware);
    }
    owned.fleet.start_enrolling(0..NODES.len()).or_fail();
    owned.begins().or_fail();
    for (machine, node) in NODES.into_iter().enumerate().skip(1) {
        // Under emulation, a cluster that is still starting can outlast the CLI's wait for a leader.
        owned.wait_healthy(machine);
        assert_eq!(owned.joins(machine).or_fail(), node);
    }
    owned.lead_through(0..NODES.len());
    for node in NODES {
        owned.wait_past_trial(node);
    }
    owned.wait_healthy(NODES.len());
    owned.told("three nodes are enrolled");
}

fn deploy_page(owned: &OwnedCluster, version: &str) {
    deploy(owned, &save_page(owned, "/srv", version), None).unwrap();
}

/// Every node fetches the release before the first trial, which a download beside it would starve.
fn fetch(owned: &mut OwnedCluster, release: &Release) {
    for node in NODES {
        owned.orama::<Value>(&["node", "update", node, "--check"]).or_fail();
    }
    let ready = format!("orama: release {} is ready", release.version);
    let limit = update_limit(owned);
    for machine in 0..NODES.len() {
        owned.fleet.machine(machine).wait_for(&ready, limit).or_fail();
    }
    // A service that is unhealthy now would be excused from the trial.
    owned.wait_healthy(NODES.len());
    owned.told("every node has today's release ready");
}

pub fn update(owned: &OwnedCluster, node: &str) {
    let wait = format!("{}s", update_limit(owned).as_secs());
    owned.with_wallet(&["node", "update", node, "--now", "--unlock", "--wait", &wait]).or_fail();
}

/// The command runs until the node is healthy, so the node is unlocked meanwhile, as from another terminal.
fn roll_back(owned: &mut OwnedCluster, machine: usize, from: &Release) {
    let node = NODES[machine];
    let limit = update_limit(owned);
    let before = owned.fleet.machine(machine).console().to_end().or_fail();
    let log = owned.fleet.folder().join(format!("rollback-{node}.log"));
    let wait = format!("{}s", limit.as_secs());
    let mut command = owned.start_with_wallet(&["node", "rollback", node, "--yes", "--wait", &wait], &log);
    let is_locked = || {
        let lines = owned.fleet.machine(machine).console().lines_from(before).or_fail();
        lines.iter().any(|line| line.contains("orama: phase waiting-for-owner"))
    };
    command.wait_until("locked node", limit, is_locked).or_fail();
    unlock(owned, machine, node);
    assert!(command.wait(limit).or_fail().success(), "{}", tail(&log, TAIL_LINES));

    // The previous release reads today's record of the rollback, or it would install the release again.
    owned.wait("the record of the rollback", || {
        let status = owned.status(node).map_err(|error| error.to_string())?;
        match status.os_update.and_then(|update| update.rolled_back) {
            Some(back) if back.is_by_owner() && back.release.version == from.version => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

/// A process node's agent is not the image's, so the version alone does not show whose code runs.
fn assert_runs(owned: &mut OwnedCluster, machine: usize, release: &Release) {
    let node = NODES[machine];
    assert_eq!(owned.wait("the node's status", || owned.status(node)).version, release.version);
    if Backend::current() == Backend::Process {
        let agent = release.programs.program("orama-dev").or_fail();
        let runs = owned.fleet.machine(machine).inside().runs(&agent).or_fail();
        assert!(runs, "PID 1 of {node} is not {}", agent.display());
    }
}

/// Every node must be healthy on this release without an alarm, the registry must accept a write, and the web server must
/// have this version.
fn assert_is_settled(owned: &OwnedCluster, release: &Release, page: &str) {
    owned.wait_report(&format!("three nodes of {} without an alarm", release.version), |report| {
        let is_settled =
            |node: &NodeReport| node.healthy && node.version == release.version && node.alarms.is_empty();
        report.alarms.is_empty() && report.nodes.len() == NODES.len() && report.nodes.iter().all(is_settled)
    });
    owned.orama::<Value>(&["node", "invite"]).or_fail();
    assert_eq!(version_of(owned, PAGE), page);
}

struct Clients {
    postgres: Postgres,
    postgres_writer: Writer,
    rqlite: Database,
    rqlite_writer: Writer,
}

impl Clients {
    fn start(owned: &OwnedCluster) -> Self {
        let postgres = Postgres::connect(owned);
        Self {
            postgres_writer: Writer::start(owned, "PostgreSQL", postgres.clone()),
            postgres,
            rqlite: owned.database().or_fail(),
            rqlite_writer: rows::writer(owned),
        }
    }

    /// Waits until all services are healthy and take writes again. PostgreSQL and each replica of rqlite must then have
    /// every write that was acknowledged.
    fn assert_nothing_is_lost(&self, owned: &OwnedCluster, event: &str) {
        for node in NODES {
            kit::healthy(owned, node, &[PAGE]);
        }
        self.postgres_writer.continues_after(owned, event);
        self.rqlite_writer.continues_after(owned, event);
        let items = self.assert_postgres_has_all(owned, event);
        let rows = self.wait_until_replicas_have_all(owned, event);
        owned.wait_healthy(NODES.len());
        owned.told(&format!("after {event}, PostgreSQL has all {items} writes, and rqlite all {rows}"));
    }

    /// Returns the number of acknowledged writes.
    fn assert_postgres_has_all(&self, owned: &OwnedCluster, event: &str) -> usize {
        let acknowledged = self.postgres_writer.acknowledged();
        let found = owned.wait("the items of PostgreSQL", || self.postgres.items());
        let lost = Vec::from_iter(acknowledged.iter().filter(|item| !found.contains(*item)));
        assert!(lost.is_empty(), "PostgreSQL lacks these acknowledged writes after {event}: {lost:?}");
        acknowledged.len()
    }

    /// Returns the number of acknowledged writes. A replica may still be catching up.
    fn wait_until_replicas_have_all(&self, owned: &OwnedCluster, event: &str) -> usize {
        let acknowledged = self.rqlite_writer.acknowledged();
        for node in NODES {
            let overlay = owned.overlay(node).or_fail();
            owned.wait(&format!("every acknowledged row on {node} after {event}"), || {
                let found = rows::in_replica(&self.rqlite, overlay.file.wg_ip)?;
                let lost = Vec::from_iter(acknowledged.iter().filter(|item| !found.contains(*item)));
                if lost.is_empty() { Ok(()) } else { Err(format!("it lacks {lost:?}")) }
            });
        }
        acknowledged.len()
    }
}
