//! Small files on the boot partition that outlive updates and rollbacks: what the agent needs before it has a network.
//! One is `EFI/Linux/settings-N.json`, a name that boot loaders and earlier agents ignore. A write adds N + 1 and then
//! removes the others, so a power cut leaves the old content or the new. Anyone with the disk can change it.

use std::io;

use sha2::{Digest, Sha256};

use crate::device::Device;
use crate::esp::{Entry, Esp, EspError};

/// Largest file that is read, bytes. A real one has a few hundred.
const LIMIT_BYTES: u32 = 64 * 1024;

const SETTINGS: &str = "settings";

/// `None` if nothing was ever written.
pub fn read(device: &impl Device) -> Result<Option<Vec<u8>>, EspError> {
    read_named(device, SETTINGS)
}

pub fn write(device: &impl Device, content: &[u8]) -> Result<(), EspError> {
    write_named(device, SETTINGS, content)
}

/// Like [`read`], for `STEM-N.json`.
pub fn read_named(device: &impl Device, stem: &str) -> Result<Option<Vec<u8>>, EspError> {
    let esp = Esp::open(device)?;
    versions(&esp, stem)?.pop().map(|(_, file)| content_of(&esp, &file)).transpose()
}

/// Like [`write`], for `STEM-N.json`.
pub fn write_named(device: &impl Device, stem: &str, content: &[u8]) -> Result<(), EspError> {
    let mut esp = Esp::open(device)?;
    let before = versions(&esp, stem)?;
    let number = before.last().map_or(1, |(number, _)| number.wrapping_add(1));
    add(&mut esp, &format!("{stem}-{number}.json"), content)?;
    before.iter().try_for_each(|(_, file)| esp.remove(file))
}

/// A file with a fixed name, which people may have put there.
pub fn read_file(device: &impl Device, name: &str) -> Result<Option<Vec<u8>>, EspError> {
    let esp = Esp::open(device)?;
    named(&esp, name)?.map(|file| content_of(&esp, &file)).transpose()
}

/// Only for an image that is being made: for a moment there is no such file.
pub fn replace_file(device: &impl Device, name: &str, content: &[u8]) -> Result<(), EspError> {
    let mut esp = Esp::open(device)?;
    named(&esp, name)?.iter().try_for_each(|file| esp.remove(file))?;
    add(&mut esp, name, content)
}

fn named(esp: &Esp<'_, impl Device>, name: &str) -> Result<Option<Entry>, EspError> {
    Ok(esp.files()?.into_iter().find(|file| file.name.eq_ignore_ascii_case(name)))
}

fn content_of(esp: &Esp<'_, impl Device>, file: &Entry) -> Result<Vec<u8>, EspError> {
    if file.bytes > LIMIT_BYTES {
        return Err(EspError::Read(io::ErrorKind::FileTooLarge.into()));
    }
    let mut content = vec![0; file.bytes as usize];
    esp.read_at(file, &mut content, 0).map_err(EspError::Read)?;
    Ok(content)
}

fn add(esp: &mut Esp<'_, impl Device>, name: &str, content: &[u8]) -> Result<(), EspError> {
    let bytes = u32::try_from(content.len()).ok().filter(|bytes| *bytes <= LIMIT_BYTES);
    let bytes = bytes.ok_or_else(|| EspError::Write(io::ErrorKind::FileTooLarge.into()))?;
    esp.add(name, bytes, &Sha256::digest(content).into(), |buffer, offset| {
        buffer.copy_from_slice(&content[offset as usize..][..buffer.len()]);
        Ok(())
    })
}

/// Oldest first.
fn versions(esp: &Esp<'_, impl Device>, stem: &str) -> Result<Vec<(u32, Entry)>, EspError> {
    let numbered = |file: Entry| {
        let number = file.name.strip_prefix(stem)?.strip_prefix('-')?.strip_suffix(".json")?.parse().ok()?;
        Some((number, file))
    };
    let mut files: Vec<(u32, Entry)> = esp.files()?.into_iter().filter_map(numbered).collect();
    files.sort_by_key(|(number, _)| *number);
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;
    use crate::device::tests::{Disk, cut_everywhere};
    use crate::esp::tests::{files_by_mtools, partition};

    const UKI: (&str, &[u8]) = ("oramaos-1.efi", b"kernel");

    #[test]
    fn a_power_cut_leaves_the_old_content_or_the_new() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("esp");
        partition(&path, &[UKI, ("settings-9.json", b"old")]);
        let disks = Disk::several([fs::read(&path).unwrap()]);
        let before = disks.clone();
        write(&disks[0], b"new").unwrap();
        let mut seen = std::collections::BTreeSet::new();
        cut_everywhere(&before, &disks[0].take_steps(), |[disk]| {
            seen.insert(read(disk).unwrap().unwrap());
        });
        assert_eq!(seen, [b"new".to_vec(), b"old".to_vec()].into());
        fs::write(&path, disks[0].contents()).unwrap();
        let mut files = files_by_mtools(&path);
        files.sort();
        assert_eq!(files, [(UKI.0.into(), UKI.1.into()), ("settings-10.json".into(), b"new".into())]);
    }

    #[test]
    fn a_full_partition_keeps_the_old_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("esp");
        partition(&path, &[UKI]);
        let device = File::options().read(true).write(true).open(&path).unwrap();
        assert_eq!(read(&device).unwrap(), None);
        write(&device, b"old").unwrap();
        let fill = |bytes: u32| {
            let hash = Sha256::digest(vec![0; bytes as usize]).into();
            Esp::open(&device).unwrap().add("filler", bytes, &hash, |_, _| Ok(()))
        };
        let Err(EspError::Full { free, .. }) = fill(34 << 20) else { panic!("the partition has 34 MiB") };
        fill(free as u32).unwrap();
        assert!(matches!(write(&device, b"new"), Err(EspError::Full { .. })));
        assert_eq!(read(&device).unwrap().unwrap(), b"old");
    }
}
