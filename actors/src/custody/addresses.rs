//! Follows peers to new public addresses. A peer that is heard from another address is recorded there, so that it is
//! found after a power cut. For peers that are not heard, the node asks those that are: this works while all are
//! locked, so any nodes that are connected at all become fully connected.
//! What others say only redirects WireGuard; the header changes only after a handshake.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use futures_util::future::join_all;
use orama_mesh::PublicKey;
use orama_protocol::agent::WireguardStatus;
use orama_protocol::peers::{Endpoints, Peer, is_heard};
use orama_protocol::routes::HEARD;
use orama_volume::PeerState;
use tokio::sync::Mutex;

use super::{Record, presence};
use crate::describe;
use crate::peers::request;
use crate::supervise::Link;
use crate::wg::{GetRemoved, GetWireguard, Redirect, UndoRedirects, WgActor};

/// Peers that are asked in one round. They take turns, so a liar is soon contradicted.
const ASKED: usize = 3;
/// Every so many rounds the hints are undone, or a liar that alone is heard would keep two nodes apart for good.
const UNDO_EVERY: usize = 5;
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

/// Takes the turn of the lists: while one is on its way to WireGuard, its new endpoints would look like old ones.
pub(super) async fn record_moves(wg: &Link<WgActor>, record: &Record, peers_turn: &Mutex<bool>) {
    let Some(_turn) = peers_turn.try_lock().ok().filter(|behind| !**behind) else { return };
    let Ok(Ok(own)) = wg.ask(GetWireguard).await else { return };
    if let Err(problem) = record.write_endpoints(Endpoints::heard_by(&own)).await {
        tracing::error!("cannot record the new address of a peer: {}", describe(&problem));
    }
}

/// Asks some of the peers that are heard where they hear the others, and calls those there.
pub(super) async fn ask_around(wg: &Link<WgActor>, guardian_port: u16, round: usize) {
    if round.is_multiple_of(UNDO_EVERY) {
        // The next time tries again.
        return drop(wg.ask(UndoRedirects).await);
    }
    let Ok(Ok(own)) = wg.ask(GetWireguard).await else { return };
    if own.peers.iter().all(|peer| is_heard(peer) || peer.endpoint.is_none()) {
        return;
    }
    let Ok(removed) = wg.ask(GetRemoved).await else { return };
    let heard = &presence::heard(&own) - &removed;
    let asked = heard.iter().cycle().skip(round % heard.len().max(1)).take(ASKED.min(heard.len()));
    let answers = join_all(asked.map(|peer| request(*peer, HEARD).on_port(guardian_port).send())).await;
    let found = elsewhere(&own, &Vec::from_iter(answers.into_iter().flatten().flatten()));
    if !found.is_empty() {
        tracing::info!("other nodes hear {} unreachable peers at new addresses", found.len());
        // The next round tries again.
        let _ = wg.ask(Redirect(found)).await;
    }
}

fn elsewhere(own: &WireguardStatus, answers: &[Endpoints]) -> Vec<(PublicKey, SocketAddr)> {
    let silent = own.peers.iter().filter(|peer| !is_heard(peer));
    let found = silent.filter_map(|peer| {
        let tried = peer.endpoint.as_deref()?;
        let endpoint = answers.iter().find_map(|heard| heard.moved(&peer.public_key, tried))?;
        Some((peer.public_key.parse().ok()?, endpoint))
    });
    found.collect()
}
