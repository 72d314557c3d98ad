//! The primary GUID partition table of a disk (UEFI 2.10, chapter 5): its layout, and the IDs of its partitions.
//! Reading IDs accepts any plausible table, because the firmware has booted from it. [`growth`] writes, and is strict.

use std::io;

use crate::number;

pub mod growth;

/// The header is in the second sector, so its position gives the sector size.
const SECTOR_BYTES: [usize; 2] = [512, 4096];
const SIGNATURE: &[u8] = b"EFI PART";
const HEADER_BYTES: usize = 92;
/// Header fields, in bytes from the start of the header.
const CRC_AT: usize = 16;
const MY_LBA_AT: usize = 24;
const OTHER_LBA_AT: usize = 32;
const FIRST_USABLE_AT: usize = 40;
const LAST_USABLE_AT: usize = 48;
const ENTRIES_LBA_AT: usize = 72;
const ENTRY_COUNT_AT: usize = 80;
const ENTRY_BYTES_AT: usize = 84;
const ENTRIES_CRC_AT: usize = 88;
/// Entry fields, in bytes from the start of the entry.
const ID_AT: usize = 16;
const FIRST_LBA_AT: usize = 32;
const LAST_LBA_AT: usize = 40;
const NAME_AT: usize = 56;

/// The usual size of an entry, and the smallest.
const ENTRY_BYTES: usize = 128;
/// Bounds that keep a table from exhausting memory.
const ENTRY_BYTES_LIMIT: u32 = 1024;
const ENTRIES_LIMIT: u32 = 256;

/// Why a disk's partition IDs cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read the disk")]
    Read(#[source] io::Error),
    #[error("no GPT header")]
    NoHeader,
    #[error("GPT header describes {entries} entries of {bytes} bytes")]
    Shape { entries: u32, bytes: u32 },
}

/// The unique GUIDs of all partitions, lowercase and hyphenated. `read` fills a buffer from an offset.
pub fn partition_ids(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> Result<Vec<String>, ReadError> {
    Ok(used_entries(read)?.1.iter().map(|entry| guid(&entry[ID_AT..])).collect())
}

/// The bytes of the disk that the first partition with this name occupies.
pub fn partition_named(
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    name: &str,
) -> Result<Option<std::ops::Range<u64>>, ReadError> {
    let (sector, entries) = used_entries(read)?;
    let field: Vec<u8> = name.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect();
    Ok(entries.iter().find(|entry| entry[NAME_AT..].starts_with(&field)).and_then(|entry| {
        let [first, last] = [FIRST_LBA_AT, LAST_LBA_AT].map(|at| number::<8>(entry, at));
        let bytes = first.checked_mul(sector)?..last.checked_add(1)?.checked_mul(sector)?;
        (!bytes.is_empty()).then_some(bytes)
    }))
}

/// With the sector size.
fn used_entries(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> Result<(u64, Vec<Vec<u8>>), ReadError> {
    for sector in SECTOR_BYTES.map(|bytes| bytes as u64) {
        let mut header = [0; HEADER_BYTES];
        read(&mut header, sector).map_err(ReadError::Read)?;
        if !header.starts_with(SIGNATURE) {
            continue;
        }
        let start = number::<8>(&header, ENTRIES_LBA_AT);
        let [entries, bytes] = [ENTRY_COUNT_AT, ENTRY_BYTES_AT].map(|at| number::<4>(&header, at) as u32);
        let is_plausible = (1..=ENTRIES_LIMIT).contains(&entries)
            && (ENTRY_BYTES as u32..=ENTRY_BYTES_LIMIT).contains(&bytes)
            && start < u64::MAX / sector;
        if !is_plausible {
            return Err(ReadError::Shape { entries, bytes });
        }
        let mut table = vec![0; (entries * bytes) as usize];
        read(&mut table, start * sector).map_err(ReadError::Read)?;
        let used = table.chunks_exact(bytes as usize).filter(|entry| is_used(entry));
        return Ok((sector, used.map(<[u8]>::to_vec).collect()));
    }
    Err(ReadError::NoHeader)
}

/// An unused entry has the zero GUID as its type.
fn is_used(entry: &[u8]) -> bool {
    entry[..ID_AT] != [0; 16]
}

/// The first three fields are little-endian, the others big-endian (UEFI 2.10, appendix A).
fn guid(raw: &[u8]) -> String {
    let (first, second, third) = (number::<4>(raw, 0), number::<2>(raw, 4), number::<2>(raw, 6));
    let rest = number::<8>(raw, 8).swap_bytes();
    format!("{first:08x}-{second:04x}-{third:04x}-{:04x}-{:012x}", rest >> 48, rest & 0xffff_ffff_ffff)
}
