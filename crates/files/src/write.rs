//! Atomic writes: temporary file, fsync, rename, fsync of the directory.
//! After a crash the path holds the old content or the new, never a part. Concurrent writers do not disturb each other.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Start of the name of each temporary file. A crash can leave one behind; the directory's owner may delete it.
pub const TEMPORARY_PREFIX: &str = ".tmp-";

/// Writes `content` to `path`, replacing any file there. The directory must exist, and the umask applies to `mode`.
/// A symbolic link is replaced, not followed. A device, pipe or directory is refused.
pub fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::new(ErrorKind::InvalidInput, "it is not a regular file"));
    }
    write(open_temporary(path, mode)?, content, |temporary| fs::rename(temporary, path))
}

/// Like [`replace`], through a fixed temporary file in the same directory, for a path with one writer at a time.
/// The caller then knows where an interrupted write can have left a secret, and the next write removes it.
pub fn replace_via(temporary: &Path, path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    match fs::remove_file(temporary) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        removed => removed?,
    }
    let file = open_new(temporary, mode)?;
    write((temporary.to_owned(), file), content, |temporary| fs::rename(temporary, path))
}

/// Like [`replace`], but fails with [`ErrorKind::AlreadyExists`] if anything is at `path`.
pub fn create(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write(open_temporary(path, mode)?, content, |temporary| match fs::hard_link(temporary, path) {
        Ok(()) => fs::remove_file(temporary),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(error),
        // FAT, as on a USB drive, has no hard links. Reserve the name instead; a crash can then leave an empty file.
        Err(_) => open_new(path, mode)
            .and_then(|_| fs::rename(temporary, path).inspect_err(|_| drop(fs::remove_file(path)))),
    })
}

/// Creates a directory and its missing parents. Each is synced into its own parent, or a power cut could take it away
/// with the synced files in it.
pub fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.exists()) else { return Ok(()) };
    create_directory(parent, mode)?;
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    File::open(directory_of(path))?.sync_all()
}

fn write(
    (temporary, mut file): (PathBuf, File),
    content: &[u8],
    publish: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| publish(&temporary));
    if written.is_err() {
        // The first error is the one to report.
        let _ = fs::remove_file(&temporary);
    }
    written?;
    File::open(directory_of(&temporary))?.sync_all()
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn open_temporary(beside: &Path, mode: u32) -> io::Result<(PathBuf, File)> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    loop {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = directory_of(beside).join(format!("{TEMPORARY_PREFIX}{}-{number}", std::process::id()));
        match open_new(&path, mode) {
            // Left by a crashed process with the same ID, or in use in another PID namespace.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            opened => return opened.map(|file| (path, file)),
        }
    }
}

/// Never follows a symbolic link.
fn open_new(path: &Path, mode: u32) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(mode).open(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn entries(directory: &Path) -> usize {
        fs::read_dir(directory).unwrap().count()
    }

    #[test]
    fn replace_sets_content_and_mode_and_leaves_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("n".repeat(255));
        replace(&path, b"a longer first", 0o644).unwrap();
        replace(&path, b"second", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(entries(directory.path()), 1);
    }

    #[test]
    fn replace_via_removes_what_an_interrupted_write_left() {
        let directory = tempfile::tempdir().unwrap();
        let [temporary, path] = [".key.new", "key"].map(|name| directory.path().join(name));
        fs::write(&temporary, "half of an old key").unwrap();
        replace_via(&temporary, &path, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(entries(directory.path()), 1);
    }

    #[test]
    fn create_never_overwrites() {
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("key"), directory.path().join("link"));
        create(&path, b"first", 0o600).unwrap();
        symlink("nowhere", &link).unwrap();
        for taken in [&path, &link] {
            assert_eq!(create(taken, b"second", 0o600).unwrap_err().kind(), ErrorKind::AlreadyExists);
        }
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(entries(directory.path()), 2);
    }

    #[test]
    fn a_link_is_not_followed_and_a_socket_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [target, link, socket] = ["target", "link", "socket"].map(|name| directory.path().join(name));
        fs::write(&target, "untouched").unwrap();
        symlink(&target, &link).unwrap();
        replace(&link, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"untouched");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert_eq!(replace(&socket, b"new", 0o600).unwrap_err().kind(), ErrorKind::InvalidInput);
    }

    #[test]
    fn concurrent_writers_all_succeed_and_a_reader_sees_whole_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = &directory.path().join("file");
        std::thread::scope(|scope| {
            for fill in 0..4 {
                scope.spawn(move || {
                    for _ in 0..5 {
                        replace(path, &[fill; 8192], 0o600).unwrap();
                        let seen = fs::read(path).unwrap();
                        assert_eq!(seen, [seen[0]; 8192]);
                    }
                });
            }
        });
        assert_eq!(entries(directory.path()), 1);
    }
}
