//! Mounts an ext4, with e2fsck first if it has errors on record or does not mount, and says whether a mounted one is sound.
//! Only repairs that need no decision are made (`-p`). What they cannot fix is mounted read-only, and so kept as it is.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sys::stat::{major, minor};
use nix::sys::statvfs::{FsFlags, statvfs};

use super::superblock::{self, has_errors};
use crate::program::Run;

const E2FSCK: &str = "/usr/sbin/e2fsck";
/// Terabytes of small files on a rotating disk.
const E2FSCK_TIMEOUT: Duration = Duration::from_secs(12 * 3600);
/// It prints a line for each repair, and is killed above this.
const OUTPUT_LIMIT_BYTES: usize = 32 << 20;
/// Bits of its exit code that mean "errors corrected" (e2fsck(8)).
const CORRECTED: i32 = 1 | 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Sound,
    /// The kernel has met an error. Newer kernels then refuse writes without marking the mount read-only.
    Failed,
    ReadOnly,
}

/// `nosuid,nodev`: nothing on the volume may grant a privilege. `noatime`: reading must not write.
/// `errors=remount-ro`: a broken file system must not get worse. `options` are ext4's own, or empty.
pub fn mount_checked(device: &Path, root: &Path, options: &str) -> io::Result<()> {
    let attempt = |more: MsFlags, options: &str| {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME | more;
        mount(Some(device), root, Some("ext4"), flags, Some(format!("errors=remount-ro,{options}").as_str()))
    };
    superblock::restore(device)?;
    if !has_errors(device)? {
        match attempt(MsFlags::empty(), options) {
            // An error may have reached only the journal, which mounting has now replayed.
            Ok(()) if has_errors(device)? => super::unmount(root)?,
            Ok(()) => return Ok(()),
            Err(Errno::EUCLEAN | Errno::EBADMSG | Errno::EINVAL | Errno::EIO | Errno::ESRCH) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    let Err(damage) = preen(device) else { return Ok(attempt(MsFlags::empty(), options)?) };
    tracing::error!("{damage}; mounting it read-only");
    // The second form needs no journal.
    let mounted = attempt(MsFlags::MS_RDONLY, options).or_else(|_| attempt(MsFlags::MS_RDONLY, "noload"));
    mounted.map_err(|errno| io::Error::other(format!("{errno}; {damage}; replace the node")))
}

pub(super) fn preen(device: &Path) -> Result<(), String> {
    let name = device.display().to_string();
    tracing::warn!("the file system on {name} is damaged; checking it, which can take a long time");
    let run = Run {
        program: Path::new(E2FSCK),
        arguments: &["-f", "-p", &name],
        stdin: b"",
        stdout_limit: OUTPUT_LIMIT_BYTES,
        timeout: E2FSCK_TIMEOUT,
    };
    let finished =
        run.finish().map_err(|error| format!("cannot check the file system on {name}: {error}"))?;
    let report = String::from_utf8_lossy(&finished.stdout);
    let lines: Vec<&str> = report.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = lines[lines.len().saturating_sub(3)..].join(" ");
    if finished.code & !CORRECTED != 0 {
        let first = finished.stderr.lines().next().unwrap_or_default();
        return Err(format!("cannot repair the file system on {name} without losing data: {last} {first}"));
    }
    tracing::warn!("repaired the file system on {name}: {last}");
    Ok(())
}

/// Of the file system that holds `path`. One that is not an ext4 can only be read-only or sound.
pub fn condition(path: &Path) -> io::Result<Condition> {
    if statvfs(path)?.flags().contains(FsFlags::ST_RDONLY) {
        return Ok(Condition::ReadOnly);
    }
    let device = path.metadata()?.dev();
    let block = std::fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device)));
    let errors = block.ok().and_then(|block| {
        std::fs::read_to_string(Path::new("/sys/fs/ext4").join(block.file_name()?).join("errors_count")).ok()
    });
    Ok(if errors.is_some_and(|count| count.trim() != "0") { Condition::Failed } else { Condition::Sound })
}
