//! A cluster shrinks from eight nodes to one and grows back. `World::check` asserts after every step that each
//! header still unlocks its node.

use std::time::Duration;

use orama_keyshare::lifecycle::{Custody, Event, Lifecycle};

use crate::lifecycle::model::set_of;
use crate::lifecycle::runs::Run;
use crate::lifecycle::world::{Happening, Id, World, guardian};

/// Longer than a reshare and its sweep after any back-off.
const SETTLE: Duration = Duration::from_secs(2 * 3600);

fn cluster(seed: u64, nodes: usize, has_wallet: bool) -> Run {
    let mut run = Run::calm(World::new(seed));
    run.world.has_wallet = has_wallet;
    (0..nodes).for_each(|_| run.world.enroll());
    run.pass(SETTLE);
    run
}

/// Runs under the current faults for a while, and then without any.
fn settle(run: &mut Run) {
    run.pass(Duration::from_secs(600));
    (run.world.loss, run.world.doubling, run.world.torn) = (0, 0, 0);
    run.pass(SETTLE);
}

fn leave(run: &mut Run, node: Id) {
    run.world.registry.insert(node, true);
    run.world.tell_all();
    settle(run);
    run.drop_left();
    assert!(!run.world.registry.contains_key(&node), "a key still needs node {node}");
    run.world.tell_all();
}

/// Cuts all power, and asserts that every node returns with this many guardians and no other share anywhere.
fn survives_outage(run: &mut Run, guardians: usize) {
    let members = Vec::from_iter(run.world.registry.keys().copied());
    for &node in &members {
        run.world.power_off(node);
        run.world.later(Duration::from_secs(10), Happening::Boot { node });
    }
    settle(run);
    for &id in &members {
        let machine =
            run.world.nodes[id].up.as_ref().and_then(|up| up.machine.as_ref()).expect("it is unlocked");
        assert!(machine.is_settled(run.world.clock_of(id)), "{machine:?}");
        let shares = members.iter().flat_map(|peer| run.world.nodes[*peer].shares.keys());
        let kept = shares.filter(|(owner, _)| *owner == id).count();
        assert_eq!(
            (machine.custody().guardians().len(), kept),
            (guardians, guardians),
            "{id} of {members:?}"
        );
    }
}

#[test]
fn eight_nodes_shrink_to_one_and_grow_back_through_torn_writes() {
    for seed in 0..24 {
        println!("seed {seed}");
        let mut run = cluster(seed, 8, true);
        for size in (1..8).rev() {
            (run.world.loss, run.world.doubling, run.world.torn) = (seed % 3 * 5, 5, 40);
            let members = Vec::from_iter(run.world.registry.keys().copied());
            let node = *run.world.dice.pick(&members).unwrap();
            leave(&mut run, node);
            survives_outage(&mut run, if size >= 5 { size - 1 } else { 0 });
        }
        for size in 2..=8 {
            run.world.torn = 40;
            run.world.enroll();
            settle(&mut run);
            survives_outage(&mut run, if size >= 6 { size - 1 } else { 0 });
        }
    }
}

#[test]
fn the_power_may_fail_at_every_step_to_the_wallet_and_back() {
    let is_uninterrupted = |step: &u32| {
        println!("step {step}");
        let mut run = cluster(1, 6, true);
        leave(&mut run, 5);
        run.world.fuse = Some((0, *step));
        leave(&mut run, 4);
        assert_eq!(run.world.nodes[0].disk.as_ref().unwrap().shares(), None);
        (0..2).for_each(|_| run.world.enroll());
        settle(&mut run);
        let is_intact = run.world.fuse.take().is_some();
        survives_outage(&mut run, 5);
        is_intact
    };
    assert!((0..500).find(is_uninterrupted) > Some(40));
}

#[test]
fn shares_stay_until_the_wallet_is_proven() {
    let mut run = cluster(1, 6, false);
    leave(&mut run, 5);
    leave(&mut run, 4);
    survives_outage(&mut run, 3);
    run.world.has_wallet = true;
    survives_outage(&mut run, 0);
}

#[test]
fn guardians_that_are_unreachable_or_not_reported_yet_cause_no_return() {
    let mut run = cluster(1, 6, true);
    (1..6).for_each(|node| run.world.power_off(node));
    settle(&mut run);
    assert_eq!(run.world.nodes[0].disk.as_ref().unwrap().guardians().len(), 5);

    let custody = Custody::shared(set_of(1, &(1..=5).map(guardian).collect()));
    let booted = Lifecycle::start(custody, Duration::ZERO).with_wallet(true);
    assert_eq!(booted.step(Event::Clock, Duration::ZERO).1, []);
}
