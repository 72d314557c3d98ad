//! Copies a service's own root into the image, with its links and without what the profile hides.
//! Nothing outside that service's sandbox reads it, so it may hold a shell or an interpreter.

use std::collections::BTreeSet;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use orama_config::root::below;
use orama_policy::{OwnRoot, Policy, ROOTS};
use orama_release::make::SLOT_BYTES;

use super::tree::{self, ENTRIES_LIMIT, Tree};
use super::{ShipError, Shipment, read_elf, refused, set_mode, unreadable, unwritable};

/// How many of the largest files an error about the size names.
const NAMED: usize = 3;

/// A file, folder or link, by its absolute path in the root.
type Entry = (PathBuf, fs::Metadata);

impl Shipment {
    /// Returns the path of the service's binary in the image.
    pub(super) fn put_own_root(
        &mut self,
        policy: &Policy,
        root: &OwnRoot,
        tree: Tree<'_>,
    ) -> Result<PathBuf, ShipError> {
        let name = &policy.name;
        let Some(relative) = root.source.folder() else {
            return Err(refused(tree.0, format!("the [root] of {name} is an image; use `orama deploy`")));
        };
        let folder = tree.0.join(relative);
        if !folder.is_dir() {
            return Err(refused(
                &folder,
                format!("it is the [root] of {name}, but no folder; unpack the root there"),
            ));
        }
        let above_hidden =
            root.hidden.iter().flat_map(|path| path.ancestors().skip(1)).map(|path| below(&folder, path));
        let above_root =
            relative.ancestors().filter(|path| path.parent().is_some()).map(|path| tree.0.join(path));
        if let Some(link) = above_root.chain(above_hidden).find(|path| path.is_symlink()) {
            let why = "it is a link, but the root and the folders above omitted or writable paths must be real ones";
            return Err(refused(&link, format!("{why}; name its target in the profile")));
        }
        let entries = list(&folder, root)?;
        let bytes = self.count(&folder, &entries)?;
        let top = Path::new(ROOTS).join(name);
        for (path, found) in &entries {
            let (from, path) = (below(&folder, path), below(&top, path));
            let to = self.place(&path)?;
            let mode = if found.permissions().mode() & 0o111 == 0 { 0o644 } else { 0o755 };
            let copied = if found.is_symlink() {
                fs::read_link(&from).and_then(|target| symlink(target, &to))
            } else if found.is_dir() {
                fs::create_dir(&to).and_then(|()| set_mode(&to, 0o755))
            } else {
                fs::File::open(&from).map_err(unreadable(&from))?;
                fs::copy(&from, &to).and_then(|_| set_mode(&to, mode)).and_then(|()| keep_time(found, &to))
            };
            copied.map_err(unwritable(&to))?;
            self.paths.insert(path);
        }
        let packages = Tree(&folder).installed_packages();
        let unlisted = if packages.is_empty() { "; the SBOM names only its binary" } else { "" };
        self.notes.push(format!("the root of {name} takes {} MiB{unlisted}", bytes.div_ceil(1 << 20)));
        self.components.extend(packages);
        let binary = check_programs(policy, root, Tree(&self.at(&top)), &entries)?;
        Ok(Path::new("/").join(binary.strip_prefix(&self.root).unwrap_or(&binary)))
    }

    /// Adds the root's size to that of the shipment, before anything is copied.
    fn count(&mut self, folder: &Path, entries: &[Entry]) -> Result<u64, ShipError> {
        // SquashFS stores a file with several names once.
        let mut seen = BTreeSet::new();
        let files =
            entries.iter().filter(|(_, found)| found.is_file() && seen.insert((found.dev(), found.ino())));
        let mut sizes = Vec::from_iter(files.map(|(path, found)| (found.len(), path)));
        let bytes = sizes.iter().map(|(bytes, _)| *bytes).fold(0, u64::saturating_add);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= SLOT_BYTES {
            return Ok(bytes);
        }
        sizes.sort();
        let largest =
            sizes.iter().rev().take(NAMED).map(|(bytes, path)| format!("{path:?} ({} MiB)", bytes >> 20));
        let why = format!(
            "with its {} MiB the services exceed a slot's {} MiB; list what is not needed in `omit`. The largest \
             files are {}",
            bytes >> 20,
            SLOT_BYTES >> 20,
            Vec::from_iter(largest).join(", ")
        );
        Err(refused(folder, why))
    }
}

/// Web servers derive their validators from a file's time, so browsers would otherwise keep an old page.
/// `SOURCE_DATE_EPOCH` is the latest time, as reproducible builds have it.
fn keep_time(found: &fs::Metadata, copy: &Path) -> io::Result<()> {
    let latest = std::env::var("SOURCE_DATE_EPOCH").ok().and_then(|text| text.trim().parse().ok());
    let seconds = found.mtime().clamp(0, latest.unwrap_or(u32::MAX).into());
    fs::File::open(copy)?.set_modified(UNIX_EPOCH + Duration::from_secs(seconds.unsigned_abs()))
}

/// Lists what the service sees, each folder before its content. It follows no link.
fn list(folder: &Path, root: &OwnRoot) -> Result<Vec<Entry>, ShipError> {
    let (mut listed, mut unfit, mut open) = (Vec::new(), Vec::new(), tree::entries(folder)?);
    while let Some(from) = open.pop() {
        let path = Path::new("/").join(from.strip_prefix(folder).unwrap_or(&from));
        // Volumes and temporary folders begin with what the root has there.
        let mut seeded = root.volumes.iter().chain(&root.temporary);
        if root.hides(&path) && !seeded.any(|mount| path.starts_with(mount) || mount.starts_with(&path)) {
            continue;
        }
        let found = from.symlink_metadata().map_err(unreadable(&from))?;
        if found.is_dir() {
            open.extend(tree::entries(&from)?);
        } else if !found.is_symlink() {
            unfit.extend(tree::unprivileged_file(&from).err().map(|error| (path.clone(), error)));
        } else if leads_out(&path, &fs::read_link(&from).map_err(unreadable(&from))?) {
            return Err(refused(&from, "this link leads out of the root; put the file itself there"));
        }
        listed.push((path, found));
        if listed.len() > ENTRIES_LIMIT {
            return Err(refused(folder, format!("it has more than {ENTRIES_LIMIT} files")));
        }
    }
    let (paths, mut errors): (Vec<_>, Vec<_>) = unfit.into_iter().unzip();
    match errors.pop() {
        Some(ShipError::Refused { path, why }) => {
            Err(refused(&path, format!("{why}, or add to `omit`: {paths:?}")))
        }
        error => error.map_or(Ok(listed), Err),
    }
}

/// Whether a link climbs above the root. An absolute target begins at that root, as in the sandbox.
fn leads_out(link: &Path, target: &Path) -> bool {
    let mut at = link.with_file_name("");
    target.components().any(|part| {
        if part == Component::ParentDir {
            return !at.pop();
        }
        at.push(part);
        false
    })
}

/// Checks the copy, so that an omitted program or loader is noticed. Returns the binary's path on this machine.
fn check_programs(
    policy: &Policy,
    root: &OwnRoot,
    copy: Tree<'_>,
    entries: &[Entry],
) -> Result<PathBuf, ShipError> {
    let find = |path: &Path| {
        let why =
            format!("{} needs it, but its root lacks it, or it is a link to a missing file", policy.name);
        copy.find(path).ok().flatten().ok_or_else(|| refused(path, why))
    };
    root.programs.iter().try_for_each(|path| find(path).map(drop))?;
    for path in policy.started_programs() {
        let file = find(path)?;
        let is_executable = file.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 1 != 0);
        let elf = if is_executable { read_elf(&file)? } else { None };
        if is_executable && elf.is_none() && root.executes_all {
            continue;
        }
        let why = "it is not an executable ELF program; for a script, name its interpreter and pass it as an argument";
        let elf = elf.ok_or_else(|| refused(path, why))?;
        elf.interpreter.iter().try_for_each(|loader| find(Path::new(loader)).map(drop))?;
        let is_there =
            |name: &str| entries.iter().any(|(path, _)| path.file_name() == Path::new(name).file_name());
        // musl's loader is also its C library.
        if let Some(library) = elf.needed.iter().find(|name| *name != "libc.so" && !is_there(name)) {
            return Err(refused(path, format!("it needs {library}, which the root lacks or omits")));
        }
    }
    find(&policy.binary)
}
