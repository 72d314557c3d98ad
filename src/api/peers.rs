//! `PUT /v1/agent/peers`: the cluster as the gateway knows it. `PUT /v1/agent/endpoints`: where its silent peers may be.
//! `POST /v1/agent/dismissal`: the owner says himself that another machine is gone.
//! `GET /v1/agent/cluster-secret`: for the gateway that takes over the cluster's first node.

use std::net::SocketAddr;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::custody::{Dismiss, GetClusterSecret, PeersProblem, SetPeers};
use orama_actors::describe;
use orama_actors::wg::Redirect;
use orama_mesh::PublicKey;
use orama_protocol::agent::CommandResponse;
use orama_protocol::peers::{Dismissal, Endpoints, EndpointsTaken, PEERS_MAX, PeerList, PeersAccepted};

use super::{Node, bad_json, operator, refuse, unavailable};

/// Largest list, bytes: 250 invited peers and as many dismissals take a third of it, and more under several wallets.
const LIST_LIMIT_BYTES: usize = orama_protocol::BODY_LIMIT_BYTES;

/// How the list's body is read.
pub fn body() -> web::JsonConfig {
    web::JsonConfig::default().limit(LIST_LIMIT_BYTES).content_type_required(false).error_handler(bad_json)
}

pub async fn peers(node: web::Data<Node>, list: web::Json<PeerList>) -> HttpResponse {
    match node.registry.custody.ask(SetPeers(list.into_inner())).await {
        Ok(Ok(revision)) => HttpResponse::Ok().json(PeersAccepted { status: "accepted".into(), revision }),
        Ok(Err(problem)) => refused(&problem),
        Err(error) => unavailable(error),
    }
}

/// Also the token is asked for, but what counts is the owner's signature.
pub async fn dismissal(node: web::Data<Node>, machine: web::Json<Dismissal>) -> HttpResponse {
    if let Some(why) = node.common.would_lose_quorum(&machine.node_id).await {
        return refuse(409, why);
    }
    match node.registry.custody.ask(Dismiss(machine.into_inner())).await {
        Ok(Ok(())) => HttpResponse::Ok().json(CommandResponse { status: "dismissed".into() }),
        Ok(Err(problem)) => refused(&problem),
        Err(error) => unavailable(error),
    }
}

fn refused(problem: &PeersProblem) -> HttpResponse {
    let status = match problem {
        PeersProblem::NotOpen | PeersProblem::WireGuard(_) => 503,
        PeersProblem::Older { .. } => 409,
        PeersProblem::NotDismissed => 403,
        PeersProblem::List(_) | PeersProblem::Future { .. } => 400,
        PeersProblem::Record(_) => 500,
    };
    refuse(status, describe(problem))
}

/// Every credential of the cluster is derived from it, so it needs the signature of the owner, if there is one.
pub async fn cluster_secret(request: HttpRequest, node: web::Data<Node>) -> HttpResponse {
    if let Some(refusal) = operator::refusal_of_anyone(&request, &node) {
        return refusal;
    }
    match node.registry.custody.ask(GetClusterSecret).await {
        Ok(Ok(secret)) => HttpResponse::Ok().json(secret),
        Ok(Err(problem)) => refuse(503, describe(&problem)),
        Err(error) => unavailable(error),
    }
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
        match (peer.public_key.parse(), peer.endpoint.parse()) {
            (Ok(key), Ok(endpoint)) => endpoints.push((key, endpoint)),
            _ => {
                return refuse(400, format!("endpoints[{index}] is not a key and an IP address with a port"));
            }
        }
    }
    match node.registry.wg.ask(Redirect(endpoints)).await {
        Ok(Ok(changed)) => HttpResponse::Ok().json(EndpointsTaken { changed }),
        Ok(Err(error)) => refuse(503, describe(&error)),
        Err(error) => unavailable(error),
    }
}
