//! `PUT /v1/agent/peers`: the cluster as the gateway knows it, whole or as a delta.
//! The last accepted list stays in memory only to shorten requests and replies. Every list is still validated
//! in full.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use actix_web::{HttpResponse, web};
use orama_actors::custody::SetPeers;
use orama_protocol::agent::WireguardPeerStatus;
use orama_protocol::delta::{Delta, digest};
use orama_protocol::errors::ErrorCode;
use orama_protocol::peers::{PeerList, is_heard, moved};
use serde_json::json;

use super::{NodeContext, peers, refuse, reply};

#[derive(Default)]
pub struct LastList(Mutex<Arc<Accepted>>);

#[derive(Default)]
struct Accepted {
    text: String,
    digest: String,
    /// By WireGuard key.
    endpoints: BTreeMap<String, Option<String>>,
}

impl Accepted {
    fn of(list: &PeerList) -> Self {
        let text = serde_json::to_string(list).unwrap_or_default();
        let endpoints = list.peers.iter().map(|peer| (peer.public_key.clone(), peer.endpoint.clone()));
        Self { digest: digest(&text), text, endpoints: endpoints.collect() }
    }

    fn is_as_listed(&self, peer: &WireguardPeerStatus) -> bool {
        let parse = |endpoint: &Option<String>| endpoint.as_ref()?.parse().ok();
        let endpoints = self.endpoints.get(&peer.public_key).and_then(parse).zip(parse(&peer.endpoint));
        is_heard(peer) && endpoints.is_some_and(|(listed, heard)| moved(listed, heard).is_none())
    }
}

impl LastList {
    fn get(&self) -> Arc<Accepted> {
        Arc::clone(&self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Removes the peers that had a recent handshake at the endpoint in the caller's list, as the caller
    /// knows those. If the last list is not the one with `digest`, all peers are kept.
    pub fn retain_unusual(&self, digest: &str, peers: &mut Vec<WireguardPeerStatus>) {
        let last = self.get();
        peers.retain(|peer| last.digest != digest || !last.is_as_listed(peer));
    }
}

pub async fn whole(
    node: web::Data<NodeContext>,
    last: web::Data<LastList>,
    list: web::Json<PeerList>,
) -> HttpResponse {
    let accepted = Accepted::of(&list);
    let body = |revision| {
        let body = json!({ "status": "accepted", "revision": revision, "digest": accepted.digest });
        *last.0.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(accepted);
        body
    };
    reply(node.registry.custody.ask(SetPeers(list.into_inner())).await, body, peers::code_of)
}

pub async fn delta(
    node: web::Data<NodeContext>,
    last: web::Data<LastList>,
    delta: web::Json<Delta>,
) -> HttpResponse {
    match delta.apply(&last.get().text).and_then(|text| serde_json::from_str(&text).ok()) {
        Some(list) => whole(node, last, web::Json(list)).await,
        None => refuse(
            ErrorCode::BadRequest,
            "cannot apply the delta: this node's last list is another; send the whole list",
        ),
    }
}

#[cfg(test)]
#[path = "list_tests.rs"]
mod tests;
