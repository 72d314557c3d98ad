//! Returns to the release in the other slot, or removes its boot entry permanently. Only names on the ESP change.
//!
//! A rollback first gives the target three tries, then takes all tries from the running release. Erasing the running
//! release's old name is the one write that changes what boots. If the target uses up its tries, no entry has any, and
//! systemd-boot picks the newest again: a target that cannot boot does not strand the node.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use crate::Slot;
use crate::boot_count::RETIRED;
use crate::cmdline::VerityRoot;
use crate::device::Device;
use crate::disk::BootDisk;
use crate::entries::{self, BootEntry};
use crate::esp::{Esp, EspError};
use crate::standby::TRIES;
use crate::verity::{self, DamageError};

#[derive(Debug, thiserror::Error)]
pub enum RollbackError {
    #[error("cannot open {}", path.display())]
    Open { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Esp(#[from] EspError),
    #[error("no entry of the boot partition starts the running system")]
    NotRunning,
    #[error("the other slot holds no previous release")]
    NoTarget,
    #[error("the other slot holds release {0}, which failed or was rolled back")]
    Failed(String),
    #[error("release {version} in the other slot is incomplete or damaged")]
    Damaged { version: String, source: DamageError },
    #[error("the running release is on trial or being rolled back")]
    Unconfirmed,
}

/// Whether the first version is older than the second.
pub type IsOlder = fn(&str, &str) -> bool;

/// The ESP and the slot that does not run.
pub struct Rollback<D = File> {
    esp: D,
    slot: D,
    running: VerityRoot,
    is_older: IsOlder,
}

/// The entries of the running release, and those of older ones.
struct Entries {
    ours: Vec<BootEntry>,
    older: Vec<BootEntry>,
    /// Of any other release that has no tries left.
    failed: Option<String>,
}

impl Rollback {
    pub fn open(
        disk: &BootDisk,
        other: Slot,
        running: &VerityRoot,
        is_older: IsOlder,
    ) -> Result<Self, RollbackError> {
        let open = |path: &std::path::Path, write| {
            let file = File::options().read(true).write(write).open(path);
            file.map_err(|source| RollbackError::Open { path: path.into(), source })
        };
        let (esp, slot) = (open(&disk.esp, true)?, open(disk.rootfs(other), false)?);
        Ok(Self { esp, slot, running: running.clone(), is_older })
    }
}

impl<D: Device> Rollback<D> {
    /// Whether an older release has a boot entry.
    pub fn has_older(&self) -> Result<bool, RollbackError> {
        Ok(!self.entries(&Esp::open(&self.esp)?)?.older.is_empty())
    }

    /// Whether the boot loader will roll back by itself if the running release keeps failing.
    pub(crate) fn is_automatic(&self) -> Result<bool, RollbackError> {
        let entries = self.entries(&Esp::open(&self.esp)?)?;
        Ok(!entries.ours.iter().any(BootEntry::is_good) && entries.target().is_ok())
    }

    /// The version that a rollback would boot, after reading every block of it.
    pub fn verify(&self) -> Result<String, RollbackError> {
        // The ESP is not held while the slot is read.
        let target = self.entries(&Esp::open(&self.esp)?)?.target()?;
        match verity::verify(&self.slot, &target.root) {
            Ok(()) => Ok(target.label()),
            Err(source) => Err(RollbackError::Damaged { version: target.label(), source }),
        }
    }

    /// Makes the target boot next. Call [`Self::verify`] first. After a power cut it can be repeated.
    pub fn switch(&self) -> Result<(), RollbackError> {
        let mut esp = Esp::open(&self.esp)?;
        let entries = self.entries(&esp)?;
        let target = entries.target()?;
        verity::holds(&self.slot, &target.root)
            .map_err(|error| RollbackError::Damaged { version: target.label(), source: error.into() })?;
        recount(&mut esp, &entries.older, &target, &format!("+{TRIES}"))?;
        Ok(recount(&mut esp, &entries.ours, &entries.ours[0], RETIRED)?)
    }

    /// Removes the entries of older releases, so that nothing boots them again.
    pub fn disarm(&self) -> Result<(), RollbackError> {
        let mut esp = Esp::open(&self.esp)?;
        let Entries { ours, older, .. } = self.entries(&esp)?;
        if !ours.iter().any(BootEntry::is_good) {
            return Err(RollbackError::Unconfirmed);
        }
        Ok(older.iter().try_for_each(|entry| esp.remove(&entry.file))?)
    }

    fn entries(&self, esp: &Esp<'_, D>) -> Result<Entries, RollbackError> {
        let (ours, mut others): (Vec<_>, Vec<_>) =
            entries::list(esp)?.into_iter().partition(|entry| entry.root == self.running);
        let own = ours.first().ok_or(RollbackError::NotRunning)?.version.as_deref();
        let failed = others.iter().find(|entry| !entry.has_tries()).map(BootEntry::label);
        others.retain(|entry| {
            entry.version.as_deref().zip(own).is_none_or(|(other, own)| (self.is_older)(other, own))
        });
        Ok(Entries { ours, older: others, failed })
    }
}

impl Entries {
    fn target(&self) -> Result<BootEntry, RollbackError> {
        let target = self.older.iter().find(|entry| entry.has_tries()).cloned();
        target.ok_or_else(|| self.failed.clone().map_or(RollbackError::NoTarget, RollbackError::Failed))
    }
}

/// Leaves one name for the release of `entry`, with this counter. An interrupted rename may have left two.
fn recount(
    esp: &mut Esp<'_, impl Device>,
    all: &[BootEntry],
    entry: &BootEntry,
    counter: &str,
) -> Result<(), EspError> {
    let name = format!("{}{counter}.efi", entry.stem());
    let is_named = |other: &BootEntry| other.file.name.eq_ignore_ascii_case(&name);
    let mut named = all.iter().any(is_named);
    for other in all.iter().filter(|other| other.root == entry.root && !is_named(other)) {
        match named {
            true => esp.remove(&other.file)?,
            false => esp.rename(&other.file, &name)?,
        }
        named = true;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
