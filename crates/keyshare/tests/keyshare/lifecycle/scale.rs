//! The production machines in clusters of 25 and 250, simulated: the cost of a join, the move to committees, and the way
//! back from a total power loss. `cargo xtask bench scale` prints these figures.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_keyshare::lifecycle::Custody;

use crate::lifecycle::runs::Run;
use crate::lifecycle::world::{Happening, Id, World, id_of};

/// Longer than a reshare and its sweep.
const REST: Duration = Duration::from_secs(300);
const JOINS: usize = 10;

/// At rest. Its nodes learn of each other once, which saves the simulation a round for each.
fn cluster(nodes: usize, committee: usize) -> Run {
    let mut run = Run::calm(World::new(1));
    (run.world.committee, run.world.is_quiet) = (committee, true);
    (0..nodes).for_each(|_| run.world.enroll());
    settle(&mut run);
    run
}

/// Until all are unlocked, know of each other, and have reshared and swept.
fn settle(run: &mut Run) {
    // The owner's hand takes up to a minute.
    run.pass(Duration::from_secs(61));
    run.world.is_quiet = false;
    run.world.tell_all();
    run.world.is_quiet = true;
    run.pass(REST);
    run.check_rest();
}

fn holders(world: &World, id: Id) -> BTreeSet<Id> {
    world.nodes[id].disk.iter().flat_map(Custody::guardians).map(|holder| id_of(&holder)).collect()
}

/// The mean over [`JOINS`] further nodes.
fn share_writes_per_join(run: &mut Run) -> usize {
    let before = run.world.share_writes;
    for _ in 0..JOINS {
        run.world.enroll();
        settle(run);
    }
    (run.world.share_writes - before) / JOINS
}

/// All boot within half a minute. Returns how long after the last one's power-on all are unlocked.
fn lose_power(run: &mut Run) -> Duration {
    let (all, mut last) = (0..run.world.nodes.len(), run.world.now);
    for node in all {
        run.world.power_off(node);
        let dark = run.world.dice.millis(0, 30_000);
        run.world.later(dark, Happening::Boot { node });
        last = last.max(run.world.now + dark);
    }
    while !run.world.nodes.iter().all(|node| node.up.as_ref().is_some_and(|up| up.machine.is_some())) {
        assert!(run.world.now < last + REST, "some nodes stay locked");
        run.pass(Duration::from_millis(100));
    }
    run.world.now - last
}

#[test]
fn a_join_costs_no_more_at_250_nodes_than_at_25() {
    let [small, large] = [20, 240].map(|first| {
        let mut run = cluster(first, 15);
        let writes = share_writes_per_join(&mut run);
        let most = run.world.nodes.iter().map(|node| node.shares.len()).max().unwrap();
        let unlocked = lose_power(&mut run).as_secs_f64();
        settle(&mut run);
        println!(
            "simulated, nodes {} to {}: {writes} share writes per join, at most {most} shares at a guardian, \
             all unlocked {unlocked:.1} s after the last power-on",
            first + 1,
            first + JOINS,
        );
        writes
    });
    assert!(small >= 15 && 2 * large <= 3 * small, "{large} against {small}");
}

#[test]
fn keys_that_all_nodes_guard_move_to_committees_and_back() {
    let mut run = cluster(30, 250);
    for (committee, expected) in [(250, 29), (15, 15), (5, 5), (250, 29)] {
        run.world.committee = committee;
        settle(&mut run);
        assert!((0..30).all(|id| holders(&run.world, id).len() == expected), "committees of {committee}");
        let kept: usize = run.world.nodes.iter().map(|node| node.shares.len()).sum();
        assert_eq!(kept, 30 * expected, "former guardians keep nothing");
    }
}

#[test]
fn the_other_sites_unlock_without_any_one() {
    for lost in 0..3 {
        let mut run = cluster(30, 5);
        for id in 0..30 {
            run.world.nodes[id].destroyed = id % 3 == lost;
            run.world.power_off(id);
            run.world.later(Duration::ZERO, Happening::Boot { node: id });
        }
        run.pass(Duration::from_secs(60));
        for (id, node) in run.world.nodes.iter().enumerate() {
            let is_unlocked = node.up.as_ref().is_some_and(|up| up.machine.is_some());
            assert_eq!(is_unlocked, id % 3 != lost, "node {id} with {:?}", holders(&run.world, id));
        }
    }
}
