//! Copies of a service's data that lie beside its writable folders, as `FOLDER.aside-N` or `FOLDER.unfinished-N`.
//! One rename decides which data the service has, so a power cut leaves it the old or the new, and loses neither.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use crate::archive::{self, GoOn};
use crate::{StepRecord, datadir};

/// A copy is renamed to this kind before it is deleted, so that a part of one is never restored.
const DELETED: &str = "deleted-";
const UNFINISHED: &str = "unfinished-";
const KINDS: [&str; 3] = ["aside-", UNFINISHED, DELETED];
/// While a copy is restored it is named `restoring+INODE+COPY+NEW`. If it still has that inode, it is `COPY`.
/// Otherwise it has been exchanged with the service's data, and is `NEW`.
const RESTORING: &str = "restoring";

/// Every method blocks, and only one may run at a time. While folders are moved, no process of the service may be
/// running.
#[derive(Clone, Debug)]
pub struct DataCopies {
    folders: Vec<PathBuf>,
}

impl DataCopies {
    /// Takes the service's writable folders.
    pub fn of(folders: Vec<PathBuf>) -> Self {
        Self { folders }
    }

    /// Returns the names of the copies. One whose restore was interrupted first gets the name of what it holds.
    pub fn list(&self) -> io::Result<BTreeSet<String>> {
        let mut copies = BTreeSet::new();
        for folder in self.folders.iter().filter(|folder| folder.with_file_name("").exists()) {
            for entry in fs::read_dir(folder.with_file_name(""))? {
                let path = entry?.path();
                if path.with_extension("") == *folder {
                    let copy = settle(&path)?;
                    copies.extend(KINDS.iter().any(|kind| copy.starts_with(kind)).then_some(copy));
                }
            }
        }
        Ok(copies)
    }

    /// Fails unless this copy exists. Only a name that has passed here becomes part of a path.
    fn find(&self, copy: &str) -> io::Result<()> {
        let copies = self.list()?;
        if copies.contains(copy) {
            return Ok(());
        }
        let others = match Vec::from_iter(copies).join(", ") {
            names if names.is_empty() => "nor any other".to_owned(),
            names => format!("only {names}"),
        };
        Err(io::Error::new(ErrorKind::NotFound, format!("it has no copy {copy:?}, {others}")))
    }

    /// Checks all that [`Self::switch`] needs. Returns the folder, or `None` if the command was carried out before
    /// a power cut. The service may still be running.
    pub fn check_switch(&self, to: Option<&str>, new: &str) -> io::Result<Option<&Path>> {
        let [folder] = &self.folders[..] else {
            return Err(io::Error::other("it has several writable paths, which cannot be moved in one step"));
        };
        if self.list()?.contains(new) {
            return Ok(None);
        }
        to.map_or(Ok(()), |copy| self.find(copy))?;
        match to.filter(|copy| copy.starts_with(DELETED)) {
            Some(copy) => Err(io::Error::other(format!("{copy} is incomplete, and can only be deleted"))),
            None if to.is_none() && !folder.exists() => Err(io::Error::other("it has no data on this node")),
            None => Ok(Some(folder)),
        }
    }

    /// Makes the current data the copy `new`, and gives the service the copy `to` or an empty folder.
    pub fn switch(&self, to: Option<&str>, new: &str) -> io::Result<()> {
        let Some(folder) = self.check_switch(to, new)? else { return Ok(()) };
        let Some(copy) = to else {
            let owner = folder.metadata()?;
            rename(folder, &folder.with_added_extension(new), RenameFlags::RENAME_NOREPLACE)?;
            // A backup needs the folder even while the service is stopped. If the disk is full, its start tries again.
            let _ = datadir::ensure(folder, owner.uid(), owner.gid());
            return Ok(());
        };
        let wanted = folder.with_added_extension(copy);
        if copy.starts_with(UNFINISHED) {
            // With its record, the next start would set this copy aside again.
            StepRecord::of(vec![wanted.clone()]).forget()?;
        }
        // A full disk or a power cut may have kept the empty folder from being made.
        if !folder.exists() {
            return rename(&wanted, folder, RenameFlags::RENAME_NOREPLACE);
        }
        let inode = wanted.metadata()?.ino();
        let restoring = folder.with_added_extension(format!("{RESTORING}+{inode}+{copy}+{new}"));
        rename(&wanted, &restoring, RenameFlags::RENAME_NOREPLACE)?;
        rename(folder, &restoring, RenameFlags::RENAME_EXCHANGE)?;
        settle(&restoring).map(drop)
    }

    /// If `go_on` fails, what is left of the copy is named `deleted-…`.
    pub fn delete(&self, copy: &str, go_on: GoOn<'_>) -> io::Result<()> {
        self.find(copy)?;
        let (_kind, number) = copy.split_once('-').unwrap_or_default();
        for folder in self.folders.iter().filter(|folder| folder.with_added_extension(copy).exists()) {
            let to = folder.with_added_extension(format!("{DELETED}{number}"));
            rename(&folder.with_added_extension(copy), &to, RenameFlags::empty())?;
            archive::remove_while(&to, go_on)?;
        }
        Ok(())
    }
}

/// Returns the name of the copy at this path, after renaming it if it is being restored.
fn settle(path: &Path) -> io::Result<String> {
    let name = path.extension().unwrap_or_default().to_string_lossy();
    let [RESTORING, inode, copy, new] = Vec::from_iter(name.split('+'))[..] else {
        return Ok(name.into_owned());
    };
    let settled = if path.metadata()?.ino().to_string() == inode { copy } else { new };
    rename(path, &path.with_extension(settled), RenameFlags::RENAME_NOREPLACE)?;
    Ok(settled.to_owned())
}

fn rename(from: &Path, to: &Path, flags: RenameFlags) -> io::Result<()> {
    renameat2(AT_FDCWD, from, AT_FDCWD, to, flags)?;
    File::open(to.with_file_name(""))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_set_aside_and_restored_and_a_repeated_command_loses_nothing() {
        let volume = tempfile::tempdir().unwrap();
        let at = |name: &str| volume.path().join(name);
        let write = |name: &str, text: &str| fs::write(at(name).join("file"), text).unwrap();
        let read = |name: &str| fs::read_to_string(at(name).join("file")).unwrap_or_default();
        let copies = DataCopies::of(vec![at("app.d")]);
        assert!(copies.switch(None, "aside-1").is_err());
        for name in ["app.d", "other", "other.aside-9", "app.d.unfinished-5"] {
            fs::create_dir(at(name)).unwrap();
            write(name, "first");
        }
        assert!(DataCopies::of(vec![at("app.d"), at("other")]).switch(None, "aside-1").is_err());
        copies.switch(None, "aside-1").unwrap();
        assert_eq!(read("app.d"), "");
        write("app.d", "second");
        copies.switch(None, "aside-1").unwrap();
        assert_eq!(["app.d", "app.d.aside-1"].map(read), ["second", "first"]);

        copies.switch(Some("aside-1"), "aside-2").unwrap();
        for wrong in ["aside-1", "aside-9", "", "aside-2/../other"] {
            assert!(
                copies.delete(wrong, &|| Ok(())).is_err() && copies.switch(Some(wrong), "aside-3").is_err(),
                "{wrong}"
            );
        }
        assert_eq!(["app.d", "app.d.aside-2"].map(read), ["first", "second"]);

        std::os::unix::fs::symlink(at("other"), at("app.d.aside-2/link")).unwrap();
        assert_eq!(Vec::from_iter(copies.list().unwrap()), ["aside-2", "unfinished-5"]);
        copies.list().unwrap().iter().for_each(|copy| copies.delete(copy, &|| Ok(())).unwrap());
        assert!(copies.list().unwrap().is_empty() && ["other", "app.d"].map(read) == ["first", "first"]);
    }

    /// Makes a volume whose folders each hold a file with their own name.
    fn volume_with(folders: &[&str]) -> (tempfile::TempDir, DataCopies) {
        let volume = tempfile::tempdir().unwrap();
        for name in folders {
            fs::create_dir(volume.path().join(name)).unwrap();
            fs::write(volume.path().join(name).join("file"), name).unwrap();
        }
        let copies = DataCopies::of(vec![volume.path().join("app")]);
        (volume, copies)
    }

    #[test]
    fn after_any_step_of_a_restore_each_name_says_what_the_copy_holds_and_a_repetition_finishes() {
        for (renames, listed) in [(0, "aside-1"), (1, "aside-1"), (2, "aside-3"), (3, "aside-3")] {
            let (volume, copies) = volume_with(&["app", "app.aside-1"]);
            let at = |name: &str| volume.path().join(name);
            let inode = at("app.aside-1").metadata().unwrap().ino();
            let restoring = at(&format!("app.restoring+{inode}+aside-1+aside-3"));
            let steps = [
                (at("app.aside-1"), restoring.clone(), RenameFlags::empty()),
                (at("app"), restoring.clone(), RenameFlags::RENAME_EXCHANGE),
                (restoring, at("app.aside-3"), RenameFlags::empty()),
            ];
            steps[..renames].iter().for_each(|(from, to, flags)| rename(from, to, *flags).unwrap());
            assert_eq!(Vec::from_iter(copies.list().unwrap()), [listed]);
            copies.switch(Some("aside-1"), "aside-3").unwrap();
            let held = ["app", "app.aside-3"].map(|name| fs::read_to_string(at(name).join("file")).unwrap());
            assert_eq!(held, ["app.aside-1", "app"], "after {renames} renames");
        }
    }

    #[test]
    fn a_deletion_that_was_cancelled_can_only_be_finished() {
        let (_volume, copies) = volume_with(&["app", "app.unfinished-5"]);
        assert!(copies.delete("unfinished-5", &|| Err(io::Error::other("the node is rebooting"))).is_err());
        assert!(copies.switch(Some("deleted-5"), "aside-6").unwrap_err().to_string().contains("incomplete"));
        copies.delete("deleted-5", &|| Ok(())).unwrap();
        assert!(copies.list().unwrap().is_empty());
    }
}
