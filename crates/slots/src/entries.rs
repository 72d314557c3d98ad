//! The boot entries of the ESP, each with the root file system and the version that it boots.

use crate::boot_count::parse_name;
use crate::cmdline::VerityRoot;
use crate::device::Device;
use crate::esp::{Entry, Esp, EspError};
use crate::uki;

#[derive(Clone, Debug)]
pub struct BootEntry {
    pub file: Entry,
    pub root: VerityRoot,
    /// `IMAGE_VERSION`, by which systemd-boot sorts.
    pub version: Option<String>,
}

impl BootEntry {
    /// It has no boot counter.
    pub fn is_good(&self) -> bool {
        parse_name(&self.file.name).is_none()
    }

    /// systemd-boot picks an entry without tries only if no other has any.
    pub(crate) fn has_tries(&self) -> bool {
        parse_name(&self.file.name).is_none_or(|counted| counted.tries_left > 0)
    }

    /// The file name without counter and `.efi`.
    pub fn stem(&self) -> String {
        let name = &self.file.name;
        parse_name(name).map_or_else(|| name[..name.len() - SUFFIX.len()].to_owned(), |counted| counted.name)
    }

    /// For messages.
    pub fn label(&self) -> String {
        self.version.clone().unwrap_or_else(|| self.stem())
    }
}

const SUFFIX: &str = ".efi";

/// What systemd-boot takes for an entry.
pub(crate) fn is_bootable(file: &Entry) -> bool {
    file.name.to_ascii_lowercase().ends_with(SUFFIX)
}

/// Leaves out files that boot no verified root.
pub fn list(esp: &Esp<'_, impl Device>) -> Result<Vec<BootEntry>, EspError> {
    let mut entries = Vec::new();
    for file in esp.files()?.into_iter().filter(is_bootable) {
        let read = |buffer: &mut [u8], offset| esp.read_at(&file, buffer, offset);
        let Some(root) = uki::root_of(read).map_err(EspError::Read)? else { continue };
        let version = uki::version_of(read).map_err(EspError::Read)?;
        entries.push(BootEntry { file, root, version });
    }
    Ok(entries)
}
