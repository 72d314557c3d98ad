//! The runs of services' tasks in this boot. An order starts at most one run, however often
//! and however late it arrives: its ticket shows whether the node would still remember an earlier copy.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use orama_protocol::tasks::{Order, RunOutcome, RunState};
use orama_release::Hash;

pub(crate) use super::profiles::{Awaited, Verdicts};
use crate::shared::logs::output::Tail;

/// The runs that have ended and are remembered.
const ENDED_MAX: usize = 128;
/// The output that is kept of a run, for a reader that follows it.
const FOLLOWED_BYTES: usize = 512 << 10;

#[derive(Clone)]
pub(crate) struct Entry {
    /// How many runs were accepted before it.
    number: u64,
    pub service: String,
    pub image: Option<Hash>,
    pub outcome: RunOutcome,
    /// The state in which it is to end, and why.
    pub stop: Option<(RunState, String)>,
    pub output: Arc<Mutex<Tail>>,
    /// An attempt has ended before its pipe was read to the end.
    pub is_cut: bool,
}

pub(crate) struct Runs {
    /// It tells this start of the agent from all others.
    boot: String,
    accepted: u64,
    /// Every run from this number on is in `entries`.
    complete_from: u64,
    pub entries: VecDeque<Entry>,
}

impl Default for Runs {
    fn default() -> Self {
        let boot = format!("{:x}-{:x}", orama_runtime::jitter(), orama_runtime::jitter());
        Self { boot, accepted: 0, complete_from: 0, entries: VecDeque::new() }
    }
}

impl Runs {
    pub fn ticket(&self) -> String {
        format!("{} {}", self.boot, self.accepted)
    }

    pub fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.outcome.id == id)
    }

    pub fn get_mut(&mut self, id: &str) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.outcome.id == id)
    }

    pub fn running(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.outcome.is_running())
    }

    /// Records the order, and returns whether the caller must start the run. `plan` has its image, or why it cannot start.
    pub fn accept(&mut self, order: &Order, plan: Result<Option<Hash>, String>) -> bool {
        let stop = order.stop.then(|| (RunState::Stopped, "it was told to stop".to_owned()));
        if let Some(known) = self.get_mut(&order.id) {
            known.stop = known.stop.take().or(stop);
            return false;
        }
        let issued = order.ticket.split_once(' ').filter(|(boot, _)| *boot == self.boot);
        let ending = match issued.and_then(|(_, accepted)| accepted.parse::<u64>().ok()) {
            None => Some((RunState::Lost, "its node has restarted".into())),
            Some(accepted) if accepted < self.complete_from => {
                Some((RunState::Lost, "its node has forgotten it".into()))
            }
            Some(_) => stop.or_else(|| Some((RunState::Refused, plan.clone().err()?))),
        };
        let mut outcome = RunOutcome::default();
        (outcome.id, (outcome.state, outcome.detail)) = (order.id.clone(), ending.unwrap_or_default());
        let (number, service, must_start) = (self.accepted, order.service.clone(), outcome.is_running());
        let (image, output) = (plan.unwrap_or_default(), Arc::new(Mutex::new(Tail::new(FOLLOWED_BYTES))));
        self.entries.push_back(Entry { number, service, image, outcome, stop: None, output, is_cut: false });
        self.accepted += 1;
        if self.entries.len() - self.running().count() > ENDED_MAX
            && let Some(oldest) = self.entries.iter().position(|entry| !entry.outcome.is_running())
            && let Some(forgotten) = self.entries.remove(oldest)
        {
            self.complete_from = self.complete_from.max(forgotten.number + 1);
        }
        must_start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(runs: &Runs, id: &str) -> Order {
        let mut order = Order::default();
        (order.id, order.ticket) = (id.into(), runs.ticket());
        order
    }

    #[test]
    fn an_order_starts_one_run_however_late_it_is_repeated() {
        let mut runs = Runs::default();
        let (long, short, refused) = (order(&runs, "long"), order(&runs, "short"), order(&runs, "refused"));
        assert!(
            runs.accept(&long, Ok(None))
                && runs.accept(&short, Ok(None))
                && !runs.accept(&refused, Err("no".into()))
        );
        assert!(!runs.accept(&short, Ok(None)) && !runs.accept(&refused, Ok(None)));
        runs.get_mut("short").unwrap().outcome.state = RunState::Succeeded;
        for number in 0..ENDED_MAX {
            runs.accept(&order(&runs, &number.to_string()), Err("no".into()));
        }
        assert!(runs.get("short").is_none() && runs.get("long").is_some());
        for runs in [&mut runs, &mut Runs::default()] {
            assert!(!runs.accept(&short, Ok(None)));
            assert_eq!(runs.get("short").unwrap().outcome.state, RunState::Lost);
            assert!(runs.accept(&order(runs, "new"), Ok(None)));
        }
    }
}
