//! A pack carries pieces of objects from the CLI or a peer to a node. It is one zstd frame, in which each piece follows
//! its object's SHA-256 and size, its offset and its length. Those three numbers have eight bytes each, lowest first.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use orama_protocol::images::{PACK_BYTES, WANTED_MAX, Wanted};

use crate::{Hash, invalid};

const HEAD_BYTES: usize = 32 + 3 * 8;
/// zstd's fastest level that is not negative. Nodes compress on the processors of their services.
pub(crate) const LEVEL: i32 = 1;

pub(crate) struct Piece<'a> {
    pub object: Hash,
    pub size: u64,
    pub offset: u64,
    pub bytes: &'a [u8],
}

/// A part of a file that holds an object.
pub(crate) struct Source {
    pub file: File,
    pub start: u64,
    pub size: u64,
}

/// Returns a pack with as much of `wanted` as `find` has and one pack holds. It is empty if `find` has nothing.
pub(crate) fn write(
    wanted: &[Wanted],
    find: impl Fn(&Hash) -> io::Result<Option<Source>>,
) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    for Wanted { sha256, offset, .. } in wanted.iter().take(WANTED_MAX) {
        let Some(room @ 1..) = PACK_BYTES.checked_sub(plain.len() + HEAD_BYTES) else { break };
        let object: Hash = sha256.parse().map_err(io::Error::other)?;
        let Some(Source { file, start, size }) = find(&object)? else { continue };
        // The receiver may have kept the damaged end of an earlier transfer.
        let offset = if *offset < size { *offset } else { 0 };
        let length = (size - offset).min(room as u64);
        plain.extend(object.as_bytes());
        plain.extend([size, offset, length].into_iter().flat_map(u64::to_le_bytes));
        let at = plain.len();
        plain.resize(at + length as usize, 0);
        file.read_exact_at(&mut plain[at..], start + offset)?;
    }
    if plain.is_empty() { Ok(plain) } else { zstd::bulk::compress(&plain, LEVEL) }
}

fn malformed() -> io::Error {
    invalid("the pack of files is malformed")
}

pub(crate) fn decompress(pack: &[u8]) -> io::Result<Vec<u8>> {
    zstd::bulk::decompress(pack, PACK_BYTES).map_err(|_| malformed())
}

/// Returns the pieces of a decompressed pack.
pub(crate) fn pieces(plain: &[u8]) -> io::Result<Vec<Piece<'_>>> {
    let (mut rest, mut pieces) = (plain, Vec::new());
    while !rest.is_empty() {
        let (object, tail) = rest.split_first_chunk().ok_or_else(malformed)?;
        rest = tail;
        let mut number = || {
            let (bytes, tail) = rest.split_first_chunk().ok_or_else(malformed)?;
            rest = tail;
            io::Result::Ok(u64::from_le_bytes(*bytes))
        };
        let (size, offset, length) = (number()?, number()?, number()?);
        if offset.checked_add(length).is_none_or(|end| end > size) {
            return Err(malformed());
        }
        let length = usize::try_from(length).map_err(|_| malformed())?;
        let (bytes, tail) = rest.split_at_checked(length).ok_or_else(malformed)?;
        rest = tail;
        pieces.push(Piece { object: Hash::from_bytes(*object), size, offset, bytes });
    }
    Ok(pieces)
}
