//! The age of the releases that nodes run, counted from `ORAMA_SOURCE_DATE` in each image's os-release.
//! An old release is a warning, never a trouble: it changes no exit code and sends no alarm.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// From this age, a release has missed several security updates of the kernel.
const OLD_DAYS: u64 = 90;
const DAY_SECONDS: u64 = 86_400;

/// The next step for an old release.
pub const UPDATE: &str = "publish a newer one and update the nodes; see docs/operate/releases.md";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseAge {
    pub version: String,
    /// Unix seconds: the date of the sources that the image was built from.
    pub source_date: u64,
    pub days: u64,
    /// It is 90 days old or more.
    pub old: bool,
}

impl ReleaseAge {
    /// Both times are Unix seconds.
    pub fn new(version: &str, source_date: u64, now: u64) -> Self {
        let days = now.saturating_sub(source_date) / DAY_SECONDS;
        Self { version: version.into(), source_date, days, old: days >= OLD_DAYS }
    }

    /// One age for each version. `dates` has each node's version and source date. If images share a version, the
    /// oldest counts.
    pub fn of_fleet<'a>(dates: impl IntoIterator<Item = (&'a str, u64)>, now: u64) -> Vec<Self> {
        let mut oldest: BTreeMap<&str, u64> = BTreeMap::new();
        for (version, date) in dates {
            oldest.entry(version).and_modify(|known| *known = date.min(*known)).or_insert(date);
        }
        oldest.into_iter().map(|(version, date)| Self::new(version, date, now)).collect()
    }

    /// Its age, and a warning with the next step if it is old. Contains text from a node, which the caller must escape.
    pub fn line(&self) -> String {
        if self.old { format!("warning: {self}; {UPDATE}") } else { self.to_string() }
    }
}

impl fmt::Display for ReleaseAge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = if self.days == 1 { "day" } else { "days" };
        let risk = if self.old { " and may lack security fixes" } else { "" };
        write!(f, "release {} is {} {unit} old{risk}", self.version, self.days)
    }
}

#[cfg(test)]
#[path = "age_tests.rs"]
mod tests;
