//! `PUT /v1/agent/endpoints`: addresses for unreachable peers.
//! `POST /v1/agent/dismissal`: the owner's dismissal of another node.
//! `GET /v1/agent/cluster-secret`: for the gateway that takes over the cluster's first node.

use std::net::SocketAddr;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::custody::{Dismiss, GetClusterSecret, PeersProblem};
use orama_actors::wg::Redirect;
use orama_mesh::PublicKey;
use orama_protocol::peers::{Dismissal, Endpoints, EndpointsTaken, PEERS_MAX};

use super::{Node, ok, operator, refuse, reply};

/// It needs the token too, but the owner's signature authorizes it.
pub async fn dismissal(node: web::Data<Node>, machine: web::Json<Dismissal>) -> HttpResponse {
    if let Some(why) = node.common.would_lose_quorum(&machine.node_id).await {
        return refuse(409, why);
    }
    reply(node.registry.custody.ask(Dismiss(machine.into_inner())).await, |()| ok("dismissed"), status_of)
}

pub fn status_of(problem: &PeersProblem) -> u16 {
    match problem {
        PeersProblem::NotOpen | PeersProblem::WireGuard(_) => 503,
        PeersProblem::Older { .. } => 409,
        PeersProblem::NotDismissed => 403,
        PeersProblem::List(_) | PeersProblem::Future { .. } => 400,
        PeersProblem::Record(_) => 500,
    }
}

/// Every credential of the cluster is derived from it, so it needs the signature of the owner, if there is one.
pub async fn cluster_secret(request: HttpRequest, node: web::Data<Node>) -> HttpResponse {
    if let Some(refusal) = operator::refusal_of_anyone(&request, &node) {
        return refusal;
    }
    reply(node.registry.custody.ask(GetClusterSecret).await, |secret| secret, |_| 503)
}

/// Also while the volume is locked, when a list would be refused: nodes whose addresses changed in a power loss find each
/// other by this. The digest in the header is enough for it, because a lie ends with the next packet of the peer.
pub async fn endpoints(node: web::Data<Node>, asked: web::Json<Endpoints>) -> HttpResponse {
    let asked = asked.into_inner().endpoints;
    if asked.len() > PEERS_MAX {
        return refuse(400, format!("{} endpoints, but at most {PEERS_MAX} are allowed", asked.len()));
    }
    let mut endpoints: Vec<(PublicKey, SocketAddr)> = Vec::with_capacity(asked.len());
    for (index, peer) in asked.iter().enumerate() {
        let (Ok(key), Ok(endpoint)) = (peer.public_key.parse(), peer.endpoint.parse()) else {
            return refuse(400, format!("endpoints[{index}] is not a key and an IP address with a port"));
        };
        endpoints.push((key, endpoint));
    }
    reply(node.registry.wg.ask(Redirect(endpoints)).await, |changed| EndpointsTaken { changed }, |_| 503)
}
