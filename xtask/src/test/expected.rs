//! The table beside this file: the level of each row, and what it is expected to take. That decides what runs beside
//! what, and which row has grown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::Deserialize;

use super::{Row, Tier};

/// A row that takes this much more of the whole run than it should is pointed out, per cent.
const GROWN: f64 = 150.0;
/// Shorter rows say nothing, seconds of a processor.
const WORTH_A_WORD: f64 = 10.0;

/// Which command runs a row. `--full` runs all levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    #[default]
    Test,
    Ci,
    /// `--ci` fills its time with these, least recently passed first.
    Rotating,
    Full,
}

/// What one row takes on an idle machine.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    pub level: Level,
    /// From begin to end.
    pub seconds: u32,
    /// Of a processor's time.
    pub busy: u32,
    /// Measures times, or counts what the whole machine does.
    #[serde(default)]
    pub alone: bool,
    /// Has deadlines that a busy neighbour could make it miss.
    #[serde(default)]
    pub sensitive: bool,
    /// How many tests of a host row run at once, if they are isolated and mostly wait. By default one does.
    pub at_once: Option<usize>,
    /// Parts of the names of the tests that this row takes from the unit executables.
    #[serde(default)]
    pub tests: Vec<String>,
    /// The images that a scenario boots, when they are not those that its source names.
    pub images: Option<BTreeSet<String>>,
    /// Programs of Go services that a host test runs.
    #[serde(default)]
    pub services: Vec<String>,
    /// Host tests that a scenario runs inside its machine.
    #[serde(default)]
    pub guests: Vec<String>,
}

/// By tier and name.
static TABLE: LazyLock<BTreeMap<String, BTreeMap<String, Expected>>> =
    LazyLock::new(|| toml::from_str(include_str!("expected.toml")).expect("a test reads it"));

fn find(tier: &str, name: &str) -> Option<&'static Expected> {
    TABLE.get(tier)?.get(name)
}

/// The rows that the table has for a tier.
pub fn names(tier: Tier) -> impl Iterator<Item = &'static str> {
    TABLE.get(tier.name()).into_iter().flat_map(|rows| rows.keys().map(String::as_str))
}

impl Expected {
    /// A row that the table does not have runs by default, and is as heavy as most.
    pub fn of(tier: Tier, name: &str) -> Self {
        find(tier.name(), name).cloned().unwrap_or(Self { seconds: 60, busy: 40, ..Self::default() })
    }

    /// How much of a processor it takes on average, per cent.
    pub fn load(&self) -> u32 {
        100 * self.busy / self.seconds.max(1)
    }
}

/// Rows whose share of the processors' time is much larger than in the table, in words. Machines differ, so only shares are
/// compared; and only among the rows that ran.
pub fn grown(rows: &[Row]) -> Vec<String> {
    let known: Vec<(&Row, f64, f64)> = rows
        .iter()
        .filter_map(|row| Some((row, row.busy.as_secs_f64(), f64::from(find(row.tier, &row.name)?.busy))))
        .collect();
    let total: f64 = known.iter().map(|(_, busy, _)| busy).sum();
    let expected_total: f64 = known.iter().map(|(_, _, expected)| expected).sum();
    let mut found = Vec::new();
    for (row, busy, expected) in known {
        let (share, usual) = (100.0 * busy / total, 100.0 * expected / expected_total);
        if busy > WORTH_A_WORD && 100.0 * share > GROWN * usual {
            found.push(format!("{} took {share:.1} % of the processor time, usually {usual:.1} %", row.name));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use xtask::workspace::Workspace;

    use super::*;
    use crate::test::planned::{DEMOS, HOST_TOOLS};
    use crate::test::scenarios;

    #[test]
    fn the_table_has_a_row_for_every_host_test_and_no_other() {
        let tests = Workspace::find().unwrap().separate_tests();
        let host = tests.iter().map(|test| test.name.as_str()).filter(|name| *name != scenarios::TARGET);
        assert_eq!(
            BTreeSet::from_iter(names(Tier::Host)),
            host.chain([HOST_TOOLS]).collect(),
            "[host] in expected.toml"
        );
        assert_eq!(Vec::from_iter(TABLE.keys()), ["host", "process", "style", "unit", "vm"]);
    }

    #[test]
    fn the_table_has_a_row_for_every_scenario_and_no_other() {
        let mut there = scenarios::all(&scenarios::target(&Workspace::find().unwrap()).unwrap());
        there.extend(DEMOS.map(|(name, _)| name.to_owned()));
        let rows: BTreeSet<String> = names(Tier::Process).chain(names(Tier::Vm)).map(str::to_owned).collect();
        let never_run = Vec::from_iter(there.difference(&rows));
        assert!(never_run.is_empty(), "no row in expected.toml, so nothing runs them: {never_run:?}");
        let stale = Vec::from_iter(rows.difference(&there));
        assert!(stale.is_empty(), "rows in expected.toml, but no such scenarios: {stale:?}");
    }

    #[test]
    fn a_vm_row_that_repeats_a_process_row_says_what_only_a_vm_shows() {
        let (_, vm) = include_str!("expected.toml").split_once("\n[vm]\n").unwrap();
        for (above, line) in vm.lines().zip(vm.lines().skip(1)) {
            let is_repeated =
                line.split_once(" = ").is_some_and(|(name, _)| TABLE["process"].contains_key(name));
            assert!(
                !is_repeated || above.starts_with("# "),
                "add the reason above this row, or delete it: {line}"
            );
        }
    }

    #[test]
    fn a_row_that_takes_more_of_the_whole_is_named_on_any_machine() {
        let run = |times: u32, growth: u32| {
            let row = |(name, expected): (&String, &Expected)| {
                let factor = if name == "clock" { growth } else { 1 };
                let busy = Duration::from_secs((times * factor * expected.busy).into());
                Row { busy, ..Row::step("vm", name, Instant::now(), Ok(())) }
            };
            grown(&TABLE["vm"].iter().map(row).collect::<Vec<_>>())
        };
        assert_eq!(run(1, 1), [""; 0]);
        assert_eq!(run(7, 1), [""; 0]);
        let told = run(3, 2);
        assert!(told.len() == 1 && told[0].starts_with("clock took "), "{told:?}");
    }
}
