//! `PUT /v1/agent/endpoints`: addresses for unreachable peers.
//! `POST /v1/agent/dismissal`: the owner's dismissal of another node.
//! `GET /v1/agent/cluster-secret`: for the gateway that takes over the cluster's first node.

use std::net::SocketAddr;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::custody::{Dismiss, GetClusterSecret, PeersProblem};
use orama_actors::wg::Redirect;
use orama_mesh::PublicKey;
use orama_protocol::errors::ErrorCode;
use orama_protocol::peers::{Dismissal, Endpoints, EndpointsTaken, PEERS_MAX};

use super::{NodeContext, ok, operator, refuse, reply};

/// The request needs the token like any other, but the owner's signature is what authorizes a dismissal.
pub async fn dismissal(node: web::Data<NodeContext>, machine: web::Json<Dismissal>) -> HttpResponse {
    if let Some(why) = node.common.would_lose_quorum(&machine.node_id).await {
        return refuse(ErrorCode::Conflict, why);
    }
    reply(node.registry.custody.ask(Dismiss(machine.into_inner())).await, |()| ok("dismissed"), code_of)
}

pub fn code_of(problem: &PeersProblem) -> ErrorCode {
    match problem {
        PeersProblem::NotOpen => ErrorCode::NodeLocked,
        PeersProblem::WireGuard(_) => ErrorCode::Unavailable,
        PeersProblem::Older { .. } => ErrorCode::Conflict,
        PeersProblem::NotDismissed => ErrorCode::DismissalNeeded,
        PeersProblem::List(_) | PeersProblem::Future { .. } => ErrorCode::BadRequest,
        PeersProblem::Record(_) => ErrorCode::AgentFailed,
    }
}

/// Every credential of the cluster is derived from this secret, so reading it needs the signature of the
/// owner, if there is one.
pub async fn cluster_secret(request: HttpRequest, node: web::Data<NodeContext>) -> HttpResponse {
    if let Some(refusal) = operator::refusal_of_anyone(&request, &node) {
        return refusal;
    }
    reply(node.registry.custody.ask(GetClusterSecret).await, |secret| secret, |_| ErrorCode::Unavailable)
}

/// Updates the WireGuard endpoints of known peers. Unlike a peer list, this request is accepted while the
/// volume is locked, so that nodes whose addresses changed during a power outage can find each other.
/// A locked node can check the API token only against the digest in its LUKS2 header. That is enough here,
/// because WireGuard corrects a false endpoint at the peer's next packet.
pub async fn endpoints(node: web::Data<NodeContext>, asked: web::Json<Endpoints>) -> HttpResponse {
    let asked = asked.into_inner().endpoints;
    if asked.len() > PEERS_MAX {
        return refuse(
            ErrorCode::BadRequest,
            format!("{} endpoints, but at most {PEERS_MAX} are allowed", asked.len()),
        );
    }
    let mut endpoints: Vec<(PublicKey, SocketAddr)> = Vec::with_capacity(asked.len());
    for (index, peer) in asked.iter().enumerate() {
        let (Ok(key), Ok(endpoint)) = (peer.public_key.parse(), peer.endpoint.parse()) else {
            return refuse(
                ErrorCode::BadRequest,
                format!("endpoints[{index}] is not a key and an IP address with a port"),
            );
        };
        endpoints.push((key, endpoint));
    }
    reply(
        node.registry.wg.ask(Redirect(endpoints)).await,
        |changed| EndpointsTaken { changed },
        |_| ErrorCode::Unavailable,
    )
}
