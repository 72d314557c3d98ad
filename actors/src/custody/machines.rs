//! Whose shares a dismissal lets the guardian delete. A dismissal names a WireGuard key, a share an identity, and node
//! ids are reused, so the agent notes which key each identity came with. The notes are a file in the volume, as the
//! previous release would drop them from the header. Callers hold the record's lock.

use std::collections::BTreeMap;
use std::path::Path;

use orama_protocol::checkpoint::Checkpoint;
use orama_protocol::peers::PEERS_MAX;
use orama_volume::vault::VaultError;
use orama_volume::{Dismissed as Machine, EarlyState, PeerState};
use serde::{Deserialize, Serialize};

use crate::describe;
use crate::state_file::StateFile;

/// Both lists at their longest take half of the limit. After damage, guardians bind their identities again at a restart.
const FILE: StateFile<Notes> =
    StateFile { name: "share-owners.json", limit_bytes: 512 * 1024, if_damaged: Some(Notes::default) };

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Notes {
    /// The machine behind each identity, which is in hex.
    bound: BTreeMap<String, Machine>,
    /// Peers that a list dropped without a dismissal, the latest last. An unbound identity may be theirs.
    dropped: Vec<Machine>,
}

/// Binds the identity to this machine, unless it is bound, and forgets those that have no secret here any more.
pub(crate) fn bind(
    root: &Path,
    (identity, machine): (String, Machine),
    is_held: impl Fn(&str) -> bool,
) -> Result<(), VaultError> {
    let mut notes = read(root)?;
    if notes.bound.contains_key(&identity) {
        return Ok(());
    }
    notes.bound.insert(identity, machine);
    notes.bound.retain(|identity, _| is_held(identity));
    FILE.write(root, &notes)
}

/// Before the header forgets them. A full disk must not hold up a list, which may carry a dismissal.
pub(super) fn note_dropped(root: &Path, before: &[PeerState], after: &[PeerState], dismissed: &[Machine]) {
    let stay: Vec<Machine> = named(after).collect();
    let dropped: Vec<Machine> =
        named(before).filter(|machine| !stay.contains(machine) && !dismissed.contains(machine)).collect();
    if dropped.is_empty() {
        return;
    }
    let noted = read(root).and_then(|mut notes| {
        notes.dropped.retain(|machine| !dropped.contains(machine) && !dismissed.contains(machine));
        notes.dropped.extend(dropped);
        notes.dropped.drain(..notes.dropped.len().saturating_sub(PEERS_MAX));
        FILE.write(root, &notes)
    });
    if let Err(error) = noted {
        tracing::warn!("cannot note a dropped peer: {}", describe(&error));
    }
}

/// Whether an operator may have these secrets deleted. `at` is the node id that they are usually asked from, with the
/// key that WireGuard has there now.
pub(crate) fn may_forget(
    root: &Path,
    state: &EarlyState,
    identity: Option<&str>,
    at: Option<(String, Option<String>)>,
) -> Result<bool, VaultError> {
    if state.cluster.is_none() {
        return Ok(true);
    }
    let notes = read(root)?;
    if let Some(machine) = identity.and_then(|identity| notes.bound.get(identity)) {
        let removed = Checkpoint { removed: state.removed.clone() };
        return Ok(state.dismissed.contains(machine) || removed.covers(&machine.node_id, &machine.public_key));
    }
    // Stored under the previous release, and not heard since: every machine that may be meant must be dismissed.
    let Some((node_id, key)) = at else { return Ok(false) };
    let live = key.map(|public_key| Machine { node_id: node_id.clone(), public_key });
    let mut known = named(&state.wireguard.peers).chain(notes.dropped).chain(live);
    Ok(state.dismissed.iter().any(|machine| machine.node_id == node_id)
        && known.all(|machine| machine.node_id != node_id || state.dismissed.contains(&machine)))
}

fn named(peers: &[PeerState]) -> impl Iterator<Item = Machine> {
    peers.iter().filter_map(|peer| {
        Some(Machine { node_id: peer.node_id.clone()?, public_key: peer.public_key.clone() })
    })
}

fn read(root: &Path) -> Result<Notes, VaultError> {
    FILE.read(root).map(Option::unwrap_or_default)
}
