//! The order of a run, and what each tier runs: which programs, as whom, and for how long.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_failure::chain;
use xtask::build::{self, BuildError, Executable};
use xtask::host::patient;
use xtask::images::{self, Built, Priority, Wanted};
use xtask::workspace::{TestTarget, Workspace, cargo};

use super::expected::Expected;
use super::libtest::{self, Ran};
use super::selection::{Planned, Selection, Work};
use super::side_by_side::{self, Job};
use super::{Count, Report, Row, Tier, processors, scenarios, unit};

/// Without any cache it checks all dependencies, in what time others leave it.
const CLIPPY_LIMIT: Duration = Duration::from_secs(60 * 60);
/// No row is ended sooner, however short the table expects it to be.
const SHORTEST_LIMIT: Duration = Duration::from_secs(10 * 60);
/// A row is ended after this many times its expected time: machines differ in speed, and rows have neighbours.
const LIMIT_FACTOR: u32 = 6;
/// The host test that builds releases: without any cache it compiles the agent and all services first.
const IMAGE_TEST: (&str, Duration) = ("host_image", Duration::from_secs(60 * 60));
/// Tells host tests which Go services are compiled already: their paths, joined as in `PATH`.
const SERVICES: &str = "ORAMA_TEST_SERVICES";
/// The modules that have Go source of ours outside a patch.
const GO_MODULES: [&str; 2] = ["services/coredns", "services/olric"];
/// The tests of this package run programs of others, and cargo builds a package's programs only for its own tests.
const DEV: (&str, [&str; 3]) = ("orama-dev", ["orama", "orama-gateway", "vault-guardian"]);

pub fn run(workspace: &Workspace, selection: &Selection, wanted: &Wanted, report: &mut Report) {
    if selection.rustfmt {
        report.add(rustfmt(workspace));
    }
    let Some(prepared) = prepare(workspace, selection, wanted, report) else { return };
    let can_run = |row: &&Planned| row.tier == Tier::Host || prepared.built.is_some();
    let mut jobs = Vec::new();
    for row in selection.rows.iter().filter(can_run) {
        let (expected, work) = (Expected::of(row.tier, &row.name), Box::new(|| prepared.run(row)));
        jobs.push(Job { name: row.name.clone(), expected, work });
    }
    if selection.clippy {
        let expected = Expected::of_style("clippy");
        jobs.push(Job { name: "clippy".into(), expected, work: Box::new(|| clippy(workspace)) });
    }
    if selection.go_vet {
        let expected = Expected::of_style("go_vet");
        jobs.push(Job { name: "go_vet".into(), expected, work: Box::new(|| go_vet(workspace)) });
    }
    side_by_side::run(jobs, processors(), |row| report.add(row));
}

/// What the rows run.
struct Prepared<'a> {
    workspace: &'a Workspace,
    executables: Vec<Executable>,
    /// Images and services, when some were wanted and all could be built.
    built: Option<Built>,
}

/// Compiles everything and runs the unit tests, which wait more than they compute, while the images are built. Gives nothing
/// when our code does not compile.
fn prepare<'a>(
    workspace: &'a Workspace,
    selection: &Selection,
    wanted: &Wanted,
    report: &mut Report,
) -> Option<Prepared<'a>> {
    let began = Instant::now();
    let failure = |error: &dyn std::error::Error, so| format!("{}; {so}", chain(error));
    let mut tests = || {
        let (separate, unit) = compile(workspace, selection)?;
        if !separate.is_empty() || !unit.is_empty() {
            report.add(Row::step("build", "programs and tests", began, Ok(())));
        }
        if let Some(name) = &selection.unit {
            report.add(unit::run(workspace, &unit, name, selection.all_seeds));
        }
        Ok::<_, BuildError>(separate)
    };
    let outcome = if *wanted == Wanted::default() {
        tests().map(|executables| (None, executables))
    } else {
        images::build_beside(workspace, wanted, Priority::Lowest, tests)
            .and_then(|(built, executables)| Ok((Some(built), executables?)))
    };
    match outcome {
        Ok((built, executables)) => {
            if let Some(built) = &built {
                let outcome = built.as_ref().map(drop).map_err(|error| failure(error, "no scenario ran"));
                report.add(Row::step("build", "services and images", began, outcome));
            }
            Some(Prepared { workspace, executables, built: built.and_then(Result::ok) })
        }
        Err(error) => {
            report.add(Row::step("build", "programs and tests", began, Err(failure(&error, "no test ran"))));
            None
        }
    }
}

/// The test programs of the rows, and those of the unit tier.
fn compile(
    workspace: &Workspace,
    selection: &Selection,
) -> Result<(Vec<Executable>, Vec<Executable>), BuildError> {
    let targets = selection.targets();
    if selection.unit.is_some() || targets.iter().any(|target| target.package == DEV.0) {
        build::programs(workspace, &DEV.1)?;
    }
    if selection.rows.iter().any(|row| row.tier == Tier::Host) {
        build::probes(workspace)?;
    }
    let separate = build::separate_tests(workspace, &targets)?;
    Ok((separate, if selection.unit.is_some() { build::unit_tests(workspace)? } else { Vec::new() }))
}

impl Prepared<'_> {
    fn run(&self, row: &Planned) -> Row {
        let (tier, began, mut output) = (row.tier.name(), Instant::now(), Vec::new());
        let command = match self.command(row) {
            Ok(command) => command,
            Err(reason) => return Row::step(tier, &row.name, began, Err(reason)),
        };
        if matches!(row.work, Work::Demo { .. }) {
            return step(tier, &row.name, [command], limit(row));
        }
        let ran = libtest::run(command, limit(row), |line| output.push(line));
        Row::new(tier, &row.name, began, ran.counted()).saying(output)
    }

    fn command(&self, row: &Planned) -> Result<Command, String> {
        match &row.work {
            Work::Host(target) => {
                let services: &[PathBuf] = self.built.as_ref().map_or(&[], |built| &built.services);
                let services = std::env::join_paths(services).map_err(|error| error.to_string())?;
                Ok(libtest::as_root(self.workspace, self.executable(target)?, &[(SERVICES, &services)]))
            }
            Work::Scenario(target) => {
                scenarios::command(self.workspace, self.executable(target)?, row.tier, &row.name, &[])
                    .map_err(|error| chain(&error))
            }
            // What `cargo xtask demo` runs once it has built: clippy runs beside it and holds cargo's lock.
            Work::Demo { nodes } => {
                let mut command = Command::new(&self.built.as_ref().ok_or("no image was built")?.tools);
                command.current_dir(&self.workspace.root).args(["demo", "--once", "--built"]);
                command
                    .arg(images::folder(self.workspace))
                    .args(nodes.map(|nodes| format!("--nodes={nodes}")));
                Ok(command)
            }
        }
    }

    fn executable(&self, target: &TestTarget) -> Result<&Executable, String> {
        let found = self.executables.iter().find(|executable| executable.source == target.source);
        found.ok_or_else(|| format!("cargo named no program for {}", target.name))
    }
}

fn limit(row: &Planned) -> Duration {
    if row.name == IMAGE_TEST.0 {
        return IMAGE_TEST.1;
    }
    let expected = Duration::from_secs(Expected::of(row.tier, &row.name).seconds.into());
    SHORTEST_LIMIT.max(LIMIT_FACTOR * expected)
}

fn rustfmt(workspace: &Workspace) -> Row {
    let mut command = cargo();
    command.current_dir(&workspace.root).args(["fmt", "--all", "--check"]);
    step("style", "rustfmt", [command], CLIPPY_LIMIT)
}

/// With the least priority: it works for minutes when there is no cache, and virtual machines leave much time. It has the
/// configuration of the build, so macros and build scripts are not compiled again.
fn clippy(workspace: &Workspace) -> Row {
    // `--all-targets` leaves out tests with `test = false`, even when they are named beside it.
    let separate = workspace.separate_tests().into_iter().map(|target| format!("--test={}", target.name));
    let commands = [vec!["--all-targets".to_owned()], separate.collect()].map(|targets| {
        patient(build::cargo(workspace, "clippy").args(targets).args([
            "--keep-going",
            "--",
            "--deny",
            "warnings",
        ]))
    });
    step("style", "clippy", commands, CLIPPY_LIMIT)
}

/// gofmt and `go vet`, with the flags of the image's build, so that no dependency is compiled again.
fn go_vet(workspace: &Workspace) -> Row {
    let commands = GO_MODULES.into_iter().flat_map(|module| {
        let [mut format, mut vet] = ["gofmt", "go"].map(Command::new);
        format.args(["-d", "."]);
        vet.args(["vet", "-mod=readonly", "-trimpath", "-tags", "osusergo,netgo", "."]);
        vet.env("CGO_ENABLED", "0").env_remove("GOFLAGS");
        [format, vet].map(|mut command| patient(command.current_dir(workspace.root.join(module))))
    });
    step("style", "go_vet", commands, CLIPPY_LIMIT)
}

/// Runs commands that together count as one test.
fn step(tier: &'static str, name: &str, commands: impl IntoIterator<Item = Command>, limit: Duration) -> Row {
    let (began, mut output) = (Instant::now(), Vec::new());
    let mut all = Ran { count: Count { passed: 1, ..Count::default() }, ..Ran::default() };
    for command in commands {
        let ran = libtest::run(command, limit, |line| output.push(line));
        all.busy += ran.busy;
        if !ran.note.is_empty() {
            (all.count, all.note) = (libtest::failed(), ran.note);
        }
    }
    Row::new(tier, name, began, all).saying(output)
}
