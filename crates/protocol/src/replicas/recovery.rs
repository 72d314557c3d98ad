//! Whether a group has lost quorum permanently, and which epoch continues it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use super::{Epoch, Group, Replica, Verdict, listed};
use crate::peers::VOTERS;
use crate::quorum::Quorum;

/// Why a group is not recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoRecovery {
    HasLeader(String),
    /// The voters that are not lost are a majority; these are not running.
    CanReturn(BTreeSet<String>),
    /// No survivor that answers has data.
    NoCopy,
    /// This survivor could not follow.
    Unsupported(String),
}

impl fmt::Display for NoRecovery {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HasLeader(leader) => write!(out, "it has quorum, and {leader} is its leader"),
            Self::CanReturn(waiting) if waiting.is_empty() => {
                write!(out, "a majority of its voters is running and can elect a leader")
            }
            Self::CanReturn(waiting) => write!(out, "quorum returns without loss with {}", listed(waiting)),
            Self::NoCopy => write!(out, "no running survivor has its data"),
            Self::Unsupported(node_id) => write!(out, "the report of the replica on {node_id} is unreadable"),
        }
    }
}

impl Group {
    fn is_lost(&self, node_id: &str, lost: &BTreeSet<String>) -> bool {
        lost.contains(node_id) || self.replicas.get(node_id) == Some(&Replica::Removed)
    }

    /// `Ok` if no leader can ever be elected without the `lost` nodes and those that were removed.
    pub fn quorum_is_lost(&self, lost: &BTreeSet<String>) -> Result<(), NoRecovery> {
        // Also in a later epoch. A lost node is not believed, or it could prevent its own removal.
        let survivors = self.running().filter(|(node_id, _)| !self.is_lost(node_id, lost));
        let led = survivors.filter(|(_, state)| state.epoch >= self.epoch_number());
        if let Some((_, leader)) = led.filter_map(|(_, it)| Some((it.position, it.leader.as_ref()?))).max() {
            return Err(NoRecovery::HasLeader(leader.clone()));
        }
        // Until one of them has the source's data, the other survivors of a recovery cannot elect anybody.
        let has_data = self.current().any(|(_, state)| !state.voters.is_empty());
        if !has_data && self.epoch.as_ref().is_some_and(|epoch| self.is_lost(&epoch.source, lost)) {
            return Ok(());
        }
        let voters = self.voters_doubting(|node_id| lost.contains(node_id));
        if voters.is_empty() {
            // As when the leader is lost during a rebuild: what a survivor has set aside is all that is left.
            let (gone, kept): (Vec<_>, Vec<_>) =
                self.replicas.keys().partition(|node_id| self.is_lost(node_id, lost));
            let is_all = !gone.is_empty() && kept.iter().all(|node_id| self.state(node_id).is_some());
            return if is_all { Ok(()) } else { Err(NoRecovery::NoCopy) };
        }
        // A voter that runs in another epoch has not accepted this one, or has left it.
        let is_here = |node_id: &str| self.state(node_id).map(|state| state.epoch == self.epoch_number());
        let running = Quorum::new(&voters, |node_id| is_here(node_id) == Some(true));
        if has_data && running.has_quorum() {
            return Err(NoRecovery::CanReturn(BTreeSet::new()));
        }
        let kept =
            Quorum::new(&voters, |node_id| !self.is_lost(node_id, lost) && is_here(node_id) != Some(false));
        if kept.has_quorum() {
            return Err(NoRecovery::CanReturn(running.down() - kept.down()));
        }
        Ok(())
    }

    /// The epoch that continues from the most advanced survivor. Its number is at least `number`. Only running survivors vote,
    /// so it needs none of the others.
    pub fn recovery(&self, lost: &BTreeSet<String>, number: u64) -> Result<Epoch, NoRecovery> {
        self.quorum_is_lost(lost)?;
        let survivors = || self.replicas.iter().filter(|(node_id, _)| !self.is_lost(node_id, lost));
        if let Some((node_id, _)) = survivors().find(|(_, replica)| **replica == Replica::Unsupported) {
            return Err(NoRecovery::Unsupported(node_id.clone()));
        }
        let before = self.voters_doubting(|node_id| lost.contains(node_id));
        let mut running: Vec<_> =
            survivors().filter_map(|(node_id, replica)| Some((node_id, replica.state()?.position))).collect();
        let is_bad = |node_id| matches!(self.verdict(node_id), Some(Verdict::Damaged(_) | Verdict::Diverged));
        running.sort_by_cached_key(|&(node_id, position)| {
            (Reverse(position), is_bad(node_id.as_str()), !before.contains(node_id))
        });
        let first = running.first().filter(|(_, position)| position.index > 0);
        let source = first.ok_or(NoRecovery::NoCopy)?.0;
        running.sort_by_key(|(node_id, _)| (*node_id != source, !before.contains(*node_id), *node_id));
        let voters: BTreeSet<String> =
            running.iter().take(VOTERS).map(|(node_id, _)| (*node_id).clone()).collect();
        let others = survivors().map(|(node_id, _)| node_id).filter(|node_id| !voters.contains(*node_id));
        let epochs = survivors().filter_map(|(_, replica)| Some(replica.state()?.epoch));
        Ok(Epoch {
            number: number.max(epochs.fold(self.epoch_number(), u64::max).saturating_add(1)),
            source: source.clone(),
            replicas: others.cloned().collect(),
            voters,
        })
    }

    /// Whether this replica has only its data from before the latest recovery, whose source it has not copied.
    pub fn lacks_last_source(&self, node_id: &str) -> bool {
        self.state(node_id).is_some_and(|state| state.position.epoch < self.epoch_number())
    }

    /// Whether the running survivors are certain to have every acknowledged write: each majority of the voters has one of them.
    pub fn keeps_every_write(&self, lost: &BTreeSet<String>) -> bool {
        let voters = self.voters_doubting(|node_id| lost.contains(node_id));
        let lacks_log = |node_id: &str| {
            self.is_lost(node_id, lost) || self.state(node_id).is_none_or(|state| state.voters != voters)
        };
        !voters.is_empty() && !Quorum::new(&voters, lacks_log).has_quorum()
    }

    /// Whether the group has a quorum that would end if this node were cut off.
    pub fn depends_on(&self, node_id: &str) -> bool {
        let may_vote =
            |id: &str| matches!(self.replicas.get(id), Some(Replica::Running(_) | Replica::Unsupported));
        let quorum = Quorum::new(self.voters_doubting(|other| other == node_id), may_vote);
        quorum.has_quorum() && !quorum.keeps_quorum_without(node_id)
    }
}
