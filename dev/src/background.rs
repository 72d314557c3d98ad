//! A cluster as a background process: `up --detach`, `down`, and the lock by which one finds the other.

use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::OFlag;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::{LAST_LINE, Up};
use crate::{Failure, quote, say};

/// Holds the process id of the cluster, and stays locked for as long as the cluster or one of its nodes runs.
const PID_FILE: &str = "pid";
/// A machine may wait a minute for its volume to be unmounted.
const STOP_LIMIT: Duration = Duration::from_secs(90);

/// Claims `folder` for this process until the file is closed.
pub fn claim(folder: &Path) -> Result<File, Failure> {
    let mut file = File::options().append(true).create(true).open(folder.join(PID_FILE))?;
    if !lock(&file)? {
        let quoted = quote(std::path::absolute(folder)?.display());
        return Err(format!(
            "cannot start the cluster: one is already running there; stop it with `orama dev down --folder {quoted}`"
        )
        .into());
    }
    file.set_len(0)?;
    file.write_all(std::process::id().to_string().as_bytes())?;
    Ok(file)
}

fn lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Whether the process has this very file open. After a crash the id in it is another's, while the nodes keep the lock;
/// and under sudo, the file may be of any user.
fn is_open_in(pid: i32, file: &File) -> io::Result<bool> {
    let identity = |found: Metadata| (found.dev(), found.ino());
    let own = identity(file.metadata()?);
    let mut open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    Ok(open.any(|entry| entry.path().metadata().is_ok_and(|found| identity(found) == own)))
}

/// Starts the cluster in its own process group and relays its output until it is ready.
pub fn start(up: &Up, cli: &Path) -> Result<(), Failure> {
    let (reader, writer) = io::pipe()?;
    let mut child = Command::new(cli)
        .args(["dev", "up"])
        .args(up.foreground_arguments())
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let mut lines = BufReader::new(reader).lines();
    while let Some(line) = lines.next().transpose()? {
        if let Some(error) = line.strip_prefix("error: ") {
            let rest: String = lines.map_while(Result::ok).map(|line| format!("\n{line}")).collect();
            child.wait()?;
            return Err(format!("{error}{rest}").into());
        }
        say(&line);
        if line.starts_with(LAST_LINE) {
            return Ok(());
        }
    }
    let log = up.place.folder.join("host.log");
    Err(format!("cannot start the cluster: it ended with {}; see {}", child.wait()?, log.display()).into())
}

/// Kills the cluster in `folder`. Its nodes follow, because their standard input closes or their parent is gone.
pub fn stop(folder: &Path) -> Result<(), Failure> {
    let (path, shown) = (folder.join(PID_FILE), folder.display());
    let file =
        File::options().read(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(&path).map_err(|error| {
            format!("cannot find a cluster in {shown}: {error}; pass the --folder that `orama dev up` used")
        })?;
    if lock(&file)? {
        say(&format!("no cluster is running in {shown}"));
        return Ok(());
    }
    let pid = orama_files::read_text(&path, 16)?.parse().ok().filter(|pid| *pid > 1);
    let pid = pid.ok_or_else(|| format!("cannot stop the cluster: {} has no process id", path.display()))?;
    if is_open_in(pid, &file)? {
        let _ended_meanwhile = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    let began = Instant::now();
    while !lock(&file)? {
        if began.elapsed() > STOP_LIMIT {
            return Err(
                format!("cannot stop the cluster: a process still has {} open", path.display()).into()
            );
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    say(&format!("stopped the cluster in {shown}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_claimed_once() {
        let folder = tempfile::tempdir().unwrap();
        let _first = claim(folder.path()).unwrap();
        assert!(claim(folder.path()).unwrap_err().to_string().contains("already running"));
        let pid = std::fs::read_to_string(folder.path().join(PID_FILE)).unwrap();
        assert_eq!(pid, std::process::id().to_string());
    }

    #[test]
    fn a_stale_process_id_is_not_signalled() {
        let folder = tempfile::tempdir().unwrap();
        let mut bystander = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        std::fs::write(folder.path().join(PID_FILE), bystander.id().to_string()).unwrap();
        stop(folder.path()).unwrap();
        let file = File::open(folder.path().join(PID_FILE)).unwrap();
        let holds = |pid: u32| is_open_in(pid.cast_signed(), &file).unwrap();
        assert!(holds(std::process::id()) && !holds(bystander.id()));
        assert!(bystander.wait().unwrap().success());
    }
}
