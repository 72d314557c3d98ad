//! In place of systemd-boot and the initramfs: picks the boot entry, counts the try and finds the slot. The rules are those
//! of systemd's "Automatic Boot Assessment"; the scenarios in QEMU run the real boot loader.

use std::fs::File;

use orama_slots::boot_count::parse_name;
use orama_slots::disk::BootDisk;
use orama_slots::esp::{self, Esp, EspError};
use orama_slots::{Slot, uki, verity};

use crate::Failure;

pub struct Entry {
    pub slot: Slot,
    pub command_line: String,
    /// Its name after this try, if its tries are counted.
    pub counted: Option<String>,
}

pub fn choose(disk: &BootDisk) -> Result<Entry, Failure> {
    let device = File::options().read(true).write(true).open(&disk.esp)?;
    let mut esp = Esp::open(&device)?;
    let files = esp.files()?;
    let name = preferred(files.iter().map(|file| file.name.as_str()));
    let file = files.iter().find(|file| Some(file.name.as_str()) == name).ok_or("there is no boot entry")?;
    let root = uki::root_of(|buffer, offset| esp.read_at(file, buffer, offset))?;
    let root = root.ok_or_else(|| format!("{} names no root file system", file.name))?;
    let counted = count_try(&mut esp, file)?;
    let command_line = format!("orama.verity={}:{}:{}", root.root_hash, root.salt, root.data_blocks);
    Ok(Entry { slot: verity::find_slot(disk, &root)?, command_line, counted })
}

/// Renames the entry for this try. A power cut during an earlier rename may have left the new name taken, and then
/// systemd-boot boots the entry without counting the try.
fn count_try(esp: &mut Esp<'_, File>, file: &esp::Entry) -> Result<Option<String>, EspError> {
    let Some(name) = after_a_try(&file.name) else { return Ok(None) };
    match esp.rename(file, &name) {
        Ok(()) => Ok(Some(name)),
        Err(EspError::Exists { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The newest that has tries left, or else the newest.
fn preferred<'a>(names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let rank = |name: &str| match parse_name(name) {
        Some(trial) => (trial.tries_left > 0, trial.name),
        None => (true, name.trim_end_matches(".efi").to_owned()),
    };
    names.filter(|name| name.ends_with(".efi")).max_by(|left, right| {
        let (left, right) = (rank(left), rank(right));
        left.0.cmp(&right.0).then_with(|| orama_release::version::compare(&left.1, &right.1))
    })
}

fn after_a_try(name: &str) -> Option<String> {
    let trial = parse_name(name)?;
    Some(format!("{}+{}-{}.efi", trial.name, trial.tries_left.saturating_sub(1), trial.tries_done + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_release_has_three_tries_and_then_the_old_one_boots() {
        let mut names = ["oramaos-0.9.0.efi".to_owned(), "oramaos-0.10.0+3.efi".to_owned()];
        for left in ["2-1", "1-2", "0-3"] {
            assert_eq!(preferred(names.iter().map(String::as_str)), Some(names[1].as_str()));
            names[1] = after_a_try(&names[1]).unwrap();
            assert_eq!(names[1], format!("oramaos-0.10.0+{left}.efi"));
        }
        assert_eq!(preferred(names.iter().map(String::as_str)), Some("oramaos-0.9.0.efi"));
        assert_eq!(preferred(names[1..].iter().map(String::as_str)), Some(names[1].as_str()));
        assert_eq!(after_a_try(&names[0]), None);
    }
}
