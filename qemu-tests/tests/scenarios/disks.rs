//! Disks that are not as the image left the builder. A node boots from them, or says what is wrong.

use std::fs::File;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use qemu_tests::artifacts::Image;
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::process::search_path;
use qemu_tests::scenario::{BOOT_LIMIT, Scenario, machine_alone};
use qemu_tests::vm::{Devices, Machine, Start};

#[test]
fn eight_terabytes_in_sectors_of_4096_bytes_are_a_node() {
    let mut scenario = Scenario::prepare("disks-large", Image::LargeSectors).or_fail();
    resize(&scenario.machine, 8_000_000_000_000);
    let disk = "nvme,serial=1,logical_block_size=4096,physical_block_size=4096";
    scenario.machine.set_devices(Devices { disk, ..Devices::VIRTIO });
    scenario.machine.start_from(Start::Firmware);
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    // The end of its trial is a write to the boot partition.
    let esp = format!("{}@@1M", scenario.machine.disk().display());
    let is_good = |_| {
        std::thread::sleep(Duration::from_secs(1));
        let names = Command::new("mdir").args(["-b", "-i", &esp, "::EFI/Linux"]).output().or_fail().stdout;
        String::from_utf8_lossy(&names).contains(".efi\n") && !names.contains(&b'+')
    };
    assert!((0..BOOT_LIMIT.as_secs()).any(is_good), "the boot entry keeps its counter");
    scenario.enroll().or_fail();
    scenario.machine.wait_for("orama: phase running", BOOT_LIMIT).or_fail();
    scenario.machine.power_cut().or_fail();
    let table = fdisk(&scenario.machine, "4096", "p\nq\n");
    assert!(table.contains(" 7.3T "), "{table}");
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("orama: phase running", BOOT_LIMIT).or_fail();
}

#[test]
fn one_gigabyte_is_too_small() {
    says("disks-small", "is the disk smaller than the image", |machine| resize(machine, 1_000_000_000));
}

#[test]
fn an_image_that_was_written_in_part_has_no_root() {
    says("disks-truncated", "orama-init: no slot", |machine| {
        resize(machine, disk::partition(&machine.disk(), "orama-rootfs-a").or_fail().offset + (20 << 20));
        resize(machine, 2 << 30);
    });
}

#[test]
fn swapped_slots_are_found_by_their_hash() {
    says("disks-swapped", "slot b, root verified", |machine| {
        fdisk(machine, "512", "x\nn\n2\norama-rootfs-b\nn\n3\norama-rootfs-a\nr\nw\n");
    });
}

#[test]
fn between_two_boot_partitions_nobody_guesses() {
    says("disks-second-esp", "two partitions named ESP", |machine| {
        resize(machine, 2 << 30);
        fdisk(machine, "512", "n\n5\n\n\nx\nn\n5\nESP\nr\nw\n");
    });
}

fn says(name: &str, words: &str, change: impl Fn(&Machine)) {
    let mut machine = machine_alone(name, Image::Small);
    change(&machine);
    machine.power_on().or_fail();
    machine.wait_for(words, BOOT_LIMIT).or_fail();
}

fn resize(machine: &Machine, bytes: u64) {
    File::options().write(true).open(machine.disk()).and_then(|file| file.set_len(bytes)).or_fail();
}

fn fdisk(machine: &Machine, sector_bytes: &str, keys: &str) -> String {
    let mut fdisk = Command::new("fdisk");
    fdisk.env("PATH", search_path()).env("LC_ALL", "C").args(["-b", sector_bytes]).arg(machine.disk());
    let mut fdisk = fdisk.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().or_fail();
    fdisk.stdin.take().expect("a pipe").write_all(keys.as_bytes()).or_fail();
    String::from_utf8(fdisk.wait_with_output().or_fail().stdout).or_fail()
}
