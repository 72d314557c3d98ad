//! `cargo xtask test`: the gate, or with `--full` every test. One table at the end, what was left to `--full`, and a last line
//! `N passed, N failed`. A tier that cannot run counts as failed; nothing is skipped silently, and nothing is retried.

mod expected;
mod libtest;
pub mod scenarios;
mod selection;
mod side_by_side;
mod tiers;
mod unit;

use std::time::{Duration, Instant};

use xtask::setup::{self, For, SetupError};
use xtask::workspace::{Workspace, WorkspaceError};

use selection::{Planned, Selection};

/// How many of the slowest rows are named.
const SLOWEST: usize = 10;

#[derive(clap::Args)]
pub struct Arguments {
    /// Which tier; `unit` needs no root, the others do.
    #[arg(value_enum, default_value_t = Tier::All)]
    tier: Tier,
    /// Also the long rows that the gate leaves out, and all scenarios on the programs of a release.
    #[arg(long)]
    full: bool,
    /// Only the rows of this name, in the gate or not; else those with this in their name; else such unit tests.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Tier {
    /// Unit, property and model tests, and the rules of the house: plain `cargo test`.
    Unit,
    /// As root: real sandboxes, network namespaces, userspace WireGuard.
    Host,
    /// As root: the test images as processes in namespaces, for cluster logic.
    Process,
    /// Real images in QEMU.
    Vm,
    /// rustfmt, clippy, gofmt, go vet, and all of the above.
    All,
}

impl Tier {
    /// As in the closing table and in expected.toml.
    fn name(self) -> &'static str {
        match self {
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
    /// Why the row failed when no test says it: did not build, no root, killed after its time.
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
        if !row.note.is_empty() {
            println!("!! {} {}: {}", row.tier, row.name, row.note);
        }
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
    fn close(&self, left: &[Planned]) -> bool {
        println!(
            "\n{:<7} {:<28} {:>7} {:>7} {:>8} {:>8}",
            "tier", "what", "passed", "failed", "seconds", "busy"
        );
        for row in &self.rows {
            let (took, busy) = (row.took.as_secs_f64(), row.busy.as_secs_f64());
            let Count { passed, failed, .. } = row.count;
            println!(
                "{:<7} {:<28} {passed:>7} {failed:>7} {took:>8.1} {busy:>8.1}  {}",
                row.tier, row.name, row.note
            );
        }
        println!("\ntiers, which overlap: {}", self.tiers());
        println!("slowest: {}", self.slowest());
        for grown in expected::grown(&self.rows) {
            println!("grown: {grown}");
        }
        for tier in [Tier::Host, Tier::Process, Tier::Vm] {
            let names: Vec<&str> =
                left.iter().filter(|row| row.tier == tier).map(|row| row.name.as_str()).collect();
            if !names.is_empty() {
                println!("left to --full, {}: {}", tier.name(), names.join(", "));
            }
        }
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

pub fn run(arguments: &Arguments) -> Result<bool, TestError> {
    setup::ensure(For::Test)?;
    let workspace = Workspace::find()?;
    let selection = Selection::new(&workspace, arguments.tier, arguments.only.as_deref(), arguments.full)?;
    let mut report = Report::default();
    tiers::run(&workspace, &selection, &selection.wanted()?, &mut report);
    Ok(report.close(&selection.left))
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
