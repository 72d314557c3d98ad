//! Notices times that a gateway stored while its clock was ahead. The rollout would stand still until those times, and
//! the disruption budget would count an updated node as down.

use std::time::{Duration, Instant};

use crate::registry::Rollout;

/// A time that is at most this many seconds ahead is simply waited for, since gateways' clocks differ a little.
const SKEW: i64 = 60;
/// How long a stored time must stay in the future before it is replaced. This gateway's own clock may be behind.
const PATIENCE: Duration = Duration::from_secs(5 * 60);

pub fn is_postdated(rollout: &Rollout, now: i64) -> bool {
    let leases = rollout.leases.iter().flat_map(|lease| lease.ended_at.into_iter().chain([lease.taken_at]));
    leases.chain(rollout.heard.values().map(|(_, at)| *at)).any(|at| at > now + SKEW)
}

/// The instant since which every round has found a stored time in the future.
#[derive(Default)]
pub struct Postdated(Option<Instant>);

impl Postdated {
    /// Records what a round has found, and returns whether the times must be replaced now.
    pub fn has_lasted(&mut self, is_postdated: bool, now: Instant) -> bool {
        self.0 = is_postdated.then(|| self.0.unwrap_or(now));
        self.0.is_some_and(|since| now.duration_since(since) >= PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_for_a_moment_changes_no_time() {
        let (mut postdated, start) = (Postdated::default(), orama_runtime::now());
        let rounds = [(0, true), (4, true), (5, false), (6, true), (10, true), (11, true), (12, false)];
        let due = rounds.into_iter().filter(|(minute, is_postdated)| {
            postdated.has_lasted(*is_postdated, start + Duration::from_secs(minute * 60))
        });
        assert_eq!(Vec::from_iter(due), [(11, true)]);
    }
}
