//! The unit tier: the test programs that plain `cargo test` would run, several side by side, and the doctests.

use std::ffi::{OsStr, OsString};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use xtask::build::{self, Executable};
use xtask::workspace::Workspace;

use super::expected::Expected;
use super::libtest::{self, Ran};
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

/// Needs cargo's lock, which clippy holds for minutes once the rows have started.
pub fn doctests(workspace: &Workspace, name: Option<&str>) -> Ran {
    let mut command = build::cargo(workspace, "test");
    command.args(["--quiet", "--doc", "--no-fail-fast", "--"]).args(name);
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
        add(&mut total.lock().expect("no holder panics"), what, &ran);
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

/// The note names each program that failed, as its output is far above the closing table.
pub fn add(total: &mut Ran, what: &str, ran: &Ran) {
    let Count { passed, failed, ignored } = ran.count;
    total.count.passed += passed;
    total.count.failed += failed;
    total.count.ignored += ignored;
    total.busy += ran.busy;
    if failed > 0 {
        let why = if ran.note.is_empty() { "failed" } else { &ran.note };
        total.note += &format!("{}{what} {why}", if total.note.is_empty() { "" } else { "; " });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_tests_get_the_path_of_an_ordinary_user() {
        let roots = "/usr/local/sbin:/usr/local/bin:/usr/sbin/:/usr/bin:/sbin";
        assert_eq!(without_sbin(roots.as_ref()), "/usr/local/bin:/usr/bin");
    }

    #[test]
    fn a_program_that_failed_is_counted_and_named() {
        let ran = |passed, failed, note: &str| Ran {
            count: Count { passed, failed, ignored: 0 },
            note: note.into(),
            ..Ran::default()
        };
        let mut total = Ran::default();
        add(&mut total, "a.rs", &ran(3, 0, ""));
        add(&mut total, "b.rs", &ran(1, 2, ""));
        add(&mut total, "c.rs", &ran(0, 1, "killed after 900 s"));
        assert_eq!(total.count, Count { passed: 4, failed: 3, ignored: 0 });
        assert_eq!(total.note, "b.rs failed; c.rs killed after 900 s");
    }
}
