//! Each check passes a sound cluster of five nodes, and fires on a state that breaks its rule.

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_keyshare::{Digest, Envelope, Holder, ShareSeal, ShareSet, Threshold, VolumeKey};
use orama_mesh::PublicKey;
use orama_protocol::alarms::NamedAlarm;
use orama_protocol::gateway::FleetReport;
use orama_sim_kernel::{Exit, Pid};
use orama_volume::{Held, PeerState};
use serde_json::json;

use super::alarms::{self, Alarms, CLEARS};
use super::budget::{Budget, NOTICE, Order};
use super::history::History;
use super::report::{self, Timeline};
use super::world::{Disk, GATEWAY, GUARDIAN, Group, Live, Node, REGISTRY, SERVICES, Secrets, World};
use super::{Verdict, healed, history, keys, programs};
use crate::ledger::{Entry, Harm, Injected, Outcome, Request};
use crate::machine::Event;

const NODES: u8 = 5;

fn key() -> VolumeKey {
    VolumeKey::from_slice(&[7; 32]).unwrap()
}

fn node(index: u8) -> Node {
    let others = (0..NODES).filter(move |other| *other != index);
    let peer = |other| PeerState {
        public_key: PublicKey::from_bytes([other; 32]).to_string(),
        endpoint: None,
        allowed_ips: vec![],
        keepalive_seconds: 0,
        node_id: Some(format!("n{other}")),
        guardian: true,
        leaving: false,
        node: true,
    };
    Node {
        machine: index.into(),
        host: format!("m{index}"),
        id: format!("n{index}"),
        volume: [index; 16],
        identity: [index; 32],
        public_key: peer(index).public_key,
        peers: others.clone().map(peer).collect(),
        held: Some(Held::empty([index; 16])),
        secrets: Secrets { epoch: 1, prepared: None, has_cluster_secret: true },
        successions: vec!["first".into()],
        statements: [("settings".into(), (2, "old".into()))].into(),
        live: Live {
            is_on: true,
            is_unlocked: true,
            version: "1".into(),
            services: SERVICES.into_iter().map(|name| (name, Pid::default())).collect(),
            mesh: others.map(|other| [other; 32]).collect(),
            ..Live::default()
        },
        ..Node::default()
    }
}

/// Splits the key 3 of 4 over the other nodes.
fn deal(world: &mut World, owner: usize, generation: u64) {
    let Node { volume, identity, private_key, .. } = world.nodes[owner];
    let (threshold, node_id) = (Threshold::from_parts(3, 4).unwrap(), world.nodes[owner].id.clone());
    let guardians = world.nodes.iter_mut().filter(|node| node.machine != owner);
    let holders =
        guardians.zip(orama_keyshare::split(&key(), threshold).unwrap()).map(|(guardian, share)| {
            let (x, name) = (share.x(), orama_keyshare::secret_name(volume, generation));
            let envelope = Envelope { volume, node_id: node_id.clone(), generation, threshold, share };
            let bytes = envelope.encode_sealed(&ShareSeal::new(&private_key, volume)).unwrap();
            let digest = Digest(orama_keyshare::digest(&bytes));
            guardian.held.as_mut().unwrap().put(&identity, &name, generation, bytes, 0).unwrap();
            Holder { node_id: guardian.id.clone(), wg_ip: Ipv4Addr::new(10, 0, 0, x), x, digest }
        });
    let holders = holders.collect();
    world.nodes[owner].shares = Some(ShareSet::new(generation, threshold, holders).unwrap());
}

fn sound() -> World {
    let mut world = World::default();
    world.nodes = (0..NODES).map(node).collect();
    let ids = || world.nodes.iter().map(|node| node.id.clone()).collect();
    world.registry = Group { voters: ids(), members: ids(), has_leader: true };
    (0..NODES).for_each(|owner| deal(&mut world, owner.into(), 2));
    world
}

fn accept(world: &mut World, request: Request, is_forced: bool) {
    let (began, outcome) = (world.now, Outcome::Accepted);
    world.entries.push(Entry { request, is_forced, outcome, began, ended: Some(began) });
}

fn inject(world: &mut World, harm: Harm, machine: usize) {
    world.faults.push(Injected { harm, machines: vec![machine], began: world.now, ended: None });
}

fn forget(world: &mut World, guardian: usize) {
    assert!(world.nodes[guardian].held.as_mut().unwrap().forget(&[0; 32]));
}

/// As a liar does, under the first node's identity.
fn plant(world: &mut World) {
    world.nodes[0].held.as_mut().unwrap().put(&[0; 32], "luks-false", 1, vec![0; 3].into(), 0).unwrap();
}

/// A change to the sound cluster, and a part of the violation's text; empty if there must be none.
type Case = (fn(&mut World), &'static str);

#[track_caller]
fn expect(verdict: Verdict, expected: &str) {
    let found = verdict.err().map(|violation| violation.to_string()).unwrap_or_default();
    assert!(
        found.contains(expected) && found.is_empty() == expected.is_empty(),
        "{found:?} is not {expected:?}"
    );
}

fn changed(change: impl Fn(&mut World)) -> World {
    let mut world = sound();
    change(&mut world);
    world
}

#[test]
fn a_key_needs_k_shares_that_its_owner_can_reach() {
    let cases: [Case; 7] = [
        (|_| (), ""),
        (
            |it| forget(it, 2),
            "needs 3 shares of generation 2 and could get 2: n1 has no share on its disk, n2",
        ),
        (|it| drop(it.nodes[2].peers.remove(0)), "n2 does not have it as a peer"),
        (|it| drop(it.nodes[0].peers.remove(1)), "n2 is not its peer"),
        (|it| it.nodes[2].disk = Disk::Leaving, "n2 is not enrolled"),
        (|it| it.nodes[0].private_key = [1; 32], "do not open the volume"),
        (|it| it.nodes[0].shares = None, "no wallet opens the sealed key"),
    ];
    for (change, expected) in cases {
        let mut world = changed(change);
        forget(&mut world, 1);
        expect(keys::check(&world, &world.nodes[0], Some(&|found| found.matches(&key()))), expected);
    }
    let mut world = sound();
    expect(keys::check(&world, &world.nodes[0], Some(&|_| false)), "do not open the volume");
    [1, 2].into_iter().for_each(|guardian| forget(&mut world, guardian));
    accept(&mut world, Request::Leave { machine: 2 }, false);
    expect(keys::check(&world, &world.nodes[0], None), "could get 2");
    accept(&mut world, Request::Leave { machine: 2 }, true);
    expect(keys::check(&world, &world.nodes[0], None), "");
}

#[test]
fn a_node_never_goes_back_and_a_removed_one_stays_out() {
    let cases: [Case; 12] = [
        (|it| it.nodes[0].shares = None, ""),
        (
            |it| {
                inject(it, Harm::Rewind, 0);
                it.nodes[0].statements.clear();
            },
            "",
        ),
        (|it| it.nodes[0].secrets.epoch = 2, ""),
        (|it| it.nodes[0].secrets.epoch = 0, "from secret epoch 1 to 0"),
        (|it| deal(it, 0, 1), "from key generation 2 to 1"),
        (|it| it.nodes[0].successions = vec!["fork".into()], "replaced its chain"),
        (|it| it.nodes[0].statements.clear(), "lost settings statement 2"),
        (|it| it.nodes[0].disk = Disk::Erased, "is erased, and nobody asked"),
        (|it| it.nodes[0].dismissed = [it.nodes[1].public_key.clone()].into(), "has dismissed m1"),
        (|it| it.nodes[0].peers = node(0).peers, "has admitted the dismissed n4 again"),
        (|it| it.nodes[4].secrets.prepared = Some(2), "got secret epoch 2"),
        (|it| accept(it, Request::Enroll { machine: 0, is_worker: true }, false), "has the cluster secret"),
    ];
    for (change, expected) in cases {
        let (mut world, mut history) = (sound(), History::default());
        accept(&mut world, Request::Revoke { machine: 4 }, false);
        let revoked = world.nodes[0].peers.pop().unwrap();
        world.nodes[0].dismissed.insert(revoked.public_key);
        let mut check = |world: &World| {
            world
                .nodes
                .iter()
                .try_for_each(|node| history.check(world, node).map(|_| drop(history.sample(world, node))))
        };
        expect(check(&world), "");
        change(&mut world);
        expect(check(&world), expected);
    }
}

#[test]
fn an_undisturbed_removal_is_complete_when_it_returns() {
    let world = changed(|it| accept(it, Request::Leave { machine: 0 }, false));
    expect(history::check_removal(&world, &world.entries[0]).map(drop), "has not begun to erase itself");
    let mut world = sound();
    accept(&mut world, Request::Revoke { machine: 0 }, false);
    (1..4).for_each(|guardian| forget(&mut world, guardian));
    expect(history::check_removal(&world, &world.entries[0]).map(drop), "m4 (n4) still has its share");
    inject(&mut world, Harm::Other, 4);
    expect(history::check_removal(&world, &world.entries[0]).map(drop), "");
}

/// Orders node 0 down, `after` these nodes' service has ended in a fault.
fn ordered(order: Order, (down, service): (&[usize], &str), after: Duration, is_forced: bool) -> Verdict {
    let (mut world, mut budget) = (sound(), Budget::default());
    budget.sample(&world);
    world.now = Duration::from_secs(1000);
    down.iter().for_each(|node| assert!(world.nodes[*node].live.services.remove(service).is_some()));
    budget.sample(&world);
    world.now += after;
    budget.sample(&world);
    accept(&mut world, Request::Disrupt { machine: 0 }, is_forced);
    budget.check(&world, &world.nodes[0], &order, world.now).map(drop)
}

#[test]
fn the_budget_counts_a_fault_once_it_can_be_known() {
    expect(ordered(Order::Reboot, (&[1], REGISTRY), NOTICE, false), "");
    expect(
        ordered(Order::Reboot, (&[1, 2], REGISTRY), NOTICE, false),
        "its quorum of 5 voters; down already: n1, n2",
    );
    expect(ordered(Order::Reboot, (&[1, 2], REGISTRY), NOTICE / 2, false), "");
    expect(ordered(Order::Reboot, (&[1, 2], REGISTRY), NOTICE, true), "");
    expect(ordered(Order::Trial(REGISTRY), (&[1, 2], REGISTRY), NOTICE, false), "tries a profile");
    expect(ordered(Order::Restart(GATEWAY), (&[1, 2], REGISTRY), NOTICE, false), "");
    expect(ordered(Order::PowerOff, (&[1], GUARDIAN), NOTICE, false), "leaves m2 (n2) 2 of the 3 guardians");
    expect(ordered(Order::Stop(Some(GATEWAY)), (&[1, 2, 3, 4], GATEWAY), NOTICE, false), "the last gateway");
}

#[test]
fn the_budget_counts_an_earlier_order_at_once() {
    let (mut world, mut budget) = (sound(), Budget::default());
    budget.sample(&world);
    world.now = Duration::from_secs(1000);
    for (node, expected) in [(1, ""), (2, "down already: n1")] {
        budget.sample(&world);
        expect(budget.check(&world, &world.nodes[node], &Order::Reboot, world.now).map(drop), expected);
    }
}

#[test]
fn orders_are_read_from_the_log() {
    for (line, order) in [
        ("phase rebooting: into release 2", Some(Order::Reboot)),
        ("phase rebooting: the release failed its trial", None),
        ("command from the gateway action=stop", Some(Order::Stop(None))),
        ("command from the gateway action=stop service=\"echo\"", None),
        ("command from the gateway action=restart service=\"registry\"", Some(Order::Restart(REGISTRY))),
        ("service stopping: trying profile 1 in audit mode service=registry", Some(Order::Trial(REGISTRY))),
    ] {
        assert_eq!(Order::of(line), order, "{line}");
    }
}

#[test]
fn only_a_fault_explains_a_panic_or_an_exit() {
    let mut world = sound();
    let line = |line| programs::check_line(&world, Some(0), "m0", "agent", line);
    expect(line("panic at actors/src/boot.rs:1:1: index out of bounds"), "index out of bounds");
    expect(line("panic at crates/runtime/src/task.rs:1:1: injected fault"), "");
    expect(line("service gateway restarting: ended"), "crash");
    expect(programs::check_event(&world, 0, "m0", "1", &Event::Hung), "hangs");
    let killed = Event::Ended { program: GATEWAY.into(), exit: Exit::Signal(9) };
    inject(&mut world, Harm::Crash, 1);
    expect(programs::check_event(&world, 0, "m0", "1", &killed), "gateway on m0 was killed by signal 9");
    expect(programs::check_event(&world, 1, "m1", "1", &killed), "");
}

#[test]
fn a_healed_cluster_is_whole_and_agrees() {
    let cases: [Case; 19] = [
        (|_| (), ""),
        (plant, ""),
        (|it| it.nodes[1].live.is_unlocked = false, "m1 (n1) is still locked"),
        (|it| it.nodes[1].live.services.clear(), "does not run vault-guardian"),
        (|it| it.nodes[1].secrets.epoch = 2, "differ in the secret epoch"),
        (|it| it.nodes[1].successions.clear(), "differ in the owner"),
        (|it| it.nodes[1].statements.clear(), "differ in the settings statement"),
        (|it| it.nodes[1].live.version = "2".into(), "differ in the release"),
        (|it| it.nodes[1].live.mesh.clear(), "is not on the mesh interface"),
        (|it| it.registry.has_leader = false, "no leader"),
        (|it| it.registry.members.extend(["n9".into()]), "has the members"),
        (|it| forget(it, 1), "n1, a guardian of m0 (n0), has no share"),
        (|it| deal(it, 0, 3), "still holds old shares"),
        (|it| accept(it, Request::Revoke { machine: 1 }, false), "the removed m1 (n1) is still a peer"),
        (|it| it.nodes[1].secrets.prepared = Some(2), "has not switched"),
        (|it| accept(it, Request::Role { machine: 1, is_worker: true }, false), "is not complete on m1"),
        (|it| accept(it, Request::Home { machine: 2 }, false), "is not complete on m2"),
        (|it| accept(it, Request::Settings { marker: "new".into() }, false), "is not complete on m0"),
        (|it| accept(it, Request::Update { version: "2".into(), is_good: true }, false), "is not complete"),
    ];
    cases.into_iter().for_each(|(change, expected)| expect(healed::check(&changed(change), None), expected));
}

fn sound_report() -> FleetReport {
    let node = |index| {
        json!({ "node_id": format!("n{index}"), "wg_ip": "", "public_ip": "", "role": "agent", "reachable": true,
            "healthy": true, "phase": "running", "version": "1", "unhealthy_services": [], "detail": "",
            "custody": { "keeper": "guardians", "generation": 2, "k": 3, "n": 4, "reachable": 4, "state": "settled",
                "warnings": [] } })
    };
    serde_json::from_value(json!({ "at": "", "nodes": Vec::from_iter((0..NODES).map(node)) })).unwrap()
}

#[test]
fn the_report_must_be_true() {
    let report = sound_report();
    let cases: [Case; 4] = [
        (|_| (), ""),
        (|it| inject(it, Harm::Loss, 4), "the report lists"),
        (|it| it.nodes[1].live.version = "2".into(), "of m1 (n1) are reported as"),
        (|it| deal(it, 0, 3), "of m0 (n0) are reported as"),
    ];
    for (change, expected) in cases {
        expect(healed::check_report(&changed(change), Some(&report)), expected);
    }
}

#[test]
fn a_report_may_lag_behind_a_fault_only_for_a_while() {
    let cases: [Case; 5] = [
        (|_| (), ""),
        (|it| it.nodes[0].live.is_on = false, "is off, and is reported as up"),
        (|it| it.nodes[1].live.is_on = false, "4 guardians of m0 (n0) are reported, and 3 are on"),
        (|it| it.nodes[1].live.is_unlocked = false, "is locked, and is reported as healthy"),
        (|it| it.nodes[1].live.version = "2".into(), "with another release"),
    ];
    for (change, expected) in cases {
        let (mut world, mut timeline) = (changed(change), Timeline::default());
        inject(&mut world, Harm::Other, 0);
        timeline.sample(&world);
        expect(timeline.check(&world, &sound_report(), report::NOTICE / 2).map(drop), "");
        expect(timeline.check(&world, &sound_report(), report::NOTICE).map(drop), expected);
    }
}

#[test]
fn an_alarm_needs_a_cause() {
    let cases: [(&str, Case); 8] = [
        ("old-header", (|_| (), "has had no cause")),
        ("old-header", (|it| it.nodes[0].live.is_unlocked = false, "")),
        ("old-header", (|it| it.nodes[1].live.is_unlocked = false, "has had no cause")),
        ("rotation", (|_| (), "has had no cause")),
        ("rotation", (|it| accept(it, Request::Leave { machine: 4 }, false), "")),
        ("restarts-gateway", (|_| (), "")),
        ("unheard-of", (|_| (), "has had no cause")),
        ("unheard-of", (|it| inject(it, Harm::Other, 1), "")),
    ];
    for (name, (change, expected)) in cases {
        let (mut world, mut report, mut seen) = (changed(change), sound_report(), Alarms::default());
        report.nodes[0].alarms.push(NamedAlarm::new(name, "text"));
        for (now, expected) in [(Duration::ZERO, ""), (CLEARS, ""), (2 * CLEARS, expected)] {
            world.now = now;
            seen.sample(&world);
            expect(seen.check(&world, &report, now).map(drop), expected);
        }
        assert_eq!(alarms::check_settled(&world, &report).is_ok(), name == "restarts-gateway");
    }
}
