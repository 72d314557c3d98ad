//! Plans the writes that extend a partition to the end of a larger disk, or up to a partition that a provider has added.
//! A power failure after any sector leaves a valid primary table. The caller reads, writes and notifies the kernel.

use super::{
    CRC_AT, ENTRIES_CRC_AT, ENTRIES_LBA_AT, ENTRY_BYTES, ENTRY_COUNT_AT, FIRST_LBA_AT, FIRST_USABLE_AT,
    HEADER_BYTES, LAST_LBA_AT, LAST_USABLE_AT, MY_LBA_AT, OTHER_LBA_AT, SECTOR_BYTES, SIGNATURE, is_used,
};
use crate::number;

/// How much of the disk [`plan`] needs: protective MBR, header, entries and their spare area, with the largest sectors.
pub const HEAD_BYTES: usize = 2 * 4096 + 2 * ENTRIES_BYTES;
/// Partitions end at a multiple of this, as they begin.
const ALIGNMENT_BYTES: u64 = 1 << 20;
/// cryptsetup opens no partition whose length is not a multiple of the volume's sectors.
const BLOCK_BYTES: u64 = 4096;
/// Of an entry's name, and how the names of our own partitions begin, in UTF-16.
const NAME_AT: usize = 56;
const OWN_NAME: &[u8] = b"o\0r\0a\0m\0a\0-\0";

const ENTRY_COUNT: usize = 128;
const ENTRIES_BYTES: usize = ENTRY_COUNT * ENTRY_BYTES;
const ENTRIES_LBA: u64 = 2;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    #[error("the primary partition table is corrupt: {0}")]
    Broken(&'static str),
    #[error("the partition table has an unsupported layout: {0}")]
    Layout(&'static str),
    #[error("the disk has {found} sectors, its partition table needs {needed}")]
    DiskTooSmall { found: u64, needed: u64 },
    #[error("there is no partition {0}")]
    NoPartition(u32),
    #[error("partition {0} is not the last one on the disk")]
    NotLast(u32),
}

/// The writes, and the resulting partition.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    /// Offset and content. Each must be synced before the next begins.
    pub writes: Vec<(u64, Vec<u8>)>,
    pub partition_start: u64,
    pub old_partition_length: u64,
    pub partition_length: u64,
}

/// `None` when the partition ends where it would anyway. Positions and lengths of the plan are in bytes.
pub fn plan(head: &[u8; HEAD_BYTES], disk_bytes: u64, partition: u32) -> Result<Option<Plan>, TableError> {
    let sector = SECTOR_BYTES.into_iter().find(|at| head[*at..].starts_with(SIGNATURE));
    let sector = sector.ok_or(TableError::Broken("no signature"))?;
    let (sectors, bytes) = (|bytes: u64| bytes / sector as u64, |sectors: u64| sectors * sector as u64);
    let (disk_sectors, entries_sectors) = (sectors(disk_bytes), sectors(ENTRIES_BYTES as u64));
    let mut entries = checked_entries(head, sector)?.to_vec();
    let mut header = head[sector..2 * sector].to_vec();
    let old_other = number::<8>(&header, OTHER_LBA_AT);
    if old_other >= disk_sectors {
        return Err(TableError::DiskTooSmall { found: disk_sectors, needed: old_other.saturating_add(1) });
    }
    let (entry_at, next_start) = entry_of(&entries, partition)?;
    let (start, end) =
        (number::<8>(&entries, entry_at + FIRST_LBA_AT), number::<8>(&entries, entry_at + LAST_LBA_AT));
    let (last, second_entries) = (disk_sectors - 1, disk_sectors.saturating_sub(1 + entries_sectors));
    let limit = bytes(next_start.min(second_entries)) / ALIGNMENT_BYTES * ALIGNMENT_BYTES;
    // A provider's tool may have grown it to the disk's last sector. The part of a block that this takes back holds no data.
    let whole_blocks = sectors(bytes(end + 1 - start) / BLOCK_BYTES * BLOCK_BYTES);
    let new_end = sectors(limit).max(start + whole_blocks.max(1)) - 1;
    // Entries in the spare place are left by a power cut, and go back.
    let is_home = number::<8>(&header, ENTRIES_LBA_AT) == ENTRIES_LBA;
    if new_end == end && is_home {
        return Ok(None);
    }
    let mut used = entries.chunks(ENTRY_BYTES).filter(|entry| is_used(entry));
    if used.any(|entry| number::<8>(entry, LAST_LBA_AT) >= second_entries) {
        return Err(TableError::Layout("a partition takes the place of the backup table"));
    }

    // A provider's tool may have rewritten the table, and called the spare place usable.
    let first_usable = number::<8>(&header, FIRST_USABLE_AT).max(ENTRIES_LBA + 2 * entries_sectors);
    if entries.chunks(ENTRY_BYTES).any(|entry| (1..first_usable).contains(&number::<8>(entry, FIRST_LBA_AT)))
    {
        return Err(TableError::Layout("a partition begins right behind it"));
    }
    put(&mut header, FIRST_USABLE_AT, first_usable);
    put(&mut entries, entry_at + LAST_LBA_AT, new_end);
    put(&mut header, LAST_USABLE_AT, second_entries - 1);
    header[ENTRIES_CRC_AT..HEADER_BYTES].copy_from_slice(&crc32fast::hash(&entries).to_le_bytes());
    // Entries are never written where a header points: the first copy moves to a spare place, and back.
    let spare = is_home.then_some((1, last, ENTRIES_LBA + entries_sectors));
    let mut writes = Vec::new();
    for (own, other, entries_at) in
        [Some((last, 1, second_entries)), spare, Some((1, last, ENTRIES_LBA))].into_iter().flatten()
    {
        put(&mut header, MY_LBA_AT, own);
        put(&mut header, OTHER_LBA_AT, other);
        put(&mut header, ENTRIES_LBA_AT, entries_at);
        seal(&mut header);
        writes.extend([(bytes(entries_at), entries.clone()), (bytes(own), header.clone())]);
    }
    // The protective MBR's only partition covers the disk, as far as 32 bits go. Before the entries go back, which
    // tells the next attempt that nothing is left to do.
    writes.insert(writes.len() - 2, (446 + 12, u32::try_from(last).unwrap_or(u32::MAX).to_le_bytes().into()));
    Ok(Some(Plan {
        writes,
        partition_start: bytes(start),
        old_partition_length: bytes(end + 1 - start),
        partition_length: bytes(new_end + 1 - start),
    }))
}

/// The entries, if the primary table is intact and has the layout of an OramaOS image.
fn checked_entries(head: &[u8; HEAD_BYTES], sector: usize) -> Result<&[u8], TableError> {
    let header = &head[sector..2 * sector];
    if header[8..16] != [0, 0, 1, 0, HEADER_BYTES as u8, 0, 0, 0] {
        return Err(TableError::Layout("another revision or header size"));
    }
    let mut sealed = header.to_vec();
    seal(&mut sealed);
    if sealed != header {
        return Err(TableError::Broken("the header's checksum is wrong"));
    }
    let counts = [ENTRY_COUNT as u32, ENTRY_BYTES as u32].map(u32::to_le_bytes).concat();
    let (at, length) = (number::<8>(header, ENTRIES_LBA_AT), (ENTRIES_BYTES / sector) as u64);
    let is_placed = [ENTRIES_LBA, ENTRIES_LBA + length].contains(&at);
    if number::<8>(header, MY_LBA_AT) != 1 || !is_placed || header[ENTRY_COUNT_AT..ENTRIES_CRC_AT] != counts {
        return Err(TableError::Layout("entries in another place, number or size"));
    }
    let entries = &head[at as usize * sector..][..ENTRIES_BYTES];
    if header[ENTRIES_CRC_AT..HEADER_BYTES] != crc32fast::hash(entries).to_le_bytes() {
        return Err(TableError::Broken("the checksum of the entries is wrong"));
    }
    if head[446 + 4] != 0xee || head[510..512] != [0x55, 0xaa] {
        return Err(TableError::Layout("no protective MBR"));
    }
    Ok(entries)
}

/// Where the entry of a partition (counted from 1) lies, and the first sector of what follows the partition. Only
/// foreign partitions may follow it.
fn entry_of(entries: &[u8], partition: u32) -> Result<(usize, u64), TableError> {
    let at = |index: usize| index * ENTRY_BYTES;
    let used = |&index: &usize| is_used(&entries[at(index)..]);
    let index = (partition as usize).checked_sub(1).filter(|index| *index < ENTRY_COUNT && used(index));
    let index = index.ok_or(TableError::NoPartition(partition))?;
    let end_of = |index: usize| number::<8>(entries, at(index) + LAST_LBA_AT);
    let start_of = |index: usize| number::<8>(entries, at(index) + FIRST_LBA_AT);
    let (start, mut next_start) = (start_of(index), u64::MAX);
    for other in (0..ENTRY_COUNT).filter(used).filter(|other| *other != index && end_of(*other) >= start) {
        if entries[at(other) + NAME_AT..].starts_with(OWN_NAME) {
            return Err(TableError::NotLast(partition));
        }
        if start_of(other) <= end_of(index) {
            return Err(TableError::Broken("two partitions overlap"));
        }
        next_start = next_start.min(start_of(other));
    }
    // The bound keeps byte positions within 64 bits.
    if start > end_of(index) || end_of(index) > u64::MAX >> 13 {
        return Err(TableError::Broken("the partition ends before it begins"));
    }
    Ok((at(index), next_start))
}

/// Sets a header's own checksum.
fn seal(header: &mut [u8]) {
    header[CRC_AT..CRC_AT + 4].fill(0);
    let crc = crc32fast::hash(&header[..HEADER_BYTES]);
    header[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_le_bytes());
}

fn put(bytes: &mut [u8], at: usize, value: u64) {
    bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_table_is_refused() {
        assert!(matches!(plan(&[0; HEAD_BYTES], 1 << 20, 4), Err(TableError::Broken(_))));
    }
}
