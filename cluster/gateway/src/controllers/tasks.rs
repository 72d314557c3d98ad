//! Decides when and where each task of a service runs. A round asks the nodes, stores what `plan` makes of their answers, and only
//! then sends the orders. A later round, also one of another leader, repeats an order until its node reports the run.

mod calendar;
mod plan;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_protocol::alarms::{AlarmName, AlarmPrefix};
use orama_protocol::tasks::{AGENT_TASKS_PATH, Orders, TaskRequest, TaskStatus};

use self::plan::Plan;
pub use self::plan::{Command, TaskRefusal};
use self::survey::{ANSWER_LIMIT, Survey};
use super::Wake;
use super::named_alarms::NamedAlarms;
use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::SqlError;
use crate::registry::tasks::Key;
use crate::registry::{Blocking as _, Registry, grant};

grant!(Tables: Nodes, Roles, Statements, Tasks);

/// All nodes are asked this often. The rounds in between ask only those that have a task.
const SURVEY_EVERY: Duration = Duration::from_secs(30);
/// The pause while a run is under way or waits.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// A task that no node has is forgotten after this time, so that its schedule outlasts a move.
const FORGET_AFTER: Duration = Duration::from_secs(600);

const STALLED_AFTER: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    #[error(transparent)]
    Refused(#[from] TaskRefusal),
    #[error(transparent)]
    Store(#[from] SqlError),
}

pub struct Tasks {
    registry: Arc<Registry<Tables>>,
    alarms: Arc<NamedAlarms>,
    own: Ipv4Addr,
    /// One round at a time holds it.
    memory: tokio::sync::Mutex<Memory>,
    wake: Wake,
}

#[derive(Default)]
struct Memory {
    surveyed: Option<Instant>,
    absent_since: BTreeMap<Key, Instant>,
    alarms: BTreeSet<AlarmName>,
    has_tasks: bool,
    failing_since: Option<Instant>,
    /// When the next round is due, if that is before the next survey.
    next: Option<Instant>,
}

impl Tasks {
    pub fn new(registry: Arc<Registry<Tables>>, alarms: Arc<NamedAlarms>, own: Ipv4Addr) -> Self {
        Self { registry, alarms, own, memory: Default::default(), wake: Wake::default() }
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>, agents: Agents) {
        loop {
            let mut memory = self.memory.lock().await;
            let (now, survey_at) = (orama_runtime::now(), memory.surveyed.map(|at| at + SURVEY_EVERY));
            let due = survey_at.map(|at| memory.next.map_or(at, |next| next.min(at)));
            if let Some(due) = due.filter(|due| *due > now) {
                drop(memory);
                let _woken = tokio::time::timeout(due - now, self.wake.notified()).await;
            } else if let Err(error) =
                self.round(&agents, &mut memory, survey_at.is_none_or(|at| at <= now), None).await
            {
                let since = *memory.failing_since.get_or_insert(now);
                if memory.has_tasks && now - since > STALLED_AFTER {
                    self.alarms
                        .set(AlarmName::SCHEDULES, &format!("no task of a service can start: {error}"));
                }
                drop(memory);
                tokio::time::sleep(BUSY_PAUSE).await;
            }
        }
    }

    /// Makes a round with all nodes, and returns the tasks that they have.
    pub async fn list(&self, agents: &Agents) -> Result<Vec<TaskStatus>, TaskError> {
        self.round_now(agents, None).await
    }

    pub async fn obey(
        &self,
        agents: &Agents,
        command: Command,
        request: &TaskRequest,
    ) -> Result<TaskStatus, TaskError> {
        let all = self.round_now(agents, Some((command, request))).await?;
        let is_meant =
            |it: &TaskStatus| (&it.terms.service, &it.terms.task) == (&request.service, &request.task);
        Ok(all.into_iter().find(is_meant).ok_or(TaskRefusal::Unknown)?)
    }

    async fn round_now(
        &self,
        agents: &Agents,
        command: Option<(Command, &TaskRequest)>,
    ) -> Result<Vec<TaskStatus>, TaskError> {
        let result = self.round(agents, &mut *self.memory.lock().await, true, command).await;
        self.wake.notify_one();
        result
    }

    async fn round(
        &self,
        agents: &Agents,
        memory: &mut Memory,
        asks_all: bool,
        command: Option<(Command, &TaskRequest)>,
    ) -> Result<Vec<TaskStatus>, TaskError> {
        // A round that fails or is dropped may have stored a run, which the next one then orders.
        memory.next = Some(orama_runtime::now() + BUSY_PAUSE);
        let mut stored = self.registry.store(Registry::task_records).await?;
        memory.has_tasks = !stored.is_empty();
        let concerned = stored
            .values()
            .flat_map(|(_, it)| it.nodes.iter().chain(it.running().map(|run| &run.shown.node_id)));
        let only = (!asks_all).then(|| concerned.cloned().collect());
        let survey = Survey::take(&self.registry, agents, self.own, only).await?;
        let (mut orders, mut all, mut pause) = (BTreeMap::<String, Orders>::new(), Vec::new(), SURVEY_EVERY);
        let (mut alarms, mut absent, mut refusal) =
            (BTreeMap::<AlarmName, String>::new(), BTreeMap::new(), None);
        let mut keys = stored.keys().cloned().collect();
        survey.add_keys(&mut keys);
        for key in keys {
            let (text, before) = stored.remove(&key).unzip();
            let mut plan = Plan::new(&key, before.clone().unwrap_or_default(), &survey);
            if let Some((command, request)) =
                command.filter(|(_, it)| (&it.service, &it.task) == (&key.0, &key.1))
            {
                refusal = plan.obey(command, request).err();
            }
            if plan.is_absent() {
                let since = memory.absent_since.get(&key).copied().unwrap_or_else(orama_runtime::now);
                if orama_runtime::elapsed(since) > FORGET_AFTER {
                    self.registry.store(move |registry| registry.remove_task_record(&key)).await?;
                    continue;
                }
                absent.insert(key.clone(), since);
            }
            if before.as_ref() != Some(&plan.record) {
                let (key, record) = (key.clone(), plan.record.clone());
                if !self
                    .registry
                    .store(move |registry| registry.swap_task_record(&key, text.as_deref(), &record))
                    .await?
                {
                    return Err(SqlError::Unavailable {
                        why: "a task's record has changed".into(),
                        may_be_written: false,
                    }
                    .into());
                }
            }
            plan.add_orders(&mut orders);
            if !plan.is_paused() {
                let status = plan.status();
                pause = pause.min(plan.idle_for().unwrap_or(BUSY_PAUSE));
                let name = AlarmPrefix::TASK.of(format!("{}.{}", key.0, key.1));
                alarms.extend(status.problem.clone().map(|text| (name, text)));
                all.push(status);
            }
        }
        memory
            .alarms
            .iter()
            .filter(|name| !alarms.contains_key(*name))
            .for_each(|name| self.alarms.clear(name.clone()));
        alarms.iter().for_each(|(name, text)| self.alarms.set(name.clone(), text));
        (memory.alarms, memory.absent_since) = (alarms.into_keys().collect(), absent);
        let send = async |(node_id, orders): (&String, &Orders)| {
            let ask = Ask::Post(AGENT_TASKS_PATH, serde_json::json!(orders).to_string().into());
            let _repeated_if_lost = agents.ask(&survey.nodes[node_id], ask, Some(ANSWER_LIMIT)).await;
        };
        join_all(orders.iter().map(send)).await;
        self.alarms.clear(AlarmName::SCHEDULES);
        (memory.next, memory.failing_since) = (Some(orama_runtime::now() + pause), None);
        memory.surveyed = asks_all.then(orama_runtime::now).or(memory.surveyed);
        refusal.map_or(Ok(all), |refusal| Err(refusal.into()))
    }
}
