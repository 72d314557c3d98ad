//! `orama cluster recover` after an interruption at each step, and what `orama cluster compare` believes.

use std::sync::atomic::{AtomicUsize, Ordering};

use orama_protocol::replicas::{
    Check, Epoch, Group, Position, Recovery, Replica, ReplicaState, ReplicaSurvey,
};
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, Ran, error, ok};

/// When the recovery was planned.
const PLANNED: u64 = 1_000_000;

fn id(last: u8) -> String {
    format!("node-10.0.0.{last}")
}

fn epoch() -> Epoch {
    Epoch { number: PLANNED, source: id(1), voters: [id(1), id(2)].into(), replicas: [].into() }
}

/// Of four voters, the first two survive.
fn without_quorum() -> Group {
    let (position, voters) = (Position { epoch: 0, term: 2, index: 9 }, (1..=4).map(id).collect());
    let running = Replica::Running(ReplicaState { position, voters, ..ReplicaState::default() });
    let replicas = [running.clone(), running, Replica::Unreachable, Replica::Unreachable];
    Group { service: "rqlite".into(), epoch: None, replicas: (1..).map(id).zip(replicas).collect() }
}

fn recovered() -> Group {
    let (leader, voters) = (Some(id(1)), epoch().voters);
    let state = ReplicaState { epoch: PLANNED, leader, voters, synced: true, ..ReplicaState::default() };
    let replicas = [1, 2].map(|last| (id(last), Replica::Running(state.clone()))).into();
    Group { service: "rqlite".into(), epoch: Some(epoch()), replicas }
}

fn with(mut group: Group, last: u8, replica: Replica) -> Group {
    group.replicas.insert(id(last), replica);
    group
}

fn changed(mut group: Group, last: u8, change: impl Fn(&mut ReplicaState)) -> Group {
    let Some(Replica::Running(state)) = group.replicas.get_mut(&id(last)) else { panic!("not running") };
    change(state);
    group
}

/// The second survivor is not running.
fn leaderless() -> Group {
    changed(with(recovered(), 2, Replica::Down), 1, |state| (state.leader, state.synced) = (None, false))
}

/// A cluster with an external gateway, whose owner has decided to go on without nodes 3 and 4.
struct Cluster {
    /// In the first two surveys, and in later ones.
    groups: [Group; 2],
    now: u64,
    /// The lost ids that the registry still lists.
    listed: &'static [u8],
    /// Of the machine that is node 3 now.
    key: &'static str,
}

fn cluster(first: Group, listed: &'static [u8]) -> Cluster {
    Cluster { groups: [first, recovered()], now: PLANNED, listed, key: "key-3" }
}

impl Cluster {
    fn serve(self) -> FakeGateway {
        let remove = [(id(3), "key-3".to_owned()), (id(4), "key-4".to_owned())].into();
        let recovery = Recovery { remove, restart: [("rqlite".to_owned(), epoch())].into() };
        let statement = orama_config::statement::draft("0123456789abcdef", 1, &recovery).unwrap();
        let node = json!({ "node_id": id(1), "wg_ip": "10.0.0.1", "public_ip": "", "role": "agent", "reachable": true,
            "healthy": true, "phase": "running", "version": "1", "unhealthy_services": [], "detail": "" });
        let peer =
            json!({ "public_key": self.key, "allowed_ips": ["10.0.0.3/32"], "rx_bytes": 0, "tx_bytes": 0 });
        let own = orama_mesh::PrivateKey::generate().public().to_string();
        let status = json!({ "version": "1", "phase": "running", "reason": "", "healthy": true, "uptime_seconds": 1,
            "slot": "a", "wireguard": { "address": "", "public_key": own, "peers": [peer] }, "alarms": [], "services": {},
            "update": "", "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
        let surveys = AtomicUsize::new(0);
        FakeGateway::start(move |request, _| {
            let (line, asked) = request.line.split_once("?node_id=").unwrap_or((&request.line, ""));
            let answer = match line {
                "GET /v1/fleet/report" => json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node] }),
                "GET /v1/node/status" => status.clone(),
                "GET /v1/node/replicas" => {
                    let group = &self.groups[usize::from(surveys.fetch_add(1, Ordering::SeqCst) >= 2)];
                    json!(ReplicaSurvey {
                        node_id: id(1),
                        now: self.now,
                        groups: vec![group.clone()],
                        ..Default::default()
                    })
                }
                "GET /v1/cluster/statements" => {
                    json!({ "cluster": statement.cluster, "statements": [statement], "nodes": {}, "silent": {} })
                }
                "POST /v1/cluster/statement" => json!({ "kind": "recover", "sequence": 2, "nodes": {} }),
                "GET /v1/node/dismissal" if self.listed.iter().any(|last| id(*last) == asked) => json!({}),
                "POST /v1/node/leave" | "POST /v1/node/replicas/compare" => json!({}),
                _ => return error(404, "not found"),
            };
            ok(&answer.to_string())
        })
    }

    /// How it ended, and what it changed: a new `plan`, and the nodes that it removed from the registry.
    fn recover(self, flags: &[&str]) -> (Ran, Vec<String>) {
        let gateway = self.serve();
        let ran = Orama::new().at(&gateway, &[&["cluster", "recover", "--yes"], flags].concat());
        let posts = gateway.requests().into_iter().filter(|request| request.line.starts_with("POST"));
        let bodies = posts.map(|request| serde_json::from_str::<Value>(&request.body).unwrap());
        (ran, bodies.map(|body| body["node_id"].as_str().unwrap_or("plan").to_owned()).collect())
    }
}

#[test]
fn a_recovery_that_is_interrupted_at_any_step_is_finished_by_running_it_again() {
    let still_member = with(recovered(), 3, Replica::Unreachable);
    // The second survivor has not got the plan.
    let stalled = changed(recovered(), 2, |state| *state = ReplicaState::default());
    let stalled = changed(stalled, 1, |state| (state.leader, state.position.index) = (None, 9));
    let mut later = recovered();
    later.epoch = Some(Epoch { number: PLANNED + 1, ..epoch() });
    let later = [1, 2].into_iter().fold(later, |group, last| changed(group, last, |state| state.epoch += 1));
    let restarted = Cluster { groups: [stalled, later], ..cluster(recovered(), &[3, 4]) };
    for (step, cluster, flags, changes) in [
        ("planned again", restarted, &[][..], vec!["plan".to_owned(), id(3), id(4)]),
        ("signed", cluster(without_quorum(), &[3, 4]), &[], vec!["plan".to_owned(), id(3), id(4)]),
        ("copying", cluster(leaderless(), &[3, 4]), &[], vec![id(3), id(4)]),
        ("still in the mesh", cluster(still_member, &[3, 4]), &[], vec![id(3), id(4)]),
        ("partly removed", cluster(recovered(), &[4]), &["--lost", "10.0.0.3"], vec![id(4)]),
    ] {
        let (ran, changed) = cluster.recover(flags);
        assert_eq!((ran.code, changed), (0, changes), "{step}: {ran:?}");
    }
}

#[test]
fn a_finished_recovery_changes_nothing_and_does_not_hide_a_later_outage() {
    let replaced = Cluster { key: "another", ..cluster(with(recovered(), 3, Replica::Down), &[3]) };
    let later = Cluster { now: PLANNED + 2 * 86_400, ..cluster(leaderless(), &[]) };
    for (cluster, why) in [
        (cluster(recovered(), &[]), "it has quorum"),
        (replaced, "it has quorum"),
        (later, "quorum returns without loss with node-10.0.0.2"),
    ] {
        let (ran, changed) = cluster.recover(&[]);
        assert!(ran.code == 1 && ran.err.contains(why) && changed.is_empty(), "{ran:?} {changed:?}");
    }
}

#[test]
fn a_survivor_whose_report_is_unreadable_stops_a_recovery() {
    let (ran, changed) = cluster(with(without_quorum(), 2, Replica::Unsupported), &[3, 4]).recover(&[]);
    let is_named = ran.err.contains("node-10.0.0.2 is unreadable") && ran.err.contains("name it with --lost");
    assert!(ran.code == 1 && is_named && changed.is_empty(), "{ran:?} {changed:?}");
}

#[test]
fn a_worker_without_a_replica_can_be_kept_but_a_stranger_cannot() {
    let mut group = with(without_quorum(), 5, Replica::Unreachable);
    group.replicas.remove(&id(3));
    let voters = |state: &mut ReplicaState| state.voters = [1, 2, 4, 5].map(id).into();
    let group = changed(changed(group, 1, voters), 2, voters);
    let gateway = Cluster { groups: [group.clone(), group], ..cluster(recovered(), &[]) }.serve();
    for (kept, code) in [("10.0.0.3", 0), ("10.0.0.9", 5)] {
        let ran = Orama::new().at(&gateway, &["cluster", "recover", "--dry-run", "--keep", kept]);
        assert_eq!(ran.code, code, "{ran:?}");
    }
}

#[test]
fn a_recovery_that_waits_names_the_survivor_that_is_not_running() {
    let stuck = Cluster { groups: [leaderless(), leaderless()], ..cluster(recovered(), &[3, 4]) };
    let (ran, changed) = stuck.recover(&["--wait", "1s"]);
    assert!(
        ran.code == 6 && ran.err.contains("waiting for it to run on node-10.0.0.2") && changed.is_empty(),
        "{ran:?}"
    );
}

#[test]
fn only_a_comparison_that_has_just_finished_makes_replicas_equal() {
    let checked = |indexes: [u64; 2]| {
        (1..).zip(indexes).fold(recovered(), |group, (last, index)| {
            let check = Check { index, digest: Some("equal".into()), ..Check::default() };
            changed(group, last, |state| state.checks = vec![check.clone()])
        })
    };
    // In the last case the leader was still busy with a comparison, and so began no other.
    for (before, after, code) in [([10, 10], [10, 10], 6), ([10, 10], [20, 20], 0), ([10, 20], [20, 20], 0)] {
        let groups = [checked(before), checked(after)];
        let gateway = Cluster { groups, ..cluster(recovered(), &[]) }.serve();
        let wait = if code == 0 { "1m" } else { "1s" };
        let ran = Orama::new().at(&gateway, &["cluster", "compare", "--wait", wait]);
        assert_eq!(ran.code, code, "{before:?} {after:?}: {ran:?}");
    }
}

#[test]
fn a_comparison_of_no_replica_does_not_pass() {
    let empty = Group { service: "rqlite".into(), epoch: None, replicas: [].into() };
    let gateway = Cluster { groups: [empty.clone(), empty], ..cluster(recovered(), &[]) }.serve();
    let ran = Orama::new().at(&gateway, &["cluster", "compare"]);
    assert!(ran.code == 1 && ran.err.contains("reports none"), "{ran:?}");
}
