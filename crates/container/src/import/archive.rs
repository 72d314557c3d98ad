//! Finds the members of an image's archive or folder by name. An archive that is compressed or cannot seek is first
//! copied to a temporary file.

use std::cell::Cell;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom, Write as _};
use std::path::{Component, Path, PathBuf};

use super::budget::{Budget, Metered, UNPACKED_BYTES_MAX};
use super::no_room;
use crate::invalid;
use crate::manifest::TARGET_BYTES_MAX;

const MEMBERS_MAX: usize = 10_000;
/// The limit for the headers of all members, which end up in memory.
const HEADERS_BYTES_MAX: u64 = 32 << 20;
const LINKS_MAX: usize = 8;

pub(super) enum Archive {
    Folder(PathBuf),
    Tar {
        file: File,
        members: HashMap<PathBuf, Member>,
        /// Its size as it was given, which may be compressed.
        bytes: u64,
    },
}

pub(super) enum Member {
    File { start: u64, size: u64 },
    Link(PathBuf),
}

/// Returns the content of a stream that may be compressed, and whether it is.
pub(super) fn decompress<'a>(mut input: impl Read + 'a) -> io::Result<(Box<dyn Read + 'a>, bool)> {
    let mut magic = Vec::new();
    input.by_ref().take(6).read_to_end(&mut magic)?;
    let whole = BufReader::with_capacity(256 << 10, io::Cursor::new(magic.clone()).chain(input));
    Ok(match magic[..] {
        [0x1f, 0x8b, ..] => (Box::new(flate2::bufread::MultiGzDecoder::new(whole)), true),
        // The second is a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            (Box::new(zstd::Decoder::with_buffer(whole)?), true)
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0] | [b'B', b'Z', b'h', b'1'..=b'9', b'1', b'A'] => {
            return Err(invalid("it is compressed with xz or bzip2, and only gzip and zstd can be read"));
        }
        _ => (Box::new(whole), false),
    })
}

/// Returns the path without `.` and `..`, or `None` if it leads out.
fn plain(path: &Path) -> Option<PathBuf> {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => plain.pop().then_some(())?,
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    Some(plain)
}

impl Archive {
    pub fn open(path: &Path) -> io::Result<Self> {
        if path.is_dir() {
            return Ok(Self::Folder(path.into()));
        }
        let mut file = File::open(path)?;
        let status = file.metadata()?;
        if !status.is_file() {
            return Self::read(file);
        }
        let is_compressed = decompress(&file)?.1;
        file.rewind()?;
        if is_compressed { Self::read(file) } else { Self::list(file, status.len()) }
    }

    pub fn read(input: impl Read) -> io::Result<Self> {
        let given = Cell::new(0);
        let count = |length: u64| -> io::Result<()> {
            given.set(given.get() + length);
            Ok(())
        };
        let (mut input, mut copy) =
            (decompress(Metered(input, count))?.0, tempfile::tempfile().map_err(no_room)?);
        let (mut block, mut length) = (Vec::new(), 0);
        let damaged = |error| invalid(format!("the archive is truncated or damaged: {error}"));
        while input.by_ref().take(1 << 20).read_to_end(&mut block).map_err(damaged)? > 0 {
            // Another kind of input is refused before all of it is copied.
            if length == 0 && block.get(257..262) != Some(b"ustar") {
                return Err(not_an_archive());
            }
            length += block.len() as u64;
            if length > UNPACKED_BYTES_MAX {
                return Err(invalid(format!("the archive is over {} GiB", UNPACKED_BYTES_MAX >> 30)));
            }
            Budget::unpacked(given.get()).spend(length)?;
            copy.write_all(&block).map_err(no_room)?;
            block.clear();
        }
        copy.rewind()?;
        Self::list(copy, given.get())
    }

    fn list(file: File, bytes: u64) -> io::Result<Self> {
        let (length, mut members) = (file.metadata()?.len(), HashMap::new());
        let truncated = || invalid("the archive is truncated or damaged");
        let refusal = format!("the archive's headers are over {} MiB", HEADERS_BYTES_MAX >> 20);
        let headers = Budget::new(HEADERS_BYTES_MAX, refusal);
        let mut archive = tar::Archive::new(Metered(&file, |length: u64| headers.spend(length)));
        for (index, entry) in archive.entries_with_seek()?.enumerate() {
            let entry = entry.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => error,
                _ if index == 0 => not_an_archive(),
                _ => truncated(),
            })?;
            let (start, size, kind) = (entry.raw_file_position(), entry.size(), entry.header().entry_type());
            if start.saturating_add(size) > length {
                return Err(truncated());
            }
            if index >= MEMBERS_MAX {
                return Err(no_image());
            }
            let Some(path) = plain(&entry.path()?) else { continue };
            let member = match entry.link_name()? {
                Some(target) if kind.is_symlink() => Member::Link(path.with_file_name("").join(target)),
                Some(target) if kind.is_hard_link() => Member::Link(target.into()),
                _ => Member::File { start, size },
            };
            if matches!(&member, Member::Link(target) if target.as_os_str().len() > TARGET_BYTES_MAX) {
                return Err(invalid("the archive has a link that Linux does not allow"));
            }
            members.insert(path, member);
        }
        if members.is_empty() { Err(not_an_archive()) } else { Ok(Self::Tar { file, members, bytes }) }
    }

    /// Returns its size as it was given, unless it is a folder.
    pub fn bytes(&self) -> Option<u64> {
        match self {
            Self::Folder(_) => None,
            Self::Tar { bytes, .. } => Some(*bytes),
        }
    }

    /// Returns `None` if there is no such member. Only one member can be read at a time.
    pub fn member(&self, name: &str) -> io::Result<Option<io::Take<File>>> {
        let within = |path: &Path| plain(path).ok_or_else(|| invalid(format!("the path {name:?} leads out")));
        let mut path = within(name.as_ref())?;
        let (file, members) = match self {
            Self::Folder(folder) => {
                let path = Some(folder.join(path)).filter(|path| path.is_file());
                return path.map(|path| Ok(File::open(&path)?.take(path.metadata()?.len()))).transpose();
            }
            Self::Tar { file, members, .. } => (file, members),
        };
        for _ in 0..LINKS_MAX {
            match members.get(&path) {
                Some(Member::Link(target)) => path = within(target)?,
                Some(Member::File { start, size }) => {
                    let mut file = file.try_clone()?;
                    file.seek(SeekFrom::Start(*start))?;
                    return Ok(Some(file.take(*size)));
                }
                None => break,
            }
        }
        Ok(None)
    }
}

fn not_an_archive() -> io::Error {
    invalid("it is not a tar archive")
}

pub(super) fn no_image() -> io::Error {
    invalid("it has neither manifest.json nor index.json, so it is truncated or is no saved image")
}
