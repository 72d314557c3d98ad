//! The partition ids (unique GUIDs) of a GPT disk, read from the primary table. Names and sizes come from
//! the kernel; this exists only because older kernels do not show the ids.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use orama_formats::gpt;
pub(super) use orama_formats::gpt::ReadError as TableError;

pub(super) fn partition_ids(device: &Path) -> Result<Vec<String>, TableError> {
    let disk = File::open(device).map_err(TableError::Read)?;
    gpt::partition_ids(|buffer, offset| disk.read_exact_at(buffer, offset))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A file that starts like a disk with these partition ids.
    pub(crate) fn disk_with(ids: &[[u8; 16]]) -> Vec<u8> {
        let mut disk = vec![0; 512 * 34];
        disk[512..520].copy_from_slice(b"EFI PART");
        disk[512 + 72..512 + 80].copy_from_slice(&2_u64.to_le_bytes());
        disk[512 + 80..512 + 84].copy_from_slice(&128_u32.to_le_bytes());
        disk[512 + 84..512 + 88].copy_from_slice(&128_u32.to_le_bytes());
        for (index, id) in ids.iter().enumerate() {
            let at = 1024 + 128 * index;
            disk[at..at + 16].fill(1);
            disk[at + 16..at + 32].copy_from_slice(id);
        }
        disk
    }

    #[test]
    fn ids_are_written_as_the_firmware_writes_them() {
        let raw =
            [0x28, 0x73, 0x2a, 0xc1, 0x1f, 0xf8, 0xd2, 0x11, 0xba, 0x4b, 0x00, 0xa0, 0xc9, 0x3e, 0xc9, 0x3b];
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), disk_with(&[raw])).unwrap();
        assert_eq!(partition_ids(file.path()).unwrap(), ["c12a7328-f81f-11d2-ba4b-00a0c93ec93b"]);
    }

    #[test]
    fn what_is_no_table_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), vec![0; 8192]).unwrap();
        assert!(matches!(partition_ids(file.path()), Err(TableError::NoHeader)));
        let mut disk = disk_with(&[]);
        disk[512 + 80..512 + 84].copy_from_slice(&u32::MAX.to_le_bytes());
        std::fs::write(file.path(), disk).unwrap();
        assert!(matches!(partition_ids(file.path()), Err(TableError::Shape { .. })));
    }
}
