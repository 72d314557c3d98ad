//! Opens a root partition through dm-verity. No corrupt block is ever returned.

use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use orama_slots::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use orama_slots::verity::DEVICE_NAME;

use crate::dm::{self, DmError, Target};

const SECTOR_BYTES: u64 = 512;

#[derive(Debug, thiserror::Error)]
pub enum VerityError {
    #[error("cannot read the partition")]
    Read(#[source] io::Error),
    #[error("not a block device")]
    NotABlockDevice,
    #[error("device-mapper refused the verified device")]
    Mapper(#[from] DmError),
}

/// What reading a corrupt block does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCorruption {
    Panic,
    /// For a slot that is known to be damaged, when no other can boot.
    ReadError,
}

/// The device node that gives only verified blocks.
pub fn open(
    partition: &Path,
    root: &VerityRoot,
    on_corruption: OnCorruption,
) -> Result<PathBuf, VerityError> {
    let metadata = partition.metadata().map_err(VerityError::Read)?;
    if !metadata.file_type().is_block_device() {
        return Err(VerityError::NotABlockDevice);
    }
    let (major, minor) = (libc::major(metadata.rdev()), libc::minor(metadata.rdev()));
    let target = Target {
        kind: "verity",
        sectors: root.data_blocks * (VERITY_BLOCK_BYTES / SECTOR_BYTES),
        parameters: table(&format!("{major}:{minor}"), root, on_corruption),
    };
    Ok(dm::create_read_only(DEVICE_NAME, &target)?)
}

/// Documentation/admin-guide/device-mapper/verity.rst: version, data and hash device, block sizes, counts,
/// hash, digest, salt, optional arguments.
fn table(device: &str, root: &VerityRoot, on_corruption: OnCorruption) -> String {
    let VerityRoot { root_hash, salt, data_blocks } = root;
    let hash_start = data_blocks + 1;
    let options = match on_corruption {
        OnCorruption::Panic => " 1 panic_on_corruption",
        OnCorruption::ReadError => "",
    };
    format!(
        "1 {device} {device} {VERITY_BLOCK_BYTES} {VERITY_BLOCK_BYTES} {data_blocks} {hash_start} \
         sha256 {root_hash} {salt}{options}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> VerityRoot {
        VerityRoot { root_hash: "11".repeat(32), salt: "a0b1".into(), data_blocks: 300 }
    }

    #[test]
    fn the_table_panics_on_corruption() {
        assert_eq!(
            table("254:2", &root(), OnCorruption::Panic),
            format!("1 254:2 254:2 4096 4096 300 301 sha256 {} a0b1 1 panic_on_corruption", "11".repeat(32))
        );
        assert!(table("254:2", &root(), OnCorruption::ReadError).ends_with("11 a0b1"));
    }

    #[test]
    fn a_plain_file_is_no_partition() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(matches!(open(file.path(), &root(), OnCorruption::Panic), Err(VerityError::NotABlockDevice)));
    }
}
