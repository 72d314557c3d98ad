//! One visit to a node: read its status, correct its peers' endpoints, and send the peer list if it is out of date.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use orama_protocol::agent::Status;
use orama_protocol::peers::{Endpoints, PeerEndpoint, PeerList, REVISION_SKEW_SECONDS};
use orama_protocol::states::NodePhase;
use orama_protocol::trials::StatusWithTrials;

use super::book::Outcome;
use super::list;
use super::whereabouts::Whereabouts;
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::clients::status;
use crate::clock::now;
use crate::node::Node;

/// How long one request of a visit may take.
pub const VISIT_LIMIT: Duration = Duration::from_secs(5);

/// A revision that outbids a forged one is at least this far above the registry's, which must not reach it by chance.
const OUTBID_BY: u64 = 3600;

/// A node that reports the list's revision is sent it only if it is due to be repeated.
pub async fn visit(
    agents: &Agents,
    node: &Node,
    list: Result<PeerList, list::TooMany>,
    whereabouts: &Whereabouts,
    repeat: bool,
) -> (Outcome, Option<StatusWithTrials>) {
    let answer = match status::with_unusual_peers(agents, node, VISIT_LIMIT).await {
        Ok(answer) => answer,
        Err(why) => return (Outcome::Failed(why), None),
    };
    let status = &answer.status;
    if node.confirmed_at.is_none() {
        return (Outcome::Settled, Some(answer));
    }
    if let Some(interface) = &status.wireguard {
        redirect(agents, node, whereabouts.missing_in(interface)).await;
    }
    let outcome = match list {
        _ if is_locked(status) => Outcome::Locked,
        Ok(list) if list.revision == status.peers_revision && !repeat => Outcome::Settled,
        Ok(list) => {
            let is_forged =
                status.peers_revision > list.revision.max(now().unsigned_abs() + REVISION_SKEW_SECONDS);
            match send(agents, node, &list).await {
                Ok(reply) if reply.status == StatusCode::CONFLICT && is_forged => {
                    outbid(agents, node, &list, status.peers_revision).await
                }
                sent => outcome(sent),
            }
        }
        Err(error) => Outcome::Failed(error.to_string()),
    };
    (outcome, Some(answer))
}

/// Best effort: an older agent does not know the route, and the next visit looks again.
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

/// Older agents obey a forged revision. Only this node is sent a higher one, so that a liar affects no other.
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
        Ok(reply) if matches!(reply.status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) => {
            Outcome::UnknownRoute
        }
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
