//! Groups whose nodes are named by one letter each.

use super::*;

fn ids(letters: &str) -> BTreeSet<String> {
    letters.chars().map(String::from).collect()
}

/// These nodes run, each at this index; the other voters are unreachable.
fn group(voters: &str, running: &[(&str, u64)]) -> Group {
    let mut replicas: BTreeMap<_, _> = ids(voters).into_iter().map(|id| (id, Replica::Unreachable)).collect();
    for (id, index) in running {
        let position = Position { epoch: 0, term: 2, index: *index };
        let state = ReplicaState { position, voters: ids(voters), ..ReplicaState::default() };
        replicas.insert((*id).to_owned(), Replica::Running(state));
    }
    Group { service: "rqlite".into(), epoch: None, replicas }
}

fn state<'a>(group: &'a mut Group, id: &str) -> &'a mut ReplicaState {
    let Some(Replica::Running(state)) = group.replicas.get_mut(id) else { panic!("{id} is not running") };
    state
}

#[test]
fn a_group_is_recovered_only_when_quorum_cannot_return() {
    let two_left = group("abcde", &[("a", 9), ("b", 9)]);
    assert!(two_left.recovery(&ids("cde"), 0).is_ok());
    assert_eq!(two_left.recovery(&ids("de"), 0), Err(NoRecovery::CanReturn(ids("c"))));

    let mut led = two_left.clone();
    state(&mut led, "b").leader = Some("c".into());
    assert_eq!(led.recovery(&ids("cde"), 0), Err(NoRecovery::HasLeader("c".into())));

    let electing = group("abc", &[("a", 9), ("b", 9)]);
    assert_eq!(electing.recovery(&ids("bc"), 0), Err(NoRecovery::CanReturn(ids(""))));

    let mut mixed = two_left.clone();
    mixed.replicas.insert("f".into(), Replica::Unsupported);
    assert_eq!(mixed.recovery(&ids("cde"), 0), Err(NoRecovery::Unsupported("f".into())));
    assert_eq!(group("ab", &[]).recovery(&ids("ab"), 0), Err(NoRecovery::NoCopy));
}

#[test]
fn the_source_is_the_most_advanced_survivor_even_if_it_had_no_vote() {
    let mut group = group("abcde", &[("a", 90), ("b", 7), ("f", 8), ("g", 1), ("h", 1), ("i", 1), ("z", 9)]);
    // A longer log of an older term holds entries that were never committed.
    state(&mut group, "a").position.term = 1;
    group.replicas.insert("j".into(), Replica::Down);
    group.replicas.insert("e".into(), Replica::Removed);
    let epoch = Epoch { number: 77, source: "z".into(), voters: ids("zabfg"), replicas: ids("hij") };
    assert_eq!(group.recovery(&ids("cd"), 77), Ok(epoch));
}

#[test]
fn of_equally_advanced_survivors_a_damaged_one_is_not_the_source() {
    let mut group = group("abcde", &[("a", 9), ("b", 9)]);
    state(&mut group, "a").checks =
        vec![Check { index: 5, damage: Some("malformed".into()), ..Check::default() }];
    assert_eq!(group.recovery(&ids("cde"), 0).unwrap().source, "b");
}

#[test]
fn a_recovery_whose_source_is_lost_continues_from_what_the_others_set_aside() {
    let mut group = group("abc", &[("b", 7), ("c", 8)]);
    group.epoch = Some(Epoch { number: 50, source: "a".into(), voters: ids("abc"), replicas: ids("") });
    for id in ["b", "c"] {
        let state = state(&mut group, id);
        (state.epoch, state.voters) = (50, ids(""));
    }
    assert_eq!(group.recovery(&ids(""), 0), Err(NoRecovery::CanReturn(ids("a"))));
    let epoch = group.recovery(&ids("a"), 20).unwrap();
    assert_eq!((epoch.key(), &epoch.voters), ((51, "c"), &ids("bc")));
    assert!(!group.keeps_every_write(&ids("a")));
}

#[test]
fn a_rebuild_whose_leader_is_lost_continues_from_what_was_set_aside() {
    let mut group = group("ab", &[("b", 7)]);
    state(&mut group, "b").voters = ids("");
    assert_eq!(group.recovery(&ids(""), 0), Err(NoRecovery::NoCopy));
    assert_eq!(group.recovery(&ids("a"), 0).unwrap().source, "b");
}

#[test]
fn the_leader_of_a_former_epoch_is_no_quorum() {
    let mut group = group("ab", &[("a", 7), ("z", 99)]);
    group.epoch = Some(Epoch { number: 5, source: "a".into(), voters: ids("ab"), replicas: ids("z") });
    let current = state(&mut group, "a");
    (current.epoch, current.position.epoch) = (5, 5);
    state(&mut group, "z").leader = Some("y".into());
    assert_eq!(group.recovery(&ids("b"), 0).unwrap().key(), (6, "a"));
}

#[test]
fn a_node_cannot_prevent_its_own_removal_with_false_reports() {
    let mut group = group("abc", &[("a", 9), ("z", u64::MAX)]);
    let liar = state(&mut group, "z");
    (liar.leader, liar.voters) = (Some("z".into()), ids("z"));
    assert!(!group.depends_on("z"));
    assert_eq!(group.recovery(&ids("bc"), 0), Err(NoRecovery::HasLeader("z".into())));
    assert_eq!(group.recovery(&ids("bcz"), 0).unwrap().key(), (1, "a"));
    assert_eq!(group.recovery(&ids("cz"), 0), Err(NoRecovery::CanReturn(ids("b"))));
}

#[test]
fn voters_in_different_epochs_are_recovered_together_unless_the_later_has_a_leader() {
    let mut group = group("ab", &[("a", 9), ("b", 9)]);
    let ahead = state(&mut group, "b");
    (ahead.epoch, ahead.position.epoch) = (5, 5);
    let later = Epoch { number: 5, source: "b".into(), voters: ids("ab"), replicas: ids("") };
    for seen_from in [Some(later), None] {
        group.epoch = seen_from;
        assert_eq!(group.recovery(&ids(""), 0).unwrap().key(), (6, "b"));
    }
    state(&mut group, "b").leader = Some("b".into());
    assert_eq!(group.recovery(&ids(""), 0), Err(NoRecovery::HasLeader("b".into())));
}

#[test]
fn half_of_the_voters_have_every_write_and_fewer_may_not() {
    assert!(group("ab", &[("a", 9)]).keeps_every_write(&ids("b")));
    assert!(group("abcd", &[("a", 9), ("b", 8)]).keeps_every_write(&ids("cd")));
    assert!(!group("abcd", &[("a", 9)]).keeps_every_write(&ids("cd")));
    assert!(!group("abcde", &[("a", 9), ("b", 9), ("f", 9)]).keeps_every_write(&ids("cde")));
}

#[test]
fn a_quorum_depends_on_a_node_only_while_it_exists() {
    let two_of_three = group("abc", &[("a", 9), ("b", 9), ("f", 9)]);
    assert_eq!(["a", "c", "f"].map(|id| two_of_three.depends_on(id)), [true, false, false]);
    assert!(!group("abc", &[("a", 9), ("b", 9), ("c", 9)]).depends_on("a"));
    assert!(!group("abc", &[("a", 9)]).depends_on("a"));
}

/// Voters a, b, ... with these digests at one index, led by a. `!`: damaged; `?`: still at the check before; `-`: unreachable.
fn compared(digests: &str) -> Group {
    let voters = &"abcde"[..digests.len()];
    let mut group = group(voters, &[]);
    for (id, digest) in ids(voters).into_iter().zip(digests.chars()).filter(|(_, digest)| *digest != '-') {
        let check = match digest {
            '!' => Check { index: 20, damage: Some("malformed".into()), ..Check::default() },
            '?' => Check { index: 10, digest: Some("older".into()), ..Check::default() },
            _ => Check { index: 20, digest: Some(digest.into()), ..Check::default() },
        };
        let (leader, voters, checks) = (Some("a".into()), ids(voters), vec![check]);
        let state = ReplicaState { leader, voters, checks, synced: true, ..ReplicaState::default() };
        group.replicas.insert(id, Replica::Running(state));
    }
    group
}

#[test]
fn a_verdict_needs_digests_of_the_same_index() {
    for (digests, verdict) in [
        ("1", Some(Verdict::Good)),
        ("112", Some(Verdict::Good)),
        ("11?", Some(Verdict::Good)),
        ("1!", Some(Verdict::Good)),
        ("122", Some(Verdict::Diverged)),
        ("12", Some(Verdict::Disputed)),
        ("123", Some(Verdict::Disputed)),
        ("!11", Some(Verdict::Damaged("malformed".into()))),
        ("12?", None),
        ("?11", None),
        ("1??", None),
        ("1--", None),
    ] {
        assert_eq!(compared(digests).verdict("a"), verdict, "{digests}");
    }
}

#[test]
fn a_rebuild_risks_neither_quorum_nor_the_only_good_copy() {
    let bad_leader = || Err(NoRebuild::BadLeader("a".into()));
    for (digests, node, trust_leader, outcome) in [
        ("112", "c", false, Ok(())),
        ("11-", "c", false, Ok(())),
        ("211", "a", false, Ok(())),
        ("1!", "b", false, Ok(())),
        ("12", "b", true, Ok(())),
        ("12", "b", false, Err(NoRebuild::Disputed("a".into()))),
        ("211", "b", true, bad_leader()),
        ("!1", "b", true, bad_leader()),
        ("1!", "a", true, Err(NoRebuild::OnlyGoodCopy)),
        ("1", "a", true, Err(NoRebuild::OnlyVoter)),
        ("1-2", "c", true, Err(NoRebuild::Quorum(ids("b")))),
        ("?11", "c", false, Err(NoRebuild::NotCompared)),
        ("---", "c", true, Err(NoRebuild::NoLeader)),
    ] {
        assert_eq!(compared(digests).may_rebuild(node, trust_leader), outcome, "{node} of {digests}");
    }
}
