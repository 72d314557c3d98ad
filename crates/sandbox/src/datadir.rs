//! Makes a service's data directories, root's down to the last one, which is the service's alone, and private files in them.
//! Never follows a symlink: a service that has been in there before may have left one.

use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path};

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, renameat};
use nix::sys::stat::{Mode, fchmod, fstat, mkdirat};
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchown, unlinkat};
use zeroize::Zeroizing;

use crate::sys;

/// Of the last directory: nobody but the service.
const OWN_MODE: Mode = Mode::S_IRWXU;
/// Of those on the way that had to be made.
const WAY_MODE: u32 = 0o755;
const PRIVATE_MODE: u32 = 0o600;

/// Makes `path` if it is missing and sees that it belongs to the user.
pub(crate) fn ensure(path: &Path, uid: u32, gid: u32) -> io::Result<()> {
    hand_over(&open(path, true)?, uid, gid)
}

fn hand_over(here: &OwnedFd, uid: u32, gid: u32) -> io::Result<()> {
    let status = fstat(here.as_fd())?;
    if (status.st_uid, status.st_gid) == (uid, gid) {
        return Ok(());
    }
    // An empty folder is one that the agent has made, perhaps for an earlier service of this name.
    // A folder with files is never given to another user.
    if !is_empty(here)? {
        return Err(io::Error::other(format!(
            "it belongs to uid {} gid {}, not to uid {uid} gid {gid}",
            status.st_uid, status.st_gid
        )));
    }
    fchmod(here.as_fd(), OWN_MODE)?;
    fchown(here.as_fd(), Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    Ok(())
}

/// Puts a file into a directory of a service. Only its user may read it; a crash leaves the old one or the new one.
/// Folders that are missing inside the service's own are made. A file that is already right is only synced, so
/// that a service can start on a full volume.
pub fn write_private(path: &Path, (uid, gid): (u32, u32), content: &[u8]) -> io::Result<()> {
    let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    };
    let folder = open_inside(folder, uid, gid)?;
    if let Some(file) = open_if_equal(&folder, name, (uid, gid), content) {
        return file.sync_all().and_then(|()| File::from(folder).sync_all());
    }
    let mut draft = OsString::from(".");
    draft.push(name);
    draft.push(".new");
    match unlinkat(&folder, draft.as_os_str(), UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
    let mut file =
        File::from(openat(&folder, draft.as_os_str(), flags, Mode::from_bits_truncate(PRIVATE_MODE))?);
    file.write_all(content)?;
    fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    file.sync_all()?;
    renameat(&folder, draft.as_os_str(), &folder, name)?;
    File::from(folder).sync_all()
}

/// Returns the file if it is what [`write_private`] would make. The service may have put anything in its place.
fn open_if_equal(folder: &OwnedFd, name: &OsStr, owner: (u32, u32), content: &[u8]) -> Option<File> {
    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    let mut file = File::from(openat(folder, name, flags, Mode::empty()).ok()?);
    let status = file.metadata().ok()?;
    let found = (status.mode(), status.nlink(), (status.uid(), status.gid()), status.len());
    if found != (libc::S_IFREG | PRIVATE_MODE, 1, owner, content.len() as u64) {
        return None;
    }
    let mut bytes = Zeroizing::new(vec![0; content.len()]);
    file.read_exact(&mut bytes).ok()?;
    (*bytes == content).then_some(file)
}

/// Opens a directory, and makes what is missing of it below one that belongs to the user.
pub(crate) fn open_inside(path: &Path, uid: u32, gid: u32) -> io::Result<OwnedFd> {
    let found = open(path, false);
    // Root's: a power cut came between making it and handing it over.
    let is_done = match &found {
        Ok(folder) => fstat(folder.as_fd())?.st_uid != 0 || uid == 0,
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    };
    let (false, Some(parent), Some(name)) = (is_done, path.parent(), path.file_name()) else { return found };
    let parent = open_inside(parent, uid, gid)?;
    if fstat(parent.as_fd())?.st_uid != uid {
        return found;
    }
    make(parent.as_fd(), Path::new(name))?;
    let folder = sys::open_dir_at(parent.as_fd(), Path::new(name))?;
    hand_over(&folder, uid, gid)?;
    File::from(parent).sync_all()?;
    Ok(folder)
}

/// Opens a directory step by step, and makes what is missing if that is wanted.
pub(crate) fn open(path: &Path, makes: bool) -> io::Result<OwnedFd> {
    if !path.is_absolute() {
        return Err(io::Error::other("it is not an absolute path"));
    }
    let mut here: OwnedFd = sys::open_path(Path::new("/"), true)?;
    for component in path.components() {
        let name = match component {
            Component::RootDir => continue,
            Component::Normal(name) => Path::new(name),
            _ => return Err(io::Error::from_raw_os_error(libc::EINVAL)),
        };
        here = match sys::open_dir_at(here.as_fd(), name) {
            Err(error) if makes && error.raw_os_error() == Some(libc::ENOENT) => {
                make(here.as_fd(), name)?;
                sys::open_dir_at(here.as_fd(), name)?
            }
            opened => opened?,
        };
    }
    Ok(here)
}

fn make(dir: BorrowedFd<'_>, name: &Path) -> io::Result<()> {
    let name = CString::new(name.as_os_str().as_bytes())?;
    match mkdirat(dir, name.as_c_str(), Mode::from_bits_truncate(WAY_MODE)) {
        Ok(()) | Err(Errno::EEXIST) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn is_empty(dir: &OwnedFd) -> io::Result<bool> {
    let mut dir = nix::dir::Dir::from_fd(dir.try_clone()?)?;
    for entry in dir.iter() {
        let entry = entry?;
        if entry.file_name() != c"." && entry.file_name() != c".." {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn a_private_file_replaces_what_is_there_and_follows_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().canonicalize().expect("its path");
        let own = (nix::unistd::getuid().as_raw(), nix::unistd::getgid().as_raw());
        let (file, elsewhere) = (root.join("secret"), root.join("elsewhere"));
        std::fs::write(&elsewhere, "untouched").expect("written");
        symlink(&elsewhere, &file).expect("a link");
        symlink(&elsewhere, root.join(".secret.new")).expect("a link");
        write_private(&file, own, b"one").expect("written");
        write_private(&file, own, b"two").expect("written");
        assert_eq!(std::fs::read(&file).expect("read"), b"two");
        assert_eq!(std::fs::symlink_metadata(&file).expect("its mode").permissions().mode() & 0o7777, 0o600);
        assert_eq!(std::fs::read(&elsewhere).expect("read"), b"untouched");

        symlink(&root, root.join("way")).expect("a link");
        assert!(write_private(&root.join("way/secret"), own, b"three").is_err());
        assert!(write_private(&root.join("way/missing/secret"), own, b"three").is_err());
        assert!(write_private(&root.join("missing/secret"), (own.0 + 1, own.1), b"three").is_err());
        assert!(!root.join("missing").exists());
        write_private(&root.join("two/deep/secret"), own, b"four").expect("written");
        assert_eq!(std::fs::read(root.join("two/deep/secret")).expect("read"), b"four");
    }

    #[test]
    fn a_private_file_is_kept_only_if_it_is_right_in_every_way() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().canonicalize().expect("its path").join("secret");
        let own = (nix::unistd::getuid().as_raw(), nix::unistd::getgid().as_raw());
        let is_replaced = |content: &[u8]| {
            let inode = || file.symlink_metadata().expect("it exists").ino();
            let before = inode();
            write_private(&file, own, content).expect("written");
            inode() != before
        };
        write_private(&file, own, b"one").expect("written");
        assert!(!is_replaced(b"one"));
        assert!(is_replaced(b"two") && is_replaced(b"tw"));
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).expect("its mode");
        assert!(is_replaced(b"tw"));
        std::fs::hard_link(&file, file.with_extension("link")).expect("a link");
        assert!(is_replaced(b"tw"));
        std::fs::remove_file(&file).expect("removed");
        nix::unistd::mkfifo(&file, Mode::from_bits_truncate(PRIVATE_MODE)).expect("a pipe");
        assert!(is_replaced(b""));
    }
}
