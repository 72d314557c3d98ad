//! One disk under both kinds of firmware, on machines that lack a serial port or RDRAND, or have the image twice.
//! GRUB's choice of entry is tested in crates/image, without a kernel.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use qemu_tests::artifacts::Image;
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::{BOOT_LIMIT, machine_alone};
use qemu_tests::vm::{Devices, Machine, Start};

#[test]
fn bios_boots_a_bare_machine_from_one_of_two_copies() {
    let mut machine = machine_alone("firmware-bios", Image::Small);
    machine.start_from(Start::Bios);
    machine.set_devices(Devices { processor: "kvm64", ..Devices::VIRTIO });
    let (screen, copy) = (Screen::instead_of_serial_port(&mut machine), attach_copy(&mut machine));
    machine.power_on().or_fail();
    screen.wait_for("orama: registration code");
    machine.power_cut().or_fail();
    assert!(entries(&machine.disk()).contains("+2-1.efi"), "the boot was not counted");
    assert!(is_untouched(&copy));
}

#[test]
fn uefi_boots_one_of_two_copies() {
    let mut machine = machine_alone("firmware-uefi", Image::Small);
    machine.start_from(Start::Firmware);
    // Good on both disks, as after a snapshot: only the firmware's boot option tells them apart.
    let esp = format!("{}@@1M", machine.disk().display());
    let renamed = Command::new("mren").args(["-i", &esp, "::EFI/Linux/*+3.efi", "oramaos.efi"]).status();
    assert!(renamed.or_fail().success());
    let copy = attach_copy(&mut machine);
    machine.power_on().or_fail();
    machine.wait_for("orama: registration code", BOOT_LIMIT).or_fail();
    assert!(is_untouched(&copy) && !is_untouched(&machine.disk()));
}

#[test]
fn the_reason_for_a_panic_stays_on_the_screen() {
    let mut machine = machine_alone("firmware-panic", Image::Small);
    machine.start_from(Start::Bios);
    machine.never_reboot();
    machine.add_qemu_arguments(["-no-shutdown"]);
    let screen = Screen::instead_of_serial_port(&mut machine);
    let rootfs = disk::partition(&machine.disk(), "orama-rootfs-a").or_fail();
    disk::flip_bit(&machine.disk(), rootfs.offset).or_fail();
    machine.power_on().or_fail();
    let shown = screen.wait_for("Rebooting in");
    assert!(shown.contains("is corrupted") && shown.contains("Kernel panic"), "{shown}");
}

/// A copy of the machine's disk, which the firmware does not boot.
fn attach_copy(machine: &mut Machine) -> PathBuf {
    let copy = machine.disk().with_file_name("copy.img");
    assert!(
        Command::new("cp").arg("--sparse=always").args([&machine.disk(), &copy]).status().or_fail().success()
    );
    let drive = format!("if=none,id=copy,format=raw,file={}", copy.display());
    machine.add_qemu_arguments(["-drive", &drive, "-device", "virtio-blk-pci,drive=copy"]);
    copy
}

fn entries(disk: &Path) -> String {
    let listed =
        Command::new("mdir").args(["-b", "-i", &format!("{}@@1M", disk.display()), "::EFI/Linux"]).output();
    String::from_utf8_lossy(&listed.or_fail().stdout).into_owned()
}

/// No boot has left a record at the end of slot A.
fn is_untouched(disk: &Path) -> bool {
    let (slot, mut record) = (disk::partition(disk, "orama-rootfs-a").or_fail(), vec![0; 1 << 20]);
    std::fs::File::open(disk)
        .or_fail()
        .read_exact_at(&mut record, slot.offset + slot.length - (1 << 20))
        .or_fail();
    record.iter().all(|byte| *byte == 0)
}

/// A VGA card in text mode, read through QEMU's monitor.
struct Screen(tempfile::TempDir);

impl Screen {
    fn instead_of_serial_port(machine: &mut Machine) -> Self {
        let folder = tempfile::tempdir().or_fail();
        let monitor = format!("unix:{},server=on,wait=off", folder.path().join("monitor").display());
        machine.remove_serial_port();
        machine.add_qemu_arguments(["-device", "VGA", "-qmp", &monitor]);
        Self(folder)
    }

    /// The 25 lines that are visible when one of them has this text.
    fn wait_for(&self, text: &str) -> String {
        let started = Instant::now();
        loop {
            let shown = self.read().unwrap_or_else(|error| error.to_string());
            if shown.contains(text) {
                return shown;
            }
            assert!(started.elapsed() < BOOT_LIMIT, "no {text:?} on the screen:\n{shown}");
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// The kernel scrolls by moving the visible part through the card's 32 KiB.
    fn read(&self) -> std::io::Result<String> {
        let (mut monitor, file) =
            (UnixStream::connect(self.0.path().join("monitor"))?, self.0.path().join("text"));
        monitor.set_read_timeout(Some(BOOT_LIMIT))?;
        let save = serde_json::json!({ "execute": "pmemsave", "arguments": { "val": 0xb8000, "size": 32768, "filename": file } });
        writeln!(monitor, "{{\"execute\": \"qmp_capabilities\"}}\n{save}")?;
        let is_answer = |line: &String| line.starts_with("{\"return\"") || line.starts_with("{\"error\"");
        BufReader::new(monitor).lines().map_while(Result::ok).filter(is_answer).nth(1);
        // Each character is followed by its colour.
        let text: Vec<u8> =
            std::fs::read(file)?.into_iter().step_by(2).map(|byte| byte.clamp(b' ', b'~')).collect();
        let mut lines: Vec<_> =
            text.as_chunks::<80>().0.iter().map(|line| String::from_utf8_lossy(line)).collect();
        while lines.pop_if(|line| line.trim().is_empty()).is_some() {}
        // The cursor has the last line.
        Ok(lines[lines.len().saturating_sub(24)..].join("\n"))
    }
}
