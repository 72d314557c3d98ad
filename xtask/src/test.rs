//! `cargo xtask test`: the command line and the order of a run. It ends with a table, the rows that did not run, and the line
//! `N passed, N failed`. A tier that cannot run counts as failed; nothing is skipped silently, and nothing is retried.

mod builds;
mod expected;
mod libtest;
mod modules;
mod planned;
mod prose;
mod record;
pub mod scenarios;
mod selection;
mod side_by_side;
mod tiers;
mod unit;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use xtask::setup::{self, SetupError};
use xtask::workspace::{Workspace, WorkspaceError};
use xtask::{host, images};

use expected::Level;
use planned::Planned;
use prose::Pages;
use record::{Files, Pass, Record};
use selection::{Context, RELEASE_KEY, Selection};

/// How many of the slowest rows are named.
const SLOWEST: usize = 10;
/// With these words a test names what this machine does not let it check, and a scenario names its folder.
const NOT_CHECKED: &str = "not checked: ";
const RUN_FOLDER: &str = "disks and logs: ";

#[derive(clap::Args)]
pub struct Arguments {
    /// Which tier; `style` and `unit` need no root, the others do.
    #[arg(value_enum, default_value_t = Tier::All)]
    tier: Tier,
    /// Run what .ci/run adds to a plain run: linters, fixed simulations, and the rotating rows.
    #[arg(long, conflicts_with_all = ["full", "only"])]
    ci: bool,
    /// Run every row that has not passed on this working tree, with release programs in QEMU.
    #[arg(long)]
    full: bool,
    /// Like --full, but only the rows that have gone longest without a pass and fit into this time, such as 60m or 2h.
    /// With --ci, it limits only the rotating rows.
    #[arg(long = "for", value_name = "TIME", value_parser = budget, conflicts_with = "only")]
    budget: Option<Duration>,
    /// Only the rows of this name (or names, with commas), of any level; else those with this in their name; else such unit tests.
    /// HOST_ROW::PART selects tests of one host row. Compiles only what they need, incrementally outside CI.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
}

impl Arguments {
    fn is_full(&self) -> bool {
        self.full || (self.budget.is_some() && !self.ci)
    }

    /// Whether this run is part of editing, for which incremental compilation is worth its slower first build.
    pub fn is_incremental(&self) -> bool {
        self.only.is_some() && !self.full && !host::unattended()
    }
}

fn budget(text: &str) -> Result<Duration, &'static str> {
    let seconds = |(unit, seconds)| text.strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(seconds);
    match [('s', 1), ('m', 60), ('h', 3600)].into_iter().find_map(seconds) {
        Some(seconds @ 1..) => Ok(Duration::from_secs(seconds.into())),
        _ => Err("expected a time such as 60m or 2h"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Tier {
    /// rustfmt, clippy, gofmt, go vet, flake8 and ShellCheck.
    Style,
    /// Unit, property and model tests, layering and the manual.
    Unit,
    /// As root: real sandboxes, network namespaces, userspace WireGuard.
    Host,
    /// As root: the test images as processes in namespaces, for cluster logic.
    Process,
    /// Real images in QEMU.
    Vm,
    /// All of the above.
    All,
}

impl Tier {
    /// As in the closing table and in expected.toml.
    fn name(self) -> &'static str {
        match self {
            Self::Style => "style",
            Self::Unit => "unit",
            Self::Host => "host",
            Self::Process => "process",
            Self::Vm => "vm",
            Self::All => "all",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum TestError {
    #[error(transparent)]
    Scenario(#[from] scenarios::ScenarioError),
    #[error("cannot set up this machine")]
    Setup(#[from] SetupError),
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
}

/// Results of one test program, or of a step that counts as one test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub passed: u64,
    pub failed: u64,
    pub ignored: u64,
}

/// One line of the closing table.
#[derive(Debug)]
pub struct Row {
    tier: &'static str,
    name: String,
    count: Count,
    /// Why the row failed: a test's panic, or did not build, no root, killed after its time.
    note: String,
    began: Instant,
    took: Duration,
    /// Processor time.
    busy: Duration,
    /// What it said, unless that was shown at once.
    output: Vec<String>,
}

impl Row {
    fn new(tier: &'static str, name: &str, began: Instant, ran: libtest::Ran) -> Self {
        let libtest::Ran { count, note, busy } = ran;
        Self {
            tier,
            name: name.to_owned(),
            count,
            note,
            began,
            took: began.elapsed(),
            busy,
            output: Vec::new(),
        }
    }

    /// A step that is one test by itself.
    fn step(tier: &'static str, name: &str, began: Instant, outcome: Result<(), String>) -> Self {
        let (passed, failed, note) = match outcome {
            Ok(()) => (1, 0, String::new()),
            Err(reason) => (0, 1, reason),
        };
        let count = Count { passed, failed, ignored: 0 };
        Self::new(tier, name, began, libtest::Ran { count, note, busy: Duration::ZERO })
    }

    fn is(&self, planned: &Planned) -> bool {
        self.tier == planned.tier.name() && self.name == planned.name
    }

    fn print_note(&self) {
        if !self.note.is_empty() {
            println!("!! {} {}: {}", self.tier, self.name, self.note);
        }
    }

    /// What follows this mark in the lines of its output. libtest may have begun such a line with a test's name.
    fn marked(&self, mark: &str) -> BTreeSet<&str> {
        self.output.iter().filter_map(|line| Some(line.split_once(mark)?.1)).collect()
    }

    fn delete_disks(&self, images: &Path) {
        for folder in self.marked(RUN_FOLDER).into_iter().map(Path::new).filter(|it| it.starts_with(images)) {
            if let Err(error) = scenarios::delete_disks(folder) {
                eprintln!("warning: cannot delete the disks in {}: {error}", folder.display());
            }
        }
    }

    fn saying(self, output: Vec<String>) -> Self {
        Self { output, ..self }
    }
}

/// Collects rows as they come in and prints the closing table.
#[derive(Default)]
pub struct Report {
    rows: Vec<Row>,
}

impl Report {
    fn add(&mut self, row: Row) {
        println!("\n== {} {}, {:.1} s", row.tier, row.name, row.took.as_secs_f64());
        for line in &row.output {
            println!("{line}");
        }
        row.print_note();
        self.rows.push(row);
    }

    fn total(&self) -> Count {
        let mut total = Count::default();
        for row in &self.rows {
            total.passed += row.count.passed;
            total.failed += row.count.failed;
            total.ignored += row.count.ignored;
        }
        total
    }

    /// The table, then the one line that scripts read. True when nothing failed and something ran.
    fn close(&self, not_run: &[(&str, Vec<Planned>)]) -> bool {
        println!(
            "\n{:<7} {:<28} {:>7} {:>7} {:>8} {:>8}",
            "tier", "what", "passed", "failed", "seconds", "busy"
        );
        for row in &self.rows {
            let (took, busy) = (row.took.as_secs_f64(), row.busy.as_secs_f64());
            let Count { passed, failed, .. } = row.count;
            println!("{:<7} {:<28} {passed:>7} {failed:>7} {took:>8.1} {busy:>8.1}", row.tier, row.name);
        }
        println!("\ntiers, which overlap: {}", self.tiers());
        println!("slowest: {}", self.slowest());
        for grown in expected::grown(&self.rows) {
            println!("grown: {grown}");
        }
        for (why, rows) in not_run {
            list(why, rows);
        }
        for row in &self.rows {
            row.marked(NOT_CHECKED).iter().for_each(|what| println!("not checked by {}: {what}", row.name));
        }
        // Last, as a reader may see only the end of a long log.
        self.rows.iter().for_each(Row::print_note);
        let total = self.total();
        if total.ignored > 0 {
            println!("{} ignored", total.ignored);
        }
        println!("{} passed, {} failed", total.passed, total.failed);
        total.failed == 0 && total.passed > 0
    }

    /// From the begin of a tier's first row to the end of its last.
    fn tiers(&self) -> String {
        let mut tiers: Vec<(&str, Instant, Instant)> = Vec::new();
        for row in &self.rows {
            let ended = row.began + row.took;
            match tiers.iter_mut().find(|(tier, ..)| *tier == row.tier) {
                Some((_, first, last)) => (*first, *last) = ((*first).min(row.began), (*last).max(ended)),
                None => tiers.push((row.tier, row.began, ended)),
            }
        }
        let words = |(tier, first, last): &(&str, Instant, Instant)| {
            format!("{tier} {} s", (*last - *first).as_secs())
        };
        tiers.iter().map(words).collect::<Vec<_>>().join(", ")
    }

    fn slowest(&self) -> String {
        let mut rows: Vec<&Row> = self.rows.iter().collect();
        rows.sort_by_key(|row| std::cmp::Reverse(row.took));
        let words = |row: &&Row| format!("{} {} s", row.name, row.took.as_secs());
        rows.iter().take(SLOWEST).map(words).collect::<Vec<_>>().join(", ")
    }
}

/// Prints the names of the rows, a line for each tier.
fn list(heading: &str, rows: &[Planned]) {
    for tier in <Tier as clap::ValueEnum>::value_variants() {
        let mut names =
            Vec::from_iter(rows.iter().filter(|row| row.tier == *tier).map(|row| row.name.as_str()));
        names.sort_unstable();
        if !names.is_empty() {
            println!("{heading}, {}: {}", tier.name(), names.join(", "));
        }
    }
}

pub fn run(arguments: &Arguments) -> Result<bool, TestError> {
    let deadline = arguments.budget.map(|budget| Instant::now() + budget);
    let workspace = Workspace::find()?;
    let path = workspace.target.join(record::FILE);
    let context = Context {
        record: Record::load(&path),
        files: Files::of(&workspace.root),
        processors: processors(),
        cached: builds::cached(&workspace),
        has_history: builds::has_history(&workspace),
    };
    let mut selection = Selection::new(planned::all(&workspace)?, arguments, &context);
    if !selection.expired.is_empty() {
        println!("every row has passed on this tree: starting over");
        Record::update(&path, |record| selection.expired.iter().for_each(|key| record.expire(key)));
    }
    list("to run", &selection.rows);
    setup::ensure_needs(&Vec::from_iter(selection.rows.iter().flat_map(Planned::needs).copied()))?;

    if planned::wanted(&selection.rows, arguments.is_full()).optimised {
        setup::ensure_needs(&[setup::Need::Kernel])?;
    }

    // After an edit during the run, it is not known which tree was tested.
    let pass = |pages: &Pages| {
        let now = Files::of(&workspace.root).map(|files| files.tree(pages));
        Pass::now(now.filter(|_| now == context.tree(pages)))
    };
    let (mut report, full) = (Report::default(), arguments.is_full());
    let mut pace = side_by_side::Pace::default();
    for mut rows in selection.stages(arguments) {
        // The rows that `--ci` must run have no deadline.
        let deadline = deadline.filter(|_| full || rows[0].expected().level == Level::Rotating);
        if let Some(left) = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
            if arguments.ci {
                (rows, selection.too_long) = context.fill(rows, left);
                selection.rows.retain(|row| !selection.too_long.contains(row));
            }
            if rows.is_empty() || context.build_time(&rows, full) >= left {
                continue;
            }
        }
        let wanted = planned::wanted(&rows, full);
        let Some(prepared) = tiers::prepare(&workspace, &rows, &wanted, full, &mut report) else { break };
        if wanted.optimised && prepared.built.is_some() {
            Record::update(&path, |record| record.set(RELEASE_KEY, Some(pass(&Pages::default()))));
        }
        let jobs = rows.iter().filter_map(|row| prepared.job(row)).collect();
        side_by_side::run(jobs, context.processors, &mut pace, deadline, |row| {
            let passed = row.count.failed == 0;
            if let Some(planned) = rows.iter().find(|planned| row.is(planned)) {
                Record::update(&path, |record| {
                    record.set(&planned.key_of_run(full), passed.then(|| pass(&planned.pages)));
                    if !passed {
                        record.set(&planned.key(), None);
                    }
                });
            }
            if passed {
                row.delete_disks(&images::folder(&workspace));
            }
            report.add(row);
        });
    }
    if report.rows.iter().any(|row| row.tier == Tier::Unit.name() && row.count.failed > 0) {
        setup::name_missing_unit_packages();
    }
    Ok(conclude(report, selection, arguments))
}

/// Prints the end of a run. True when it succeeded.
fn conclude(mut report: Report, selection: Selection, arguments: &Arguments) -> bool {
    let (ran, dropped): (Vec<_>, Vec<_>) =
        selection.rows.into_iter().partition(|planned| report.rows.iter().any(|row| row.is(planned)));
    if arguments.budget.is_some() && ran.is_empty() && report.total().failed == 0 {
        let reason = "no row that is due fits into the time left: give --for more time";
        report.add(Row::step("build", "time limit", Instant::now(), Err(reason.into())));
    }
    if arguments.only.is_some() && ran.is_empty() && dropped.is_empty() {
        let reason = "this tier has no such row: see xtask/src/test/expected.toml";
        report.add(Row::step("build", "--only", Instant::now(), Err(reason.into())));
    }
    let (to_ci, to_full) = selection
        .left
        .into_iter()
        .partition(|row| !arguments.is_full() && row.expected().level != Level::Full);
    report.close(&[
        ("passed earlier on this tree", selection.passed),
        (
            if arguments.budget.is_some() { "not started in the time of --for" } else { "not started" },
            dropped,
        ),
        ("left to --ci", to_ci),
        ("left to --full", to_full),
        ("too long for this --for", selection.too_long),
        ("not run without `git fetch --unshallow`", selection.without_history),
    ])
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_any_test_is_not_a_success() {
        assert!(!Report::default().close(&[]));
    }

    #[test]
    fn one_failure_fails_the_run() {
        let mut report = Report::default();
        report.add(Row::step("unit", "a", Instant::now(), Ok(())));
        assert!(report.close(&[]));
        report.add(Row::step("unit", "b", Instant::now(), Err("no root".into())));
        assert!(!report.close(&[]));
        assert_eq!(report.total(), Count { passed: 1, failed: 1, ignored: 0 });
    }
}
