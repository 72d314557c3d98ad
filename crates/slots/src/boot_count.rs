//! Boot counting as systemd-boot does it: a UKI on trial is called `NAME+LEFT-DONE.efi`; taking the counter
//! out of the name makes it good. Decides nothing about *when* a boot is good.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::bios::Booted;
use crate::cmdline::VerityRoot;
use crate::device::Device;
use crate::efivar::{EFIVARS, EfiVarError, loader_string};
use crate::esp::{Esp, EspError};
use crate::{entries, uki};

/// systemd-boot's counters have at most this many digits in our names; more is not ours.
const COUNTER_DIGITS_LIMIT: usize = 4;

/// The counter of a release that was rolled back. The boot loader never leaves it, as it counts each boot as done.
pub(crate) const RETIRED: &str = "+0-0";

/// The UKI that was booted while it is on trial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trial {
    /// Name without counter and `.efi`, for example `oramaos-0.1.0`.
    pub name: String,
    /// Boots that are left, not counting this one.
    pub tries_left: u32,
    /// Boots that were tried, counting this one.
    pub tries_done: u32,
}

/// What the boot loader shall think of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Counter {
    /// Its boots are counted no more.
    Good,
    /// It has so many boots left to prove itself. How many it had stays known.
    Tries(u32),
}

/// Why the trial state is unknown.
#[derive(Debug, thiserror::Error)]
pub enum PendingError {
    #[error("cannot tell whether the booted image is on trial")]
    Variable(#[from] EfiVarError),
    #[error("the boot loader counts an unknown entry: {path}")]
    ForeignEntry { path: String },
}

/// Why an entry is counted as before.
#[derive(Debug, thiserror::Error)]
pub enum CountError {
    #[error("cannot open the boot partition {}", path.display())]
    Open { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Esp(#[from] EspError),
    #[error("no entry of {name} on the boot partition")]
    Gone { name: String },
    #[error("{name} is being rolled back")]
    Retired { name: String },
}

/// The trial that this boot is, `None` when the booted image is good already or no boot loader ran.
pub fn pending() -> Result<Option<Trial>, PendingError> {
    Booted::read().map_or_else(|| pending_in(Path::new(EFIVARS)), |booted| Ok(booted.trial()))
}

/// [`pending`] under UEFI, with the efivarfs mount named.
fn pending_in(efivars: &Path) -> Result<Option<Trial>, PendingError> {
    let Some(path) = loader_string(efivars, "LoaderBootCountPath")? else {
        return Ok(None);
    };
    let file = path.rsplit(['\\', '/']).next().unwrap_or(&path);
    match parse_name(file) {
        Some(trial) => Ok(Some(trial)),
        None => Err(PendingError::ForeignEntry { path }),
    }
}

/// Returns the trial of a boot that systemd-boot could not count, and leaves its entry with one name. A rename that was
/// cut leaves two, and at every later boot the loader finds the second one taken. Call it if [`pending`] finds no trial.
pub fn resume(esp: &Path, root_hash: &str) -> Result<Option<Trial>, CountError> {
    Ok(resume_on(&open(esp)?, root_hash)?)
}

pub(crate) fn resume_on(device: &impl Device, root_hash: &str) -> Result<Option<Trial>, EspError> {
    let mut esp = Esp::open(device)?;
    // Most boots end here, without reading an entry.
    if esp.files()?.iter().filter_map(|file| parse_name(&file.name)).count() < 2 {
        return Ok(None);
    }
    let mut ours = entries::list(&esp)?;
    ours.retain(|entry| entry.root.root_hash == root_hash);
    let counted: Option<Vec<Trial>> = ours.iter().map(|entry| parse_name(&entry.file.name)).collect();
    let is_retired = ours.iter().any(|entry| entry.file.name.ends_with(&format!("{RETIRED}.efi")));
    let counted = counted.filter(|names| names.len() > 1 && !is_retired).unwrap_or_default();
    let Some(trial) = counted.into_iter().min_by_key(|trial| trial.tries_left) else { return Ok(None) };
    set_in(&mut esp, &trial, Counter::Tries(trial.tries_left))?;
    Ok(Some(trial))
}

/// Changes the counter in the name of the trial's entry. Repeating it is harmless.
pub fn set(esp: &Path, trial: &Trial, counter: Counter) -> Result<(), CountError> {
    set_on(&open(esp)?, trial, counter)
}

/// Whether another entry would boot once the trial's tries are used up.
pub fn has_other(esp: &Path, trial: &Trial) -> Result<bool, CountError> {
    Ok(Esp::open(&open(esp)?)?.files()?.iter().any(|file| match parse_name(&file.name) {
        Some(counted) => counted.name != trial.name && counted.tries_left > 0,
        None => file.name.strip_suffix(".efi").is_some_and(|name| name != trial.name),
    }))
}

/// Whether the trial's entry still has a counter. What the boot loader said of it stays as it was until the next boot.
pub fn is_counted(esp: &Path, trial: &Trial) -> Result<bool, CountError> {
    is_counted_on(&open(esp)?, trial)
}

fn is_counted_on(device: &impl Device, trial: &Trial) -> Result<bool, CountError> {
    let files = Esp::open(device)?.files()?;
    Ok(files.iter().filter_map(|file| parse_name(&file.name)).any(|counted| counted.name == trial.name))
}

/// How often another system than this one was booted on trial: the most of any entry.
pub fn tried_others(esp: &Path, running: &VerityRoot) -> Result<u32, CountError> {
    tried_others_on(&open(esp)?, running)
}

pub(crate) fn tried_others_on(device: &impl Device, running: &VerityRoot) -> Result<u32, CountError> {
    let esp = Esp::open(device)?;
    let mut most = 0;
    for file in esp.files()? {
        let Some(counted) = parse_name(&file.name) else { continue };
        let root =
            uki::root_of(|buffer, offset| esp.read_at(&file, buffer, offset)).map_err(EspError::Read)?;
        if root.as_ref() != Some(running) {
            most = most.max(counted.tries_done);
        }
    }
    Ok(most)
}

pub(crate) fn open(esp: &Path) -> Result<File, CountError> {
    let device = File::options().read(true).write(true).open(esp);
    device.map_err(|source| CountError::Open { path: esp.into(), source })
}

pub(crate) fn set_on(device: &impl Device, trial: &Trial, counter: Counter) -> Result<(), CountError> {
    let mut esp = Esp::open(device)?;
    let files = esp.files()?;
    let ends = files.iter().filter_map(|file| file.name.strip_prefix(&trial.name)?.strip_suffix(".efi"));
    if ends.filter(|end| end.is_empty() || end.starts_with('+')).eq([RETIRED]) {
        return Err(CountError::Retired { name: trial.name.clone() });
    }
    let found = set_in(&mut esp, trial, counter)?;
    if found { Ok(()) } else { Err(CountError::Gone { name: trial.name.clone() }) }
}

/// False when the trial has no entry.
pub(crate) fn set_in(
    esp: &mut Esp<'_, impl Device>,
    trial: &Trial,
    counter: Counter,
) -> Result<bool, EspError> {
    let name = match counter {
        Counter::Good => format!("{}.efi", trial.name),
        Counter::Tries(tries) => format!("{}+{tries}-{}.efi", trial.name, trial.tries_done),
    };
    let files = esp.files()?;
    let is_named = |file: &str| file.eq_ignore_ascii_case(&name);
    let mut named = files.iter().any(|file| is_named(&file.name));
    // A rename that was cut leaves both names. The counted one would run out.
    for counted in files.iter().filter(|file| !is_named(&file.name)) {
        if parse_name(&counted.name).is_some_and(|other| other.name == trial.name) {
            match named {
                true => esp.remove(counted)?,
                false => esp.rename(counted, &name)?,
            }
            named = true;
        }
    }
    Ok(named)
}

/// `NAME+LEFT.efi` or `NAME+LEFT-DONE.efi`; `None` for every other name.
pub fn parse_name(file: &str) -> Option<Trial> {
    let (name, counter) = file.strip_suffix(".efi")?.rsplit_once('+')?;
    let (left, done) = counter.split_once('-').unwrap_or((counter, "0"));
    if name.is_empty() || name.starts_with('.') {
        return None;
    }
    Some(Trial { name: name.into(), tries_left: digits(left)?, tries_done: digits(done)? })
}

fn digits(text: &str) -> Option<u32> {
    let plain =
        (1..=COUNTER_DIGITS_LIMIT).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    if plain { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::tests::{Disk, cut_everywhere};
    use crate::efivar::tests::store;
    use crate::esp::tests::partition;

    fn trial(name: &str, tries_left: u32, tries_done: u32) -> Trial {
        Trial { name: name.into(), tries_left, tries_done }
    }

    fn esp_with(names: &[&str]) -> Disk {
        let folder = tempfile::tempdir().unwrap();
        let files: Vec<_> = names.iter().map(|name| (*name, name.as_bytes())).collect();
        partition(&folder.path().join("esp"), &files);
        let [disk] = Disk::several([std::fs::read(folder.path().join("esp")).unwrap()]);
        disk
    }

    fn names(esp: &Disk) -> Vec<String> {
        let mut names: Vec<_> =
            Esp::open(esp).unwrap().files().unwrap().into_iter().map(|file| file.name).collect();
        names.sort();
        names
    }

    #[test]
    fn names_are_read_as_systemd_boot_reads_them() {
        assert_eq!(parse_name("oramaos-0.1.0+3.efi"), Some(trial("oramaos-0.1.0", 3, 0)));
        assert_eq!(parse_name("oramaos-0.1.0+0-3.efi"), Some(trial("oramaos-0.1.0", 0, 3)));
        assert_eq!(parse_name("a+b+2-1.efi"), Some(trial("a+b", 2, 1)));
        for name in
            ["oramaos-0.1.0.efi", "x+.efi", "x+-1.efi", "x+3-.efi", "x++.efi", "+3.efi", "x+3", "x+99999.efi"]
        {
            assert_eq!(parse_name(name), None, "{name}");
        }
    }

    #[test]
    fn the_trial_comes_from_the_boot_loader() {
        let efivars = tempfile::tempdir().unwrap();
        assert_eq!(pending_in(efivars.path()).unwrap(), None);
        store(efivars.path(), "LoaderBootCountPath", "\\EFI\\Linux\\oramaos-0.1.0+2-1.efi");
        assert_eq!(pending_in(efivars.path()).unwrap(), Some(trial("oramaos-0.1.0", 2, 1)));
        store(efivars.path(), "LoaderBootCountPath", "\\loader\\entries\\debian.conf");
        assert!(matches!(pending_in(efivars.path()), Err(PendingError::ForeignEntry { .. })));
    }

    #[test]
    fn only_the_booted_entry_is_renamed_and_twice_is_once() {
        let esp = esp_with(&["oramaos-1.0.0.efi", "oramaos-1.1.0+2-1.efi", "oramaos-1.2.0+3.efi"]);
        let booted = trial("oramaos-1.1.0", 2, 1);
        for _ in 0..2 {
            set_on(&esp, &booted, Counter::Good).unwrap();
        }
        assert_eq!(names(&esp), ["oramaos-1.0.0.efi", "oramaos-1.1.0.efi", "oramaos-1.2.0+3.efi"]);
    }

    #[test]
    fn the_counter_may_have_moved_on_since_the_variable_was_written() {
        let esp = esp_with(&["oramaos-1.1.0+1-2.efi"]);
        set_on(&esp, &trial("oramaos-1.1.0", 2, 1), Counter::Good).unwrap();
        assert_eq!(names(&esp), ["oramaos-1.1.0.efi"]);
    }

    #[test]
    fn a_rename_cut_anywhere_leaves_a_name_and_can_be_repeated() {
        let esp = esp_with(&["oramaos-1.1.0+2-1.efi"]);
        let booted = trial("oramaos-1.1.0", 2, 1);
        let before = [esp.clone()];
        set_on(&esp, &booted, Counter::Good).unwrap();
        cut_everywhere(&before, &esp.take_steps(), |state| {
            assert!(!names(&state[0]).is_empty());
            set_on(&state[0], &booted, Counter::Good).unwrap();
            assert_eq!(names(&state[0]), ["oramaos-1.1.0.efi"]);
            let esp = Esp::open(&state[0]).unwrap();
            let mut contents = [0; 21];
            esp.read_at(&esp.files().unwrap()[0], &mut contents, 0).unwrap();
            assert_eq!(&contents, b"oramaos-1.1.0+2-1.efi");
        });
    }

    #[test]
    fn a_boot_that_proves_nothing_is_given_back() {
        let esp = esp_with(&["oramaos-1.1.0+2-1.efi", "oramaos-1.0.0.efi"]);
        let booted = trial("oramaos-1.1.0", 2, 1);
        set_on(&esp, &booted, Counter::Tries(3)).unwrap();
        assert_eq!(names(&esp), ["oramaos-1.0.0.efi", "oramaos-1.1.0+3-1.efi"]);
        set_on(&esp, &booted, Counter::Good).unwrap();
        assert_eq!(names(&esp), ["oramaos-1.0.0.efi", "oramaos-1.1.0.efi"]);
    }

    #[test]
    fn an_image_is_on_trial_until_its_entry_has_no_counter() {
        let esp = esp_with(&["oramaos-1.1.0+2-1.efi", "oramaos-1.2.0+3.efi"]);
        let booted = trial("oramaos-1.1.0", 2, 1);
        assert!(is_counted_on(&esp, &booted).unwrap());
        set_on(&esp, &booted, Counter::Good).unwrap();
        assert!(!is_counted_on(&esp, &booted).unwrap());
    }

    #[test]
    fn a_vanished_entry_is_an_error() {
        let esp = esp_with(&["oramaos-1.0.0.efi"]);
        assert!(matches!(
            set_on(&esp, &trial("oramaos-1.1.0", 2, 1), Counter::Good),
            Err(CountError::Gone { .. })
        ));
    }
}
