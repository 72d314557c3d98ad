//! Shows a folder as the service's whole root. The folder is read-only and may lack mount points, so it is not
//! mounted as one piece: a directory that the sandbox adds to or hides from is shown entry by entry.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};

use nix::sys::resource::Resource::RLIMIT_NOFILE;
use nix::sys::resource::{getrlimit, setrlimit};
use orama_policy::OwnRoot;

use super::{CA_BUNDLE, View, relative};
use crate::error::PrepareError;
use crate::landlock::Rights;
use crate::sys;

/// The loaders of glibc and musl. A helper program needs its loader even if the binary is static.
const LOADERS: [&str; 2] = ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-musl-x86_64.so.1"];

/// Returns where a path of the root lies on this machine. Links are followed as after chroot.
pub fn locate_in_root(folder: &Path, path: &Path) -> io::Result<PathBuf> {
    let found = sys::open_in_root(sys::open_path(folder, false)?.as_fd(), path)?;
    fs::read_link(format!("/proc/self/fd/{}", found.as_raw_fd()))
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
            root.hides(&shown.path) && shown.rights != Rights::Execute && !shown.path.starts_with("/etc/ssl")
        });
        let bundle = Path::new(CA_BUNDLE);
        let mut hidden = root.hidden.clone();
        if (root.hides(bundle) || locate_in_root(folder, bundle).is_err()) && bundle.exists() {
            self.show(bundle, bundle, Rights::Read, false)?;
            hidden.push(bundle.into());
        }
        // An image lacks the omitted paths, so that most of its directories can be mounted whole.
        let is_added =
            |path: &Path| self.shown.iter().any(|shown| shown.path == path) || path.starts_with("/etc");
        hidden.retain(|path| is_added(path) || folder.join(relative(path)).symlink_metadata().is_ok());
        // Each entry takes a descriptor during the start. If the limit stays too low, that start says so.
        let _ = getrlimit(RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(RLIMIT_NOFILE, hard, hard));
        self.show_entries(folder, Path::new("/"), &hidden)?;
        self.shown.sort_by(|left, right| left.path.cmp(&right.path));
        Ok(())
    }

    fn show_entries(&mut self, source: &Path, at: &Path, hidden: &[PathBuf]) -> Result<(), PrepareError> {
        let failed = |error| PrepareError::Readable { path: source.into(), source: error };
        for entry in fs::read_dir(source).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let (path, kind) = (at.join(entry.file_name()), entry.file_type().map_err(failed)?);
            if hidden.contains(&path) {
                continue;
            }
            if kind.is_symlink() {
                // Links are made last, and give way to a directory that the sandbox needs there.
                self.links.push((path, fs::read_link(entry.path()).map_err(failed)?));
            } else if kind.is_dir() && hidden.iter().any(|inner| inner.starts_with(&path)) {
                self.folders.push(path.clone());
                self.show_entries(&entry.path(), &path, hidden)?;
            } else {
                self.show(&path, &entry.path(), Rights::Map, true)?;
            }
        }
        Ok(())
    }
}
