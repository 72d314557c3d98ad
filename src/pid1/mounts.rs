//! The file systems that a node needs before anything else runs, and the cgroup controllers of the services.
//! The root file system itself was verified and mounted by the initramfs.

use std::fs;
use std::io;
use std::path::Path;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};

const NOSUID_NODEV_NOEXEC: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NODEV).union(MsFlags::MS_NOEXEC);

/// The type, target, flags and options of each mount, in order. The sizes limit how much memory a runaway
/// writer can take.
const EARLY_MOUNTS: [(&str, &str, MsFlags, &str); 8] = [
    ("proc", "/proc", NOSUID_NODEV_NOEXEC, ""),
    ("sysfs", "/sys", NOSUID_NODEV_NOEXEC, ""),
    ("devtmpfs", "/dev", MsFlags::MS_NOSUID.union(MsFlags::MS_NOEXEC), "mode=0755"),
    ("tmpfs", "/run", NOSUID_NODEV_NOEXEC, "mode=0755,size=16m"),
    ("tmpfs", "/tmp", NOSUID_NODEV_NOEXEC, "mode=1777,size=16m"),
    ("cgroup2", "/sys/fs/cgroup", NOSUID_NODEV_NOEXEC, "nsdelegate,memory_recursiveprot"),
    ("efivarfs", "/sys/firmware/efi/efivars", NOSUID_NODEV_NOEXEC, ""),
    ("pstore", super::panic::FOLDER, NOSUID_NODEV_NOEXEC, ""),
];
/// The file systems that a machine without UEFI may lack.
const OPTIONAL: [&str; 2] = ["efivarfs", "pstore"];

/// The cgroup controllers that limit services. The agent stays in the root group, which has no limits.
const CONTROLLERS: [&str; 4] = ["memory", "pids", "cpu", "io"];

#[derive(Debug, thiserror::Error)]
pub enum EarlyMountError {
    #[error("cannot mount {kind} at {target}")]
    Mount { kind: &'static str, target: &'static str, source: Errno },
    #[error("cannot enable the cgroup controllers for services")]
    Controllers(#[source] io::Error),
    #[error("cannot create /run/orama")]
    RunFolder(#[source] io::Error),
}

/// Mounts everything in [`EARLY_MOUNTS`] and enables the cgroup controllers. A target that the initramfs
/// already mounted is left as it is.
pub fn mount_early() -> Result<(), EarlyMountError> {
    for (kind, target, flags, data) in EARLY_MOUNTS {
        match mount(Some(kind), target, Some(kind), flags, Some(data)) {
            Ok(()) | Err(Errno::EBUSY) => {}
            Err(_) if OPTIONAL.contains(&kind) => {}
            Err(source) => return Err(EarlyMountError::Mount { kind, target, source }),
        }
    }
    enable_controllers(Path::new("/sys/fs/cgroup")).map_err(EarlyMountError::Controllers)?;
    fs::create_dir_all("/run/orama").map_err(EarlyMountError::RunFolder)
}

fn enable_controllers(group: &Path) -> io::Result<()> {
    for controller in CONTROLLERS {
        fs::write(group.join("cgroup.subtree_control"), format!("+{controller}"))?;
    }
    Ok(())
}
