//! A FAT folder as bytes: 32 to a slot, a file's long name in the slots before its own. Pure; see Microsoft's "FAT32
//! File System Specification", 1.03.

use std::ops::Range;

pub(super) const SLOT_BYTES: usize = 32;
/// Slots in a sector, which is what a disk writes wholly or not at all.
pub(super) const SLOTS_PER_SECTOR: usize = 512 / SLOT_BYTES;
pub(super) const DELETED: u8 = 0xe5;

const UNITS_PER_SLOT: usize = 13;
const ATTRIBUTE_LONG_NAME: u8 = 0x0f;
const ATTRIBUTE_VOLUME: u8 = 0x08;
const ATTRIBUTE_FOLDER: u8 = 0x10;
const LAST_PIECE: u8 = 0x40;

/// 2026-01-01: our files have no other date.
const DATE: u16 = (2026 - 1980) << 9 | 1 << 5 | 1;

/// A file or folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    pub bytes: u32,
    pub(crate) is_folder: bool,
    pub(crate) cluster: u32,
    /// The last one is its own, those before hold the long name.
    pub(super) slots: Range<usize>,
}

struct LongName {
    first_slot: usize,
    missing: u8,
    checksum: u8,
    units: Vec<u16>,
}

/// All entries but `.`, `..` and the volume's name, and the slot where the folder ends.
pub(crate) fn parse(folder: &[u8]) -> (Vec<Entry>, usize) {
    let (mut entries, mut long) = (Vec::new(), None::<LongName>);
    for (index, slot) in folder.as_chunks::<SLOT_BYTES>().0.iter().enumerate() {
        if slot[0] == 0 {
            return (entries, index);
        }
        let before = long.take();
        if slot[0] == DELETED {
            continue;
        }
        if slot[11] & 0x3f == ATTRIBUTE_LONG_NAME {
            long = continued(before, index, slot);
            continue;
        }
        if slot[11] & ATTRIBUTE_VOLUME != 0 || slot[0] == b'.' {
            continue;
        }
        let long = before.filter(|long| long.missing == 0 && long.checksum == checksum(slot));
        let first_slot = long.as_ref().map_or(index, |long| long.first_slot);
        entries.push(Entry {
            name: long.map_or_else(|| short_name(slot), |long| text(&long.units)),
            bytes: u32::from_le_bytes([slot[28], slot[29], slot[30], slot[31]]),
            is_folder: slot[11] & ATTRIBUTE_FOLDER != 0,
            cluster: u32::from_le_bytes([slot[26], slot[27], slot[20], slot[21]]),
            slots: first_slot..index + 1,
        });
    }
    (entries, folder.len() / SLOT_BYTES)
}

/// The pieces of a long name come last first.
fn continued(before: Option<LongName>, index: usize, slot: &[u8]) -> Option<LongName> {
    let (number, checksum) = (slot[0] & !LAST_PIECE, slot[13]);
    let mut long = match before {
        _ if slot[0] & LAST_PIECE != 0 => {
            LongName { first_slot: index, missing: number, checksum, units: Vec::new() }
        }
        Some(long) if long.missing == number && long.checksum == checksum => long,
        _ => return None,
    };
    long.missing = number.checked_sub(1)?;
    let units = [1..11, 14..26, 28..32].into_iter().flat_map(|range| slot[range].as_chunks().0);
    long.units.splice(0..0, units.copied().map(u16::from_le_bytes));
    Some(long)
}

fn text(units: &[u16]) -> String {
    let end = units.iter().position(|unit| *unit == 0).unwrap_or(units.len());
    String::from_utf16_lossy(&units[..end])
}

/// Names in small letters may have no long name, but a mark for each part.
fn short_name(slot: &[u8]) -> String {
    let part = |range, small| {
        let text = String::from_utf8_lossy(&slot[range]).trim_end().to_owned();
        if slot[12] & small == 0 { text } else { text.to_ascii_lowercase() }
    };
    let (name, extension) = (part(0..8, 0x08), part(8..11, 0x10));
    if extension.is_empty() { name } else { format!("{name}.{extension}") }
}

fn checksum(slot: &[u8]) -> u8 {
    slot[..11].iter().fold(0, |sum: u8, byte| sum.rotate_right(1).wrapping_add(*byte))
}

/// The slots of a new file. `short` is its name for those who read no long ones.
pub(super) fn slots_of(name: &str, short: [u8; 11], cluster: u32, bytes: u32) -> Vec<u8> {
    let mut own = [0; SLOT_BYTES];
    own[..11].copy_from_slice(&short);
    own[11] = 0x20;
    for at in [16, 18, 24] {
        own[at..at + 2].copy_from_slice(&DATE.to_le_bytes());
    }
    own[20..22].copy_from_slice(&cluster.to_le_bytes()[2..]);
    own[26..28].copy_from_slice(&cluster.to_le_bytes()[..2]);
    own[28..32].copy_from_slice(&bytes.to_le_bytes());

    let mut units: Vec<u16> = name.encode_utf16().collect();
    if !units.len().is_multiple_of(UNITS_PER_SLOT) {
        units.push(0);
        units.resize(units.len().next_multiple_of(UNITS_PER_SLOT), 0xffff);
    }
    let mut slots = Vec::new();
    for (index, piece) in units.as_chunks::<UNITS_PER_SLOT>().0.iter().enumerate().rev() {
        let mut slot = [0; SLOT_BYTES];
        slot[0] = (index + 1) as u8 | if slots.is_empty() { LAST_PIECE } else { 0 };
        slot[11] = ATTRIBUTE_LONG_NAME;
        slot[13] = checksum(&own);
        for (at, unit) in (1..11).chain(14..26).chain(28..32).step_by(2).zip(piece) {
            slot[at..at + 2].copy_from_slice(&unit.to_le_bytes());
        }
        slots.extend_from_slice(&slot);
    }
    slots.extend_from_slice(&own);
    slots
}

/// Where this many slots are free within one sector.
pub(super) fn free_run(folder: &[u8], count: usize) -> Option<Range<usize>> {
    let (_, end) = parse(folder);
    let is_free = |slot: usize| slot >= end || folder[slot * SLOT_BYTES] == DELETED;
    let total = folder.len() / SLOT_BYTES;
    (0..total.saturating_sub(count - 1))
        .filter(|start| start % SLOTS_PER_SECTOR + count <= SLOTS_PER_SECTOR)
        .map(|start| start..start + count)
        .find(|run| run.clone().all(is_free))
}
