//! The membership checkpoint: the owner's signed list of every machine that was ever dismissed, at seven bytes each.
//! It reaches nodes that never saw those dismissals, lets the registry drop them, and frees their ids for invites.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::peers::Dismissal;
use crate::statement::Body;

/// `GET` returns [`OpenDismissals`].
pub const DISMISSALS_PATH: &str = "/v1/cluster/dismissals";
/// Longest life of an invite, seconds.
pub const INVITE_SECONDS_MAX: u64 = 30 * 86_400;
/// Machines that fit into a statement when every node id of a mesh has been used.
pub const CHECKPOINT_MACHINES_MAX: usize = 3000;
/// Machines that a node remembers: 140 KB of its header.
pub const REMEMBERED_MAX: usize = 20_000;
/// Of a WireGuard key in base64: 36 bits. A prefix counts only under its node id, whose later keys nobody knows, so a
/// chosen key cannot shut out another machine.
const PREFIX_CHARS: usize = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// By node id: invites for it that expire up to this Unix time are void; and the key prefixes of its removed
    /// machines, separated by spaces.
    pub removed: BTreeMap<String, (u64, String)>,
}

impl Body for Checkpoint {
    const KIND: &'static str = "checkpoint";
}

impl Checkpoint {
    /// Whether this machine was removed as this node.
    pub fn covers(&self, node_id: &str, public_key: &str) -> bool {
        let found = self.removed.get(node_id).zip(public_key.get(..PREFIX_CHARS));
        found.is_some_and(|((_, known), prefix)| known.split(' ').any(|known| known == prefix))
    }

    /// Whether an invite for this node id may date from before one of its removals.
    pub fn voids_invite(&self, node_id: &str, valid_until: u64) -> bool {
        self.removed.get(node_id).is_some_and(|(void_until, _)| valid_until <= *void_until)
    }

    pub fn machines(&self) -> usize {
        self.removed.values().map(|(_, known)| known.split(' ').count()).sum()
    }

    /// Adds a machine, and voids the invites for its id that expire up to `void_until`.
    pub fn add(&mut self, node_id: &str, public_key: &str, void_until: u64) {
        let Some(prefix) = public_key.get(..PREFIX_CHARS) else { return };
        let is_new = !self.covers(node_id, prefix);
        let (until, known) = self.removed.entry(node_id.to_owned()).or_default();
        *until = void_until.max(*until);
        if is_new {
            known.push_str(if known.is_empty() { "" } else { " " });
            known.push_str(prefix);
        }
    }

    /// Adds all of `other`. Nothing is ever taken out, so no later checkpoint brings a machine back.
    pub fn absorb(&mut self, other: &Self) {
        for (node_id, (void_until, known)) in &other.removed {
            known.split(' ').for_each(|prefix| self.add(node_id, prefix, *void_until));
        }
    }
}

/// Dismissals of machines that have left, and that no checkpoint covers; oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OpenDismissals {
    pub dismissals: Vec<Dismissal>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_only_grows_and_counts_by_node_id() {
        let (mut held, mut forked) = (Checkpoint::default(), Checkpoint::default());
        held.add("a", "AAAAAAxx", 100);
        forked.add("a", "BBBBBBxx", 50);
        forked.add("b", "short", 50);
        for _ in 0..2 {
            held.absorb(&forked);
            assert_eq!(held.removed, BTreeMap::from([("a".into(), (100, "AAAAAA BBBBBB".into()))]));
        }
        assert!(held.covers("a", "AAAAAAxx") && held.covers("a", "BBBBBBxx") && held.machines() == 2);
        assert!(!held.covers("b", "AAAAAAxx") && !held.covers("a", "AAAAABxx") && !held.covers("a", ""));
        assert!(held.voids_invite("a", 100) && !held.voids_invite("a", 101) && !held.voids_invite("b", 1));
    }
}
