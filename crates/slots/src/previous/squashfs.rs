//! Lists a folder or reads a file of a single block in a SquashFS 4.0 that is uncompressed and has no fragments, as our roots are.
//! Any other file or image is an error. Layout: Linux, fs/squashfs/squashfs_fs.h.

use std::io;

/// Fills a buffer from an offset of the image.
pub type Read<'a> = &'a dyn Fn(&mut [u8], u64) -> io::Result<()>;

/// Largest file, and largest directory listing, bytes.
const LIMIT_BYTES: u64 = 64 * 1024;
const METADATA_UNCOMPRESSED: u64 = 1 << 15;
const DATA_UNCOMPRESSED: u64 = 1 << 24;
const NO_FRAGMENT: u64 = 0xffff_ffff;
/// Type, mode, owner, group, time and number.
const INODE_HEADER_BYTES: usize = 16;

/// Verifies nothing itself.
pub fn read_file(read: Read<'_>, path: &str) -> io::Result<Vec<u8>> {
    let tables = Tables::of(read)?;
    let (kind, mut inode) = tables.open(tables.find(path)?)?;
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

/// The names in a folder. Verifies nothing itself.
pub fn list_folder(read: Read<'_>, path: &str) -> io::Result<Vec<String>> {
    let tables = Tables::of(read)?;
    let entries = tables.list(tables.find(path)?)?;
    Ok(entries.iter().map(|(name, _)| String::from_utf8_lossy(name).into_owned()).collect())
}

/// The offsets of the inode and directory tables, and the root's inode reference.
struct Tables<'a> {
    read: Read<'a>,
    inodes: u64,
    directories: u64,
    root: u64,
}

impl<'a> Tables<'a> {
    fn of(read: Read<'a>) -> io::Result<Self> {
        let mut superblock = [0; 96];
        read(&mut superblock, 0)?;
        if !superblock.starts_with(b"hsqs") || number(&superblock, 28, 2) != 4 {
            return Err(invalid("it is not SquashFS 4"));
        }
        let [root, inodes, directories] = [32, 64, 72].map(|at| number(&superblock, at, 8));
        Ok(Self { read, inodes, directories, root })
    }

    /// Returns the inode's type, and the position after its header.
    fn open(&self, reference: u64) -> io::Result<(u64, Metadata<'a>)> {
        let block = self.inodes.saturating_add(reference >> 16);
        let mut inode = Metadata::at(self.read, block, reference & 0xffff)?;
        Ok((number(&inode.take(INODE_HEADER_BYTES)?, 0, 2), inode))
    }

    /// Returns the inode reference of `path`.
    fn find(&self, path: &str) -> io::Result<u64> {
        path.split('/').filter(|name| !name.is_empty()).try_fold(self.root, |folder, name| {
            let found = self.list(folder)?.into_iter().find(|(other, _)| other == name.as_bytes());
            Ok(found.ok_or(io::ErrorKind::NotFound)?.1)
        })
    }

    fn list(&self, folder: u64) -> io::Result<Vec<Entry>> {
        let (kind, mut inode) = self.open(folder)?;
        let (block, offset, bytes) = match kind {
            1 => inode.take(16).map(|it| (number(&it, 0, 4), number(&it, 10, 2), number(&it, 8, 2)))?,
            8 => inode.take(24).map(|it| (number(&it, 8, 4), number(&it, 18, 2), number(&it, 4, 4)))?,
            _ => return Err(io::ErrorKind::NotADirectory.into()),
        };
        if bytes > LIMIT_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        // The size counts 3 bytes for `.` and `..`, which are not stored.
        let mut listing = Metadata::at(self.read, self.directories.saturating_add(block), offset)?;
        entries(&listing.take(bytes.saturating_sub(3) as usize)?)
            .ok_or_else(|| invalid("a listing is cut off"))
    }
}

/// A name and its inode reference.
type Entry = (Vec<u8>, u64);

/// Parses a directory listing. It consists of runs of entries, each after a header with their inode block.
fn entries(mut listing: &[u8]) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    while !listing.is_empty() {
        let header = listing.split_off(..12)?;
        for _ in 0..=number(header, 0, 4) {
            let entry = listing.split_off(..8)?;
            let name = listing.split_off(..=number(entry, 6, 2) as usize)?;
            entries.push((name.to_vec(), number(header, 4, 4) << 16 | number(entry, 0, 2)));
        }
    }
    Some(entries)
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
