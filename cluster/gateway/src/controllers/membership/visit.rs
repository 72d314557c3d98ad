//! One visit to a node: read its status, correct its peers' endpoints, and send the peer list if it is out of date.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use orama_config::settings::Document;
use orama_protocol::agent::Status;
use orama_protocol::peers::{Endpoints, PeerEndpoint, PeerList, REVISION_SKEW_SECONDS};
use orama_protocol::roles::Roles;
use orama_protocol::statement::{AGENT_STATEMENT_PATH, Body as _};
use orama_protocol::states::NodePhase;

use super::Tables;
use super::book::Outcome;
use super::list;
use super::seen::{Seen, Visits};
use super::whereabouts::Whereabouts;
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::clients::sql::default_if_damaged;
use crate::clients::status;
use crate::clock::now;
use crate::controllers::statements::call;
use crate::node::Node;
use crate::registry::{Blocking as _, Registry};

/// How long one request of a visit may take.
pub const VISIT_LIMIT: Duration = Duration::from_secs(5);
/// How long the settings may delay a list that shuts out a removed node.
const PREPARE_LIMIT: Duration = Duration::from_secs(2);

/// A revision that outbids a forged one is at least this far above the registry's, which must not reach it by chance.
const OUTBID_BY: u64 = 3600;

/// A node that reports the list's revision is sent it only if it is due to be repeated.
pub async fn visit(
    registry: &Arc<Registry<Tables>>,
    agents: &Agents,
    node: &Node,
    list: Result<PeerList, list::TooMany>,
    whereabouts: &Whereabouts,
    repeat: bool,
) -> (Outcome, Option<Status>) {
    let status = match status::with_unusual_peers(agents, node, VISIT_LIMIT).await {
        Ok(status) => status,
        Err(why) => return (Outcome::Failed(why), None),
    };
    if node.confirmed_at.is_none() {
        return (Outcome::Settled, Some(status));
    }
    if let Some(interface) = &status.wireguard {
        redirect(agents, node, whereabouts.missing_in(interface)).await;
    }
    let outcome = match list {
        _ if is_locked(&status) => Outcome::Locked,
        Ok(list) if list.revision == status.peers_revision && !repeat => Outcome::Settled,
        Ok(list) => {
            if status.peers_revision == 0
                && let Err(why) = send_statements(registry, agents, node).await
            {
                return (Outcome::Failed(format!("cannot send the settings: {why}")), Some(status));
            }
            tell_or_outbid(agents, node, &list, status.peers_revision).await
        }
        Err(error) => Outcome::Failed(error.to_string()),
    };
    (outcome, Some(status))
}

/// Prepares a node for a list that a command sends between visits, which may be its first. A failure does not hold
/// back that list, since it shuts out a removed node.
pub(super) async fn prepare(registry: &Arc<Registry<Tables>>, agents: &Agents, node: &Node, visits: &Visits) {
    if matches!(visits.of(&node.node_id), Some(Seen::Shown { revision: 1.., .. })) {
        return;
    }
    let sent = tokio::time::timeout(PREPARE_LIMIT, send_statements(registry, agents, node)).await;
    if let Err(why) = sent.unwrap_or_else(|_| Err("the node is too slow".into())) {
        tracing::debug!(node_id = node.node_id, %why, "cannot send the settings before the peer list");
    }
}

/// A new control-plane node starts its services with its first list, so it must know by then which of them run
/// elsewhere, and which nodes to ask for their homes. A worker starts none without the settings. A refusal does not hold
/// back the list, since the node would then never join.
async fn send_statements(
    registry: &Arc<Registry<Tables>>,
    agents: &Agents,
    node: &Node,
) -> Result<(), String> {
    let node_id = node.node_id.clone();
    let read = move |registry: &Registry<Tables>| {
        let mut statements = Vec::new();
        // The changes of owner go first, since the node verifies the roles and settings with the current owner's key.
        for kind in [orama_wallet::owner::KIND, Roles::KIND, Document::KIND] {
            statements.extend(default_if_damaged(registry.statement(kind))?);
        }
        statements.extend(default_if_damaged(registry.application_records())?.into_values());
        let is_worker = !statements.is_empty() && default_if_damaged(registry.workers())?.contains(&node_id);
        Ok(if is_worker { Vec::new() } else { statements })
    };
    for statement in registry.store(read).await.map_err(|error| error.to_string())? {
        match call::post(agents, node, AGENT_STATEMENT_PATH, &statement).await {
            Err(why) if why.is_absent() => return Err(why.to_string()),
            Err(why) => tracing::debug!(node_id = node.node_id, %why, "a new node refused a statement"),
            Ok(()) => {}
        }
    }
    Ok(())
}

/// Best effort: the next visit looks again.
async fn redirect(agents: &Agents, node: &Node, endpoints: Vec<PeerEndpoint>) {
    if endpoints.is_empty() {
        return;
    }
    tracing::info!(
        node_id = node.node_id,
        count = endpoints.len(),
        "sending a node the endpoints of peers that it cannot reach"
    );
    if let Ok(body) = serde_json::to_vec(&Endpoints { endpoints }) {
        let ask = Ask::Put("/v1/agent/endpoints", Bytes::from(body));
        if let Err(error) = agents.ask(node, ask, Some(VISIT_LIMIT)).await {
            tracing::debug!(node_id = node.node_id, %error, "cannot send the endpoints");
        }
    }
}

pub async fn tell(agents: &Agents, node: &Node, list: &PeerList) -> Outcome {
    outcome(send(agents, node, list).await)
}

/// `known` is the revision that the node reports. A node whose clock is ahead can believe one that lies in this
/// gateway's future, and then refuses every real list.
async fn tell_or_outbid(agents: &Agents, node: &Node, list: &PeerList, known: u64) -> Outcome {
    let is_forged = known > list.revision.max(now().unsigned_abs() + REVISION_SKEW_SECONDS);
    match send(agents, node, list).await {
        Ok(reply) if reply.status == StatusCode::CONFLICT && is_forged => {
            outbid(agents, node, list, known).await
        }
        sent => outcome(sent),
    }
}

/// A forged revision near a node's own time makes it refuse or skip the list. Only this node is sent a higher one, so
/// that a liar affects no other.
pub async fn outbid(agents: &Agents, node: &Node, list: &PeerList, forged: u64) -> Outcome {
    let Some(above) = forged.checked_add(1) else {
        return Outcome::Failed("it reports an impossible peer list revision; revoke it".into());
    };
    tell(agents, node, &PeerList { revision: above.max(list.revision + OUTBID_BY), ..list.clone() }).await
}

pub async fn send(agents: &Agents, node: &Node, list: &PeerList) -> Result<Reply, AskError> {
    agents.send_list(node, list, VISIT_LIMIT).await
}

pub fn outcome(sent: Result<Reply, AskError>) -> Outcome {
    match sent {
        Ok(reply) if reply.status.is_success() => Outcome::Told,
        Ok(reply) => {
            let reason: String = String::from_utf8_lossy(&reply.body).chars().take(200).collect();
            Outcome::Failed(format!("the list was refused with {}: {reason:?}", reply.status))
        }
        Err(error) => Outcome::Failed(error.to_string()),
    }
}

/// It takes no list before its volume is open.
fn is_locked(status: &Status) -> bool {
    status.phase.is_locked() || status.phase == NodePhase::Mounting
}
