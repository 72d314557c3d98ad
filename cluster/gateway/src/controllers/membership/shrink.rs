//! Returns keys to the owner's wallet when too few guardians stay. Each node decides that for itself, once it has
//! verified the copy of its recovery file; the gateway only delivers the copies.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_keyshare::lifecycle::SPARE_GUARDIANS;
use orama_protocol::keys::{AGENT_RECOVERY_COPY_PATH, RecoveryCopy};
use orama_protocol::states::Keeper;

use super::Membership;
use super::cluster::Cluster;
use super::seen::Seen;
use super::visit::VISIT_LIMIT;
use crate::authority::Authority;
use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::SqlError;
use crate::registry::{Blocking as _, Node, Registry};

/// The timeout of [`prove`]. It is long because the node runs cryptsetup, and may write its header.
const PROOF_LIMIT: Duration = VISIT_LIMIT.saturating_mul(2);

/// Why a node cannot return its key to the wallet. Each text follows the node's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unproven {
    #[error("has no copy of its recovery file in the cluster")]
    NoCopy,
    #[error("says that this recovery file is not its current one")]
    Refused,
    #[error("is locked or unreachable")]
    Down,
}

impl Unproven {
    fn next_step(self, node_id: &str) -> String {
        match self {
            Self::NoCopy | Self::Refused => {
                "run `orama node export-recovery` on the machine that has its file".into()
            }
            Self::Down => {
                format!("bring it back; if it is permanently lost, run `orama node leave {node_id} --force`")
            }
        }
    }
}

/// Has the node verify the copy of its recovery file.
pub async fn prove(agents: &Agents, node: &Node, copy: &RecoveryCopy) -> Result<(), Unproven> {
    let ask = Ask::Post(AGENT_RECOVERY_COPY_PATH, serde_json::json!(copy).to_string().into());
    match agents.ask(node, ask, Some(PROOF_LIMIT)).await.map(|reply| reply.status) {
        Ok(StatusCode::OK) => Ok(()),
        Ok(StatusCode::CONFLICT) => Err(Unproven::Refused),
        Ok(_) | Err(_) => Err(Unproven::Down),
    }
}

/// The nodes whose keys are split, and would have no guardian to spare once `leaver` has left too.
pub(super) fn returning<'a>(cluster: &'a Cluster, leaver: Option<&Node>) -> Vec<&'a Node> {
    if !matches!(cluster.authority, Authority::Owner { .. }) {
        return Vec::new();
    }
    let is_other = |node: &&Node| leaver.is_none_or(|leaver| leaver.node_id != node.node_id);
    let stays = |node: &&Node| node.keeps_shares() && !cluster.leaving.contains_key(&node.node_id);
    let staying = Vec::from_iter(cluster.nodes.iter().filter(is_other).filter(stays));
    let is_short =
        |node: &&Node| staying.iter().filter(|other| other.node_id != node.node_id).count() < SPARE_GUARDIANS;
    let is_split = |node: &&Node| {
        cluster.last.get(&node.node_id).is_some_and(|(_, key)| key.keeper == Keeper::Guardians)
    };
    cluster.agents().filter(is_other).filter(is_split).filter(is_short).collect()
}

impl Membership {
    /// Delivers the copies, and returns the nodes that have not accepted theirs.
    async fn prove_all<'a>(
        &self,
        agents: &Agents,
        nodes: Vec<&'a Node>,
    ) -> Result<Vec<(&'a Node, Unproven)>, SqlError> {
        if nodes.is_empty() {
            return Ok(Vec::new());
        }
        let copies = &self.registry.store(Registry::recovery_copies).await?;
        let failures = nodes.into_iter().map(|node| async move {
            match copies.get(&node.public_key) {
                Some(copy) => prove(agents, node, copy).await.err().map(|why| (node, why)),
                None => Some((node, Unproven::NoCopy)),
            }
        });
        Ok(join_all(failures).await.into_iter().flatten().collect())
    }

    /// Prepares the other nodes for an orderly leave. Returns why it must not begin, with the next step.
    pub(crate) async fn prepare_shrink(
        self: &Arc<Self>,
        agents: &Agents,
        leaver: &Node,
    ) -> Result<Option<String>, SqlError> {
        let cluster = self.store(Self::cluster).await?;
        let failures = self.prove_all(agents, returning(&cluster, Some(leaver))).await?;
        Ok(failures.first().map(|(Node { node_id, .. }, why)| {
            let next = why.next_step(node_id);
            format!("the other nodes' keys must return to the owner's wallet, but {node_id} {why}; {next}")
        }))
    }

    /// Delivers the copies to visited nodes whose keys should return to the wallet. This covers forced
    /// removals, and nodes that have rebooted since a leave began.
    pub(super) async fn return_keys(
        &self,
        agents: &Agents,
        cluster: &Cluster,
        visited: &[String],
    ) -> Result<(), SqlError> {
        let mut nodes = returning(cluster, None);
        nodes.retain(|node| {
            visited.contains(&node.node_id)
                && matches!(self.visits.all().get(&node.node_id), Some(Seen::Shown { custody: Some(_), .. }))
        });
        for (node, why) in self.prove_all(agents, nodes).await? {
            tracing::warn!(node_id = node.node_id, "cannot return a key to the wallet: the node {why}");
        }
        Ok(())
    }
}
