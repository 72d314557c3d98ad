//! The boot record: what the last four boots of a slot said on the console, in the last MiB of its partition. After a
//! fallback the agent in the other slot reads there why. One sector holds one line, so that a cut loses at most that one;
//! what does not fit its checksum is passed over.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use sha2::{Digest, Sha256};

use crate::device::Device;
use crate::disk::BOOT_RECORD_BYTES;

const BOOTS: u64 = 4;
const BOOT_BYTES: u64 = BOOT_RECORD_BYTES / BOOTS;

const SECTOR: usize = 512;
/// Magic, checksum, boot, line, length.
const HEADER_BYTES: usize = 18;
const MAGIC: &[u8; 4] = b"OBR1";

/// A boot's first sector names it, the others have its lines in a ring.
const FIRST_LINE: u64 = 1;
const LINES: u64 = BOOT_BYTES / SECTOR as u64 - FIRST_LINE;

/// One boot, as far as it came.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Boot {
    /// The kernel's boot id.
    pub id: String,
    /// The last 511, oldest first.
    pub lines: Vec<String>,
}

/// The record of the running boot. Each call returns when the text is on the disk.
#[derive(Debug)]
pub struct Record {
    partition: File,
    boot: u32,
    next_line: u32,
}

impl Record {
    /// Begins the record of a boot, or goes on with it. `id` is the kernel's boot id; the oldest boot makes room.
    pub fn begin(partition: &Path, id: &str) -> io::Result<Record> {
        let synchronous = nix::fcntl::OFlag::O_DSYNC.bits();
        let partition = File::options().read(true).write(true).custom_flags(synchronous).open(partition)?;
        let newest = (0..BOOTS).filter_map(|area| Some((area, Sector::read(&partition, area, 0)?)));
        let newest = newest.max_by_key(|(_, sector)| sector.boot);
        match newest {
            Some((area, begun)) if begun.text == id => {
                let last = lines(&partition, area, begun.boot).last().map(|line| line.line);
                Ok(Record {
                    partition,
                    boot: begun.boot,
                    next_line: last.map_or(0, |last| last.wrapping_add(1)),
                })
            }
            newest => {
                let boot = newest.map_or(0, |(_, sector)| sector.boot.wrapping_add(1));
                let record = Record { partition, boot, next_line: 0 };
                record.write(0, 0, id)?;
                Ok(record)
            }
        }
    }

    /// Cut to 494 bytes.
    pub fn line(&mut self, text: &str) -> io::Result<()> {
        self.write(FIRST_LINE + u64::from(self.next_line) % LINES, self.next_line, text)?;
        self.next_line = self.next_line.wrapping_add(1);
        Ok(())
    }

    fn write(&self, sector: u64, line: u32, text: &str) -> io::Result<()> {
        let text = &text.as_bytes()[..text.floor_char_boundary(SECTOR - HEADER_BYTES)];
        let mut bytes = [0; SECTOR];
        bytes[..4].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&self.boot.to_le_bytes());
        bytes[12..16].copy_from_slice(&line.to_le_bytes());
        bytes[16..18].copy_from_slice(&(text.len() as u16).to_le_bytes());
        bytes[HEADER_BYTES..][..text.len()].copy_from_slice(text);
        let checksum = checksum(&bytes);
        bytes[4..8].copy_from_slice(&checksum);
        let area = u64::from(self.boot) % BOOTS;
        self.partition.write_all_at(&bytes, offset(&self.partition, area, sector)?)
    }
}

/// Forgets all boots: what comes to the slot now has had none.
pub fn forget(partition: &Path) -> io::Result<()> {
    let partition = File::options().read(true).write(true).open(partition)?;
    // Lines, too: boots are numbered from 0 again.
    partition.write_all_at(&vec![0; BOOT_RECORD_BYTES as usize], offset(&partition, 0, 0)?)?;
    partition.sync_data()
}

/// The recorded boots of a slot, oldest first.
pub fn read(partition: &Path) -> io::Result<Vec<Boot>> {
    let partition = File::open(partition)?;
    partition.bytes()?;
    let mut boots = Vec::new();
    for area in 0..BOOTS {
        let Some(begun) = Sector::read(&partition, area, 0) else { continue };
        let lines = lines(&partition, area, begun.boot).into_iter().map(|line| line.text).collect();
        boots.push((begun.boot, Boot { id: begun.text, lines }));
    }
    boots.sort_by_key(|(number, _)| *number);
    Ok(boots.into_iter().map(|(_, boot)| boot).collect())
}

fn lines(partition: &File, area: u64, boot: u32) -> Vec<Sector> {
    let sectors = (FIRST_LINE..FIRST_LINE + LINES).filter_map(|sector| Sector::read(partition, area, sector));
    let mut lines: Vec<Sector> = sectors.filter(|sector| sector.boot == boot).collect();
    lines.sort_by_key(|sector| sector.line);
    lines
}

struct Sector {
    boot: u32,
    line: u32,
    text: String,
}

impl Sector {
    /// `None` for what is not readable, not ours or not whole.
    fn read(partition: &File, area: u64, sector: u64) -> Option<Sector> {
        let mut bytes = [0; SECTOR];
        partition.read_exact_at(&mut bytes, offset(partition, area, sector).ok()?).ok()?;
        if !bytes.starts_with(MAGIC) || bytes[4..8] != checksum(&bytes) {
            return None;
        }
        let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let length = usize::from(u16::from_le_bytes([bytes[16], bytes[17]]));
        let text = String::from_utf8_lossy(bytes[HEADER_BYTES..].get(..length)?).into_owned();
        Some(Sector { boot: word(8), line: word(12), text })
    }
}

fn offset(partition: &File, area: u64, sector: u64) -> io::Result<u64> {
    let start = partition.bytes()?.checked_sub(BOOT_RECORD_BYTES).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(start + area * BOOT_BYTES + sector * SECTOR as u64)
}

fn checksum(sector: &[u8; SECTOR]) -> [u8; 4] {
    let hash = Sha256::digest(&sector[8..]);
    [hash[0], hash[1], hash[2], hash[3]]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition() -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BOOT_RECORD_BYTES + 4096).unwrap();
        file
    }

    fn boot(id: &str, lines: &[&str]) -> Boot {
        Boot { id: id.into(), lines: lines.iter().map(|line| (*line).to_owned()).collect() }
    }

    #[test]
    fn the_last_four_boots_are_kept_and_one_goes_on() {
        let slot = partition();
        for id in ["one", "two", "three", "four", "five"] {
            let mut record = Record::begin(slot.path(), id).unwrap();
            record.line("init").unwrap();
            let mut record = Record::begin(slot.path(), id).unwrap();
            record.line(id).unwrap();
        }
        Record::begin(slot.path(), "six").unwrap();
        let kept = ["three", "four", "five"].map(|id| boot(id, &["init", id]));
        assert_eq!(read(slot.path()).unwrap(), [&kept[..], &[boot("six", &[])]].concat());
        assert_eq!(
            std::fs::read(slot.path()).unwrap()[..4096],
            [0; 4096],
            "the root file system was written"
        );
    }

    #[test]
    fn what_is_forgotten_does_not_come_back_with_the_next_release() {
        let slot = partition();
        let mut record = Record::begin(slot.path(), "one").unwrap();
        ["a", "b"].iter().for_each(|line| record.line(line).unwrap());
        forget(slot.path()).unwrap();
        assert_eq!(read(slot.path()).unwrap(), []);
        Record::begin(slot.path(), "two").unwrap().line("c").unwrap();
        assert_eq!(read(slot.path()).unwrap(), [boot("two", &["c"])]);
    }

    #[test]
    fn lines_are_bounded_in_length_and_number() {
        let slot = partition();
        let mut record = Record::begin(slot.path(), "one").unwrap();
        record.line(&"ü".repeat(300)).unwrap();
        assert_eq!(read(slot.path()).unwrap()[0].lines, ["ü".repeat(247)]);
        for number in 0..600 {
            record.line(&number.to_string()).unwrap();
        }
        let lines = &read(slot.path()).unwrap()[0].lines;
        assert_eq!((lines.len(), &*lines[0], &*lines[510]), (511, "89", "599"));
    }

    #[test]
    fn damage_costs_the_damaged_line_and_never_a_panic() {
        let slot = partition();
        let mut record = Record::begin(slot.path(), "one").unwrap();
        ["a", "b", "c"].iter().for_each(|line| record.line(line).unwrap());
        let file = std::fs::OpenOptions::new().write(true).open(slot.path()).unwrap();
        // The first boot of an empty record lies in the first area.
        let second_line = 4096 + 2 * SECTOR as u64;
        for byte in 0..SECTOR as u64 {
            file.write_all_at(&[0x80], second_line + byte).unwrap();
            assert_eq!(read(slot.path()).unwrap(), [boot("one", &["a", "c"])]);
        }
        file.write_all_at(&vec![0xff; BOOT_RECORD_BYTES as usize], 4096).unwrap();
        assert_eq!(read(slot.path()).unwrap(), []);
        Record::begin(slot.path(), "two").unwrap();
        assert_eq!(read(slot.path()).unwrap(), [boot("two", &[])]);
        file.set_len(100).unwrap();
        assert_eq!(read(slot.path()).unwrap(), []);
        assert!(Record::begin(slot.path(), "two").is_err());
    }

    #[test]
    fn the_record_of_the_previous_release_is_read_and_continued() {
        let slot = partition();
        for line in include_str!("../../../tests/compatibility/9ed1074/boot-record.hex").lines() {
            let (sector, hex) = line.split_once(' ').unwrap();
            let bytes = base16ct::lower::decode_vec(hex).unwrap();
            let at = 4096 + 512 * sector.parse::<u64>().unwrap();
            slot.as_file().write_all_at(&bytes, at).unwrap();
        }
        let boots = [2, 3, 4, 5].map(|number| {
            let failed = format!("orama: boot {number} failed: “déjà vu”");
            boot(&format!("00000000-0000-4000-8000-00000000000{number}"), &["orama: phase starting", &failed])
        });
        assert_eq!(read(slot.path()).unwrap(), boots);
        Record::begin(slot.path(), "next").unwrap();
        assert_eq!(read(slot.path()).unwrap(), [&boots[1..], &[boot("next", &[])]].concat());
    }
}
