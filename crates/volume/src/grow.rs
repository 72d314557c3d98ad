//! Lets the data partition, and then the mounted file system in it, take the free space of a disk that has grown.
//! The LUKS2 segment between them has no size of its own: it follows the partition when it is opened.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;

use orama_formats::gpt::growth::{self, HEAD_BYTES, Plan, TableError};

/// Of the ext4 superblock in the device, and of its fields `s_blocks_count_lo` and `s_blocks_count_hi` in it (fs/ext4/ext4.h).
const SUPERBLOCK_OFFSET: u64 = 1024;
const BLOCKS_AT: [u64; 2] = [0x4, 0x150];
/// As `commands::mkfs_ext4` makes them.
const BLOCK_BYTES: u64 = 4096;
/// One block group. ext4 leaves out a last group that is too small for its own tables, so less may never be taken.
const LEAST_GROWTH_BYTES: u64 = 128 << 20;

/// What became of the partition.
#[derive(Debug, PartialEq, Eq)]
pub enum Growth {
    /// It reaches the end of the disk, or the next partition, already.
    AlreadyFull,
    Grown {
        from_bytes: u64,
        to_bytes: u64,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum GrowError {
    #[error("cannot read {disk}")]
    Read {
        disk: String,
        #[source]
        source: io::Error,
    },
    #[error("cannot change the partition table of {disk}")]
    Table {
        disk: String,
        #[source]
        source: TableError,
    },
    #[error("cannot write the partition table of {disk}")]
    Write {
        disk: String,
        #[source]
        source: io::Error,
    },
    /// Nothing was written.
    #[error("cannot tell the kernel the new size of partition {partition} of {disk}")]
    Kernel {
        disk: String,
        partition: u32,
        #[source]
        source: io::Error,
    },
}

/// Moves the end of a partition (counted from 1) to the end of the disk or to the foreign partition that follows it, for
/// the kernel and then in the table: a table that says so already is taken as done by the next try.
///
/// A power cut at any moment leaves a valid table, old or new: one write of one sector switches over.
pub fn grow_data_partition(disk: &Path, partition: u32) -> Result<Growth, GrowError> {
    let name = || disk.display().to_string();
    let read = |source| GrowError::Read { disk: name(), source };
    let Some(plan) = plan(disk, partition)? else { return Ok(Growth::AlreadyFull) };
    let file = OpenOptions::new().read(true).write(true).open(disk).map_err(read)?;
    let is_block = file.metadata().map_err(read)?.file_type().is_block_device();
    if is_block {
        kernel::resize(&file, partition, &plan).map_err(|source| GrowError::Kernel {
            disk: name(),
            partition,
            source,
        })?;
    }
    for (at, bytes) in &plan.writes {
        let written = file.write_all_at(bytes, *at).and_then(|()| file.sync_all());
        written.map_err(|source| GrowError::Write { disk: name(), source })?;
    }
    Ok(Growth::Grown { from_bytes: plan.old_partition_length, to_bytes: plan.partition_length })
}

/// The size in bytes that [`grow_data_partition`] would leave the partition with, whose own device is `device`.
pub fn room_for_data(disk: &Path, partition: u32, device: &Path) -> Result<u64, GrowError> {
    match plan(disk, partition)? {
        Some(plan) => Ok(plan.partition_length),
        None => File::open(device)
            .and_then(|mut file| file.seek(SeekFrom::End(0)))
            .map_err(|source| GrowError::Read { disk: device.display().to_string(), source }),
    }
}

fn plan(disk: &Path, partition: u32) -> Result<Option<Plan>, GrowError> {
    let name = || disk.display().to_string();
    let read = |source| GrowError::Read { disk: name(), source };
    let mut file = File::open(disk).map_err(read)?;
    let disk_bytes = file.seek(SeekFrom::End(0)).map_err(read)?;
    let mut head = [0; HEAD_BYTES];
    file.read_exact_at(&mut head, 0).map_err(read)?;
    growth::plan(&head, disk_bytes, partition).map_err(|source| GrowError::Table { disk: name(), source })
}

/// Extends the ext4 that is mounted at `root` to the size of its `device`. The kernel does that in journal
/// transactions, so a power cut leaves a sound file system of some size in between, which the next call extends.
pub(crate) fn grow_filesystem(device: &Path, root: &Path) -> io::Result<Growth> {
    let mut file = File::open(device)?;
    let (from_bytes, device_bytes) = (filesystem_bytes(&file)?, file.seek(SeekFrom::End(0))?);
    if device_bytes.saturating_sub(from_bytes) < LEAST_GROWTH_BYTES {
        return Ok(Growth::AlreadyFull);
    }
    kernel::resize_ext4(&File::open(root)?, device_bytes / BLOCK_BYTES)?;
    Ok(Growth::Grown { from_bytes, to_bytes: filesystem_bytes(&file)? })
}

fn filesystem_bytes(device: &File) -> io::Result<u64> {
    let [low, high] = BLOCKS_AT.map(|at| {
        let mut field = [0; 4];
        device.read_exact_at(&mut field, SUPERBLOCK_OFFSET + at)?;
        io::Result::Ok(u64::from(u32::from_le_bytes(field)))
    });
    Ok((high? << 32 | low?).saturating_mul(BLOCK_BYTES))
}

/// The ioctls on a disk and on a file system.
#[allow(unsafe_code)]
mod kernel {
    use super::*;

    /// `BLKPG_RESIZE_PARTITION` of linux/blkpg.h: allowed while other partitions of the disk are in use, which reading
    /// the whole table anew (BLKRRPART) is not.
    const RESIZE_PARTITION: i32 = 3;

    /// `struct blkpg_partition` of linux/blkpg.h.
    #[repr(C)]
    struct Partition {
        start: i64,
        length: i64,
        number: i32,
        device_name: [u8; 64],
        volume_name: [u8; 64],
    }

    /// `struct blkpg_ioctl_arg` of linux/blkpg.h.
    #[repr(C)]
    struct Argument {
        operation: i32,
        flags: i32,
        data_length: i32,
        data: *mut Partition,
    }

    nix::ioctl_write_ptr_bad!(block_partition, nix::request_code_none!(0x12, 105), Argument);

    // EXT4_IOC_RESIZE_FS of linux/ext4.h.
    nix::ioctl_write_ptr!(ext4_resize, b'f', 16, u64);

    pub fn resize_ext4(folder: &File, blocks: u64) -> io::Result<()> {
        // SAFETY: the kernel reads one u64, which outlives the call. The descriptor is open while `folder` is borrowed.
        unsafe { ext4_resize(folder.as_raw_fd(), &blocks) }?;
        Ok(())
    }

    pub fn resize(disk: &File, number: u32, plan: &Plan) -> io::Result<()> {
        let too_large = |_| io::Error::from(io::ErrorKind::InvalidInput);
        let mut partition = Partition {
            start: i64::try_from(plan.partition_start).map_err(too_large)?,
            length: i64::try_from(plan.partition_length).map_err(too_large)?,
            number: i32::try_from(number).map_err(too_large)?,
            device_name: [0; 64],
            volume_name: [0; 64],
        };
        let argument = Argument {
            operation: RESIZE_PARTITION,
            flags: 0,
            data_length: size_of::<Partition>() as i32,
            data: &mut partition,
        };
        // SAFETY: BLKPG (0x12, 105) reads the argument and the partition that it points to; both have the kernel's
        // layout, are initialized and outlive the call. The descriptor is open for as long as `disk` is borrowed.
        unsafe { block_partition(disk.as_raw_fd(), &argument) }?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(program: &str, arguments: &[&str], stdin: &[u8]) {
        let (program, timeout) = (Path::new(program), std::time::Duration::from_secs(20));
        let run = crate::program::Run { program, arguments, stdin, stdout_limit: 1 << 16, timeout };
        run.finish().and_then(|finished| finished.success(program)).unwrap();
    }

    /// Each write is synced before the next begins, so a cut leaves some sectors of one write at most.
    #[test]
    fn after_a_cut_in_any_write_the_next_boot_ends_with_the_same_disk() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("disk");
        File::create(&path).unwrap().set_len(3 << 20).unwrap();
        run("/usr/sbin/sfdisk", &["--quiet", path.to_str().unwrap()], b"label: gpt\nstart=2048, size=2048\n");
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(5 << 20).unwrap();
        let (before, writes) = (std::fs::read(&path).unwrap(), plan(&path, 1).unwrap().unwrap().writes);
        grow_data_partition(&path, 1).unwrap();
        let after = std::fs::read(&path).unwrap();
        for (cut, (at, bytes)) in writes.iter().enumerate() {
            // Nothing of it, only its first sector, and all but that.
            let first = bytes.len().min(512);
            for landed in [0..0, 0..first, first..bytes.len()] {
                file.write_all_at(&before, 0).unwrap();
                writes[..cut].iter().for_each(|(at, bytes)| file.write_all_at(bytes, *at).unwrap());
                file.write_all_at(&bytes[landed.clone()], at + landed.start as u64).unwrap();
                grow_data_partition(&path, 1).unwrap();
                assert!(std::fs::read(&path).unwrap() == after, "bytes {landed:?} of write {cut}");
            }
        }
    }

    /// The resize itself needs a mount and CAP_SYS_RESOURCE: see the scenario `disks`.
    #[test]
    fn a_file_system_is_resized_only_when_its_device_has_grown() {
        let device = tempfile::NamedTempFile::new().unwrap();
        device.as_file().set_len(128 << 20).unwrap();
        run("/usr/sbin/mkfs.ext4", &crate::commands::mkfs_ext4(device.path().to_str().unwrap()), b"");
        assert_eq!(filesystem_bytes(device.as_file()).unwrap(), 128 << 20);
        let grow = || grow_filesystem(device.path(), Path::new("/nonexistent"));
        device.as_file().set_len(255 << 20).unwrap();
        assert_eq!(grow().unwrap(), Growth::AlreadyFull);
        device.as_file().set_len(256 << 20).unwrap();
        assert_eq!(grow().unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    /// Linux reads no second copy unless it is told to, so the first must be whole.
    #[test]
    fn a_cut_after_any_sector_leaves_a_whole_table_that_grows_again() {
        for sector in [512, 4096] {
            let disk = tempfile::NamedTempFile::new().unwrap();
            let file = disk.as_file();
            let fdisk = |stdin: &[u8]| {
                let (program, timeout) = (Path::new("/usr/sbin/fdisk"), std::time::Duration::from_secs(20));
                let arguments = &["-b", &sector.to_string(), disk.path().to_str().unwrap()];
                let done = crate::program::Run { program, arguments, stdin, stdout_limit: 1 << 16, timeout }
                    .finish()
                    .unwrap();
                String::from_utf8_lossy(&done.stdout).into_owned() + &done.stderr
            };
            let plan = |disk_bytes| {
                let mut head = [0; HEAD_BYTES];
                file.read_exact_at(&mut head, 0).unwrap();
                growth::plan(&head, disk_bytes, 1).unwrap().unwrap()
            };
            file.set_len(16 << 20).unwrap();
            fdisk(b"g\nn\n\n\n\nw\n");
            // The first attempt ends with the entries in their spare place.
            for (disk_bytes, writes) in [(64 << 20, 4), (128 << 20, usize::MAX), (8 << 40, usize::MAX)] {
                file.set_len(disk_bytes).unwrap();
                for (at, bytes) in plan(disk_bytes).writes.into_iter().take(writes) {
                    for (part, at) in bytes.chunks(sector).zip((at..).step_by(sector)) {
                        file.write_all_at(part, at).unwrap();
                        plan(2 * disk_bytes);
                    }
                }
                assert_eq!(plan(2 * disk_bytes).old_partition_length, disk_bytes - (2 << 20));
                let said = fdisk(b"v\nq\n");
                assert!(said.contains("No errors detected") && !said.contains("corrupt"), "{said}");
            }
        }
    }
}
