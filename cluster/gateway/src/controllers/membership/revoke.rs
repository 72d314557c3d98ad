//! The nodes' part of a revocation: each is sent its list at once, and its status must then show that the peer is gone.

use std::sync::Arc;

use actix_web::web::Bytes;
use futures_util::{StreamExt as _, stream};
use orama_protocol::agent::Status;
use orama_protocol::gateway::LeaveWait;
use orama_protocol::peers::{DISMISSAL_PATH, PeerList};

use super::book::Outcome;
use super::visit::{self, VISIT_LIMIT};
use super::{AT_ONCE, ListError, Membership};
use crate::clients::agents::{Agents, Ask, AskError};
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::node::Node;
use crate::registry::Blocking as _;

/// The nodes that may still have a revoked peer, each with the reason.
#[derive(Default)]
pub struct Remaining {
    pub unreachable: Vec<LeaveWait>,
    pub refusing: Vec<LeaveWait>,
}

enum Problem {
    Unreachable(String),
    Refusing(String),
}

impl Membership {
    /// A machine that nodes report under this id, and that the registry does not know.
    pub async fn unknown_peer(&self, node_id: &str) -> Option<Node> {
        self.unknown.lock().await.find(node_id)
    }

    /// Lets a revocation of a machine that has no row be continued like that of a node that has left.
    pub async fn record_former(self: &Arc<Self>, node: &Node) -> Result<(), SqlError> {
        let node = node.clone();
        self.store(move |this| this.registry.add_former(&node)).await
    }

    /// Has every node drop this machine, which the registry has as revoked.
    pub async fn drop_everywhere(
        self: &Arc<Self>,
        agents: &Agents,
        revoked: &Node,
    ) -> Result<Remaining, ListError> {
        let mut remaining = Remaining::default();
        let Some(mesh) = self.mesh.clone() else { return Ok(remaining) };
        let cluster = self.store(Self::cluster).await?;
        let is_held = self.store(|this| this.registry.restored()).await?.is_some();
        let own = self.blocking(move |_| Ok::<_, ListError>(mesh.show()?)).await?;
        let everybody = self.everybody(&own, &cluster)?;
        let mut lists = Vec::new();
        for node in cluster.agents().filter(|node| node.confirmed_at.is_some()) {
            lists.push((node, cluster.list_for(&node.node_id, &everybody)?));
        }
        let mut answers = stream::iter(lists)
            .map(|(node, list)| async move {
                if !is_held {
                    visit::prepare(&self.registry, agents, node, &self.visits).await;
                }
                (node, drop_at(agents, node, list, revoked, is_held).await)
            })
            .buffered(AT_ONCE);
        while let Some((node, dropped)) = answers.next().await {
            let (nodes, why) = match dropped {
                Ok(()) => continue,
                Err(Problem::Unreachable(why)) => (&mut remaining.unreachable, why),
                Err(Problem::Refusing(why)) => (&mut remaining.refusing, why),
            };
            nodes.push(LeaveWait { node_id: node.node_id.clone(), why });
        }
        Ok(remaining)
    }
}

/// While lists are held after a restore, the node gets only the dismissal.
async fn drop_at(
    agents: &Agents,
    node: &Node,
    list: PeerList,
    revoked: &Node,
    is_held: bool,
) -> Result<(), Problem> {
    let mut outcome = if is_held {
        let dismissal = list.dismissals.iter().find(|it| it.public_key == revoked.public_key);
        if let Some(body) = dismissal.and_then(|it| serde_json::to_vec(it).ok()) {
            // The status shows the effect.
            let _ = agents.ask(node, Ask::Post(DISMISSAL_PATH, Bytes::from(body)), Some(VISIT_LIMIT)).await;
        }
        Outcome::Failed("peer lists are held after a restore; run `orama cluster resume`".into())
    } else {
        match visit::send(agents, node, &list).await {
            Err(error @ (AskError::Unreachable { .. } | AskError::Timeout { .. })) => {
                return Err(Problem::Unreachable(error.to_string()));
            }
            sent => visit::outcome(sent),
        }
    };
    let failed = if is_held { Problem::Unreachable } else { Problem::Refusing };
    let mut status = status::with_peers(agents, node, VISIT_LIMIT).await.map_err(failed)?;
    // Also another key at its address: a node may have met a second machine under that id.
    let address = format!("{}/32", revoked.wg_ip);
    let is_kept = |status: &Status, outcome: &Outcome| match &status.wireguard {
        Some(interface) => interface.peers.iter().any(|peer| {
            let is_listed = list.peers.iter().any(|it| it.public_key == peer.public_key);
            !is_listed && (peer.public_key == revoked.public_key || peer.allowed_ips.contains(&address))
        }),
        None => *outcome != Outcome::Told && !status.is_locked(),
    };
    if is_kept(&status, &outcome) && !is_held && status.peers_revision >= list.revision {
        outcome = visit::outbid(agents, node, &list, status.peers_revision).await;
        status = status::with_peers(agents, node, VISIT_LIMIT).await.map_err(failed)?;
    }
    if !is_kept(&status, &outcome) {
        return Ok(());
    }
    Err(Problem::Refusing(match outcome {
        _ if status.is_locked() => "it is locked; unlock it".into(),
        Outcome::Failed(why) => why,
        Outcome::Told | Outcome::Settled | Outcome::Locked => {
            "it accepted the list and still reports the peer; read its log, or revoke it too".into()
        }
    }))
}
