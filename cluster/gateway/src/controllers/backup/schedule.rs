//! When the next backup is due, and when one is overdue. Pure; times are seconds since the epoch.

use orama_protocol::backup::Summary;
use serde::{Deserialize, Serialize};

use crate::clock::rfc3339;

pub const RECORD: &str = "backups";
/// After a failure. It doubles with each further one, up to the interval.
const RETRY_SECONDS: i64 = 5 * 60;

/// What has happened with one bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    target: String,
    /// When the last complete backup began; without one, when the bucket was configured.
    since: i64,
    pub last: Option<Summary>,
    attempted_at: i64,
    /// Attempts since the last complete backup. One counts from its start, so that a crash backs off too.
    attempts: u32,
    pub failure: Option<String>,
    pub not_pruned: Option<String>,
}

impl History {
    /// A backup in another bucket does not count.
    pub fn of(stored: Option<Self>, target: &str, now: i64) -> Self {
        let fresh = || Self { target: target.into(), since: now, ..Self::default() };
        stored.filter(|history| history.is_for(target)).unwrap_or_else(fresh)
    }

    pub fn is_for(&self, target: &str) -> bool {
        self.target == target
    }

    /// None: only on demand.
    pub fn due(&self, interval: i64, now: i64) -> Option<i64> {
        let due = match (self.attempts, &self.last) {
            (0, None) => self.since,
            (0, Some(_)) => self.since + interval,
            (attempts, _) => self.attempted_at + interval.min(RETRY_SECONDS << (attempts - 1).min(20)),
        };
        // A time further ahead was recorded with a wrong clock.
        (interval > 0).then_some(if due > now + interval { now } else { due })
    }

    pub fn begin(&mut self, now: i64) {
        (self.attempted_at, self.attempts) = (now, self.attempts.saturating_add(1));
    }

    pub fn end(&mut self, outcome: Result<&Summary, String>) {
        match outcome {
            Ok(summary) if summary.gaps.is_empty() => {
                (self.since, self.attempts, self.failure) = (self.attempted_at, 0, None);
                self.last = Some(summary.clone());
            }
            Ok(summary) => self.failure = Some(format!("{} lacks {}", summary.id, summary.gaps.join("; "))),
            Err(why) => self.failure = Some(why),
        }
    }

    /// The text of the alarm, after one and a half intervals without a complete backup.
    pub fn overdue(&self, interval: i64, now: i64) -> Option<String> {
        (interval > 0 && now - self.since > interval + (interval / 2).max(RETRY_SECONDS))
            .then(|| format!("no complete backup since {}; see `orama backup status`", rfc3339(self.since)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    #[test]
    fn failures_back_off_and_only_a_complete_backup_ends_the_alarm() {
        let mut history = History::of(None, "a", 1000);
        assert_eq!((history.due(DAY, 1000), history.due(0, 1000)), (Some(1000), None));
        for pause in [300, 600, 1200] {
            history.begin(2000);
            assert_eq!(history.due(DAY, 2000), Some(2000 + pause), "also if the attempt never ends");
        }
        (0..100).for_each(|_| history.begin(2000));
        assert_eq!(history.due(DAY, 2000), Some(2000 + DAY));

        history.begin(2 * DAY);
        history.end(Ok(&Summary { gaps: vec!["rqlite".into()], ..Summary::default() }));
        assert!(history.overdue(DAY, 2 * DAY).is_some() && history.failure.is_some());
        history.end(Ok(&Summary::default()));
        assert_eq!((history.due(DAY, 2 * DAY), &history.failure), (Some(3 * DAY), &None));
        assert!(history.overdue(DAY, 3 * DAY + 60).is_none() && history.overdue(DAY, 4 * DAY).is_some());
        assert_eq!(history.overdue(0, 9 * DAY), None);
        assert_eq!(history.due(DAY, 0), Some(0), "the clock was ahead");
        assert_eq!(History::of(Some(history), "b", 2 * DAY).due(DAY, 2 * DAY), Some(2 * DAY));
    }
}
