//! The life of one node's volume key after it was made: from the wallet to guardians, from guardians to other
//! guardians, and the sweeping of what is obsolete. Pure: it reads no clock, asks nobody, and never sees the key.
//!
//! ```text
//!              want another split                   on the disk            all envelopes made
//!   Settled ─────────────────────► Gathering ─► Beginning ─► Dealing ─► Storing ─► Reading back ─► Comparing
//!    ▲  ▲ │                            │            │           │          │             │             │ same key
//!    │  │ │ somebody has old shares    └────────────┴───────────┴──────────┴─────────────┴─┐           ▼
//!    │  │ └──► Sweeping ─► Tidying                                     failed: pause, then │      Committing
//!    │  └──────────┴──────────┘                                                   again    ▼           │
//!    └──────────────────────────────────────────────────────────────────────────────────  Settled  ◄───┘
//!   A key that returns to the wallet goes from Gathering straight to Committing.
//!   A write of the record that failed may have reached the disk: Rereading asks the disk, and believes it.
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::committee::Committee;
use super::custody::{Custody, Guardian};
use super::members::{self, BOOT_PATIENCE, Blame, Members, Outdated, Presence, SPARE_GUARDIANS};
use super::note::Note;
use super::round::{Answer, Round};
use crate::holders::ShareSet;
use crate::threshold::K_MIN;

/// How long guardians have to answer a sweep.
pub(super) const SWEEP_LIMIT: Duration = Duration::from_secs(30);
/// Longest pause between two attempts at a new split.
const ATTEMPT_PAUSE_MAX: Duration = Duration::from_secs(300);
/// Pause before guardians that did not answer are swept again; and before the first sweep after a boot or a failed
/// attempt, whose last shares may still be on their way.
pub const SWEEP_PAUSE: Duration = Duration::from_secs(120);
/// Pause before a record that can neither be written nor read is tried again.
pub(super) const RECORD_PAUSE: Duration = Duration::from_secs(5);

/// The pause after a failed attempt, of which `failures` others went before: 2, 4, 8, … up to the longest.
pub(super) fn attempt_pause(failures: u32) -> Duration {
    orama_failure::pause(Duration::from_secs(2), ATTEMPT_PAUSE_MAX, failures)
}

/// What the caller shall do. Every one is answered by an event, except the last two.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Get the key: from the guardians of the current split or from whoever has it, and check it against the volume.
    Gather,
    /// Make this record durable. If it has no shares and the current one has, the same write must store the
    /// gathered key, sealed to the owner.
    WriteRecord(Custody),
    /// Say what the disk has.
    ReadRecord,
    /// Split the gathered key over these guardians and keep the envelopes until [`Action::Forget`].
    Deal { generation: u64, guardians: BTreeSet<Guardian> },
    /// Give the guardian its share of the split dealt last.
    Put { generation: u64, guardian: Guardian },
    /// Ask the guardian for its share and judge it by its digest.
    Get { generation: u64, guardian: Guardian },
    /// Put the key together from the shares read back and compare it with the gathered one.
    Compare { generation: u64 },
    /// Delete at this guardian every share of this volume that [`Custody::is_obsolete`] says is.
    Sweep { guardian: Guardian, custody: Custody },
    /// Wipe the key and the envelopes.
    Forget,
    /// Something a person should know.
    Tell(Note),
}

/// What happened. Events of another phase or generation than the present one are late and change nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// Who could keep shares, as far as this node knows now.
    Members(Members),
    /// Time passed.
    Clock,
    Gathered(bool),
    /// Whether the record was written; `false` when nobody can tell.
    Recorded(bool),
    /// What the disk has; `None` when it does not say.
    Record(Option<Custody>),
    Dealt {
        generation: u64,
        set: Option<ShareSet>,
    },
    Put {
        generation: u64,
        guardian: Guardian,
        answer: Answer,
    },
    Got {
        generation: u64,
        guardian: Guardian,
        answer: Answer,
    },
    Compared {
        generation: u64,
        same: bool,
    },
    Swept {
        guardian: Guardian,
        answer: Answer,
    },
    /// A holder was asked whether it has its share of this generation.
    Checked {
        generation: u64,
        guardian: Guardian,
        has_share: bool,
    },
}

/// Where the key's life stands. `Hash` and `Eq` let a model checker run this very code.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lifecycle {
    pub(super) custody: Custody,
    pub(super) members: Members,
    /// Whether the members were reported at all. Until then, an empty list does not mean that they have left.
    pub(super) knows_members: bool,
    pub(super) has_wallet: bool,
    pub(super) committee: Committee,
    pub(super) outdated: Outdated,
    pub(super) phase: Phase,
    /// Attempts since the last split that each guardian spoilt.
    pub(super) blamed: BTreeMap<Guardian, Blame>,
    /// Holders that have lost their share of the present split.
    pub(super) lost: BTreeSet<Guardian>,
    /// Shares that each guardian has lost since the boot.
    pub(super) losses: BTreeMap<Guardian, Blame>,
    /// When the last member joined, if they are more than a committee.
    pub(super) joined: Option<Duration>,
    pub(super) failures: u32,
    pub(super) next_attempt: Duration,
    pub(super) next_sweep: Duration,
    pub(super) sweep_pause: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    Settled,
    Gathering {
        guardians: BTreeSet<Guardian>,
    },
    Beginning {
        guardians: BTreeSet<Guardian>,
        writing: Custody,
    },
    Dealing {
        guardians: BTreeSet<Guardian>,
    },
    Storing {
        set: ShareSet,
        round: Round,
    },
    ReadingBack {
        set: ShareSet,
        round: Round,
    },
    Comparing {
        set: ShareSet,
    },
    Committing {
        writing: Custody,
    },
    Sweeping {
        open: BTreeSet<Guardian>,
        clean: BTreeSet<Guardian>,
        until: Duration,
    },
    Tidying {
        writing: Custody,
    },
    /// `None` while the disk is being read, else when to read it again.
    Rereading {
        again: Option<Duration>,
    },
}

impl Lifecycle {
    /// The key of a node whose volume is open and whose record was found genuine. Its split is replaced once, so
    /// that a copy of the header made before this boot opens nothing.
    pub fn start(custody: Custody, now: Duration) -> Self {
        Self {
            outdated: Outdated { through: custody.generation(), patience: now + BOOT_PATIENCE },
            custody,
            members: Members::new(),
            knows_members: false,
            has_wallet: false,
            committee: Committee::default(),
            phase: Phase::Settled,
            blamed: BTreeMap::new(),
            lost: BTreeSet::new(),
            losses: BTreeMap::new(),
            joined: None,
            failures: 0,
            next_attempt: Duration::ZERO,
            next_sweep: now + SWEEP_PAUSE,
            sweep_pause: SWEEP_PAUSE,
        }
    }

    /// The key of a node that has just been enrolled: no copy of its header is older than this boot.
    pub fn enrolled(custody: Custody, now: Duration) -> Self {
        Self { outdated: Outdated { through: 0, patience: now }, ..Self::start(custody, now) }
    }

    /// Has the split of this generation replaced as soon as possible, even if the guardians stay the same.
    pub fn outdating(self, generation: u64, now: Duration) -> Self {
        let through = self.outdated.through.max(generation);
        Self { outdated: Outdated { through, patience: now }, ..self }
    }

    /// With another pause than [`SWEEP_PAUSE`], counted from `now`.
    pub fn sweeping_after(self, sweep_pause: Duration, now: Duration) -> Self {
        Self { sweep_pause, next_sweep: now + sweep_pause, ..self }
    }

    /// From the next step on, the key is split over those members that this rule chooses.
    pub fn with_committee(self, committee: Committee) -> Self {
        Self { committee, ..self }
    }

    /// Sets whether the owner has proven that their wallet unlocks this node. Only then can the key return to it.
    #[must_use]
    pub fn with_wallet(self, has_wallet: bool) -> Self {
        Self { has_wallet, ..self }
    }

    /// Whether the key should return to the wallet, because too few guardians remain to tolerate the loss of
    /// one. Unreachable guardians count as remaining, so an outage never causes a return.
    pub fn is_returning(&self) -> bool {
        let staying = self.members.values().filter(|presence| **presence != Presence::Leaving);
        self.has_wallet
            && self.knows_members
            && self.custody.shares().is_some()
            && staying.count() < SPARE_GUARDIANS
    }

    /// A word for what is under way, as the agent's status has it. `settled` promises that no former split opens.
    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Settled if self.outdated.includes(&self.custody) => "waiting",
            Phase::Settled if self.custody.stale().len() >= usize::from(K_MIN) => "sweeping",
            Phase::Settled => "settled",
            Phase::Gathering { .. } => "gathering",
            Phase::Beginning { .. } | Phase::Rereading { .. } => "recording",
            Phase::Dealing { .. } => "dealing",
            Phase::Storing { .. } => "storing",
            Phase::ReadingBack { .. } => "reading-back",
            Phase::Comparing { .. } => "comparing",
            Phase::Committing { .. } => "committing",
            Phase::Sweeping { .. } | Phase::Tidying { .. } => "sweeping",
        }
    }

    /// When a split that is wanted and was put off is tried again.
    pub fn next_attempt(&self, now: Duration) -> Option<Duration> {
        let wanted = self.wanted(now).filter(|_| self.phase == Phase::Settled)?;
        Some(members::attempt_at(self, &wanted)).filter(|at| *at > now)
    }

    /// The record as it is on the disk, as far as known.
    pub fn custody(&self) -> &Custody {
        &self.custody
    }

    /// Holders whose share is gone: the others alone open the volume.
    pub fn lost(&self) -> &BTreeSet<Guardian> {
        &self.lost
    }

    /// Whether nothing is under way and nothing is to be done.
    pub fn is_settled(&self, now: Duration) -> bool {
        self.state() == "settled" && self.custody.stale().is_empty() && self.wanted(now).is_none()
    }

    /// Whether the key is in memory for a new split.
    pub fn holds_key(&self) -> bool {
        match self.phase {
            Phase::Gathering { .. }
            | Phase::Beginning { .. }
            | Phase::Dealing { .. }
            | Phase::Storing { .. }
            | Phase::ReadingBack { .. }
            | Phase::Comparing { .. }
            | Phase::Committing { .. } => true,
            Phase::Settled | Phase::Sweeping { .. } | Phase::Tidying { .. } | Phase::Rereading { .. } => {
                false
            }
        }
    }

    /// When to send [`Event::Clock`] if nothing else happens before; `None` while only an answer can move it.
    pub fn wake(&self, now: Duration) -> Option<Duration> {
        match &self.phase {
            Phase::Settled => {
                let attempt = self.wanted(now).map(|wanted| members::attempt_at(self, &wanted));
                let sweep = (!self.custody.stale().is_empty()).then_some(self.next_sweep);
                let due = self.outdated.includes(&self.custody) && self.outdated.patience > now;
                let patience = due.then_some(self.outdated.patience);
                let members = members::wake(self, now);
                [attempt, sweep, patience, members].into_iter().flatten().min()
            }
            Phase::Storing { round, .. } | Phase::ReadingBack { round, .. } => Some(round.wake()),
            Phase::Sweeping { until, .. } => Some(*until),
            Phase::Rereading { again } => *again,
            Phase::Gathering { .. }
            | Phase::Beginning { .. }
            | Phase::Dealing { .. }
            | Phase::Comparing { .. }
            | Phase::Committing { .. }
            | Phase::Tidying { .. } => None,
        }
    }

    /// Takes one event. An event that does not fit the phase, the generation or the guardian is late: it is ignored.
    pub fn step(mut self, event: Event, now: Duration) -> (Self, Vec<Action>) {
        let mut actions = Vec::new();
        match event {
            Event::Members(members) => self.members_changed(members, now, &mut actions),
            Event::Clock => {}
            Event::Gathered(got) => self.gathered(got, now, &mut actions),
            Event::Recorded(written) => self.recorded(written, now, &mut actions),
            Event::Record(found) => self.reread(found, now, &mut actions),
            Event::Dealt { generation, set } => self.dealt(generation, set, now, &mut actions),
            Event::Put { generation, guardian, answer } => {
                self.stored(generation, &guardian, answer, now, &mut actions);
            }
            Event::Got { generation, guardian, answer } => {
                self.read_back(generation, &guardian, answer, now, &mut actions);
            }
            Event::Compared { generation, same } => self.compared(generation, same, now, &mut actions),
            Event::Swept { guardian, answer } => self.swept(&guardian, answer, now, &mut actions),
            Event::Checked { generation, guardian, has_share } => {
                self.checked(generation, guardian, has_share, now, &mut actions);
            }
        }
        self.pass_time(now, &mut actions);
        (self, actions)
    }

    pub(super) fn wanted(&self, now: Duration) -> Option<BTreeSet<Guardian>> {
        members::wanted(self, now)
    }
}
