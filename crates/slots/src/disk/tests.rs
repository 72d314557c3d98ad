//! The search on fixture trees that look like sysfs, /dev and efivarfs.

use std::fs;
use std::os::unix::fs::symlink;

use super::gpt::tests::disk_with;
use super::*;
use crate::bios::{STATE_FILE, environment_block};
use crate::efivar::tests::{store, store_boot_option};
use crate::esp::tests::partition;

struct Machine {
    root: tempfile::TempDir,
    bios: Option<Booted>,
}

impl Machine {
    fn new() -> Machine {
        let root = tempfile::tempdir().unwrap();
        for folder in ["class", "devices", "dev", "efi"] {
            fs::create_dir(root.path().join(folder)).unwrap();
        }
        Machine { root, bios: None }
    }

    /// A disk, with or without its path in sysfs, whose partitions carry these names; the n-th partition id is `id` with n as its last byte.
    fn disk(self, disk: &str, joint: &str, id: u8, names: &[&str]) -> Machine {
        let real = self.root.path().join("devices").join(disk);
        let disk = disk.rsplit('/').next().unwrap();
        fs::create_dir_all(&real).unwrap();
        fs::write(real.join("uevent"), format!("MAJOR=254\nMINOR=0\nDEVNAME={disk}\nDEVTYPE=disk\n"))
            .unwrap();
        symlink(&real, self.root.path().join("class").join(disk)).unwrap();
        let mut ids = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let device = format!("{disk}{joint}{}", index + 1);
            let real = real.join(&device);
            fs::create_dir(&real).unwrap();
            let uevent =
                format!("DEVNAME={device}\nDEVTYPE=partition\nPARTN={}\nPARTNAME={name}\n", index + 1);
            fs::write(real.join("uevent"), uevent).unwrap();
            symlink(&real, self.root.path().join("class").join(&device)).unwrap();
            let mut raw = [id; 16];
            raw[15] = index as u8;
            ids.push(raw);
        }
        fs::write(self.root.path().join("dev").join(disk), disk_with(&ids)).unwrap();
        self
    }

    fn booted(self, id: &str) -> Machine {
        store(&self.root.path().join("efi"), "LoaderDevicePartUUID", id);
        self
    }

    fn find(&self) -> Result<BootDisk, FindDiskError> {
        let root = self.root.path();
        let [block_class, dev, efivars] = &["class", "dev", "efi"].map(|name| root.join(name));
        BootDisk::find_at(&Places { block_class, dev, efivars }, self.bios.as_ref())
    }

    fn found(&self) -> String {
        self.find().unwrap().disk.file_name().unwrap().to_str().unwrap().to_owned()
    }
}

#[test]
fn the_only_disk_with_our_names_is_found_whatever_its_driver() {
    for (disk, joint) in [("vda", ""), ("sda", ""), ("nvme0n1", "p")] {
        let machine =
            Machine::new().disk(disk, joint, 7, &PARTITION_NAMES).disk("sdz", "", 8, &["ESP", "debian"]);
        let found = machine.find().unwrap();
        let dev = machine.root.path().join("dev");
        assert_eq!(found.disk, dev.join(disk));
        assert_eq!(found.esp, dev.join(format!("{disk}{joint}1")));
        assert_eq!(found.rootfs(Slot::A), dev.join(format!("{disk}{joint}2")));
        assert_eq!(found.rootfs(Slot::B), dev.join(format!("{disk}{joint}3")));
        assert_eq!(found.data, dev.join(format!("{disk}{joint}4")));
    }
}

#[test]
fn partition_order_does_not_matter() {
    let machine =
        Machine::new().disk("vda", "", 7, &["orama-data", "orama-rootfs-b", "ESP", "orama-rootfs-a"]);
    assert!(machine.find().unwrap().data.ends_with("vda1"));
    assert!(machine.find().unwrap().rootfs_a.ends_with("vda4"));
}

#[test]
fn the_firmware_decides_between_two() {
    let two =
        || Machine::new().disk("vda", "", 0x11, &PARTITION_NAMES).disk("vdb", "", 0x22, &PARTITION_NAMES);
    assert!(matches!(two().find(), Err(FindDiskError::Ambiguous { disks }) if disks == ["vda", "vdb"]));
    assert_eq!(two().booted("22222222-2222-2222-2222-222222222200").found(), "vdb");
    assert_eq!(two().booted("11111111-1111-1111-1111-111111111100").found(), "vda");
    assert!(matches!(
        two().booted("33333333-3333-3333-3333-333333333300").find(),
        Err(FindDiskError::BootedElsewhere { .. })
    ));
}

#[test]
fn firmware_letters_may_be_upper_case() {
    let machine = Machine::new().disk("vda", "", 0xab, &PARTITION_NAMES);
    assert_eq!(machine.booted("ABABABAB-ABAB-ABAB-ABAB-ABABABABAB00").found(), "vda");
}

#[test]
fn a_cloned_disk_is_named_not_guessed() {
    let machine =
        Machine::new().disk("vda", "", 0x11, &PARTITION_NAMES).disk("vdb", "", 0x11, &PARTITION_NAMES);
    let error = machine.booted("11111111-1111-1111-1111-111111111100").find().unwrap_err();
    assert!(matches!(&error, FindDiskError::Clones { .. }));
    assert!(error.to_string().ends_with("vda, vdb"), "{error}");
}

/// One image on the disks at these places, with these files on their ESPs.
fn copies(disks: [(&str, &str, &[u8]); 2]) -> Machine {
    disks.into_iter().fold(Machine::new(), |machine, (disk, name, contents)| {
        let esp = machine.root.path().join(format!("dev/{}1", disk.rsplit('/').next().unwrap()));
        partition(&esp, &[(name, contents)]);
        machine.disk(disk, "", 0x11, &PARTITION_NAMES)
    })
}

const COPIED_ID: &str = "11111111-1111-1111-1111-111111111100";

#[test]
fn of_two_copies_the_one_with_the_booted_entry_is_taken() {
    let machine = copies([("vda", "os-1+3.efi", b"x"), ("vdb", "os-1+2-1.efi", b"x")]).booted(COPIED_ID);
    store(&machine.root.path().join("efi"), "LoaderBootCountPath", "\\EFI\\Linux\\os-1+2-1.efi");
    assert_eq!(machine.found(), "vdb");
    let machine = copies([("vda", "os-1+3.efi", b"x"), ("vdb", "os-1.efi", b"x")]).booted(COPIED_ID);
    store(&machine.root.path().join("efi"), "LoaderEntrySelected", "os-1.efi");
    assert_eq!(machine.found(), "vdb");
}

#[test]
fn a_snapshot_is_told_from_the_booted_disk_by_where_it_is_attached() {
    const PCI: &[u8] = &[1, 1, 6, 0, 0, 0x1c];
    const END: &[u8] = &[0x7f, 0xff, 4, 0];
    let scsi = |unit| format!("pci0000:00/0000:00:1c.0/virtio1/host0/target0:0:0/0:0:0:{unit}/block");
    let virtio = |slot| format!("pci0000:00/0000:00:{slot}.0/virtio1/block");
    for (first, second, path, found) in [
        (virtio("03"), virtio("1c"), [PCI, END].concat(), Some("sdb")),
        (scsi(0), scsi(1), [PCI, &[3, 2, 8, 0, 0, 0, 1, 0], END].concat(), Some("sdb")),
        (scsi(0), scsi(1), [PCI, END].concat(), None),
        (virtio("03"), virtio("1c"), vec![1, 1, 0, 0, 1, 1, 99, 0], None),
    ] {
        let machine = copies([
            (&format!("{first}/sda"), "os-1.efi", b"x"),
            (&format!("{second}/sdb"), "os-1.efi", b"x"),
        ]);
        let machine = machine.booted(COPIED_ID);
        store(&machine.root.path().join("efi"), "LoaderEntrySelected", "os-1.efi");
        store_boot_option(&machine.root.path().join("efi"), &path);
        assert_eq!(machine.find().is_ok().then(|| machine.found()).as_deref(), found, "{path:?}");
    }
}

#[test]
fn under_a_bios_the_copy_that_grub_stamped_is_taken() {
    let [old, new] = ["1.1", "1.2"].map(|stamp| environment_block(&[("stamp", stamp)], 512).unwrap());
    let mut machine = copies([("vda", STATE_FILE, &old), ("vdb", STATE_FILE, &new)]);
    machine.bios = Booted::parse("orama.boot=os-1.efi:1:1.2");
    assert_eq!(machine.found(), "vdb");
    machine.bios = Booted::parse("orama.boot=os-1.efi:1:1.3");
    assert!(matches!(machine.find(), Err(FindDiskError::Ambiguous { .. })));
}

#[test]
fn the_agent_takes_the_disk_that_its_root_is_on() {
    let machine =
        Machine::new().disk("vda", "", 0x11, &PARTITION_NAMES).disk("vdb", "", 0x11, &PARTITION_NAMES);
    let (class, mapper) = (machine.root.path().join("class"), machine.root.path().join("class/dm-0"));
    ["dm", "slaves"].iter().for_each(|folder| fs::create_dir_all(mapper.join(folder)).unwrap());
    fs::write(mapper.join("dm/name"), "orama-root\n").unwrap();
    symlink(class.join("vdb2"), mapper.join("slaves/vdb2")).unwrap();
    assert_eq!(machine.found(), "vdb");
}

#[test]
fn a_single_disk_that_was_not_booted_is_refused() {
    let machine = Machine::new().disk("vda", "", 0x11, &PARTITION_NAMES);
    assert!(matches!(
        machine.booted("99999999-1111-1111-1111-111111111100").find(),
        Err(FindDiskError::BootedElsewhere { .. })
    ));
}

#[test]
fn missing_and_doubled_partitions_are_refused() {
    assert!(matches!(
        Machine::new().disk("vda", "", 1, &PARTITION_NAMES[..3]).find(),
        Err(FindDiskError::NoDisk)
    ));
    let names = ["ESP", "orama-rootfs-a", "orama-rootfs-b", "orama-data", "orama-data"];
    assert!(matches!(
        Machine::new().disk("vda", "", 1, &names).find(),
        Err(FindDiskError::DoubledName { name, .. }) if name == "orama-data"
    ));
}

#[test]
fn a_device_name_cannot_leave_dev() {
    let text = "DEVNAME=../etc/passwd\nDEVTYPE=partition\nPARTNAME=orama-data\n";
    assert_eq!(parse_uevent(text), Err("no usable DEVNAME"));
}
