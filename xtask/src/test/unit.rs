//! The unit tier: the test programs that plain `cargo test` would run, several side by side, and the doctests.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use xtask::build::{self, BuildError, Executable};
use xtask::workspace::Workspace;

use super::expected::Expected;
use super::libtest::{self, Ran};
use super::modules::{self, Module};
use super::planned::HOST_TOOLS;
use super::{Count, Tier, processors};

/// For each program; the slowest takes a minute or two.
const LIMIT: Duration = Duration::from_secs(15 * 60);

/// libtest's arguments for the unit tier. A test that is asked for by name runs even if it belongs to the host tier.
pub fn filter(name: Option<&str>) -> Vec<String> {
    match name {
        Some(name) => vec![name.to_owned()],
        None => {
            Expected::of(Tier::Host, HOST_TOOLS).tests.iter().map(|test| format!("--skip={test}")).collect()
        }
    }
}

/// Compiles the programs that have a test with one of these parts in its name, and no others.
pub fn compile_matching(workspace: &Workspace, parts: &[String]) -> Result<Vec<Executable>, BuildError> {
    let matches = |name: &String| parts.iter().any(|part| name.contains(part));
    let mut programs = workspace.unit_programs();
    programs.retain(|program| names_in(&program.source).iter().any(matches));
    build::some_unit_tests(workspace, &programs)
}

fn names_in(source: &Path) -> BTreeSet<String> {
    modules::of(source).iter().flat_map(Module::tests).collect()
}

/// One test: [`compile_matching`] would find every test that these programs have.
pub fn names_are_found(executables: &[Executable]) -> Ran {
    let mut hidden = Vec::new();
    for executable in executables {
        let found = names_in(&executable.source);
        match libtest::list(executable) {
            Ok(names) => hidden.extend(names.into_iter().filter(|name| !found.contains(name))),
            Err(error) => return Ran { count: libtest::failed(), note: error.to_string(), ..Ran::default() },
        }
    }
    if hidden.is_empty() {
        return Ran { count: Count { passed: 1, ..Count::default() }, ..Ran::default() };
    }
    let note = format!("cannot find {}: extend xtask/src/test/modules.rs", hidden.join(", "));
    Ran { count: libtest::failed(), note, ..Ran::default() }
}

/// Needs cargo's lock, which clippy holds for minutes once the rows have started.
pub fn doctests(workspace: &Workspace) -> Ran {
    let mut command = build::cargo(workspace, "test");
    command.args(["--quiet", "--doc", "--no-fail-fast"]);
    libtest::run(command, LIMIT, |line| println!("{line}"))
}

/// Runs the tests that `filter` selects. What a program printed is shown when it ends, unless it had no such test.
pub fn run(workspace: &Workspace, executables: &[Executable], filter: &[String], all_seeds: bool) -> Ran {
    // The last one is the next: large programs tend to run long.
    let mut waiting: Vec<&Executable> = executables.iter().collect();
    waiting.sort_by_cached_key(|executable| executable.path.metadata().map_or(0, |file| file.len()));
    let (waiting, total) = (Mutex::new(waiting), Mutex::new(Ran::default()));
    let path = without_sbin(&std::env::var_os("PATH").unwrap_or_default());
    let next = || waiting.lock().expect("no holder panics").pop();
    let run = |what: &str, command| {
        let (began, mut output) = (Instant::now(), Vec::new());
        let ran = libtest::run(command, LIMIT, |line| output.push(line));
        if ran.count != Count::default() {
            println!("-- {what}, {:.1} s\n{}", began.elapsed().as_secs_f64(), output.join("\n").trim());
        }
        total.lock().expect("no holder panics").add(what, &ran);
    };
    std::thread::scope(|scope| {
        for _ in 0..processors() {
            scope.spawn(|| {
                while let Some(executable) = next() {
                    let source =
                        executable.source.strip_prefix(&workspace.root).unwrap_or(&executable.source);
                    let mut command = Command::new(&executable.path);
                    command.current_dir(&executable.folder).env("CARGO_MANIFEST_DIR", &executable.folder);
                    command.env("PATH", &path).envs(all_seeds.then_some(("ORAMA_TEST_FULL", "1")));
                    // They wait more than they compute.
                    command.arg(format!("--test-threads={}", 2 * processors())).args(filter);
                    run(&source.display().to_string(), command);
                }
            });
        }
    });
    total.into_inner().expect("no holder panics")
}

/// An ordinary user's `PATH` on Debian lacks these folders. Without them, a test that would fail for that user
/// fails for root too.
fn without_sbin(path: &OsStr) -> OsString {
    let folders = std::env::split_paths(path).filter(|folder| !folder.ends_with("sbin"));
    std::env::join_paths(folders).expect("no folder of a PATH contains its separator")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_tests_get_the_path_of_an_ordinary_user() {
        let roots = "/usr/local/sbin:/usr/local/bin:/usr/sbin/:/usr/bin:/sbin";
        assert_eq!(without_sbin(roots.as_ref()), "/usr/local/bin:/usr/bin");
    }
}
