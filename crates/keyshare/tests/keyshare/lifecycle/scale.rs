//! Committees in clusters of 30 and more: a series of joins, a change of their size, and the loss of a site.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_keyshare::lifecycle::Custody;

use crate::lifecycle::runs::Run;
use crate::lifecycle::world::{Happening, Id, World, id_of};

/// Longer than a reshare and its sweep.
const REST: Duration = Duration::from_secs(300);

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

#[test]
fn a_series_of_joins_costs_each_key_one_reshare() {
    let mut run = cluster(30, 15);
    let begun =
        |run: &Run| Vec::from_iter(run.world.nodes[..30].iter().flat_map(|it| &it.disk).map(Custody::begun));
    let before = begun(&run);
    run.world.is_quiet = false;
    for _ in 0..10 {
        run.world.enroll();
        run.pass(Duration::from_secs(5));
    }
    settle(&mut run);
    let reshares = begun(&run).into_iter().zip(before).map(|(after, before)| after - before);
    assert_eq!(reshares.max(), Some(1));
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
