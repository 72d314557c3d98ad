//! When each node last answered. The times are kept in memory and saved as one row, so that the next leader knows them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::{Blocking as _, Has, Node, Registry, grant, subject};

grant!(Tables: Cluster, Nodes);

/// Every write goes through Raft, so there is one per interval for all nodes together.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

pub struct LastSeen {
    registry: Arc<Registry<Tables>>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    times: BTreeMap<String, i64>,
    saved: Option<Instant>,
}

impl LastSeen {
    pub fn new(registry: Arc<Registry<Tables>>) -> Self {
        Self { registry, memory: Mutex::default() }
    }

    pub fn record(&self, node_id: &str) {
        self.memory().times.insert(node_id.to_owned(), now());
    }

    /// Seconds since the epoch, for those of `nodes` that were seen. Blocks.
    pub fn of(
        &self,
        registry: &Registry<impl Has<subject::Cluster>>,
        nodes: &[Node],
    ) -> Result<BTreeMap<String, i64>, SqlError> {
        let saved = registry.last_seen()?;
        let memory = self.memory();
        let latest = |node: &Node| {
            let seen = *memory.times.get(&node.node_id).max(saved.get(&node.node_id))?;
            // An earlier time belongs to a former node with the same id.
            (seen >= node.confirmed_at?).then(|| (node.node_id.clone(), seen))
        };
        Ok(nodes.iter().filter_map(latest).collect())
    }

    pub async fn save_if_due(self: &Arc<Self>) {
        if self.memory().saved.is_some_and(|at| orama_runtime::elapsed(at) < SAVE_INTERVAL) {
            return;
        }
        self.memory().saved = Some(orama_runtime::now());
        let saved = self
            .store(|this| this.registry.set_last_seen(&this.of(&this.registry, &this.registry.nodes()?)?));
        if let Err(error) = saved.await {
            tracing::warn!(%error, "cannot save when nodes were last seen");
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
