//! Releases that fail after their trial, in simulated time, against a real registry.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::machine_tests::START;
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::config::UpdatesForm;

mod stalls;

/// Six nodes that run release 1 and have release 2 ready.
struct Cluster {
    registry: Registry,
    /// Null: it does not answer.
    nodes: Vec<Value>,
    sights: Sights,
    now: i64,
    /// Further lines of `[updates]`.
    rules: &'static str,
}

fn release(version: &str) -> Release {
    Release { version: version.into(), sequence: version.parse().unwrap(), sha256: version.repeat(64) }
}

fn status(version: &str, update: Value) -> Value {
    let custody = json!({ "keeper": "guardians", "generation": 1, "begun": 1, "k": 0, "n": 0, "holders": [],
        "state": "settled", "stale": 0 });
    let mut status = json!({ "node_id": "n", "version": version, "phase": "running", "reason": "", "uptime_seconds": 0,
        "slot": "a", "alarms": [], "update": "", "os_update": update, "custody": custody,
        "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
    rqlite(&mut status, "running", true);
    status
}

fn rqlite(status: &mut Value, state: &str, healthy: bool) {
    status["healthy"] = json!(healthy);
    status["services"] = json!({ "rqlite":
        { "state": state, "healthy": healthy, "restarts": 0, "reason": "", "seccomp": "enforce" } });
}

fn ready(version: &str) -> Value {
    json!({ "state": "ready", "target": release(version), "newest": release(version) })
}

impl Cluster {
    fn new() -> Self {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        for number in 0..6 {
            crate::registry::enroll_for_test(
                &registry,
                &format!("n{number}"),
                Ipv4Addr::new(10, 0, 0, number + 2),
            );
        }
        Self {
            registry,
            nodes: vec![status("1", ready("2")); 6],
            sights: Sights::default(),
            now: START,
            rules: "",
        }
    }

    fn rules(&self) -> Rules {
        let text = format!("wave_pause_minutes = 0\n{}", self.rules);
        toml::from_str::<UpdatesForm>(&text).unwrap().check().unwrap()
    }

    /// Polls every 15 s, and returns the last decision.
    fn pass(&mut self, seconds: i64) -> Decided {
        let rules = self.rules();
        let polls = (0..seconds / 15).map(|_| {
            self.now += 15;
            for (number, node) in self.nodes.iter().enumerate() {
                let status: Option<Status> = serde_json::from_value(node.clone()).unwrap();
                self.sights.see_status(&format!("n{number}"), status.as_ref(), self.now);
            }
            decide(&self.registry, &self.sights, &rules, self.now).unwrap()
        });
        polls.fold(None, |_, decided| Some(decided)).unwrap()
    }

    fn update(&mut self, node: usize, version: &str) {
        assert!(self.registry.take_lease(&format!("n{node}"), &release(version), None, self.now).unwrap());
        self.nodes[node] = status(version, json!({ "state": "idle", "newest": release(version) }));
        assert_eq!(self.pass(45).report.releases.last().unwrap().down, 0);
    }
}

/// Updated, failed, and why it is stopped.
fn progress(decided: &Decided) -> (usize, usize, Option<&str>) {
    let release = &decided.report.releases[0];
    (release.updated, release.failed, release.stopped.as_deref())
}

#[test]
fn a_release_that_fails_after_its_trial_stops_and_its_fix_goes_to_the_unhealthy_node_first() {
    let mut cluster = Cluster::new();
    cluster.update(4, "2");
    assert_eq!(cluster.pass(15).plan.candidates.len(), 5);
    rqlite(&mut cluster.nodes[4], "backoff", false);
    let decided = cluster.pass(15);
    assert_eq!((&decided.plan.candidates, progress(&decided)), (&vec![], (1, 0, None)));
    assert!(decided.plan.waiting["n0"].contains("n4, which runs 2"), "{:?}", decided.plan.waiting);
    let why = "n4 passed its trial, but now has unhealthy rqlite";
    assert_eq!(progress(&cluster.pass(180)), (0, 1, Some(why)));

    cluster.sights = Sights::default();
    let renewed = Release { sha256: "renewed".into(), ..release("2") };
    cluster.nodes[0]["os_update"]["target"] = json!(renewed);
    assert_eq!(
        cluster.pass(15).plan.candidates,
        [],
        "neither a new leader nor a new signature lifts the stop"
    );

    cluster.nodes.iter_mut().for_each(|node| node["os_update"] = ready("3"));
    let decided = cluster.pass(15);
    assert_eq!((decided.plan.candidates.len(), &*decided.plan.candidates[0].0), (6, "n4"));
    assert_eq!(progress(&decided), (0, 1, Some(why)), "it is reported while a node runs it");
    cluster.update(4, "3");
    assert_eq!(cluster.pass(15).plan.candidates.len(), 5);
}

#[test]
fn every_kind_of_lasting_trouble_stops_a_release() {
    type Trouble = fn(&mut Value, u32);
    let troubles: [(Trouble, &str); 5] = [
        (|node, _| rqlite(node, "running", false), "has unhealthy rqlite"),
        (|node, _| *node = Value::Null, "is unreachable"),
        (|node, _| (node["phase"], node["healthy"]) = (json!("degraded"), json!(false)), "in phase degraded"),
        (
            |node, poll| node["services"]["rqlite"]["restarts"] = json!(1 + poll / 6),
            "keeps restarting rqlite",
        ),
        (|node, poll| rqlite(node, "running", poll % 3 == 2), "has unhealthy rqlite"),
    ];
    for (trouble, told) in troubles {
        let mut cluster = Cluster::new();
        cluster.update(0, "2");
        for poll in 0..24 {
            trouble(&mut cluster.nodes[0], poll);
            assert_eq!(cluster.pass(15).plan.candidates, [], "{told} {poll}");
        }
        let decided = cluster.pass(15);
        assert!(
            matches!(progress(&decided), (0, 1, Some(why)) if why.ends_with(told)),
            "{:?}",
            decided.report
        );
    }
}

#[test]
fn trouble_that_is_not_the_releases_only_holds_it_back() {
    type Trouble = fn(&mut [Value]);
    let troubles: [Trouble; 3] = [
        |nodes| (nodes[0]["phase"], nodes[0]["healthy"]) = (json!("waiting-for-peers"), json!(false)),
        |nodes| nodes.fill(Value::Null),
        |nodes| {
            nodes[..3].iter_mut().for_each(|node| rqlite(node, "running", false));
            nodes[3..].fill(Value::Null);
        },
    ];
    for trouble in troubles {
        let mut cluster = Cluster::new();
        cluster.update(0, "2");
        let healthy = cluster.nodes.clone();
        trouble(&mut cluster.nodes);
        assert_eq!(cluster.pass(3600).plan.candidates, []);
        cluster.nodes = healthy;
        let decided = cluster.pass(15);
        assert_eq!((decided.plan.candidates.len(), progress(&decided)), (5, (1, 0, None)));
    }
}

#[test]
fn a_service_that_was_stopped_or_unhealthy_before_does_not_count() {
    for (state, before) in [("stopped", json!([])), ("failed", json!(["rqlite"]))] {
        let mut cluster = Cluster::new();
        cluster.update(0, "2");
        rqlite(&mut cluster.nodes[0], state, false);
        cluster.nodes[0]["os_update"]["unhealthy_before"] = before;
        let decided = cluster.pass(900);
        assert_eq!((decided.plan.candidates.len(), progress(&decided)), (5, (1, 0, None)), "{state}");
    }
}

#[test]
fn an_allowed_release_goes_on_and_its_node_counts_again_once_it_recovers() {
    let mut cluster = Cluster::new();
    cluster.update(0, "2");
    rqlite(&mut cluster.nodes[0], "failed", false);
    cluster.pass(300);
    cluster.registry.allow_release("2").unwrap();
    let decided = cluster.pass(600);
    assert_eq!((decided.plan.candidates.len(), progress(&decided)), (5, (0, 1, None)));
    rqlite(&mut cluster.nodes[0], "running", true);
    assert_eq!(progress(&cluster.pass(630)), (1, 0, None));
}

#[test]
fn a_finished_rollout_answers_for_its_nodes_for_a_day() {
    for (hours, failed) in [(23, 1), (25, 0)] {
        let mut cluster = Cluster::new();
        (0..6).for_each(|node| cluster.update(node, "2"));
        cluster.now += hours * 3600;
        cluster.nodes[2] = Value::Null;
        assert_eq!(progress(&cluster.pass(600)).1, failed);
    }
}

#[test]
fn a_rollback_without_the_gateway_stops_the_release() {
    let mut cluster = Cluster::new();
    cluster.update(0, "2");
    let back = json!({ "release": release("2"), "boots": [] });
    cluster.nodes[0] = status("1", json!({ "state": "idle", "rolled_back": back }));
    assert_eq!(progress(&cluster.pass(15)), (0, 1, Some("n0 rolled back")));
}

#[test]
fn the_update_server_raises_an_alarm_only_when_it_fails_every_node_for_long() {
    let mut cluster = Cluster::new();
    let mut alarm = |node: usize, error: Option<&str>, lasting: bool| {
        cluster.nodes[node]["os_update"]["server"] = json!({ "error": error, "lasting": lasting });
        cluster.pass(15).server_alarm
    };
    assert_eq!(alarm(0, Some("answered 503"), false), None);
    assert!(alarm(1, Some("answered 503"), true).unwrap().contains("(n1: answered 503)"));
    assert_eq!(alarm(2, None, false), None);
}
