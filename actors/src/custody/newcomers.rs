//! Lets a node that was off learn from its peers who joined and who was dismissed, since the leader may by
//! then be a node that it does not know. Each node stores the owner's signatures and serves them at
//! `/members`, which needs no token.
//!
//! The owner's own signature is accepted from any peer. An admission by invite is countersigned before the
//! enrollment ends, so it does not prove that its machine ever joined. Peers must also vouch for it, unless
//! the owner has since promoted that machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use actix::Message;
use orama_keyshare::K_MIN;
use orama_mesh::PublicKey;
use orama_protocol::peers::{Dismissal, PEERS_MAX, Peer, PeerList};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::routes::MEMBERS;
use orama_volume::vault::{AGENT_DIRECTORY, VaultError, read_bounded, write_atomically};
use orama_wallet::invite::is_for_worker;
use serde::{Deserialize, Serialize};

use super::PeersProblem;
use super::peers::{Merged, as_listed};
use super::{CustodyActor, Feed};
use crate::describe;
use crate::shared::admission::{Door, is_by_invite};
use crate::shared::facts::{ClusterMembership, Facts, KeyReports, LocalNode, ServicePlacement, Statements};
use crate::shared::peers::{RoundRobin, request};
use crate::shared::supervise::Link;

/// The file in the volume that stores the owner's signatures, for which the header has no room.
const FILE: &str = "admitted.json";
/// The file's size limit. [`PEERS_MAX`] invited nodes and as many dismissals take a third of it, and more if
/// the owner has several wallets.
const LIMIT_BYTES: usize = orama_protocol::BODY_LIMIT_BYTES;
/// The interval between requests for the member list. Each goes to a different node.
pub const ASK_EVERY: Duration = Duration::from_secs(30);

/// Dismissals that a peer presented, the latest first.
#[derive(Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub(super) struct PeerDismissals(pub Vec<Dismissal>);

/// Members that a peer named.
#[derive(Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub(super) struct PeerMembers(pub Vec<Peer>, pub Informant);

/// A member or a dismissed machine. The latter is marked as leaving.
#[derive(PartialEq, Serialize, Deserialize)]
struct Entry {
    #[serde(flatten)]
    peer: Peer,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dismissal: Option<String>,
}

impl Entry {
    fn dismissal(&self) -> Option<Dismissal> {
        let (Peer { node_id, public_key, .. }, signature) = (self.peer.clone(), self.dismissal.clone()?);
        Some(Dismissal { node_id, public_key, signature })
    }
}

/// The peer that reported a member, which decides how far its report is trusted.
pub(super) enum Informant {
    /// A control-plane node, by ID. It is trusted because it holds this node's token and could send a list
    /// anyway.
    ControlPlane(String),
    /// A worker, which can introduce control-plane machines. Once accepted, those report the remaining members.
    Worker {
        /// The machines with a control-plane admission that enough workers agree on.
        confirmed: Machines,
        /// The owner's roles, which name the machines that were promoted.
        roles: Roles,
    },
    Other,
}

/// Pairs of node ID and key. Both are needed, since one key can have been countersigned for several invites.
type Machines = BTreeSet<(String, PublicKey)>;
/// For each worker's node ID, the unknown control-plane machines in its latest reply.
type Named = BTreeMap<String, Machines>;

fn control_plane_machine(peer: &Peer) -> Option<(String, PublicKey)> {
    peer.admission.as_deref().filter(|admission| !is_for_worker(admission))?;
    Some((peer.node_id.clone(), peer.public_key.parse().ok()?))
}

fn is_control_plane(node: &LocalNode, placement: &ServicePlacement, node_id: &str) -> bool {
    !placement.is_worker(node_id) && node.get().members.iter().any(|it| it.is_node && it.node_id == node_id)
}

impl Informant {
    /// Classifies the peer `node_id`. The control-plane nodes that this node knows may all be dead or
    /// outdated, which it cannot tell from unreachable. So it also trusts K workers that agree, as many as
    /// can unlock it, or a single worker if no control-plane node is a member any more.
    fn of(
        Inputs { node, keys, placement, statements, .. }: &Inputs,
        node_id: &str,
        peers: &[Peer],
        named: &mut Named,
    ) -> Self {
        if is_control_plane(node, placement, node_id) {
            return Self::ControlPlane(node_id.to_owned());
        }
        let members = node.get().members;
        let is_member = |id: &String| members.iter().any(|it| it.node_id == *id);
        let unknown = peers.iter().take(PEERS_MAX).filter(|peer| !is_member(&peer.node_id));
        named.insert(node_id.to_owned(), unknown.filter_map(control_plane_machine).collect());
        named.retain(|id, _| is_member(id) && placement.is_worker(id));
        let has_control_plane = members.iter().any(|it| it.is_node && !placement.is_worker(&it.node_id));
        let k = keys.custody().map_or(0, |(custody, _)| custody.k).max(K_MIN);
        let needed = if has_control_plane { k.into() } else { 1 };
        let is_confirmed = |one: &&(_, _)| named.values().filter(|it| it.contains(*one)).count() >= needed;
        Self::Worker {
            confirmed: named.get(node_id).into_iter().flatten().filter(is_confirmed).cloned().collect(),
            roles: statements.latest::<Roles>().map(|accepted| accepted.body).unwrap_or_default(),
        }
    }

    /// Removes duplicate keys from `named`, and the invited machines for which this informant may not vouch.
    pub fn retain_credible(&self, named: &mut Vec<Peer>, volume_root: &Path, has_gateway: bool) {
        let (stored, mut keys) = (admitted(volume_root), BTreeSet::new());
        let vouches = |peer: &Peer| match self {
            _ if has_gateway => false,
            // Require a stored admission: without one, a worker would be mistaken for a control-plane node.
            Self::ControlPlane(id) => stored.iter().any(|peer| peer.node_id == *id),
            Self::Worker { confirmed, roles } => {
                roles.of(&peer.node_id, &peer.public_key) == Some(NodeRole::ControlPlane)
                    || control_plane_machine(peer).is_some_and(|it| confirmed.contains(&it))
            }
            Self::Other => false,
        };
        // Bound the work first, since parsing an invite costs a public key recovery.
        named.truncate(PEERS_MAX);
        named.retain(|peer| {
            let is_new = !peer.leaving && keys.insert(peer.public_key.clone());
            is_new && peer.admission.as_deref().is_some_and(|text| vouches(peer) || !is_by_invite(text))
        });
    }
}

fn file(volume_root: &Path) -> PathBuf {
    volume_root.join(AGENT_DIRECTORY).join(FILE)
}

/// Stores the signatures for the peers and dismissals in `merged`. A new signature from `offered` is stored
/// only if it is valid.
pub(super) fn keep(volume_root: &Path, door: &Door, offered: &PeerList, merged: &Merged) {
    let stored = read(volume_root);
    let dismissals = merged.dismissed.iter().rev().filter_map(|machine| {
        let (node_id, public_key) = (machine.node_id.clone(), machine.public_key.clone());
        let is_it = |id: &String, key: &String| *id == node_id && *key == public_key;
        let known = stored.iter().filter(|it| is_it(&it.peer.node_id, &it.peer.public_key));
        let signature = known.filter_map(|it| it.dismissal.clone()).next().or_else(|| {
            let new = offered.dismissals.iter().find(|it| is_it(&it.node_id, &it.public_key))?;
            let is_valid = door.dismisses(&node_id, public_key.parse().ok()?, Some(&new.signature));
            is_valid.then(|| new.signature.clone())
        })?;
        let wg_ip = node_id.strip_prefix("node-")?.to_owned();
        let (guardian, leaving, node) = (false, true, true);
        let peer =
            Peer { node_id, wg_ip, public_key, endpoint: None, guardian, leaving, node, admission: None };
        Some(Entry { peer, dismissal: Some(signature) })
    });
    let members = merged.peers.iter().filter_map(as_listed).filter_map(|peer| {
        let of = |other: &Peer| (other.public_key == peer.public_key).then(|| other.admission.clone())?;
        let (known, key) = (stored.iter().find_map(|it| of(&it.peer)), peer.public_key.parse().ok()?);
        let is_better =
            |new: &String| Some(new) != known.as_ref() && door.admits(&peer.node_id, key, Some(new));
        let admission = offered.peers.iter().find_map(of).filter(is_better).or(known)?;
        Some(Entry { peer: Peer { admission: Some(admission), ..peer }, dismissal: None })
    });
    let entries: Vec<Entry> = dismissals.chain(members).collect();
    let write =
        || write_atomically(&file(volume_root), &serde_json::to_vec(&entries).unwrap_or_default(), 0o600);
    // A failure is only logged, since a full disk must not block a dismissal. The next list tries again.
    if entries != stored
        && let Err(error) = write()
    {
        tracing::warn!("cannot store the admissions of the other nodes: {}", describe(&error));
    }
}

/// Reads the stored entries. Returns none if the file cannot be read.
fn read(volume_root: &Path) -> Vec<Entry> {
    kept(volume_root).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

/// The peers whose admission is stored.
pub(crate) fn admitted(volume_root: &Path) -> Vec<Peer> {
    read(volume_root).into_iter().map(|entry| entry.peer).filter(|peer| peer.admission.is_some()).collect()
}

/// Returns the stored file, which is the response body of `/members`.
pub(crate) fn kept(volume_root: &Path) -> Result<Vec<u8>, VaultError> {
    read_bounded(&file(volume_root), LIMIT_BYTES).map(|text| text.to_vec())
}

/// What the loop keeps of its [`Feed`]. It only reads these subjects.
struct Inputs {
    custody: Link<CustodyActor>,
    node: LocalNode,
    membership: ClusterMembership,
    keys: KeyReports,
    placement: ServicePlacement,
    statements: Statements,
}

impl From<Feed> for Inputs {
    fn from(Feed { custody, facts }: Feed) -> Self {
        let Facts { node, membership, keys, placement, statements, .. } = facts;
        Self { custody, node, membership, keys, placement, statements }
    }
}

/// Asks one peer after another for its member list, for as long as the agent runs.
pub async fn ask(feed: impl Into<Feed>, every: Duration) {
    let inputs = Inputs::from(feed.into());
    let (mut turn, mut named) = (RoundRobin::new(), Named::new());
    loop {
        tokio::time::sleep(every).await;
        let mut nodes = inputs.node.get().members;
        nodes.retain(|member| member.is_node);
        if let Some(asked) = turn.next(&nodes, 1).pop()
            && let Err(why) = learn(&inputs, asked.wg_ip, &asked.node_id, &mut named).await
        {
            tracing::debug!("cannot use the member list of {}: {why}", asked.node_id);
        }
    }
}

/// Fetches one peer's member list and applies it. Dismissals come first, since one may be of that very peer.
async fn learn(inputs: &Inputs, address: Ipv4Addr, from: &str, named: &mut Named) -> Result<(), String> {
    let known = inputs.membership.machines().digest();
    let reply = request(address, MEMBERS).with("known", &known).send::<Vec<Entry>>().await;
    // An empty reply is passed on too, so that custody retries a change that WireGuard failed to apply.
    let entries = reply.map_err(|error| describe(&error))?.unwrap_or_default();
    let mut dismissals: Vec<Dismissal> =
        entries.iter().filter_map(Entry::dismissal).take(PEERS_MAX).collect();
    if !is_control_plane(&inputs.node, &inputs.placement, from) {
        // Do not drop a leaving node on a worker's report. It needs the mesh until it has handed over its
        // vote and its pins.
        let departed = inputs.node.get().departed;
        dismissals.retain(|machine| !departed.contains_key(&machine.node_id));
    }
    let taken = inputs.custody.ask(PeerDismissals(dismissals)).await;
    taken.map_err(|error| describe(&error))?.map_err(|problem| describe(&problem))?;
    let members: Vec<_> = entries.into_iter().map(|it| it.peer).filter(|peer| !peer.leaving).collect();
    let informant = Informant::of(inputs, from, &members, named);
    let taken = inputs.custody.ask(PeerMembers(members, informant)).await;
    taken.map_err(|error| describe(&error))?.map_err(|problem| describe(&problem))
}
