//! The hashes of the blocks that the target of a move has, by which the source finds what it must send. A file is
//! known by its inode number at the source, so one that is renamed is not sent again.
//!
//! For each file an index has records of a number and a hash: first the inode, then each block that is not a hole,
//! and last [`END`] with a digest of the size and all those blocks.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read, Result, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use nix::sys::stat::{FileStat, fstat};
use sha2::{Digest as _, Sha256};

use super::pack::extents;
use super::{EXTENTS_MAX, GoOn};

/// A database writes scattered pages of this size when it stops, and larger blocks would multiply them.
const BLOCK_BYTES: u64 = 8 * 1024;
/// It bounds the memory of the source. Further files are sent whole in each pass.
pub(super) const FILES_MAX: usize = 100_000;
const END: u64 = u64::MAX;
const RECORD_BYTES: u64 = 24;
/// A file that has changed this shortly before a pass could change again without getting another time.
const SETTLED_SECONDS: i64 = 2;

type Hash = [u8; 16];
/// The time of a file's last change, and its size.
type Version = (i64, i64, i64);

/// The digests of the source's files from earlier passes, so that the last pass reads only those that have changed.
#[derive(Default)]
pub struct Digests(HashMap<u64, (Version, Hash)>);

fn version(status: &FileStat) -> Version {
    (status.st_ctime, status.st_ctime_nsec, status.st_size)
}

fn shorten(hash: Sha256) -> Hash {
    hash.finalize()[..size_of::<Hash>()].try_into().expect("SHA-256 is longer")
}

fn write_record(output: &mut dyn Write, number: u64, hash: Hash) -> Result<()> {
    output.write_all(&number.to_le_bytes()).and_then(|()| output.write_all(&hash))
}

fn read_record(input: &mut impl Read) -> Result<(u64, Hash)> {
    let (mut number, mut hash) = ([0; 8], Hash::default());
    input.read_exact(&mut number).and_then(|()| input.read_exact(&mut hash))?;
    Ok((u64::from_le_bytes(number), hash))
}

/// Calls `each` for every block that is not a hole, and returns the file's digest.
fn hash_blocks(
    file: &File,
    size: u64,
    go_on: GoOn<'_>,
    each: &mut dyn FnMut(u64, Hash) -> Result<()>,
) -> Result<Hash> {
    let (mut digest, mut next) = (Sha256::new_with_prefix(size.to_le_bytes()), 0);
    let mut buffer = vec![0; size.min(BLOCK_BYTES) as usize];
    for Range { start, end } in extents(file, size)? {
        for number in next.max(start / BLOCK_BYTES)..end.div_ceil(BLOCK_BYTES) {
            go_on()?;
            let block = &mut buffer[..BLOCK_BYTES.min(size - number * BLOCK_BYTES) as usize];
            file.read_exact_at(block, number * BLOCK_BYTES)?;
            let hash = shorten(Sha256::new_with_prefix(block));
            digest.update([&number.to_le_bytes()[..], &hash].concat());
            each(number, hash)?;
            next = number + 1;
        }
    }
    Ok(shorten(digest))
}

pub(super) fn add_file(index: &mut dyn Write, inode: u64, file: &File, go_on: GoOn<'_>) -> Result<()> {
    write_record(index, inode, Hash::default())?;
    let size = file.metadata()?.len();
    let digest = hash_blocks(file, size, go_on, &mut |number, hash| write_record(index, number, hash))?;
    write_record(index, END, digest)
}

/// A target's index, at the source.
pub(super) struct Index<'a> {
    file: BufReader<File>,
    /// The offset of each file's first block in the index, and its digest.
    files: HashMap<u64, (u64, Hash)>,
    digests: &'a mut Digests,
    /// The start of the pass, in Unix seconds.
    began: i64,
    go_on: GoOn<'a>,
}

impl<'a> Index<'a> {
    pub fn read(file: File, digests: &'a mut Digests, began: i64, go_on: GoOn<'a>) -> Result<Self> {
        let (size, mut file) = (file.metadata()?.len(), BufReader::new(file));
        let (mut files, mut current) = (HashMap::new(), None);
        for offset in (1..=size / RECORD_BYTES).map(|count| count * RECORD_BYTES) {
            match (read_record(&mut file)?, current) {
                ((inode, _), None) => current = Some((inode, offset)),
                ((END, digest), Some((inode, first))) if files.len() < FILES_MAX => {
                    files.insert(inode, (first, digest));
                    current = None;
                }
                (_, Some(_)) => {}
            }
        }
        Ok(Self { file, files, digests, began, go_on })
    }

    /// Returns the parts of the file that the target lacks. A file that shrinks meanwhile gives
    /// [`ErrorKind::UnexpectedEof`].
    pub fn changes(&mut self, file: &File, status: &FileStat) -> Result<Vec<Range<u64>>> {
        let (known, size) = (self.files.get(&status.st_ino).copied(), status.st_size as u64);
        if known
            .is_some_and(|(_, theirs)| self.digests.0.get(&status.st_ino) == Some(&(version(status), theirs)))
        {
            return Ok(Vec::new());
        }
        let mut theirs = (END, Hash::default());
        if let Some((offset, _)) = known {
            self.file.seek(SeekFrom::Start(offset))?;
            theirs = read_record(&mut self.file)?;
        }
        let mut changed = Vec::new();
        let mut compare = |number: u64, hash: Option<Hash>| {
            // The blocks that only the target has are holes here, and it gets zeros for them.
            while theirs.0 < number {
                add_block(&mut changed, theirs.0, size);
                theirs = read_record(&mut self.file)?;
            }
            if hash.is_some_and(|hash| theirs != (number, hash)) {
                add_block(&mut changed, number, size);
            }
            if theirs.0 == number && number != END {
                theirs = read_record(&mut self.file)?;
            }
            Ok(())
        };
        let digest = hash_blocks(file, size, self.go_on, &mut |number, hash| compare(number, Some(hash)))?;
        compare(END, None)?;
        let is_settled =
            status.st_ctime + SETTLED_SECONDS < self.began && version(&fstat(file)?) == version(status);
        if is_settled && self.digests.0.len() < FILES_MAX {
            self.digests.0.insert(status.st_ino, (version(status), digest));
        }
        Ok(changed)
    }
}

/// Once the list is full, its last part grows over the blocks in between.
fn add_block(parts: &mut Vec<Range<u64>>, number: u64, size: u64) {
    let start = number.saturating_mul(BLOCK_BYTES);
    let (end, is_full) = (size.min(start.saturating_add(BLOCK_BYTES)), parts.len() + 2 >= EXTENTS_MAX);
    match parts.last_mut() {
        _ if start >= size => {}
        Some(last) if last.end == start || is_full => last.end = end,
        _ => parts.push(start..end),
    }
}

/// Whether a running service has removed, replaced or shortened what was about to be read.
pub(super) fn has_changed(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::UnexpectedEof)
        || matches!(error.raw_os_error(), Some(libc::ELOOP | libc::ENXIO))
}
