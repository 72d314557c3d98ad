//! Choices from the real table, by real command lines.

use std::sync::LazyLock;

use clap::{Args, FromArgMatches};
use xtask::images::Wanted;
use xtask::setup::Need;
use xtask::workspace::Workspace;

use super::*;
use crate::test::planned::{self, wanted};
use crate::test::record::Pass;

static ALL: LazyLock<Vec<Planned>> = LazyLock::new(|| planned::all(&Workspace::find().unwrap()).unwrap());

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    let command = Arguments::augment_args(clap::Command::new("test").no_binary_name(true));
    Arguments::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)
}

fn fresh(tree: u64) -> Context {
    let (record, cached) = Default::default();
    Context { record, files: files(tree), processors: 2, cached, has_history: true }
}

fn files(code: u64) -> Option<Files> {
    Some(Files { code, pages: [("docs/tutorial.md".to_owned(), 0)].into() })
}

impl Context {
    fn select(&self, line: &str) -> Selection {
        Selection::new(ALL.clone(), &parse(line).unwrap(), self)
    }

    fn pass(&mut self, rows: &[Planned], unix_seconds: u64) {
        for row in rows {
            self.record.set(&row.key(), Some(Pass { unix_seconds, tree: self.tree(&row.pages) }));
        }
    }
}

fn rows(line: &str) -> Vec<Planned> {
    fresh(0).select(line).rows
}

fn names(rows: &[Planned]) -> Vec<&str> {
    Vec::from_iter(rows.iter().map(|row| row.name.as_str()).collect::<BTreeSet<_>>())
}

fn rotating(context: &Context) -> Vec<Planned> {
    context.select("--ci").stages(&parse("--ci").unwrap()).pop().unwrap()
}

#[test]
fn the_levels_repeat_nothing_and_lose_nothing() {
    let (test, ci) = (rows(""), fresh(0).select("--ci"));
    assert!(test.contains(&Planned::unit(None)) && test.iter().all(|row| row.tier != Tier::Style));
    assert_eq!(names(&rows("vm")), ["enroll_and_reboot"]);
    assert_eq!(rows("style --ci").len(), rows("style").len());
    assert!(fresh(0).select("style").left.is_empty());
    assert!(names(&ci.rows).contains(&"demo_cluster"));
    let together = [test, ci.rows, ci.left].concat();
    assert!(together.len() == ALL.len() && ALL.iter().all(|row| together.contains(row)));
    assert_eq!(rows("--full").len(), ALL.len());
    assert_eq!(planned::targets(&ALL).len(), Workspace::find().unwrap().separate_tests().len());
}

#[test]
fn a_name_selects_rows_of_any_level_and_else_unit_tests() {
    assert_eq!(names(&rows("vm --only secure_b")), ["secure_boot"]);
    assert_eq!(names(&rows("vm --only demo")), ["demo"]);
    assert_eq!(names(&rows("vm --only dem")), ["demo", "demo_cluster"]);
    assert_eq!(names(&rows("--only clippy")), ["clippy"]);
    assert_eq!(rows("--only a_header"), [Planned::unit(Some("a_header"))]);
    assert_eq!(rows("unit --only tests"), [Planned::unit(Some("tests"))]);
    assert_eq!(rows("vm --only a_header"), []);
    assert_eq!(names(&rows("vm --only demo,verity")), ["demo", "verity"]);
    assert_eq!(rows("--only demo,verit"), []);
    let some = rows("--only host_mesh::peers::a");
    assert_eq!((names(&some), some[0].filter.as_deref()), (vec!["host_mesh"], Some("peers::a")));
}

#[test]
fn every_row_that_boots_something_names_its_images() {
    for row in ALL.iter().filter(|row| matches!(row.tier, Tier::Process | Tier::Vm)) {
        let images = &row.images;
        assert!(!images.is_empty(), "{}: no `Image::...` in its source and no `images` in its row", row.name);
        assert!(
            row.expected().level == Level::Full || !images.contains("Shipped"),
            "{} boots a release",
            row.name
        );
    }
}

#[test]
fn only_what_the_rows_need_is_installed_and_built() {
    let image = Wanted { images: ["Small".to_owned()].into(), ..Wanted::default() };
    assert_eq!(wanted(&rows("--only demo_cluster"), false), image);
    assert_eq!(wanted(&rows("unit"), true), Wanted::default());
    assert_eq!(rows("unit")[0].needs(), []);
    assert!(rows("process").iter().all(|row| !row.needs().contains(&Need::Qemu)));
    assert!(rows("").iter().all(|row| !row.needs().contains(&Need::Linters)));
}

#[test]
fn process_rows_do_not_wait_for_a_release() {
    let line = "--full --only leave";
    let stages = fresh(0).select(line).stages(&parse(line).unwrap());
    let built = stages.iter().map(|rows| (rows[0].tier, wanted(rows, true).optimised));
    assert_eq!(Vec::from_iter(built), [(Tier::Process, false), (Tier::Vm, true)]);
}

#[test]
fn a_pass_with_fewer_seeds_or_debug_programs_does_not_count_for_a_full_run() {
    for (line, counts) in [
        ("unit", false),
        ("unit --full --only a_header", false),
        ("unit --full", true),
        ("vm", false),
        ("vm --full", true),
        ("process", true),
        ("--only host_mesh", true),
        ("--only host_mesh::a", false),
    ] {
        assert_eq!(rows(line)[0].is_complete(parse(line).unwrap().is_full()), counts, "{line}");
    }
}

#[test]
fn a_full_run_continues_on_the_same_tree_and_starts_over_when_complete() {
    let mut context = fresh(0);
    context.pass(&ALL[1..], 1);
    assert_eq!(context.select("--full").rows, ALL[..1]);
    assert_eq!(context.select("").rows.len(), rows("").len(), "only --full skips rows");
    assert_eq!(context.select("--full --only leave").rows.len(), 2);
    context.files = files(1);
    assert_eq!(context.select("--full").rows.len(), ALL.len());
    context.pass(&ALL, 2);
    let again = context.select("--full");
    assert_eq!([again.rows.len(), again.expired.len()], [ALL.len(); 2]);
}

#[test]
fn limited_runs_reach_every_row_that_fits_although_the_tree_keeps_changing() {
    let mut context = fresh(0);
    context.cached.insert(Build::Kernel);
    let first = context.select("--for 60m");
    assert!(first.rows[..5].iter().all(|row| row.expected().level == Level::Rotating));
    assert_eq!(names(&first.too_long), ["rolling_update", "upgrade_cluster"]);
    for run in 1..=12 {
        context.files = files(run);
        let Selection { rows, left, too_long, .. } = context.select("--for 1h");
        assert!(context.estimate(&rows, true) <= Duration::from_secs(3600));
        assert_eq!(rows.len() + left.len() + too_long.len(), ALL.len());
        context.pass(&rows, run);
    }
    for row in ALL.iter() {
        assert_eq!(
            context.record.passed_at(&row.key()).is_none(),
            first.too_long.contains(row),
            "{}",
            row.key()
        );
    }
}

#[test]
fn ci_runs_the_linters_and_simulations_first_however_little_time_is_left() {
    let line = "--ci --for 1s";
    let stages = fresh(0).select(line).stages(&parse(line).unwrap());
    assert_eq!(names(&stages[0]), ["clippy", "first_cluster", "flake8", "go_vet", "host_sim", "rustfmt"]);
    assert_eq!(fresh(0).fill(stages[1].clone(), Duration::from_secs(1)), (vec![], stages[1].clone()));
    assert!(!parse(line).unwrap().is_full());
}

#[test]
fn a_change_to_a_page_makes_only_its_readers_due() {
    let mut context = fresh(0);
    context.pass(&ALL, 1);
    context.files.as_mut().unwrap().pages.insert("docs/tutorial.md".into(), 1);
    let due = context.select("--full").rows;
    assert!(["tutorial", "unit_tests"].iter().all(|name| names(&due).contains(name)), "{:?}", names(&due));
    assert!(due.len() < 10, "{:?}", names(&due));
}

#[test]
fn ci_has_every_process_row_an_update_and_an_upgrade() {
    let left = fresh(0).select("--ci").left;
    let is_required = |row: &&Planned| {
        row.tier == Tier::Process || ["vm/update", "vm/upgrade"].contains(&row.key().as_str())
    };
    let missing = Vec::from_iter(left.iter().filter(is_required).map(Planned::key));
    assert!(missing.is_empty(), "give these rows the level \"rotating\": {missing:?}");
    assert!(["update", "upgrade"].iter().all(|name| names(&rotating(&fresh(0))).contains(name)));
}

#[test]
fn a_row_is_chosen_only_if_its_builds_fit_too() {
    let row = rows("--only upgrade");
    let warm = Context { cached: [Build::Previous].into(), ..fresh(0) };
    let time = warm.estimate(&row, false);
    assert_eq!(warm.fill(row.clone(), time), (row.clone(), vec![]));
    assert_eq!(fresh(0).fill(row.clone(), time), (vec![], row));
}

#[test]
fn a_shallow_clone_leaves_out_only_the_rotating_rows_that_need_history() {
    let shallow = Context { has_history: false, ..fresh(0) };
    assert_eq!(
        names(&shallow.select("--ci").without_history),
        ["upgrade", "upgrade_cluster", "upgrade_records"]
    );
    assert_eq!(shallow.select("--full").rows.len(), ALL.len());
}

/// Half an hour is what `.ci/run` has left when the dependencies are compiled. No other build is cached here.
#[test]
fn ci_reaches_every_rotating_row_with_a_record_or_without() {
    let (all, time) = (rotating(&fresh(0)), Duration::from_secs(30 * 60));
    let keys = |rows: &[Planned]| BTreeSet::from_iter(rows.iter().map(Planned::key));
    let (mut context, mut seen) = (fresh(0), Vec::new());
    for unix_seconds in 1..=12 {
        let (rows, too_long) = context.fill(rotating(&context), time);
        assert_eq!(names(&too_long), [""; 0], "CI would never run these rows");
        assert!(rows.len() < all.len() && context.estimate(&rows, false) <= time);
        for row in &rows {
            context.record.set(&row.key_of_run(false), Some(Pass { unix_seconds, tree: None }));
        }
        seen.extend(rows);
    }
    assert_eq!(keys(&seen), keys(&all));
    let most_due_on_new_machines = (0..1000).map(|tree| rotating(&fresh(tree)).swap_remove(0));
    assert_eq!(keys(&Vec::from_iter(most_due_on_new_machines)), keys(&all));
}

#[test]
fn unusable_command_lines_are_refused() {
    for line in ["--for 60", "--for 0m", "--for é", "--for 99999999999h", "--for 1h --only a", "--ci --full"]
    {
        assert!(parse(line).is_err(), "{line}");
    }
}
