//! Reads and patches a qcow2 file as `qemu-img convert` writes it, compressed or not: converting it to change a few
//! sectors would take a hundred times as long as a copy. Not crash-safe, so only for a file that is not yet in use.
//! Layout: QEMU, docs/interop/qcow2.rst.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use miniz_oxide::inflate::decompress_slice_iter_to_slice;

const MAGIC: &[u8] = b"QFI\xfb";
/// Parts of a table entry.
const OFFSET: u64 = 0x00ff_ffff_ffff_fe00;
const ONLY_REFERENCE: u64 = 1 << 63;
const COMPRESSED: u64 = 1 << 62;
const ALL_ZEROS: u64 = 1;

pub struct Qcow2<'f> {
    file: &'f File,
    cluster_bits: u64,
    /// Of the disk.
    pub bytes: u64,
    l1_at: u64,
    refcounts_at: u64,
    /// The cluster read last, with its entry: small reads would inflate it again and again.
    last: RefCell<(u64, Vec<u8>)>,
}

fn unsupported(what: &str) -> io::Error {
    io::Error::other(format!("this qcow2 file {what}; rewrite it with `qemu-img convert -O qcow2`"))
}

/// Big-endian.
fn number(file: &File, at: u64, length: usize) -> io::Result<u64> {
    let mut field = [0; 8];
    file.read_exact_at(&mut field[8 - length..], at).map(|()| u64::from_be_bytes(field))
}

impl<'f> Qcow2<'f> {
    /// `None` for any other format.
    pub fn open(file: &'f File) -> io::Result<Option<Self>> {
        let field = |at, length| number(file, at, length);
        if field(0, 4)?.to_be_bytes()[4..] != *MAGIC {
            return Ok(None);
        }
        if field(8, 8)? != 0 || field(32, 4)? != 0 || field(60, 4)? != 0 {
            return Err(unsupported("has a backing file, encryption or snapshots"));
        }
        // Version 3 adds features, zstd and bitmaps among them, and other widths of a reference count than 16 bits.
        let is_plain = match field(4, 4)? {
            2 => true,
            3 => (field(72, 8)?, field(88, 8)?, field(96, 4)?) == (0, 0, 4),
            _ => false,
        };
        let cluster_bits = field(20, 4)?;
        if !is_plain || !(16..=21).contains(&cluster_bits) {
            return Err(unsupported("uses an optional feature"));
        }
        let (bytes, l1_at, refcounts_at) = (field(24, 8)?, field(40, 8)? & OFFSET, field(48, 8)? & OFFSET);
        Ok(Some(Self { file, cluster_bits, bytes, l1_at, refcounts_at, last: RefCell::default() }))
    }

    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        for (cluster, inside, part) in self.pieces(offset, buffer.len())? {
            let entry = self.entry_at(cluster)?.map_or(Ok(0), |at| number(self.file, at, 8))?;
            let mut last = self.last.borrow_mut();
            if last.0 != entry || last.1.is_empty() {
                *last = (entry, self.content(entry)?);
            }
            buffer[part.clone()].copy_from_slice(&last.1[inside..][..part.len()]);
        }
        Ok(())
    }

    /// A cluster that is compressed or absent moves to the end of the file.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.last.take();
        for (cluster, inside, part) in self.pieces(offset, bytes.len())? {
            let entry_at = self.entry_at(cluster)?.ok_or_else(|| unsupported("lacks a table"))?;
            let entry = number(self.file, entry_at, 8)?;
            let mut content = self.content(entry)?;
            content[inside..][..part.len()].copy_from_slice(&bytes[part]);
            let mut at = entry & OFFSET;
            if entry & COMPRESSED != 0 || at == 0 {
                at = self.file.metadata()?.len().next_multiple_of(1 << self.cluster_bits);
                self.count(at..at + 1, 1)?;
            }
            if entry & COMPRESSED != 0 {
                self.count(self.compressed(entry), -1)?;
            }
            self.file.write_all_at(&content, at)?;
            self.file.write_all_at(&(at | ONLY_REFERENCE).to_be_bytes(), entry_at)?;
        }
        Ok(())
    }

    /// For each cluster that an access touches: its number, the offset in it, and the part of the caller's buffer.
    fn pieces(&self, offset: u64, length: usize) -> io::Result<Vec<(u64, usize, Range<usize>)>> {
        if offset.checked_add(length as u64).is_none_or(|end| end > self.bytes) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (mut pieces, mut done, size) = (Vec::new(), 0, 1_usize << self.cluster_bits);
        while done < length {
            let at = offset + done as u64;
            let inside = at as usize % size;
            let end = length.min(done + size - inside);
            pieces.push((at >> self.cluster_bits, inside, done..end));
            done = end;
        }
        Ok(pieces)
    }

    /// Where a cluster's entry is, if its second-level table exists.
    fn entry_at(&self, cluster: u64) -> io::Result<Option<u64>> {
        let per_table = 1 << (self.cluster_bits - 3);
        let table = number(self.file, self.l1_at + 8 * (cluster / per_table), 8)? & OFFSET;
        Ok((table != 0).then_some(table + 8 * (cluster % per_table)))
    }

    /// The bytes of the file that hold a compressed cluster, up to the end of a sector.
    fn compressed(&self, entry: u64) -> Range<u64> {
        let offset_bits = 62 - (self.cluster_bits - 8);
        let (at, sectors) = (entry & ((1 << offset_bits) - 1), (entry & (COMPRESSED - 1)) >> offset_bits);
        at..(at / 512 + sectors + 1) * 512
    }

    fn content(&self, entry: u64) -> io::Result<Vec<u8>> {
        let mut content = vec![0; 1 << self.cluster_bits];
        if entry & COMPRESSED != 0 {
            let Range { start, end } = self.compressed(entry);
            let mut packed = vec![0; end.min(self.file.metadata()?.len()).saturating_sub(start) as usize];
            self.file.read_exact_at(&mut packed, start)?;
            let inflated =
                decompress_slice_iter_to_slice(&mut content, [&packed[..]].into_iter(), false, true);
            if inflated != Ok(content.len()) {
                return Err(io::Error::other("a compressed cluster is damaged; download the image again"));
            }
        } else if entry & OFFSET != 0 && entry & ALL_ZEROS == 0 {
            self.file.read_exact_at(&mut content, entry & OFFSET)?;
        }
        Ok(content)
    }

    /// Changes the reference count of each cluster of the file that these bytes touch.
    fn count(&self, bytes: Range<u64>, change: i16) -> io::Result<()> {
        let per_block = 1 << (self.cluster_bits - 1);
        for cluster in bytes.start >> self.cluster_bits..=(bytes.end - 1) >> self.cluster_bits {
            let block = number(self.file, self.refcounts_at + 8 * (cluster / per_block), 8)? & OFFSET;
            let at = block + 2 * (cluster % per_block);
            let count = (number(self.file, at, 2)? as u16).checked_add_signed(change).filter(|_| block != 0);
            let count = count.ok_or_else(|| unsupported("lacks a reference count"))?;
            self.file.write_all_at(&count.to_be_bytes(), at)?;
        }
        Ok(())
    }
}
