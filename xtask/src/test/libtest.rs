//! Runs one command, hands on its output line by line and adds up libtest's summaries.
//! Every run has a limit; what is over it is ended.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, PipeReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use xtask::build::Executable;
use xtask::workspace::Workspace;
use xtask::{host, setup};

use super::Count;

/// The limit on a panic's text where it is repeated at the end of a run.
const PANIC_CHARS: usize = 400;

/// How a command ended. The note is empty unless it failed.
#[derive(Debug, Default)]
pub struct Ran {
    pub count: Count,
    pub note: String,
    /// Processor time of the command and of all that it waited for.
    pub busy: Duration,
}

impl Ran {
    /// The note names each part that failed, as its output is far above the closing table.
    pub fn add(&mut self, what: &str, part: &Self) {
        let Count { passed, failed, ignored } = part.count;
        self.count.passed += passed;
        self.count.failed += failed;
        self.count.ignored += ignored;
        self.busy += part.busy;
        if failed > 0 {
            let why = if part.note.is_empty() { "failed" } else { &part.note };
            self.note += &format!("{}{what} {why}", if self.note.is_empty() { "" } else { "; " });
        }
    }

    /// A program that ran no test has failed.
    pub fn counted(self) -> Self {
        if self.count == Count::default() {
            return Self { count: failed(), note: "ran no test".into(), ..self };
        }
        self
    }
}

/// A test program as root, with what such tests expect around them and the further variables.
pub fn as_root(workspace: &Workspace, executable: &Executable, more: &[(&str, &OsStr)]) -> Command {
    let (packages, debian_12) = (setup::unpacked_folder(workspace), setup::debian_12_folder(workspace));
    let xtask = std::env::current_exe().unwrap_or_default();
    let probes = xtask::build::probes_folder(workspace);
    let variables = [
        ("ORAMA_TEST_PROBES", probes.as_os_str()),
        ("CARGO_MANIFEST_DIR", executable.folder.as_os_str()),
        ("CARGO_TARGET_DIR", workspace.target.as_os_str()),
        ("ORAMA_TEST_PACKAGES", packages.as_os_str()),
        ("ORAMA_TEST_DEBIAN_12", debian_12.as_os_str()),
        ("ORAMA_TEST_XTASK", xtask.as_os_str()),
        // No test asks Debian's real snapshot service.
        ("ORAMA_DEBIAN_SNAPSHOT", OsStr::new("")),
        ("RUST_BACKTRACE", OsStr::new("1")),
    ];
    let mut command = host::as_root(executable.path.as_os_str(), &[&variables, more].concat());
    // One at a time: the tests of one row share a node, and two cores run one node well.
    command.current_dir(&executable.folder).arg("--test-threads=1");
    command
}

/// The names of a program's tests.
pub fn list(executable: &Executable) -> std::io::Result<Vec<String>> {
    let output = Command::new(&executable.path).args(["--list", "--format", "terse"]).output()?;
    if !output.status.success() {
        return Err(std::io::Error::other(format!(
            "{} ended with {}",
            executable.path.display(),
            output.status
        )));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Runs each test in its own process, `at_once` at a time. Threads would share their descriptors with each other's
/// children, which keeps files and mounts busy. Gives their output, test by test.
pub fn run_apart(
    command: impl Fn() -> Command + Sync,
    tests: &[String],
    at_once: usize,
    limit: Duration,
) -> (Ran, Vec<String>) {
    let (began, waiting) = (Instant::now(), Mutex::new(tests.iter()));
    let next = || waiting.lock().expect("no holder panics").next();
    let all = Mutex::new((Ran::default(), Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(|| {
                while let Some(test) = next() {
                    let (mut one, mut output) = (command(), Vec::new());
                    one.args(["--exact", test]);
                    let ran = run(one, limit.saturating_sub(began.elapsed()), |line| output.push(line));
                    output.retain(|line| !line.is_empty() && line != "running 1 test");
                    let (total, lines) = &mut *all.lock().expect("no holder panics");
                    total.add(test, &ran.counted());
                    lines.extend(output);
                }
            });
        }
    });
    all.into_inner().expect("no holder panics")
}

/// Runs the command to its end; `tell` gets each line that it writes.
pub fn run(mut command: Command, limit: Duration, mut tell: impl FnMut(String)) -> Ran {
    let started = Instant::now();
    let (reader, mut child) = match start(&mut command) {
        Ok(started) => started,
        Err(error) => {
            return Ran { count: failed(), note: format!("could not be started: {error}"), ..Ran::default() };
        }
    };
    // It has the writing end of the pipe, whose last copy must close when the child's do.
    drop(command);
    // Bound 1024: a reader that lags makes the tests wait, nothing is lost.
    let (sender, lines) = mpsc::sync_channel(1024);
    std::thread::spawn(move || {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                return;
            }
        }
    });
    let (mut count, mut panic) = (Count::default(), LastPanic::default());
    let late = loop {
        match lines.recv_timeout(limit.saturating_sub(started.elapsed())) {
            Ok(line) => {
                add(&mut count, &line);
                panic.read(&line);
                tell(line);
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => break false,
            Err(mpsc::RecvTimeoutError::Timeout) => break true,
        }
    };
    if late {
        end(&child);
    }
    let busy = processor_time(&child);
    let note = match child.wait() {
        _ if late => format!("killed after {} s", limit.as_secs()),
        Ok(status) if status.success() => String::new(),
        Ok(status) => format!("ended with {status}"),
        Err(error) => format!("could not be waited for: {error}"),
    };
    let (count, note) = judge(count, note, panic);
    Ran { count, note, busy }
}

/// Both outputs go through one pipe, so that what belongs together stays so.
fn start(command: &mut Command) -> std::io::Result<(PipeReader, Child)> {
    let (reader, writer) = std::io::pipe()?;
    let child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
    Ok((reader, child))
}

/// Waits for the end, and reads what it cost before the child is gone for good.
fn processor_time(child: &Child) -> Duration {
    /// Fields behind the name, which may have spaces itself: user, system, and both again of children waited for.
    const TIMES: std::ops::Range<usize> = 11..15;
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap_or(i32::MAX));
    // No cost is known of a child that cannot be waited for; the wait that follows says why.
    let _ = waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT);
    let line = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields: Vec<&str> = line.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks: u64 =
        fields.get(TIMES).unwrap_or_default().iter().filter_map(|field| field.parse::<u64>().ok()).sum();
    // Always 100 a second on Linux, whatever the kernel itself counts in.
    Duration::from_millis(10 * ticks)
}

/// SIGTERM first: sudo passes it on to the program it runs, and SIGKILL it cannot.
/// What the program started itself dies with it (the harness asks the kernel for that).
fn end(child: &Child) {
    let Ok(pid) = i32::try_from(child.id()).map(Pid::from_raw) else { return };
    let gone = || waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT);
    // It may have ended in this moment; then there is nobody left to signal.
    let _ = kill(pid, Signal::SIGTERM);
    let asked = Instant::now();
    while asked.elapsed() < Duration::from_secs(5) {
        if !matches!(gone(), Ok(WaitStatus::StillAlive)) {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let _ = kill(pid, Signal::SIGKILL);
}

/// A program that ended badly without a failed test (did not build, crashed, hung) is one failure.
fn judge(mut count: Count, note: String, panic: LastPanic) -> (Count, String) {
    if note.is_empty() {
        return (count, note);
    }
    if count.failed > 0 && !note.starts_with("killed") {
        return (count, panic.text.chars().take(PANIC_CHARS).collect());
    }
    count.failed += 1;
    (count, note)
}

/// The last panic in a program's output, as one line. A test may cause earlier ones on purpose.
#[derive(Default)]
struct LastPanic {
    text: String,
    is_open: bool,
}

impl LastPanic {
    fn read(&mut self, line: &str) {
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            *self = Self { text: line.into(), is_open: true };
        } else if line.is_empty() || line.starts_with("note: run with") || line == "stack backtrace:" {
            self.is_open = false;
        } else if self.is_open {
            self.text.extend([" ", line.trim()]);
        }
    }
}

pub fn failed() -> Count {
    Count { failed: 1, ..Count::default() }
}

/// Adds a line such as `test result: FAILED. 3 passed; 1 failed; 0 ignored; 0 measured; …`.
fn add(count: &mut Count, line: &str) {
    let Some(rest) = line.strip_prefix("test result: ") else { return };
    for part in rest.split(&['.', ';'][..]) {
        let mut words = part.split_whitespace();
        let (Some(number), Some(what)) = (words.next(), words.next()) else { continue };
        let Ok(number) = number.parse::<u64>() else { continue };
        match what {
            "passed" => count.passed += number,
            "failed" => count.failed += number,
            "ignored" => count.ignored += number,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(120);

    #[test]
    fn summaries_add_up() {
        let mut count = Count::default();
        add(&mut count, "running 4 tests");
        add(
            &mut count,
            "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.01s",
        );
        add(
            &mut count,
            "test result: FAILED. 2 passed; 5 failed; 0 ignored; 0 measured; 9 filtered out; finished in 1.00s",
        );
        assert_eq!(count, Count { passed: 5, failed: 5, ignored: 1 });
    }

    #[test]
    fn a_program_that_failed_is_counted_and_named() {
        let ran = |passed, failed, note: &str| Ran {
            count: Count { passed, failed, ignored: 0 },
            note: note.into(),
            ..Ran::default()
        };
        let mut total = Ran::default();
        total.add("a.rs", &ran(3, 0, ""));
        total.add("b.rs", &ran(1, 2, ""));
        total.add("c.rs", &ran(0, 1, "killed after 900 s"));
        assert_eq!(total.count, Count { passed: 4, failed: 3, ignored: 0 });
        assert_eq!(total.note, "b.rs failed; c.rs killed after 900 s");
    }

    #[test]
    fn tests_that_run_apart_run_at_once_and_are_counted_together() {
        let folder = tempfile::tempdir().unwrap();
        // Each waits until the other has begun.
        let script = "touch $1; until [ -e a -a -e b ]; do sleep 0.1; done; echo test result: ok. 1 passed; [ $1 = a ]";
        let command = || {
            let mut command = Command::new("/bin/sh");
            command.current_dir(folder.path()).args(["-c", script]);
            command
        };
        let (ran, lines) = run_apart(command, &["a".into(), "b".into()], 2, PATIENCE);
        assert_eq!((ran.count.passed, ran.count.failed, lines.len()), (2, 1, 2));
        assert!(ran.note.starts_with("b ended with"), "{}", ran.note);
    }

    fn shell(script: &str, limit: Duration) -> (Ran, Vec<String>) {
        let (mut command, mut lines) = (Command::new("/bin/sh"), Vec::new());
        command.args(["-c", script]);
        let ran = run(command, limit, |line| lines.push(line));
        (ran, lines)
    }

    #[test]
    fn a_program_that_dies_without_a_summary_is_a_failure() {
        let (ran, lines) = shell("echo one; echo two >&2; exit 1", PATIENCE);
        assert_eq!(ran.count, failed());
        assert!(ran.note.contains("exit status: 1"), "{}", ran.note);
        assert_eq!(lines, ["one", "two"]);
    }

    #[test]
    fn the_note_of_a_failed_test_is_its_last_panic() {
        let output = "thread 'a' (7) panicked at a.rs:1:1:\non purpose\n\n\
                      thread 'a' (7) panicked at a.rs:9:5:\nnot equal\n  left: 1\nstack backtrace:\n  0: a\n\
                      test result: FAILED. 0 passed; 1 failed";
        let (ran, _) = shell(&format!("echo \"{output}\"; exit 101"), PATIENCE);
        assert_eq!(ran.count, failed());
        assert_eq!(ran.note, "thread 'a' (7) panicked at a.rs:9:5: not equal left: 1");
    }

    #[test]
    fn a_program_over_its_limit_is_killed_and_counted() {
        // A program that is not killed makes this test outlast the limit of the unit tier.
        let (ran, _) = shell("exec sleep 3600", Duration::from_millis(200));
        assert_eq!(ran.count, failed());
        assert!(ran.note.starts_with("killed"), "{}", ran.note);
    }

    #[test]
    fn the_time_of_a_programs_own_programs_counts() {
        let work = "i=0; while [ $i -lt 400000 ]; do i=$((i+1)); done";
        let (ran, _) = shell(&format!("/bin/sh -c '{work}'; true"), PATIENCE);
        assert!(ran.busy > Duration::from_millis(20), "{:?}", ran.busy);
    }
}
