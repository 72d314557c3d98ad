//! What a recovery would do with a survey: which nodes it removes, where each service restarts, and what may be lost. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, Group, NoRecovery, Recovery, Replica, ReplicaSurvey, Verdict};
use serde_json::{Value, json};

use crate::failure::{Exit, Failure};
use crate::shared::replicas::{FORK_RUNBOOK, describe, role};
use crate::{suggest, text};

pub struct Plan<'a> {
    /// With those that were dismissed before.
    lost: BTreeSet<String>,
    groups: Vec<(&'a Group, Result<Epoch, NoRecovery>)>,
}

fn listed<'a>(node_ids: impl IntoIterator<Item = &'a String>) -> String {
    node_ids.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn refuse(exit: Exit, why: &str, next: impl Into<String>) -> Failure {
    Failure::new(exit, format!("cannot recover: {}", text::printable(why, 1000))).next(next)
}

pub fn is_known(survey: &ReplicaSurvey, node_id: &str) -> bool {
    survey.groups.iter().any(|group| group.replicas.contains_key(node_id))
}

/// By its last comparison. All other survivors replace their copies with it.
fn has_suspect_source(group: &Group, epoch: &Epoch) -> bool {
    group.verdict(&epoch.source).is_some_and(|verdict| verdict != Verdict::Good)
}

/// The nodes that are in this state in every group that lists them.
fn all_that_are(survey: &ReplicaSurvey, state: &Replica) -> BTreeSet<String> {
    let replicas = || survey.groups.iter().flat_map(|group| &group.replicas);
    let others: BTreeSet<&String> =
        replicas().filter(|(_, replica)| *replica != state).map(|(id, _)| id).collect();
    replicas().map(|(node_id, _)| node_id).filter(|node_id| !others.contains(node_id)).cloned().collect()
}

impl<'a> Plan<'a> {
    /// Unreachable nodes are lost, unless they are to be kept. `answering` are those that this machine reaches.
    pub fn new(
        survey: &'a ReplicaSurvey,
        keep: &[String],
        lost: &[String],
        answering: &BTreeSet<String>,
    ) -> Result<Self, Failure> {
        if let Some(node_id) = keep.iter().chain(lost).find(|node_id| !is_known(survey, node_id)) {
            return Err(refuse(
                Exit::NotFound,
                &format!("{node_id} is not a node of this cluster, as far as {} knows", survey.node_id),
                "check --keep and --lost; if it joined while that node was off, try again in a few minutes, or give \
                 another survivor's file with --at",
            ));
        }
        if let Some(node_id) = keep.iter().find(|node_id| lost.contains(node_id)) {
            return Err(refuse(
                Exit::Usage,
                &format!("{node_id} is given with both --keep and --lost"),
                "choose one",
            ));
        }
        let mut all = all_that_are(survey, &Replica::Unreachable);
        all.retain(|node_id| !keep.contains(node_id));
        let cut_off =
            all.iter().find(|node_id| answering.contains(*node_id) && !lost.contains(node_id)).cloned();
        all.extend(lost.iter().cloned());
        let plan = Self::without(survey, all)?;
        if let Some(node_id) = cut_off.filter(|_| plan.refusal().is_none()) {
            let why = format!(
                "{node_id} answers this machine, but not {}, so the network is split",
                survey.node_id
            );
            return Err(refuse(
                Exit::Failed,
                &why,
                format!(
                    "repair the network, or unlock {node_id} if {} was removed earlier; to give {node_id} \
                     up, add --lost {node_id}",
                    text::printable(&survey.node_id, 64)
                ),
            ));
        }
        Ok(plan)
    }

    /// Only the nodes that were dismissed are lost.
    pub fn without_removing(survey: &'a ReplicaSurvey) -> Result<Self, Failure> {
        Self::without(survey, BTreeSet::new())
    }

    fn without(survey: &'a ReplicaSurvey, mut lost: BTreeSet<String>) -> Result<Self, Failure> {
        if let Some(service) = survey.forks.keys().next() {
            let why = format!("the replicas of {service} have forked, and only you can choose a side");
            return Err(refuse(Exit::Failed, &why, format!("see {FORK_RUNBOOK}")));
        }
        lost.extend(all_that_are(survey, &Replica::Removed));
        let groups: Vec<_> =
            survey.groups.iter().map(|group| (group, group.recovery(&lost, survey.now))).collect();
        for (_, plan) in &groups {
            if let Err(why @ NoRecovery::Unsupported(_)) = plan {
                return Err(refuse(
                    Exit::Failed,
                    &why.to_string(),
                    "restart its service, or name it with --lost",
                ));
            }
        }
        let recovers = groups.iter().any(|(_, plan)| plan.is_ok());
        for (group, _) in groups.iter().filter(|(_, plan)| recovers && plan.is_err()) {
            if let Some(node_id) = lost.iter().find(|node_id| group.depends_on(node_id)) {
                let why = format!("{} has quorum, and would lose it without {node_id}", group.service);
                return Err(refuse(Exit::Failed, &why, "leave that node out of --lost"));
            }
        }
        Ok(Self { lost, groups })
    }

    /// These must be members of no group.
    pub fn also_removing(mut self, node_ids: impl Iterator<Item = String>) -> Self {
        self.lost.extend(node_ids);
        self
    }

    fn epochs(&self) -> impl Iterator<Item = (&Group, &Epoch)> {
        self.groups.iter().filter_map(|(group, plan)| Some((*group, plan.as_ref().ok()?)))
    }

    fn may_lose_writes(&self, group: &Group, epoch: &Epoch) -> bool {
        !group.keeps_every_write(&self.lost) || has_suspect_source(group, epoch)
    }

    /// A survivor that is off and may have acknowledged writes, if too few others run to go on without the owner's consent.
    pub fn needed_survivor(&self) -> Option<&String> {
        self.epochs().find_map(|(group, epoch)| {
            let survivors = (epoch.voters.len() + epoch.replicas.len()).min(VOTERS);
            let are_enough =
                group.keeps_every_write(&self.lost) || epoch.voters.len() >= Quorum::majority_of(survivors);
            epoch.replicas.first().filter(|_| !are_enough)
        })
    }

    /// Whether a service would restart with data from before this choice of one side of a fork.
    pub fn may_undo(&self, choice: &Recovery) -> bool {
        self.epochs().any(|(group, epoch)| {
            group.epoch.as_ref() == choice.restart.get(&group.service)
                && group.lacks_last_source(&epoch.source)
        })
    }

    /// If no service needs a recovery.
    pub fn refusal(&self) -> Option<Failure> {
        let reason = |(group, plan): &(&Group, Result<Epoch, NoRecovery>)| {
            plan.as_ref().err().map(|why| format!("{}: {why}", group.service))
        };
        let reasons = self.groups.iter().map(reason).collect::<Option<Vec<_>>>()?;
        let has_quorum = |(_, plan): &(_, Result<_, _>)| matches!(plan, Err(NoRecovery::HasLeader(_)));
        let next = match self.groups.iter().all(has_quorum) {
            true => format!(
                "remove a dead node with `{}`",
                suggest::command(&["node", "leave", "NODE", "--force"])
            ),
            false => {
                "start or unlock the survivors and their services; name a node that cannot return with --lost"
                    .to_owned()
            }
        };
        let why = if reasons.is_empty() { "no service uses Raft".to_owned() } else { reasons.join("; ") };
        Some(refuse(Exit::Failed, &why, next))
    }

    pub fn statement(&self, keys: &BTreeMap<String, String>) -> Recovery {
        let with_key = |node_id: &String| (node_id.clone(), keys.get(node_id).cloned().unwrap_or_default());
        Recovery {
            remove: self.lost.iter().map(with_key).collect(),
            restart: self.epochs().map(|(group, epoch)| (group.service.clone(), epoch.clone())).collect(),
        }
    }

    pub fn consequence(&self) -> String {
        let may_lose = self.epochs().any(|(group, epoch)| self.may_lose_writes(group, epoch));
        let loss = if may_lose { ", and the last writes may be lost" } else { "" };
        text::printable(&format!("{} will be removed permanently{loss}", listed(&self.lost)), 5000)
    }

    fn loss(&self, group: &Group, epoch: &Epoch) -> String {
        if !self.may_lose_writes(group, epoch) {
            return "No acknowledged write is lost.".to_owned();
        }
        if has_suspect_source(group, epoch) {
            return format!(
                "MAY BE LOST: any data. The copy on {0} is damaged or differs from another, and replaces the others. \
                 To start from another survivor, add --lost {0}.",
                epoch.source
            );
        }
        let source = group.state(&epoch.source);
        let index = source.map_or(0, |state| state.position.index);
        let time =
            source.and_then(|state| jiff::Timestamp::from_second(state.last_entry_at?.try_into().ok()?).ok());
        let time = time.map(|time| format!(" ({time})")).unwrap_or_default();
        let unknown: Vec<&String> =
            epoch.replicas.iter().filter(|node_id| group.state(node_id).is_none()).collect();
        let unknown = match unknown.is_empty() {
            true => String::new(),
            false => {
                format!(" They may be on {}, which will discard them: start that first.", listed(unknown))
            }
        };
        let mut loss = format!("MAY BE LOST: writes acknowledged after log index {index}{time}.{unknown}");
        if group.lacks_last_source(&epoch.source) {
            loss += &format!(
                " If the last recovery ended a fork, {0} may have the side that you discarded. To start from \
                 another survivor, add --lost {0}.",
                epoch.source
            );
        }
        loss
    }

    fn fate(&self, node_id: &String, replica: &Replica, epoch: &Epoch) -> &'static str {
        match replica {
            _ if self.lost.contains(node_id) => "removed",
            _ if *node_id == epoch.source => "source of the data",
            Replica::Running(_) if epoch.voters.contains(node_id) => "voter, copies the source",
            Replica::Running(_) => "replica, copies the source",
            Replica::Down | Replica::Unsupported | Replica::Unreachable | Replica::Removed => {
                "catches up when it returns"
            }
        }
    }

    pub fn to_json(&self) -> Value {
        let service = |(group, epoch): (&Group, &Epoch)| {
            json!({
                "service": group.service,
                "source": epoch.source,
                "voters": epoch.voters,
                "replicas": epoch.replicas,
                "may_lose_writes": self.may_lose_writes(group, epoch),
                "last_index": group.state(&epoch.source).map(|state| state.position.index),
                "last_entry_at": group.state(&epoch.source).and_then(|state| state.last_entry_at),
            })
        };
        json!({ "status": "planned", "removed": self.lost, "services": self.epochs().map(service).collect::<Vec<_>>() })
    }
}

impl fmt::Display for Plan<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (group, plan) in &self.groups {
            let name = &group.service;
            parts.push(match plan {
                Err(why) => format!("{name} is left as it is: {why}."),
                Ok(epoch) => {
                    let row = |(node_id, replica): (&String, &Replica)| {
                        let position = replica.state().map(|state| state.position);
                        let position =
                            position.map_or("-".to_owned(), |at| format!("{}/{}", at.term, at.index));
                        let cells = [node_id, role(group, node_id), describe(replica), &position];
                        cells
                            .into_iter()
                            .chain([self.fate(node_id, replica, epoch)])
                            .map(str::to_owned)
                            .collect()
                    };
                    let rows: Vec<Vec<String>> = group.replicas.iter().map(row).collect();
                    let table = text::table(&["NODE", "ROLE", "STATE", "TERM/INDEX", "PLAN"], &rows);
                    format!("{name} has lost quorum.\n{table}{}", self.loss(group, epoch))
                }
            });
        }
        let is_shown = |node_id: &str| self.epochs().any(|(group, _)| group.replicas.contains_key(node_id));
        let unshown = Vec::from_iter(self.lost.iter().map(String::as_str).filter(|it| !is_shown(it)));
        if !unshown.is_empty() {
            parts.push(format!("Also removed: {}.", unshown.join(", ")));
        }
        out.write_str(text::printable_lines(&parts.join("\n\n")).trim_end())
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::replicas::{Check, Position, ReplicaState};

    use super::*;

    fn id(last: u8) -> String {
        format!("node-10.0.0.{last}")
    }

    /// Five voters, of which the first two run, and a sixth node that is locked.
    fn survey() -> ReplicaSurvey {
        let running = |index| {
            let (position, voters) = (Position { epoch: 0, term: 3, index }, (1..=5).map(id).collect());
            Replica::Running(ReplicaState {
                position,
                voters,
                last_entry_at: Some(86_400),
                ..ReplicaState::default()
            })
        };
        let dead = || Replica::Unreachable;
        let replicas =
            (1..).map(id).zip([running(40), running(41), dead(), dead(), dead(), Replica::Down]).collect();
        let mut survey = ReplicaSurvey::default();
        (survey.node_id, survey.now) = (id(1), 1000);
        survey.groups.push(Group { service: "rqlite".into(), epoch: None, replicas });
        survey
    }

    fn refusal(keep: &[u8], lost: &[u8], answering: &[u8]) -> String {
        let ids = |nodes: &[u8]| nodes.iter().copied().map(id).collect::<Vec<_>>();
        let survey = survey();
        let plan = Plan::new(&survey, &ids(keep), &ids(lost), &ids(answering).into_iter().collect());
        plan.map_or_else(Some, |plan| plan.refusal())
            .map(|failure| failure.what().to_owned())
            .unwrap_or_default()
    }

    #[test]
    fn the_plan_shows_a_removal_that_is_in_no_table() {
        let survey = survey();
        let plan = Plan::new(&survey, &[], &[], &Default::default()).ok().unwrap();
        assert!(!plan.to_string().contains("Also removed"));
        assert!(
            plan.also_removing([id(9)].into_iter()).to_string().ends_with("Also removed: node-10.0.0.9.")
        );
    }

    #[test]
    fn the_plan_removes_the_unreachable_keeps_the_locked_and_says_what_may_be_lost() {
        let survey = survey();
        let plan = Plan::new(&survey, &[], &[], &BTreeSet::new()).unwrap();
        let recovery = plan.statement(&BTreeMap::from([(id(3), "key".to_owned())]));
        assert_eq!(
            recovery.remove,
            BTreeMap::from([(id(3), "key".into()), (id(4), "".into()), (id(5), "".into())])
        );
        assert_eq!(recovery.restart["rqlite"].key(), (1000, "node-10.0.0.2"));
        let shown = plan.to_string();
        assert!(
            shown.contains("after log index 41 (1970-01-02T00:00:00Z). They may be on node-10.0.0.6"),
            "{shown}"
        );
        let signed = orama_config::statement::draft("cluster", 1, &recovery).unwrap();
        assert_eq!(orama_config::statement::body::<Recovery>(&signed).unwrap(), recovery);
    }

    #[test]
    fn the_plan_warns_if_the_most_advanced_copy_is_damaged() {
        let mut survey = survey();
        let Some(Replica::Running(source)) = survey.groups[0].replicas.get_mut(&id(2)) else { panic!() };
        source.checks = vec![Check { index: 30, damage: Some("malformed".into()), ..Check::default() }];
        let shown = Plan::new(&survey, &[], &[], &BTreeSet::new()).unwrap().to_string();
        assert!(shown.contains("The copy on node-10.0.0.2 is damaged"), "{shown}");
        let other = Plan::new(&survey, &[], &[id(2)], &BTreeSet::new()).unwrap();
        assert_eq!(other.statement(&BTreeMap::new()).restart["rqlite"].source, id(1));
    }

    #[test]
    fn the_plan_warns_if_the_chosen_side_of_a_fork_was_lost_before_it_was_copied() {
        let mut survey = survey();
        let chosen =
            Epoch { number: 9, source: id(3), voters: (1..=5).map(id).collect(), replicas: [].into() };
        let choice = Recovery { remove: [].into(), restart: [("rqlite".into(), chosen.clone())].into() };
        assert!(!Plan::new(&survey, &[], &[], &BTreeSet::new()).unwrap().may_undo(&choice));
        survey.groups[0].epoch = Some(chosen);
        let plan = Plan::new(&survey, &[], &[], &BTreeSet::new()).unwrap();
        assert!(plan.may_undo(&choice) && plan.to_string().contains("the side that you discarded"), "{plan}");
    }

    #[test]
    fn no_plan_discards_a_side_of_a_fork() {
        let mut survey = survey();
        survey.forks.insert("rqlite".into(), Default::default());
        for plan in [Plan::new(&survey, &[], &[], &BTreeSet::new()), Plan::without_removing(&survey)] {
            assert!(plan.is_err_and(|failure| failure.what().contains("have forked")));
        }
    }

    #[test]
    fn removals_alone_do_not_discard_the_writes_of_most_survivors() {
        let mut survey = survey();
        survey.groups[0].replicas.extend((3..=5).map(|last| (id(last), Replica::Removed)));
        assert_eq!(Plan::without_removing(&survey).unwrap().needed_survivor(), None, "two of three run");
        survey.groups[0].replicas.insert(id(2), Replica::Down);
        assert_eq!(Plan::without_removing(&survey).unwrap().needed_survivor(), Some(&id(2)));
    }

    #[test]
    fn no_plan_is_made_for_a_split_network_or_a_quorum_that_can_return() {
        assert!(refusal(&[3], &[], &[]).contains("quorum returns without loss with node-10.0.0.3"));
        assert!(refusal(&[], &[], &[4]).contains("node-10.0.0.4 answers this machine"));
        assert!(refusal(&[9], &[], &[]).contains("not a node of this cluster"));
        assert!(refusal(&[3], &[3], &[]).contains("both"));
        assert_eq!(refusal(&[], &[4], &[4]), "");
    }
}
