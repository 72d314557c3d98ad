//! What happens in a run, and when: plain data that is made from the seed alone. Each step has a seed of its own and picks
//! its targets when it runs, so any step can be dropped without changing the others.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use orama_sim_kernel::Rng;

use crate::faults::Fault;
use crate::operations::Operation;

/// About as many take effect in a run; a fault that finds no target is not counted.
const FAULTS: usize = 49;
/// The largest size that a seed chooses for its cluster.
pub const NODES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Fault(Fault),
    Operation(Operation),
}

/// Its name as one word.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Fault(fault) => fault.name(),
            Self::Operation(operation) => operation.name(),
        };
        f.write_str(&name.replace(' ', "-"))
    }
}

impl FromStr for Action {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let operations = Operation::ALL.iter().copied().map(Self::Operation);
        let mut all = Fault::ALL.iter().copied().map(Self::Fault).chain(operations);
        let names = Vec::from_iter(all.clone().map(|action| action.to_string())).join(", ");
        all.find(|action| action.to_string() == text).ok_or_else(|| format!("choose from {names}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// Its place in the whole schedule.
    pub number: usize,
    /// Since the end of the set-up.
    pub at: Duration,
    pub action: Action,
    pub seed: u64,
}

/// `SECOND:ACTION:SEED`.
impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "give a step such as 30:reboot:1, with its second and its seed".to_owned();
        let [at, action, seed] = Vec::from_iter(text.split(':'))[..] else { return Err(wrong()) };
        let (at, seed) = at.parse().ok().zip(seed.parse().ok()).ok_or_else(wrong)?;
        Ok(Self { number: 0, at: Duration::from_secs(u32::into(at)), action: action.parse()?, seed })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// How many of the first nodes are workers, if that leaves three for the control plane.
    pub workers: usize,
    pub steps: Vec<Step>,
    pub epilogue: Option<Epilogue>,
    /// Whether threads are stalled at random.
    pub is_busy: bool,
}

/// What follows once the cluster has settled, because it needs more calm or more time than the faults leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Epilogue {
    Operation(Operation),
    /// Of one node, until its guardians hold its key down.
    Absence,
    /// A good release, whose first trial loses power at every try.
    SpoiltTrial,
    /// The cluster shrinks or grows, reboots and updates at that size, and changes its size again.
    ResizedUpdate,
}

impl Schedule {
    /// These steps alone, on control-plane nodes that are not busy.
    pub fn of(steps: &[Step]) -> Self {
        let mut steps = Vec::from_iter(steps.iter().enumerate().map(|(number, it)| Step { number, ..*it }));
        steps.sort_by_key(|step| step.at);
        Self { workers: 0, steps, epilogue: None, is_busy: false }
    }

    /// Each seed has its own mix of faults and operations. They come in episodes: operations begin, a burst of faults
    /// strikes while they run, and a calm lets the cluster and the operator make progress.
    /// If `only` names faults or operations, the schedule has no others of that kind.
    pub fn new(seed: u64, only: &[Action]) -> Self {
        let mut dice = Dice::new(seed);
        let faults = dice.mix(Fault::ALL.iter().map(|it| (Action::Fault(*it), it.weight())), only);
        let operations =
            dice.mix(Operation::scheduled().map(|it| (Action::Operation(it), it.weight())), only);
        let (mut timed, mut now, mut count) = (Vec::new(), Duration::ZERO, 0);
        while count < FAULTS {
            for _ in 0..=dice.below(2) {
                timed.extend(dice.pick(&operations).map(|it| (now + dice.span(0, 3), it)));
            }
            let burst = dice.span(2, 20);
            for _ in 0..4 + dice.below(9) {
                let at = now + Duration::from_millis(dice.below(burst.as_millis() as usize) as u64);
                timed.extend(dice.pick(&faults).map(|fault| (at, fault)));
                count += 1;
            }
            now += burst + dice.span(8, 60);
        }
        timed.sort_by_key(|(at, _)| *at);
        let step = |(number, (at, action))| Step { number, at, action, seed: dice.seed() };
        let steps = timed.into_iter().enumerate().map(step).collect();
        let workers = dice.below(4);
        let removals = [Operation::Leave, Operation::Revoke, Operation::DeadNode].map(Action::Operation);
        let epilogue = match (only.iter().find(|action| removals.contains(action)), dice.below(40)) {
            (Some(Action::Operation(removal)), _) => Some(Epilogue::Operation(*removal)),
            _ if !only.is_empty() => None,
            (_, 0..2) => Some(Epilogue::Absence),
            (_, 2..7) => Some(Epilogue::Operation(Operation::Leave)),
            (_, 7..9) => Some(Epilogue::Operation(Operation::Revoke)),
            (_, 9..11) => Some(Epilogue::Operation(Operation::Recover)),
            (_, 11) => Some(Epilogue::SpoiltTrial),
            (_, 12 | 17..20) => Some(Epilogue::ResizedUpdate),
            (_, 13..17) => Some(Epilogue::Operation(Operation::ProfileTrial)),
            _ => None,
        };
        Self { workers, steps, epilogue, is_busy: dice.one_in(2) }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().try_for_each(|step| {
            writeln!(f, "step {:2} at {:7.3}  {}", step.number, step.at.as_secs_f64(), step.action)
        })?;
        self.epilogue.iter().try_for_each(|epilogue| writeln!(f, "after the calm: {epilogue:?}"))
    }
}

/// The random choices of a schedule or of one step.
pub struct Dice(Rng);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self(Rng::new(seed))
    }

    pub fn seed(&mut self) -> u64 {
        self.0.below(u64::MAX)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit.max(1) as u64) as usize
    }

    pub fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len())).cloned()
    }

    /// Up to `count` different ones.
    pub fn several<T>(&mut self, mut items: Vec<T>, count: usize) -> Vec<T> {
        (0..count.min(items.len())).map(|_| items.swap_remove(self.below(items.len()))).collect()
    }

    /// Between two numbers of seconds. Each power of two is about as likely, so most spans are short.
    pub fn span(&mut self, least: u64, most: u64) -> Duration {
        let (least, most) = ((least * 1000).max(16), most * 1000);
        let from = least << self.below((most / least).ilog2() as usize + 1);
        Duration::from_millis(from + self.0.below((2 * from).min(most) - from + 1))
    }

    /// Those that `only` names, or else about half of them; each as often as its weight.
    fn mix(&mut self, weighted: impl Iterator<Item = (Action, usize)>, only: &[Action]) -> Vec<Action> {
        let all = Vec::from_iter(weighted);
        let named = Vec::from_iter(all.iter().copied().filter(|(action, _)| only.contains(action)));
        let count = 1 + all.len() / 4 + self.below(all.len() * 3 / 4);
        let chosen = if named.is_empty() { self.several(all, count) } else { named };
        chosen.into_iter().flat_map(|(item, weight)| vec![item; weight]).collect()
    }
}

#[cfg(test)]
mod tests;
