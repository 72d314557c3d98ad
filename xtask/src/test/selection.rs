//! Chooses the rows of a run from the command line and the record of passes. Reads no file and no clock.

use std::collections::BTreeSet;
use std::time::Duration;

use super::builds::Build;
use super::expected::Level;
use super::planned::{Planned, Work};
use super::prose::Pages;
use super::record::{self, Files, Record, Tree};
use super::side_by_side::MARGIN;
use super::{Arguments, Tier};

/// The record's entry for [`Build::Release`].
pub const RELEASE_KEY: &str = "build/release";

/// What the choice depends on besides the command line.
pub struct Context {
    pub record: Record,
    pub files: Option<Files>,
    pub processors: usize,
    pub cached: BTreeSet<Build>,
    /// Whether git has the previous release.
    pub has_history: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub rows: Vec<Planned>,
    /// Not chosen: of another level, or beyond the time of `--for`.
    pub left: Vec<Planned>,
    /// Beyond the time of `--for` even by themselves.
    pub too_long: Vec<Planned>,
    /// Rotating rows that need an earlier commit, which this clone lacks.
    pub without_history: Vec<Planned>,
    /// Skipped, as they have passed on this tree.
    pub passed: Vec<Planned>,
    /// Keys of passes that no longer count, because `--full` was complete and starts over.
    pub expired: Vec<String>,
}

impl Selection {
    pub fn new(mut rows: Vec<Planned>, arguments: &Arguments, context: &Context) -> Self {
        rows.retain(|row| arguments.tier == row.tier || arguments.tier == Tier::All);
        if let Some(only) = &arguments.only {
            return Self { rows: named(rows, only), ..Self::default() };
        }
        context.sort_most_due_first(&mut rows, arguments.is_full());
        if arguments.is_full() {
            return Self::full(rows, arguments.budget, context);
        }
        if arguments.ci {
            return Self::ci(rows, context);
        }
        let level = if arguments.tier == Tier::Style { Level::Ci } else { Level::Test };
        let (rows, left) = rows.into_iter().partition(|row| row.expected().level == level);
        Self { rows, left, ..Self::default() }
    }

    /// The rotating rows are all chosen here. [`Context::fill`] cuts them when the time that is left is known.
    fn ci(mut rows: Vec<Planned>, context: &Context) -> Self {
        rows.retain(|row| row.expected().level != Level::Test);
        let left = rows.extract_if(.., |row| row.expected().level == Level::Full).collect();
        let lacks_history =
            |row: &Planned| !context.has_history && row.builds(false).iter().any(Build::needs_history);
        let (without_history, rows) = rows.into_iter().partition(lacks_history);
        Self { rows, left, without_history, ..Self::default() }
    }

    fn full(rows: Vec<Planned>, budget: Option<Duration>, context: &Context) -> Self {
        let has_passed = |row: &Planned| context.record.passed_on(&row.key(), context.tree(&row.pages));
        let exceeds = |rows: &[Planned]| budget.is_some_and(|budget| context.estimate(rows, true) > budget);
        let mut selection = Self::default();
        if rows.iter().all(has_passed) {
            selection.expired = rows.iter().map(Planned::key).collect();
        }
        for row in rows {
            if selection.expired.is_empty() && has_passed(&row) {
                selection.passed.push(row);
            } else if exceeds(std::slice::from_ref(&row)) {
                selection.too_long.push(row);
            } else {
                selection.rows.push(row);
                if exceeds(&selection.rows) {
                    selection.left.extend(selection.rows.pop());
                }
            }
        }
        selection
    }

    /// Groups of rows that are built and run one after the other. For `--ci` the rotating rows come last. Otherwise
    /// those that need a release do, unless a time limit could then drop the row that is most due.
    pub fn stages(&self, arguments: &Arguments) -> Vec<Vec<Planned>> {
        let is_late = |row: &Planned| match arguments.ci {
            true => row.expected().level == Level::Rotating,
            false => arguments.is_full() && row.uses_release(),
        };
        let (late, early): (Vec<_>, Vec<_>) = self.rows.iter().cloned().partition(is_late);
        let late_first = !arguments.ci && arguments.budget.is_some() && late.first() == self.rows.first();
        let stages = if late_first { [late, early] } else { [early, late] };
        stages.into_iter().filter(|rows| !rows.is_empty()).collect()
    }
}

/// The rows of this name, else those with it in their name, else the unit tests with it in theirs.
/// A list takes whole names of rows, and selects nothing if one is unknown. `ROW::PART` selects tests of a host row.
fn named(mut rows: Vec<Planned>, only: &str) -> Vec<Planned> {
    if only.contains(',') {
        let all_known = only.split(',').all(|name| rows.iter().any(|row| row.name == name));
        rows.retain(|row| all_known && only.split(',').any(|name| row.name == name));
        return rows;
    }
    if let Some((name, part)) = only.split_once("::")
        && let Some(row) = rows.iter().find(|row| row.name == name && matches!(row.work, Work::Host(_)))
    {
        return vec![Planned { filter: Some(part.to_owned()), ..row.clone() }];
    }
    let has_unit = rows.iter().any(|row| row.tier == Tier::Unit);
    let is_whole_name = rows.iter().any(|row| row.name == only);
    rows.retain(|row| {
        row.name == only || (!is_whole_name && row.tier != Tier::Unit && row.name.contains(only))
    });
    if rows.is_empty() && has_unit {
        rows.push(Planned::unit(Some(only)));
    }
    rows
}

impl Context {
    /// The working tree as a row sees it that reads these pages.
    pub fn tree(&self, pages: &Pages) -> Option<Tree> {
        self.files.as_ref().map(|files| files.tree(pages))
    }

    /// The tree breaks the last ties, so that machines without a record do not all choose the same rows.
    fn sort_most_due_first(&self, rows: &mut [Planned], full: bool) {
        let tree = self.tree(&Pages::all());
        rows.sort_by_cached_key(|row| {
            let rank = match row.expected().level {
                Level::Rotating => 0,
                Level::Full => 1,
                Level::Test | Level::Ci => 2,
            };
            let tie = record::hash((tree, row.key()));
            (self.record.passed_at(&row.key_of_run(full)), rank, full && row.uses_release(), tie)
        });
    }

    /// The time to set aside before these rows can start.
    pub fn build_time(&self, rows: &[Planned], full: bool) -> Duration {
        let mut builds = BTreeSet::from_iter(rows.iter().flat_map(|row| row.builds(full)));
        if self.record.passed_on(RELEASE_KEY, self.tree(&Pages::default())) {
            builds.remove(&Build::Release);
        }
        builds.difference(&self.cached).map(Build::duration).sum()
    }

    /// How long these rows take once the tests are compiled. `--full` runs those that need a release apart.
    fn estimate(&self, rows: &[Planned], full: bool) -> Duration {
        let stage =
            |late: bool| self.running_time(rows.iter().filter(|row| (full && row.uses_release()) == late));
        self.build_time(rows, full) + stage(false) + stage(true)
    }

    /// How long the rows of one stage take side by side.
    fn running_time<'a>(&self, rows: impl Iterator<Item = &'a Planned>) -> Duration {
        let (mut serial, mut longest, mut busy) = (0, 0, 0);
        for row in rows.map(Planned::expected) {
            if row.alone || row.sensitive {
                serial += row.seconds;
            } else {
                (longest, busy) = (row.seconds.max(longest), busy + row.busy);
            }
        }
        let together = f64::from(longest).max(f64::from(busy) / self.processors as f64);
        Duration::from_secs_f64(MARGIN * (f64::from(serial) + together))
    }

    /// As many of these rotating rows as fit into the time with their builds, the earlier ones first; and the rows
    /// that would not fit even by themselves.
    pub fn fill(&self, rows: Vec<Planned>, time: Duration) -> (Vec<Planned>, Vec<Planned>) {
        let (mut chosen, mut too_long) = (Vec::new(), Vec::new());
        for row in rows {
            if self.estimate(std::slice::from_ref(&row), false) > time {
                too_long.push(row);
            } else {
                chosen.push(row);
                if self.estimate(&chosen, false) > time {
                    chosen.pop();
                }
            }
        }
        (chosen, too_long)
    }
}

#[cfg(test)]
mod tests;
