//! Which guardians a key should be split over. Pure: presence is told, time is passed in.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::custody::{Custody, Guardian};
use super::machine::Lifecycle;

/// Guardians that a wallet-kept key waits for before it is split (deployment guide, "Genesis Node").
pub const GENESIS_GUARDIANS: usize = 5;
/// Fewest guardians of a split that can lose one of them; smaller only when the cluster or the split before is.
pub const SPARE_GUARDIANS: usize = 4;
/// Fewest guardians of any split.
const GUARDIANS_MIN: usize = 3;
/// A member that was silent for so long is split around, until it is heard again. Longer than any reboot or update.
pub const DEAD_AFTER: Duration = Duration::from_secs(3600);
/// How long after a boot silent holders are waited for before the split is replaced without them: a cluster that lost
/// its power as a whole is back by then.
pub(super) const BOOT_PATIENCE: Duration = Duration::from_secs(600);
/// Attempts that one guardian may spoil before it is split around for a while, although it is alive.
const BLAMED_MAX: u32 = 3;
/// That while at first: the guardian may only wait for the key of its own volume. Doubled for each further attempt.
const BLAMED_FOR: Duration = Duration::from_secs(300);
/// Longest that a guardian which keeps losing shares is left out. It then costs two reshares a day.
const LOSER_BARRED_MAX: Duration = Duration::from_secs(24 * 3600);

/// How long after a join a full committee stays as it is, so that a series of joins costs one reshare.
const JOIN_PAUSE: Duration = Duration::from_secs(20);

/// How often a guardian spoilt an attempt or lost a share, and when it did so last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Blame {
    count: u32,
    last: Duration,
}

impl Blame {
    pub fn again(before: Option<&Blame>, now: Duration) -> Self {
        Self { count: before.map_or(1, |blame| blame.count.saturating_add(1)), last: now }
    }

    /// When it gets another chance; `None` while it still has one.
    fn until(&self, longest: Duration) -> Option<Duration> {
        let further = self.count.checked_sub(BLAMED_MAX)?;
        Some(self.last + orama_failure::pause(BLAMED_FOR, longest, further))
    }
}

/// How a member is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Presence {
    Alive,
    /// Not heard of since then, or never since this node started.
    Silent {
        since: Duration,
    },
    /// It said that it leaves: no new shares go to it, but it can still be swept.
    Leaving,
}

/// Everybody in the cluster who keeps shares for others, this node not among them.
pub type Members = BTreeMap<Guardian, Presence>;

/// A split that is to be replaced even when the members stay: a copy of the header that was made before this boot shall
/// not open the volume again, or a holder has lost its share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Outdated {
    /// Splits up to this generation.
    pub through: u64,
    /// Until then silent holders are waited for.
    pub patience: Duration,
}

impl Outdated {
    pub fn includes(&self, custody: &Custody) -> bool {
        custody.shares().is_some() && custody.generation() <= self.through
    }
}

/// Guardians over which the key should be split now; `None` while the present custody is as good as can be had.
/// The set is empty if the key should return to the wallet.
pub(super) fn wanted(life: &Lifecycle, now: Duration) -> Option<BTreeSet<Guardian>> {
    if life.is_returning() {
        return Some(BTreeSet::new());
    }
    let Lifecycle { custody, members, committee, outdated, lost: robbed, .. } = life;
    let staying = || members.iter().filter(|(_, presence)| **presence != Presence::Leaving);
    // Whoever cuts a node off from most of its cluster for an hour must not thereby choose its few guardians.
    let majority = staying().count() / 2 + 1;
    let fit: BTreeSet<Guardian> = staying()
        .filter(|(_, presence)| **presence == Presence::Alive)
        .filter(|(guardian, _)| barred_until(life, guardian).is_none_or(|until| until <= now))
        .map(|(guardian, _)| guardian.clone())
        .collect();
    let chosen = committee.choose(&fit);
    if custody.shares().is_none() {
        return (fit.len() >= GENESIS_GUARDIANS.max(majority)).then_some(chosen);
    }
    let current = custody.guardians();
    let due = outdated.includes(custody);
    if chosen == current && !due {
        return None;
    }
    // A holder that left takes its share with it: the others are enough now, but nobody knows for how long.
    let lost = current.iter().any(|holder| members.get(holder).is_none_or(|p| *p == Presence::Leaving));
    let missed = current.iter().any(|holder| match members.get(holder) {
        Some(Presence::Silent { since }) => now.saturating_sub(*since) < DEAD_AFTER,
        Some(Presence::Alive | Presence::Leaving) | None => false,
    });
    // A holder that comes and goes must not keep an outdated split alive; it gets a share when it is back.
    if missed && !lost && !(due && outdated.patience <= now) {
        return None;
    }
    // Whoever has lost its share, or says so, is no reason to wait for more than the others are.
    let keeping = current.difference(robbed).count();
    let fewest = staying().count().min(keeping).clamp(GUARDIANS_MIN, SPARE_GUARDIANS);
    (fit.len() >= fewest.max(majority)).then_some(chosen)
}

/// When the attempt at the wanted split is due. One that only replaces healthy holders waits for further joins.
pub(super) fn attempt_at(life: &Lifecycle, wanted: &BTreeSet<Guardian>) -> Duration {
    let current = life.custody.guardians();
    let is_healthy = |holder| life.members.get(holder) == Some(&Presence::Alive);
    let can_wait = wanted.len() == current.len()
        && !life.outdated.includes(&life.custody)
        && current.iter().all(is_healthy);
    life.joined.filter(|_| can_wait).map_or(life.next_attempt, |at| life.next_attempt.max(at + JOIN_PAUSE))
}

/// Until when a guardian gets no share, so that it cannot force one reshare after another.
fn barred_until(life: &Lifecycle, guardian: &Guardian) -> Option<Duration> {
    // With too few shares left a power cut would lock the node. One loss may still be a lie; several are not.
    let spare = life.custody.shares().map_or(0, |set| usize::from(set.n() - set.k()));
    let longest = match life.lost.len() {
        lost if lost <= spare => LOSER_BARRED_MAX,
        1 => BLAMED_FOR,
        _ => Duration::ZERO,
    };
    let spoilt = life.blamed.get(guardian).and_then(|blame| blame.until(DEAD_AFTER));
    spoilt.max(life.losses.get(guardian).and_then(|blame| blame.until(longest)))
}

/// When time alone may change what is wanted.
pub(super) fn wake(life: &Lifecycle, now: Duration) -> Option<Duration> {
    let dead = life.members.values().filter_map(|presence| match presence {
        Presence::Silent { since } => Some(*since + DEAD_AFTER),
        Presence::Alive | Presence::Leaving => None,
    });
    let barred = life.members.keys().filter_map(|guardian| barred_until(life, guardian));
    dead.chain(barred).filter(|at| *at > now).min()
}
