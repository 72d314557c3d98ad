//! Lists the node's processes, without kernel threads. It reads only `stat` and `status`, because arguments
//! and environments may hold secrets.

use std::cmp::Reverse;
use std::path::Path;
use std::{fs, io};

use nix::unistd::{SysconfVar, sysconf};
use orama_protocol::diagnosis::Process;
use orama_protocol::logs::plain;

use super::Sources;
use crate::facts::is_kernel_thread;

/// The unit of CPU times in `/proc`, the same on every architecture that OramaOS runs on (USER_HZ is 100).
const TICK_MILLIS: u64 = 10;

/// Returns the processes, with the largest resident set first.
pub fn list(proc_root: &Path, sources: &Sources) -> io::Result<Vec<Process>> {
    let page_bytes = sysconf(SysconfVar::PAGE_SIZE)?.unwrap_or(4096) as u64;
    // A process that exits meanwhile is left out.
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let text =
            |name| Some(String::from_utf8_lossy(&fs::read(entry.path().join(name)).ok()?).into_owned());
        let (stat, status) = (text("stat").filter(|stat| !is_kernel_thread(stat))?, text("status")?);
        let uids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        let uid = uids.split_whitespace().next()?.parse().ok()?;
        // The name may contain spaces and brackets. Fields are numbered as in proc_pid_stat(5).
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
        Some(Process {
            pid,
            parent: number(4)? as u32,
            uid,
            name: plain(name),
            service: sources.service_of(uid),
            state: (*fields.first()?).to_owned(),
            threads: number(20)? as u32,
            rss_bytes: number(24)? * page_bytes,
            cpu_millis: (number(14)? + number(15)?) * TICK_MILLIS,
        })
    };
    let mut processes: Vec<Process> = fs::read_dir(proc_root)?.flatten().filter_map(read).collect();
    processes.sort_by_key(|process| (Reverse(process.rss_bytes), process.pid));
    Ok(processes)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_real_process_is_listed_without_its_arguments_or_environment() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("a) R (b");
        symlink("/bin/sh", &program).unwrap();
        let mut command = Command::new(program);
        command.args(["-c", "echo; read line", "hunter2"]).env("PASSWORD", "hunter2");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        symlink(format!("/proc/{}", child.id()), folder.path().join(child.id().to_string())).unwrap();
        let listed = list(folder.path(), &Sources::with_rqlite(folder.path())).unwrap();
        child.wait().unwrap();
        let [process] = &listed[..] else { panic!("{listed:?}") };
        assert_eq!((process.pid, process.parent, process.threads), (child.id(), std::process::id(), 1));
        assert_eq!((process.name.as_str(), process.uid), ("a) R (b", nix::unistd::getuid().as_raw()));
        assert!(!format!("{listed:?}").contains("hunter2"));
    }
}
