//! Boot counting under a BIOS. GRUB (image/grub.cfg) cannot rename an entry, so it counts boots in a file of one sector,
//! and the initramfs moves that count into the entry's name. From there on the ESP is as systemd-boot would have left it.
//! The count names the whole file name, so it is void once the rename is done: a power cut never counts a boot twice.

use std::path::Path;
use std::{fs, io};

use crate::boot_count::{self, CountError, Counter, Trial, parse_name, set_in};
use crate::device::Device;
use crate::esp::{Entry, Esp, EspError};

/// GRUB's environment block, among the UKIs.
pub const STATE_FILE: &str = "grubenv";
const STATE_BYTES: usize = 512;

/// Where GRUB reads the variables of a UKI. Fixed for ever, as GRUB is never updated.
pub const SECTION_OFFSET: u64 = 256 << 10;
pub const SECTION_BYTES: usize = 1024;

const SIGNATURE: &str = "# GRUB Environment Block\n";
/// The largest counter that [`parse_name`] reads.
const COUNTER_LIMIT: u32 = 9999;

#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    #[error("cannot tell whether a BIOS can boot the release")]
    Read(#[from] io::Error),
    #[error(
        "cannot boot the release by BIOS: it has no .bios section; rebuild it with a current `orama image`"
    )]
    NoSection,
}

/// What GRUB says of this boot: `orama.boot=ENTRY:TRIES:STAMP`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Booted {
    entry: String,
    /// Boots that the entry's name does not show, including this one.
    tries: u32,
    /// The time, which GRUB also wrote to the disk that it booted.
    stamp: String,
}

impl Booted {
    /// `None` unless GRUB started this kernel.
    pub fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/cmdline").ok()?)
    }

    pub fn parse(command_line: &str) -> Option<Self> {
        let mut parts = crate::cmdline::word(command_line, "orama.boot").ok()?.splitn(3, ':');
        Some(Self {
            entry: parts.next()?.into(),
            tries: parts.next()?.parse().ok()?,
            stamp: parts.next()?.into(),
        })
    }

    /// `None` if the entry is good.
    pub fn trial(&self) -> Option<Trial> {
        after(&self.entry, self.tries)
    }

    /// Counts this boot, and those of another entry that never reached the initramfs.
    pub fn count(&self, esp: &Path) -> Result<(), CountError> {
        Ok(self.count_on(&boot_count::open(esp)?)?)
    }

    /// [`Self::count`] on an open partition.
    pub fn count_on(&self, device: &impl Device) -> Result<(), EspError> {
        let mut esp = Esp::open(device)?;
        let state = state(&esp)?;
        let text = state.as_ref().map_or("", |(_, text)| text);
        let other = value(text, "counted").zip(value(text, "tries").and_then(|tries| tries.parse().ok()));
        let other = other.filter(|(entry, _)| *entry != self.entry);
        for (entry, tries) in other.into_iter().chain([(&*self.entry, self.tries)]) {
            if let Some(trial) = after(entry, tries)
                && esp.files()?.iter().any(|file| file.name == entry)
            {
                set_in(&mut esp, &trial, Counter::Tries(trial.tries_left))?;
            }
        }
        // A rollback or a second attempt at a release brings the same name back.
        let (file, _) = state.ok_or(EspError::Format { what: "it has no EFI/Linux/grubenv" })?;
        esp.overwrite(&file, &blank_state())
    }

    /// Whether GRUB booted from this ESP. True only until the boot is counted.
    pub(crate) fn came_from(&self, esp: &Esp<'_, impl Device>) -> bool {
        state(esp).ok().flatten().is_some_and(|(_, text)| value(&text, "stamp") == Some(&self.stamp))
    }
}

/// The counter of this entry after so many more boots.
fn after(entry: &str, boots: u32) -> Option<Trial> {
    let Trial { name, tries_left, tries_done } = parse_name(entry)?;
    let tries_done = tries_done.saturating_add(boots).min(COUNTER_LIMIT);
    Some(Trial { name, tries_left: tries_left.saturating_sub(boots), tries_done })
}

/// The text is empty if the file is damaged.
fn state(esp: &Esp<'_, impl Device>) -> Result<Option<(Entry, String)>, EspError> {
    Ok(esp.files()?.into_iter().find(|file| file.name == STATE_FILE).map(|file| {
        let mut bytes = vec![0; STATE_BYTES];
        let text = esp.read_at(&file, &mut bytes, 0).ok().and_then(|()| String::from_utf8(bytes).ok());
        (file, text.unwrap_or_default())
    }))
}

fn value<'a>(block: &'a str, name: &str) -> Option<&'a str> {
    block.strip_prefix(SIGNATURE)?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

/// The contents of [`STATE_FILE`] while no boot is uncounted.
pub fn blank_state() -> Vec<u8> {
    format!("{SIGNATURE:#<STATE_BYTES$}").into_bytes()
}

/// What GRUB's `load_env` reads. `None` if it does not fit, or if a value would need escaping.
pub fn environment_block(variables: &[(&str, &str)], bytes: usize) -> Option<Vec<u8>> {
    let lines: String = variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    let mut block = [SIGNATURE, &lines].concat().into_bytes();
    if block.len() > bytes || variables.iter().any(|(_, value)| value.contains(['\\', '\n'])) {
        return None;
    }
    block.resize(bytes, b'#');
    Some(block)
}

/// On a machine that booted by BIOS, a UKI must have the variables that GRUB needs. `read` fills a buffer from an offset.
pub fn check_release(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> Result<(), ReleaseError> {
    if Booted::read().is_some() { check_section(read) } else { Ok(()) }
}

fn check_section(read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> Result<(), ReleaseError> {
    let mut start = [0; SIGNATURE.len()];
    read(&mut start, SECTION_OFFSET)?;
    if start == SIGNATURE.as_bytes() { Ok(()) } else { Err(ReleaseError::NoSection) }
}

#[cfg(test)]
mod tests;
