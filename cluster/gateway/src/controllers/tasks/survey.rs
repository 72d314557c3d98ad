//! What the nodes say about their tasks and runs. A node's word counts only for a service that may run there, and for its own runs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_config::settings::deployments::Version;
use orama_config::settings::merged::Merged;
use orama_policy::TASKS_MAX;
use orama_protocol::tasks::{AGENT_TASKS_PATH, NodeTask, NodeTasks, Placement, is_name};

use super::Tables;
use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::registry::tasks::Key;
use crate::registry::{Blocking as _, Node, Registry, Role, may_run};

pub const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The most that one node's tasks may take in the registry, without their runs.
const NODE_TASKS_MAX: usize = 1024;
const TERMS_LIMIT_BYTES: usize = 512;
const TICKET_LIMIT_BYTES: usize = 64;

#[derive(Default)]
pub struct Survey {
    pub nodes: BTreeMap<String, Node>,
    pub members: BTreeSet<String>,
    /// By node, the control plane first.
    pub answers: Vec<(String, NodeTasks)>,
    /// The lower median of the control plane's clocks, so that one wrong clock moves no schedule forward.
    pub now: i64,
    pub epoch: u64,
    /// The revision of the settings and their versions. They are read only if a task runs before a version.
    pub sequence: u64,
    /// The revision of each application's record.
    pub records: BTreeMap<String, u64>,
    pub versions: BTreeMap<String, Vec<Version>>,
}

/// Returns `None` for a node that is silent or locked.
async fn ask(agents: &Agents, node: &Node) -> Option<NodeTasks> {
    let reply = agents.ask(node, Ask::Get(AGENT_TASKS_PATH), Some(ANSWER_LIMIT)).await.ok()?;
    if reply.status != StatusCode::OK {
        return None;
    }
    let tasks: NodeTasks = serde_json::from_slice(&reply.body).ok()?;
    (tasks.ticket.len() <= TICKET_LIMIT_BYTES).then_some(tasks)
}

impl Survey {
    /// With `only`, it asks those nodes and the control plane.
    pub async fn take(
        registry: &Arc<Registry<Tables>>,
        agents: &Agents,
        own: Ipv4Addr,
        only: Option<BTreeSet<String>>,
    ) -> Result<Self, SqlError> {
        let (nodes, workers) =
            registry.store(|registry| Ok((registry.nodes()?, registry.workers()?))).await?;
        let nodes = BTreeMap::from_iter(
            nodes.into_iter().filter(|it| it.role == Role::Agent).map(|it| (it.node_id.clone(), it)),
        );
        let is_asked =
            |id: &String| !workers.contains(id) || only.as_ref().is_none_or(|only| only.contains(id));
        let asked = nodes.iter().filter(|(id, _)| is_asked(id));
        let answers =
            join_all(asked.map(async |(id, node)| Some((id.clone(), ask(agents, node).await?)))).await;
        let mut answers = Vec::from_iter(answers.into_iter().flatten());
        answers.sort_by_key(|(id, _)| (workers.contains(id), nodes[id].wg_ip));
        // This node has the registry's epoch, whereas others may have missed a recovery.
        if nodes.iter().any(|(id, node)| node.wg_ip == own && answers.iter().all(|(other, _)| other != id)) {
            return Err(SqlError::Unavailable {
                why: "the leader's agent does not report its tasks; read that node's log".into(),
                may_be_written: false,
            });
        }
        let needs_settings = answers.iter().any(|(id, answer)| {
            answer.tasks.iter().any(|task| task.terms.before_version || workers.contains(id))
        });
        let merged = if needs_settings {
            registry.store(|it| default_if_damaged(it.merged_settings())).await?
        } else {
            Merged::default()
        };
        let document = &merged.document;
        let settings = document.lenient().0;
        for (id, answer) in &mut answers {
            let mut counts = BTreeMap::<String, usize>::new();
            answer.tasks.truncate(NODE_TASKS_MAX);
            answer.tasks.retain(|NodeTask { terms, .. }| {
                let count = counts.entry(terms.service.clone()).and_modify(|it| *it += 1).or_default();
                let is_sound = is_name(&terms.service) && is_name(&terms.task) && *count <= TASKS_MAX;
                is_sound
                    && serde_json::json!(terms).to_string().len() <= TERMS_LIMIT_BYTES
                    && may_run(&settings, &workers, id, &terms.service)
            });
        }
        let trusted = || {
            answers.iter().filter(|(id, answer)| !workers.contains(id) && answer.now > 0).map(|(_, it)| it)
        };
        let mut clocks = Vec::from_iter(trusted().map(|it| it.now));
        clocks.sort_unstable();
        Ok(Self {
            now: clocks.get(clocks.len().saturating_sub(1) / 2).copied().unwrap_or_else(crate::clock::now),
            epoch: trusted().map(|it| it.epoch).max().unwrap_or(0),
            sequence: merged.sequence,
            records: merged.records.clone(),
            versions: document.deployments().unwrap_or_default(),
            members: nodes.keys().cloned().collect(),
            nodes,
            answers,
        })
    }

    /// Adds the tasks that nodes run, the control plane's first. A node that invents names cannot fill the registry.
    pub(crate) fn add_keys(&self, keys: &mut BTreeSet<Key>) {
        let tasks = self.answers.iter().flat_map(|(_, answer)| &answer.tasks);
        for NodeTask { terms, .. } in tasks.filter(|task| task.placement == Placement::Here) {
            let of_service =
                keys.range((terms.service.clone(), String::new())..).take_while(|it| it.0 == terms.service);
            if of_service.count() < 4 * TASKS_MAX {
                keys.insert((terms.service.clone(), terms.task.clone()));
            }
        }
    }

    pub fn answer(&self, node_id: &str) -> Option<&NodeTasks> {
        self.answers.iter().find(|(id, _)| id == node_id).map(|(_, answer)| answer)
    }
}
