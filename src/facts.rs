//! Facts about the running machine for the status: the agent's memory, processes with uid 0, and disk space.
//! They are read at each call and never cached.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

/// The flag in field 9 of `/proc/PID/stat` that marks a kernel thread (`include/linux/sched.h`).
const PF_KTHREAD: u64 = 0x0020_0000;
/// The programs that `orama_volume` runs as root, each with a deadline.
const HELPERS: [&str; 3] = ["/usr/sbin/cryptsetup", "/usr/sbin/mkfs.ext4", "/usr/sbin/e2fsck"];

/// Returns the resident set of this process in bytes, or 0 if `/proc` cannot be read.
pub fn rss_bytes() -> u64 {
    let statm = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
    let page_bytes = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten().unwrap_or(4096);
    pages * page_bytes as u64
}

/// Returns how full the file system is, in percent. Like `df`, it leaves out the blocks reserved for root.
pub fn disk_percent(path: &Path) -> Option<u8> {
    let size = nix::sys::statvfs::statvfs(path).ok()?;
    let used = size.blocks().saturating_sub(size.blocks_free());
    u8::try_from((100 * used).div_ceil((used + size.blocks_available()).max(1))).ok()
}

/// Returns how many processes below `proc_root` run with a real, effective, saved or file-system uid of 0.
/// Kernel threads and the agent's own helpers are not counted, so the count of a sound node is always 1.
pub fn root_processes(proc_root: &Path) -> u32 {
    count_root_processes(proc_root, &HELPERS.map(Path::new))
}

fn count_root_processes(proc_root: &Path, helpers: &[&Path]) -> u32 {
    let Ok(entries) = fs::read_dir(proc_root) else { return 0 };
    // Until its `execve`, a helper or a service still runs the agent's program as root.
    let agent = proc_root.join("self/exe");
    let programs = helpers.iter().copied().chain([agent.as_path()]);
    let expected = Vec::from_iter(programs.filter_map(|program| file_id(program).ok()));
    let processes = entries
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .filter(|entry| is_counted(&entry.path(), &expected));
    processes.count() as u32
}

/// Whether the process has uid 0, and is neither a kernel thread nor a child that runs an `expected` program.
fn is_counted(process: &Path, expected: &[(u64, u64)]) -> bool {
    // The program is read before the uids, because a service drops root before its `execve`.
    let runs_expected = match file_id(&process.join("exe")) {
        Ok(program) => expected.contains(&program),
        // A process that has exited has no program.
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    let Ok(stat) = fs::read_to_string(process.join("stat")) else { return false };
    let Ok(status) = fs::read_to_string(process.join("status")) else { return false };
    let uids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    let is_root = uids.is_some_and(|uids| uids.split_whitespace().any(|uid| uid == "0"));
    let is_helper = runs_expected && stat_field(&stat, 4) == Some(u64::from(std::process::id()));
    is_root && !is_helper && !is_kernel_thread(&stat)
}

/// Returns the device and inode, which identify a file in every mount namespace.
fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|file| (file.dev(), file.ino()))
}

pub fn is_kernel_thread(stat: &str) -> bool {
    stat_field(stat, 9).is_some_and(|flags| flags & PF_KTHREAD != 0)
}

/// Returns a numeric field, numbered as in proc_pid_stat(5). Fields are counted from the last `)`, since the
/// command name may hold spaces and brackets.
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    stat.rsplit_once(") ")?.1.split(' ').nth(number - 3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_root_process_counts_but_kernel_threads_and_the_agents_helpers() {
        const ROOT: &str = "0\t0\t0\t0";
        const USER: u64 = 0x0040_0100;
        let own = std::process::id();
        for (what, parent, flags, uids, program, count) in [
            ("the agent", 0, USER, ROOT, "agent", 1),
            ("a kernel thread", 0, PF_KTHREAD, ROOT, "none", 0),
            ("a service", own, USER, "1001\t1001\t1001\t1001", "service", 0),
            ("a service with a saved uid of 0", own, USER, "1001\t1001\t0\t1001", "service", 1),
            ("a service that runs as root", own, USER, ROOT, "service", 1),
            ("a child before its execve", own, USER, ROOT, "agent", 0),
            ("a helper", own, USER, ROOT, "cryptsetup", 0),
            ("a helper that has exited", own, USER, ROOT, "none", 0),
            ("a helper that another process started", own + 1, USER, ROOT, "cryptsetup", 1),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let path = |name: &str| folder.path().join(name);
            for name in ["agent", "service", "cryptsetup"] {
                fs::write(path(name), "").unwrap();
            }
            for (process, program) in [("self", "agent"), ("300", program)] {
                fs::create_dir(path(process)).unwrap();
                std::os::unix::fs::symlink(path(program), path(process).join("exe")).unwrap();
            }
            fs::write(path("300/stat"), format!("300 (x) y) S {parent} 1 1 0 -1 {flags} 0 0")).unwrap();
            fs::write(path("300/status"), format!("Name:\tx\nUid:\t{uids}\n")).unwrap();
            assert_eq!(count_root_processes(folder.path(), &[path("cryptsetup").as_path()]), count, "{what}");
        }
    }

    #[test]
    fn own_memory_is_known() {
        assert!(rss_bytes() > 100 * 1024);
    }
}
