//! Copies of a service's data that lie beside its writable folders, as `FOLDER.aside-N` or `FOLDER.unfinished-N`.
//! One rename decides which data the service has, so a power cut leaves it the old or the new, and loses neither.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use crate::{archive, datadir};

/// A copy is renamed to this kind before it is deleted, so that a part of one is never restored.
const DELETED: &str = "deleted-";
const KINDS: [&str; 3] = ["aside-", "unfinished-", DELETED];

/// Every method blocks. While folders are moved, no process of the service may be running.
#[derive(Clone, Debug)]
pub struct DataCopies {
    folders: Vec<PathBuf>,
}

impl DataCopies {
    /// Takes the service's writable folders.
    pub fn of(folders: Vec<PathBuf>) -> Self {
        Self { folders }
    }

    pub fn list(&self) -> io::Result<BTreeSet<String>> {
        let mut copies = BTreeSet::new();
        for folder in self.folders.iter().filter(|folder| folder.with_file_name("").exists()) {
            for entry in fs::read_dir(folder.with_file_name(""))? {
                let path = entry?.path();
                let copy = path.extension().unwrap_or_default().to_string_lossy();
                if path.with_extension("") == *folder && KINDS.iter().any(|kind| copy.starts_with(kind)) {
                    copies.insert(copy.into_owned());
                }
            }
        }
        Ok(copies)
    }

    /// Fails unless this copy exists. Only a name that has passed here becomes part of a path.
    fn find(&self, copy: &str) -> io::Result<()> {
        let copies = self.list()?;
        let missing =
            || io::Error::new(ErrorKind::NotFound, format!("it has no copy {copy:?}, only {copies:?}"));
        if copies.contains(copy) { Ok(()) } else { Err(missing()) }
    }

    /// Checks all that [`Self::switch`] needs, and returns the folder. The service may still be running.
    pub fn check_switch(&self, to: Option<&str>) -> io::Result<&Path> {
        let [folder] = &self.folders[..] else {
            return Err(io::Error::other("it has several writable paths, which cannot be moved in one step"));
        };
        to.map_or(Ok(()), |copy| self.find(copy))?;
        match to.filter(|copy| !copy.starts_with(KINDS[0])) {
            Some(copy) => Err(io::Error::other(format!("{copy} is incomplete, and can only be deleted"))),
            None if to.is_none() && !folder.exists() => Err(io::Error::other("it has no data on this node")),
            None => Ok(folder),
        }
    }

    /// Makes the current data the copy `new`, and gives the service the copy `to` or an empty folder.
    pub fn switch(&self, to: Option<&str>, new: &str) -> io::Result<()> {
        let folder = self.check_switch(to)?;
        let aside = folder.with_added_extension(new);
        match to {
            // A full disk or a power cut has kept the empty folder from being made.
            Some(copy) if !folder.exists() => {
                rename(&folder.with_added_extension(copy), folder, RenameFlags::RENAME_NOREPLACE)
            }
            Some(copy) => {
                rename(&folder.with_added_extension(copy), &aside, RenameFlags::RENAME_NOREPLACE)?;
                rename(folder, &aside, RenameFlags::RENAME_EXCHANGE)
            }
            // The command is being repeated after a power cut.
            None if aside.exists() => Ok(()),
            None => {
                let owner = folder.metadata()?;
                rename(folder, &aside, RenameFlags::RENAME_NOREPLACE)?;
                // A backup needs the folder even while the service is stopped. If the disk is full, its start tries again.
                let _ = datadir::ensure(folder, owner.uid(), owner.gid());
                Ok(())
            }
        }
    }

    pub fn delete(&self, copy: &str) -> io::Result<()> {
        self.find(copy)?;
        for folder in self.folders.iter().filter(|folder| folder.with_added_extension(copy).exists()) {
            let from = folder.with_added_extension(copy);
            let to = folder.with_added_extension(copy.replacen(KINDS[0], DELETED, 1));
            rename(&from, &to, RenameFlags::empty())?;
            archive::remove(&to)?;
        }
        Ok(())
    }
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
                copies.delete(wrong).is_err() && copies.switch(Some(wrong), "aside-2").is_err(),
                "{wrong}"
            );
        }
        assert!(copies.switch(Some("unfinished-5"), "aside-3").is_err());
        assert_eq!(["app.d", "app.d.aside-2"].map(read), ["first", "second"]);

        std::os::unix::fs::symlink(at("other"), at("app.d.aside-2/link")).unwrap();
        assert_eq!(Vec::from_iter(copies.list().unwrap()), ["aside-2", "unfinished-5"]);
        copies.list().unwrap().iter().for_each(|copy| copies.delete(copy).unwrap());
        assert!(copies.list().unwrap().is_empty() && ["other", "app.d"].map(read) == ["first", "first"]);
    }
}
