//! The section table of a PE file, such as a unified kernel image. See Microsoft's "PE Format".

use std::io;

use crate::number;

/// Most sections in a file that is accepted. A unified kernel image has about 15.
const SECTIONS_LIMIT: u64 = 64;
const SECTION_BYTES: usize = 40;
/// The signature and the COFF header.
const HEADER_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    pub name: String,
    /// Position of the content in the file.
    pub offset: u64,
    /// Length of the content, without the padding that it has in the file.
    pub length_bytes: u64,
    /// Address just past the section in memory, including the image base.
    pub end_address: u64,
}

impl Section {
    /// `None` if `file` is truncated.
    pub fn content<'a>(&self, file: &'a [u8]) -> Option<&'a [u8]> {
        slice(file, self.offset, usize::try_from(self.length_bytes).ok()?)
    }
}

/// The sections of a file in memory, or `None` if it is not a PE file.
pub fn sections(file: &[u8]) -> Option<Vec<Section>> {
    let read = |buffer: &mut [u8], at: u64| {
        buffer.copy_from_slice(slice(file, at, buffer.len()).ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    };
    read_sections(read).ok()?
}

/// Like [`sections`], but reads only the headers. `read` fills a buffer from an offset.
pub fn read_sections(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> io::Result<Option<Vec<Section>>> {
    let mut dos = [0; 64];
    read(&mut dos, 0)?;
    let header_at = number::<4>(&dos, 60);
    let mut header = [0; HEADER_BYTES];
    read(&mut header, header_at)?;
    let count = number::<2>(&header, 6);
    if !dos.starts_with(b"MZ") || !header.starts_with(b"PE\0\0") || count > SECTIONS_LIMIT {
        return Ok(None);
    }
    let optional_bytes = number::<2>(&header, 20) as usize;
    let mut rest = vec![0; optional_bytes + count as usize * SECTION_BYTES];
    read(&mut rest, header_at + HEADER_BYTES as u64)?;
    let (optional, table) = rest.split_at(optional_bytes);
    let image_base = match optional.get(..32) {
        Some([0x0b, 0x02, ..]) => number::<8>(optional, 24),
        Some([0x0b, 0x01, ..]) => number::<4>(optional, 28),
        _ => 0,
    };
    let section = |entry: &[u8; SECTION_BYTES]| {
        let in_memory = number::<4>(entry, 8);
        Section {
            name: String::from_utf8_lossy(&entry[..8]).trim_end_matches('\0').to_owned(),
            offset: number::<4>(entry, 20),
            length_bytes: in_memory.min(number::<4>(entry, 16)),
            end_address: image_base.saturating_add(number::<4>(entry, 12) + in_memory),
        }
    };
    Ok(Some(table.as_chunks::<SECTION_BYTES>().0.iter().map(section).collect()))
}

/// What the headers say about the whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The processor, such as 0x8664 for x86-64.
    pub machine: u16,
    /// Whether it has an Authenticode signature. The signature is not verified.
    pub signed: bool,
}

/// `None` if it is not a PE file, or if a section, its padding or the signature is cut off.
pub fn summary(file: &[u8]) -> Option<Summary> {
    /// The fifth data directory in the optional header of PE32+: offset and size.
    const CERTIFICATES_AT: usize = 144;
    let count = sections(file)?.len();
    let header = file.get(number::<4>(file, 60) as usize..)?;
    let (optional, table) = header[HEADER_BYTES..].split_at(number::<2>(header, 20) as usize);
    let certificates = optional.get(CERTIFICATES_AT..CERTIFICATES_AT + 8);
    let certificates = certificates.map_or((0, 0), |entry| (number::<4>(entry, 0), number::<4>(entry, 4)));
    let entries = table.as_chunks::<SECTION_BYTES>().0.iter().take(count);
    let mut parts =
        entries.map(|entry| (number::<4>(entry, 20), number::<4>(entry, 16))).chain([certificates]);
    let is_whole = parts.all(|(at, bytes)| at + bytes <= file.len() as u64);
    is_whole.then(|| Summary { machine: number::<2>(header, 4) as u16, signed: certificates.1 > 0 })
}

fn slice(file: &[u8], at: u64, length: usize) -> Option<&[u8]> {
    file.get(usize::try_from(at).ok()?..)?.get(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// PE32+ with one section of 5 bytes, padded to 8.
    fn example() -> Vec<u8> {
        let mut file = vec![0; 168];
        let mut put = |at: usize, bytes: &[u8]| file[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, b"MZ");
        put(60, b"\x40\0\0\0PE\0\0\x64\x86\x01");
        put(84, b"\x20\0\0\0\x0b\x02");
        put(112, &0x1_4000_0000_u64.to_le_bytes());
        put(120, b".osrel");
        put(128, &[5, 0x1000, 8, 160].map(u32::to_le_bytes).concat());
        put(160, b"ID=os");
        file
    }

    #[test]
    fn a_section_has_its_content_without_padding_and_its_address() {
        let file = example();
        let [section] = &sections(&file).unwrap()[..] else { panic!("not one section") };
        assert_eq!((&*section.name, section.content(&file)), (".osrel", Some(&b"ID=os"[..])));
        assert_eq!(section.end_address, 0x1_4000_1005);
    }

    #[test]
    fn truncated_and_foreign_files_are_refused() {
        let file = example();
        for length in 0..165 {
            let cut = &file[..length];
            assert_eq!(sections(cut).and_then(|found| found[0].content(cut)), None, "{length}");
        }
        assert_eq!(summary(&file), Some(Summary { machine: 0x8664, signed: false }));
        assert!((0..file.len()).all(|length| summary(&file[..length]).is_none()));
        for at in [0, 63, 64, 71] {
            let mut damaged = file.clone();
            damaged[at] = 0xff;
            assert_eq!(sections(&damaged), None, "{at}");
        }
    }
}
