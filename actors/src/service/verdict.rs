//! Evaluates a series of probe results, without I/O. Readiness decides whether a service is healthy, and
//! liveness whether it is restarted. Neither may mistake an election or a slow machine for a broken service.

use std::time::Duration;

/// The pause between two readiness probes after a success. The next constant applies after a failure.
const READY_EVERY: Duration = Duration::from_secs(5);
const UNREADY_EVERY: Duration = Duration::from_secs(1);
/// The timeout of one readiness probe.
pub const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long readiness may fail before it is reported. This is longer than a Raft election or a change of the
/// leading gateway. A broken service is thus reported within 26 s: a pause, a probe, this time, a short pause
/// and another probe.
const UNREADY_AFTER: Duration = Duration::from_secs(10);
/// A service that may only be slow gets this many times the failures that its profile allows.
const SLOW_FACTOR: u32 = 8;
/// A service counts as busy if it has used more than 1/`BUSY_PARTS` of a core since the last probe.
pub const BUSY_PARTS: u32 = 500;

#[derive(Default)]
pub struct Readiness {
    failing_since: Option<Duration>,
}

impl Readiness {
    /// Records the result of a probe that ended at `now`. Returns true if probes have been failing for too
    /// long.
    pub fn is_lost(&mut self, passed: bool, now: Duration) -> bool {
        self.failing_since = (!passed).then(|| self.failing_since.unwrap_or(now));
        self.failing_since.is_some_and(|since| now.saturating_sub(since) >= UNREADY_AFTER)
    }

    /// Returns the pause before the next probe.
    pub fn pause(&self, is_unready: bool) -> Duration {
        if is_unready || self.failing_since.is_some() { UNREADY_EVERY } else { READY_EVERY }
    }
}

/// A failed liveness probe.
#[derive(Clone, Copy)]
pub struct Failure {
    pub timed_out: bool,
    /// The CPU time that the service has used since the previous probe, if known. `during` is that interval.
    pub cpu: Option<Duration>,
    pub during: Duration,
}

pub struct Liveness {
    allowed: u32,
    /// Whether the service has passed a probe in this run, and so has finished starting.
    has_started: bool,
    /// The number of consecutive failures. `weight` is their weighted sum, in which a full failure counts
    /// [`SLOW_FACTOR`].
    failures: u32,
    weight: u32,
}

impl Liveness {
    pub fn new(allowed: u32, has_started: bool) -> Self {
        Self { allowed, has_started, failures: 0, weight: 0 }
    }

    pub fn has_started(&self) -> bool {
        self.has_started
    }

    pub fn passed(&mut self) {
        *self = Self::new(self.allowed, true);
    }

    /// Records a failure. Returns the number of consecutive failures if the service must now be restarted.
    pub fn failed(&mut self, Failure { timed_out, cpu, during }: Failure) -> Option<u32> {
        let busy = cpu.map(|cpu| cpu > during / BUSY_PARTS);
        self.failures = self.failures.saturating_add(1);
        self.weight += match (self.has_started, busy) {
            // The service is starting and may be busy. A restart would begin its migration or log replay
            // again.
            (false, Some(true) | None) => 0,
            (false, Some(false)) => 1,
            // The service is overloaded or the machine is slow, and a restart would add load.
            (true, Some(true)) if timed_out => 1,
            (true, Some(_) | None) => SLOW_FACTOR,
        };
        (self.weight >= self.allowed.saturating_mul(SLOW_FACTOR)).then_some(self.failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when a service is found unready if its last probe passed at 0 s, and each later one fails
    /// after `takes`.
    fn unready_after(takes: Duration) -> Duration {
        let (mut readiness, mut now) = (Readiness::default(), Duration::ZERO);
        loop {
            now += readiness.pause(false) + takes;
            if readiness.is_lost(false, now) {
                return now;
            }
        }
    }

    #[test]
    fn however_long_its_probes_take_a_service_is_unready_well_within_30_s() {
        for millis in (0..=READY_TIMEOUT.as_millis() as u64).step_by(50) {
            let after = unready_after(Duration::from_millis(millis)).as_secs();
            assert!((15..=24).contains(&after), "probes of {millis} ms: {after} s");
        }
    }

    #[test]
    fn an_election_is_not_reported() {
        let mut readiness = Readiness::default();
        for second in 0..100 {
            assert!(!readiness.is_lost(second % 9 == 0, Duration::from_secs(second)));
        }
    }

    #[test]
    fn a_service_that_works_gets_more_time_and_one_that_still_starts_gets_all_it_needs() {
        let restarted_after = |has_started, timed_out, cpu_millis: Option<u64>| {
            let cpu = cpu_millis.map(Duration::from_millis);
            let mut liveness = Liveness::new(4, has_started);
            (0..10_000)
                .find_map(|_| liveness.failed(Failure { timed_out, cpu, during: Duration::from_secs(20) }))
        };
        assert_eq!(restarted_after(true, true, Some(0)), Some(4), "paused or deadlocked");
        assert_eq!(restarted_after(true, true, None), Some(4));
        assert_eq!(restarted_after(true, false, Some(500)), Some(4), "its port is closed");
        assert_eq!(restarted_after(true, true, Some(500)), Some(32), "slow, or in an endless loop");
        assert_eq!(restarted_after(false, false, Some(500)), None, "replaying its log");
        assert_eq!(restarted_after(false, false, Some(0)), Some(32), "hung in its start");
    }
}
