//! Decides when a job runs. This module does no I/O. Within a boot, time is a `Duration` on the monotonic clock, so only
//! the [`Record`] that bridges two boots depends on the wall clock.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A boot takes about this long, so a record of a shorter interval would only wear the disk.
const SHORTEST_RECORDED_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(super) struct Schedule {
    /// Identifies the profile and the image. Another one gets a new schedule.
    pub profile: String,
    every: Option<Duration>,
    /// The end of the current interval. The first run sets it, and a retry does not move it.
    next: Option<Duration>,
    /// The Unix time at which the current interval's run succeeded.
    pub succeeded_at: Option<u64>,
}

/// What the volume keeps of a [`Schedule`]. The times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    profile: String,
    next_at: u64,
    succeeded_at: Option<u64>,
}

impl Schedule {
    /// Returns a schedule whose first run is due at once.
    pub fn new(profile: String, every: Option<Duration>) -> Self {
        Self { profile, every, next: None, succeeded_at: None }
    }

    pub fn has_interval(&self) -> bool {
        self.every.is_some()
    }

    /// Continues the schedule of an earlier boot. A record that lies in the future is ignored: one of the two clocks was
    /// wrong, and a run too many is safer than none for years.
    pub fn resume(&mut self, record: &Record, now: Duration, unix_now: u64) {
        let Some(every) = self.every.filter(|_| record.profile == self.profile) else { return };
        if record.next_at <= unix_now {
            self.next = Some(now + time_to_next(every, Duration::from_secs(unix_now - record.next_at)));
        } else if record.next_at - unix_now <= every.as_secs() {
            self.next = Some(now + Duration::from_secs(record.next_at - unix_now));
            self.succeeded_at = record.succeeded_at;
        }
    }

    /// Returns `None` if the schedule is not worth keeping over a reboot.
    pub fn record(&self, now: Duration, unix_now: u64) -> Option<Record> {
        self.every.filter(|every| *every >= SHORTEST_RECORDED_INTERVAL)?;
        let next_at = unix_now + self.rest_of_interval(now)?.as_secs();
        Some(Record { profile: self.profile.clone(), next_at, succeeded_at: self.succeeded_at })
    }

    /// Returns the time until the next interval begins, which is never zero.
    pub fn time_to_next_interval(&self, now: Duration) -> Option<Duration> {
        let next = self.next?;
        Some(if now < next {
            next.saturating_sub(now)
        } else {
            time_to_next(self.every?, now.saturating_sub(next))
        })
    }

    fn rest_of_interval(&self, now: Duration) -> Option<Duration> {
        Some(self.next?.saturating_sub(now))
    }

    /// Returns the time until the next run, or `None` if there is none.
    pub fn pause(&self, now: Duration) -> Option<Duration> {
        if self.succeeded_at.is_none() { Some(Duration::ZERO) } else { self.rest_of_interval(now) }
    }

    /// Notes the start of a run. One run makes up for all that were missed.
    pub fn begin_run(&mut self, now: Duration) {
        self.succeeded_at = None;
        self.next = self.time_to_next_interval(now).or(self.every).map(|rest| now + rest);
    }
}

/// Returns the time until the next run, if one was due `late` ago.
fn time_to_next(every: Duration, late: Duration) -> Duration {
    every.saturating_sub(Duration::from_nanos_u128(late.as_nanos() % every.as_nanos()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIX: u64 = 1_800_000_000;

    fn hourly() -> Schedule {
        Schedule::new("profile".into(), Some(Duration::from_secs(3600)))
    }

    /// Runs the job at that second, and returns the second of its next run.
    fn run(schedule: &mut Schedule, second: u64, succeeds: bool) -> Option<u64> {
        let now = Duration::from_secs(second);
        schedule.begin_run(now);
        schedule.succeeded_at = succeeds.then_some(UNIX + second);
        Some(second + schedule.pause(now)?.as_secs())
    }

    #[test]
    fn neither_a_retry_nor_a_late_run_moves_the_interval() {
        let mut schedule = hourly();
        assert_eq!(run(&mut schedule, 1, true), Some(3601));
        assert_eq!(run(&mut schedule, 3601, false), Some(3601));
        assert_eq!(run(&mut schedule, 3900, true), Some(7201));
        assert_eq!(run(&mut schedule, 20_000, true), Some(21_601));
        assert_eq!(run(&mut Schedule::new("profile".into(), None), 1, true), None);
    }

    #[test]
    fn a_boot_continues_the_interval_unless_a_run_is_missing_or_the_clock_went_back() {
        for (case, has_succeeded, boot_at, pause, next) in [
            ("within the interval", true, UNIX + 600, 3000, 3000),
            ("after a failure", false, UNIX + 600, 0, 3000),
            ("after two missed runs", true, UNIX + 7800, 0, 3000),
            ("before the last run", true, UNIX - 86_400, 0, 3600),
        ] {
            let mut before = hourly();
            run(&mut before, 0, has_succeeded);
            let mut after = hourly();
            after.resume(&before.record(Duration::ZERO, UNIX).unwrap(), Duration::ZERO, boot_at);
            assert_eq!(after.pause(Duration::ZERO), Some(Duration::from_secs(pause)), "{case}");
            assert_eq!(run(&mut after, 0, true), Some(next), "{case}");
        }
    }
}
