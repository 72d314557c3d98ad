//! When the next backup is due, which parts it may reuse, and when one is overdue. Pure; times are seconds since the epoch.

use std::collections::BTreeMap;

use orama_protocol::backup::{REGISTRY_PART, Summary, split_part};
use serde::{Deserialize, Serialize};

use crate::clock::{pause_seconds, rfc3339};

pub const RECORD: &str = "backups";
/// After a failure. It doubles with each further one, up to the shortest interval.
const RETRY_SECONDS: i64 = 5 * 60;
/// From a change to its backup, so that a service has started at its new home, and every node has its new recovery file.
const SETTLE_SECONDS: i64 = 60;

/// What the settings and the cluster ask of the schedule.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// 0: only on demand.
    pub interval: i64,
    /// The services that have an interval of their own.
    pub intervals: BTreeMap<String, i64>,
    /// By service, or for the registry: a text that changes when its earlier backups become outdated.
    pub versions: BTreeMap<String, String>,
}

impl Plan {
    fn interval_of(&self, service: &str) -> i64 {
        self.intervals.get(service).copied().unwrap_or(self.interval)
    }

    fn shortest(&self) -> i64 {
        self.intervals.values().copied().fold(self.interval, i64::min)
    }
}

/// What has happened with one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// By service: the time of its oldest part, in the last backup that had all of them.
    pub saved: BTreeMap<String, i64>,
    /// By service that the last backup lacks: since when backups have lacked it.
    lacking: BTreeMap<String, i64>,
    /// The plan's, when they were last noticed. Release 0.5 stores none.
    versions: Option<BTreeMap<String, String>>,
    /// When each of those last changed.
    outdated_at: BTreeMap<String, i64>,
    /// The latest of those times, until a backup begins.
    changed_at: Option<i64>,
    restored_at: Option<i64>,
    /// Only the previous release reads this: it reuses no part of an earlier backup while it is false.
    was_finalized: bool,
    /// The plan's, and since when they apply.
    intervals: (BTreeMap<String, i64>, i64),
}

/// One and a half intervals.
fn is_late(since: i64, interval: i64, now: i64) -> bool {
    now - since > interval + (interval / 2).max(RETRY_SECONDS)
}

impl History {
    /// A backup in another bucket does not count.
    pub fn of(stored: Option<Self>, target: &str, now: i64) -> Self {
        let fresh = || Self { target: target.into(), since: now, ..Self::default() };
        stored.filter(|history| history.target == target).unwrap_or_else(fresh)
    }

    /// Records what has changed in the plan since the last call.
    pub fn notice(&mut self, plan: &Plan, now: i64) {
        self.was_finalized = true;
        if let Some(known) = self.versions.replace(plan.versions.clone()) {
            for (name, _) in plan.versions.iter().filter(|(name, version)| known.get(*name) != Some(version))
            {
                self.outdated_at.insert(name.clone(), now);
                self.changed_at = Some(now);
            }
        }
        self.outdated_at.retain(|name, _| plan.versions.contains_key(name));
        if self.intervals.0 != plan.intervals {
            self.intervals = (plan.intervals.clone(), now);
        }
    }

    /// No part from before now describes the cluster's data any more.
    pub fn note_restore(&mut self, now: i64) {
        self.restored_at = Some(now);
    }

    /// Whether a part that was exported at `made` may be reused. One that would be due before half the shortest interval
    /// has passed is exported now, so that services whose times are close share a backup.
    pub fn is_fresh(&self, plan: &Plan, part: &str, made: i64, now: i64) -> bool {
        let service = split_part(part).0;
        let outdated_at = self.outdated_at.get(service).copied().max(self.restored_at);
        outdated_at < Some(made)
            && made <= now
            && now - made + plan.shortest() / 2 < plan.interval_of(service)
    }

    /// None: only on demand.
    pub fn due(&self, plan: &Plan, now: i64) -> Option<i64> {
        let shortest = plan.shortest();
        let regular = match (self.attempts, &self.last) {
            (0, None) => self.since,
            (0, Some(_)) => self.since + shortest,
            (attempts, _) => self.attempted_at + pause_seconds(RETRY_SECONDS, shortest, attempts - 1),
        };
        // A service that was due at a failed attempt waits for the retry.
        let own = self.saved.iter().map(|(service, at)| at + plan.interval_of(service));
        let own = own.filter(|due| self.attempts == 0 || *due > self.attempted_at);
        let due = own.chain(self.changed_at.map(|at| at + SETTLE_SECONDS)).fold(regular, i64::min);
        // A time further ahead was recorded with a wrong clock.
        (plan.interval > 0).then_some(if due > now + shortest { now } else { due })
    }

    pub fn begin(&mut self, now: i64) {
        (self.attempted_at, self.attempts, self.changed_at) = (now, self.attempts.saturating_add(1), None);
    }

    /// A backup comes with the time of each of its parts.
    pub fn end(&mut self, outcome: Result<(&Summary, &BTreeMap<String, i64>), String>) {
        let (summary, times) = match outcome {
            Ok(made) => made,
            Err(why) => return self.failure = Some(why),
        };
        let mut saved = BTreeMap::new();
        for (part, at) in times.iter().filter(|(part, _)| *part != REGISTRY_PART) {
            let oldest = saved.entry(split_part(part).0.to_owned()).or_insert(*at);
            *oldest = (*oldest).min(*at);
        }
        let names = summary.gaps.iter().filter_map(|gap| Some(gap.split_once(':')?.0));
        let (named, unnamed): (Vec<_>, Vec<_>) = names.partition(|name| orama_backup::is_part_name(name));
        saved.retain(|service, _| !named.contains(&service.as_str()));
        // A service that is neither saved nor missed was turned off, unless a gap is about all services.
        self.saved.retain(|service, _| named.contains(&service.as_str()) || !unnamed.is_empty());
        self.saved.extend(saved);
        let since = |name: &str| self.lacking.get(name).copied().unwrap_or(self.attempted_at);
        self.lacking = named.iter().map(|name| ((*name).to_owned(), since(name))).collect();
        if summary.gaps.is_empty() {
            (self.since, self.attempts, self.failure) = (self.attempted_at, 0, None);
            self.last = Some(summary.clone());
        } else {
            self.failure = Some(format!("{} lacks {}", summary.id, summary.gaps.join("; ")));
        }
    }

    /// The text of the alarm, after one and a half intervals without a complete backup of the cluster or of a service.
    pub fn overdue(&self, plan: &Plan, now: i64) -> Option<String> {
        let of_service = |(service, at): (&String, &i64)| {
            // A shorter interval counts from when it was set.
            is_late(self.intervals.1.max(*at), plan.interval_of(service), now)
                .then(|| (format!(" of {service}"), *at))
        };
        let unsaved = self.lacking.iter().filter(|(service, _)| !self.saved.contains_key(*service));
        let of_cluster = is_late(self.since, plan.interval, now).then(|| (String::new(), self.since));
        let (what, since) = of_cluster.or_else(|| self.saved.iter().chain(unsaved).find_map(of_service))?;
        (plan.interval > 0)
            .then(|| format!("no complete backup{what} since {}; see `orama backup status`", rfc3339(since)))
    }
}

#[cfg(test)]
mod tests;
