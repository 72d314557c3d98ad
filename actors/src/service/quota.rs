//! Sets and reads a service's disk quota on the data volume, through ext4's user quota for the service's uid.
//! `crates/volume` enables quotas when it formats the volume. Setting a limit on a file system without quotas
//! is an error.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::quota::{Dqblk, QuotaType, QuotaValidFlags, quotactl_get, quotactl_set};
use nix::sys::stat::{major, minor};
use nix::sys::statvfs::statvfs;

/// The unit of block limits in quotactl(2) (QIF_DQBLKSIZE).
const UNIT_BYTES: u64 = 1024;
/// A quota allows one inode per this many bytes. ext4 has one per 16 KiB, so a service gets twice its
/// proportional share, but cannot use up all inodes with empty files.
const BYTES_PER_INODE: u64 = 8192;
/// The smallest inode limit, which leaves a service with a small quota room for its folders.
const INODES_MIN: u64 = 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub bytes: u64,
    pub inodes: u64,
}

impl Amounts {
    /// Converts a size into limits as the kernel stores them. They are never 0, which would mean unlimited.
    pub fn for_bytes(bytes: u64) -> Self {
        Self {
            bytes: (bytes / UNIT_BYTES).max(1) * UNIT_BYTES,
            inodes: (bytes / BYTES_PER_INODE).max(INODES_MIN),
        }
    }
}

/// The quota account of one uid on one file system.
pub struct Account {
    device: PathBuf,
    uid: i32,
    /// The total size of the file system.
    size_bytes: u64,
    available: Amounts,
}

#[derive(Debug, thiserror::Error)]
pub enum QuotaError {
    #[error("cannot find the file system of {path}")]
    FileSystem { path: PathBuf, source: io::Error },
    #[error(
        "filesystem.disk_bytes cannot be enforced: {device} has no quota support; an older image formatted it"
    )]
    NoQuotas { device: PathBuf },
    #[error("cannot limit the disk space of uid {uid} on {device}")]
    Set { uid: i32, device: PathBuf, source: Errno },
}

impl Account {
    /// Finds the account of `uid` on the file system that holds `path`.
    pub fn find(path: &Path, uid: u32) -> Result<Self, QuotaError> {
        let failed = |source| QuotaError::FileSystem { path: path.to_owned(), source };
        let device = path.metadata().map_err(failed)?.dev();
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").map_err(failed)?;
        let number = format!("{}:{}", major(device), minor(device));
        let device = source_of(&mounts, &number).ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let uid = i32::try_from(uid).map_err(|error| failed(io::Error::other(error)))?;
        let size = statvfs(path).map_err(|errno| failed(errno.into()))?;
        let size_bytes = size.blocks().saturating_mul(size.fragment_size());
        let bytes = size.blocks_available().saturating_mul(size.fragment_size());
        let available = Amounts { bytes, inodes: size.files_available() };
        Ok(Self { device: device.into(), uid, size_bytes, available })
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the space and inodes that were free for services when [`Self::find`] was called.
    pub fn available(&self) -> Amounts {
        self.available
    }

    pub fn limit(&self, limit: Amounts) -> Result<(), QuotaError> {
        let mut record = Dqblk::default();
        record.set_blocks_hard_limit(limit.bytes / UNIT_BYTES);
        record.set_inodes_hard_limit(limit.inodes);
        let fields = QuotaValidFlags::QIF_LIMITS;
        match quotactl_set(QuotaType::USRQUOTA, &self.device, self.uid, &record, fields) {
            Ok(()) => Ok(()),
            // Quotas are off on this file system, or the kernel lacks them.
            Err(Errno::ESRCH | Errno::ENOSYS | Errno::ENOTBLK) => {
                Err(QuotaError::NoQuotas { device: self.device.clone() })
            }
            Err(source) => Err(QuotaError::Set { uid: self.uid, device: self.device.clone(), source }),
        }
    }

    /// Returns the uid's usage and its limit, or `None` if quotas are off. The file system keeps the limit
    /// across boots.
    pub fn read(&self) -> Option<(Amounts, Amounts)> {
        let record = quotactl_get(QuotaType::USRQUOTA, &self.device, self.uid).ok()?;
        let used = Amounts { bytes: record.occupied_space()?, inodes: record.allocated_inodes()? };
        let bytes = record.blocks_hard_limit()?.saturating_mul(UNIT_BYTES);
        Some((used, Amounts { bytes, inodes: record.inodes_hard_limit()? }))
    }

    /// Returns the usage and the limit in bytes.
    pub fn used(&self) -> Option<(u64, u64)> {
        self.read().map(|(used, limit)| (used.bytes, limit.bytes))
    }
}

/// Returns the source device of the mount with this `major:minor`, from the text of mountinfo (proc(5)).
fn source_of(mounts: &str, number: &str) -> Option<String> {
    mounts.lines().find_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        let found = left.split(' ').nth(2)? == number;
        found.then(|| right.split(' ').nth(1)).flatten().map(str::to_owned)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_device_comes_from_the_mount_table() {
        let mounts = "22 1 0:20 / /proc rw - proc proc rw\n\
                      36 35 253:1 / /opt/orama/.orama rw,nosuid shared:1 - ext4 /dev/mapper/orama-data rw,usrquota\n";
        assert_eq!(source_of(mounts, "253:1").as_deref(), Some("/dev/mapper/orama-data"));
        assert_eq!(source_of(mounts, "253:2"), None);
        assert_eq!(source_of("nonsense\n", "253:1"), None);
    }

    #[test]
    fn a_file_system_without_quotas_is_said_so() {
        // `/proc` has no quotas on any build machine.
        let account = Account::find(Path::new("/proc"), 4711).unwrap();
        assert!(account.limit(Amounts::for_bytes(1 << 20)).is_err());
        assert_eq!(account.used(), None);
    }
}
