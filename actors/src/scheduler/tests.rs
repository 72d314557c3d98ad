//! The scheduler's decisions for one service, on a model cluster whose nodes poll each other on virtual time.

use std::collections::BTreeSet;
use std::time::Instant;

use proptest::prelude::*;

use super::contacts::{MINORITY_LIMIT, SILENCE_LIMIT};
use super::machine::{FIRST_REPLY_LIMIT, NOTICE, OUTDATED_LIMIT, Peer, TURN_LIMIT, VERIFYING_LIMIT};
use super::*;
use crate::shared::facts::allocations::VersionElsewhere;

const SERVICE: &str = "shop";
const ALL: usize = usize::MAX;
const SECOND: Duration = Duration::from_secs(1);
/// The time from an instance's start until it is healthy.
const START: Duration = Duration::from_secs(3);

fn versions() -> [Hash; 2] {
    ["old", "new"].map(|it| Hash::of(it.as_bytes()))
}

struct Node {
    id: String,
    is_on: bool,
    /// Nodes reach each other if they are on the same side.
    side: u8,
    is_stopping: bool,
    is_broken: bool,
    image: Option<Hash>,
    revision: u64,
    started: Option<Instant>,
    slot: Slot,
    contacts: Contacts,
    allocation: Allocation,
    /// The replies that it has got in its current poll.
    poll: Vec<Polled>,
}

struct Cluster {
    nodes: Vec<Node>,
    /// [`ALL`] for a service that runs on all its nodes.
    wanted: usize,
    now: Instant,
}

impl Node {
    fn booted(index: usize) -> Self {
        Self {
            id: format!("node-10.0.0.{}", index + 1),
            is_on: true,
            side: 0,
            is_stopping: false,
            is_broken: false,
            image: Some(versions()[1]),
            revision: 1,
            started: None,
            slot: Slot::default(),
            contacts: Contacts::default(),
            allocation: Allocation::default(),
            poll: Vec::new(),
        }
    }
}

impl Cluster {
    fn new(nodes: usize, wanted: usize) -> Self {
        Self { nodes: (0..nodes).map(Node::booted).collect(), wanted, now: orama_runtime::now() }
    }

    fn settled(nodes: usize, wanted: usize) -> Self {
        let mut cluster = Self::new(nodes, wanted);
        cluster.run(10 * SECOND);
        cluster
    }

    /// Takes the smallest step of a node: it asks its next peer, or decides once it has asked all.
    fn advance(&mut self, index: usize) {
        let node = &self.nodes[index];
        if !node.is_on {
            return;
        }
        let Some(peer) = self.nodes.iter().filter(|peer| peer.id != node.id).nth(node.poll.len()) else {
            return self.decide(index);
        };
        let reply =
            (peer.is_on && peer.side == node.side).then(|| [(SERVICE.into(), peer.allocation.own)].into());
        let polled = Polled { node_id: peer.id.clone(), is_control_plane: true, reply };
        self.nodes[index].poll.push(polled);
    }

    fn decide(&mut self, index: usize) {
        let (node, now, versions) = (&mut self.nodes[index], self.now, versions());
        node.contacts.update(std::mem::take(&mut node.poll), true, now);
        let (peers, has_unknown_peer) = node.contacts.reports_of(SERVICE, |_| true);
        let view = View {
            service: SERVICE,
            wanted: self.wanted,
            versions: &versions,
            own_id: &node.id,
            own_image: node.image,
            own_revision: node.revision,
            has_given_up: false,
            is_profile_behind: false,
            can_start: node.image.is_some(),
            is_verifying: false,
            must_vacate: node.is_stopping,
            is_healthy: !node.is_broken && node.started.is_some_and(|at| now - at >= START),
            is_on_trial: false,
            peers,
            has_unknown_peer,
        };
        node.slot = match self.wanted {
            ALL if node.slot.state.has_instance() => node.slot,
            ALL => machine::step_on_all_nodes(node.slot, &view, now),
            _ => machine::step(node.slot, &view, now),
        };
        node.allocation = machine::allocation(node.slot.state, &view);
        node.started = node.slot.state.has_instance().then(|| node.started.unwrap_or(now));
    }

    /// All nodes poll at the same time, which is when their decisions are most likely to collide.
    fn tick(&mut self) {
        self.now += SECOND;
        let count = self.nodes.len();
        for index in (0..count).cycle().take(count * count) {
            self.advance(index);
        }
    }

    fn run(&mut self, time: Duration) {
        (0..time.as_secs()).for_each(|_| self.tick());
    }

    /// Returns the time until the condition holds.
    fn until(&mut self, holds: impl Fn(&Self) -> bool) -> Duration {
        let began = self.now;
        while !holds(self) {
            assert!(self.now - began < 2 * MINORITY_LIMIT, "{:?}", self.instances());
            self.tick();
        }
        self.now - began
    }

    fn instances(&self) -> BTreeSet<usize> {
        let has_instance = |index: &usize| self.nodes[*index].is_on && self.nodes[*index].started.is_some();
        (0..self.nodes.len()).filter(has_instance).collect()
    }

    fn only_instance(&self) -> usize {
        let instances = self.instances();
        assert_eq!(instances.len(), 1, "{instances:?}");
        *instances.first().unwrap()
    }
}

#[test]
fn a_cluster_runs_the_wanted_number_and_at_most_one_on_each_node() {
    for (nodes, wanted, expected) in [(1, 1, 1), (3, 1, 1), (5, 2, 2), (3, 3, 3), (2, 5, 2)] {
        assert_eq!(Cluster::settled(nodes, wanted).instances().len(), expected, "{wanted} of {nodes}");
    }
}

#[test]
fn an_instance_returns_elsewhere_after_a_death_and_stays_when_the_node_is_back() {
    for nodes in [2, 3, 5] {
        let mut cluster = Cluster::settled(nodes, 1);
        let dead = cluster.only_instance();
        cluster.nodes[dead].is_on = false;
        let took = cluster.until(|cluster| !cluster.instances().is_empty());
        assert!(took > SILENCE_LIMIT && took <= SILENCE_LIMIT + 3 * SECOND, "{took:?}");
        let next = cluster.only_instance();
        cluster.nodes[dead] = Node::booted(dead);
        cluster.nodes.push(Node::booted(nodes));
        for _ in 0..60 {
            cluster.tick();
            assert_eq!(cluster.only_instance(), next);
        }
    }
}

#[test]
fn a_node_that_has_missed_a_version_takes_it_before_it_starts() {
    let [old, new] = versions().map(Some);
    let unheard_of = Some(Hash::of(b"next"));
    // The last two are a node without the latest record: after a deployment, and after a rollback.
    for (own, others, revision) in [(old, new, 1), (new, unheard_of, 0), (new, old, 0)] {
        for (wanted, boots_with_the_others) in [(3, false), (3, true), (ALL, false), (ALL, true)] {
            let mut cluster = Cluster::new(3, wanted);
            cluster.nodes.iter_mut().for_each(|node| node.image = others);
            cluster.nodes[0].is_on = false;
            cluster.run(if boots_with_the_others { SECOND } else { 20 * SECOND });
            cluster.nodes[0] = Node { image: own, revision, ..Node::booted(0) };
            cluster.run(60 * SECOND);
            assert_eq!(cluster.instances(), [1, 2].into(), "{wanted} {boots_with_the_others} {revision}");
            cluster.nodes[0].image = others;
            cluster.run(3 * SECOND);
            assert_eq!(cluster.instances().len(), 3);
        }
    }
}

#[test]
fn an_old_version_starts_if_the_new_one_never_arrives_or_no_other_node_runs_it() {
    for (wanted, are_others_on, limit) in
        [(3, true, OUTDATED_LIMIT), (ALL, true, OUTDATED_LIMIT), (ALL, false, FIRST_REPLY_LIMIT)]
    {
        let mut cluster = Cluster::settled(3, wanted);
        cluster.nodes.iter_mut().for_each(|node| node.is_on = are_others_on);
        cluster.nodes[0] = Node { image: Some(versions()[0]), ..Node::booted(0) };
        cluster.run(limit);
        assert!(!cluster.instances().contains(&0));
        cluster.run(3 * SECOND);
        assert!(cluster.instances().contains(&0));
    }
}

#[test]
fn before_a_planned_stop_every_node_always_knows_a_healthy_instance() {
    let mut cluster = Cluster::settled(3, 1);
    let old = cluster.only_instance();
    cluster.nodes[old].is_stopping = true;
    let took = cluster.until(|cluster| {
        let serves = |id: &String| {
            cluster
                .nodes
                .iter()
                .any(|it| it.id == *id && it.started.is_some_and(|at| cluster.now - at >= START))
        };
        for Allocation { destinations, .. } in cluster.nodes.iter().map(|node| &node.allocation) {
            assert!(destinations.len() == 1 && destinations.iter().all(serves), "{destinations:?}");
        }
        !cluster.nodes[old].allocation.can_hand_over
    });
    assert!(took <= START + NOTICE + 5 * SECOND, "{took:?}");
    assert_ne!(cluster.only_instance(), old);
}

#[test]
fn a_planned_stop_keeps_the_instance_until_a_replacement_is_healthy() {
    let mut cluster = Cluster::settled(3, 1);
    let old = cluster.only_instance();
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        (node.is_stopping, node.is_broken) = (index == old, index != old);
    }
    cluster.run(60 * SECOND);
    assert!(cluster.instances().contains(&old) && cluster.instances().len() == 2);

    // The stop is cancelled.
    cluster.nodes[old].is_stopping = false;
    cluster.run(NOTICE + 3 * SECOND);
    assert_eq!(cluster.only_instance(), old);
}

#[test]
fn a_planned_stop_waits_for_nothing_if_no_node_can_take_over() {
    for (nodes, wanted, stopping) in [(1, 1, 1), (3, 3, 1), (3, 1, 3)] {
        let mut cluster = Cluster::settled(nodes, wanted);
        cluster.nodes.iter_mut().take(stopping).for_each(|node| node.is_stopping = true);
        let took = cluster.until(|cluster| cluster.nodes.iter().all(|node| !node.allocation.can_hand_over));
        assert!(took <= 2 * SECOND, "{took:?}");
    }
}

#[test]
fn a_standby_that_is_cut_off_starts_late_and_the_surplus_ends_with_the_partition() {
    let mut cluster = Cluster::settled(3, 1);
    let standby = (cluster.only_instance() + 1) % 3;
    cluster.nodes[standby].side = 1;
    assert!(cluster.until(|cluster| cluster.instances().len() == 2) > MINORITY_LIMIT);
    cluster.run(60 * SECOND);
    assert_eq!(cluster.instances().len(), 2);
    cluster.nodes[standby].side = 0;
    assert!(cluster.until(|cluster| cluster.instances().len() < 2) <= NOTICE + 2 * SECOND);
    cluster.only_instance();
}

#[test]
fn links_that_return_one_by_one_start_no_instance() {
    let mut cluster = Cluster::settled(3, 1);
    let running = cluster.only_instance();
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        node.side = index as u8;
    }
    cluster.run(60 * SECOND);
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        node.side = u8::from(index == running);
    }
    cluster.run(SILENCE_LIMIT / 2);
    assert_eq!(cluster.only_instance(), running);
}

#[test]
fn after_a_total_power_cut_a_node_waits_for_those_that_stay_off() {
    for (off, limit) in [(1, SILENCE_LIMIT), (2, MINORITY_LIMIT)] {
        let mut cluster = Cluster::new(3, 1);
        cluster.nodes.iter_mut().take(off).for_each(|node| node.is_on = false);
        let took = cluster.until(|cluster| !cluster.instances().is_empty());
        assert!(took > limit && took <= limit + 3 * SECOND, "{took:?}");
    }
}

#[test]
fn a_node_with_the_later_version_goes_first_and_one_without_an_image_never() {
    for current in 0..3 {
        let mut cluster = Cluster::new(3, 1);
        cluster.nodes[(current + 1) % 3].image = Some(versions()[0]);
        cluster.nodes[(current + 2) % 3].image = None;
        cluster.run(10 * SECOND);
        assert_eq!(cluster.only_instance(), current);
        let new_node = &cluster.nodes[(current + 2) % 3];
        assert_eq!(new_node.allocation.elsewhere, VersionElsewhere::Image(versions()[1]));
    }
}

fn report(state: InstanceState, image: Hash) -> InstanceReport {
    InstanceReport { state, image: Some(image), revision: 1, is_profile_behind: false }
}

/// With the same version, the peer outranks this node.
fn alone_with(report: InstanceReport, versions: &[Hash]) -> View<'_> {
    let mut ids = ["one", "two"];
    ids.sort_by_key(|id| Hash::of(format!("{SERVICE} {id}").as_bytes()));
    View {
        service: SERVICE,
        wanted: 1,
        versions,
        own_id: ids[0],
        own_revision: 1,
        has_given_up: false,
        own_image: versions.first().copied(),
        is_profile_behind: false,
        can_start: true,
        is_verifying: false,
        must_vacate: false,
        is_healthy: true,
        is_on_trial: false,
        peers: vec![Peer { node_id: ids[1], report, is_current: true }],
        has_unknown_peer: false,
    }
}

#[test]
fn a_node_does_not_wait_for_a_version_that_it_has_given_up() {
    let (versions, now) = (versions(), orama_runtime::now());
    for (has_given_up, expected) in [(false, InstanceState::Unavailable), (true, InstanceState::Running)] {
        let view =
            View { has_given_up, ..alone_with(report(InstanceState::Running, versions[1]), &versions) };
        assert_eq!(machine::step_on_all_nodes(Slot::default(), &view, now).state, expected);
    }
}

#[test]
fn a_peer_that_does_not_use_its_turn_is_passed_over() {
    let (versions, began) = (versions(), orama_runtime::now());
    let view = alone_with(report(InstanceState::Standby, versions[0]), &versions);
    let waiting = machine::step(Slot::default(), &view, began);
    assert_eq!(machine::step(waiting, &view, began + TURN_LIMIT - SECOND).state, InstanceState::Standby);
    let claiming = machine::step(waiting, &view, began + TURN_LIMIT);
    assert_eq!(machine::step(claiming, &view, began + TURN_LIMIT).state, InstanceState::Running);
}

#[test]
fn a_peer_that_verifies_its_image_keeps_its_turn_for_a_while_but_delays_no_handover() {
    let versions = versions();
    let began = orama_runtime::now();
    let view = || alone_with(report(InstanceState::Verifying, versions[0]), &versions);
    let waiting = machine::step(Slot::default(), &view(), began);
    let after = |time, view: View<'_>| machine::step(waiting, &view, began + time).state;
    assert_eq!(after(VERIFYING_LIMIT - SECOND, view()), InstanceState::Standby);
    assert_eq!(after(VERIFYING_LIMIT, view()), InstanceState::Claiming);
    assert_eq!(
        after(SECOND, View { can_start: false, is_verifying: true, ..view() }),
        InstanceState::Verifying
    );
    assert!(!machine::allocation(InstanceState::Leaving, &view()).can_hand_over);

    let leaving =
        Peer { node_id: "third", report: report(InstanceState::Leaving, versions[0]), is_current: true };
    let peers = vec![view().peers[0], leaving];
    assert_eq!(after(SECOND, View { peers, ..view() }), InstanceState::Claiming);
}

#[test]
fn a_new_node_is_given_the_oldest_version_of_the_instances() {
    use InstanceState::{Ready, Standby};
    let versions @ [old, new] = versions();
    let behind = |state| InstanceReport { is_profile_behind: true, ..report(state, old) };
    for (reports, expected) in [
        ([report(Ready, old), report(Ready, new)], VersionElsewhere::Image(old)),
        ([report(Ready, old), report(Standby, new)], VersionElsewhere::Image(old)),
        ([report(Standby, old), report(Standby, new)], VersionElsewhere::Image(old)),
        ([behind(Standby), report(Ready, new)], VersionElsewhere::Image(new)),
        ([behind(Ready), report(Ready, new)], VersionElsewhere::ProfileBehind(old)),
        ([behind(Standby), report(Standby, new)], VersionElsewhere::ProfileBehind(old)),
    ] {
        let peers = reports.map(|report| Peer { node_id: "other", report, is_current: true }).into();
        let view = View { peers, ..alone_with(reports[0], &versions) };
        assert_eq!(machine::allocation(Standby, &view).elsewhere, expected, "{reports:?}");
    }
}

#[test]
fn a_peer_cannot_name_a_version_that_the_settings_lack() {
    let (versions, image) = (versions(), Hash::of(b"unsigned"));
    let view = alone_with(report(InstanceState::Ready, image), &versions);
    assert_eq!(machine::allocation(InstanceState::Standby, &view).elsewhere, VersionElsewhere::None);
}

#[test]
fn neither_an_old_report_nor_a_trial_ends_an_instance() {
    let (versions, ready) = (versions(), Slot::new(InstanceState::Ready));
    let view = || alone_with(report(InstanceState::Ready, versions[1]), &versions);
    let next = |view: View<'_>| machine::step(ready, &view, orama_runtime::now()).state;
    assert_eq!(next(view()), InstanceState::Leaving);
    assert_eq!(next(View { is_on_trial: true, ..view() }), InstanceState::Ready);
    let peers = vec![Peer { is_current: false, ..view().peers[0] }];
    assert_eq!(next(View { peers, ..view() }), InstanceState::Ready);
}

#[derive(Clone, Debug)]
enum Fault {
    PowerCut,
    Boot,
    Stop,
    Break,
    Side(u8),
}

fn fault() -> impl Strategy<Value = Fault> {
    let simple = proptest::sample::select(vec![Fault::PowerCut, Fault::Boot, Fault::Stop, Fault::Break]);
    prop_oneof![simple, (0..3_u8).prop_map(Fault::Side)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    /// The nodes get their images and send their requests in any order, and some are slow.
    #[test]
    fn nodes_that_reach_each_other_never_start_too_many(
        wanted in 1..4_usize,
        steps in proptest::collection::vec((0..4_usize, 0..8_u8), 0..400),
    ) {
        let mut cluster = Cluster::new(4, wanted);
        cluster.nodes.iter_mut().for_each(|node| node.image = None);
        for (index, action) in steps {
            match action {
                0 => _ = cluster.nodes[index].image.get_or_insert(versions()[index % 2]),
                1 => cluster.now += SECOND,
                _ => cluster.advance(index),
            }
            prop_assert!(cluster.instances().len() <= wanted);
        }
    }

    #[test]
    fn after_any_faults_the_number_is_right_and_nothing_moves(
        wanted in 1..4_usize,
        faults in proptest::collection::vec((0..5_usize, fault(), 0..150_u32), 0..8),
    ) {
        let mut cluster = Cluster::new(5, wanted);
        for (index, fault, seconds) in faults {
            let node = &mut cluster.nodes[index];
            match fault {
                Fault::PowerCut => *node = Node { is_on: false, ..Node::booted(index) },
                Fault::Boot => *node = Node::booted(index),
                Fault::Stop => node.is_stopping = true,
                Fault::Break => node.is_broken = true,
                Fault::Side(side) => node.side = side,
            }
            cluster.run(seconds * SECOND);
        }
        for node in &mut cluster.nodes {
            (node.is_on, node.side, node.is_stopping, node.is_broken) = (true, 0, false, false);
        }
        cluster.run(30 * SECOND);
        let instances = cluster.instances();
        prop_assert_eq!(instances.len(), wanted);
        for _ in 0..30 {
            cluster.tick();
            prop_assert_eq!(&cluster.instances(), &instances);
        }
    }
}
