//! Keeps an outdated peer list from undoing an endpoint change that a handshake has confirmed.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::peers::{Endpoints, Peer};
use orama_volume::PeerState;

/// The most former endpoints that are remembered for one peer.
const FORMER_MAX: usize = 8;

/// The endpoints that peers have left, by public key. The gateway's lists keep naming them until the gateway
/// has noticed the move too.
#[derive(Default)]
pub(super) struct Former(BTreeMap<String, BTreeSet<String>>);

impl Former {
    /// Updates the endpoints of peers that are heard at a new address. Returns whether any has moved.
    pub fn follow(&mut self, peers: &mut [PeerState], heard: &Endpoints) -> bool {
        let mut any = false;
        for peer in peers {
            // A peer without an endpoint always starts the handshake itself, so no address is recorded for
            // it.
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

    /// Replaces a list's endpoints that are known to be outdated. Any other endpoint is taken as new and
    /// kept.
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
