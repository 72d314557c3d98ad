//! Finds and repairs damage to the LUKS2 header of a running node. LUKS2 stores its metadata twice, but each
//! key slot only once, so the slots are copied into memory when a key opens the volume. No copy is stored:
//! it would outlive a slot that an older release removes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{MutexGuard, PoisonError};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::LuksVolume;
use crate::commands::DUMP_LIMIT_BYTES;
use crate::header::{self, KeySlot};

/// The copies by slot number.
pub(super) type SlotCopies = BTreeMap<String, SlotCopy>;

pub(super) struct SlotCopy {
    slot: KeySlot,
    /// The slot's encrypted key material.
    material: Zeroizing<Vec<u8>>,
    /// The hash of a separate read. A copy that was misread, or has changed in memory, must never replace a
    /// good slot.
    sha256: [u8; 32],
}

impl LuksVolume {
    pub(super) fn slot_copies(&self) -> MutexGuard<'_, SlotCopies> {
        self.slot_copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies the slots that have no copy yet. The caller has just seen a key open the volume.
    /// It must hold the header's lock, or a token that is being written would look like damage.
    pub(super) fn keep_slots(&self, _header: &MutexGuard<'_, ()>) {
        if let Err(error) = self.copy_slots() {
            tracing::warn!(%error, "cannot copy the key slots, so damage to them would not be repaired");
        }
    }

    fn copy_slots(&self) -> io::Result<()> {
        let mut copies = self.slot_copies();
        for (number, slot) in header::key_slots(&File::open(&self.device)?)?.ok_or_else(damaged_metadata)? {
            if copies.get(&number).is_none_or(|copy| copy.slot != slot) {
                let (material, sha256) = (self.read_slot(&slot)?, hash(&self.read_slot(&slot)?));
                copies.insert(number, SlotCopy { slot, material, sha256 });
            }
        }
        Ok(())
    }

    /// The header's part of [`crate::DataVolume::scrub`].
    pub fn scrub_header(&self) -> io::Result<Vec<String>> {
        let _writing = self.lock_header();
        let mut copies = self.slot_copies();
        if copies.is_empty() || self.is_leaving()? {
            return Ok(Vec::new());
        }
        let (slots, mut repaired) = match header::key_slots(&self.uncached()?) {
            Ok(Some(slots)) => (slots, Vec::new()),
            Ok(None) | Err(_) => (self.repair_metadata()?, vec!["a copy of the LUKS2 metadata".into()]),
        };
        copies.retain(|number, copy| slots.get(number) == Some(&copy.slot));
        for (number, copy) in copies.iter_mut() {
            let failed = |error| io::Error::other(format!("key slot {number} is damaged: {error}"));
            if self.scrub_slot(copy).map_err(failed)? {
                repaired.push(format!("key slot {number}"));
            }
        }
        Ok(repaired)
    }

    /// Returns whether the slot had to be rewritten.
    fn scrub_slot(&self, copy: &mut SlotCopy) -> io::Result<bool> {
        // Both sides come from the disk, so the comparison's timing reveals nothing.
        let is_intact = |found: &Zeroizing<Vec<u8>>| *found == copy.material || hash(found) == copy.sha256;
        if let Some(found) = self.read_slot(&copy.slot).ok().filter(is_intact) {
            copy.material = found;
            return Ok(false);
        }
        if hash(&copy.material) != copy.sha256 {
            return Err(io::Error::other("so is its copy in memory"));
        }
        // An interrupted write leaves the slot no worse than it is.
        let device = File::options().write(true).open(&self.device)?;
        device.write_all_at(&copy.material, copy.slot.area()?.start)?;
        device.sync_all()?;
        if self.read_slot(&copy.slot)? != copy.material {
            return Err(io::Error::other("the disk does not keep the repair"));
        }
        Ok(true)
    }

    /// Runs `luksDump`, as cryptsetup repairs a damaged copy of the metadata whenever it loads the header.
    fn repair_metadata(&self) -> io::Result<BTreeMap<String, KeySlot>> {
        if let Err(error) = header::restore_magic(&self.device) {
            tracing::warn!(%error, "cannot check the header's magic numbers");
        }
        let dump = ["luksDump", "--batch-mode", "--dump-json-metadata", &self.device_name()];
        self.cryptsetup(&dump, b"", DUMP_LIMIT_BYTES)
            .and_then(|finished| finished.success(&self.programs.cryptsetup))
            .map_err(io::Error::other)?;
        self.sync_device()?;
        header::key_slots(&self.uncached()?)?.ok_or_else(damaged_metadata)
    }

    fn read_slot(&self, slot: &KeySlot) -> io::Result<Zeroizing<Vec<u8>>> {
        let area = slot.area()?;
        let mut material = Zeroizing::new(vec![0; (area.end - area.start) as usize]);
        self.uncached()?.read_exact_at(&mut material, area.start)?;
        Ok(material)
    }

    /// Opens the device so that the header is read from the disk, and not from the page cache.
    fn uncached(&self) -> io::Result<File> {
        let device = File::open(&self.device)?;
        posix_fadvise(&device, 0, header::KEY_SLOTS.end as _, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        Ok(device)
    }
}

fn hash(material: &[u8]) -> [u8; 32] {
    Sha256::digest(material).into()
}

fn damaged_metadata() -> io::Error {
    io::Error::other("a copy of the LUKS2 metadata is damaged")
}

#[cfg(test)]
mod tests {
    use orama_keyshare::VolumeKey;

    use super::*;
    use crate::{DataVolume, Programs};

    fn running() -> (tempfile::NamedTempFile, LuksVolume) {
        let device = tempfile::NamedTempFile::new().unwrap();
        device.as_file().set_len(8 << 20).unwrap();
        let volume = LuksVolume::new(device.path(), "/nonexistent").with_mapper_name("orama-test-not-open");
        let key = VolumeKey::from_slice(&[1; 32]).ok().unwrap();
        volume.format(&key).unwrap();
        volume.test_key(&key).unwrap();
        (device, volume)
    }

    #[test]
    fn a_copy_that_has_changed_in_memory_is_never_written() {
        let (device, volume) = running();
        let flip_bit = || volume.slot_copies().get_mut("0").unwrap().material[9000] ^= 1;
        let damage = || device.as_file().write_all_at(&[0; 4096], header::KEY_SLOTS.start).unwrap();
        let bytes = || std::fs::read(device.path()).unwrap();
        let intact = bytes();
        flip_bit();
        assert!(volume.scrub_header().unwrap().is_empty() && bytes() == intact);
        damage();
        assert_eq!(volume.scrub_header().unwrap(), ["key slot 0"], "the copy was not read again");
        assert!(bytes() == intact);

        flip_bit();
        damage();
        let damaged = bytes();
        assert!(volume.scrub_header().is_err() && bytes() == damaged);
    }

    #[test]
    fn metadata_that_cryptsetup_accepts_without_repairing_it_is_reported() {
        let (device, volume) = running();
        let volume = volume.with_programs(Programs { cryptsetup: "/bin/true".into(), ..Programs::default() });
        device.as_file().write_all_at(&[0; 4096], 4096).unwrap();
        assert_eq!(volume.scrub_header().unwrap_err().to_string(), damaged_metadata().to_string());
    }

    #[test]
    fn slots_are_copied_although_a_token_is_being_written() {
        let (device, volume) = running();
        let volume = volume.with_programs(Programs { cryptsetup: "/bin/true".into(), ..Programs::default() });
        volume.slot_copies().clear();
        let (key, whole) =
            (VolumeKey::from_slice(&[1; 32]).ok().unwrap(), std::fs::read(device.path()).unwrap());
        let (done, finished) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            let _writing = volume.lock_header();
            device.as_file().write_all_at(&[0; 4096], 4096).unwrap();
            scope.spawn(|| done.send(volume.test_key(&key).is_ok()));
            assert!(finished.recv_timeout(std::time::Duration::from_millis(300)).is_err());
            device.as_file().write_all_at(&whole[4096..8192], 4096).unwrap();
        });
        assert!(finished.recv().unwrap() && volume.slot_copies().contains_key("0"));
    }
}
