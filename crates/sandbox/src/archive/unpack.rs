//! Reads a tar file into an empty folder. It walks the records itself, since the crate's reader would hold a long
//! name or a list of extents of any size in memory.

use std::fs::File;
use std::io::{BufReader, ErrorKind, Read, Result, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Component, Path, PathBuf};

use nix::fcntl::{AtFlags, FallocateFlags, OFlag, fallocate, openat};
use nix::sys::stat::{FchmodatFlags, Mode, UtimensatFlags, fchmodat, fstat, futimens, mkdirat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchownat, linkat, mkfifoat, symlinkat};
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::{
    BLOCK_BYTES, EXTENTS_MAX, GoOn, PATH_LIMIT_BYTES, RECORD_BYTES, as_path, at, check_room, guarded, invalid,
};
use crate::sys;

/// The volume's block size.
const PAGE_BYTES: u64 = 4096;
const CUT_SHORT: &str = "the archive ends in the middle of it";

type Owner = (Option<Uid>, Option<Gid>);

/// Checks every entry, and returns the most space that [`consume`] takes beyond that of the tar file.
pub(super) fn room_needed(tar: &File) -> Result<u64> {
    let (mut taken, mut most) = (0_i128, 0);
    for_each_entry(BufReader::new(tar), &mut |entry, _| {
        let (stored, is_folder) = (entry.header.entry_size()?, entry.header.entry_type().is_dir());
        let made = (i128::from(stored.div_ceil(PAGE_BYTES)) + i128::from(is_folder)) * i128::from(PAGE_BYTES);
        taken += made - i128::from(stored) - i128::from(RECORD_BYTES);
        most = most.max(taken);
        Ok(())
    })?;
    Ok(u64::try_from(most).unwrap_or(u64::MAX).saturating_add(BLOCK_BYTES as u64))
}

/// Creates the entries below `top`, and frees each block of the tar file once it is read.
pub(super) fn consume(tar: File, top: &File, owner: Owner, go_on: GoOn<'_>) -> Result<()> {
    let input = BufReader::with_capacity(BLOCK_BYTES, Consumed { file: tar, offset: 0 });
    for_each_entry(input, &mut |entry, content| {
        go_on().and_then(|()| check_room(top, 0))?;
        entry.create((top, None), owner, content, go_on)
    })
}

/// Like [`consume`] for the changes of a move, which go into the files of `pool`. With a `tree`, it also creates the
/// entries there, and the files as links into the pool.
pub(super) fn patch(tar: File, pool: &File, tree: Option<(&File, Owner)>, go_on: GoOn<'_>) -> Result<()> {
    let input = BufReader::with_capacity(BLOCK_BYTES, Consumed { file: tar, offset: 0 });
    for_each_entry(input, &mut |entry, content| {
        go_on().and_then(|()| check_room(pool, 0))?;
        match (tree, entry.header.entry_type()) {
            (Some((top, owner)), _) => entry.create((top, Some(pool)), owner, content, go_on),
            (None, EntryType::Regular | EntryType::GNUSparse) => entry.patch(pool, content, go_on).map(drop),
            (None, _) => Ok(()),
        }
    })
}

pub(super) struct Consumed {
    pub file: File,
    pub offset: u64,
}

impl Read for Consumed {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let (read, start) = (self.file.read(into)?, self.offset / PAGE_BYTES * PAGE_BYTES);
        self.offset += read as u64;
        if read > 0 {
            let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            // If the space stays in use, the check before the next write notices.
            let _ = fallocate(&self.file, flags, start as i64, (self.offset - start) as i64);
        }
        Ok(read)
    }
}

fn for_each_entry(
    mut input: impl Read,
    each: &mut dyn FnMut(&Entry, &mut dyn Read) -> Result<()>,
) -> Result<()> {
    use EntryType::{Directory, Fifo, GNULongLink, GNULongName, GNUSparse, Link, Regular, Symlink};
    let (mut long_path, mut long_target) = (None, None);
    while let Some(header) = next_header(&mut input)? {
        let size = header.entry_size()?;
        match header.entry_type() {
            GNULongName => long_path = Some(long_name(&mut input, size)?),
            GNULongLink => long_target = Some(long_name(&mut input, size)?),
            Regular | GNUSparse | Directory | Symlink | Link | Fifo => {
                let path = long_path.take().unwrap_or_else(|| as_path(&header.path_bytes()));
                let target = long_target.take().or_else(|| header.link_name_bytes().map(|it| as_path(&it)));
                let read = Entry::read(header, path.clone(), target.unwrap_or_default(), &mut input);
                let mut content = input.by_ref().take(size);
                let done = read.and_then(|entry| each(&entry, &mut content)).and_then(|()| skip(content));
                done.map_err(at(&path))?;
            }
            _ => return Err(invalid("the archive holds more than files, folders, links and pipes")),
        }
        skip(input.by_ref().take((RECORD_BYTES - size % RECORD_BYTES) % RECORD_BYTES))?;
    }
    Ok(())
}

/// Returns `None` at the record of zeros that ends an archive.
fn next_header(input: &mut impl Read) -> Result<Option<Header>> {
    let mut header = Header::new_old();
    read_record(input, header.as_mut_bytes())?;
    if header.as_bytes().iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let mut summed = header.clone();
    summed.set_cksum();
    match summed.cksum()? == header.cksum()? {
        true => Ok(Some(header)),
        false => Err(invalid("a header in the archive is damaged")),
    }
}

fn read_record(input: &mut impl Read, record: &mut [u8]) -> Result<()> {
    input.read_exact(record).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => invalid("the archive is cut short"),
        _ => error,
    })
}

fn skip(mut rest: std::io::Take<impl Read>) -> Result<()> {
    std::io::copy(&mut rest, &mut std::io::sink())?;
    if rest.limit() == 0 { Ok(()) } else { Err(invalid(CUT_SHORT)) }
}

fn long_name(input: &mut impl Read, size: u64) -> Result<PathBuf> {
    if size > PATH_LIMIT_BYTES as u64 {
        return Err(invalid("a name in the archive is too long"));
    }
    let mut name = vec![0; size as usize];
    read_record(input, &mut name)?;
    Ok(as_path(name.strip_suffix(&[0]).unwrap_or(&name)))
}

struct Entry {
    header: Header,
    /// Relative, and without `..`, as is the target of a hard link.
    path: PathBuf,
    target: PathBuf,
    /// Where a file's content belongs, in order.
    extents: Vec<Range<u64>>,
}

impl Entry {
    fn read(header: Header, path: PathBuf, target: PathBuf, input: &mut impl Read) -> Result<Self> {
        let is_inside = |path: &Path| {
            path.file_name().is_some() && path.components().all(|part| matches!(part, Component::Normal(_)))
        };
        if !is_inside(&path) || (header.entry_type().is_hard_link() && !is_inside(&target)) {
            return Err(invalid("it does not lie inside the data folder"));
        }
        let extents = match header.entry_type().is_gnu_sparse() {
            true => extents(&header, input)?,
            false => Vec::from_iter(Some(0..header.entry_size()?)),
        };
        Ok(Self { header, path, target, extents })
    }

    fn create(
        &self,
        (top, pool): (&File, Option<&File>),
        (uid, gid): Owner,
        content: &mut dyn Read,
        go_on: GoOn<'_>,
    ) -> Result<()> {
        let ((folder, name), kind) = (locate(top, &self.path)?, self.header.entry_type());
        let before = fstat(&folder)?;
        match kind {
            EntryType::Symlink => symlinkat(&self.target, &folder, name)?,
            EntryType::Directory => mkdirat(&folder, name, Mode::S_IRWXU)?,
            EntryType::Fifo => mkfifoat(&folder, name, Mode::S_IRUSR)?,
            EntryType::Link => {
                let (other, first) = locate(top, &self.target)?;
                linkat(&other, first, &folder, name, AtFlags::empty())?;
            }
            _ => match pool {
                Some(pool) => {
                    linkat(pool, &*self.patch(pool, content, go_on)?, &folder, name, AtFlags::empty())?
                }
                None => {
                    let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
                    self.fill(&openat(&folder, name, flags, Mode::S_IRUSR)?.into(), content, go_on)?;
                }
            },
        }
        // A hard link already has the owner, mode and time of its target. That may be a symbolic link, which
        // `fchmodat` would follow.
        if !kind.is_hard_link() {
            fchownat(&folder, name, uid, gid, AtFlags::AT_SYMLINK_NOFOLLOW)?;
            if !kind.is_symlink() {
                let mode = Mode::from_bits_truncate(self.header.mode()? & super::kept_mode(kind));
                // Only root can reach the folder, so the name is still what was just made.
                fchmodat(&folder, name, mode, FchmodatFlags::FollowSymlink)?;
            }
            let modified = TimeSpec::new(self.header.mtime()?.try_into().unwrap_or(0), 0);
            utimensat(&folder, name, &TimeSpec::UTIME_OMIT, &modified, UtimensatFlags::NoFollowSymlink)?;
        }
        // The new name has changed the folder's time.
        Ok(futimens(&folder, &TimeSpec::UTIME_OMIT, &TimeSpec::new(before.st_mtime, before.st_mtime_nsec))?)
    }

    /// Returns the name of the file in the pool.
    fn patch(&self, pool: &File, content: &mut dyn Read, go_on: GoOn<'_>) -> Result<String> {
        let (name, flags) =
            (self.header.gid()?.to_string(), OFlag::O_CREAT | OFlag::O_WRONLY | OFlag::O_CLOEXEC);
        self.fill(&openat(pool, &*name, flags, Mode::S_IRUSR | Mode::S_IWUSR)?.into(), content, go_on)?;
        Ok(name)
    }

    fn fill(&self, mut file: &File, content: &mut dyn Read, go_on: GoOn<'_>) -> Result<()> {
        let mut output = guarded(file, go_on);
        for Range { start, end } in &self.extents {
            file.seek(SeekFrom::Start(*start))?;
            if std::io::copy(&mut content.take(end - start), &mut output)? != end - start {
                return Err(invalid(CUT_SHORT));
            }
            output.flush()?;
        }
        file.set_len(self.header.size()?)
    }
}

/// Opens the folder that holds `path`, by no symbolic link, and returns the name in it.
fn locate<'a>(top: &File, path: &'a Path) -> Result<(OwnedFd, &'a Path)> {
    let folder = Path::new(".").join(path.parent().unwrap_or(Path::new("")));
    Ok((sys::open_dir_at(top.as_fd(), &folder)?, path.file_name().unwrap_or_default().as_ref()))
}

/// Reads the extents of a sparse file, from its header and the records that continue it.
fn extents(header: &Header, input: &mut impl Read) -> Result<Vec<Range<u64>>> {
    let damaged = || invalid("its list of holes is damaged");
    let gnu = header.as_gnu().ok_or_else(damaged)?;
    let (size, mut found) = (gnu.real_size()?, Vec::<Range<u64>>::new());
    let mut add = |places: &[GnuSparseHeader]| {
        for place in places.iter().filter(|place| !place.is_empty()) {
            let (start, earliest) = (place.offset()?, found.last().map_or(0, |last| last.end));
            let end = start.checked_add(place.length()?).filter(|end| earliest <= start && *end <= size);
            found.push(start..end.filter(|_| found.len() < EXTENTS_MAX).ok_or_else(damaged)?);
        }
        Result::Ok(())
    };
    add(&gnu.sparse)?;
    let mut has_more = gnu.is_extended();
    while has_more {
        let mut record = GnuExtSparseHeader::new();
        read_record(input, record.as_mut_bytes())?;
        add(record.sparse())?;
        has_more = record.is_extended();
    }
    let stored: u64 = found.iter().map(|extent| extent.end - extent.start).sum();
    if stored == header.entry_size()? { Ok(found) } else { Err(damaged()) }
}
