//! Downloads the pieces of a release from every source that has some, preferring peers to the update server.
//! Each piece is verified against its hash before it is stored. A peer that stalls or sends bad data is
//! excluded, and the update status names it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt};
use orama_protocol::update::{Progress, Source as Tally};
use orama_release::Hash;
use tokio::sync::Semaphore;

use super::source::Pieces;
use super::store::Store;

/// Concurrent downloads from peers, and from servers if there are no peers. Each uses 1 MiB of memory.
const PARALLEL: usize = 4;
/// Concurrent downloads from servers if there are peers. The peers download other pieces from the server at
/// the same time, and this node gets those from them.
const PARALLEL_BESIDE_NODES: usize = 1;
/// How many pieces are pending at a time. It is large so that pieces which only a server has do not block the
/// rest.
const PENDING_PIECES_MAX: usize = 64;
/// How often the peers' lists of pieces are refreshed.
const REFRESH_LISTS_EVERY: Duration = Duration::from_secs(2);
/// The pause before retrying a piece that no source delivered.
const ASK_AGAIN: Duration = Duration::from_secs(3);
/// How many listed pieces a peer may fail to serve before it is excluded. A power cut can damage one or two.
const MISSING_PIECES_MAX: usize = 2;
/// The download fails after this long without a new piece. The pieces fetched so far are kept.
const STALLED: Duration = Duration::from_secs(300);

/// The hash of a piece, and its size in bytes.
pub type Wanted = (Hash, u64);

pub struct Swarm<'a> {
    client: &'a awc::Client,
    store: &'a Store,
    nodes: Vec<Pieces>,
    servers: Vec<Pieces>,
    progress: &'a RefCell<Progress>,
    /// These two semaphores limit the concurrent downloads from peers and from servers.
    from_nodes: Semaphore,
    from_servers: Semaphore,
    /// A hash of this node's name, which gives each node its own download order.
    own: u64,
    known: RefCell<Known>,
}

struct Known {
    /// When the peers' lists of pieces in `held` were last refreshed.
    looked: Option<Instant>,
    held: BTreeMap<String, BTreeSet<Hash>>,
    /// For each peer, the pieces that it lists but did not serve.
    not_given: BTreeMap<String, BTreeSet<Hash>>,
    advanced: Instant,
    problem: String,
}

impl<'a> Swarm<'a> {
    pub fn new(
        client: &'a awc::Client,
        store: &'a Store,
        sources: Vec<Pieces>,
        progress: &'a RefCell<Progress>,
        own_name: &str,
    ) -> Self {
        let (nodes, servers): (Vec<_>, _) = sources.into_iter().partition(|source| source.is_node);
        let from_servers = if nodes.is_empty() { PARALLEL } else { PARALLEL_BESIDE_NODES };
        let known = Known {
            looked: None,
            held: BTreeMap::new(),
            not_given: BTreeMap::new(),
            advanced: orama_runtime::now(),
            problem: "no source has the piece".into(),
        };
        Self {
            client,
            store,
            nodes,
            servers,
            progress,
            from_nodes: Semaphore::new(PARALLEL),
            from_servers: Semaphore::new(from_servers),
            own: number(own_name),
            known: RefCell::new(known),
        }
    }

    /// Fetches what the store does not have yet.
    pub async fn fetch(&self, mut wanted: Vec<Wanted>) -> Result<(), String> {
        wanted.retain(|(hash, bytes)| !self.store.has(hash, *bytes));
        // Rendezvous hashing divides the pieces among nodes that start together, without any messages. Each
        // node first downloads the pieces for which its hash is the lowest. Once all have done so, every
        // piece is available from a peer.
        let others: Vec<u64> = self.nodes.iter().map(|node| number(&node.from)).collect();
        wanted.sort_by_cached_key(|(hash, _)| {
            let own = mixed(hash, self.own);
            (others.iter().filter(|other| mixed(hash, **other) < own).count(), own)
        });
        // Load the peers' lists first, or pieces that they already have would be fetched from servers.
        self.refresh_piece_lists().await;
        let fetches = wanted.into_iter().map(|piece| self.piece(piece));
        let mut fetched = stream::iter(fetches).buffer_unordered(PENDING_PIECES_MAX);
        while let Some(outcome) = fetched.next().await {
            outcome?;
        }
        Ok(())
    }

    /// Returns whether every piece is in the local store or listed by a peer.
    pub async fn are_at_hand(&self, pieces: impl IntoIterator<Item = Wanted>) -> bool {
        self.refresh_piece_lists().await;
        pieces
            .into_iter()
            .all(|(hash, bytes)| self.store.has(&hash, bytes) || !self.who_has(&hash).is_empty())
    }

    async fn piece(&self, piece: Wanted) -> Result<(), String> {
        loop {
            self.refresh_piece_lists().await;
            let nodes = self.who_has(&piece.0);
            if !nodes.is_empty() {
                let _turn = self.from_nodes.acquire().await;
                if self.fetch_from(nodes, piece).await? {
                    return Ok(());
                }
            }
            // While this piece waits for a server permit, a peer may get it, so the lists are refreshed.
            let mut turn = pin!(self.from_servers.acquire());
            let turn = loop {
                match tokio::time::timeout(REFRESH_LISTS_EVERY, turn.as_mut()).await {
                    Ok(turn) => break Some(turn),
                    Err(_) => self.refresh_piece_lists().await,
                }
                self.has_stalled()?;
                if !self.who_has(&piece.0).is_empty() {
                    break None;
                }
            };
            if turn.is_some() && self.who_has(&piece.0).is_empty() {
                if self.fetch_from(self.servers.iter().collect(), piece).await? {
                    return Ok(());
                }
                drop(turn);
                tokio::time::sleep(ASK_AGAIN).await;
            }
            self.has_stalled()?;
        }
    }

    /// Tries the sources in order and stores the piece. Returns false if none of them delivered it.
    async fn fetch_from(&self, sources: Vec<&Pieces>, (hash, bytes): Wanted) -> Result<bool, String> {
        for source in sources {
            match source.get(self.client, &hash, bytes).await {
                Ok(Some(piece)) => {
                    let stored = self.store.put(&hash, &piece);
                    stored.map_err(|error| format!("cannot store a piece in the volume: {error}"))?;
                    self.received(source, bytes);
                    return Ok(true);
                }
                // The peer lists the piece but does not serve it. Remember that, or it would be asked again
                // and again instead of a source that has the piece.
                Ok(None) if source.is_node => {
                    let not_given = {
                        let known = &mut self.known.borrow_mut().not_given;
                        let of_node = known.entry(source.from.clone()).or_default();
                        of_node.insert(hash);
                        of_node.len()
                    };
                    if not_given > MISSING_PIECES_MAX {
                        self.failed(source, "it lists pieces that it does not serve".into());
                    }
                }
                Ok(None) => {}
                Err(why) => self.failed(source, why),
            }
        }
        Ok(false)
    }

    fn has_stalled(&self) -> Result<(), String> {
        let known = self.known.borrow();
        if orama_runtime::elapsed(known.advanced) <= STALLED {
            return Ok(());
        }
        Err(format!("the download has stalled for {} minutes: {}", STALLED.as_secs() / 60, known.problem))
    }

    /// Returns the peers that have the piece. The order differs from piece to piece, which spreads the load.
    fn who_has(&self, hash: &Hash) -> Vec<&Pieces> {
        let known = self.known.borrow();
        let is_in = |of: &BTreeMap<String, BTreeSet<Hash>>, node: &Pieces| {
            of.get(&node.from).is_some_and(|pieces| pieces.contains(hash))
        };
        let has = |node: &&Pieces| is_in(&known.held, node) && !is_in(&known.not_given, node);
        let mut nodes: Vec<&Pieces> = self.nodes.iter().filter(has).collect();
        if !nodes.is_empty() {
            let first = (mixed(hash, !self.own) % nodes.len() as u64) as usize;
            nodes.rotate_left(first);
        }
        nodes
    }

    /// Refreshes the peers' lists of pieces, at most once per [`REFRESH_LISTS_EVERY`].
    async fn refresh_piece_lists(&self) {
        {
            let mut known = self.known.borrow_mut();
            if known.looked.is_some_and(|at| orama_runtime::elapsed(at) < REFRESH_LISTS_EVERY) {
                return;
            }
            known.looked = Some(orama_runtime::now());
        }
        let asked = self
            .nodes
            .iter()
            .filter(|node| !self.is_left_out(node))
            .map(|node| async move { (node, node.held(self.client).await) });
        for (node, held) in futures_util::future::join_all(asked).await {
            // An unreachable peer may be rebooting, so it is not excluded and is asked again later.
            let held = held.unwrap_or_default().into_iter().collect();
            // A download may have excluded this peer while the lists were being fetched.
            if !self.is_left_out(node) {
                self.known.borrow_mut().held.insert(node.from.clone(), held);
            }
        }
    }

    fn is_left_out(&self, source: &Pieces) -> bool {
        let progress = self.progress.borrow();
        progress.sources.iter().any(|tally| tally.from == source.from && tally.left_out.is_some())
    }

    fn received(&self, source: &Pieces, bytes: u64) {
        self.known.borrow_mut().advanced = orama_runtime::now();
        let mut progress = self.progress.borrow_mut();
        progress.fetched_bytes += bytes;
        tally(&mut progress, &source.from).bytes += bytes;
    }

    fn failed(&self, source: &Pieces, why: String) {
        tracing::info!("update: {why}");
        if source.is_node {
            self.known.borrow_mut().held.remove(&source.from);
            tally(&mut self.progress.borrow_mut(), &source.from).left_out = Some(why.clone());
        }
        self.known.borrow_mut().problem = why;
    }
}

pub(super) fn tally<'a>(progress: &'a mut Progress, from: &str) -> &'a mut Tally {
    let at = progress.sources.iter().position(|tally| tally.from == from).unwrap_or_else(|| {
        progress.sources.push(Tally { from: from.to_owned(), ..Tally::default() });
        progress.sources.len() - 1
    });
    &mut progress.sources[at]
}

/// Hashes a node's name to a number. Every node computes the same number for the same name.
fn number(name: &str) -> u64 {
    mixed(&Hash::of(name.as_bytes()), 0)
}

fn mixed(hash: &Hash, with: u64) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&hash.as_bytes()[..8]);
    // The high bits of a product depend on all bits of its factors, so fold them down and multiply again.
    let product = (u64::from_le_bytes(first) ^ with).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ product >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
#[path = "swarm_tests.rs"]
mod tests;
