//! A rollout to 250 simulated nodes through the real planner, budget and registry. Each round has a new leader.

use orama_keyshare::lifecycle::{Committee, Guardian, Seat};
use serde_json::json;

use super::machine_tests::{START, release};
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::config::UpdatesForm;

const NODES: usize = 250;
const VOTERS: [usize; 5] = [3, 4, 5, 100, 200];
/// The nodes of a service that few run.
const CACHE: std::ops::Range<usize> = 60..66;
const ROUND_SECONDS: i64 = 700;

fn ip(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, number as u8 + 1)
}

fn id(number: usize) -> String {
    format!("n{number:03}")
}

/// Five sites of 50 nodes.
fn site(number: usize) -> String {
    format!("site-{}", number / 50)
}

struct Fleet {
    registry: Registry,
    rules: Rules,
    statuses: Vec<Status>,
    /// The three nodes of each pin.
    pins: Vec<[usize; 3]>,
    committees: Vec<BTreeSet<Ipv4Addr>>,
    now: i64,
}

impl Fleet {
    fn new(rules: &str, pins: usize) -> Self {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        let guardian = |number| Guardian { wg_ip: ip(number), node_id: id(number) };
        let service = |voters: Vec<String>| {
            json!({ "state": "running", "healthy": true, "pid": 7, "restarts": 0, "uptime_seconds": 1, "reason": "",
                "seccomp": "enforce", "voters": voters })
        };
        let (mut statuses, mut committees) = (vec![], vec![]);
        for number in 0..NODES {
            crate::registry::enroll_for_test(&registry, &id(number), ip(number));
            let label = orama_protocol::cluster::LabelChange {
                node_id: id(number),
                add: vec![site(number)],
                remove: vec![],
            };
            registry.change_labels(&label, 1).unwrap().unwrap();
            let others = || (0..NODES).filter(|other| *other != number);
            let seats =
                others().map(|other| Seat { guardian: guardian(other), site: site(other), operator: None });
            let committee =
                Committee::new(None, &[number as u8], seats).choose(&others().map(guardian).collect());
            let holders: Vec<_> =
                committee.iter().map(|it| json!({ "node_id": it.node_id, "wg_ip": it.wg_ip })).collect();
            let mut services =
                json!({ "vault-guardian": service(vec![]), "rqlite": service(VOTERS.map(id).into()) });
            if CACHE.contains(&number) {
                services["cache"] = service(vec![]);
            }
            let status = json!({ "node_id": null, "version": "1", "phase": "running", "reason": "", "healthy": true,
                "uptime_seconds": 1_000_000, "boot_id": "first", "slot": "a", "wireguard": null, "unlock": null,
                "alarms": [], "services": services, "update": "", "os_update": { "state": "ready", "target": release() },
                "custody": { "keeper": "guardians", "generation": 1, "begun": 1, "k": 5, "n": holders.len(),
                    "holders": holders, "state": "settled", "why": null, "next_try_seconds": null, "stale": 0 },
                "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
            statuses.push(serde_json::from_value(status).unwrap());
            committees.push(committee.into_iter().map(|it| it.wg_ip).collect());
        }
        let three = |pin: usize| {
            [0, 1 + pin / NODES * 7 % 100, 101 + pin * 31 % 149].map(|step| (pin + step) % NODES)
        };
        let rules = toml::from_str::<UpdatesForm>(rules).unwrap().check().unwrap();
        Self { registry, rules, statuses, pins: (0..pins).map(three).collect(), committees, now: START }
    }

    /// What a leader that knows only the registry sends down now. The `silent` nodes do not answer.
    fn step(&self, silent: &[usize]) -> Vec<usize> {
        let status = |number: usize| (!silent.contains(&number)).then(|| &self.statuses[number]);
        let mut sights = Sights::default();
        for at in [self.now - 10, self.now] {
            for number in 0..NODES {
                sights.see_status(&id(number), status(number), at);
            }
        }
        // The pause between waves has passed.
        decide(&self.registry, &sights, &self.rules, self.now - 600).unwrap();
        let Decided { plan, revision, .. } = decide(&self.registry, &sights, &self.rules, self.now).unwrap();
        let mut pins = Pins::new();
        for (pin, number) in (0..).zip(&self.pins).flat_map(|(pin, nodes)| nodes.map(|number| (pin, number)))
        {
            pins.entry(id(number)).or_default().get_or_insert_default().push(pin);
        }
        let spread = Spread::read(&self.registry, &sights.runs, pins).unwrap();
        let statuses = (0..NODES).filter_map(|number| Some((id(number), status(number)?.clone())));
        let mut survey = Survey::of_statuses(&self.registry, statuses, self.now);
        let (taken, _) = take(&self.registry, plan, revision, (&mut survey, spread), self.now).unwrap();
        taken.iter().map(|step| usize::from(step.node.wg_ip.octets()[3]) - 1).collect()
    }

    /// Sends nodes down until the rollout ends or stops; returns how many in each round.
    fn run(&mut self, rolls_back: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut rounds = vec![];
        loop {
            let down = self.step(&[]);
            if down.is_empty() {
                return rounds;
            }
            self.check(&down);
            if rounds.len() == 4 {
                assert_eq!(self.step(&down), [0; 0], "a leader that takes over in the middle of a round");
            }
            self.now += ROUND_SECONDS;
            for status in &mut self.statuses {
                status.uptime_seconds += ROUND_SECONDS.unsigned_abs();
            }
            for number in &down {
                let status = &mut self.statuses[*number];
                (status.boot_id, status.uptime_seconds) = ("second".into(), 600);
                status.version = if rolls_back(rounds.len()) { "1" } else { "2" }.into();
                status.os_update = serde_json::from_str(r#"{"state":"idle"}"#).unwrap();
            }
            rounds.push(down.len());
        }
    }

    fn check(&self, down: &[usize]) {
        let count = |is_in: &dyn Fn(usize) -> bool| down.iter().filter(|number| is_in(**number)).count();
        assert!(down.len() <= 25 && count(&|number| VOTERS.contains(&number)) <= 2, "{down:?}");
        assert!(count(&|number| CACHE.contains(&number)) <= 2, "{down:?}");
        assert!(down.iter().all(|one| count(&|other| site(other) == site(*one)) <= 16), "{down:?}");
        assert!(self.pins.iter().all(|nodes| nodes.iter().any(|number| !down.contains(number))), "{down:?}");
        assert!(self.committees.iter().all(|holders| count(&|number| holders.contains(&ip(number))) <= 10));
    }
}

#[test]
fn a_release_reaches_250_nodes_in_at_most_25_rounds() {
    let mut fleet = Fleet::new("", 5000);
    let rounds = fleet.run(|_| false);
    println!("{} rounds: {rounds:?}", rounds.len());
    assert!(rounds.len() <= 25 && rounds.starts_with(&[1, 2, 3, 6]), "{rounds:?}");
    assert!(fleet.statuses.iter().all(|reply| reply.version == "2"), "{rounds:?}");
}

#[test]
fn failures_stop_a_parallel_rollout() {
    // The canary; and then as many rounds as it takes to exceed 5 % of the nodes.
    for (first_bad_round, expected) in [(0, &[1][..]), (3, &[1, 2, 3, 6, 6, 6])] {
        let mut fleet = Fleet::new("", 0);
        assert_eq!(fleet.run(|round| round >= first_bad_round), expected);
        assert!(fleet.registry.rollout().unwrap().stop_of(&release()).unwrap().contains("rolled back"));
    }
}
