//! A damaged disk: with a flipped bit in the root file system the kernel stops, with one that does not answer the machine is
//! reset, and there is never a running node.

use qemu_tests::artifacts::Image;
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::{BOOT_LIMIT, machine_alone};
use qemu_tests::vm::{PANIC, Start};

/// The last line of a kernel that has panicked; it has saved its log by then.
const LAST_WORDS: &str = "Rebooting in ";

#[test]
fn one_flipped_bit_in_the_first_block_is_a_panic() {
    boots_into_a_panic("verity-first-block", u64::MAX);
}

/// Wherever the blocks lie that a boot reads: one flipped bit in every MiB hits them.
#[test]
fn flipped_bits_all_over_the_root_are_a_panic() {
    boots_into_a_panic("verity-all-over", 1 << 20);
}

#[test]
fn the_next_boot_tells_why_the_last_one_panicked() {
    let mut machine = machine_alone("verity-last-panic", Image::Small);
    // The kernel leaves its last words in the firmware's variables.
    machine.start_from(Start::Firmware);
    let rootfs = disk::partition(&machine.disk(), "orama-rootfs-a").or_fail();
    disk::flip_bit(&machine.disk(), rootfs.offset).or_fail();
    machine.power_on().or_fail();
    machine.wait_for(PANIC, BOOT_LIMIT).or_fail();
    machine.wait_for(LAST_WORDS, BOOT_LIMIT).or_fail();
    machine.power_cut().or_fail();
    disk::flip_bit(&machine.disk(), rootfs.offset).or_fail();
    machine.power_on().or_fail();
    machine.wait_for("slot a verified", BOOT_LIMIT).or_fail();
    let line = machine.wait_for(PANIC, BOOT_LIMIT).or_fail();
    assert!(line.contains("last panic: ") && line.contains("verity"), "{line}");
}

/// Else a release that hangs would hold the node until somebody comes: nothing counts a boot that does not end.
#[test]
fn a_boot_that_stands_still_is_reset() {
    let mut machine = machine_alone("verity-stalled", Image::Small);
    machine.stall_disk();
    machine.power_on().or_fail();
    machine.wait_for("Initiating system reboot", BOOT_LIMIT).or_fail();
}

fn boots_into_a_panic(name: &str, every_bytes: u64) {
    let mut machine = machine_alone(name, Image::Small);
    let rootfs = disk::partition(&machine.disk(), "orama-rootfs-a").or_fail();
    let mut offset = 0;
    while offset < rootfs.length {
        disk::flip_bit(&machine.disk(), rootfs.offset + offset).or_fail();
        offset = offset.saturating_add(every_bytes);
    }
    machine.power_on().or_fail();
    let line = machine.wait_for(PANIC, BOOT_LIMIT).or_fail();
    assert!(line.contains("verity"), "the panic is not about dm-verity: {line}");
    machine.wait_for(LAST_WORDS, BOOT_LIMIT).or_fail();
    let lines = machine.console().lines_from(0).or_fail();
    for never in ["is PID 1", "phase running", "registration code", "phase enrolling"] {
        assert!(!lines.iter().any(|line| line.contains(never)), "{never:?} after a damaged root");
    }
}
