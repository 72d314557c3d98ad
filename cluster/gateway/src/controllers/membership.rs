//! Sends every node its peer list after each change of membership, until its status shows that revision, and again each minute.
//! Also adopts nodes and finishes leaves. `list` decides who is in the list, and `book` when each node is visited.

pub mod adopt;
mod book;
mod cluster;
mod copies;
pub mod dismissal;
mod interface;
mod last_vote;
pub mod leave;
mod leave_command;
mod list;
mod losses;
pub mod own_data;
mod restored;
pub mod revoke;
pub mod room;
mod seen;
pub(crate) mod shrink;
mod unknown;
mod visit;
mod whereabouts;
mod witnesses;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use orama_protocol::agent::Status;
use orama_protocol::alarms::AlarmName;
use orama_protocol::peers::{LIST_INTERVAL, PeerList};

use super::Wake;
use super::last_seen::LastSeen;
use super::named_alarms::NamedAlarms;
use super::rollout::Rollouts;
use crate::clients::agents::Agents;
use crate::clients::mesh::{MeshControl, MeshError, OwnInterface};
use crate::clients::sql::SqlError;
use crate::clients::status::{self, is_moving, is_past_enrollment};
use crate::clock::now;
use crate::config::{ControlPlane, Overlay};
use crate::registry::prefetch::ReadSet;
use crate::registry::{Blocking as _, Node, Registry, grant};
use book::{Book, Outcome};
use cluster::Cluster;
use list::Everybody;
use seen::{Seen, Visits};
use unknown::UnknownPeers;
use visit::visit;
use whereabouts::Whereabouts;
use witnesses::Witnesses;

grant!(Tables: Admissions, Beginning, Labels, Membership, Nodes, Owner, Records, RecoveryCopies, Restored, Roles, Rotation, Statements);

/// Nodes visited at once.
const AT_ONCE: usize = 32;
/// Other processes change the store as well (`peer add`): it is read at least this often.
const STORE_INTERVAL: Duration = Duration::from_secs(30);
/// After the start the WireGuard peers are set and shake hands first. A change does not wait for that.
const START_PAUSE: Duration = Duration::from_secs(5);
/// More changes than one node can be ahead of another.
const REVISIONS_UNSEEN: i64 = 3600;
/// Pause when the store or the mesh does not answer.
const RETRY: Duration = Duration::from_secs(5);

/// What one round leaves to the next.
#[derive(Default)]
struct Memory {
    book: Book,
    /// When the removal of a node was tried last.
    finishing: BTreeMap<String, Instant>,
    /// Some key named a guardian that was removed by force.
    missed_guardians: bool,
    witnesses: Witnesses,
    /// When a node's revision last raised the registry's. Each raise has every node write its header.
    caught_up: Option<Instant>,
}

pub struct Membership {
    registry: Arc<Registry<Tables>>,
    /// None on a detached gateway.
    mesh: Option<Arc<dyn MeshControl>>,
    control_plane: ControlPlane,
    overlay: Overlay,
    /// Gets the status from every visit.
    rollouts: Arc<Rollouts>,
    last_seen: Arc<LastSeen>,
    /// Wakes this controller after a change of membership.
    changed: Wake,
    recheck_guardians: Wake,
    visits: Visits,
    /// Held while a member is removed.
    finishing: tokio::sync::Mutex<()>,
    /// By WireGuard key: why a leaving node stayed for the sake of its data, at its last check.
    held_back: tokio::sync::Mutex<BTreeMap<String, String>>,
    /// By WireGuard key: the fork that this gateway last stored for a node, so that a visit needs no query.
    forks_noted: tokio::sync::Mutex<BTreeMap<String, Option<own_data::Loss>>>,
    unknown: tokio::sync::Mutex<UnknownPeers>,
    alarms: Arc<NamedAlarms>,
    reads: ReadSet,
}

impl Membership {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        mesh: Option<Arc<dyn MeshControl>>,
        control_plane: ControlPlane,
        overlay: Overlay,
        rollouts: Arc<Rollouts>,
        last_seen: Arc<LastSeen>,
        [changed, recheck_guardians]: [Wake; 2],
    ) -> Self {
        Self {
            registry,
            mesh,
            control_plane,
            overlay,
            rollouts,
            last_seen,
            changed,
            recheck_guardians,
            visits: Visits::default(),
            finishing: tokio::sync::Mutex::default(),
            held_back: tokio::sync::Mutex::default(),
            forks_noted: tokio::sync::Mutex::default(),
            unknown: tokio::sync::Mutex::default(),
            alarms: Arc::default(),
            reads: ReadSet::default(),
        }
    }

    #[must_use]
    pub fn with_alarms(self, alarms: Arc<NamedAlarms>) -> Self {
        Self { alarms, ..self }
    }

    /// Starts the next round of visits now.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    fn cluster(&self) -> Result<Cluster, SqlError> {
        self.registry.read_together(&self.reads, |registry| Cluster::read(registry, self.control_plane))
    }

    /// Runs as long as the gateway does. Only where there is a mesh: who has no say over WireGuard has no list to tell.
    pub async fn run(self: Arc<Self>, agents: Agents) {
        let mut memory = Memory::default();
        if let Err(error) = self.reconcile().await {
            tracing::warn!(%error, "the WireGuard peers of enrolled nodes are not set yet");
        }
        let _ = tokio::time::timeout(START_PAUSE, self.changed.notified()).await;
        loop {
            let pause = match self.round(&agents, &mut memory).await {
                Ok(()) => {
                    let next =
                        memory.book.next().map(|due| due.saturating_duration_since(orama_runtime::now()));
                    next.unwrap_or(STORE_INTERVAL).min(STORE_INTERVAL)
                }
                Err(error) => {
                    tracing::warn!( %error,
                        retry_seconds = RETRY.as_secs(),
                        "cannot send peer lists"
                    );
                    RETRY
                }
            };
            // A change that comes meanwhile is remembered and ends the next wait at once.
            let _ = tokio::time::timeout(pause, self.changed.notified()).await;
        }
    }

    async fn round(self: &Arc<Self>, agents: &Agents, memory: &mut Memory) -> Result<(), ListError> {
        let interface = self.reconcile().await?;
        let book = &mut memory.book;
        let cluster = self.store(Self::cluster).await?;
        // Behind the nodes, which may have been restored this moment.
        if self.store(|this| this.registry.restored()).await?.is_some() {
            *book = Book::default();
            return Ok(self.compare_restored(agents).await?);
        }
        self.visits.keep_only(&cluster.nodes);
        self.rollouts.keep_only(&cluster.nodes);
        let known = cluster.agents().map(|node| (node.node_id.as_str(), node.confirmed_at.is_some()));
        book.plan(cluster.revision, known, orama_runtime::now());
        let due = book.due(orama_runtime::now());
        let accounted = self.accounted(&interface, &cluster).await?;
        if !due.is_empty() {
            let everybody = self.everybody(&interface, &cluster)?;
            let whereabouts = &Whereabouts::new(&interface, &cluster.nodes, &self.visits.all());
            let repeated = Vec::from_iter(due.iter().filter(|id| book.repeats(id, orama_runtime::now())));
            let visits = cluster.agents().filter(|node| due.contains(&node.node_id)).map(|node| {
                let list = cluster.list_for(&node.node_id, &everybody);
                let repeat = repeated.contains(&&node.node_id);
                async move { (node, visit(&self.registry, agents, node, list, whereabouts, repeat).await) }
            });
            let mut visits = stream::iter(visits).buffer_unordered(AT_ONCE);
            while let Some((node, (outcome, status))) = visits.next().await {
                note(book, node, &outcome);
                self.rollouts.see(&node.node_id, status.as_ref());
                let interface = status.as_ref().and_then(|status| status.wireguard.as_ref());
                memory.witnesses.record(&node.node_id, interface);
                let mut awaited =
                    status.as_ref().and_then(|status| status.custody.as_ref()).is_some_and(is_moving);
                let is_current = status.as_ref().is_some_and(|it| it.peers_revision >= cluster.revision);
                if let Some(view) = interface.filter(|_| is_current) {
                    awaited |= self.unknown.lock().await.record(
                        &node.node_id,
                        view,
                        &accounted,
                        orama_runtime::now(),
                    );
                }
                self.learn(node, &outcome, status, cluster.revision, &mut memory.caught_up).await?;
                if awaited {
                    book.hurry(&node.node_id, orama_runtime::now());
                }
            }
        }
        match self.unknown.lock().await.alarm(&cluster.nodes, &accounted, orama_runtime::now()) {
            Some(text) => self.alarms.set(AlarmName::UNKNOWN_PEER, &text),
            None => self.alarms.clear(AlarmName::UNKNOWN_PEER),
        }
        self.follow_moves(&mut memory.witnesses, &cluster).await?;
        self.return_keys(agents, &cluster, &due).await?;
        let misses = cluster.misses_guardians();
        if std::mem::replace(&mut memory.missed_guardians, misses) && !misses {
            // The nodes drop the last peers that are not in their lists when they get a new one.
            self.store(|this| this.registry.raise_peers_revision(0)).await?;
            self.changed.notify_one();
        }
        self.finish_leaves(agents, memory, &cluster).await;
        Ok(())
    }

    /// Stores new public addresses, for the lists and for nodes that join later. An external gateway keeps what its
    /// operator wrote down: all nodes call it, so it can always tell them where the others are.
    async fn follow_moves(
        self: &Arc<Self>,
        witnesses: &mut Witnesses,
        cluster: &Cluster,
    ) -> Result<(), SqlError> {
        if self.control_plane != ControlPlane::SelfHosted {
            return Ok(());
        }
        for (node_id, endpoint) in witnesses.moved(&cluster.nodes) {
            tracing::warn!(node_id, %endpoint, "the node has a new public address");
            self.store(move |this| this.registry.set_endpoint(&node_id, endpoint)).await?;
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Removes those whom nobody's key needs any more, and looks sooner at those who are waited for.
    async fn finish_leaves(self: &Arc<Self>, agents: &Agents, memory: &mut Memory, cluster: &Cluster) {
        for node in cluster.nodes.iter().filter(|node| cluster.leaving.contains_key(&node.node_id)) {
            let waiting = leave::waiting(node, cluster, &self.visits.all());
            for other in &waiting {
                memory.book.hurry(&other.node_id, orama_runtime::now());
            }
            let tried = memory
                .finishing
                .get(&node.node_id)
                .is_some_and(|at| orama_runtime::elapsed(at) < leave::FINISH_PAUSE);
            if waiting.is_empty() && !tried {
                memory.finishing.insert(node.node_id.clone(), orama_runtime::now());
                if let Err(error) = self.finish_leave(agents, node).await {
                    tracing::warn!(node_id = node.node_id, %error, "cannot remove a node yet");
                }
            }
        }
        memory.finishing.retain(|node_id, _| cluster.leaving.contains_key(node_id));
    }

    /// What this node is told of its peers now.
    fn list_for(&self, node_id: &str) -> Result<PeerList, ListError> {
        let (cluster, own) = (self.cluster()?, self.mesh.as_ref().ok_or(ListError::NoMesh)?.show()?);
        Ok(cluster.list_for(node_id, &self.everybody(&own, &cluster)?)?)
    }

    fn everybody(&self, own: &OwnInterface, cluster: &Cluster) -> Result<Everybody, ListError> {
        let address = self.overlay.address;
        cluster.everybody(self.control_plane, address, &own.public_key).ok_or(ListError::Unknown(address))
    }

    /// Keeps what the visit showed, and what follows from it for the store.
    async fn learn(
        self: &Arc<Self>,
        node: &Node,
        outcome: &Outcome,
        status: Option<Status>,
        revision: u64,
        caught_up: &mut Option<Instant>,
    ) -> Result<(), SqlError> {
        let node_id = node.node_id.clone();
        let Some(status) = status else {
            let Outcome::Failed(why) = outcome else { return Ok(()) };
            self.visits.record(&node_id, Seen::Silent(why.clone()));
            return Ok(());
        };
        self.last_seen.record(&node_id);
        self.last_seen.save_if_due().await;
        // The next visit tries again, and the rest of this one must not be lost.
        if let Err(error) = self.note_fork(node, &status).await {
            tracing::warn!(node_id, %error, "cannot record whether a node has a fork");
        }
        let seen = Seen::Shown { revision: status.peers_revision, custody: status.custody.clone() };
        let before = self.visits.record(&node_id, seen);
        let custody = status.custody.clone().filter(|custody| match &before {
            Some(Seen::Shown { custody: Some(last), .. }) => last != custody,
            Some(Seen::Shown { .. } | Seen::Silent(_)) | None => true,
        });
        let guardian = status::own_guardian(&status) == Some(true) && !node.guardian;
        let confirmed = node.confirmed_at.is_none() && is_past_enrollment(&status);
        let known = i64::try_from(status.peers_revision).unwrap_or(i64::MAX);
        let behind = is_behind(revision, status.peers_revision, now());
        if status.peers_revision > revision && !behind && matches!(outcome, Outcome::Failed(_)) {
            let claimed = status.peers_revision;
            tracing::error!(
                node_id,
                claimed,
                revision,
                "a node reports a peer list revision that was never issued"
            );
        }
        let behind = behind && caught_up.is_none_or(|at| orama_runtime::elapsed(at) >= LIST_INTERVAL);
        if custody.is_none() && !guardian && !confirmed && !behind {
            return Ok(());
        }
        let stored = self.store(move |this| {
            if let Some(custody) = custody {
                this.registry.see_custody(&node_id, &custody, now())?;
            }
            if guardian {
                tracing::info!(node_id, "the node is now a guardian");
                this.registry.mark_guardian(&node_id)?;
            }
            if confirmed {
                this.registry.confirm(&node_id, now())?;
            }
            // A command may have sent a newer list since this round read the registry.
            let raises = behind && this.registry.peers_revision()? < known.cast_unsigned();
            if raises {
                tracing::warn!(
                    node_id,
                    "a node has a newer peer list than the registry, which may have been restored"
                );
                // Past what others may know, but not as far as a wrong clock: nodes reject lists of the future.
                this.registry.raise_peers_revision(now().min(known.saturating_add(REVISIONS_UNSEEN)))?;
            }
            Ok(raises)
        });
        if stored.await? {
            *caught_up = Some(orama_runtime::now());
        }
        if guardian || confirmed || behind {
            self.changed.notify_one();
        }
        Ok(())
    }
}

/// Why there is no list to tell.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    #[error("there is no mesh")]
    NoMesh,
    #[error("this gateway does not know its own node {0} yet: adopt it with orama node adopt")]
    Unknown(Ipv4Addr),
    #[error(transparent)]
    Mesh(#[from] MeshError),
    #[error(transparent)]
    TooMany(#[from] list::TooMany),
    #[error(transparent)]
    Store(#[from] SqlError),
}

fn note(book: &mut Book, node: &Node, outcome: &Outcome) {
    let news = book.record(&node.node_id, outcome, orama_runtime::now());
    let node_id = &node.node_id;
    match outcome {
        Outcome::Settled | Outcome::Told if news => tracing::info!(node_id, "the node accepts peer lists"),
        Outcome::Locked if news => tracing::info!(node_id, "the node waits for its key"),
        Outcome::Failed(why) if news => tracing::warn!(node_id, why, "cannot send the peer list"),
        Outcome::Settled | Outcome::Told | Outcome::Locked | Outcome::Failed(_) => {}
    }
}

/// Whether this store is older than a list that a node was told. Revisions begin at the time and grow more slowly, so
/// one that is not of the past is a lie, and does not drive ours up.
fn is_behind(revision: u64, claimed: u64, now: i64) -> bool {
    claimed > revision && u64::try_from(now).is_ok_and(|now| claimed <= now)
}

#[cfg(test)]
mod tests {
    use super::is_behind;

    #[test]
    fn only_a_revision_of_the_past_is_believed() {
        assert!(is_behind(100, 150, 200));
        assert!(!is_behind(100, 100, 200));
        assert!(!is_behind(100, 90, 200));
        assert!(!is_behind(100, 201, 200));
        assert!(!is_behind(100, u64::MAX, 200));
        assert!(!is_behind(100, 150, -1));
    }
}
