//! Keeps a list of peers from undoing a move that this node has seen by a handshake.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::peers::{Endpoints, Peer};
use orama_volume::PeerState;

/// Former endpoints that are remembered of one peer.
const FORMER_MAX: usize = 8;

/// Endpoints that peers have left, by public key. A gateway's list names them until the gateway has noticed too.
#[derive(Default)]
pub(super) struct Former(BTreeMap<String, BTreeSet<String>>);

impl Former {
    /// Moves the peers that are heard elsewhere; true if there was one.
    pub fn follow(&mut self, peers: &mut [PeerState], heard: &Endpoints) -> bool {
        let mut any = false;
        for peer in peers {
            // A peer without an endpoint calls us, from wherever it is.
            let Some(recorded) = &mut peer.endpoint else { continue };
            let Some(now) = heard.moved(&peer.public_key, recorded) else { continue };
            tracing::info!(node_id = peer.node_id, "a peer has moved from {recorded} to {now}");
            let left = std::mem::replace(recorded, now.to_string());
            let former = self.0.entry(peer.public_key.clone()).or_default();
            if former.len() < FORMER_MAX {
                former.insert(left);
            }
            any = true;
        }
        any
    }

    /// Replaces endpoints in a list that are known to be out of date. Any other endpoint is news, and counts.
    pub fn correct(&mut self, listed: &mut [Peer], recorded: &[PeerState]) {
        self.0.retain(|key, former| {
            let now = recorded.iter().find(|peer| peer.public_key == *key);
            let is_stale = |peer: &&mut Peer| {
                peer.public_key == *key && peer.endpoint.as_ref().is_some_and(|named| former.contains(named))
            };
            let Some((now, stale)) = now.zip(listed.iter_mut().find(is_stale)) else { return false };
            stale.endpoint.clone_from(&now.endpoint);
            true
        });
    }
}
