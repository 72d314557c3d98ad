//! ISO 9660 (ECMA-119), read only, with the long names of Joliet or Rock Ridge: some tools write only one of the two.

use std::io;

use super::{FOLDER_LIMIT_BYTES, bytes_at, is_label, number, within};
use crate::device::Device;

const SECTOR_BYTES: u64 = 2048;
/// Sectors in which volume descriptors are looked for.
const DESCRIPTORS: std::ops::Range<u64> = 16..32;
const PRIMARY: u8 = 1;
const SUPPLEMENTARY: u8 = 2;
const TERMINATOR: u8 = 255;
/// Offsets of the root's record in a descriptor, and of the name in a record.
const ROOT_AT: usize = 156;
const NAME_AT: usize = 33;
const FLAG_FOLDER: u8 = 2;

pub(super) struct Iso {
    root: Extent,
    is_joliet: bool,
}

#[derive(Clone, Copy)]
struct Extent {
    at: u64,
    bytes: u64,
}

impl Extent {
    fn of(record: &[u8]) -> Self {
        Self { at: number(record, 2, 4) * SECTOR_BYTES, bytes: number(record, 10, 4) }
    }
}

impl Iso {
    pub(super) fn labelled(device: &impl Device, label: &str) -> Option<Self> {
        let descriptors: Vec<Vec<u8>> = DESCRIPTORS
            .map_while(|sector| bytes_at(device, sector * SECTOR_BYTES, SECTOR_BYTES).ok())
            .take_while(|it| it[1..].starts_with(b"CD001") && it[0] != TERMINATOR)
            .collect();
        let primary = descriptors.iter().find(|it| it[0] == PRIMARY && is_label(&it[40..72], label))?;
        let joliet = descriptors.iter().find(|it| it[0] == SUPPLEMENTARY && it[88..].starts_with(b"%/"));
        Some(Self { root: Extent::of(&joliet.unwrap_or(primary)[ROOT_AT..]), is_joliet: joliet.is_some() })
    }

    pub(super) fn read(&self, device: &impl Device, path: &str, limit: u64) -> io::Result<Option<Vec<u8>>> {
        let mut extent = self.root;
        let mut names = path.split('/').peekable();
        while let Some(name) = names.next() {
            let is_folder = names.peek().is_some();
            let folder = bytes_at(device, extent.at, extent.bytes.min(FOLDER_LIMIT_BYTES))?;
            let found = records(&folder).find(|record| {
                (record[25] & FLAG_FOLDER != 0) == is_folder
                    && self.name(record).is_some_and(|own| own.eq_ignore_ascii_case(name))
            });
            let Some(record) = found else { return Ok(None) };
            extent = Extent::of(record);
        }
        bytes_at(device, extent.at, within(extent.bytes, limit)?).map(Some)
    }

    fn name(&self, record: &[u8]) -> Option<String> {
        let end = NAME_AT + usize::from(record[NAME_AT - 1]);
        let own = record.get(NAME_AT..end)?;
        let name = if self.is_joliet {
            let units = own.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            String::from_utf16_lossy(&units.collect::<Vec<_>>())
        } else {
            let long = record.get(end.next_multiple_of(2)..).and_then(rock_ridge_name);
            String::from_utf8_lossy(long.unwrap_or(own)).into_owned()
        };
        Some(name.trim_end_matches(";1").trim_end_matches('.').to_owned())
    }
}

/// A record begins with its length and never crosses a sector, whose rest is zero.
fn records(folder: &[u8]) -> impl Iterator<Item = &[u8]> {
    folder.chunks(SECTOR_BYTES as usize).flat_map(|mut rest| {
        std::iter::from_fn(move || {
            let length = usize::from(*rest.first()?);
            rest.split_off(..length).filter(|record| record.len() > NAME_AT)
        })
    })
}

/// Each entry of the system use area has two letters, its length and a version; `NM` then has flags and the name.
fn rock_ridge_name(mut area: &[u8]) -> Option<&[u8]> {
    loop {
        let length = usize::from(*area.get(2)?).max(4);
        let entry = area.split_off(..length)?;
        if entry.starts_with(b"NM") {
            return entry.get(5..);
        }
    }
}
