//! What becomes of one task's record after a survey, and the orders that follow from it. Pure, but for the ids of runs.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_protocol::alarms::one_line;
use orama_protocol::tasks::{NodeTask, Order, Orders, Placement, RunState, TaskRequest, TaskStatus, Verdict};

use super::survey::Survey;
use crate::clock::rfc3339;
use crate::registry::tasks::{Key, Record, Run};

/// The runs that have ended and are kept, for versions and for all other causes.
const ENDED_MAX: usize = 10;
/// With `overlap = "allow"`.
const RUNNING_MAX: usize = 8;
/// A run that has waited this long for its start raises the alarm.
const WAIT_SECONDS: i64 = 300;
/// A scheduled run that succeeds clears only a problem of this age, so that the notifier sees each.
const PROBLEM_SECONDS: i64 = 300;
const DETAIL_LIMIT_CHARS: usize = 300;
/// The most that a profile's timeout, grace and retries add up to.
const RUN_LIMIT_SECONDS: u64 = 24 * 86_400;

#[derive(Clone, Copy, Debug)]
pub enum Command {
    Run,
    Stop,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskRefusal {
    #[error("no node that answers runs a service with that task; see `orama task list`")]
    Unknown,
    #[error("it is running on {0}; wait for its end, or see `orama task stop --help`")]
    Running(String),
    #[error("another run has that id; choose a new one")]
    Taken,
    #[error("{0}; see `orama status`")]
    NoNode(String),
}

pub struct Plan<'a> {
    pub record: Record,
    survey: &'a Survey,
    /// The nodes that answer and have the task.
    holders: Vec<(&'a String, &'a NodeTask)>,
    /// What a node says of a service that no node runs.
    unplaced: Option<Placement>,
    verdicts: Vec<(&'a String, Verdict)>,
    /// Why the pending run has not begun.
    obstacle: Option<TaskRefusal>,
}

fn short(text: &str) -> String {
    one_line(text).chars().take(DETAIL_LIMIT_CHARS).collect()
}

impl Record {
    pub(super) fn running(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(|run| run.shown.outcome.is_running())
    }
}

impl<'a> Plan<'a> {
    pub fn new(key: &Key, record: Record, survey: &'a Survey) -> Self {
        let has_key = |task: &&NodeTask| (&task.terms.service, &task.terms.task) == (&key.0, &key.1);
        let holders =
            survey.answers.iter().filter_map(|(id, answer)| Some((id, answer.tasks.iter().find(has_key)?)));
        let (holders, others): (Vec<_>, Vec<_>) =
            holders.partition(|(_, task)| task.placement == Placement::Here);
        let unplaced = others.first().map(|(_, task)| task.placement);
        let mut plan = Self { record, survey, holders, unplaced, verdicts: Vec::new(), obstacle: None };
        plan.follow_runs();
        plan.follow_terms();
        plan.follow_version();
        plan.start_pending();
        for is_version in [false, true] {
            let is_old = |run: &Run| !run.shown.outcome.is_running() && run.version.is_some() == is_version;
            let mut excess =
                plan.record.runs.iter().filter(|run| is_old(run)).count().saturating_sub(ENDED_MAX);
            plan.record
                .runs
                .retain(|run| !is_old(run) || excess.checked_sub(1).map(|rest| excess = rest).is_none());
        }
        plan
    }

    /// Returns whether no node runs the service with this task, or is meant to.
    pub fn is_paused(&self) -> bool {
        self.record.nodes.is_empty()
            && self.record.running().next().is_none()
            && self.unplaced != Some(Placement::Lost)
    }

    /// Returns whether the task is in no profile any more.
    pub fn is_absent(&self) -> bool {
        self.is_paused() && self.unplaced.is_none()
    }

    fn follow_runs(&mut self) {
        let (survey, mut ended) = (self.survey, Vec::new());
        for run in self.record.runs.iter_mut().filter(|run| run.shown.outcome.is_running()) {
            let (answer, outcome) = (survey.answer(&run.shown.node_id), &mut run.shown.outcome);
            if let Some(said) = answer.and_then(|it| it.runs.iter().find(|it| it.id == outcome.id)) {
                (outcome.state, outcome.exit_status, outcome.detail) =
                    (said.state, said.exit_status, short(&said.detail));
            }
            let is_there = survey.members.contains(&run.shown.node_id);
            let is_known = answer.is_some_and(|it| it.runs.iter().any(|it| it.id == outcome.id));
            if outcome.is_running() && (!is_there || !is_known && survey.now > run.deadline) {
                let why = if is_there { "its node has not reported its end" } else { "its node was removed" };
                (outcome.state, outcome.detail) = (RunState::Lost, why.into());
            }
            if !outcome.is_running() {
                run.shown.ended_at = Some(survey.now);
                ended.push(run.clone());
            }
        }
        ended.iter().for_each(|run| self.conclude(run));
    }

    fn conclude(&mut self, Run { shown, ticket, .. }: &Run) {
        let (record, now, outcome) = (&mut self.record, self.survey.now, &shown.outcome);
        match (outcome.state, shown.due_at) {
            (RunState::Succeeded, None) if shown.version.is_none() => record.problem = None,
            (RunState::Succeeded, Some(_)) => {
                _ = record.problem.take_if(|it| now.abs_diff(it.at) >= PROBLEM_SECONDS.unsigned_abs())
            }
            (RunState::Refused, Some(due)) if record.pending.is_none() && !ticket.is_empty() => {
                record.pending = Some(due)
            }
            (_, Some(due)) => {
                let (due, state) = (rfc3339(due), outcome.state.as_str());
                record.complain(
                    now,
                    format!(
                        "has not completed the run of {due} ({state} on {}): {}",
                        shown.node_id, outcome.detail
                    ),
                );
            }
            (_, None) => {}
        }
    }

    fn follow_terms(&mut self) {
        let (record, survey) = (&mut self.record, self.survey);
        record.nodes.retain(|id| survey.members.contains(id) && survey.answer(id).is_none());
        record.nodes.extend(self.holders.iter().map(|(id, _)| (*id).clone()));
        if std::mem::take(&mut record.is_restored) || record.epoch < survey.epoch {
            record.forget(survey.now);
            record.epoch = survey.epoch;
        }
        record.follow_schedule(survey.now);
        if record.nodes.is_empty() && self.unplaced == Some(Placement::Off) {
            (record.pending, record.problem) = (None, None);
        }
        // The old schedule has been followed until now, so a new one begins here.
        if let Some((_, NodeTask { terms, .. })) =
            self.holders.first().filter(|(_, it)| it.terms != record.terms)
        {
            (record.terms, record.seen) = (terms.clone(), survey.now);
            if terms.schedule.is_none() {
                (record.pending, record.problem) = (None, None);
            }
        }
    }

    /// Runs the task for the version that nodes wait for, and tells them its result.
    fn follow_version(&mut self) {
        let (survey, service) = (self.survey, self.record.terms.service.clone());
        // As the nodes count: a result holds for one revision of the settings and of the service's record.
        let sequence = survey.sequence + survey.records.get(&service).unwrap_or(&0);
        let Some(last) = survey.versions.get(&service).and_then(|all| all.last()) else { return };
        let image = last.image.to_string();
        if self
            .holders
            .iter()
            .any(|(_, task)| task.terms.before_version && task.image.as_ref() == Some(&image))
        {
            self.record.in_use = Some((image.clone(), last.time));
        }
        let awaits = |task: &NodeTask| {
            task.awaits.as_ref().is_some_and(|it| (&it.image, it.sequence) == (&image, sequence))
        };
        let waiting = Vec::from_iter(self.holders.iter().copied().filter(|(_, task)| awaits(task)));
        let mut runs = self
            .record
            .runs
            .iter()
            .filter(|run| run.version == Some((image.clone(), last.time)))
            .map(|run| &run.shown);
        let run =
            runs.rfind(|run| run.version == Some(last.number) && run.outcome.state != RunState::Refused);
        let is_in_use = self.record.in_use == Some((image.clone(), last.time));
        let failure = match run {
            Some(run) if run.outcome.is_running() => return,
            Some(run) if run.outcome.state != RunState::Succeeded => {
                let (task, state) = (&self.record.terms.task, run.outcome.state.as_str());
                Some(format!(
                    "the task {task} has not succeeded ({state} on {}): {}",
                    run.node_id, run.outcome.detail
                ))
            }
            None if !last.returned && !is_in_use => {
                let ready =
                    waiting.iter().find(|(_, task)| task.awaits.iter().all(|it| it.obstacle.is_none()));
                if let Some((node_id, _)) = ready.filter(|_| self.record.running().next().is_none()) {
                    let run = self.begin(node_id, None);
                    (run.version, run.shown.version) = (Some((image, last.time)), Some(last.number));
                }
                return;
            }
            Some(_) | None => None,
        };
        let mut verdict = Verdict::default();
        (verdict.service, verdict.image, verdict.sequence, verdict.failure) =
            (service, image, sequence, failure);
        self.verdicts = waiting.into_iter().map(|(node_id, _)| (node_id, verdict.clone())).collect();
    }

    fn start_pending(&mut self) {
        let Some(due) = self.record.pending else { return };
        match self.choose(None) {
            Ok(node_id) => (self.begin(node_id, None).shown.due_at, self.record.pending) = (Some(due), None),
            Err(refusal) => {
                if self.record.terms.overlap == "replace" && matches!(refusal, TaskRefusal::Running(_)) {
                    let replaced = self.record.runs.iter_mut().filter(|run| run.shown.outcome.is_running());
                    replaced.filter(|run| run.version.is_none()).for_each(|run| run.must_stop = true);
                }
                self.obstacle = Some(refusal);
            }
        }
    }

    /// Returns the node for a run in the service's current version.
    fn choose(&self, wanted: Option<&String>) -> Result<&'a String, TaskRefusal> {
        let allowed = if self.record.terms.overlap == "allow" { RUNNING_MAX } else { 1 };
        if let Some(run) = self.record.running().nth(allowed - 1) {
            return Err(TaskRefusal::Running(run.shown.node_id.clone()));
        }
        let mut holders = self.holders.iter().filter(|(id, _)| wanted.is_none_or(|wanted| wanted == *id));
        let why = |(id, task): &(&String, &NodeTask)| {
            format!("on {id}, {}", short(task.obstacle.as_deref().unwrap_or_default()))
        };
        let none = || {
            wanted.map_or("no node that runs the service answers".into(), |id| {
                format!("{id} does not run the service, or is down")
            })
        };
        let ready = holders.clone().find(|(_, task)| task.obstacle.is_none());
        ready.map(|(id, _)| *id).ok_or_else(|| TaskRefusal::NoNode(holders.next().map_or_else(none, why)))
    }

    fn begin(&mut self, node_id: &str, id: Option<String>) -> &mut Run {
        let (now, ticket) = (self.survey.now, self.survey.answer(node_id).map(|it| it.ticket.clone()));
        let limits =
            self.holders.iter().filter(|(id, _)| *id == node_id).map(|(_, it)| it.terms.limit_seconds);
        let deadline = now + WAIT_SECONDS + limits.sum::<u64>().min(RUN_LIMIT_SECONDS).cast_signed();
        let mut run = Run { ticket: ticket.unwrap_or_default(), deadline, ..Run::default() };
        run.shown.outcome.id =
            id.unwrap_or_else(|| format!("{:08x}{:08x}", orama_runtime::jitter(), orama_runtime::jitter()));
        (run.shown.node_id, run.shown.began_at) = (node_id.into(), now);
        self.record.runs.push_mut(run)
    }

    pub fn obey(&mut self, command: Command, request: &TaskRequest) -> Result<(), TaskRefusal> {
        let is_named = |run: &Run| request.id.as_ref() == Some(&run.shown.outcome.id);
        match command {
            _ if self.is_paused() => return Err(TaskRefusal::Unknown),
            Command::Run if self.record.runs.iter().any(is_named) => {}
            Command::Run
                if self
                    .survey
                    .answers
                    .iter()
                    .flat_map(|(_, it)| &it.runs)
                    .any(|it| Some(&it.id) == request.id.as_ref()) =>
            {
                return Err(TaskRefusal::Taken);
            }
            Command::Run => _ = self.begin(self.choose(request.node_id.as_ref())?, request.id.clone()),
            Command::Stop => {
                for run in self.record.runs.iter_mut().filter(|run| run.shown.outcome.is_running()) {
                    let is_there = request.node_id.as_ref().is_none_or(|id| *id == run.shown.node_id);
                    run.must_stop |= is_there && (request.id.is_none() || is_named(run));
                }
            }
        }
        Ok(())
    }

    /// Adds what to send to each node once the record is stored.
    pub fn add_orders(&self, orders: &mut BTreeMap<String, Orders>) {
        for run in self.record.running() {
            let (id, answer) = (&run.shown.outcome.id, self.survey.answer(&run.shown.node_id));
            if answer.is_some_and(|answer| run.must_stop || answer.runs.iter().all(|it| it.id != *id)) {
                let (mut order, terms) = (Order::default(), &self.record.terms);
                (order.id, order.ticket, order.stop) = (id.clone(), run.ticket.clone(), run.must_stop);
                (order.service, order.task) = (terms.service.clone(), terms.task.clone());
                order.due_at = run.shown.due_at;
                order.image = run.version.as_ref().map(|(image, _)| image.clone());
                orders.entry(run.shown.node_id.clone()).or_default().runs.push(order);
            }
        }
        for (node_id, verdict) in &self.verdicts {
            orders.entry((*node_id).clone()).or_default().verdicts.push(verdict.clone());
        }
    }

    /// Returns the time until the schedule needs a round, or `None` while something is under way.
    pub fn idle_for(&self) -> Option<Duration> {
        let is_awaited = self.holders.iter().any(|(_, task)| task.awaits.is_some());
        let is_busy = is_awaited || self.record.pending.is_some() || self.record.running().next().is_some();
        let seconds = self.record.next_time().map_or(u64::MAX, |next| next.abs_diff(self.survey.now));
        (!is_busy).then(|| Duration::from_secs(seconds.max(1)))
    }

    pub fn status(&self) -> TaskStatus {
        let (record, mut status) = (&self.record, TaskStatus::default());
        (status.terms, status.next_at) =
            (record.terms.clone(), record.pending.or_else(|| record.next_time()));
        status.runs = record.runs.iter().map(|run| run.shown.clone()).collect();
        let (service, task) = (&record.terms.service, &record.terms.task);
        let overdue =
            record.pending.filter(|due| self.survey.now - due > WAIT_SECONDS).zip(self.obstacle.as_ref());
        let overdue = overdue.map(|(due, why)| format!("cannot start the run of {}: {why}", rfc3339(due)));
        let past = record
            .problem
            .as_ref()
            .map(|it| format!("{}; to run it now, use `orama task run {service} {task}`", it.text));
        status.problem = overdue.or(past).map(|text| format!("the task {task} of {service} {text}"));
        status
    }
}
