//! Which faults a seed stands for. Pure. Kinds are drawn from a shuffled deck, so a long run leaves none out.
//! Nodes are named by their place in the list of members.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Round {
    /// They begin in this order, last together for so long or until they are reported, and heal.
    Faults { faults: Vec<Fault>, seconds: u64 },
    /// A new node joins, and this one leaves: in order, or by the owner's dismissal while it is off.
    Replace { node: usize, dead: bool },
    /// Every node gets the next release. There is only one.
    Update,
    /// The cluster secret is rotated, and these lose power so long after the gateway has the request.
    Rotate { cut: Vec<usize>, after_ms: u64 },
    /// The owner changes.
    Succeed,
    /// This node returns from a snapshot of its disk, which lacks writes that it has acknowledged since.
    Restore(usize),
    /// The store moves `step` places on, and its target or else its source loses power so long after the command starts.
    Move { step: usize, cuts_target: bool, after_ms: u64 },
    /// `page` gets a new version, and this node loses power so long after the command starts. See [`with_deployments`].
    Deploy { cut: usize, after_ms: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Drops what these have not synced.
    PowerCut(Vec<usize>),
    /// These and the others do not hear each other.
    Partition(Vec<usize>),
    /// These hear the others and are not heard.
    OneWayPartition(Vec<usize>),
    FullDisk(usize),
    Pause(usize),
    /// It runs for a twentieth of the time.
    Starve(usize),
}

impl Round {
    /// No process has a reason to end in it.
    pub fn spares_processes(&self) -> bool {
        let ends_some = |fault: &Fault| matches!(fault, Fault::PowerCut(_) | Fault::FullDisk(_));
        matches!(self, Self::Faults { faults, .. } if !faults.iter().any(ends_some))
    }
}

impl Fault {
    pub fn nodes(&self) -> &[usize] {
        match self {
            Self::PowerCut(nodes) | Self::Partition(nodes) | Self::OneWayPartition(nodes) => nodes,
            Self::FullDisk(node) | Self::Pause(node) | Self::Starve(node) => std::slice::from_ref(node),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    CutOne,
    CutSeveral,
    CutAll,
    Partition,
    OneWayPartition,
    FullDisk,
    Pause,
    Starve,
    Leave,
    Dismiss,
    Update,
    Rotate,
    Succeed,
    Restore,
    Move,
}

/// Faults that may last while another begins.
const LASTING: [Kind; 5] =
    [Kind::Partition, Kind::OneWayPartition, Kind::FullDisk, Kind::Pause, Kind::Starve];
const OTHERS: [Kind; 5] = [Kind::CutOne, Kind::CutSeveral, Kind::CutAll, Kind::Leave, Kind::Dismiss];
/// The shortest faults last about as long as an election, and the longest outlast the gateways' leader lease.
const SECONDS: std::ops::Range<usize> = 4..13;
/// A replacement takes as long as several faults, so only one deck in this many has them.
const REPLACING_DECKS: usize = 4;
/// A rotation takes about so long, milliseconds: the power fails at any of its steps.
const ROTATION_MS: usize = 10_000;
/// A move takes about so long, likewise.
const MOVE_MS: usize = 4_000;

/// A deployment takes about so long, likewise, and follows every so many rounds.
const DEPLOY_MS: usize = 8_000;
const DEPLOY_EVERY: usize = 6;

/// Returns the seed's rounds with deployments between them.
pub fn with_deployments(seed: u64, nodes: usize) -> impl Iterator<Item = Round> {
    let mut dice = Schedule::new(!seed, nodes);
    (1..).zip(Schedule::new(seed, nodes)).flat_map(move |(number, round)| {
        let deploy = || Round::Deploy { cut: dice.below(nodes), after_ms: dice.below(DEPLOY_MS) as u64 };
        [Some(round), (number % DEPLOY_EVERY == 1).then(deploy)].into_iter().flatten()
    })
}

pub struct Schedule {
    state: u64,
    nodes: usize,
    deck: Vec<Kind>,
    decks: usize,
}

impl Schedule {
    pub fn new(seed: u64, nodes: usize) -> Self {
        let mut schedule = Self { state: seed, nodes, deck: Vec::new(), decks: 1 };
        schedule.deck = schedule.shuffled([&LASTING[..], &OTHERS, &[Kind::Update]].concat());
        schedule
    }

    /// SplitMix64, which is the same in every version of every crate.
    fn below(&mut self, limit: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
        items
    }

    /// Takes its nodes out of `free`, as a node that is off or paused cannot be given another fault.
    fn fault(&mut self, kind: Kind, free: &mut Vec<usize>) -> Fault {
        let mut side = self.shuffled((0..self.nodes).collect());
        side.truncate(1 + self.below(self.nodes / 2));
        match kind {
            Kind::CutOne => Fault::PowerCut(vec![free.remove(0)]),
            Kind::CutSeveral => Fault::PowerCut(free.drain(..2 + self.below(self.nodes - 3)).collect()),
            Kind::CutAll => Fault::PowerCut(std::mem::take(free)),
            Kind::Partition => Fault::Partition(side),
            Kind::OneWayPartition => Fault::OneWayPartition(side),
            Kind::FullDisk => Fault::FullDisk(free.remove(0)),
            Kind::Pause => Fault::Pause(free.remove(0)),
            Kind::Starve => Fault::Starve(free.remove(0)),
            Kind::Leave
            | Kind::Dismiss
            | Kind::Update
            | Kind::Rotate
            | Kind::Succeed
            | Kind::Restore
            | Kind::Move => {
                unreachable!("{kind:?} is a round by itself")
            }
        }
    }
}

impl Iterator for Schedule {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        if self.deck.is_empty() {
            let mut deck = [&LASTING[..], &OTHERS, &[Kind::Restore, Kind::Move, Kind::Move]].concat();
            if !self.decks.is_multiple_of(REPLACING_DECKS) {
                deck.retain(|kind| !matches!(kind, Kind::Leave | Kind::Dismiss));
            }
            if self.decks % REPLACING_DECKS == 1 {
                deck.extend([Kind::Rotate, Kind::Succeed]);
            }
            (self.deck, self.decks) = (self.shuffled(deck), self.decks + 1);
        }
        let first = self.deck.pop()?;
        let mut free = self.shuffled((0..self.nodes).collect());
        match first {
            Kind::Update => return Some(Round::Update),
            Kind::Succeed => return Some(Round::Succeed),
            Kind::Restore => return Some(Round::Restore(free[0])),
            Kind::Move => {
                let (step, cuts_target) = (1 + self.below(self.nodes - 1), self.below(2) == 0);
                return Some(Round::Move { step, cuts_target, after_ms: self.below(MOVE_MS) as u64 });
            }
            Kind::Rotate => {
                free.truncate(1 + self.below(self.nodes));
                return Some(Round::Rotate { cut: free, after_ms: self.below(ROTATION_MS) as u64 });
            }
            Kind::Leave | Kind::Dismiss => {
                return Some(Round::Replace { node: free[0], dead: first == Kind::Dismiss });
            }
            _ => {}
        }
        let mut faults = vec![self.fault(first, &mut free)];
        let joins =
            |next: &mut Kind| LASTING.contains(next) || matches!(next, Kind::CutOne | Kind::CutSeveral);
        if LASTING.contains(&first)
            && let Some(second) = self.deck.pop_if(joins)
        {
            faults.push(self.fault(second, &mut free));
        }
        Some(Round::Faults { faults, seconds: (SECONDS.start + self.below(SECONDS.len())) as u64 })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::chaos::{GATE, NODES};

    fn kinds(round: Round) -> Vec<&'static str> {
        let kind = |fault: &Fault| match fault {
            Fault::PowerCut(nodes) if nodes.len() == 1 => "cut one",
            Fault::PowerCut(nodes) if nodes.len() == NODES => "cut all",
            Fault::PowerCut(_) => "cut several",
            Fault::Partition(_) => "partition",
            Fault::OneWayPartition(_) => "one-way partition",
            Fault::FullDisk(_) => "full disk",
            Fault::Pause(_) => "pause",
            Fault::Starve(_) => "starve",
        };
        match round {
            Round::Faults { faults, .. } => faults.iter().map(kind).collect(),
            Round::Replace { dead, .. } => vec![if dead { "dismiss" } else { "leave" }],
            Round::Update => vec!["update"],
            Round::Rotate { .. } => vec!["rotate"],
            Round::Succeed => vec!["succeed"],
            Round::Restore(_) => vec!["restore"],
            Round::Move { .. } => vec!["move"],
            Round::Deploy { .. } => vec!["deploy"],
        }
    }

    #[test]
    fn the_gate_has_every_kind_but_the_update() {
        let rounds = GATE.into_iter().flat_map(|(seed, rounds)| Schedule::new(seed, NODES).take(rounds));
        let found: BTreeSet<_> = rounds.flat_map(kinds).collect();
        assert!(found.len() == LASTING.len() + OTHERS.len() && !found.contains("update"), "{found:?}");
    }

    #[test]
    fn every_seed_has_every_kind_and_one_update() {
        for seed in 0..200 {
            let found: Vec<_> = Schedule::new(seed, NODES).take(40).flat_map(kinds).collect();
            assert_eq!(BTreeSet::from_iter(&found[..11]).len(), 11, "seed {seed}: {found:?}");
            assert_eq!(found.iter().filter(|kind| **kind == "update").count(), 1, "seed {seed}");
            assert!(
                ["rotate", "succeed", "restore", "move"].iter().all(|kind| found.contains(kind)),
                "seed {seed}"
            );
        }
    }
}
