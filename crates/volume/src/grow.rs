//! First-boot growth: lets the data partition reach the end of a disk that is larger than the image.
//! Only for a partition without content; an existing filesystem would not follow.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;

use orama_formats::gpt::growth::{self, HEAD_BYTES, Plan, TableError};

/// What became of the partition.
#[derive(Debug, PartialEq, Eq)]
pub enum Growth {
    /// It reaches the end of the disk already.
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

/// Moves the end of the last partition (counted from 1) to the end of the disk, for the kernel and then in the table: a
/// table that says so already is taken as done by the next try.
///
/// A power cut at any moment leaves a valid table, old or new: one write of one sector switches over.
pub fn grow_data_partition(disk: &Path, partition: u32) -> Result<Growth, GrowError> {
    let name = || disk.display().to_string();
    let read = |source| GrowError::Read { disk: name(), source };
    let mut file = OpenOptions::new().read(true).write(true).open(disk).map_err(read)?;
    let is_block = file.metadata().map_err(read)?.file_type().is_block_device();
    let disk_bytes = file.seek(SeekFrom::End(0)).map_err(read)?;
    let mut head = [0; HEAD_BYTES];
    file.read_exact_at(&mut head, 0).map_err(read)?;
    let plan = match growth::plan(&head, disk_bytes, partition) {
        Ok(Some(plan)) => plan,
        Ok(None) => return Ok(Growth::AlreadyFull),
        Err(source) => return Err(GrowError::Table { disk: name(), source }),
    };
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

/// The ioctl on a disk.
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
