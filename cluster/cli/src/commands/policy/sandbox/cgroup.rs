//! The cgroup of one run: named after this process, so that runs of one profile leave each other alone, and emptied
//! however this process ends. The kernel's death signal reaches only the service's first process; what that has forked
//! is killed by a small process of ours that notices the end of this one, or, should both be killed, by the next run.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use orama_sandbox::Cgroup;

use crate::failure::{Exit, Failure};

/// How long processes may take to die of SIGKILL.
pub const DEATH_PATIENCE: Duration = Duration::from_secs(5);
/// What the names of our cgroups begin with; then come service, pid and start time.
const PREFIX: &str = "orama-run.";

/// Where the cgroup of a run of this service goes: the root of the cgroup v2 hierarchy, and a name there.
pub fn place(service: &str) -> Result<(PathBuf, String), Failure> {
    let base = mount()?;
    bury(&base);
    let pid = std::process::id();
    let started = started(pid).ok_or_else(|| Failure::new(Exit::Failed, "cannot read /proc/self/stat"))?;
    Ok((base, format!("{PREFIX}{service}.{pid}-{started}")))
}

fn mount() -> Result<PathBuf, Failure> {
    let mounts = fs::read_to_string("/proc/self/mounts")
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot read /proc/self/mounts: {error}")))?;
    let mut fields = mounts.lines().map(|line| line.split(' ').skip(1));
    let mount = fields.find_map(|mut fields| {
        let place = fields.next()?;
        (fields.next()? == "cgroup2").then(|| PathBuf::from(place))
    });
    mount.ok_or_else(|| {
        Failure::new(Exit::Failed, "cannot create a cgroup: no cgroup v2 hierarchy is mounted").next(
            "mount one: mkdir -p /sys/fs/cgroup/unified && mount -t cgroup2 none /sys/fs/cgroup/unified",
        )
    })
}

/// When a process was started, in clock ticks since boot: with it a pid names one process for ever.
fn started(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may hold anything; the start time is the 20th field after it (proc_pid_stat(5)).
    stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(19)?.parse().ok()
}

/// Kills and removes what runs have left whose process is gone.
fn bury(base: &Path) {
    let entries = fs::read_dir(base).into_iter().flatten().flatten();
    for path in entries.map(|entry| entry.path()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let owner = name.strip_prefix(PREFIX).and_then(|name| name.rsplit_once('.')?.1.split_once('-'));
        let Some((Ok(pid), Ok(start))) = owner.map(|(pid, start)| (pid.parse(), start.parse())) else {
            continue;
        };
        // Its owner may live in a container, where it has another pid: then it holds the lock.
        if started(pid) != Some(start) && lock(&path).is_ok() {
            remove(Cgroup::existing(path));
        }
    }
}

/// Held until the file is closed, by whatever end of its process.
fn lock(cgroup: &Path) -> io::Result<File> {
    let file = File::open(cgroup)?;
    file.try_lock()?;
    Ok(file)
}

fn remove(cgroup: Cgroup) {
    // Whatever is left is tried again by the next run.
    let _gone_or_stuck = cgroup.empty(DEATH_PATIENCE).and_then(|()| cgroup.remove());
}

/// The hold on a cgroup: dropping it kills what is in there and removes it, and so does the end of this process.
pub struct Hold {
    cgroup: Cgroup,
    _lock: File,
    reaper: Child,
}

impl Hold {
    pub fn on(cgroup: &Cgroup) -> io::Result<Hold> {
        let lock = lock(cgroup.path())?;
        let reaper = Command::new("/proc/self/exe")
            .args(["policy", "reap"])
            .arg(cgroup.path())
            // Ends when this process does: nobody else has the other end.
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Ctrl-C is for this process alone.
            .process_group(0)
            .spawn()?;
        Ok(Hold { cgroup: cgroup.clone(), _lock: lock, reaper })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        remove(self.cgroup.clone());
        drop(self.reaper.stdin.take());
        let _nothing_left_to_do = self.reaper.wait();
    }
}

/// `orama policy reap CGROUP`: waits for the end of who started it, then kills what is left in the cgroup.
pub fn reap(path: &Path) -> ExitCode {
    let is_ours = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX));
    if is_ours && io::copy(&mut io::stdin(), &mut io::sink()).is_ok() {
        remove(Cgroup::existing(path.to_owned()));
    }
    ExitCode::SUCCESS
}
