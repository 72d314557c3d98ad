//! Table tests of what one node does in each kind of cluster. [`Cluster::of`] explains the notation.

use std::time::Instant;

use orama_protocol::replicas::{Epoch, Recovery};

use super::super::{Duty, RoleSchedule, conclude_recovery};
use super::model::{Cluster, Fault, SERVICE, TIMEOUT, UNIX_SECONDS, id};
use crate::service::replicas::Record;
use crate::shared::facts::ledger::Accepted;

/// Runs only this node's agent, and returns its changes, followed by its alarms.
fn changes(cluster: &mut Cluster, node: usize, seconds: u64) -> String {
    cluster.run(&[id(node)], seconds);
    let node = cluster.node(&id(node));
    let alarms = node.alarms.iter().map(|kind| format!("alarm {kind}"));
    Vec::from_iter(node.changes.drain(..).chain(alarms)).join(", ")
}

fn check(cases: &[(&str, usize, u64, &str)], prepare: impl Fn(&mut Cluster)) {
    for &(nodes, node, seconds, expected) in cases {
        let mut cluster = Cluster::of(nodes);
        prepare(&mut cluster);
        assert_eq!(changes(&mut cluster, node, seconds), expected, "node {node} of {nodes}, in {seconds} s");
    }
}

fn epoch(number: u64, voters: &[usize]) -> Epoch {
    Epoch {
        number,
        source: id(voters[0]),
        voters: voters.iter().copied().map(id).collect(),
        replicas: [].into(),
    }
}

fn sign(cluster: &mut Cluster, epoch: Epoch) {
    let lost = cluster.nodes.keys().filter(|it| !epoch.has(it)).map(|it| (it.clone(), String::new()));
    let body = Recovery { remove: lost.collect(), restart: [(SERVICE.into(), epoch)].into() };
    cluster.recovery = Some(Accepted { sequence: 1, body, done: false });
}

#[test]
fn departed_nodes_are_removed_and_the_dead_ones_first() {
    let cases = [
        ("V V V", 1, 300, ""),
        ("V V v", 1, 300, ""),
        ("V V vg", 1, 0, "remove 3"),
        ("Vl V vg", 2, 0, "remove 3, remove 1"),
        ("V Vg vl", 1, 0, "remove 3, remove 2"),
    ];
    check(&cases, |_| ());
}

#[test]
fn the_last_member_does_not_remove_itself() {
    for (nodes, left) in [("Vl", 1), ("Vl V", 1), ("Vl V V", 2)] {
        let mut cluster = Cluster::of(nodes);
        cluster.perform(&id(1), Duty::RemoveSelf).unwrap();
        assert_eq!(cluster.members.len(), left, "{nodes}");
    }
}

#[test]
fn non_voters_claim_a_free_vote_in_turn() {
    let cases = [
        ("V V V V V N", 6, 300, ""),
        ("V V V V v N", 6, 300, ""),
        ("V V V V N N", 5, 0, "MarkJoining(Voter), remove 5, Restart"),
        ("V V V V n N", 6, 45, ""),
        ("V V V V n N", 6, 60, "MarkJoining(Voter), remove 6, Restart"),
        ("V V V V vg N", 6, 0, "remove 5, MarkJoining(Voter), remove 6, Restart"),
    ];
    check(&cases, |_| ());
}

#[test]
fn a_promotion_needs_its_mark_and_survives_a_lost_reply() {
    check(&[("V N", 2, 0, "")], |it| it.node(&id(2)).fault = Some((0, Fault::Fails)));
    let repeated = "MarkJoining(Voter), remove 2, MarkJoining(Voter), Restart";
    check(&[("V N", 2, 15, repeated)], |it| it.node(&id(2)).fault = Some((1, Fault::ReplyLost)));
}

#[test]
fn a_node_that_the_others_remove_again_does_not_rejoin_at_once() {
    let mut cluster = Cluster::of("V N");
    changes(&mut cluster, 2, 10);
    cluster.members.remove(&id(2));
    assert_eq!(changes(&mut cluster, 2, 3 * TIMEOUT.as_secs()), "");
    changes(&mut cluster, 2, 2 * TIMEOUT.as_secs());
    assert!(cluster.voters().contains(&id(2)), "it must return in the end, as the leave may be undone");
}

#[test]
fn a_leaving_node_that_the_others_have_removed_stays_out() {
    let mut cluster = Cluster::of("V Vl");
    assert_eq!(changes(&mut cluster, 1, 0), "remove 2");
    assert_eq!(changes(&mut cluster, 2, 60), "", "its list of peers is still on the way");
    cluster.node(&id(2)).knows_of_leave = true;
    assert_eq!(changes(&mut cluster, 2, 9 * TIMEOUT.as_secs()), "");
}

#[test]
fn a_leave_at_any_step_of_a_promotion_leaves_no_voter_behind() {
    let (own, duties) = (id(2), [Duty::Configure, Duty::Promote]);
    for done in 0..=duties.len() {
        let mut cluster = Cluster::of("V Nl");
        duties[..done].iter().for_each(|duty| cluster.perform(&own, *duty).unwrap());
        cluster.node(&own).knows_of_leave = true;
        if cluster.perform(&own, Duty::RemoveSelf).is_err() {
            cluster.join(&own);
            cluster.perform(&own, Duty::RemoveSelf).unwrap();
        }
        // The agent and the service keep running until the leaving node shuts down, and must not rejoin.
        changes(&mut cluster, 2, 60);
        assert_eq!(cluster.voters(), [id(1)].into(), "after {done} duties");
    }
}

#[test]
fn only_the_first_node_bootstraps_and_only_if_all_others_have_nothing() {
    let cases = [
        ("J J J", 1, 0, "MarkBootstrap, Restart"),
        ("J J jg", 1, 0, "MarkBootstrap, Restart"),
        ("J J J", 2, 300, ""),
        ("J J j", 1, 300, ""),
        ("J J V", 1, 300, ""),
        ("J Vl", 1, 300, ""),
    ];
    check(&cases, |_| ());
}

#[test]
fn a_worker_leaves_and_deletes_its_copy_only_while_a_quorum_serves() {
    let cases = [
        ("V V Vw", 3, 0, "remove 3, MarkLeft(Replica), DeleteRegistry"),
        ("V n Vw", 3, 300, "remove 3, MarkLeft(Replica)"),
        ("V V V v v n n Nw", 8, 0, "remove 8, MarkLeft(Replica), DeleteRegistry"),
        ("v v Vw", 3, 300, ""),
        ("Vw", 1, 300, ""),
        ("V V vw", 1, 45, ""),
        ("V V vw", 1, 50, "remove 3"),
    ];
    check(&cases, |_| ());
}

#[test]
fn a_stuck_demotion_raises_its_alarm_after_the_timeout() {
    let (mut schedule, start) = (RoleSchedule::new(TIMEOUT), Instant::now());
    assert_eq!(schedule.finish(Err("stuck".into()), [].iter(), start), None);
    assert!(!schedule.is_due(start) && schedule.is_due(start + TIMEOUT));
    assert!(schedule.finish(Err("stuck".into()), [].iter(), start + TIMEOUT).is_some());
    assert_eq!(schedule.finish(Ok(()), [].iter(), start + TIMEOUT), None);
    assert!(!schedule.is_due(start + 9 * TIMEOUT));
}

#[test]
fn removals_recover_a_group_only_if_quorum_cannot_return() {
    let cases = [
        ("V v vg", 1, 300, ""),
        ("V vl vl", 1, 300, ""),
        ("V vg vg", 1, 5, ""),
        ("V vg vg", 1, 10, "store epoch, Restart, alarm recovered"),
        ("V V vg vg", 2, 10, "MarkJoining(Replica), store epoch, Restart"),
        ("V v vg vg", 1, 300, "alarm quorum"),
    ];
    check(&cases, |_| ());
    let cases = [
        ("V v vg", 1, 300, ""),
        ("V N vg vg", 1, 45, ""),
        ("V N vg vg", 1, 300, "2 peers, Restart, alarm recovered"),
    ];
    check(&cases, |it| it.supports_epochs = false);
}

#[test]
fn a_signed_recovery_removes_nodes_only_if_it_is_carried_out() {
    for (nodes, number, expected, lost, is_done) in [
        ("V v v", UNIX_SECONDS, "store epoch, Restart, alarm recovered", Some([id(2), id(3)].into()), true),
        ("V V v", UNIX_SECONDS, "alarm recovery", None, true),
        ("V v v", u64::MAX, "alarm recovery", None, true),
        ("V v v", UNIX_SECONDS - 25 * 3600, "alarm recovery", None, false),
    ] {
        let mut cluster = Cluster::of(nodes);
        let began = cluster.now;
        sign(&mut cluster, epoch(number, &[1]));
        assert_eq!(changes(&mut cluster, 1, 0), expected, "{nodes} {number}");
        let groups = [&cluster.nodes[&id(1)].state];
        assert_eq!(conclude_recovery(1, groups.into_iter(), began), (lost, is_done), "{nodes} {number}");
        assert_eq!(conclude_recovery(2, groups.into_iter(), began), (None, false));
    }
}

#[test]
fn a_reported_epoch_is_followed_only_if_it_can_be_verified() {
    let claim = |it: &mut Cluster| it.node(&id(1)).claims = Some(epoch(UNIX_SECONDS, &[1, 2]));
    let cases = [
        ("V V V", 2, 300, ""),
        ("V V v v", 2, 300, "alarm epoch"),
        ("V V vg vg", 2, 0, "MarkJoining(Replica), store epoch, Restart"),
        ("V J", 2, 0, "store epoch, Restart"),
        ("V J V", 2, 0, ""),
    ];
    check(&cases, claim);
    check(&[("V v V v", 3, 0, "store removed, Restart")], |it| {
        claim(it);
        sign(it, epoch(UNIX_SECONDS, &[1, 2]));
    });
    let removed = Record::entering(SERVICE, epoch(1, &[1]), true);
    check(&[("V V", 2, 0, "RestoreRecord, Restart")], |it| it.node(&id(2)).record = removed.clone());
}

#[test]
fn a_replica_leaves_its_group_before_it_is_rebuilt() {
    let rebuilt = "store rebuilding, remove 2, MarkJoining(Replica), store rebuilt 7, Restart";
    let refused = "MarkRebuildDone(7), alarm rebuild";
    let cases = [("V V V", 2, 0, rebuilt), ("V V v", 2, 0, refused), ("v V v", 2, 300, "")];
    check(&cases, |it| it.order_rebuild(&id(2), 7, u64::MAX));
    check(&[("V V V", 2, 0, refused)], |it| it.order_rebuild(&id(2), 7, UNIX_SECONDS));
}

#[test]
fn only_the_owner_discards_one_side_of_a_fork() {
    let fork = |it: &mut Cluster| it.node(&id(1)).is_forked = true;
    let cases = [
        ("V V V", 1, 300, "store forked, alarm fork"),
        ("V V vg vg", 1, 300, "store forked, alarm fork"),
        ("V V vg vg", 2, 300, ""),
        ("Vw V V", 1, 300, "store forked, alarm fork"),
    ];
    check(&cases, fork);
    check(&[("V V vg vg", 1, 300, "store forked, alarm epoch, alarm fork")], |it| {
        fork(it);
        it.node(&id(2)).claims = Some(epoch(1, &[2, 1]));
    });
    let choose = |it: &mut Cluster| sign(it, epoch(UNIX_SECONDS, &[1, 2, 3]));
    check(&[("V V V", 1, 0, "store epoch, Restart, alarm recovered"), ("V V V", 2, 300, "")], |it| {
        fork(it);
        choose(it);
    });
    check(&[("V V V", 1, 0, "alarm recovery"), ("v V V", 2, 300, "")], choose);
    check(&[("V V V", 1, 0, "alarm recovery")], |it| {
        fork(it);
        sign(it, epoch(UNIX_SECONDS - 2 * 3600, &[1, 2, 3]));
    });
    check(&[("V V v v v", 2, 300, "alarm recovery")], |it| {
        fork(it);
        sign(it, epoch(UNIX_SECONDS, &[2, 1]));
    });
}

#[test]
fn a_fork_outlasts_a_recovery_that_was_planned_without_it_and_a_choice_of_a_worker() {
    check(&[("V V v", 1, 300, "store forked, alarm epoch, alarm fork, alarm recovery")], |it| {
        let recovered = epoch(UNIX_SECONDS, &[2, 1]);
        it.node(&id(1)).is_forked = true;
        it.node(&id(2)).claims = Some(recovered.clone());
        sign(it, recovered);
    });
    check(&[("Vw V V", 1, 0, "alarm recovery")], |it| {
        it.node(&id(1)).is_forked = true;
        sign(it, epoch(UNIX_SECONDS, &[1, 2, 3]));
    });
}

#[test]
fn a_signed_epoch_beside_a_leader_raises_an_alarm() {
    check(&[("V V V", 2, 0, "alarm epoch")], |it| {
        let chosen = epoch(UNIX_SECONDS, &[1, 2, 3]);
        it.node(&id(1)).claims = Some(chosen.clone());
        sign(it, chosen);
        it.recovery.iter_mut().for_each(|statement| statement.done = true);
    });
}

#[test]
fn a_worker_leaves_through_another_node_if_the_first_cannot_remove_it() {
    let expected = "remove 4, MarkLeft(Replica), DeleteRegistry";
    check(&[("V V V Vw", 4, 5, expected)], |it| it.node(&id(1)).is_forked = true);
    check(&[("v V V Vw", 4, 0, expected)], |_| ());
}

#[test]
fn a_replica_that_is_still_starting_keeps_its_fork_and_its_data() {
    check(&[("V V Vw", 3, 300, "")], |it| it.node(&id(3)).is_starting = true);
    check(&[("V V V", 1, 0, "alarm fork")], |it| {
        it.node(&id(1)).is_starting = true;
        it.node(&id(1)).record.forked = true;
    });
}

#[test]
fn only_the_owner_continues_when_the_chosen_side_is_lost_before_it_was_copied() {
    let (mut cluster, chosen) = (Cluster::of("vg V"), epoch(UNIX_SECONDS, &[1, 2]));
    cluster.node(&id(2)).record = Record::entering(SERVICE, chosen.clone(), false);
    cluster.boot(&id(2));
    sign(&mut cluster, chosen);
    assert_eq!(changes(&mut cluster, 2, 300), "alarm quorum");
}
