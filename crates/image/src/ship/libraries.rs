//! The shared libraries of a service. They join the image's own in /lib, where the image's loader finds them without a cache
//! or a variable. A library that is there stays, so a service never changes what the OS runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{ShipError, Shipment, Tree, read_elf, refused, unreadable};
use crate::elf::Elf;
use crate::listing::LIBRARY_FOLDER;
use crate::manifest::sha256;

/// Where distributions keep them, and the top of the tree.
const FOLDERS: [&str; 8] = [
    "/usr/lib/x86_64-linux-gnu",
    "/lib/x86_64-linux-gnu",
    "/usr/lib64",
    "/lib64",
    "/usr/lib",
    "/lib",
    "/usr/local/lib",
    "/",
];

impl Shipment {
    /// Adds all that `open` needs, from the first of `trees` that has it, and returns the new paths. `plugins` are the
    /// profile's own library folders, which are in the image already.
    pub(super) fn put_libraries(
        &mut self,
        mut open: Vec<(PathBuf, Elf)>,
        plugins: &[PathBuf],
        trees: &[Tree<'_>],
    ) -> Result<Vec<PathBuf>, ShipError> {
        let program = open.first().map(|(path, _)| path.clone()).unwrap_or_default();
        let (mut added, mut missing) = (Vec::new(), BTreeSet::new());
        while let Some((user, elf)) = open.pop() {
            let origin = user.parent().unwrap_or(&user).to_string_lossy().into_owned();
            let own = elf.run_path.iter().map(|path| path.replace("${ORIGIN}", "$ORIGIN"));
            let own: Vec<PathBuf> = own.map(|path| path.replace("$ORIGIN", &origin).into()).collect();
            for name in &elf.needed {
                if name.contains('/') {
                    return Err(refused(&user, format!("it needs {name} by path; link it by name")));
                }
                let shared = Path::new("/").join(LIBRARY_FOLDER).join(name);
                let is_shown = |path: &PathBuf| {
                    self.paths.contains(path) && plugins.iter().any(|folder| path.starts_with(folder))
                };
                let path = own.iter().map(|folder| folder.join(name)).find(is_shown).unwrap_or(shared);
                let folders =
                    || own.iter().chain(plugins).map(PathBuf::as_path).chain(FOLDERS.map(Path::new));
                if self.at(&path).exists() {
                    // An unpacked package may have dangling links to libraries of other packages.
                    if let Ok(Some(given)) = find(&trees[..1], folders(), name) {
                        self.note_if_different(&path, &given)?;
                    }
                } else if let Some(from) = find(trees, folders(), name)? {
                    let library = read_elf(&from)?.ok_or_else(|| refused(&from, "it is not a library"))?;
                    self.copy(&path, &from, 0o644)?;
                    added.push(path.clone());
                    open.push((path.clone(), library));
                } else {
                    missing.insert(name.clone());
                    continue;
                }
                self.check_versions((&user, &elf), (name, &path))?;
            }
        }
        if missing.is_empty() {
            return Ok(added);
        }
        let (names, folder) = (Vec::from_iter(missing).join(", "), trees[0].0.display());
        let next =
            format!("unpack their packages into {folder}, or name a root that has them with --libraries");
        Err(refused(&program, format!("it needs the missing libraries {names}; {next}")))
    }

    fn note_if_different(&mut self, path: &Path, given: &Path) -> Result<(), ShipError> {
        let kept = self.at(path);
        let is_new = self.taken.insert(given.into());
        if is_new && sha256(given).map_err(unreadable(given))? != sha256(&kept).map_err(unreadable(&kept))? {
            self.notes.push(format!(
                "the image's {} is used in place of {}",
                path.display(),
                given.display()
            ));
        }
        Ok(())
    }

    /// The loader refuses to start a program that was linked against a newer library.
    fn check_versions(
        &self,
        (user, elf): (&Path, &Elf),
        (name, path): (&str, &Path),
    ) -> Result<(), ShipError> {
        let mut wanted = elf.versions_needed.iter().filter(|(library, _)| library == name).peekable();
        if wanted.peek().is_none() {
            return Ok(());
        }
        let defined = read_elf(&self.at(path))?.map(|library| library.versions).unwrap_or_default();
        match wanted.find(|(_, version)| !defined.is_empty() && !defined.contains(version)) {
            Some((_, version)) => Err(refused(
                user,
                format!(
                    "it needs {version}, which the image's {name} lacks; use a build for Debian 12, or a static one \
                     (`sudo mmdebstrap --variant=extract --include=PACKAGE bookworm ROOT` unpacks one for --libraries)"
                ),
            )),
            None => Ok(()),
        }
    }
}

fn find<'a>(
    trees: &[Tree<'_>],
    folders: impl Iterator<Item = &'a Path>,
    name: &str,
) -> Result<Option<PathBuf>, ShipError> {
    let paths: Vec<PathBuf> = folders.map(|folder| folder.join(name)).collect();
    let mut found = trees.iter().flat_map(|tree| paths.iter().map(move |path| tree.file(path)));
    found.find_map(Result::transpose).transpose()
}
