//! `orama cluster recover --from`: ends a fork by starting a new epoch from one node's copy. The statement
//! removes no node, and the agents carry it out only while a replica reports a fork.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orama_protocol::peers::VOTERS;
use orama_protocol::replicas::{Epoch, Group, Recovery, Replica, Survey};
use serde_json::json;

use super::entry::Entry;
use super::{PAUSE, RecoverArgs, awaited_by};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::wait::Wait;
use crate::{suggest, text};

pub fn run(
    args: &RecoverArgs,
    source: &str,
    entry: &Entry,
    survey: &Survey,
    output: &Output,
) -> Result<(), Failure> {
    let planned =
        |service: &String| Ok((service.clone(), plan(group_of(survey, service)?, source, survey.now)?));
    let restart: BTreeMap<String, Epoch> =
        args.service.iter().map(planned).collect::<Result<_, Failure>>()?;
    let services = Vec::from_iter(restart.keys().cloned());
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
    let recovery = Recovery { remove: BTreeMap::new(), restart };
    entry.submit(&recovery, &args.wallet, output)?;
    let mut wait = Wait::up_to(Duration::from_secs(args.wait)).every(PAUSE);
    while let Some(step) = awaited(&recovery, entry)? {
        if !wait.again(&step) {
            let next = format!("the nodes continue by themselves; see `{}`", suggest::command(&["status"]));
            return Err(
                Failure::new(Exit::Unfinished, format!("the recovery has not finished: {step}")).next(next)
            );
        }
    }
    output
        .answer(&answer("recovered"), &format!("the cluster continues with the copy of {names} on {source}"));
    Ok(())
}

fn refuse(exit: Exit, service: &str, why: &str) -> Failure {
    Failure::new(exit, text::printable(&format!("cannot recover {service}: {why}"), 300))
        .next(format!("`{}` names the node and service of each fork", suggest::command(&["status"])))
}

fn group_of<'a>(survey: &'a Survey, service: &str) -> Result<&'a Group, Failure> {
    let group = survey.groups.iter().find(|group| group.service == service);
    group.ok_or_else(|| refuse(Exit::NotFound, service, "it is not a Raft service"))
}

/// A forked replica follows no leader.
fn check_fork(group: &Group) -> Result<(), Failure> {
    match group.running().any(|(_, state)| state.leader.is_none()) {
        true => Ok(()),
        false => Err(refuse(Exit::Failed, &group.service, "every running replica follows the leader")),
    }
}

/// The source votes in the new epoch, and so do the running voters, as far as there is room.
fn plan(group: &Group, source: &str, now: u64) -> Result<Epoch, Failure> {
    if group.state(source).is_none_or(|state| state.position.index == 0) {
        return Err(refuse(
            Exit::Failed,
            &group.service,
            &format!("{source} is not running with a copy of it"),
        ));
    }
    check_fork(group)?;
    let (before, mut running) = (group.voters(), Vec::from_iter(group.running().map(|(node_id, _)| node_id)));
    running.sort_by_key(|node_id| (*node_id != source, !before.contains(*node_id)));
    let voters: BTreeSet<String> = running.into_iter().take(VOTERS).cloned().collect();
    let members = group.replicas.iter().filter(|(_, replica)| **replica != Replica::Removed);
    let latest = group.running().map(|(_, state)| state.epoch).fold(group.epoch_number(), u64::max);
    Ok(Epoch {
        number: now.max(latest.saturating_add(1)),
        source: source.to_owned(),
        replicas: members.map(|(node_id, _)| node_id.clone()).filter(|it| !voters.contains(it)).collect(),
        voters,
    })
}

fn awaited(recovery: &Recovery, entry: &Entry) -> Result<Option<String>, Failure> {
    let survey = match entry.survey() {
        Ok(survey) => survey,
        Err(failure) => return Ok(Some(failure.what().to_owned())),
    };
    for (service, epoch) in &recovery.restart {
        let group = group_of(&survey, service)?;
        if group.epoch_number() < epoch.number {
            if group.state(&epoch.source).is_some_and(|state| state.epoch < epoch.number) {
                check_fork(group)?;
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

    #[test]
    fn the_plan_keeps_every_member_and_needs_a_fork_and_a_running_source() {
        let ids = |text: &str| text.chars().map(String::from).collect::<BTreeSet<_>>();
        let running = |leader: Option<&str>| {
            let (leader, position) = (leader.map(String::from), Position { index: 9, ..Position::default() });
            Replica::Running(ReplicaState {
                leader,
                position,
                voters: ids("bcdeg"),
                ..ReplicaState::default()
            })
        };
        let mut group = Group::default();
        group.replicas.extend(ids("abcdef").into_iter().map(|node_id| (node_id, running(Some("b")))));
        group.replicas.extend([("g".into(), Replica::Unreachable), ("h".into(), Replica::Removed)]);
        assert!(plan(&group, "f", 7).is_err_and(|failure| failure.what().contains("follows the leader")));

        group.replicas.insert("f".into(), running(None));
        let expected = Epoch { number: 7, source: "f".into(), voters: ids("bcdef"), replicas: ids("ag") };
        assert_eq!(plan(&group, "f", 7).ok(), Some(expected));
        assert!(["g", "h", "typo"].into_iter().all(|source| plan(&group, source, 7).is_err()));
    }
}
