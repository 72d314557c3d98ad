//! Reaps orphans, the processes whose parent died and that the kernel reparented to PID 1. Children that the
//! agent started are left to their owners, which reap them by pidfd within milliseconds; `waitpid(-1)` would
//! steal their exit codes. A child counts as an orphan once it has been a zombie in two scans in a row.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

/// The time between two scans. The code that started a child has this long to reap it.
pub(crate) const SCAN_EVERY: Duration = Duration::from_secs(2);

/// A zombie, told apart from a later process with the same number by its start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Zombie {
    pub pid: i32,
    /// Clock ticks since boot, field 22 of /proc/PID/stat.
    pub started_ticks: u64,
}

/// Remembers the zombies of the previous scan.
#[derive(Debug, Default)]
pub struct Orphans {
    seen: BTreeSet<Zombie>,
}

impl Orphans {
    /// Returns the zombies that the previous scan also found, which nothing is going to reap.
    pub fn scan(&mut self, now: BTreeSet<Zombie>) -> Vec<Zombie> {
        let orphans = now.intersection(&self.seen).copied().collect();
        self.seen = now;
        orphans
    }
}

/// Reaps orphans for as long as PID 1 lives.
pub async fn keep_collecting() {
    let mut known = Orphans::default();
    loop {
        tokio::time::sleep(SCAN_EVERY).await;
        collect(&mut known, Path::new("/proc"), 1);
    }
}

/// Scans once, and returns how many orphans were reaped.
pub fn collect(orphans: &mut Orphans, proc_root: &Path, parent: i32) -> usize {
    let unwanted = orphans.scan(zombies_of(proc_root, parent));
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG;
    unwanted.iter().filter(|z| waitid(Id::Pid(Pid::from_raw(z.pid)), flags).is_ok()).count()
}

fn zombies_of(proc_root: &Path, parent: i32) -> BTreeSet<Zombie> {
    let Ok(entries) = fs::read_dir(proc_root) else { return BTreeSet::new() };
    entries
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok())
        .filter_map(|stat| zombie_in(&stat, parent))
        .collect()
}

/// Parses one line of `/proc/PID/stat`, and returns the process if it is a zombie child of `parent`. Fields
/// are counted from the last `)`, since the command name may hold spaces and brackets.
fn zombie_in(stat: &str, parent: i32) -> Option<Zombie> {
    let pid = stat.split(' ').next()?.parse().ok()?;
    let mut fields = stat.get(stat.rfind(')')? + 2..)?.split(' ');
    let (state, ppid) = (fields.next()?, fields.next()?.parse::<i32>().ok()?);
    // Fields 3 and 4 are consumed; field 22 is the 18th after them.
    let started_ticks = fields.nth(17)?.parse().ok()?;
    (state == "Z" && ppid == parent).then_some(Zombie { pid, started_ticks })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(pid: i32, state: &str, ppid: i32, started: u64) -> String {
        format!("{pid} (a ) b) {state} {ppid} 1 1 0 -1 4228 0 0 0 0 0 0 0 0 20 0 1 0 {started} 0 0")
    }

    #[test]
    fn reads_state_parent_and_start_past_a_hostile_name() {
        assert_eq!(zombie_in(&stat(7, "Z", 1, 55), 1), Some(Zombie { pid: 7, started_ticks: 55 }));
        assert_eq!(zombie_in(&stat(7, "S", 1, 55), 1), None);
        assert_eq!(zombie_in(&stat(7, "Z", 3, 55), 1), None);
        assert_eq!(zombie_in("garbage", 1), None);
    }

    #[test]
    fn only_a_zombie_seen_twice_is_an_orphan() {
        let (a, b) = (Zombie { pid: 5, started_ticks: 1 }, Zombie { pid: 5, started_ticks: 2 });
        let mut orphans = Orphans::default();
        assert!(orphans.scan([a].into()).is_empty());
        assert!(orphans.scan([b].into()).is_empty(), "same number, another process");
        assert_eq!(orphans.scan([b].into()), [b]);
    }

    #[test]
    #[allow(clippy::zombie_processes, reason = "a child that nobody waits for is what is tested")]
    fn a_real_orphan_is_collected_and_an_owned_child_is_not_stolen() {
        let me = std::process::id() as i32;
        // The real /proc also lists the children of other tests, which a scan would take from them.
        let proc = tempfile::tempdir().unwrap();
        let zombie = || {
            let child = std::process::Command::new("/bin/true").spawn().unwrap();
            let pid = child.id().to_string();
            std::os::unix::fs::symlink(Path::new("/proc").join(&pid), proc.path().join(&pid)).unwrap();
            orama_testing::wait::blocking::until("a zombie", || !zombies_of(proc.path(), me).is_empty());
            child
        };
        let (mut owned, mut orphans) = (zombie(), Orphans::default());
        // The first scan only records the zombie, so its owner still gets the exit code.
        assert_eq!(collect(&mut orphans, proc.path(), me), 0);
        assert!(owned.wait().unwrap().success());

        let pid = zombie().id();
        assert_eq!(collect(&mut orphans, proc.path(), me), 0);
        assert_eq!(collect(&mut orphans, proc.path(), me), 1);
        assert!(!Path::new(&format!("/proc/{pid}")).exists());
    }
}
