//! A server with a SATA disk, an Intel card and Secure Boot. It takes its owner's key at the first boot, takes only releases that it
//! could start, and starts nothing else that somebody puts on its boot partition.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orama_protocol::agent::Status;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, Scenario};
use qemu_tests::vm::{Devices, Machine, Start};

/// Looking, fetching, writing and reading back under emulation, after a minute of trial.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn only_what_the_owner_signed_is_installed_and_started() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare("secure-boot", Image::Metal).or_fail();
    let folder = artifacts.folder().join("runs/secure-boot");
    let publisher = Publisher::start(scenario.network(), &artifacts, &folder).or_fail();
    publisher.publish(Image::Next).or_fail();
    scenario.machine.set_devices(Devices {
        processor: "max",
        controller: None,
        disk: "ide-hd",
        card: "e1000e",
    });
    scenario.machine.start_from(Start::SecureFirmware);
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("Enrolling secure boot keys", BOOT_LIMIT).or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let id = &scenario.enroll().or_fail().node_id;
    assert!(scenario.wait_healthy(id).or_fail().secure_boot);
    let network = scenario.operator.show(&["node", "status", id, "--network"]).or_fail();
    assert!(network.contains("WireGuard") && !network.contains("enrollment"), "{network}");

    let refuses = |status: &Status| status.update.contains("Secure Boot would not start the release");
    scenario.wait_status(id, "one that refuses", UPDATE_LIMIT, refuses).or_fail();
    publisher.publish(Image::SignedNext).or_fail();
    scenario.operator.look_for_releases(id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.5.0", UPDATE_LIMIT).or_fail();
    scenario.machine.wait_for("slot b, root verified", BOOT_LIMIT).or_fail();

    // The owner's own kernel image with another command line; then somebody else's in place of the boot loader.
    let uki = |image, name| artifacts.release_source(image).or_fail().join(name);
    let mut edited = std::fs::read(uki(Image::SignedNext, "oramaos-0.5.0.efi")).or_fail();
    let at = edited.windows(14).position(|word| word == b"init_on_free=1").expect("its command line");
    edited[at + 13] = b'0';
    std::fs::write(folder.join("edited"), edited).or_fail();
    does_not_start(&mut scenario.machine, &folder.join("edited"), "::EFI/Linux");
    does_not_start(&mut scenario.machine, &uki(Image::Next, "oramaos-0.2.0.efi"), "::EFI/BOOT");
}

/// The program takes the place of all in this folder of the boot partition.
fn does_not_start(machine: &mut Machine, program: &Path, folder: &str) {
    machine.power_cut().or_fail();
    let esp =
        format!("{}@@{}", machine.disk().display(), disk::partition(&machine.disk(), "ESP").or_fail().offset);
    let run = |command: &mut Command| assert!(command.status().or_fail().success(), "{command:?}");
    run(Command::new("mdel").args(["-i", &esp, &format!("{folder}/*")]));
    run(Command::new("mcopy").args(["-i", &esp]).arg(program).arg(format!("{folder}/BOOTX64.EFI")));
    machine.power_on().or_fail();
    machine.wait_for("Access Denied", BOOT_LIMIT).or_fail();
}
