//! A fleet in simulated time: two gateways on one store that restart when they like, and nodes that update, fall back,
//! die, refuse, or never hear of it. At every order the keys are counted by what is really up.

use std::net::Ipv4Addr;

use orama_keyshare::lifecycle::guard::{Going, SplitKey, endangered};
use orama_protocol::update::UpdateState;
use proptest::prelude::*;

use super::machine::{Sight, Trouble};
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::config::UpdatesForm;

pub const START: i64 = 1_767_225_600;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Fine,
    FallsBack,
    Dies,
    /// The first order is lost, or refused.
    Deaf,
    Refuses,
    /// Its key is with its owner's wallet.
    Wallet,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Body {
    Ready,
    /// Still answers until the first time, silent until the second, on trial until the third.
    Away([i64; 3]),
    Updated,
    Back,
    Dead,
}

struct Node {
    id: String,
    ip: Ipv4Addr,
    fate: Fate,
    body: Body,
    booted: i64,
}

struct Fleet {
    registry: Registry,
    nodes: Vec<Node>,
    keys: Vec<SplitKey>,
    rules: Rules,
    now: i64,
    random: u64,
}

/// What a gateway forgets when it restarts.
#[derive(Default)]
struct Gateway {
    sights: Sights,
    plan: Option<(Plan, i64)>,
    survey: Option<Survey>,
}

pub fn release() -> Release {
    Release { version: "2".into(), sequence: 2, sha256: "b".repeat(64) }
}

impl Fleet {
    fn new(fates: &[Fate], random: u64, window: bool) -> Self {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        let count = fates.len() as u8;
        let ip = |number: u8| Ipv4Addr::new(10, 0, 0, number % count + 2);
        let node = |(number, fate): (u8, &Fate)| {
            let node =
                Node { id: format!("n{number}"), ip: ip(number), fate: *fate, body: Body::Ready, booted: 0 };
            crate::registry::enroll_for_test(&registry, &node.id, node.ip);
            node
        };
        let nodes: Vec<Node> = (0..count).zip(fates).map(node).collect();
        let holders = 5.min(count - 1);
        let key = |number: u8| SplitKey {
            owner_id: format!("n{number}"),
            owner: ip(number),
            k: holders / 2 + 1,
            holders: (1..=holders).map(|next| ip(number + next)).collect(),
        };
        let keys = (0..count).filter(|number| fates[usize::from(*number)] != Fate::Wallet).map(key).collect();
        let text = if window { "window = \"22:00-01:00\"\nwave_pause_minutes = 1" } else { "" };
        let rules = toml::from_str::<UpdatesForm>(text).unwrap().check().unwrap();
        Self { registry, nodes, keys, rules, now: START, random: random | 1 }
    }

    fn roll(&mut self, sides: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % sides
    }

    fn pass(&mut self, seconds: i64) {
        self.now += seconds;
        for node in &mut self.nodes {
            let Body::Away([_, up, good]) = node.body else { continue };
            node.booted = if self.now >= up { up } else { node.booted };
            node.body = match node.fate {
                _ if self.now < up => node.body,
                Fate::Dies => Body::Dead,
                _ if self.now < good => node.body,
                Fate::FallsBack => {
                    node.booted = good;
                    Body::Back
                }
                Fate::Fine | Fate::Deaf | Fate::Refuses | Fate::Wallet => Body::Updated,
            };
        }
    }

    fn answers(&self, node: &Node) -> bool {
        match node.body {
            Body::Away([down, up, _]) => self.now < down || self.now >= up,
            Body::Ready | Body::Updated | Body::Back => true,
            Body::Dead => false,
        }
    }

    fn sight(&self, node: &Node) -> Option<Sight> {
        let (version, state) = match node.body {
            Body::Ready => ("1", UpdateState::Ready),
            Body::Away([down, ..]) if self.now < down => ("1", UpdateState::Ready),
            // Its volume is not open yet.
            Body::Away([_, up, _]) if self.now < up + 2 => ("2", UpdateState::Idle),
            Body::Away(_) => ("2", UpdateState::Trial),
            Body::Updated => ("2", UpdateState::Idle),
            Body::Back => ("1", UpdateState::Idle),
            Body::Dead => return None,
        };
        let mut update: orama_protocol::update::UpdateStatus =
            serde_json::from_str(r#"{"state":"idle"}"#).unwrap();
        (update.state, update.target) = (state, (state != UpdateState::Idle).then(release));
        self.answers(node).then(|| Sight {
            at: self.now,
            version: version.into(),
            phase: "running".into(),
            healthy: true,
            uptime: self.now - node.booted,
            custody: Some((
                if node.fate == Fate::Wallet { "wallet" } else { "guardians" }.into(),
                "settled".into(),
            )),
            update,
            since: self.now,
        })
    }

    /// One thing that a gateway does between two others.
    fn step(&mut self, gateway: &mut Gateway) {
        if self.roll(24) == 0 {
            *gateway = Gateway::default();
        }
        if self.roll(2) == 0 {
            for node in &self.nodes {
                let sight = self.sight(node);
                let trouble = sight.is_none().then_some(Trouble::Unwell);
                gateway.sights.see(&node.id, trouble, sight, self.now);
            }
        }
        let Some((plan, revision)) = gateway.plan.take() else {
            let decided = decide(&self.registry, &gateway.sights, &self.rules, self.now).unwrap();
            gateway.plan = Some((decided.plan, decided.revision));
            return;
        };
        let Some(mut survey) = gateway.survey.take() else {
            let down = self.registry.down_for_update().unwrap();
            let up = self.nodes.iter().filter(|node| self.answers(node) && !down.contains(&node.ip));
            let reachable = up.map(|node| node.ip).collect();
            gateway.survey = Some(Survey::of_keys(&self.registry, self.keys.clone(), reachable));
            gateway.plan = Some((plan, revision));
            return;
        };
        let (taken, _) =
            take(&self.registry, plan, revision, (&mut survey, Spread::default()), self.now).unwrap();
        for step in taken {
            self.order(&step.node.node_id, step.taken_at, step.budget);
        }
    }

    fn order(&mut self, id: &str, taken_at: i64, lease: budget::Lease) {
        let delays = [self.roll(20), 30 + self.roll(200), 60 + self.roll(200)];
        let (now, open) = (self.now, self.rules.window.is_open(self.now - PLAN_SECONDS));
        let steady = |node: &&Node| matches!(node.body, Body::Ready | Body::Updated | Body::Back);
        let up: BTreeSet<Ipv4Addr> = self.nodes.iter().filter(steady).map(|node| node.ip).collect();
        let away = self.nodes.len() - up.len();
        let number = self.nodes.iter().position(|node| node.id == id).unwrap();
        let node = &mut self.nodes[number];
        assert!(open || self.rules.window.is_open(now), "outside the window");
        assert_eq!((node.body, node.fate == Fate::Wallet), (Body::Ready, false), "{id}");
        assert_eq!(endangered(&self.keys, node.ip, Going::Down, &up), [], "{id} goes");
        assert_eq!(away, 0, "one at a time in a fleet of fewer than 20");
        match node.fate {
            Fate::Deaf => node.fate = Fate::Fine,
            Fate::Refuses => {
                node.fate = Fate::Fine;
                lease.release(&self.registry).unwrap();
                self.registry.end_lease(id, taken_at, Outcome::Stayed, now).unwrap();
            }
            Fate::Fine | Fate::FallsBack | Fate::Dies | Fate::Wallet => {
                let mut at = now;
                node.body = Body::Away(delays.map(|delay| {
                    at += delay as i64;
                    at
                }));
            }
        }
    }

    fn is_done(&self) -> bool {
        self.nodes.iter().all(|node| node.body == Body::Updated || node.fate == Fate::Wallet)
    }
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![
        12 => Just(Fate::Fine),
        1 => Just(Fate::FallsBack),
        1 => Just(Fate::Dies),
        2 => Just(Fate::Deaf),
        2 => Just(Fate::Refuses),
        1 => Just(Fate::Wallet),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn a_fleet_is_updated_or_stopped_and_never_in_danger(
        fates in proptest::collection::vec(fate(), 4..13),
        random in any::<u64>(),
        window in any::<bool>(),
    ) {
        let mut fleet = Fleet::new(&fates, random, window);
        let mut gateways = [Gateway::default(), Gateway::default()];
        let mut stopped = false;
        for step in 0..40_000 {
            if fleet.is_done() || stopped {
                break;
            }
            let seconds = match fleet.roll(8) {
                0 if !fleet.rules.window.is_open(fleet.now) => 1800,
                0 | 1 => fleet.roll(90) as i64,
                _ => fleet.roll(3) as i64,
            };
            fleet.pass(seconds);
            let which = fleet.roll(2) as usize;
            fleet.step(&mut gateways[which]);
            stopped = step % 16 == 0 && !fleet.registry.rollout().unwrap().stops.is_empty();
        }
        let failed = |node: &Node| matches!(node.body, Body::Back | Body::Dead);
        prop_assert_eq!(stopped, fleet.nodes.iter().any(failed));
        prop_assert!(stopped || fleet.is_done(), "it never ends");
    }
}
