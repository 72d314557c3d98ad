//! FAT12, FAT16 and FAT32, read only. See Microsoft's "FAT32 File System Specification", 1.03.

use std::io;

use super::{FOLDER_LIMIT_BYTES, bytes_at, is_label, number, within};
use crate::device::Device;
use crate::esp::folder;

/// Most clusters of a FAT12; a FAT with more has wider entries.
const FAT12_CLUSTERS: u64 = 4084;
const ATTRIBUTE_VOLUME: u8 = 0x08;

pub(super) struct Fat {
    /// Of a table entry: 12, 16 or 32.
    bits: u64,
    clusters: u64,
    cluster_bytes: u64,
    /// Byte offsets of the first table and of cluster 2.
    table_at: u64,
    data_at: u64,
    root: Vec<u8>,
}

impl Fat {
    pub(super) fn labelled(device: &impl Device, label: &str) -> Option<Self> {
        let boot = bytes_at(device, 0, 512).ok()?;
        let field = |at, length| number(&boot, at, length);
        let (sector, per_cluster, root_bytes) = (field(11, 2), field(13, 1), 32 * field(17, 2));
        let is_sized = matches!(sector, 512 | 1024 | 2048 | 4096) && per_cluster.is_power_of_two();
        if boot[510..] != [0x55, 0xaa] || !is_sized {
            return None;
        }
        let is_fat32 = field(22, 2) == 0;
        let table_at = field(14, 2) * sector;
        let root_at = table_at + field(16, 1) * if is_fat32 { field(36, 4) } else { field(22, 2) } * sector;
        let (data_at, cluster_bytes) = (root_at + root_bytes.next_multiple_of(sector), per_cluster * sector);
        let sectors = if field(19, 2) == 0 { field(32, 4) } else { field(19, 2) };
        let clusters = (sectors * sector).checked_sub(data_at)? / cluster_bytes;
        let bits = match clusters {
            _ if is_fat32 => 32,
            ..=FAT12_CLUSTERS => 12,
            _ => 16,
        };
        let mut fat = Self { bits, clusters, cluster_bytes, table_at, data_at, root: Vec::new() };
        let root = match is_fat32 {
            true => fat.chain(device, field(44, 4), FOLDER_LIMIT_BYTES),
            false => bytes_at(device, root_at, root_bytes.min(FOLDER_LIMIT_BYTES)),
        };
        fat.root = root.ok()?;
        // Windows writes the label only into the root directory.
        let in_root = fat.root.as_chunks::<32>().0.iter().filter(|slot| slot[11] & 0x1f == ATTRIBUTE_VOLUME);
        let in_boot = &boot[if is_fat32 { 71 } else { 43 }..];
        let is_ours = in_root.map(|slot| &slot[..]).chain([in_boot]).any(|slot| is_label(&slot[..11], label));
        is_ours.then_some(fat)
    }

    pub(super) fn read(&self, device: &impl Device, path: &str, limit: u64) -> io::Result<Option<Vec<u8>>> {
        let mut content = self.root.clone();
        let mut names = path.split('/').peekable();
        while let Some(name) = names.next() {
            let is_folder = names.peek().is_some();
            let mut entries = folder::parse(&content).0.into_iter();
            let found = entries.find(|it| it.is_folder == is_folder && it.name.eq_ignore_ascii_case(name));
            let Some(entry) = found else { return Ok(None) };
            let bytes = if is_folder { FOLDER_LIMIT_BYTES } else { within(entry.bytes.into(), limit)? };
            // Only FAT32 gives the upper half a meaning.
            let first = if self.bits == 32 { entry.cluster } else { entry.cluster & 0xffff };
            content = self.chain(device, first.into(), bytes)?;
            if !is_folder && (content.len() as u64) < bytes {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the file system is damaged"));
            }
        }
        Ok(Some(content))
    }

    /// The first `bytes` of a chain of clusters, or fewer if it ends before.
    fn chain(&self, device: &impl Device, mut cluster: u64, bytes: u64) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        while (2..self.clusters + 2).contains(&cluster) && (content.len() as u64) < bytes {
            let count = self.cluster_bytes.min(bytes - content.len() as u64);
            content.extend(bytes_at(device, self.data_at + (cluster - 2) * self.cluster_bytes, count)?);
            let bit = cluster * self.bits;
            let entry = number(&bytes_at(device, self.table_at + bit / 8, 4)?, 0, 4) >> (bit % 8);
            cluster = entry & ((1 << self.bits.min(28)) - 1);
        }
        Ok(content)
    }
}
