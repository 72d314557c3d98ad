//! `orama cluster recover --from`: ends a fork by starting a new epoch from one node's copy. The statement
//! removes no node, and the agents carry it out only while a replica reports a fork.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, Fork, Group, Recovery, Replica, ReplicaSurvey};
use serde_json::json;

use super::entry::Entry;
use super::{NOT_YET_REMOVED, PAUSE, REGISTRY, RecoverArgs, awaited_by, has_no_leader};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::Wallet;
use crate::wait::Wait;
use crate::{suggest, text};

pub fn run<'a>(
    args: &RecoverArgs,
    source: &str,
    entry: &Entry,
    survey: &ReplicaSurvey,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<(), Failure> {
    let planned = |service: &String| Ok((service.clone(), plan(survey, service, source)?));
    let chosen: BTreeMap<String, Epoch> = args.service.iter().map(planned).collect::<Result<_, Failure>>()?;
    let services = Vec::from_iter(chosen.keys().cloned());
    let answer = |status: &str| json!({ "status": status, "source": source, "services": services });
    let names = services.join(" and ");
    let consequence = format!(
        "every replica of {names} will be replaced with the copy on {source}, and writes that it lacks will be lost"
    );
    if args.dry_run {
        output.answer(&answer("planned"), &consequence);
        return Ok(());
    }
    args.consent.ask(&consequence)?;
    let mut restart = still_running(entry.latest_recovery()?, survey);
    restart.extend(chosen.clone());
    entry.submit(&Recovery { remove: BTreeMap::new(), restart }, wallet, output)?;
    let mut wait = Wait::up_to(Duration::from_secs(args.wait)).every(PAUSE);
    while let Some(step) = awaited(&chosen, entry)? {
        if !wait.again(&step) {
            let next = format!(
                "the nodes continue by themselves, unless `{}` shows that they refused; then run this again",
                suggest::command(&["status"])
            );
            return Err(
                Failure::new(Exit::Unfinished, format!("the recovery has not finished: {step}")).next(next)
            );
        }
    }
    output
        .answer(&answer("recovered"), &format!("the cluster continues with the copy of {names} on {source}"));
    Ok(())
}

/// Fails if no gateway can answer until the owner has chosen a side, so that a removal does not wait for one.
pub fn check_registry_can_elect(survey: &ReplicaSurvey) -> Result<(), Failure> {
    if !survey.forks.contains_key(REGISTRY) || !has_no_leader(survey, REGISTRY) {
        return Ok(());
    }
    let choose = suggest::command(&["cluster", "recover", "--from", "NODE", "--service", REGISTRY]);
    Err(Failure::new(Exit::Unfinished, format!("{NOT_YET_REMOVED}: its replicas have forked"))
        .next(format!("choose a side with `{choose}`, and then run this command again")))
}

fn refuse(exit: Exit, service: &str, why: &str) -> Failure {
    Failure::new(exit, text::printable(&format!("cannot recover {service}: {why}"), 300))
        .next(format!("`{}` names the node and service of each fork", suggest::command(&["status"])))
}

fn group_of<'a>(survey: &'a ReplicaSurvey, service: &str) -> Result<&'a Group, Failure> {
    let group = survey.groups.iter().find(|group| group.service == service);
    group.ok_or_else(|| refuse(Exit::NotFound, service, "it is not a Raft service"))
}

fn fork_of<'a>(survey: &'a ReplicaSurvey, service: &str) -> Result<&'a Fork, Failure> {
    survey.forks.get(service).ok_or_else(|| refuse(Exit::Failed, service, "no running replica has forked"))
}

/// The voters stay, and most of them must run: otherwise the former epoch could keep a leader of its own.
fn plan(survey: &ReplicaSurvey, service: &str, source: &str) -> Result<Epoch, Failure> {
    let (mut group, fork) = (group_of(survey, service)?.clone(), fork_of(survey, service)?);
    group
        .replicas
        .extend(fork.replicas.iter().map(|(id, state)| (id.clone(), Replica::Running(state.clone()))));
    if group.state(source).is_none_or(|state| state.position.index == 0) {
        return Err(refuse(Exit::Failed, service, &format!("{source} is not running with a copy of it")));
    }
    let (before, runs) = (group.voters(), |node_id: &str| group.state(node_id).is_some());
    let members = group.replicas.iter().filter(|(_, replica)| **replica != Replica::Removed);
    let mut members = Vec::from_iter(members.map(|(node_id, _)| node_id));
    members.sort_by_key(|node_id| (*node_id != source, !before.contains(*node_id), !runs(node_id)));
    let may_vote = members.iter().filter(|node_id| before.contains(**node_id) || runs(node_id));
    let voters: BTreeSet<String> = may_vote.take(VOTERS).map(|node_id| (*node_id).clone()).collect();
    let remaining = members.iter().filter(|node_id| before.contains(**node_id));
    let quorums = [Quorum::new(&voters, runs), Quorum::new(remaining, runs)];
    if let Some(running) = quorums.iter().find(|quorum| quorum.voters() > 0 && !quorum.has_quorum()) {
        let absent = Vec::from_iter(running.down().iter().map(String::as_str)).join(", ");
        let leave = suggest::command(&["node", "leave", "NODE", "--force", "--at", "FILE"]);
        return Err(refuse(Exit::Failed, service, &format!("too few voters are running, without {absent}"))
            .next(format!("start and unlock them, or remove each that is lost with `{leave}`")));
    }
    let latest = group.running().map(|(_, state)| state.epoch).fold(group.epoch_number(), u64::max);
    Ok(Epoch {
        number: survey.now.max(latest.saturating_add(1)),
        source: source.to_owned(),
        replicas: members.into_iter().filter(|node_id| !voters.contains(*node_id)).cloned().collect(),
        voters,
    })
}

/// Returns the earlier choices that a new one must repeat, because nodes keep only the latest statement.
/// A recovery from quorum loss is left out: a forked node would take it for a choice, and discard its side.
fn still_running(latest: Option<Recovery>, survey: &ReplicaSurvey) -> BTreeMap<String, Epoch> {
    let choice = latest.filter(|recovery| recovery.remove.is_empty());
    let mut epochs = choice.map(|recovery| recovery.restart).unwrap_or_default();
    epochs.retain(|service, epoch| {
        group_of(survey, service).is_ok_and(|it| it.epoch.as_ref() == Some(&*epoch))
    });
    epochs
}

fn awaited(chosen: &BTreeMap<String, Epoch>, entry: &Entry) -> Result<Option<String>, Failure> {
    let survey = match entry.survey() {
        Ok(survey) => survey,
        Err(failure) => return Ok(Some(failure.what().to_owned())),
    };
    for (service, epoch) in chosen {
        let group = group_of(&survey, service)?;
        if group.epoch_number() < epoch.number {
            if group.state(&epoch.source).is_some_and(|state| state.epoch < epoch.number && state.synced) {
                fork_of(&survey, service)?;
            }
            return Ok(Some(format!("waiting for {} to accept the plan", epoch.source)));
        }
        if let Some(step) = awaited_by(group, epoch) {
            return Ok(Some(step));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use orama_protocol::replicas::{Position, ReplicaState};

    use super::*;

    fn ids(text: &str) -> BTreeSet<String> {
        text.chars().map(String::from).collect()
    }

    /// The nodes `a` to `e` vote and `f` does not. The group lists the `forked` nodes as down.
    fn survey(forked: &str, off: &str, removed: &str) -> ReplicaSurvey {
        let position = Position { index: 9, ..Position::default() };
        let state = ReplicaState { position, voters: ids("abcde"), ..ReplicaState::default() };
        let mut group = Group { service: "rqlite".into(), ..Group::default() };
        let running = Replica::Running(state.clone());
        for (nodes, replica) in [
            ("abcdef", running),
            (forked, Replica::Down),
            (off, Replica::Unreachable),
            (removed, Replica::Removed),
        ] {
            group.replicas.extend(ids(nodes).into_iter().map(|node_id| (node_id, replica.clone())));
        }
        let mut survey = ReplicaSurvey::default();
        (survey.now, survey.groups) = (7, vec![group]);
        for node_id in ids(forked) {
            survey.forks.entry("rqlite".into()).or_default().replicas.insert(node_id, state.clone());
        }
        survey
    }

    #[test]
    fn the_plan_keeps_the_voters_and_every_member() {
        for (survey, source, voters, replicas) in [
            (survey("a", "", ""), "a", "abcde", "f"),
            (survey("a", "de", ""), "b", "abcde", "f"),
            (survey("f", "b", ""), "f", "acdef", "b"),
            (survey("abcdef", "", ""), "c", "abcde", "f"),
            (survey("a", "f", "bcde"), "a", "a", "f"),
        ] {
            let expected =
                Epoch { number: 7, source: source.into(), voters: ids(voters), replicas: ids(replicas) };
            assert_eq!(plan(&survey, "rqlite", source).ok(), Some(expected));
        }
    }

    #[test]
    fn the_plan_needs_a_fork_a_running_source_and_a_majority_that_can_follow() {
        for (survey, source, why) in [
            (survey("", "", ""), "a", "no running replica has forked"),
            (survey("a", "b", ""), "b", "b is not running"),
            (survey("a", "", "b"), "b", "b is not running"),
            (survey("a", "", ""), "typo", "typo is not running"),
            (survey("a", "cde", ""), "a", "without c, d, e"),
            (survey("f", "cde", ""), "f", "without c, d, e"),
        ] {
            assert!(
                plan(&survey, "rqlite", source).is_err_and(|failure| failure.what().contains(why)),
                "{why}"
            );
        }
    }

    #[test]
    fn a_second_choice_repeats_the_epoch_that_another_service_runs_in() {
        let mut survey = survey("a", "", "");
        let epoch = plan(&survey, "rqlite", "a").ok().unwrap();
        let first = Recovery { remove: BTreeMap::new(), restart: [("rqlite".into(), epoch.clone())].into() };
        assert!(still_running(Some(first.clone()), &survey).is_empty(), "it was not carried out");
        survey.groups[0].epoch = Some(epoch);
        assert_eq!(still_running(Some(first.clone()), &survey), first.restart);
        let after_quorum_loss = Recovery { remove: [("g".into(), String::new())].into(), ..first };
        assert!(still_running(Some(after_quorum_loss), &survey).is_empty());
    }

    #[test]
    fn a_removal_does_not_wait_for_a_registry_that_has_forked_and_has_no_leader() {
        let mut survey = survey("a", "de", "");
        assert!(check_registry_can_elect(&survey).is_ok(), "only rqlite has forked");
        survey.groups[0].service = REGISTRY.into();
        assert!(check_registry_can_elect(&survey).is_ok(), "an election may still end");
        survey.forks.insert(REGISTRY.into(), Fork::default());
        assert!(check_registry_can_elect(&survey).is_err_and(|failure| failure.what().contains("forked")));
        if let Some(Replica::Running(state)) = survey.groups[0].replicas.get_mut("b") {
            state.leader = Some("b".into());
        }
        assert!(check_registry_can_elect(&survey).is_ok(), "the other side has a leader");
    }
}
