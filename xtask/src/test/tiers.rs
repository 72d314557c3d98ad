//! Builds what the rows need, and says what each runs: which programs, as whom, and for how long.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_failure::chain;
use xtask::build::{self, BuildError, Executable};
use xtask::host::patient;
use xtask::images::{self, Built, Priority, Wanted};
use xtask::workspace::{TestTarget, Workspace, cargo};

use super::libtest::{self, Ran};
use super::planned::{self, HOST_IMAGE, Planned, Work};
use super::side_by_side::Job;
use super::{Count, Report, Row, Tier, scenarios, unit};

/// Without any cache it checks all dependencies, in what time others leave it.
const CLIPPY_LIMIT: Duration = Duration::from_secs(60 * 60);
/// No row is ended sooner, however short the table expects it to be.
const SHORTEST_LIMIT: Duration = Duration::from_secs(10 * 60);
/// A row is ended after this many times its expected time: machines differ in speed, and rows have neighbours.
const LIMIT_FACTOR: u32 = 6;
/// Without any cache that host test compiles the agent and all services first.
const HOST_IMAGE_LIMIT: Duration = Duration::from_secs(60 * 60);
/// Tells host tests which Go services are compiled already: their paths, joined as in `PATH`.
const SERVICES: &str = "ORAMA_TEST_SERVICES";
/// Tells a scenario the test programs to run inside its machine, in the same form.
const GUESTS: &str = "ORAMA_TEST_GUESTS";
/// The modules that have Go source of ours outside a patch.
const GO_MODULES: [&str; 2] = ["services/coredns", "services/olric"];
/// The folders with Python source.
const PYTHON_FOLDERS: [&str; 6] =
    ["actors", "cluster", "crates", "dist", "docs", "qemu-tests/tests/scenarios/deploy"];
/// The entry scripts of the container images that tests build.
const SCRIPTS: [&str; 3] = [
    "cluster/cli/tests/host_policy_image/probe.sh",
    "dist/share/orama/examples/tutorial/db/start.sh",
    "qemu-tests/tests/scenarios/deploy/postgres.sh",
];
/// The Python that ships is also type-checked. The libraries that it imports are not installed here.
const TYPED_PYTHON: [&str; 2] =
    ["dist/share/orama/examples/notes/root/app", "dist/share/orama/examples/tutorial"];
/// The tests of these packages run programs of others, and cargo builds a package's programs only for its own tests.
const DEV: ([&str; 2], [&str; 3]) =
    (["orama-dev", "orama-sim"], ["orama", "orama-gateway", "vault-guardian"]);

/// What the rows run.
pub struct Prepared<'a> {
    workspace: &'a Workspace,
    full: bool,
    compiled: Compiled,
    /// Images and services, when some were wanted and all could be built.
    pub built: Option<Built>,
}

#[derive(Default)]
struct Compiled {
    separate: Vec<Executable>,
    unit: Vec<Executable>,
    doctests: Ran,
}

/// Compiles the tests beside the Go services and the images, so that each uses the processors that the other leaves idle.
/// Gives nothing when our code does not compile.
pub fn prepare<'a>(
    workspace: &'a Workspace,
    rows: &[Planned],
    wanted: &Wanted,
    full: bool,
    report: &mut Report,
) -> Option<Prepared<'a>> {
    let began = Instant::now();
    let failure = |error: &dyn std::error::Error, so| format!("{}; {so}", chain(error));
    let mut tests = || {
        let compiled = compile(workspace, rows)?;
        if !compiled.separate.is_empty() || !compiled.unit.is_empty() {
            report.add(Row::step("build", "programs and tests", began, Ok(())));
        }
        Ok::<_, BuildError>(compiled)
    };
    let outcome = if *wanted == Wanted::default() {
        tests().map(|compiled| (None, compiled))
    } else {
        images::build_beside(workspace, wanted, Priority::Normal, tests)
            .and_then(|(built, compiled)| Ok((Some(built), compiled?)))
    };
    match outcome {
        Ok((built, compiled)) => {
            if let Some(built) = &built {
                let outcome = built.as_ref().map(drop).map_err(|error| failure(error, "no scenario ran"));
                report.add(Row::step("build", "services and images", began, outcome));
            }
            Some(Prepared { workspace, full, compiled, built: built.and_then(Result::ok) })
        }
        Err(error) => {
            report.add(Row::step("build", "programs and tests", began, Err(failure(&error, "no test ran"))));
            None
        }
    }
}

fn compile(workspace: &Workspace, rows: &[Planned]) -> Result<Compiled, BuildError> {
    let targets = [planned::targets(rows), planned::guests(workspace, rows)].concat();
    let mut compiled = Compiled::default();
    let is_whole_unit_tier = rows.contains(&Planned::unit(None));
    let parts = rows.iter().flat_map(|row| match row.work {
        Work::Unit => Vec::from_iter(row.filter.clone()),
        _ => row.expected().tests,
    });
    let parts = Vec::from_iter(parts);
    if is_whole_unit_tier {
        compiled.unit = build::unit_tests(workspace)?;
    } else if !parts.is_empty() {
        compiled.unit = unit::compile_matching(workspace, &parts)?;
    }
    if targets.iter().any(|target| DEV.0.contains(&target.package.as_str())) {
        build::programs(workspace, &DEV.1)?;
    }
    if targets.iter().any(|target| target.name != scenarios::TARGET) {
        build::probes(workspace)?;
    }
    compiled.separate = build::separate_tests(workspace, &targets)?;
    if is_whole_unit_tier {
        compiled.doctests = unit::doctests(workspace);
    }
    Ok(compiled)
}

impl Prepared<'_> {
    /// None for a row whose image could not be built.
    pub fn job<'a>(&'a self, row: &'a Planned) -> Option<Job<'a>> {
        let can_run = self.built.is_some() || !matches!(row.tier, Tier::Process | Tier::Vm);
        let failed = |reason| Row::step(row.tier.name(), &row.name, Instant::now(), Err(reason));
        let work = Box::new(move || self.run(row).unwrap_or_else(failed));
        can_run.then(|| Job { name: row.name.clone(), expected: row.expected(), work })
    }

    fn run(&self, row: &Planned) -> Result<Row, String> {
        let (workspace, tier, began) = (self.workspace, row.tier.name(), Instant::now());
        let counted = |ran: Ran| Row::new(tier, &row.name, began, ran.counted());
        let unit_tests = |filter: &[String]| unit::run(workspace, &self.compiled.unit, filter, self.full);
        let tests = |command| {
            let mut output = Vec::new();
            counted(libtest::run(command, limit(row), |line| output.push(line))).saying(output)
        };
        Ok(match &row.work {
            Work::Rustfmt => rustfmt(workspace),
            Work::Clippy => clippy(workspace),
            Work::GoVet => go_vet(workspace),
            Work::Flake8 => flake8(workspace),
            Work::Unit => {
                let mut ran = unit_tests(&unit::filter(row.filter.as_deref()));
                if row.filter.is_none() {
                    ran.add("doctests", &self.compiled.doctests);
                    ran.add("--only", &unit::names_are_found(&self.compiled.unit));
                }
                counted(ran)
            }
            Work::HostTools => counted(unit_tests(&row.expected().tests)),
            Work::Host(target) => {
                let services: &[PathBuf] = self.built.as_ref().map_or(&[], |built| &built.services);
                let services = std::env::join_paths(services).map_err(|error| error.to_string())?;
                let (executable, part) = (self.executable(target)?, row.filter.as_deref());
                let command = || libtest::as_root(workspace, executable, &[(SERVICES, &services)]);
                if let Some(at_once) = row.expected().at_once {
                    let mut names = libtest::list(executable).map_err(|error| error.to_string())?;
                    names.retain(|name| name.contains(part.unwrap_or_default()));
                    let (ran, output) = libtest::run_apart(command, &names, at_once, limit(row));
                    counted(ran).saying(output)
                } else {
                    let mut command = command();
                    command.args(part);
                    tests(command)
                }
            }
            Work::Scenario(target) => {
                let mut guests = Vec::new();
                for guest in planned::guests(workspace, std::slice::from_ref(row)) {
                    guests.push(&self.executable(&guest)?.path);
                }
                let guests = std::env::join_paths(guests).map_err(|error| error.to_string())?;
                let command = scenarios::command(
                    workspace,
                    self.executable(target)?,
                    row.tier,
                    &row.name,
                    &[(GUESTS, &guests)],
                );
                tests(command.map_err(|error| chain(&error))?)
            }
            // What `cargo xtask demo` runs once it has built.
            Work::Demo { nodes } => {
                let mut command = Command::new(&self.built.as_ref().ok_or("no image was built")?.tools);
                command.current_dir(&workspace.root).args(["demo", "--once", "--built"]);
                command.arg(images::folder(workspace)).args(nodes.map(|nodes| format!("--nodes={nodes}")));
                step(tier, &row.name, [command], limit(row))
            }
        })
    }

    fn executable(&self, target: &TestTarget) -> Result<&Executable, String> {
        let found = self.compiled.separate.iter().find(|executable| executable.source == target.source);
        found.ok_or_else(|| format!("cargo named no program for {}", target.name))
    }
}

fn limit(row: &Planned) -> Duration {
    if row.name == HOST_IMAGE {
        return HOST_IMAGE_LIMIT;
    }
    let expected = Duration::from_secs(row.expected().seconds.into());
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
    let [mut all, mut others] = [(); 2].map(|()| build::cargo(workspace, "clippy"));
    all.arg("--all-targets");
    others.args(separate);
    let commands = [all, others, build::cargo_for_release(workspace, "clippy")]
        .map(|mut command| patient(command.args(["--keep-going", "--", "--deny", "warnings"])));
    step("style", "clippy", commands, CLIPPY_LIMIT)
}

/// gofmt and `go vet`, with the flags of the image's build, so that no dependency is compiled again.
fn go_vet(workspace: &Workspace) -> Row {
    let commands = GO_MODULES.into_iter().flat_map(|module| {
        let [mut format, mut vet] = ["gofmt", "go"].map(Command::new);
        format.args(["-d", "."]);
        vet.args([
            "vet",
            "-mod=readonly",
            "-gcflags=all=-dwarf=false",
            "-trimpath",
            "-tags",
            "osusergo,netgo",
            ".",
        ]);
        vet.env("CGO_ENABLED", "0").env_remove("GOFLAGS");
        [format, vet].map(|mut command| patient(command.current_dir(workspace.root.join(module))))
    });
    step("style", "go_vet", commands, CLIPPY_LIMIT)
}

fn flake8(workspace: &Workspace) -> Row {
    let mut command = Command::new("flake8");
    // E203 rejects the spaces that PEP 8 asks for in slices.
    command.args(["--max-line-length=160", "--extend-ignore=E203"]);
    command.current_dir(&workspace.root).args(PYTHON_FOLDERS);
    let mut types = Command::new("mypy");
    types.args([
        "--disallow-untyped-defs",
        "--ignore-missing-imports",
        "--no-site-packages",
        "--cache-dir=/dev/null",
    ]);
    types.current_dir(&workspace.root).args(TYPED_PYTHON);
    let mut scripts = Command::new("shellcheck");
    scripts.current_dir(&workspace.root).args(SCRIPTS);
    step("style", "flake8", [command, types, scripts], SHORTEST_LIMIT)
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
