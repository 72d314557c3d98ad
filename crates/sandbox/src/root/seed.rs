//! Gives a volume or a temporary folder what the service's root has at its place, as Podman does. The copies belong to the
//! service. They are made where it cannot reach them yet, so it can put no link in their way. No quota or memory limit
//! bounds the agent, and no other service starts meanwhile, so the copies are small.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, renameat};

use super::own::locate_in_root;
use super::relative;
use crate::datadir;

/// The folder of the service's data that has its volumes, each at its own path.
const VOLUMES: &str = "volumes";
/// The limit for all volumes of a service together, and that for all its temporary folders.
const VOLUME_BYTES_MAX: u64 = 256 << 20;
const TEMPORARY_BYTES_MAX: u64 = 16 << 20;
/// Each entry counts as this much more than its size.
const ENTRY_BYTES: u64 = 4096;

/// Copies folders of one root, up to a limit.
pub(crate) struct Seeder<'a> {
    root: &'a Path,
    owner: (u32, u32),
    limit_bytes: u64,
    used_bytes: u64,
}

pub(crate) fn volume_path(data: &Path, volume: &Path) -> PathBuf {
    data.join(VOLUMES).join(relative(volume))
}

/// Makes the missing volumes in the folder `data`. They get content only if that folder is empty, or a service could
/// outgrow its quota by moving them away. After a power cut, that content is whole or missing.
pub(crate) fn make_volumes(
    root: &Path,
    volumes: &[PathBuf],
    data: &Path,
    (uid, gid): (u32, u32),
) -> io::Result<()> {
    if !volumes.is_empty() && fs::read_dir(data)?.next().is_none() {
        let staging =
            data.with_file_name(format!(".{}.volumes", data.file_name().unwrap_or_default().display()));
        let discard = || match fs::remove_dir_all(&staging) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        let seeder = Seeder { root, owner: (uid, gid), limit_bytes: VOLUME_BYTES_MAX, used_bytes: 0 };
        discard()?;
        seeder.stage_volumes(volumes, &staging, data).and(discard())?;
    }
    volumes.iter().try_for_each(|volume| datadir::open_inside(&volume_path(data, volume), uid, gid).map(drop))
}

impl<'a> Seeder<'a> {
    pub fn of_temporary_folders(root: &'a Path, owner: (u32, u32)) -> Self {
        Self { root, owner, limit_bytes: TEMPORARY_BYTES_MAX, used_bytes: 0 }
    }

    fn stage_volumes(mut self, volumes: &[PathBuf], staging: &Path, data: &Path) -> io::Result<()> {
        for volume in volumes {
            let to = volume_path(staging, volume);
            DirBuilder::new().recursive(true).mode(0o700).create(&to)?;
            self.fill(volume, &to)?;
            fs::set_permissions(&to, Permissions::from_mode(0o755))?;
            let mut folders = to.ancestors().take_while(|folder| *folder != staging);
            folders.try_for_each(|folder| lchown(folder, Some(self.owner.0), Some(self.owner.1)))?;
        }
        nix::unistd::syncfs(File::open(staging)?)?;
        let data = datadir::open(data, false)?;
        renameat(AT_FDCWD, &staging.join(VOLUMES), &data, VOLUMES)?;
        File::from(data).sync_all()
    }

    /// Copies the content of the root's folder at `path`, if there is one, into the empty folder `to`.
    pub fn fill(&mut self, path: &Path, to: &Path) -> io::Result<()> {
        match locate_in_root(self.root, path) {
            Ok(from) if from.is_dir() => self.copy_content(&from, to),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn copy_content(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let (from, to, status) = (entry.path(), to.join(entry.file_name()), entry.metadata()?);
            self.used_bytes += ENTRY_BYTES + if status.is_file() { status.len() } else { 0 };
            if self.used_bytes > self.limit_bytes {
                let limit = self.limit_bytes >> 20;
                return Err(io::Error::other(format!(
                    "the root has over {limit} MiB to copy there; make it smaller"
                )));
            }
            if status.is_symlink() {
                symlink(fs::read_link(from)?, &to)?;
            } else if status.is_dir() || status.is_file() {
                match status.is_dir() {
                    true => fs::create_dir(&to).and_then(|()| self.copy_content(&from, &to))?,
                    false => _ = io::copy(&mut File::open(from)?, &mut File::create_new(&to)?)?,
                }
                fs::set_permissions(&to, Permissions::from_mode(status.mode() & 0o755 | 0o200))?;
                File::open(&to)?.set_modified(status.modified()?)?;
            } else {
                continue;
            }
            lchown(to, Some(self.owner.0), Some(self.owner.1))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_get_content_once_and_within_a_limit() {
        let folder = tempfile::tempdir().unwrap();
        let top = folder.path().canonicalize().unwrap();
        let (root, data, volumes) = (top.join("root"), top.join("data"), ["/var/a", "/b"].map(PathBuf::from));
        let owner = top.metadata().map(|it| (it.uid(), it.gid())).unwrap();
        fs::create_dir_all(root.join("var/a")).and_then(|()| fs::create_dir(&data)).unwrap();
        let file = File::create(root.join("var/a/seed")).unwrap();
        file.set_len(VOLUME_BYTES_MAX).unwrap();
        assert!(
            make_volumes(&root, &volumes, &data, owner).unwrap_err().to_string().contains("over 256 MiB")
        );
        assert_eq!([&top, &data].map(|it| fs::read_dir(it).unwrap().count()), [2, 0]);

        file.set_len(1).unwrap();
        make_volumes(&root, &volumes, &data, owner).unwrap();
        assert!(data.join("volumes/var/a/seed").is_file() && data.join("volumes/b").is_dir());
        fs::rename(data.join("volumes"), data.join("away")).unwrap();
        make_volumes(&root, &volumes, &data, owner).unwrap();
        assert_eq!(fs::read_dir(data.join("volumes/var/a")).unwrap().count(), 0);

        fs::remove_dir_all(data.join("volumes/var"))
            .and_then(|()| symlink(&root, data.join("volumes/var")))
            .unwrap();
        assert!(make_volumes(&root, &volumes, &data, owner).is_err() && !root.join("a").exists());
    }
}
