//! Builds the root of an image from a store's objects, and verifies it against the manifest. A file is a hard link to its
//! object unless its mode or time differ, or to the same file in a verified root. All entries belong to the builder, and
//! every user can read them.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;

use crate::manifest::{Entry, Kind, Reader};
use crate::store::{Store, found};
use crate::{Hash, Permit, hash_blocks};

/// A file of this size is verified only once, however many names it has.
const LARGE_BYTES: u64 = 256 << 10;

/// The service is not the owner, so it gets the owner's rights to read and execute. Nobody else may write, and no file is
/// setuid.
fn mode_of(entry: &Entry) -> u32 {
    let is_executable = entry.kind == Kind::Folder || entry.mode & 0o111 != 0;
    u32::from(entry.mode) & 0o200 | if is_executable { 0o555 } else { 0o444 }
}

fn is_like(status: &Metadata, entry: &Entry) -> bool {
    (status.mode() & 0o7777, status.mtime()) == (mode_of(entry), entry.time.into())
}

fn stamp(path: &Path, entry: &Entry) -> io::Result<()> {
    if !matches!(entry.kind, Kind::Link(_)) {
        fs::set_permissions(path, Permissions::from_mode(mode_of(entry)))?;
    }
    let time = TimeSpec::new(entry.time.into(), 0);
    Ok(utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}

/// Returns for each entry whether it is linked from `other`, or `None` if an object is missing.
pub(crate) fn build(
    store: &Store,
    manifest: Reader,
    root: &Path,
    mut other: Option<VerifiedRoot>,
    permit: Permit<'_>,
) -> io::Result<Option<Vec<bool>>> {
    fs::create_dir(root)?;
    fs::set_permissions(root, Permissions::from_mode(0o755))?;
    // A folder gets its time once it is complete.
    let mut open = Vec::<(PathBuf, Entry)>::new();
    let mut linked = Vec::new();
    let built = manifest.walk(|relative, entry| {
        let (path, depth) = (root.join(relative), usize::from(entry.depth));
        open.drain(depth..).rev().try_for_each(|(folder, entry)| stamp(&folder, &entry))?;
        // Whatever keeps this link from being made is either avoided or reported below.
        let is_linked =
            same_file(&mut other, relative, entry)?.is_some_and(|it| fs::hard_link(it, &path).is_ok());
        linked.push(is_linked);
        if is_linked {
            return permit(0, 0);
        }
        match &entry.kind {
            Kind::Folder => {
                permit(0, 1).and_then(|()| fs::create_dir(&path))?;
                open.push((path, entry.clone()));
                return Ok(());
            }
            Kind::Link(target) => permit(0, 1).and_then(|()| symlink(OsStr::from_bytes(target), &path))?,
            Kind::File { size: 0, .. } => permit(0, 1).and_then(|()| File::create_new(&path).map(drop))?,
            Kind::File { sha256, .. } => {
                return place(&store.object(&Hash::from_bytes(*sha256)), &path, entry, permit);
            }
        }
        stamp(&path, entry)
    });
    let stamped = built.and_then(|()| open.iter().rev().try_for_each(|(folder, entry)| stamp(folder, entry)));
    Ok(found(stamped)?.map(|()| linked))
}

fn place(object: &Path, path: &Path, entry: &Entry, permit: Permit<'_>) -> io::Result<()> {
    let status = permit(0, 0).and_then(|()| fs::symlink_metadata(object))?;
    if status.nlink() == 1 {
        stamp(object, entry)?;
    }
    if status.nlink() == 1 || is_like(&status, entry) {
        match fs::hard_link(object, path) {
            Err(error) if error.kind() == ErrorKind::TooManyLinks => {}
            linked => return linked,
        }
    }
    permit(status.len(), 1)?;
    let mut copy = File::create_new(path)?;
    hash_blocks(File::open(object)?, |block| permit(0, 0).and_then(|()| copy.write_all(block)))?;
    stamp(path, entry)?;
    // The next version most likely has this one's times. A power cut here leaves an object that is damaged or missing.
    let next = object.with_extension("next");
    found(fs::remove_file(&next))?;
    fs::hard_link(path, &next).and_then(|()| fs::rename(next, object))
}

/// A root that has been verified in this boot. Manifests list their paths in the same order, so one pass over its
/// manifest serves the building or the verification of another root.
pub(crate) struct VerifiedRoot {
    root: PathBuf,
    manifest: Reader,
    /// The last entry that was read, and its path.
    entry: Option<Entry>,
    path: PathBuf,
}

impl VerifiedRoot {
    pub fn new(root: PathBuf, manifest: Reader) -> Self {
        Self { root, manifest, entry: None, path: PathBuf::new() }
    }

    /// Returns whether its manifest has this very entry at that path.
    fn lists(&mut self, path: &Path, entry: &Entry) -> io::Result<bool> {
        while self.path < path {
            let Some(next) = self.manifest.next_entry()? else { return Ok(false) };
            let names = self.entry.as_ref().map_or(0, |last| usize::from(last.depth) + 1);
            for _ in usize::from(next.depth)..names {
                self.path.pop();
            }
            self.path.push(OsStr::from_bytes(&next.name));
            self.entry = Some(next);
        }
        Ok(self.path == path && self.entry.as_ref() == Some(entry))
    }
}

/// Returns where `other` has a file with the same path, content, mode and time.
fn same_file(other: &mut Option<VerifiedRoot>, path: &Path, entry: &Entry) -> io::Result<Option<PathBuf>> {
    let (Some(other), Kind::File { .. }) = (other, &entry.kind) else { return Ok(None) };
    Ok(other.lists(path, entry)?.then(|| other.root.join(path)))
}

/// Returns whether the root has every entry of the manifest. It deletes the objects that it finds damaged. It does not
/// read the files that are shared with `other`.
pub(crate) fn verify(
    store: &Store,
    manifest: Reader,
    root: &Path,
    mut other: Option<VerifiedRoot>,
    permit: Permit<'_>,
) -> io::Result<bool> {
    let inode = |path: &Path| fs::symlink_metadata(path).ok().map(|status| status.ino());
    verify_unless(store, manifest, root, permit, |path, entry| {
        let theirs = same_file(&mut other, path, entry)?.and_then(|it| inode(&it));
        Ok(theirs.is_some() && theirs == inode(&root.join(path)))
    })
}

/// Like [`verify`], for a root that [`build`] has just made, with its result.
pub(crate) fn verify_built(
    store: &Store,
    manifest: Reader,
    root: &Path,
    linked: &[bool],
    permit: Permit<'_>,
) -> io::Result<bool> {
    let mut linked = linked.iter();
    verify_unless(store, manifest, root, permit, |_, _| Ok(linked.next() == Some(&true)))
}

fn verify_unless(
    store: &Store,
    manifest: Reader,
    root: &Path,
    permit: Permit<'_>,
    mut is_verified: impl FnMut(&Path, &Entry) -> io::Result<bool>,
) -> io::Result<bool> {
    let (mut is_whole, mut verified) = (true, HashSet::new());
    manifest.walk(|relative, entry| {
        permit(0, 0)?;
        if is_verified(relative, entry)? {
            return Ok(());
        }
        let path = root.join(relative);
        let is_right = match (&entry.kind, fs::symlink_metadata(&path)) {
            (_, Err(_)) => false,
            (Kind::Folder, Ok(status)) => status.is_dir() && is_like(&status, entry),
            (Kind::Link(target), Ok(_)) => {
                fs::read_link(&path).is_ok_and(|found| found.as_os_str().as_bytes() == target)
            }
            (Kind::File { size, sha256 }, Ok(status)) => {
                let (object, key) = (Hash::from_bytes(*sha256), (status.ino(), *sha256));
                let has_content = status.is_file()
                    && status.len() == *size
                    && (*size == 0
                        || verified.contains(&key)
                        || hash_blocks(File::open(&path)?, |_| permit(0, 0))? == object);
                if !has_content {
                    store.keep_if_whole(&object, permit)?;
                } else if *size >= LARGE_BYTES {
                    verified.insert(key);
                }
                has_content && is_like(&status, entry)
            }
        };
        is_whole &= is_right;
        Ok(())
    })?;
    Ok(is_whole)
}
