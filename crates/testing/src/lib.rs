//! What the tests of several packages share. It depends on no other crate of ours, so that every package can use it.

#![forbid(unsafe_code)]

pub mod command_line;
pub mod images;
pub mod manual;
pub mod net;
pub mod releases;
pub mod wait;

#[cfg(test)]
mod tests;

use std::process::Child;
use std::time::{Duration, Instant};

// Tests find fixtures by the path that they were compiled in. Cargo does not track that path, so clones that share a
// target directory would read each other's files. It does track this variable, and so compiles this crate again
// in another clone, and with it the tests of every package that depends on it.
const _: Option<&str> = option_env!("ORAMA_CHECKOUT");

/// A child process that is killed when the test ends, however it ends.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _already_exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Moves this thread, and what it starts, into a new network namespace that has only loopback.
#[cfg(target_os = "linux")]
pub fn isolate_network() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("run as root: cargo xtask test host");
    let status = std::process::Command::new("/sbin/ip").args(["link", "set", "lo", "up"]).status();
    assert!(status.expect("Debian's package iproute2").success(), "cannot bring up loopback");
}

/// Passes each packet from `receive` to `send` after `delay`, in order, until `receive` returns `None`. It stands in
/// for netem, which not every kernel has.
pub fn delay_packets(
    delay: Duration,
    mut receive: impl FnMut() -> Option<Vec<u8>> + Send + 'static,
    mut send: impl FnMut(&[u8]) + Send + 'static,
) {
    let (queue, queued) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        while let Some(packet) = receive() {
            queue.send((Instant::now() + delay, packet)).expect("the sending thread runs");
        }
    });
    std::thread::spawn(move || {
        for (due, packet) in queued {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            send(&packet);
        }
    });
}

/// The processor time that this thread spends on `work`. Unlike elapsed time, it does not count other programs' turns.
#[cfg(target_os = "linux")]
pub fn processor_time(work: impl FnOnce()) -> Duration {
    let now =
        || Duration::from(nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("the thread's clock"));
    let before = now();
    work();
    now() - before
}

/// Reports something that a test cannot check on this machine. libtest does not capture the line, and
/// `cargo xtask test` repeats it at the end of the run.
pub fn not_checked(what: &str) {
    use std::io::Write as _;
    std::io::stderr().write_all(format!("not checked: {what}\n").as_bytes()).expect("standard error is open");
}

/// Returns the program that cargo built for the test. Under `cargo xtask bench` it returns the program of the same
/// name that a release ships instead.
pub fn measured_program(built: &str) -> std::path::PathBuf {
    let built = std::path::PathBuf::from(built);
    match (std::env::var_os("ORAMA_TEST_RELEASE_PROGRAMS"), built.file_name()) {
        (Some(folder), Some(name)) => std::path::Path::new(&folder).join(name),
        _ => built,
    }
}
