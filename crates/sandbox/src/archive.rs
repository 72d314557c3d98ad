//! Copies the data folder of a stopped service to a tar file, and replaces it with the content of one. This runs as
//! root over names that the service chose, so it follows no symbolic link, and bounds depth, names and disk use.

mod import;
mod index;
mod moves;
mod pack;
mod unpack;

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{BufWriter, Error, ErrorKind, Read, Result, Write};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, RenameFlags, renameat, renameat2};
use nix::sys::stat::Mode;
use nix::sys::statvfs::fstatvfs;
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchown, syncfs, unlinkat};
use sha2::{Digest as _, Sha256};

pub use self::index::Digests;
pub use self::moves::Move;
use self::pack::Packer;
use crate::sys;

/// Folders inside each other; each level holds two descriptors and a stack frame.
const DEPTH_MAX: usize = 64;
const PATH_LIMIT_BYTES: usize = libc::PATH_MAX as usize;
/// What a copy leaves free for the services, unless that is more than a quarter of the volume.
const FREE_BYTES: u64 = 4 << 30;
const FREE_INODES: u64 = 1024;
/// Written between two checks of the free space.
const BLOCK_BYTES: usize = 256 * 1024;
/// The size of a tar header, to which all content is padded.
const RECORD_BYTES: u64 = 512;
/// The most stretches of data in one sparse file. Holes after the last are stored as zeros.
const EXTENTS_MAX: usize = 1 << 16;
const TAR: &str = "data.tar";
/// The new data until the switch, and the old data after it.
const OTHER: &str = "other";

/// Fails when the work must end, above all because the service runs again.
pub type GoOn<'a> = &'a dyn Fn() -> Result<()>;

/// The working folder for one service: on the file system of its data, and out of its reach.
pub struct Archive(pub PathBuf);

impl Archive {
    /// Packs files with their holes, folders, links and pipes. Sockets are left out.
    pub fn pack(&self, data: &Path, go_on: GoOn<'_>) -> Result<()> {
        let top = open_folder(data)?;
        // An interrupted restore may have left all the old data here.
        self.discard_while(go_on)?;
        let file = self.begin()?;
        Packer::new(guarded(&file, go_on)).pack(&top)?;
        go_on()
    }

    /// Size and SHA-256 of the tar file.
    pub fn digest(&self, go_on: GoOn<'_>) -> Result<(u64, [u8; 32])> {
        let (mut file, mut block) = (File::open(self.0.join(TAR))?, vec![0; BLOCK_BYTES]);
        let (mut bytes, mut hash) = (0, Sha256::new());
        loop {
            go_on()?;
            let read = file.read(&mut block)?;
            if read == 0 {
                return Ok((bytes, hash.finalize().into()));
            }
            hash.update(&block[..read]);
            bytes += read as u64;
        }
    }

    /// A piece of the tar file, shorter than `limit_bytes` only at its end.
    pub fn read(&self, offset: u64, limit_bytes: usize) -> Result<Vec<u8>> {
        let file = File::open(self.0.join(TAR))?;
        let mut piece =
            vec![0; file.metadata()?.len().saturating_sub(offset).min(limit_bytes as u64) as usize];
        file.read_exact_at(&mut piece, offset).map(|()| piece)
    }

    /// Appends a piece to the tar file. The one at offset 0 begins a new file.
    pub fn write(&self, offset: u64, piece: &[u8]) -> Result<()> {
        let file =
            if offset == 0 { self.begin()? } else { File::options().write(true).open(self.0.join(TAR))? };
        if file.metadata()?.len() != offset {
            return Err(invalid("the piece does not continue the archive"));
        }
        check_room(&file, piece.len() as u64)?;
        file.write_all_at(piece, offset)
    }

    /// Makes the data folder of a service that has never started here, so that it can be replaced.
    pub fn make_target(data: &Path, (uid, gid): (u32, u32)) -> Result<()> {
        crate::datadir::ensure(data, uid, gid)
    }

    /// Finds what would fail [`Self::replace`], as far as that is possible without writing.
    pub fn rehearse(&self, data: &Path) -> Result<()> {
        let top = open_folder(data)?;
        check_room(&top, unpack::room_needed(&File::open(self.0.join(TAR))?)?)
    }

    /// Afterwards, and after an error or a power cut at any point, `data` holds either all of the old files or all of
    /// the new ones. They get the owner of `data`. The old ones take up space until [`Self::discard`].
    ///
    /// The tar file shrinks as the new files grow, and is gone afterwards, even after an error.
    pub fn replace(&self, data: &Path, go_on: GoOn<'_>) -> Result<()> {
        let old = open_folder(data)?.metadata()?;
        let owner = (Some(Uid::from_raw(old.uid())), Some(Gid::from_raw(old.gid())));
        let other = self.0.join(OTHER);
        remove_while(&other, go_on)?;
        DirBuilder::new().mode(0o700).create(&other)?;
        let top = open_folder(&other)?;
        unpack::consume(self.take()?, &top, owner, go_on)?;
        fchown(&top, owner.0, owner.1)?;
        syncfs(&top)?;
        go_on()?;
        renameat2(AT_FDCWD, &other, AT_FDCWD, data, RenameFlags::RENAME_EXCHANGE)?;
        Ok(syncfs(&top)?)
    }

    /// Returns the space that the files in a folder take. The service may be running.
    pub fn space_used(data: &Path, go_on: GoOn<'_>) -> Result<u64> {
        Self::footprint(data, go_on).map(|(bytes, _)| bytes)
    }

    pub fn discard(&self) -> Result<()> {
        self.discard_while(&|| Ok(()))
    }

    /// Like [`Self::discard`]. If `go_on` fails, the next call removes the rest.
    pub fn discard_while(&self, go_on: GoOn<'_>) -> Result<()> {
        self.withdraw_import().and_then(|()| remove_while(&self.0, go_on))
    }

    /// Opens the tar file, and removes its name. One that begins with zeros reads as empty, so a partly consumed one
    /// must never be found again.
    fn take(&self) -> Result<File> {
        let tar = File::options().read(true).write(true).open(self.0.join(TAR))?;
        fs::remove_file(self.0.join(TAR)).and_then(|()| open_folder(&self.0)?.sync_all()).map(|()| tar)
    }

    fn begin(&self) -> Result<File> {
        self.discard()?;
        DirBuilder::new().mode(0o700).create(&self.0)?;
        File::create_new(self.0.join(TAR))
    }
}

/// Returns a writer that checks `go_on` and the free space before each block.
fn guarded<'a>(file: &'a File, go_on: GoOn<'a>) -> BufWriter<Guarded<'a>> {
    BufWriter::with_capacity(BLOCK_BYTES, Guarded { file, go_on })
}

struct Guarded<'a> {
    file: &'a File,
    go_on: GoOn<'a>,
}

impl Write for Guarded<'_> {
    fn write(&mut self, block: &[u8]) -> Result<usize> {
        (self.go_on)()?;
        check_room(self.file, block.len() as u64)?;
        self.file.write(block)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Root's writes are under no quota, and must not take the space that the services count on.
fn check_room(on: &File, bytes: u64) -> Result<()> {
    let volume = fstatvfs(on)?;
    let kept = FREE_BYTES.min(volume.blocks().saturating_mul(volume.fragment_size()) / 4);
    let free = volume.blocks_available().saturating_mul(volume.fragment_size());
    let has_inodes = volume.files() == 0 || volume.files_available() >= FREE_INODES;
    if free >= kept.saturating_add(bytes) && has_inodes {
        return Ok(());
    }
    let why = format!(
        "the volume is too full for a copy, as {} MiB must stay free; delete data, or grow the disk",
        kept >> 20
    );
    Err(Error::new(ErrorKind::StorageFull, why))
}

pub(crate) fn remove(path: &Path) -> Result<()> {
    remove_while(path, &|| Ok(()))
}

/// `fs::remove_dir_all` recurses as deep as the service has nested its folders, which could overflow the stack of PID 1.
pub(crate) fn remove_while(path: &Path, go_on: GoOn<'_>) -> Result<()> {
    let top = match open_folder(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    loop {
        empty(&top, &top, 0, go_on)?;
        match fs::remove_dir(path) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {}
            removed => return removed,
        }
    }
}

/// What lies too deep is moved into `top`, for the next round.
fn empty(top: &File, folder: &File, depth: usize, go_on: GoOn<'_>) -> Result<()> {
    let unlink = |name: &Path| go_on().map(|()| unlinkat(folder, name, UnlinkatFlags::NoRemoveDir));
    for_each_name(folder, &mut |name| match unlink(name)? {
        Err(Errno::EISDIR) if depth == DEPTH_MAX => Ok(renameat(
            folder,
            name,
            top,
            format!("{:x}", getrandom::u64().map_err(|_| Errno::EIO)?).as_str(),
        )?),
        Err(Errno::EISDIR) => {
            empty(top, &sys::open_dir_at(folder.as_fd(), name)?.into(), depth + 1, go_on)?;
            Ok(unlinkat(folder, name, UnlinkatFlags::RemoveDir)?)
        }
        removed => Ok(removed?),
    })
}

fn for_each_name(folder: &File, each: &mut dyn FnMut(&Path) -> Result<()>) -> Result<()> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    for entry in Dir::openat(folder, ".", flags, Mode::empty())?.iter() {
        let name = as_path(entry?.file_name().to_bytes());
        if name.file_name().is_some() {
            each(&name)?;
        }
    }
    Ok(())
}

/// The bits of a mode that an archive keeps. A file never becomes setuid or setgid.
fn kept_mode(kind: tar::EntryType) -> u32 {
    if kind.is_dir() { 0o3777 } else { 0o777 }
}

fn open_folder(path: &Path) -> Result<File> {
    Ok(sys::open_dir_at(AT_FDCWD, path)?.into())
}

fn as_path(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}

fn invalid(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}

fn at(path: &Path) -> impl FnOnce(Error) -> Error {
    move |error| Error::new(error.kind(), format!("{path:?}: {error}"))
}

#[cfg(test)]
#[path = "archive_tests.rs"]
mod tests;
