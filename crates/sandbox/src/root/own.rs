//! Shows a folder as the service's whole root. The folder is read-only and may lack mount points, so it is not
//! mounted as one piece: a directory that the sandbox adds to or hides from is shown entry by entry.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::sys::resource::Resource::RLIMIT_NOFILE;
use nix::sys::resource::{getrlimit, setrlimit};
use orama_policy::{OwnRoot, RootSource};

use super::{CA_BUNDLE, View, relative};
use crate::error::PrepareError;
use crate::landlock::Rights;
use crate::sys;

/// The loaders of glibc and musl. A helper program needs its loader even if the binary is static.
const LOADERS: [&str; 2] = ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-musl-x86_64.so.1"];

/// The most entries of an image that are shown one by one. Each takes a mount and a descriptor of the agent.
const MOUNTS_MAX: usize = 2048;
/// The sandbox's own files have 1 MiB together.
const ACCOUNTS_LIMIT_BYTES: u64 = 128 << 10;

/// Returns where a path of the root lies on this machine. Links are followed as after chroot.
pub fn locate_in_root(folder: &Path, path: &Path) -> io::Result<PathBuf> {
    let found = sys::open_in_root(sys::open_path(folder, false)?.as_fd(), path)?;
    fs::read_link(format!("/proc/self/fd/{}", found.as_raw_fd()))
}

/// Returns the path in the root of the program that `name` means, as `execvp` finds it.
pub(crate) fn find_program(folder: &Path, name: &str, search: &str, directory: &Path) -> io::Result<PathBuf> {
    let folders = if name.contains('/') { "" } else { search }.split(':');
    let is_program = |path: &PathBuf| {
        let status = locate_in_root(folder, path).and_then(fs::metadata);
        status.is_ok_and(|status| status.is_file() && status.mode() & 0o111 != 0)
    };
    let found = folders.map(|folder| directory.join(folder).join(name)).find(is_program);
    found.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the image has no such executable file"))
}

pub(crate) fn usual_loaders(root: &OwnRoot, folder: &Path) -> impl Iterator<Item = PathBuf> {
    let is_shown = move |found: PathBuf| {
        found.strip_prefix(folder).is_ok_and(|path| !root.hides(&Path::new("/").join(path)))
    };
    let loaders = LOADERS.into_iter().map(PathBuf::from);
    loaders.filter(move |loader| !root.hides(loader) && locate_in_root(folder, loader).is_ok_and(is_shown))
}

impl View {
    /// Replaces the node's program, libraries and /etc with the content of `folder`, which must be a path
    /// without links. The node's names stay, and so does its CA bundle if the root has none.
    pub(crate) fn use_own_root(&mut self, root: &OwnRoot, folder: &Path) -> Result<(), PrepareError> {
        self.shown.retain(|shown| {
            let is_of_node = shown.rights == Rights::Execute || shown.path.starts_with("/etc/ssl");
            root.hides(&shown.path) && (!is_of_node || root.volumes.contains(&shown.path))
        });
        let bundle = Path::new(CA_BUNDLE);
        let mut hidden = root.hidden.clone();
        if (root.hides(bundle) || locate_in_root(folder, bundle).is_err()) && bundle.exists() {
            self.show(bundle, bundle, Rights::Read, false)?;
            hidden.push(bundle.into());
        }
        // An image lacks the omitted paths, so that most of its directories can be mounted whole.
        let is_added = |path: &Path| {
            let mut added = self.shown.iter().map(|shown| &shown.path).chain(&self.temporary);
            added.any(|added| added == path) || path.starts_with("/etc")
        };
        hidden.retain(|path| is_added(path) || folder.join(relative(path)).symlink_metadata().is_ok());
        // Each entry takes a descriptor during the start. If the limit stays too low, that start says so.
        let _ = getrlimit(RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(RLIMIT_NOFILE, hard, hard));
        self.show_entries(
            folder,
            Path::new("/"),
            &hidden,
            if root.source == RootSource::Image { MOUNTS_MAX } else { usize::MAX },
        )?;
        self.seed.0 = folder.into();
        if root.source == RootSource::Image {
            self.add_accounts(folder);
        }
        self.shown.sort_by(|left, right| left.path.cmp(&right.path));
        Ok(())
    }

    /// Puts the image's users and groups behind the service's own.
    fn add_accounts(&mut self, folder: &Path) {
        for path in ["/etc/passwd", "/etc/group"] {
            let is_small = |file: &PathBuf| file.metadata().is_ok_and(|it| it.len() <= ACCOUNTS_LIMIT_BYTES);
            let file = locate_in_root(folder, path.as_ref()).ok().filter(is_small);
            let listed = file.and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
            let others = listed.split_inclusive('\n').filter(|line| !line.starts_with("root:"));
            self.written.entry(path).or_default().extend(others);
        }
    }

    fn show_entries(
        &mut self,
        source: &Path,
        at: &Path,
        hidden: &[PathBuf],
        limit: usize,
    ) -> Result<(), PrepareError> {
        let failed = |error| PrepareError::Readable { path: source.into(), source: error };
        for entry in fs::read_dir(source).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let (path, kind) = (at.join(entry.file_name()), entry.file_type().map_err(failed)?);
            if hidden.contains(&path) {
                continue;
            }
            if self.shown.len() + self.links.len() >= limit {
                return Err(failed(io::Error::other(format!("the root needs more than {limit} mounts"))));
            }
            if kind.is_symlink() {
                // Links are made last, and give way to a directory that the sandbox needs there.
                self.links.push((path, fs::read_link(entry.path()).map_err(failed)?));
            } else if kind.is_dir() && hidden.iter().any(|inner| inner.starts_with(&path)) {
                self.folders.push(path.clone());
                self.show_entries(&entry.path(), &path, hidden, limit)?;
            } else {
                self.show(&path, &entry.path(), Rights::Map, true)?;
            }
        }
        Ok(())
    }
}
