//! The one majority rule: the voters of a group, and which of them are up. The caller decides what "up" means, and
//! what to do with a group of one or two voters, which cannot keep quorum through a restart.

use std::collections::BTreeSet;

use crate::peers::VOTERS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    up: BTreeSet<String>,
    down: BTreeSet<String>,
    /// Less than `up` and `down` together if the voters are unknown.
    voters: usize,
}

impl Quorum {
    /// The smallest majority of so many voters.
    pub const fn majority_of(voters: usize) -> usize {
        voters / 2 + 1
    }

    /// A voter that is named twice counts once.
    pub fn new(voters: impl IntoIterator<Item: AsRef<str>>, is_up: impl Fn(&str) -> bool) -> Self {
        let voters = voters.into_iter().map(|voter| voter.as_ref().to_owned());
        let (up, down): (BTreeSet<_>, BTreeSet<_>) = voters.partition(|voter| is_up(voter));
        Self { voters: up.len() + down.len(), up, down }
    }

    /// The worst case while the voters are unknown: up to [`VOTERS`] of these nodes vote, among them each that is
    /// down or is taken down.
    pub fn among(nodes: impl IntoIterator<Item: AsRef<str>>, is_up: impl Fn(&str) -> bool) -> Self {
        let all = Self::new(nodes, is_up);
        Self { voters: all.voters.min(VOTERS), ..all }
    }

    pub fn voters(&self) -> usize {
        self.voters
    }

    pub fn majority(&self) -> usize {
        Self::majority_of(self.voters)
    }

    /// The number of voters that are up.
    pub fn up(&self) -> usize {
        self.voters.saturating_sub(self.down.len())
    }

    /// The voters that are down, in order.
    pub fn down(&self) -> &BTreeSet<String> {
        &self.down
    }

    pub fn is_voter(&self, node_id: &str) -> bool {
        self.up.contains(node_id) || self.down.contains(node_id)
    }

    /// False without voters.
    pub fn has_quorum(&self) -> bool {
        self.up() >= self.majority()
    }

    /// How many more voters may go down. 0 without quorum.
    pub fn spare(&self) -> usize {
        self.up().saturating_sub(self.majority())
    }

    /// Whether a majority is up while this node is down.
    pub fn keeps_quorum_without(&self, node_id: &str) -> bool {
        self.has_quorum() && (self.spare() > 0 || !self.up.contains(node_id))
    }
}

#[cfg(test)]
#[path = "quorum_tests.rs"]
mod tests;
