//! A folder that stands for a root file system, such as an unpacked package. Its links are followed inside it, as after
//! chroot, so no file of this machine gets into an image through one.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use super::{ShipError, refused, unreadable};
use crate::{profiles, sbom};

pub const INTERPRETER: &str =
    "it is a shell or an interpreter, which no node may have; remove it, or give the service a [root]";
/// Most files and folders in a service's folder.
pub(super) const ENTRIES_LIMIT: usize = 100_000;
/// Most links on the way to one file, as in Linux.
const LINKS_LIMIT: u32 = 40;
/// Deepest path in an image, in components. It ends a walk through a link to a folder above.
const DEPTH_LIMIT: usize = 32;
const CONTROL_LIMIT_BYTES: u64 = 16 << 20;
/// Debian's tzdata links to it. Nodes run on UTC and have none.
const LOCAL_TIME: &str = "/etc/localtime";
const SET_ID: u32 = 0o6000;

#[derive(Clone, Copy)]
pub struct Tree<'a>(pub &'a Path);

impl Tree<'_> {
    /// Where the file or folder with this path in the tree is on this machine.
    pub(super) fn find(self, path: &Path) -> Result<Option<PathBuf>, ShipError> {
        Ok(self.follow(PathBuf::new(), path, &mut 0)?.map(|inside| self.0.join(inside)))
    }

    /// Like [`Self::find`], but a folder does not count.
    pub fn file(self, path: &Path) -> Result<Option<PathBuf>, ShipError> {
        let found = self.find(path)?.filter(|found| !found.is_dir());
        found.map(|found| plain_file(&found).map(|_| found)).transpose()
    }

    fn follow(self, mut at: PathBuf, path: &Path, links: &mut u32) -> Result<Option<PathBuf>, ShipError> {
        for part in path.components() {
            match part {
                Component::RootDir | Component::Prefix(_) => at.clear(),
                Component::CurDir => {}
                Component::ParentDir => {
                    if !at.pop() {
                        return Ok(None);
                    }
                }
                Component::Normal(name) => {
                    let next = self.0.join(&at).join(name);
                    match next.symlink_metadata() {
                        Ok(found) if found.is_symlink() => at = self.follow_link(at, &next, links)?,
                        Ok(_) => at.push(name),
                        Err(error)
                            if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
                        {
                            return Ok(None);
                        }
                        Err(error) => return Err(unreadable(&next)(error)),
                    }
                }
            }
        }
        Ok(Some(at))
    }

    fn follow_link(self, folder: PathBuf, link: &Path, links: &mut u32) -> Result<PathBuf, ShipError> {
        *links += 1;
        if *links > LINKS_LIMIT {
            return Err(refused(link, "its links form a loop"));
        }
        let target = fs::read_link(link).map_err(unreadable(link))?;
        self.follow(folder, &target, links)?.ok_or_else(|| {
            let (target, top) = (target.display(), self.0.display());
            refused(link, format!("it links to {target}, which is not in {top}; put the file itself there"))
        })
    }

    /// The file at a path, or all files below it: each by its path in the tree and on this machine.
    pub(crate) fn files_below(self, path: &Path) -> Result<Vec<(PathBuf, PathBuf)>, ShipError> {
        let (mut files, mut open, mut seen) = (Vec::new(), vec![path.to_owned()], 0);
        let lacks_zone = !matches!(self.find(Path::new(LOCAL_TIME)), Ok(Some(_)));
        while let Some(path) = open.pop() {
            let Some(found) = self.find(&path)? else { continue };
            seen += 1;
            if path.components().count() > DEPTH_LIMIT || seen > ENTRIES_LIMIT {
                return Err(refused(&found, "it is nested too deeply; remove links to the folders above it"));
            }
            if found.is_dir() {
                let mut below = entries(&found)?;
                below.retain(|entry| {
                    !(lacks_zone && entry.read_link().is_ok_and(|to| to == Path::new(LOCAL_TIME)))
                });
                open.extend(below.iter().filter_map(|entry| Some(path.join(entry.file_name()?))));
            } else {
                files.push((path, found));
            }
        }
        Ok(files)
    }

    /// The `*.toml` files of one folder, by name. Hidden ones are an editor's, or macOS's.
    pub fn toml_files(self, folder: &Path) -> Result<Vec<(String, PathBuf)>, ShipError> {
        let Some(found) = self.find(folder)?.filter(|found| found.is_dir()) else { return Ok(Vec::new()) };
        let mut files = Vec::new();
        for name in entries(&found)?.iter().map(|path| profiles::program_name(path)) {
            if name.ends_with(".toml") && !name.starts_with('.') {
                files.extend(self.file(&folder.join(&name))?.map(|file| (name, file)));
            }
        }
        Ok(files)
    }

    /// All files and links but folders, in order. Refuses a tree with a shell or a set-id file, needed or not.
    /// The folders of own roots are skipped.
    pub fn inspect(self, roots: &[PathBuf]) -> Result<Vec<PathBuf>, ShipError> {
        let (mut files, mut open, mut seen) = (Vec::new(), entries(self.0)?, 0);
        while let Some(path) = open.pop() {
            if roots.contains(&path) {
                continue;
            }
            seen += 1;
            if seen > ENTRIES_LIMIT {
                return Err(refused(self.0, format!("it has more than {ENTRIES_LIMIT} files")));
            }
            let found = path.symlink_metadata().map_err(unreadable(&path))?;
            if found.is_dir() {
                open.extend(entries(&path)?);
                continue;
            }
            if found.is_file() {
                plain_file(&path)?;
            }
            files.push(path);
        }
        files.sort();
        Ok(files)
    }

    /// The package that `dpkg-deb --raw-extract` unpacked here.
    pub fn debian_package(self) -> Option<sbom::Component> {
        package(&self.control("DEBIAN/control")?)
    }

    /// The packages that dpkg has installed in this root.
    pub(super) fn installed_packages(self) -> Vec<sbom::Component> {
        let status = self.control("var/lib/dpkg/status").unwrap_or_default();
        status.split("\n\n").filter(|entry| entry.contains(" ok installed")).filter_map(package).collect()
    }

    fn control(self, path: &str) -> Option<String> {
        orama_files::read_text(&self.file(Path::new(path)).ok()??, CONTROL_LIMIT_BYTES).ok()
    }
}

fn package(control: &str) -> Option<sbom::Component> {
    let field = |key: &str| control.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
    let package = sbom::debian_package(field("Package:")?, field("Version:")?);
    Some(package.with_source(field("Source:").unwrap_or_default()))
}

pub(super) fn entries(folder: &Path) -> Result<Vec<PathBuf>, ShipError> {
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(unreadable(folder))?;
    paths.sort();
    Ok(paths)
}

/// Refuses what no image may hold.
pub(super) fn unprivileged_file(path: &Path) -> Result<fs::Metadata, ShipError> {
    let file = fs::metadata(path).map_err(unreadable(path))?;
    if !file.is_file() {
        return Err(refused(path, "it is not a regular file; remove it"));
    }
    if file.permissions().mode() & SET_ID != 0 {
        return Err(refused(path, "it is setuid or setgid; remove it, or run `chmod ug-s` on it"));
    }
    Ok(file)
}

/// Also refuses a shell or an interpreter, which only a service's own root may hold.
pub fn plain_file(path: &Path) -> Result<fs::Metadata, ShipError> {
    let file = unprivileged_file(path)?;
    let is_named_so = orama_policy::is_interpreter(&profiles::program_name(path));
    if is_named_so && (file.permissions().mode() & 0o111 != 0 || crate::elf::is_elf(path).unwrap_or(false)) {
        return Err(refused(path, INTERPRETER));
    }
    Ok(file)
}
