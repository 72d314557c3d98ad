//! Finds and repairs damage to the LUKS2 header of a running node. LUKS2 stores its metadata twice, but each
//! key slot only once, so the slots are copied into memory when a key opens the volume. No copy is stored:
//! it would outlive a slot that an older release removes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{MutexGuard, PoisonError};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use zeroize::Zeroizing;

use super::LuksVolume;
use crate::commands::DUMP_LIMIT_BYTES;
use crate::header::{self, KeySlot};

/// Each slot's description and encrypted key material, by its number.
pub(super) type SlotCopies = BTreeMap<String, (KeySlot, Zeroizing<Vec<u8>>)>;

impl LuksVolume {
    pub(super) fn slot_copies(&self) -> MutexGuard<'_, SlotCopies> {
        self.slot_copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies the slots that have no copy yet. The caller has just seen a key open the volume.
    pub(super) fn copy_slots(&self) -> io::Result<()> {
        let (mut copies, device) = (self.slot_copies(), self.uncached()?);
        for (number, slot) in header::key_slots(&device)? {
            if copies.get(&number).is_none_or(|(known, _)| *known != slot) {
                let material = read(&device, &slot)?;
                copies.insert(number, (slot, material));
            }
        }
        Ok(())
    }

    /// The header's part of [`crate::DataVolume::scrub`].
    pub fn scrub_header(&self) -> io::Result<Vec<String>> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.slot_copies().is_empty() || self.is_leaving()? {
            return Ok(Vec::new());
        }
        let mut repaired = Vec::from_iter(self.scrub_metadata()?);
        let (mut copies, device) = (self.slot_copies(), self.uncached()?);
        let slots = header::key_slots(&device)?;
        copies.retain(|number, (slot, _)| slots.get(number) == Some(slot));
        for (number, (slot, material)) in copies.iter() {
            // Both sides come from the disk, so the comparison's timing reveals nothing.
            let is_intact = |device: &File| read(device, slot).is_ok_and(|found| found == *material);
            if is_intact(&device) {
                continue;
            }
            // An interrupted write leaves the slot no worse than it is.
            File::options().write(true).open(&self.device)?.write_all_at(material, slot.area()?.start)?;
            self.sync_device()?;
            if !is_intact(&self.uncached()?) {
                return Err(io::Error::other(format!(
                    "key slot {number} is damaged and cannot be rewritten"
                )));
            }
            repaired.push(format!("key slot {number}"));
        }
        Ok(repaired)
    }

    /// cryptsetup rewrites a damaged copy of the metadata from the other whenever it loads the header.
    fn scrub_metadata(&self) -> io::Result<Option<String>> {
        let is_intact =
            || matches!(self.uncached().and_then(|it| header::tokens_of_unharmed(&it)), Ok(Some(_)));
        if is_intact() {
            return Ok(None);
        }
        if let Err(error) = header::restore_magic(&self.device) {
            tracing::warn!(%error, "cannot check the header's magic numbers");
        }
        let dump = ["luksDump", "--batch-mode", "--dump-json-metadata", &self.device_name()];
        self.cryptsetup(&dump, b"", DUMP_LIMIT_BYTES)
            .and_then(|finished| finished.success(&self.programs.cryptsetup))
            .map_err(io::Error::other)?;
        self.sync_device()?;
        // A header with another program's token never counts as intact, though cryptsetup accepts it.
        Ok(is_intact().then(|| "a copy of the LUKS2 metadata".into()))
    }

    /// Opens the device so that the header is read from the disk, and not from the page cache.
    fn uncached(&self) -> io::Result<File> {
        let device = File::open(&self.device)?;
        posix_fadvise(&device, 0, header::KEY_SLOTS.end as _, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        Ok(device)
    }
}

fn read(device: &File, slot: &KeySlot) -> io::Result<Zeroizing<Vec<u8>>> {
    let area = slot.area()?;
    let mut material = Zeroizing::new(vec![0; (area.end - area.start) as usize]);
    device.read_exact_at(&mut material, area.start)?;
    Ok(material)
}
