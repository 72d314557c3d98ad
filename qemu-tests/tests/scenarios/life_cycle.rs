//! Debian's Redis as a demanding service on three nodes: it opens `/dev/stdout` for its log, needs 50 s to save its data when it
//! stops, and has no backup. A second profile has a prepare step that creates its file and then fails.
//! No client writes throughout: each key adds 50 s to a stop, and the power cut drops what Redis has not saved.

use std::fs;
use std::time::Duration;

use orama_protocol::agent::ServiceState;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::resp::Answer;
use qemu_tests::vm::Start;
use serde_json::Value;

use crate::examples::kit;
use crate::own_service::{debian_12, redis, service};
use crate::providers::unlock;

const NODES: usize = 3;
const NODE: &str = "node-10.0.0.1";
const GAP: &str = "the node lost power or crashed here";
/// The most that a power cut may take from a log.
const UNSYNCED_MAX: Duration = Duration::from_secs(5);
const COMMAND_LIMIT: Duration = Duration::from_secs(300);

/// Redis exits with 0 when it has forked a daemon, and by then it has created its log file.
const REDIS: &str = r#"
version = 1
name = "redis"
binary = "/usr/bin/redis-server"
arguments = ["${data}/redis.conf", "--logfile", "/dev/stdout", "--rdb-key-save-delay", "50000000"]
after = ["registry"]
user = { uid = 3001 }
prepare = [{ arguments = ["--logfile", "${data}/made", "--port", "0", "--daemonize", "yes"], unless_exists = "${data}/made" }]
file = [{ path = "${data}/redis.conf", text = "bind ${wg_ip}\nrequirepass ${secret}\nsave 3600 1\n" }]
readiness = { tcp = "${wg_ip}:6379" }
stop = { grace_seconds = 120 }
filesystem = { writable = ["/opt/orama/.orama/data/redis"] }
seccomp = { mode = "audit", sets = ["base", "files", "fsync", "network"] }
"#;

/// Without a port, Redis logs an error and exits with 1.
const UNFINISHED: &str = r#"
version = 1
name = "unfinished"
binary = "/usr/bin/redis-server"
arguments = ["--port", "6380"]
user = { uid = 3002 }
prepare = [{ arguments = ["--logfile", "${data}/made", "--port", "0"], unless_exists = "${data}/made" }]
restart = { intensity = 2 }
filesystem = { writable = ["/opt/orama/.orama/data/unfinished"], disposable = true }
seccomp = { mode = "audit", sets = ["base", "files", "network"] }
"#;

#[test]
fn a_slow_service_keeps_its_data_through_a_reboot_and_its_log_through_a_power_cut() {
    let owned = &mut enrolled();
    wait_for_services(owned);
    redis(owned, 0, &[&[b"SET", b"only", b"in memory"]]);
    owned.orama::<Value>(&["node", "command", "reboot", NODE, "--force", "--yes"]).or_fail();
    owned.fleet.machine(0).wait_for("orama: rebooting", COMMAND_LIMIT).or_fail();
    unlock(owned, 0, NODE);
    wait_for_services(owned);
    assert_eq!(redis(owned, 0, &[&[b"GET", b"only"]]), [Answer::Text("in memory".into())]);
    let (own, agent) = (log(owned, "redis"), log(owned, "agent"));
    assert!(own.contains("ready to exit") && !own.contains(GAP) && !agent.contains(GAP), "{own}{agent}");
    assert!(
        agent.lines().any(|line| line.contains("service stopped") && line.contains("registry")),
        "{agent}"
    );
    let console = fs::read_to_string(owned.fleet.machine(0).serial_log()).or_fail();
    assert!(!console.contains("the volume was not closed"), "{console}");
    owned.told("the reboot has waited for Redis, and then stopped the registry");

    owned.with_wallet(&["backup", "init"]).or_fail();
    let said = owned.printed(&["backup", "create", "--output", &path(owned, "all.tar")]);
    assert!(said.contains("leaves out the data of redis:") && !said.contains("unfinished"), "{said}");

    redis(owned, 0, &[&[b"FLUSHDB"], &[b"CONFIG", b"REWRITE"]]);
    std::thread::sleep(UNSYNCED_MAX);
    owned.fleet.machine(0).power_cut().or_fail();
    owned.fleet.machine(0).power_on().or_fail();
    unlock(owned, 0, NODE);
    wait_for_services(owned);
    for (name, last) in [("redis", "CONFIG REWRITE executed"), ("agent", "service unfinished given up")] {
        let text = log(owned, name);
        let before = text.split_once(GAP).map(|(before, _)| before);
        assert!(before.is_some_and(|it| it.contains(last)) && !text.contains("????"), "{text}");
    }
}

fn enrolled() -> OwnedCluster {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "life-cycle", Image::Published, NODES as u8).or_fail();
    let [source, out, disk] = ["redis", "image", "customized.img"].map(|name| path(&owned, name));
    service(owned.fleet.folder(), "redis", &["usr/bin/redis-server"], "audit");
    fs::write(path(&owned, "redis/redis.toml"), REDIS).or_fail();
    fs::write(path(&owned, "redis/unfinished.toml"), UNFINISHED).or_fail();
    let published = artifacts.image(Image::Published).or_fail().display().to_string();
    let build = ["image", "build", "--from", &published, "--libraries", &debian_12(), "--service", &source];
    let built: Value = owned.orama(&[&build[..], &["--out", &out]].concat()).or_fail();
    let owner = kit::owner();
    let image = built["disk"].as_str().expect("a disk");
    owned.orama::<Value>(&["image", "customize", image, "--owner", &owner, "--out", &disk]).or_fail();
    qemu_tests::disk::enlarge(disk.as_ref()).or_fail();
    for machine in 0..NODES {
        owned.fleet.machine(machine).reflash(disk.as_ref()).or_fail();
        owned.fleet.machine(machine).start_from(Start::Firmware);
    }
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    (1..NODES).for_each(|machine| drop(owned.joins(machine).or_fail()));
    owned
}

/// Waits until every node is a voter of rqlite, and every service but `unfinished` is healthy.
fn wait_for_services(owned: &OwnedCluster) {
    (1..=NODES).for_each(|last| wait_for_services_of(owned, &format!("node-10.0.0.{last}")));
}

fn wait_for_services_of(owned: &OwnedCluster, node: &str) {
    owned.wait(&format!("the services of {node}"), || {
        let mut services = owned.status(node).map_err(|error| error.to_string())?.services;
        let unfinished = services.remove("unfinished").expect("the second profile");
        assert_eq!(unfinished.pid, None, "it was started on the partial result of its step");
        let is_settled = unfinished.state == ServiceState::Failed
            && services.values().all(|it| it.healthy)
            && services["rqlite"].voters.len() == NODES;
        if is_settled { Ok(()) } else { Err(format!("{unfinished:?} {services:?}")) }
    });
}

fn path(owned: &OwnedCluster, name: &str) -> String {
    owned.fleet.folder().join(name).display().to_string()
}

fn log(owned: &OwnedCluster, service: &str) -> String {
    owned.printed(&["node", "logs", NODE, "--service", service, "--lines", "1000"])
}
