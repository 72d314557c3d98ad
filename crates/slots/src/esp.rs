//! The boot partition's folder of UKIs, written without a mount, as the kernel's FAT promises no order of its writes. Ours
//! do: data and chain are on the disk before one sector of the folder makes the file appear, and a file vanishes before
//! its clusters are free. What no file holds is free, whatever the table says, so an attempt that was cut leaks nothing.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use sha2::{Digest, Sha256};

use crate::device::Device;

pub(crate) mod folder;

pub use folder::Entry;
use folder::{DELETED, SLOT_BYTES, SLOTS_PER_SECTOR};

/// Where systemd-boot looks for UKIs.
const UKI_FOLDER: [&str; 2] = ["EFI", "Linux"];

/// What every disk writes wholly or not at all; larger sectors are made of these.
const SECTOR: usize = 512;

/// A table entry has 28 bits; the others are to be kept.
const ENTRY_MASK: u32 = 0x0fff_ffff;
const BAD_CLUSTER: u32 = 0x0fff_fff7;
const END_OF_CHAIN: u32 = 0x0fff_ffff;

/// Largest table we read, in clusters; ours has 131,000.
const CLUSTERS_LIMIT: u64 = 1 << 20;
/// Longest folder we read, bytes.
const FOLDER_LIMIT_BYTES: usize = 1 << 20;

/// Two writers would each undo what the other does.
static WRITER: Mutex<()> = Mutex::new(());

#[derive(Debug, thiserror::Error)]
pub enum EspError {
    #[error("cannot read the boot partition")]
    Read(#[source] io::Error),
    #[error("cannot write the boot partition")]
    Write(#[source] io::Error),
    #[error("cannot read the file to copy to the boot partition")]
    Source(#[source] io::Error),
    #[error("boot partition is not a supported FAT32 file system: {what}")]
    Format { what: &'static str },
    #[error("boot partition has no folder {}", UKI_FOLDER.join("/"))]
    NoFolder,
    #[error("boot partition is full: {need} bytes are needed and {free} free")]
    Full { need: u64, free: u64 },
    #[error("boot partition has no room for another name")]
    FolderFull,
    #[error("boot partition has a file {name} already")]
    Exists { name: String },
    #[error("the file written to the boot partition has the wrong SHA-256")]
    Damaged,
}

/// An open boot partition; others who open it wait.
pub struct Esp<'d, D> {
    device: &'d D,
    cluster_bytes: u64,
    /// Byte offsets of the tables, of the sector with the free count, and of cluster 2.
    tables_at: Vec<u64>,
    summary_at: u64,
    data_at: u64,
    root: u32,
    table: Vec<u32>,
    /// Clusters of the folder of UKIs.
    folder: Vec<u32>,
    _alone: MutexGuard<'static, ()>,
}

/// Where a file lies on the device: good for as long as nobody removes it.
pub(crate) struct Places {
    /// Offsets of its clusters.
    at: Vec<u64>,
    /// Bytes of a cluster.
    each: u64,
    bytes: u64,
}

impl Places {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Fails with `UnexpectedEof` where the file ends or its chain is broken.
    pub fn read_at(&self, device: &impl Device, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(buffer.len() as u64);
        if end > self.bytes || end > self.at.len() as u64 * self.each {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (mut at, mut rest) = (offset, buffer);
        while !rest.is_empty() {
            let inside = at % self.each;
            let count = rest.len().min((self.each - inside) as usize);
            let (part, behind) = rest.split_at_mut(count);
            device.read_at(part, self.at[(at / self.each) as usize] + inside)?;
            (at, rest) = (at + count as u64, behind);
        }
        Ok(())
    }
}

impl<'d, D: Device> Esp<'d, D> {
    pub fn open(device: &'d D) -> Result<Self, EspError> {
        let alone = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
        let mut boot = [0; SECTOR];
        device.read_at(&mut boot, 0).map_err(EspError::Read)?;
        let half = |at: usize| u64::from(u16::from_le_bytes([boot[at], boot[at + 1]]));
        let word = |at: usize| half(at) | half(at + 2) << 16;
        let (per_cluster, reserved, tables, table_sectors) =
            (u64::from(boot[13]), half(14), boot[16], word(36));
        let sector_bytes = half(11);
        let data_sector = reserved + u64::from(tables) * table_sectors;
        let sectors = if half(19) == 0 { word(32) } else { half(19) };
        let clusters = sectors.saturating_sub(data_sector) / per_cluster.max(1);
        let checks = [
            (boot[510..] == [0x55, 0xaa] && half(22) == 0 && table_sectors > 0, "no FAT32 boot sector"),
            (matches!(sector_bytes, 512 | 4096), "sector size"),
            (per_cluster.is_power_of_two() && matches!(tables, 1 | 2), "geometry"),
            (half(40) == 0, "tables are not mirrored"),
            ((1..CLUSTERS_LIMIT).contains(&clusters), "size"),
            (table_sectors * sector_bytes / 4 >= clusters + 2, "table is too short"),
        ];
        if let Some((_, what)) = checks.into_iter().find(|(holds, _)| !holds) {
            return Err(EspError::Format { what });
        }
        let mut bytes = vec![0; (clusters as usize + 2) * 4];
        device.read_at(&mut bytes, reserved * sector_bytes).map_err(EspError::Read)?;
        let mut esp = Esp {
            device,
            cluster_bytes: per_cluster * sector_bytes,
            tables_at: (0..u64::from(tables))
                .map(|n| (reserved + n * table_sectors) * sector_bytes)
                .collect(),
            summary_at: half(48) * sector_bytes,
            data_at: data_sector * sector_bytes,
            root: word(44) as u32,
            table: bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect(),
            folder: Vec::new(),
            _alone: alone,
        };
        let mut at = esp.chain(esp.root);
        for name in UKI_FOLDER {
            let (entries, _) = folder::parse(&esp.read_folder(&at)?);
            let found =
                entries.into_iter().find(|entry| entry.is_folder && entry.name.eq_ignore_ascii_case(name));
            at = esp.chain(found.ok_or(EspError::NoFolder)?.cluster);
        }
        esp.folder = at;
        Ok(esp)
    }

    /// The files among the UKIs.
    pub fn files(&self) -> Result<Vec<Entry>, EspError> {
        let (mut entries, _) = folder::parse(&self.read_folder(&self.folder)?);
        entries.retain(|entry| !entry.is_folder);
        Ok(entries)
    }

    pub fn read_at(&self, file: &Entry, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.places(file).read_at(self.device, buffer, offset)
    }

    pub(crate) fn places(&self, file: &Entry) -> Places {
        let at = self.chain(file.cluster).into_iter().map(|cluster| self.offset(cluster)).collect();
        Places { at, each: self.cluster_bytes, bytes: file.bytes.into() }
    }

    /// Writes a file and compares what the disk has with `sha256`; only then it gets its name. `contents` fills a buffer
    /// from an offset.
    pub fn add(
        &mut self,
        name: &str,
        bytes: u32,
        sha256: &[u8; 32],
        contents: impl Fn(&mut [u8], u64) -> io::Result<()>,
    ) -> Result<(), EspError> {
        let used = self.used()?;
        let need = u64::from(bytes).div_ceil(self.cluster_bytes).max(1);
        let mut free: Vec<u32> = (2..self.table.len() as u32)
            .filter(|cluster| {
                !used[*cluster as usize] && self.table[*cluster as usize] & ENTRY_MASK != BAD_CLUSTER
            })
            .collect();
        if need > free.len() as u64 {
            return Err(EspError::Full { need: bytes.into(), free: free.len() as u64 * self.cluster_bytes });
        }
        free.truncate(need as usize);

        let mut buffer = vec![0; self.cluster_bytes as usize];
        let parts = || free.iter().zip((0..bytes).step_by(self.cluster_bytes as usize));
        let length = |at: u32| ((bytes - at) as usize).min(self.cluster_bytes as usize);
        for (cluster, at) in parts() {
            contents(&mut buffer[..length(at)], at.into()).map_err(EspError::Source)?;
            self.device.write_at(&buffer, self.offset(*cluster)).map_err(EspError::Write)?;
        }
        self.device.sync().map_err(EspError::Write)?;
        let mut hash = Sha256::new();
        for (cluster, at) in parts() {
            self.device.read_at(&mut buffer, self.offset(*cluster)).map_err(EspError::Read)?;
            hash.update(&buffer[..length(at)]);
        }
        if hash.finalize()[..] != sha256[..] {
            return Err(EspError::Damaged);
        }
        self.write_tables(&used, &free)?;
        self.write_name(name, free[0], bytes)
    }

    /// Replaces the contents of a file of one sector in place, with one write.
    pub(crate) fn overwrite(&mut self, file: &Entry, contents: &[u8]) -> Result<(), EspError> {
        let fits = contents.len() == SECTOR && file.bytes as usize == SECTOR;
        let cluster = self.chain(file.cluster).first().copied().filter(|_| fits);
        let at = self.offset(cluster.ok_or(EspError::Format { what: "a file has the wrong size" })?);
        self.device.write_at(contents, at).and_then(|()| self.device.sync()).map_err(EspError::Write)
    }

    /// The file is gone when the first sector is written.
    pub fn remove(&mut self, file: &Entry) -> Result<(), EspError> {
        self.erase_name(file)?;
        self.write_tables(&self.used()?, &[])
    }

    /// There is always one name; for a moment there may be both.
    pub fn rename(&mut self, file: &Entry, name: &str) -> Result<(), EspError> {
        self.write_name(name, file.cluster, file.bytes)?;
        self.erase_name(file)
    }

    /// Last slot first: without it the long name means nothing.
    fn erase_name(&self, file: &Entry) -> Result<(), EspError> {
        let mut folder = self.read_folder(&self.folder)?;
        for slot in file.slots.clone().rev() {
            folder[slot * SLOT_BYTES] = DELETED;
            if slot % SLOTS_PER_SECTOR == 0 || slot == file.slots.start {
                self.write_sector(&folder, slot / SLOTS_PER_SECTOR)?;
            }
        }
        Ok(())
    }

    /// All slots of the name go into one sector.
    fn write_name(&self, name: &str, cluster: u32, bytes: u32) -> Result<(), EspError> {
        let mut folder = self.read_folder(&self.folder)?;
        let (entries, end) = folder::parse(&folder);
        if entries.iter().any(|entry| entry.name.eq_ignore_ascii_case(name)) {
            return Err(EspError::Exists { name: name.into() });
        }
        let slots = folder::slots_of(name, short_name(name), cluster, bytes);
        let run = folder::free_run(&folder, slots.len() / SLOT_BYTES).ok_or(EspError::FolderFull)?;
        let sector = run.start / SLOTS_PER_SECTOR;
        if run.end > end {
            // Nobody promises that what lies behind the end is zero.
            let (from, to) = (run.end * SLOT_BYTES, folder.len());
            let dirty = folder[from..to].chunks(SECTOR).any(|part| part[0] != 0);
            folder[from..to].fill(0);
            for behind in (sector + 1..to / SECTOR).filter(|_| dirty) {
                self.write_sector(&folder, behind)?;
            }
        }
        folder[run.start * SLOT_BYTES..run.end * SLOT_BYTES].copy_from_slice(&slots);
        self.write_sector(&folder, sector)?;
        if run.start > end {
            // The folder still ends in the sector before: going on there makes the name appear.
            (end..run.start).for_each(|slot| folder[slot * SLOT_BYTES] = DELETED);
            self.write_sector(&folder, end / SLOTS_PER_SECTOR)?;
        }
        Ok(())
    }

    fn write_sector(&self, folder: &[u8], sector: usize) -> Result<(), EspError> {
        let at = (sector * SECTOR) as u64;
        let offset = self.offset(self.folder[(at / self.cluster_bytes) as usize]) + at % self.cluster_bytes;
        let written = self.device.write_at(&folder[sector * SECTOR..][..SECTOR], offset);
        written.and_then(|()| self.device.sync()).map_err(EspError::Write)
    }

    /// Frees what is not in use, but for a new chain, in all tables.
    fn write_tables(&mut self, used: &[bool], chain: &[u32]) -> Result<(), EspError> {
        let mut table = self.table.clone();
        for (entry, _) in table.iter_mut().zip(used).skip(2).filter(|(_, used)| !**used) {
            if *entry & ENTRY_MASK != BAD_CLUSTER {
                *entry &= !ENTRY_MASK;
            }
        }
        for (index, cluster) in chain.iter().enumerate() {
            table[*cluster as usize] |= chain.get(index + 1).copied().unwrap_or(END_OF_CHAIN);
        }
        let free = table.iter().skip(2).filter(|entry| **entry & ENTRY_MASK == 0).count() as u32;
        let bytes: Vec<u8> = table.iter().flat_map(|entry| entry.to_le_bytes()).collect();
        let mut former = vec![0; bytes.len()];
        for table_at in &self.tables_at {
            self.device.read_at(&mut former, *table_at).map_err(EspError::Read)?;
            let parts = bytes.chunks(SECTOR).zip(former.chunks(SECTOR)).zip((*table_at..).step_by(SECTOR));
            for ((new, _), at) in parts.filter(|((new, former), _)| new != former) {
                self.device.write_at(new, at).map_err(EspError::Write)?;
            }
        }
        // Free clusters, and where to look for the next: unknown.
        let summary = [free.to_le_bytes(), [0xff; 4]].concat();
        self.device.write_at(&summary, self.summary_at + 488).map_err(EspError::Write)?;
        self.device.sync().map_err(EspError::Write)?;
        self.table = table;
        Ok(())
    }

    /// Which clusters a file or folder holds.
    fn used(&self) -> Result<Vec<bool>, EspError> {
        let mut used = vec![false; self.table.len()];
        let mut folders = vec![self.root];
        while let Some(first) = folders.pop() {
            let chain = self.chain(first);
            if chain.first().is_none_or(|first| used[*first as usize]) {
                continue;
            }
            chain.iter().for_each(|cluster| used[*cluster as usize] = true);
            for entry in folder::parse(&self.read_folder(&chain)?).0 {
                match entry.is_folder {
                    true => folders.push(entry.cluster),
                    false => {
                        self.chain(entry.cluster).iter().for_each(|cluster| used[*cluster as usize] = true)
                    }
                }
            }
        }
        Ok(used)
    }

    /// The clusters from this one on, as far as the chain is sound.
    fn chain(&self, first: u32) -> Vec<u32> {
        let (mut chain, mut next) = (Vec::new(), first & ENTRY_MASK);
        while (2..self.table.len()).contains(&(next as usize)) && chain.len() < self.table.len() {
            chain.push(next);
            next = self.table[next as usize] & ENTRY_MASK;
        }
        chain
    }

    fn read_folder(&self, chain: &[u32]) -> Result<Vec<u8>, EspError> {
        let mut bytes = vec![0; chain.len() * self.cluster_bytes as usize];
        if bytes.len() > FOLDER_LIMIT_BYTES {
            return Err(EspError::Format { what: "folder is too long" });
        }
        for (cluster, part) in chain.iter().zip(bytes.chunks_mut(self.cluster_bytes as usize)) {
            self.device.read_at(part, self.offset(*cluster)).map_err(EspError::Read)?;
        }
        Ok(bytes)
    }

    fn offset(&self, cluster: u32) -> u64 {
        self.data_at + u64::from(cluster - 2) * self.cluster_bytes
    }
}

/// Nobody reads it, but it must be there and unique in the folder.
fn short_name(name: &str) -> [u8; 11] {
    let hash = Sha256::digest(name);
    let mut short = *b"O0000000EFI";
    for (letter, byte) in short[1..8].iter_mut().zip(hash) {
        *letter = b'A' + byte % 16;
    }
    short
}

#[cfg(test)]
pub(crate) mod tests;
