//! Finds one file of a single block in a SquashFS 4.0 that is uncompressed and has no fragments, as our roots are.
//! Any other file or image is an error. Layout: Linux, fs/squashfs/squashfs_fs.h.

use std::io;

/// Fills a buffer from an offset of the image.
type Read<'a> = &'a dyn Fn(&mut [u8], u64) -> io::Result<()>;

/// Largest file, and largest directory listing, bytes.
const LIMIT_BYTES: u64 = 64 * 1024;
const METADATA_UNCOMPRESSED: u64 = 1 << 15;
const DATA_UNCOMPRESSED: u64 = 1 << 24;
const NO_FRAGMENT: u64 = 0xffff_ffff;
/// Type, mode, owner, group, time and number.
const INODE_HEADER_BYTES: usize = 16;

/// Verifies nothing itself.
pub fn read_file(read: Read<'_>, path: &str) -> io::Result<Vec<u8>> {
    let mut superblock = [0; 96];
    read(&mut superblock, 0)?;
    if !superblock.starts_with(b"hsqs") || number(&superblock, 28, 2) != 4 {
        return Err(invalid("it is not SquashFS 4"));
    }
    let (inodes, directories) = (number(&superblock, 64, 8), number(&superblock, 72, 8));
    let open = |reference: u64| -> io::Result<(u64, Metadata<'_>)> {
        let mut inode = Metadata::at(read, inodes.saturating_add(reference >> 16), reference & 0xffff)?;
        Ok((number(&inode.take(INODE_HEADER_BYTES)?, 0, 2), inode))
    };
    let mut reference = number(&superblock, 32, 8);
    for name in path.split('/').filter(|name| !name.is_empty()) {
        let (kind, mut inode) = open(reference)?;
        let (block, offset, bytes) = match kind {
            1 => inode.take(16).map(|it| (number(&it, 0, 4), number(&it, 10, 2), number(&it, 8, 2)))?,
            8 => inode.take(24).map(|it| (number(&it, 8, 4), number(&it, 18, 2), number(&it, 4, 4)))?,
            _ => return Err(io::ErrorKind::NotADirectory.into()),
        };
        if bytes > LIMIT_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        // The size counts 3 bytes for `.` and `..`, which are not stored.
        let mut listing = Metadata::at(read, directories.saturating_add(block), offset)?;
        reference =
            find(&listing.take(bytes.saturating_sub(3) as usize)?, name).ok_or(io::ErrorKind::NotFound)?;
    }
    let (kind, mut inode) = open(reference)?;
    let (start, bytes, fragment) = match kind {
        2 => inode.take(16).map(|it| (number(&it, 0, 4), number(&it, 12, 4), number(&it, 4, 4)))?,
        9 => inode.take(40).map(|it| (number(&it, 0, 8), number(&it, 8, 8), number(&it, 28, 4)))?,
        _ => return Err(invalid("it is not a regular file")),
    };
    if bytes > LIMIT_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    if bytes > 0 && (fragment != NO_FRAGMENT || number(&inode.take(4)?, 0, 4) != bytes | DATA_UNCOMPRESSED) {
        return Err(invalid("the file is not one uncompressed block"));
    }
    let mut content = vec![0; bytes as usize];
    read(&mut content, start)?;
    Ok(content)
}

/// The inode reference of `name`. A listing is runs of entries, each after a header that names their inode block.
fn find(mut listing: &[u8], name: &str) -> Option<u64> {
    loop {
        let header = listing.split_off(..12)?;
        for _ in 0..=number(header, 0, 4) {
            let entry = listing.split_off(..8)?;
            if listing.split_off(..=number(entry, 6, 2) as usize)? == name.as_bytes() {
                return Some(number(header, 4, 4) << 16 | number(entry, 0, 2));
            }
        }
    }
}

/// A position in a table: a stream of blocks, each after its length.
struct Metadata<'a> {
    read: Read<'a>,
    next_block: u64,
    unread: Vec<u8>,
}

impl<'a> Metadata<'a> {
    fn at(read: Read<'a>, block: u64, offset: u64) -> io::Result<Self> {
        let mut metadata = Self { read, next_block: block, unread: Vec::new() };
        metadata.take(offset as usize)?;
        Ok(metadata)
    }

    fn take(&mut self, bytes: usize) -> io::Result<Vec<u8>> {
        while self.unread.len() < bytes {
            let mut header = [0; 2];
            (self.read)(&mut header, self.next_block)?;
            let length =
                number(&header, 0, 2).checked_sub(METADATA_UNCOMPRESSED).filter(|length| *length > 0);
            let mut block = vec![0; length.ok_or_else(|| invalid("its tables are compressed"))? as usize];
            (self.read)(&mut block, self.next_block + 2)?;
            self.next_block += 2 + block.len() as u64;
            self.unread.append(&mut block);
        }
        Ok(self.unread.drain(..bytes).collect())
    }
}

/// Little-endian.
fn number(bytes: &[u8], at: usize, length: usize) -> u64 {
    bytes[at..at + length].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
