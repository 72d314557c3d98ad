//! Copies the data folder of a stopped service to a tar file, and replaces it with the content of one. This runs as
//! root over names that the service chose, so it follows no symbolic link, and bounds depth, names and disk use.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{BufReader, BufWriter, Error, ErrorKind, Read, Result, Write};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, RenameFlags, openat, readlinkat, renameat, renameat2};
use nix::sys::stat::{Mode, fchmod, fstatat, mkdirat};
use nix::sys::statvfs::fstatvfs;
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchown, fchownat, symlinkat, syncfs, unlinkat};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

use crate::sys;

/// Folders inside each other; each level holds two descriptors and a stack frame.
const DEPTH_MAX: usize = 64;
const PATH_LIMIT_BYTES: usize = libc::PATH_MAX as usize;
/// What a copy leaves free for the services, unless that is more than a quarter of the volume.
const FREE_BYTES: u64 = 4 << 30;
const FREE_INODES: u64 = 1024;
/// Written between two checks of the free space.
const BLOCK_BYTES: usize = 256 * 1024;
const TAR: &str = "data.tar";
/// The new data until the switch, and the old data after it.
const OTHER: &str = "other";

/// Fails when the work must end, above all because the service runs again.
pub type GoOn<'a> = &'a dyn Fn() -> Result<()>;

/// The working folder for one service: on the file system of its data, and out of its reach.
pub struct Archive(pub PathBuf);

impl Archive {
    /// Regular files, folders and symbolic links, with their permissions; sockets and pipes are left out.
    pub fn pack(&self, data: &Path, go_on: GoOn<'_>) -> Result<()> {
        let top = open_folder(data)?;
        // An interrupted restore may have left all the old data here.
        self.discard_while(go_on)?;
        let file = self.begin()?;
        let mut tar = Builder::new(BufWriter::with_capacity(BLOCK_BYTES, Guarded { file: &file, go_on }));
        add_folder(&mut tar, &top, Path::new(""), 0)?;
        tar.into_inner()?.flush()?;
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

    /// Finds what would fail [`Self::replace`], as far as that is possible without writing.
    pub fn rehearse(&self, data: &Path) -> Result<()> {
        let (top, mut bytes) = (open_folder(data)?, 0_u64);
        self.for_each_entry(&mut |entry, _| {
            bytes = bytes.saturating_add(entry.header.entry_size()?);
            Ok(())
        })?;
        check_room(&top, bytes)
    }

    /// Afterwards, and after an error or a power cut at any point, `data` holds either all of the old files or all of
    /// the new ones. They get the owner of `data`. The old ones take up space until [`Self::discard`].
    pub fn replace(&self, data: &Path, go_on: GoOn<'_>) -> Result<()> {
        let old = open_folder(data)?.metadata()?;
        let owner = (Some(Uid::from_raw(old.uid())), Some(Gid::from_raw(old.gid())));
        let other = self.0.join(OTHER);
        remove_while(&other, go_on)?;
        DirBuilder::new().mode(0o700).create(&other)?;
        let top = open_folder(&other)?;
        self.for_each_entry(&mut |entry, content| {
            go_on().and_then(|()| check_room(&top, 0))?;
            entry.create(&top, owner, content, go_on).map_err(at(&entry.path))
        })?;
        fchown(&top, owner.0, owner.1)?;
        syncfs(&top)?;
        go_on()?;
        renameat2(AT_FDCWD, &other, AT_FDCWD, data, RenameFlags::RENAME_EXCHANGE)?;
        Ok(syncfs(&top)?)
    }

    pub fn discard(&self) -> Result<()> {
        remove(&self.0)
    }

    /// Like [`Self::discard`]. If `go_on` fails, the next call removes the rest.
    pub fn discard_while(&self, go_on: GoOn<'_>) -> Result<()> {
        remove_while(&self.0, go_on)
    }

    fn begin(&self) -> Result<File> {
        self.discard()?;
        DirBuilder::new().mode(0o700).create(&self.0)?;
        File::create_new(self.0.join(TAR))
    }

    fn for_each_entry(&self, each: &mut dyn FnMut(&Entry, &mut dyn Read) -> Result<()>) -> Result<()> {
        let mut tar = tar::Archive::new(BufReader::new(File::open(self.0.join(TAR))?));
        let (mut long_path, mut long_target) = (None, None);
        // Raw, as the crate would read a long name of any size into memory.
        for content in tar.entries()?.raw(true) {
            let mut content = content?;
            let header = content.header().clone();
            match header.entry_type() {
                EntryType::GNULongName => long_path = Some(long_name(&mut content)?),
                EntryType::GNULongLink => long_target = Some(long_name(&mut content)?),
                EntryType::Regular | EntryType::Directory | EntryType::Symlink => {
                    let path = long_path.take().unwrap_or_else(|| as_path(&header.path_bytes()));
                    let target =
                        long_target.take().or_else(|| header.link_name_bytes().map(|it| as_path(&it)));
                    let is_name = |part: Component<'_>| matches!(part, Component::Normal(_));
                    if path.file_name().is_none() || !path.components().all(is_name) {
                        return Err(at(&path)(invalid("it does not lie inside the data folder")));
                    }
                    each(&Entry { header, path, target }, &mut content)?;
                }
                _ => return Err(invalid("the archive holds more than files, folders and symbolic links")),
            }
        }
        Ok(())
    }
}

struct Entry {
    header: Header,
    /// Relative, and without `..`.
    path: PathBuf,
    target: Option<PathBuf>,
}

impl Entry {
    fn create(
        &self,
        top: &File,
        (uid, gid): (Option<Uid>, Option<Gid>),
        content: &mut dyn Read,
        go_on: GoOn<'_>,
    ) -> Result<()> {
        let folder = Path::new(".").join(self.path.parent().unwrap_or(Path::new("")));
        let folder = sys::open_dir_at(top.as_fd(), &folder)?;
        let name = self.path.file_name().unwrap_or_default();
        let made = match self.header.entry_type() {
            EntryType::Symlink => {
                symlinkat(self.target.as_deref().unwrap_or(Path::new("")), &folder, name)?;
                return Ok(fchownat(&folder, name, uid, gid, AtFlags::AT_SYMLINK_NOFOLLOW)?);
            }
            EntryType::Directory => {
                mkdirat(&folder, name, Mode::S_IRWXU)?;
                File::from(sys::open_dir_at(folder.as_fd(), Path::new(name))?)
            }
            _ => {
                let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
                let file = File::from(openat(&folder, name, flags, Mode::S_IRUSR | Mode::S_IWUSR)?);
                let mut output = BufWriter::with_capacity(BLOCK_BYTES, Guarded { file: &file, go_on });
                if std::io::copy(content, &mut output)? != self.header.entry_size()? {
                    return Err(invalid("the archive ends in the middle of it"));
                }
                output.flush()?;
                drop(output);
                let modified = UNIX_EPOCH.checked_add(Duration::from_secs(self.header.mtime()?));
                file.set_modified(modified.unwrap_or(UNIX_EPOCH))?;
                file
            }
        };
        fchmod(&made, Mode::from_bits_truncate(self.header.mode()? & 0o777))?;
        Ok(fchown(&made, uid, gid)?)
    }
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

fn add_folder(tar: &mut Builder<impl Write>, folder: &File, path: &Path, depth: usize) -> Result<()> {
    for_each_name(folder, &mut |name| {
        let path = path.join(name);
        if depth >= DEPTH_MAX || path.as_os_str().len() >= PATH_LIMIT_BYTES {
            let why = format!("a path has more than {DEPTH_MAX} names or {} bytes", PATH_LIMIT_BYTES - 1);
            return Err(invalid(&why));
        }
        let status = fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        let mut header = Header::new_gnu();
        header.set_mode(status.st_mode & 0o777);
        header.set_uid(status.st_uid.into());
        header.set_gid(status.st_gid.into());
        header.set_mtime(status.st_mtime.max(0) as u64);
        header.set_size(0);
        match status.st_mode & libc::S_IFMT {
            libc::S_IFDIR => {
                header.set_entry_type(EntryType::Directory);
                tar.append_data(&mut header, &path, std::io::empty())?;
                add_folder(tar, &sys::open_dir_at(folder.as_fd(), name)?.into(), &path, depth + 1)
            }
            libc::S_IFLNK => {
                header.set_entry_type(EntryType::Symlink);
                tar.append_link(&mut header, &path, readlinkat(folder, name)?)
            }
            libc::S_IFREG => {
                let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
                let file = File::from(openat(folder, name, flags, Mode::empty())?);
                header.set_entry_type(EntryType::Regular);
                header.set_size(status.st_size as u64);
                let mut content = file.take(status.st_size as u64);
                tar.append_data(&mut header, &path, &mut content)?;
                if content.limit() == 0 { Ok(()) } else { Err(at(&path)(invalid("it changed meanwhile"))) }
            }
            _ => Ok(()),
        }
    })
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

fn open_folder(path: &Path) -> Result<File> {
    Ok(sys::open_dir_at(AT_FDCWD, path)?.into())
}

fn long_name(content: &mut dyn Read) -> Result<PathBuf> {
    let mut name = Vec::new();
    if content.take(PATH_LIMIT_BYTES as u64 + 1).read_to_end(&mut name)? > PATH_LIMIT_BYTES {
        return Err(invalid("a name in the archive is too long"));
    }
    Ok(as_path(name.strip_suffix(&[0]).unwrap_or(&name)))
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
