//! Replacing the key of a volume: a key slot is added, and later the others are removed. The data's own key, which
//! every slot wraps, does not change.

use std::collections::BTreeMap;
use std::io;
use std::sync::MutexGuard;

use orama_keyshare::{KEY_BYTES, VolumeKey};
use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use super::LuksVolume;
use crate::commands::{DUMP_LIMIT_BYTES, make_lock_directory};
use crate::{KeySlotError, OpenError};

/// The first key on stdin.
const KEY: [&str; 3] = ["--key-file", "-", "--keyfile-size=32"];
/// As for the first slot: see `commands::luks_format`.
const DERIVATION: [&str; 6] = ["--hash", "sha256", "--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"];

#[derive(serde::Deserialize)]
struct Slots {
    keyslots: BTreeMap<String, IgnoredAny>,
}

impl LuksVolume {
    pub(super) fn add_slot(&self, current: &VolumeKey, new: &VolumeKey) -> Result<(), KeySlotError> {
        let (writing, device) = (self.begin_change()?, self.device_name());
        let mut keys = Zeroizing::new([0; 2 * KEY_BYTES]);
        keys[..KEY_BYTES].copy_from_slice(current.expose());
        keys[KEY_BYTES..].copy_from_slice(new.expose());
        let second_key = ["--new-keyfile-size=32", &device, "-"];
        self.run(&[&["luksAddKey", "--batch-mode"][..], &DERIVATION, &KEY, &second_key].concat(), &*keys)?;
        self.sync_device()?;
        Ok(self.check_key(new).inspect(|()| self.keep_slots(&writing))?)
    }

    pub(super) fn kill_other_slots(&self, key: &VolumeKey, tolerated: usize) -> Result<(), KeySlotError> {
        let (writing, device) = (self.begin_change()?, self.device_name());
        self.check_key(key)?;
        self.keep_slots(&writing);
        let dump = self.run(&["luksDump", "--batch-mode", "--dump-json-metadata", &device], b"")?;
        let Slots { keyslots } = serde_json::from_slice(&dump).map_err(io::Error::other)?;
        let mut others = Vec::new();
        for slot in keyslots.into_keys() {
            let test = [&["open", "--test-passphrase", "--key-slot", &slot][..], &KEY, &[&device]].concat();
            match self.key_checked(key, self.cryptsetup(&test, key.expose(), 4096)) {
                Ok(()) => {}
                Err(OpenError::WrongKey { .. }) => others.push(slot),
                Err(error) => return Err(error.into()),
            }
        }
        if others.len() > tolerated {
            for slot in &others {
                self.slot_copies().remove(slot);
                // cryptsetup refuses unless the key opens a slot that remains.
                let kill = [&["luksKillSlot", "--batch-mode"][..], &KEY, &[&device, slot]].concat();
                self.run(&kill, key.expose())?;
            }
        }
        Ok(self.sync_device()?)
    }

    fn begin_change(&self) -> io::Result<MutexGuard<'_, ()>> {
        let writing = self.lock_header();
        if self.is_leaving()? {
            return Err(io::Error::other("the node is leaving its cluster"));
        }
        make_lock_directory(&self.device)?;
        Ok(writing)
    }

    fn run(&self, arguments: &[&str], stdin: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeySlotError> {
        Ok(self.cryptsetup(arguments, stdin, DUMP_LIMIT_BYTES)?.success(&self.programs.cryptsetup)?)
    }
}
