//! Records which prepare steps have begun and not succeeded, so that a partial result never counts as done.
//!
//! The record is an extended attribute of the service's first writable folder. The service cannot see it, the
//! folder stays empty for programs that insist on that, and a restored or deleted folder takes it along.
//! A folder without a record has no unfinished step, as on a node of an earlier release.

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use sha2::{Digest, Sha256};

use crate::{datadir, sys};

const ATTRIBUTE: &CStr = c"trusted.orama.steps";
/// A step may still write for this long after its time limit, while it is being killed.
const KILL_MARGIN: Duration = Duration::from_secs(10);

/// Identifies this process, which on a node means this boot.
static THIS_RUN: LazyLock<u64> = LazyLock::new(|| unix_time().as_nanos() as u64);

/// The unfinished steps of one service. A step is named by its `unless_exists` path. Every method blocks, and
/// no process of the service may be running.
#[derive(Clone, Debug)]
pub struct StepRecord {
    folders: Vec<PathBuf>,
    run: u64,
}

/// The attribute's content: these fields as decimal numbers, separated by spaces.
struct Unfinished {
    run: u64,
    /// The Unix time after which no step has written anything.
    deadline: u64,
    /// The hash of the list of folders if all were empty when the step began, or else 0. Such folders hold
    /// nothing but its partial result. Another release's profile may list other folders.
    empty_folders: u64,
    steps: BTreeSet<u64>,
}

impl StepRecord {
    /// Takes the service's writable folders.
    pub fn of(folders: Vec<PathBuf>) -> Self {
        Self { folders, run: *THIS_RUN }
    }

    /// Returns the record as the process of the next boot would use it.
    #[must_use]
    pub fn after_reboot(self) -> Self {
        Self { run: self.run.wrapping_add(1), ..self }
    }

    /// Removes the partial result of a step that began in empty folders, since programs refuse to initialise a
    /// folder twice. Folders that had data are left alone. The caller then creates the folders that are missing.
    pub fn recover(&self) -> io::Result<()> {
        let Some(record) = self.read()? else { return Ok(()) };
        let is_of_this_run = record.run == self.run;
        // After a rollback, a release that does not know the record may have run the service on this data.
        let mut folders = Vec::from_iter(self.folders.iter().filter(|folder| folder.exists()));
        for folder in &folders {
            if !is_of_this_run && has_changed_after(folder, record.deadline)? {
                return self.forget();
            }
        }
        if record.empty_folders != self.hash_of_folders() {
            return Ok(());
        }
        // The folder with the record goes last.
        folders.sort_by_cached_key(|folder| has_record(folder));
        for folder in folders {
            // An empty folder is not worth a copy.
            if fs::remove_dir(folder).is_ok() {
                continue;
            }
            let aside = folder.with_added_extension(format!("unfinished-{}", unix_time().as_nanos()));
            fs::rename(folder, &aside)?;
            // Only within one run is it certain that nothing else has written there.
            if is_of_this_run {
                crate::archive::remove(&aside)?;
            }
        }
        Ok(())
    }

    pub fn is_unfinished(&self, step: &Path) -> io::Result<bool> {
        Ok(self.read()?.is_some_and(|record| record.steps.contains(&hash(step))))
    }

    /// Durably notes that a step begins and ends within `limit`. A step without a path runs at every start
    /// anyway, so it only extends the deadline of an existing record.
    pub fn begin(&self, step: Option<&Path>, limit: Duration) -> io::Result<()> {
        let mut steps = self.read()?.map(|record| record.steps).unwrap_or_default();
        let mut were_empty = steps.is_empty();
        steps.extend(step.map(hash));
        if steps.is_empty() {
            return Ok(());
        }
        for folder in &self.folders {
            were_empty &= fs::read_dir(folder)?.next().is_none();
        }
        let deadline = (unix_time() + limit + KILL_MARGIN).as_secs();
        let empty_folders = if were_empty { self.hash_of_folders() } else { 0 };
        self.write_durably(&Unfinished { run: self.run, deadline, empty_folders, steps })
    }

    /// Notes that the step has ended before its time limit, so that later writes are known not to be its own.
    pub fn end(&self, at: SystemTime) -> io::Result<()> {
        let Some(record) = self.read()? else { return Ok(()) };
        let ended = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.write(&Unfinished { deadline: (ended + KILL_MARGIN).as_secs(), ..record })
    }

    /// Syncs all that a successful step has written, and only then counts it as done.
    pub fn finish(&self, step: &Path) -> io::Result<()> {
        for folder in &self.folders {
            nix::unistd::syncfs(datadir::open(folder, false)?)?;
        }
        let Some(mut record) = self.read()? else { return Ok(()) };
        record.steps.remove(&hash(step));
        if record.steps.is_empty() { self.forget() } else { self.write_durably(&record) }
    }

    /// Drops the record. Once the service has started, the data is the service's, whatever made it.
    pub fn forget(&self) -> io::Result<()> {
        if self.read()?.is_some() {
            self.on_folder(|folder| {
                sys::set_attribute(folder.as_fd(), ATTRIBUTE, None).and(folder.sync_all())
            })?;
        }
        Ok(())
    }

    fn hash_of_folders(&self) -> u64 {
        self.folders.iter().map(|folder| hash(folder)).fold(0, u64::wrapping_add)
    }

    fn read(&self) -> io::Result<Option<Unfinished>> {
        let Some(bytes) = self.on_folder(|folder| sys::attribute(folder.as_fd(), ATTRIBUTE))? else {
            return Ok(None);
        };
        let numbers: Result<Vec<u64>, _> =
            String::from_utf8_lossy(&bytes).split(' ').map(str::parse).collect();
        let Ok(&[run, deadline, empty_folders, ref steps @ ..]) = numbers.as_deref() else {
            return Err(io::Error::other("its record of prepare steps is damaged"));
        };
        Ok(Some(Unfinished { run, deadline, empty_folders, steps: steps.iter().copied().collect() }))
    }

    fn write(&self, record: &Unfinished) -> io::Result<()> {
        let head = [record.run, record.deadline, record.empty_folders];
        let text = Vec::from_iter(head.iter().chain(&record.steps).map(u64::to_string)).join(" ");
        self.on_folder(|folder| sys::set_attribute(folder.as_fd(), ATTRIBUTE, Some(text.as_bytes())))
            .map(drop)
    }

    fn write_durably(&self, record: &Unfinished) -> io::Result<()> {
        self.write(record)?;
        self.on_folder(File::sync_all).map(drop)
    }

    /// Returns `None` if the folder or the attribute is missing, or if a host cannot have such attributes.
    fn on_folder<T>(&self, call: impl FnOnce(&File) -> io::Result<T>) -> io::Result<Option<T>> {
        // Another release may have listed the folders in another order.
        let holder = self.folders.iter().find(|folder| has_record(folder));
        let Some(holder) = holder.or(self.folders.first()) else { return Ok(None) };
        match datadir::open(holder, false).and_then(|folder| call(&folder.into())) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error)
                if matches!(error.raw_os_error(), Some(libc::ENODATA | libc::ENOTSUP | libc::EPERM)) =>
            {
                Ok(None)
            }
            done => done.map(Some),
        }
    }
}

fn has_record(folder: &Path) -> bool {
    datadir::open(folder, false).is_ok_and(|folder| sys::attribute(folder.as_fd(), ATTRIBUTE).is_ok())
}

fn hash(path: &Path) -> u64 {
    Sha256::digest(path.as_os_str().as_bytes())[..8]
        .iter()
        .fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Whether anything inside the folder was changed after that Unix time. No link is followed. It compares ctime,
/// because a step can give its files any mtime, as when it unpacks an archive.
fn has_changed_after(folder: &Path, unix_seconds: u64) -> io::Result<bool> {
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.ctime() > unix_seconds.cast_signed() {
                return Ok(true);
            }
            folders.extend(metadata.is_dir().then(|| entry.path()));
        }
    }
    Ok(false)
}
