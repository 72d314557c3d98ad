//! Finds and repairs a damaged primary superblock of an ext4 with 4 KiB blocks: from the kernel's copy while
//! it is mounted, and otherwise from a backup. Layout: Linux, Documentation/filesystems/ext4/super.rst.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::OFlag;

use super::{Condition, condition};

const BLOCK_BYTES: usize = 4096;
const GROUP_BYTES: u64 = 32_768 * BLOCK_BYTES as u64;
/// The first block groups that begin with a backup.
const BACKUP_GROUPS: [u64; 5] = [1, 3, 5, 7, 9];
/// The primary superblock's offset in the first block.
const PRIMARY: usize = 1024;
const SUPERBLOCK_BYTES: usize = 1024;

// The offsets of fields, and their flags.
const MAGIC: usize = 0x38;
const STATE: usize = 0x3a;
const HAS_ERRORS: u8 = 2;
const GROUP_NUMBER: usize = 0x5a;
const INCOMPATIBLE_FEATURES: usize = 0x60;
const NEEDS_RECOVERY: u8 = 4;
const READ_ONLY_FEATURES: usize = 0x64;
const METADATA_CHECKSUMS: u32 = 0x400;
const CHECKSUM: usize = 0x3fc;

/// A direct read needs an aligned buffer.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

struct Superblock([u8; SUPERBLOCK_BYTES]);

impl Superblock {
    /// Returns `None` if the superblock at this offset is damaged, unreadable or beyond the device's end.
    fn read(device: &File, offset: u64) -> io::Result<Option<Self>> {
        let (mut block, within) = (Block([0; BLOCK_BYTES]), offset % BLOCK_BYTES as u64);
        match device.read_exact_at(&mut block.0, offset - within) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) if error.raw_os_error() == Some(Errno::EIO as i32) => return Ok(None),
            other => other?,
        }
        Ok(block.0[within as usize..].first_chunk().copied().map(Self).filter(Self::is_intact))
    }

    fn word(&self, at: usize) -> u32 {
        u32::from_le_bytes([self.0[at], self.0[at + 1], self.0[at + 2], self.0[at + 3]])
    }

    fn is_intact(&self) -> bool {
        let has_checksum = self.word(READ_ONLY_FEATURES) & METADATA_CHECKSUMS != 0;
        self.0[MAGIC..][..2] == [0x53, 0xef] && (!has_checksum || self.word(CHECKSUM) == self.checksum())
    }

    /// ext4 uses CRC-32C without the final inversion.
    fn checksum(&self) -> u32 {
        let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
        self.0[..CHECKSUM].iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
    }
}

/// Reads twice before it reports damage, as a read can overlap the kernel's write or fail only once.
fn is_damaged(device: &File) -> io::Result<bool> {
    let read = || Superblock::read(device, PRIMARY as u64);
    Ok(read()?.is_none() && read()?.is_none())
}

pub(super) fn has_errors(device: &Path) -> io::Result<bool> {
    let mut state = [0];
    File::open(device)?.read_exact_at(&mut state, (PRIMARY + STATE) as u64)?;
    Ok(state[0] & HAS_ERRORS != 0)
}

/// Replaces the damaged superblock of an unmounted file system with a backup, if one is intact. The new
/// superblock is flagged for a journal replay and a check, so both happen even after a power cut. `e2fsck -b`
/// would also take the outdated backup of the group descriptors, which automatic repairs cannot fix.
pub(super) fn restore(path: &Path) -> io::Result<()> {
    let device = File::open(path)?;
    if !is_damaged(&device)? {
        return Ok(());
    }
    for group in BACKUP_GROUPS {
        let Some(mut backup) = Superblock::read(&device, group * GROUP_BYTES)? else { continue };
        backup.0[GROUP_NUMBER..][..2].fill(0);
        backup.0[STATE] |= HAS_ERRORS;
        backup.0[INCOMPATIBLE_FEATURES] |= NEEDS_RECOVERY;
        let checksum = backup.checksum();
        backup.0[CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        // Writing a whole block needs no read of the damaged one.
        let mut block = [0; BLOCK_BYTES];
        block[PRIMARY..][..SUPERBLOCK_BYTES].copy_from_slice(&backup.0);
        tracing::warn!("the superblock of {} is damaged; restoring it from a backup", path.display());
        let device = File::options().write(true).open(path)?;
        device.write_all_at(&block, 0)?;
        return device.sync_all();
    }
    Ok(())
}

/// Makes the kernel rewrite the superblock of `device` if it is damaged on the disk, and returns the name of
/// the repaired part. Does nothing unless `device` is mounted at `root`.
pub fn scrub_superblock(device: &Path, root: &Path) -> io::Result<Option<String>> {
    if !device.try_exists()? {
        return Ok(None);
    }
    // Bypass the page cache, which holds the kernel's intact copy and would hide the damage.
    let device = File::options().read(true).custom_flags(OFlag::O_DIRECT.bits()).open(device)?;
    if !is_damaged(&device)? {
        return Ok(None);
    }
    let folder = File::open(root)?;
    if folder.metadata()?.dev() != device.metadata()?.rdev() {
        return Ok(None);
    }
    if condition(root)? == Condition::Sound {
        kernel::freeze_and_thaw(&folder)?;
    }
    if is_damaged(&device)? {
        return Err(io::Error::other("the superblock is damaged and cannot be rewritten"));
    }
    Ok(Some("the superblock".into()))
}

#[allow(unsafe_code)]
mod kernel {
    use super::{AsRawFd, File, io};

    // FIFREEZE and FITHAW of linux/fs.h.
    nix::ioctl_readwrite!(freeze, b'X', 119, i32);
    nix::ioctl_readwrite!(thaw, b'X', 120, i32);

    /// ext4 writes its superblock in both steps. Nothing may be logged between them, as writers block.
    pub fn freeze_and_thaw(folder: &File) -> io::Result<()> {
        // SAFETY: the kernel ignores the argument. The descriptor is open while `folder` is borrowed.
        unsafe { freeze(folder.as_raw_fd(), &mut 0) }?;
        // SAFETY: the kernel ignores this argument too, and the descriptor is still open.
        unsafe { thaw(folder.as_raw_fd(), &mut 0) }?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::commands::mkfs_ext4;
    use crate::mounting::check::preen;

    fn run(program: &str, arguments: &[&str]) -> Vec<u8> {
        let output = Command::new(Path::new("/usr/sbin").join(program)).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }

    #[test]
    fn a_damaged_superblock_is_restored_from_the_first_intact_backup() {
        // The damage to one sector is also what a power cut during the repair leaves.
        for damage in [&[(0, 4096)][..], &[(1024, 512)], &[(1536, 512)], &[(0, 4096), (GROUP_BYTES, 4096)]] {
            let [image, content] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
            let name = image.path().to_str().unwrap();
            image.as_file().set_len(4 * GROUP_BYTES).unwrap();
            run("mkfs.ext4", &mkfs_ext4(name));
            std::fs::write(&content, "data").unwrap();
            run("debugfs", &["-w", "-R", &format!("write {} kept", content.path().display()), name]);
            restore(image.path()).unwrap();
            assert!(!has_errors(image.path()).unwrap(), "an intact superblock was replaced");

            for (offset, bytes) in damage {
                image.as_file().write_all_at(&vec![0; *bytes], *offset).unwrap();
            }
            assert!(preen(image.path()).is_err(), "{damage:?}");
            restore(image.path()).unwrap();
            assert!(has_errors(image.path()).unwrap());
            preen(image.path()).unwrap();
            run("e2fsck", &["-f", "-n", name]);
            assert_eq!(run("debugfs", &["-R", "cat kept", name]), b"data");
        }
    }

    #[test]
    fn nothing_is_written_without_a_backup() {
        let image = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&image, [7; 8192]).unwrap();
        restore(image.path()).unwrap();
        assert_eq!(std::fs::read(&image).unwrap(), [7; 8192]);
    }
}
