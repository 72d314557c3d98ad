//! What the digests of a group's replicas say about each, and whether one can be rebuilt safely. Only digests of the same log
//! index are compared, so writes and slow replicas cause no false verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Check, Group, listed};
use crate::quorum::Quorum;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// More replicas have its content than any other.
    Good,
    Damaged(String),
    /// More replicas agree on another content.
    Diverged,
    /// It differs from others, and no content is the most common.
    Disputed,
}

/// Why a replica is not rebuilt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoRebuild {
    NoLeader,
    /// There is no other voter to copy from.
    OnlyVoter,
    /// Without it too few voters are in sync; these are not.
    Quorum(BTreeSet<String>),
    /// The leader has not been compared.
    NotCompared,
    /// No other replica is known to be good.
    OnlyGoodCopy,
    BadLeader(String),
    Disputed(String),
}

impl fmt::Display for NoRebuild {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => write!(out, "there is no leader to copy from"),
            Self::OnlyVoter => write!(out, "there is no other voter to copy from"),
            Self::Quorum(behind) => {
                write!(out, "the other voters would have no quorum; not in sync: {}", listed(behind))
            }
            Self::NotCompared => write!(out, "the replicas have not been compared yet"),
            Self::OnlyGoodCopy => write!(out, "no other voter is known to have a good copy"),
            Self::BadLeader(leader) => write!(out, "the copy of the leader, {leader}, is bad itself"),
            Self::Disputed(leader) => write!(out, "no majority confirms the copy of the leader, {leader}"),
        }
    }
}

impl Group {
    fn checks_at(&self, index: u64) -> impl Iterator<Item = (&String, &Check)> {
        self.current().filter_map(move |(node_id, state)| {
            Some((node_id, state.checks.iter().find(|check| check.index == index)?))
        })
    }

    /// By the node's latest check. `None` if it has none, or if the running replicas that lack this check could change the verdict.
    pub fn verdict(&self, node_id: &str) -> Option<Verdict> {
        let (_, state) = self.current().find(|(other, _)| *other == node_id)?;
        let own = state.checks.last()?;
        let Some(digest) = &own.digest else {
            return Some(Verdict::Damaged(own.damage.clone().unwrap_or_default()));
        };
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        for digest in self.checks_at(own.index).filter_map(|(_, check)| check.digest.as_ref()) {
            *counts.entry(digest).or_default() += 1;
        }
        let same = counts.remove(digest).unwrap_or_default();
        let rival = counts.into_values().max().unwrap_or_default();
        let pending = self.current().count() - self.checks_at(own.index).count();
        // A replica whose voters are all away has been compared with nobody.
        let is_alone =
            self.checks_at(own.index).count() == 1 && self.voters().iter().any(|voter| voter != node_id);
        if same > rival + pending && !is_alone {
            Some(Verdict::Good)
        } else if rival > same + pending {
            Some(Verdict::Diverged)
        } else {
            (rival > 0 && pending == 0).then_some(Verdict::Disputed)
        }
    }

    /// The node first leaves the group, so the other voters must have a quorum among themselves. It then gets the leader's copy.
    pub fn may_rebuild(&self, node_id: &str, trust_leader: bool) -> Result<(), NoRebuild> {
        let leader = self.leader().ok_or(NoRebuild::NoLeader)?;
        let mut others = self.voters();
        others.remove(node_id);
        if others.is_empty() {
            return Err(NoRebuild::OnlyVoter);
        }
        let synced =
            Quorum::new(&others, |other| self.current().any(|(id, state)| id == other && state.synced));
        if !synced.has_quorum() {
            return Err(NoRebuild::Quorum(synced.down().clone()));
        }
        let synced = &others - synced.down();
        let judge = |source: &String| match self.verdict(source) {
            Some(Verdict::Good) => Ok(()),
            Some(Verdict::Disputed) | None if trust_leader => Ok(()),
            Some(Verdict::Disputed) => Err(NoRebuild::Disputed(source.clone())),
            Some(Verdict::Damaged(_) | Verdict::Diverged) => Err(NoRebuild::BadLeader(source.clone())),
            None => Err(NoRebuild::NotCompared),
        };
        if leader != node_id {
            return judge(leader);
        }
        // Its successor is not known yet, and is judged before anything is replaced.
        if synced.iter().any(|other| judge(other).is_ok()) {
            return Ok(());
        }
        let undecided = |why: &NoRebuild| !matches!(why, NoRebuild::BadLeader(_));
        Err(synced
            .iter()
            .find_map(|other| judge(other).err().filter(undecided))
            .unwrap_or(NoRebuild::OnlyGoodCopy))
    }
}
