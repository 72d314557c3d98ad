//! Which of several disks with the same partition IDs was booted: one image was flashed twice, or a snapshot is attached.
//! Each thing that firmware or boot loader left behind narrows the choice. Nothing is guessed: a copy has old data.

use std::fs::{self, File};
use std::path::Path;

use super::{Disks, PARTITION_NAMES, Places};
use crate::bios::Booted;
use crate::efivar::{boot_device_path, loader_string};
use crate::esp::Esp;

/// Those of `copies` that may have been booted.
pub(super) fn narrow<'a>(
    mut copies: Vec<&'a String>,
    disks: &Disks,
    places: &Places<'_>,
    bios: Option<&Booted>,
) -> Vec<&'a String> {
    let variable = |name| loader_string(places.efivars, name).ok().flatten();
    // systemd-boot renames a counted entry, on the booted disk only.
    let entry = variable("LoaderBootCountPath").or_else(|| variable("LoaderEntrySelected"));
    let entry = entry.as_deref().and_then(|path| path.rsplit('\\').next());
    let has_traces = |disk: &str| {
        let Ok(device) = File::open(places.dev.join(&disks[disk][PARTITION_NAMES[0]])) else { return false };
        let Ok(esp) = Esp::open(&device) else { return false };
        let has = |entry| {
            esp.files().is_ok_and(|files| files.iter().any(|file| file.name.eq_ignore_ascii_case(entry)))
        };
        bios.is_some_and(|booted| booted.came_from(&esp)) || entry.is_some_and(has)
    };
    let address = boot_device_path(places.efivars).map(|path| Address::of_device_path(&path));
    let is_at_address = |disk: &str| {
        let found = fs::canonicalize(places.block_class.join(disk)).map(|path| Address::of_sysfs(&path));
        address.as_ref().zip(found.ok()).is_some_and(|(address, found)| address.leads_to(&found))
    };
    for fits in [&has_traces as &dyn Fn(&str) -> bool, &is_at_address] {
        let fitting: Vec<_> = copies.iter().copied().filter(|disk| fits(disk)).collect();
        if !fitting.is_empty() {
            copies = fitting;
        }
    }
    copies
}

/// Where a disk is attached.
#[derive(Debug, Default)]
struct Address {
    /// Device and function of each bridge, and then of the controller.
    pci: Vec<(u8, u8)>,
    /// Target and logical unit.
    scsi: Option<(u16, u16)>,
}

impl Address {
    /// UEFI 2.10, 10.3: each node has a type, a subtype and its length.
    fn of_device_path(mut path: &[u8]) -> Self {
        let mut address = Self::default();
        while let [_, _, low, high, ..] = *path
            && let Some(node) = path.split_off(..usize::from(u16::from_le_bytes([low, high])).max(4))
        {
            match *node {
                [1, 1, _, _, function, device] => address.pci.push((device, function)),
                [3, 2, _, _, a, b, c, d] => {
                    address.scsi = Some((u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d])))
                }
                [0x7f, ..] => break,
                _ => {}
            }
        }
        address
    }

    /// Such as `/sys/devices/pci0000:00/0000:00:03.0/virtio1/host0/target0:0:1/0:0:1:0/block/sdb`.
    fn of_sysfs(path: &Path) -> Self {
        let mut address = Self::default();
        for name in path.iter().filter_map(|name| name.to_str()) {
            let hex = |text| u8::from_str_radix(text, 16).ok();
            match name.split(':').collect::<Vec<_>>()[..] {
                [_, _, slot] => address.pci.extend(
                    slot.split_once('.').and_then(|(device, function)| hex(device).zip(hex(function))),
                ),
                [_, _, target, unit] => address.scsi = target.parse().ok().zip(unit.parse().ok()),
                _ => {}
            }
        }
        address
    }

    fn leads_to(&self, disk: &Self) -> bool {
        !self.pci.is_empty() && self.pci == disk.pci && (self.scsi.is_none() || self.scsi == disk.scsi)
    }
}
