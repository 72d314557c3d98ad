//! Fetches the pieces of a release from everybody who has some, other nodes first, the update server last. Each piece is
//! compared with its hash before it is kept. Who stalls or lies is named and left out.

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

/// Pieces under way at a time from nodes, and from servers where there are no nodes; each takes 1 MiB of memory.
const PARALLEL: usize = 4;
/// The same from servers where there are nodes: whatever else a server gives meanwhile comes from them.
const PARALLEL_BESIDE_NODES: usize = 1;
/// Pieces that are looked for at a time: those that only a server has do not hold up the others.
const LOOKED_FOR: usize = 64;
/// How old what is known of the others' pieces may be.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Pause before a piece that nobody gave is asked for again.
const ASK_AGAIN: Duration = Duration::from_secs(3);
/// Pieces that a node lists and does not give before it is left out. One or two a power cut may have damaged.
const FEW: usize = 2;
/// After so long without any new piece the attempt ends; what was fetched stays.
const STALLED: Duration = Duration::from_secs(300);

/// A piece and its size.
pub type Wanted = (Hash, u64);

pub struct Swarm<'a> {
    client: &'a awc::Client,
    store: &'a Store,
    nodes: Vec<Pieces>,
    servers: Vec<Pieces>,
    progress: &'a RefCell<Progress>,
    /// Turns of fetching from nodes and from servers.
    from_nodes: Semaphore,
    from_servers: Semaphore,
    /// Of this node's name.
    own: u64,
    known: RefCell<Known>,
}

struct Known {
    /// Whose pieces were looked at when, and what they are.
    looked: Option<Instant>,
    held: BTreeMap<String, BTreeSet<Hash>>,
    /// What they list and did not give.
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
        // Nodes that begin together agree without a word on who fetches which piece first: the one that comes out lowest. When
        // each has its own, there is nothing left that only a server has.
        let others: Vec<u64> = self.nodes.iter().map(|node| number(&node.from)).collect();
        wanted.sort_by_cached_key(|(hash, _)| {
            let own = mixed(hash, self.own);
            (others.iter().filter(|other| mixed(hash, **other) < own).count(), own)
        });
        // Before that, all that others have would be fetched from servers.
        self.look().await;
        let fetches = wanted.into_iter().map(|piece| self.piece(piece));
        let mut fetched = stream::iter(fetches).buffer_unordered(LOOKED_FOR);
        while let Some(outcome) = fetched.next().await {
            outcome?;
        }
        Ok(())
    }

    /// Whether each piece is here, or a node lists it.
    pub async fn are_at_hand(&self, pieces: impl IntoIterator<Item = Wanted>) -> bool {
        self.look().await;
        pieces
            .into_iter()
            .all(|(hash, bytes)| self.store.has(&hash, bytes) || !self.who_has(&hash).is_empty())
    }

    async fn piece(&self, piece: Wanted) -> Result<(), String> {
        loop {
            self.look().await;
            let nodes = self.who_has(&piece.0);
            if !nodes.is_empty() {
                let _turn = self.from_nodes.acquire().await;
                if self.fetch_from(nodes, piece).await? {
                    return Ok(());
                }
            }
            // While it waits for its turn, another node may get it.
            let mut turn = pin!(self.from_servers.acquire());
            let turn = loop {
                match tokio::time::timeout(LOOK_EVERY, turn.as_mut()).await {
                    Ok(turn) => break Some(turn),
                    Err(_) => self.look().await,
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

    /// False when none of them gave it.
    async fn fetch_from(&self, sources: Vec<&Pieces>, (hash, bytes): Wanted) -> Result<bool, String> {
        for source in sources {
            match source.get(self.client, &hash, bytes).await {
                Ok(Some(piece)) => {
                    let stored = self.store.put(&hash, &piece);
                    stored.map_err(|error| format!("cannot store a piece in the volume: {error}"))?;
                    self.received(source, bytes);
                    return Ok(true);
                }
                // Asked for it again and again, it would stand between this node and whoever has the piece.
                Ok(None) if source.is_node => {
                    let not_given = {
                        let known = &mut self.known.borrow_mut().not_given;
                        let of_node = known.entry(source.from.clone()).or_default();
                        of_node.insert(hash);
                        of_node.len()
                    };
                    if not_given > FEW {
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

    /// Nodes that have the piece, beginning with another one for each piece.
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

    /// Asks the others for their lists, now and then.
    async fn look(&self) {
        {
            let mut known = self.known.borrow_mut();
            if known.looked.is_some_and(|at| orama_runtime::elapsed(at) < LOOK_EVERY) {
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
            // Silent ones may be rebooting: they are asked again later, and not named.
            let held = held.unwrap_or_default().into_iter().collect();
            // It may have failed while others were waited for.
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

/// A number that looks random and is the same each time, and on each node.
fn number(name: &str) -> u64 {
    mixed(&Hash::of(name.as_bytes()), 0)
}

fn mixed(hash: &Hash, with: u64) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&hash.as_bytes()[..8]);
    // High bits of a product depend on all bits of its factors: folded back, they mix once more.
    let product = (u64::from_le_bytes(first) ^ with).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ product >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
#[path = "swarm_tests.rs"]
mod tests;
