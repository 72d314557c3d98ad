//! BIOS boot from the same disk and the same UKI: GRUB in the boot sector and the gap before the first partition, and the
//! UKI's `.bios` section, which tells it where kernel and initramfs lie. GRUB's script is image/grub.cfg.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use orama_formats::pe::Section;
use orama_slots::bios::{SECTION_BYTES, environment_block};

use super::debian::{DebianError, Part};
use super::inputs::ImageOptions;
use super::tool::{ToolError, exists, run, tool};

const SCRIPT: &str = include_str!("../../../image/grub.cfg");
const MODULES: &str = "biosdisk part_gpt fat memdisk normal serial terminal terminfo loadenv datehook regexp test \
                       loopback linux boot echo sleep reboot";

/// In a folder of boot loaders: the finished loader, or GRUB's modules to make it from.
pub const LOADER: &str = "bios.img";
const PLATFORM: &str = "i386-pc";
const LINKER: &str = "grub-mkimage";

const SECTOR_BYTES: usize = 512;
/// The MBR's partition table follows.
const BOOT_CODE_BYTES: usize = 440;
/// Behind the GPT and the spare entries that growing the disk writes.
const CORE_SECTOR: u64 = 128;
/// The first partition begins at 1 MiB.
const LOADER_LIMIT_BYTES: usize = (1 << 20) - CORE_SECTOR as usize * SECTOR_BYTES;
/// What grub-bios-setup fills in (include/grub/i386/pc/boot.h): in the boot code the core's sector and a jump over the
/// check for a wrong drive number, and in the core's first sector where the rest of it is.
const CORE_SECTOR_AT: usize = 0x5c;
const DRIVE_CHECK_AT: usize = 0x66;
const REST_SECTOR_AT: usize = 0x1f4;

#[derive(Debug, thiserror::Error)]
pub enum BiosError {
    #[error("cannot use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Grub(#[from] ToolError),
    #[error(transparent)]
    Debian(#[from] DebianError),
    #[error("GRUB has {0} bytes: it is truncated, or does not fit before the first partition")]
    Size(usize),
}

/// GRUB's boot sector, and behind it its core with our script.
pub struct Loader(Vec<u8>);

impl Loader {
    /// `None` if the boot loaders of these options include no GRUB.
    pub fn prepare(options: &ImageOptions) -> Result<Option<Self>, BiosError> {
        let debian = || -> Result<PathBuf, DebianError> { Ok(options.debian()?.unpacked(Part::Boot)?.root) };
        let modules = match &options.prebuilt.boot_loader {
            Some(given) if given.join(LOADER).is_file() => {
                return Self::new(read(&given.join(LOADER))?).map(Some);
            }
            Some(given) if !given.join(PLATFORM).is_dir() => return Ok(None),
            Some(given) => given.join(PLATFORM),
            None => debian()?.join("usr/lib/grub").join(PLATFORM),
        };
        // Another build system brings its own.
        let program = match options.prebuilt.boot_loader.is_some() && exists(LINKER) {
            true => PathBuf::from(LINKER),
            false => debian()?.join("usr/bin").join(LINKER),
        };
        let core = core(&program, &modules)?;
        Self::new([read(&modules.join("boot.img"))?, core].concat()).map(Some)
    }

    fn new(mut bytes: Vec<u8>) -> Result<Self, BiosError> {
        if !(2 * SECTOR_BYTES..=LOADER_LIMIT_BYTES).contains(&bytes.len()) {
            return Err(BiosError::Size(bytes.len()));
        }
        bytes[CORE_SECTOR_AT..][..8].copy_from_slice(&CORE_SECTOR.to_le_bytes());
        bytes[DRIVE_CHECK_AT..][..2].fill(0x90);
        bytes[SECTOR_BYTES + REST_SECTOR_AT..][..8].copy_from_slice(&(CORE_SECTOR + 1).to_le_bytes());
        Ok(Self(bytes))
    }

    /// The contents of [`LOADER`].
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// What to write to a disk, with the offsets.
    pub fn writes(&self) -> [(u64, &[u8]); 2] {
        [(0, &self.0[..BOOT_CODE_BYTES]), (CORE_SECTOR * SECTOR_BYTES as u64, &self.0[SECTOR_BYTES..])]
    }
}

fn read(path: &Path) -> Result<Vec<u8>, BiosError> {
    fs::read(path).map_err(|source| BiosError::File { path: path.into(), source })
}

/// The script is the core's memory disk, so a damaged boot partition ends in a message and never at GRUB's prompt.
fn core(program: &Path, modules: &Path) -> Result<Vec<u8>, BiosError> {
    let failed = |source| BiosError::File { path: std::env::temp_dir(), source };
    let folder = tempfile::tempdir().map_err(failed)?;
    let [script, start, core] = ["script", "start", "core"].map(|name| folder.path().join(name));
    let sectors = SCRIPT.len().div_ceil(SECTOR_BYTES);
    fs::write(&script, SCRIPT.to_owned() + &"\n".repeat(sectors * SECTOR_BYTES - SCRIPT.len()))
        .map_err(failed)?;
    fs::write(&start, format!("normal (memdisk)0+{sectors}\n")).map_err(failed)?;
    let mut make = tool(program);
    make.args(["--format", PLATFORM, "--directory"]).arg(modules).arg("--output").arg(&core);
    // --memdisk sets a prefix of its own, so ours comes after it: the first partition of the disk that was booted.
    make.arg("--config").arg(start).arg("--memdisk").arg(script).args(["--prefix", "(,gpt1)/"]);
    run(make.args(MODULES.split_whitespace()))?;
    read(&core)
}

/// The variables that the script reads from a UKI with these sections. `None` if GRUB could not boot it.
pub fn variables(sections: &[Section], version: &str, cmdline: &str) -> Option<Vec<u8>> {
    let blocks = |name: &str| {
        let (section, each) = (sections.iter().find(|section| section.name == name)?, SECTOR_BYTES as u64);
        let is_aligned = section.offset.is_multiple_of(each);
        is_aligned.then(|| format!("{}+{}", section.offset / each, section.length_bytes.div_ceil(each)))
    };
    let (order, kernel, initrd) = (order(version), blocks(".linux")?, blocks(".initrd")?);
    let variables = [("order", &*order), ("kernel", &kernel), ("initrd", &initrd), ("options", cmdline)];
    environment_block(&variables, SECTION_BYTES)
}

/// A text that sorts byte by byte as the version does for systemd-boot, for versions of letters, digits, `.` and `~`.
/// It must never change: GRUB compares the texts of different releases.
fn order(version: &str) -> String {
    let (mut rest, mut text) = (version, String::new());
    loop {
        text.push(if take(&mut rest, |next| next == '~', 1).is_empty() { '1' } else { '0' });
        if rest.is_empty() {
            return text + "0";
        }
        text.push(if take(&mut rest, |next| next == '.', 1).is_empty() { '2' } else { '1' });
        text += &match take(&mut rest, |next| next.is_ascii_digit(), usize::MAX) {
            "" => format!("a{}0", take(&mut rest, |next| !matches!(next, '0'..='9' | '.' | '~'), usize::MAX)),
            digits => {
                let number = digits.trim_start_matches('0');
                format!("n{:02}{number}", number.len())
            }
        };
    }
}

/// Splits off the first characters that fit, `most` at most.
fn take<'a>(text: &mut &'a str, fits: fn(char) -> bool, most: usize) -> &'a str {
    let end = text.find(|next| !fits(next)).unwrap_or(text.len());
    let (taken, rest) = text.split_at(end.min(most));
    *text = rest;
    taken
}

#[cfg(test)]
mod tests;
