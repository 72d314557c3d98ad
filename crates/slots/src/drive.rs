//! Reads small files from a provider's config drive, FAT or ISO 9660, without mounting it, so that no kernel parser meets
//! unverified data. Every length and chain is bounded. What the files mean is the agent's business.

mod fat;
mod iso;

use std::io;

use crate::device::Device;

/// Longest directory that is read, bytes.
const FOLDER_LIMIT_BYTES: u64 = 64 * 1024;

pub struct Drive<'d, D> {
    device: &'d D,
    layout: Layout,
}

enum Layout {
    Fat(fat::Fat),
    Iso(iso::Iso),
}

impl<'d, D: Device> Drive<'d, D> {
    /// `None` unless the device holds a file system with this label, in either case.
    pub fn labelled(device: &'d D, label: &str) -> Option<Self> {
        let layout = iso::Iso::labelled(device, label).map(Layout::Iso);
        let layout = layout.or_else(|| fat::Fat::labelled(device, label).map(Layout::Fat))?;
        Some(Self { device, layout })
    }

    /// `None` if there is no such file. Names are compared without regard to case.
    pub fn read(&self, path: &str, limit_bytes: u64) -> io::Result<Option<Vec<u8>>> {
        match &self.layout {
            Layout::Fat(fat) => fat.read(self.device, path, limit_bytes),
            Layout::Iso(iso) => iso.read(self.device, path, limit_bytes),
        }
    }
}

fn bytes_at(device: &impl Device, offset: u64, count: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count as usize];
    device.read_at(&mut bytes, offset).map(|()| bytes)
}

fn within(bytes: u64, limit_bytes: u64) -> io::Result<u64> {
    if bytes > limit_bytes {
        let why = format!("it is larger than the limit of {limit_bytes} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Labels are padded with spaces, and by some tools with zeros.
fn is_label(field: &[u8], label: &str) -> bool {
    String::from_utf8_lossy(field).trim_end_matches([' ', '\0']).eq_ignore_ascii_case(label)
}

/// Little-endian.
fn number(bytes: &[u8], at: usize, length: usize) -> u64 {
    bytes[at..at + length].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests;
