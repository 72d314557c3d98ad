//! Writes a folder in GNU tar's format.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read as _, Result, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat, readlinkat};
use nix::sys::stat::{FileStat, Mode, fstat, fstatat};
use nix::unistd::{Whence, lseek};
use tar::{Builder, EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::index::{Index, has_changed};
use super::{DEPTH_MAX, EXTENTS_MAX, PATH_LIMIT_BYTES, RECORD_BYTES, at, for_each_name, invalid};
use crate::sys;

/// The memory for the names of files that have several. Once it is used up, further hard links become copies.
const LINKS_LIMIT_BYTES: usize = 16 << 20;
/// What a remembered name takes beside its text.
const LINK_BYTES: usize = 96;
/// GNU tar's name for an entry that holds the name of the next one.
const LONG_NAME: &[u8] = b"././@LongLink";

pub(super) struct Packer<'a, W: Write> {
    tar: Builder<W>,
    /// For a move: what the target has. A file's entry then holds only what differs, and its inode as its gid.
    index: Option<Index<'a>>,
    /// Whether the service may be running. Only regular files are then packed, as far as they can be read.
    is_live: bool,
    /// The first name of each inode that has several.
    links: HashMap<u64, PathBuf>,
    links_bytes: usize,
}

impl<'a, W: Write> Packer<'a, W> {
    pub fn new(output: W) -> Self {
        Self { tar: Builder::new(output), index: None, is_live: false, links: HashMap::new(), links_bytes: 0 }
    }

    pub fn of_changes(output: W, index: Index<'a>, is_live: bool) -> Self {
        Self { index: Some(index), is_live, ..Self::new(output) }
    }

    pub fn pack(mut self, top: &File) -> Result<()> {
        self.add_folder(top, Path::new(""), 0)?;
        self.tar.into_inner()?.flush()
    }

    fn add_folder(&mut self, folder: &File, path: &Path, depth: usize) -> Result<()> {
        for_each_name(folder, &mut |name| {
            let path = path.join(name);
            if depth >= DEPTH_MAX || path.as_os_str().len() >= PATH_LIMIT_BYTES {
                let why = format!("a path has more than {DEPTH_MAX} names or {} bytes", PATH_LIMIT_BYTES - 1);
                return Err(invalid(&why));
            }
            match self.add_entry(folder, name, &path, depth) {
                Err(error) if self.is_live && has_changed(&error) => Ok(()),
                added => added,
            }
        })
    }

    fn add_entry(&mut self, folder: &File, name: &Path, path: &Path, depth: usize) -> Result<()> {
        let status = fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        let header = |kind| header(&status, kind);
        match status.st_mode & libc::S_IFMT {
            libc::S_IFDIR => {
                self.add_header(header(EntryType::Directory), path, None)?;
                self.add_folder(&sys::open_dir_at(folder.as_fd(), name)?.into(), path, depth + 1)
            }
            libc::S_IFLNK if !self.is_live => {
                self.add_header(header(EntryType::Symlink), path, Some(readlinkat(folder, name)?.as_ref()))
            }
            libc::S_IFIFO => self.add_header(header(EntryType::Fifo), path, None),
            libc::S_IFREG => match self.earlier_name(&status, path) {
                Some(first) => self.add_header(header(EntryType::Link), path, Some(&first)),
                None => {
                    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
                    self.add_file(path, &openat(folder, name, flags, Mode::empty())?.into())
                }
            },
            _ => Ok(()),
        }
    }

    /// Writes the records that precede an entry's content. The crate's own methods would refuse some long names that
    /// are not UTF-8, and tidy a target such as `a//b/.`.
    fn add_header(&mut self, mut header: Header, path: &Path, target: Option<&Path>) -> Result<()> {
        self.add_name(&mut header.as_old_mut().name, path, EntryType::GNULongName)?;
        if let Some(target) = target {
            self.add_name(&mut header.as_old_mut().linkname, target, EntryType::GNULongLink)?;
        }
        header.set_cksum();
        self.tar.append(&header, std::io::empty())
    }

    /// Fills a field of a header. A name that does not fit also gets an entry of its own.
    fn add_name(&mut self, field: &mut [u8], name: &Path, kind: EntryType) -> Result<()> {
        let name = name.as_os_str().as_encoded_bytes();
        let fits = name.len().min(field.len());
        field[..fits].copy_from_slice(&name[..fits]);
        if fits == name.len() {
            return Ok(());
        }
        let mut long = Header::new_gnu();
        long.as_old_mut().name[..LONG_NAME.len()].copy_from_slice(LONG_NAME);
        long.set_entry_type(kind);
        long.set_size(name.len() as u64 + 1);
        long.set_cksum();
        self.tar.append(&long, name.chain(&[0][..]))
    }

    fn earlier_name(&mut self, status: &FileStat, path: &Path) -> Option<PathBuf> {
        if status.st_nlink < 2 {
            return None;
        }
        let first = self.links.get(&status.st_ino).cloned();
        if first.is_none() && self.links_bytes < LINKS_LIMIT_BYTES {
            self.links_bytes += LINK_BYTES + path.as_os_str().len();
            self.links.insert(status.st_ino, path.into());
        }
        first
    }

    fn add_file(&mut self, path: &Path, mut file: &File) -> Result<()> {
        // A running service may have put something else under the name.
        let status = Some(fstat(file)?).filter(|status| status.st_mode & libc::S_IFMT == libc::S_IFREG);
        let status = status.ok_or(std::io::ErrorKind::NotFound)?;
        let (mut header, size) = (header(&status, EntryType::Regular), status.st_size as u64);
        let mut extents = match &mut self.index {
            Some(index) => {
                header.set_gid(status.st_ino);
                index.changes(file, &status)?
            }
            None => extents(file, size)?,
        };
        let stored: u64 = extents.iter().map(|extent| extent.end - extent.start).sum();
        header.set_size(stored);
        let mut continuations = Vec::new();
        if stored < size {
            // GNU tar takes a file's size from its last extent.
            extents.push(size..size);
            continuations = describe_holes(&mut header, &extents, size);
        }
        self.add_header(header, path, None)?;
        let output = self.tar.get_mut();
        output.write_all(&continuations)?;
        for Range { start, end } in extents {
            file.seek(SeekFrom::Start(start))?;
            let lacking = end - start - std::io::copy(&mut file.take(end - start), output)?;
            if lacking > 0 && !self.is_live {
                return Err(at(path)(invalid("it changed meanwhile")));
            }
            std::io::copy(&mut std::io::repeat(0).take(lacking), output)?;
        }
        output.write_all(
            &[0; RECORD_BYTES as usize][..(stored.next_multiple_of(RECORD_BYTES) - stored) as usize],
        )
    }
}

fn header(status: &FileStat, kind: EntryType) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(status.st_mode & super::kept_mode(kind));
    header.set_uid(status.st_uid.into());
    header.set_gid(status.st_gid.into());
    header.set_mtime(status.st_mtime.max(0) as u64);
    header.set_size(0);
    header
}

/// Returns the parts of a file that are not holes.
pub(super) fn extents(file: &File, size: u64) -> Result<Vec<Range<u64>>> {
    let (mut found, mut offset) = (Vec::new(), 0);
    while offset < size {
        let start = match lseek(file, offset as i64, Whence::SeekData) {
            Err(Errno::ENXIO) => break,
            start => size.min(start? as u64),
        };
        // One place stays free for the empty extent that ends the list.
        let is_last = found.len() + 2 >= EXTENTS_MAX;
        offset = if is_last { size } else { size.min(lseek(file, start as i64, Whence::SeekHole)? as u64) };
        found.push(start..offset);
    }
    Ok(found)
}

/// Makes the header that of a sparse file, and returns the records with the extents that do not fit into it.
fn describe_holes(header: &mut Header, extents: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut extents = extents.iter();
    let mut fill = |places: &mut [GnuSparseHeader]| {
        for (place, extent) in places.iter_mut().zip(extents.by_ref()) {
            place.set_offset(extent.start);
            place.set_length(extent.end - extent.start);
        }
        extents.len() > 0
    };
    header.set_entry_type(EntryType::GNUSparse);
    let gnu = header.as_gnu_mut().expect("it was made as a GNU header");
    gnu.set_real_size(size);
    let (mut has_more, mut records) = (fill(&mut gnu.sparse), Vec::new());
    gnu.set_is_extended(has_more);
    while has_more {
        let mut record = GnuExtSparseHeader::new();
        has_more = fill(record.sparse_mut());
        record.set_is_extended(has_more);
        records.extend(record.as_bytes());
    }
    records
}
