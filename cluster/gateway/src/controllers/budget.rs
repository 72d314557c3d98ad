//! The disruption budget. Whatever takes a node or one of its services down first takes a lease here, which is refused if a
//! Raft group would lose quorum, a key would be left with too few guardians, or no gateway or instance of a site would be left.
//!
//! The leases are one record of the registry, so they survive a change of leader. It is read before the nodes are polled
//! and replaced only if unchanged, so of two concurrent requests the second always decides knowing of the first.

mod lease;
mod member;
mod sites;
mod survey;
#[cfg(test)]
mod tests;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::gateway::OVER_BUDGET;

pub use self::voters::is_raft;
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::config::ControlPlane;
use crate::registry::prefetch::ReadSet;
use crate::registry::{Blocking as _, Node, Registry, Role, grant};
pub use lease::{Disruption, Lease};
use member::Look;
pub use survey::{GUARDIAN, Survey};

grant!(Tables: Beginning, Membership, Nodes, Records, Restored, Roles, Statements, Updates);

/// A node that is slower than this counts as down. All are asked at once.
pub const LOOK_LIMIT: Duration = Duration::from_secs(3);
// A trial that a voter announces after it has answered must not begin before the command arrives.
const _: () = assert!(
    LOOK_LIMIT.as_secs() + lease::ANSWERS_EXPIRE.as_secs() < orama_protocol::trials::TRIAL_NOTICE.as_secs()
);
/// Each attempt that fails was beaten by another request.
const TRIES: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum BudgetError {
    #[error("{OVER_BUDGET}: {0}")]
    Exceeded(String),
    #[error("{OVER_BUDGET}: other commands are taking nodes down right now; try again")]
    Busy,
    #[error(transparent)]
    Store(#[from] SqlError),
}

pub struct Budget {
    registry: Arc<Registry<Tables>>,
    is_self_hosted: bool,
    reads: Arc<ReadSet>,
}

impl Budget {
    pub fn new(registry: Arc<Registry<Tables>>, control_plane: ControlPlane) -> Self {
        Self { registry, is_self_hosted: control_plane == ControlPlane::SelfHosted, reads: Arc::default() }
    }

    /// Takes a lease, which ends by itself when the node is seen back. `force` skips the check but not the lease.
    pub async fn take(
        &self,
        agents: &Agents,
        node: &Node,
        disruption: Disruption,
        force: bool,
    ) -> Result<Lease, BudgetError> {
        if self.is_free(agents, node, &disruption).await? {
            return Ok(Lease::FREE);
        }
        for _ in 0..TRIES {
            let mut survey = self.poll(agents, force.then_some(node)).await?;
            let (of, what) = (node.clone(), disruption.clone());
            let taken = self.registry.blocking(move |registry| {
                survey.take(registry, &of, &what, force).map(|lease| (lease, survey))
            });
            let (lease, survey) = match taken.await {
                Err(BudgetError::Busy) => continue,
                taken => taken?,
            };
            if !force && let Err(refusal) = survey.confirm(agents, node, &disruption).await {
                self.release(lease).await;
                match refusal {
                    BudgetError::Busy => continue,
                    refusal => return Err(refusal),
                }
            }
            return Ok(lease);
        }
        Err(BudgetError::Busy)
    }

    /// For a node that surely stays up. Best effort: otherwise the lease expires.
    pub async fn release(&self, lease: Lease) {
        if let Err(error) = self.registry.store(move |registry| lease.release(registry)).await {
            tracing::warn!(%error, "cannot release a lease of the disruption budget");
        }
    }

    /// Sends a command under a lease, and releases it if the agent refuses.
    pub async fn send(
        &self,
        agents: &Agents,
        node: &Node,
        disruption: Disruption,
        force: bool,
        ask: Ask<'_>,
    ) -> Result<Result<Reply, AskError>, BudgetError> {
        let lease = self.take(agents, node, disruption, force).await?;
        let reply = agents.ask(node, ask, None).await;
        // After a timeout or a broken connection the node may still be going down.
        let stays_up = match &reply {
            Ok(reply) => !reply.status.is_success(),
            Err(AskError::NoAgent { .. }) => true,
            Err(AskError::Unreachable { .. } | AskError::Timeout { .. } | AskError::Answer { .. }) => false,
        };
        if stays_up {
            self.release(lease).await;
        }
        Ok(reply)
    }

    /// One poll of all members, for any number of decisions.
    pub async fn survey(&self, agents: &Agents) -> Result<Survey, SqlError> {
        self.poll(agents, None).await
    }

    async fn poll(&self, agents: &Agents, only: Option<&Node>) -> Result<Survey, SqlError> {
        let reads = Arc::clone(&self.reads);
        let mut survey =
            self.registry.store(move |registry| registry.read_together(&reads, Survey::read)).await?;
        survey.is_self_hosted = self.is_self_hosted;
        let asked = survey.nodes().filter(|node| only.is_none_or(|only| only.node_id == node.node_id));
        let looks = asked.map(|node| async move {
            let look = match node.role {
                Role::Agent => status::agent(agents, node, LOOK_LIMIT).await.map(|it| Look::Node(it.into())),
                Role::Peer => status::guardian(node.wg_ip, LOOK_LIMIT).await.map(|()| Look::Host),
            };
            (node.node_id.clone(), look.unwrap_or(Look::Unreachable))
        });
        let looks = join_all(looks).await;
        survey.see(looks, crate::clock::now());
        Ok(survey)
    }

    /// Whether only services go down that no other node depends on.
    async fn is_free(&self, agents: &Agents, node: &Node, disruption: &Disruption) -> Result<bool, SqlError> {
        if self.is_self_hosted
            && matches!(disruption, Disruption::Stop(_))
            && disruption.affects(survey::GATEWAY)
        {
            return Ok(false);
        }
        let (Disruption::Stop(Some(service)) | Disruption::Restart(service)) = disruption else {
            return Ok(matches!(disruption, Disruption::Stop(None)) && self.is_alone(node).await?);
        };
        if self.is_alone(node).await? {
            return Ok(true);
        }
        if service == survey::GUARDIAN || voters::REPLICATED.contains(&service.as_str()) {
            return Ok(false);
        }
        let status = status::agent(agents, node, LOOK_LIMIT).await;
        Ok(status.is_ok_and(|status| status.services.get(service).is_none_or(|it| it.voters.is_empty())))
    }

    async fn is_alone(&self, node: &Node) -> Result<bool, SqlError> {
        let nodes = self.registry.store(Registry::nodes).await?;
        Ok(nodes.iter().all(|other| other.role == Role::Peer || other.node_id == node.node_id))
    }
}
