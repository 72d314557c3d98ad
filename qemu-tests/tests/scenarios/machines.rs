//! The disks and network cards of providers, as far as QEMU has them: with each a node finds its root and shows its code. SATA is in
//! `secure_boot`.

use std::sync::Arc;

use orama_testing::wait::blocking::within;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::net::Namespace;
use qemu_tests::node;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::BOOT_LIMIT;
use qemu_tests::vm::{Devices, Machine};

#[test]
fn nvme_and_e1000e() {
    boots("machines-nvme", Devices { disk: "nvme,serial=1", card: "e1000e", ..Devices::VIRTIO });
}

#[test]
fn virtio_scsi() {
    boots(
        "machines-scsi",
        Devices { controller: Some("virtio-scsi-pci"), disk: "scsi-hd", ..Devices::VIRTIO },
    );
}

#[test]
fn vmware() {
    boots(
        "machines-vmware",
        Devices { controller: Some("pvscsi"), disk: "scsi-hd", card: "vmxnet3", processor: "max" },
    );
}

#[test]
fn proxmox_defaults() {
    boots(
        "machines-lsi",
        Devices { controller: Some("lsi53c895a"), disk: "scsi-hd", card: "e1000", ..Devices::VIRTIO },
    );
}

#[test]
fn a_controller_without_a_driver_is_named() {
    let devices = Devices { controller: Some("megasas"), disk: "scsi-hd", ..Devices::VIRTIO };
    let (_network, mut machine) = start("machines-unknown", devices);
    machine.wait_for("no driver for the controller 1000:0060", BOOT_LIMIT).or_fail();
}

fn start(name: &str, devices: Devices) -> (Arc<Namespace>, Machine) {
    let artifacts = Artifacts::from_environment().or_fail();
    let (network, folder) = (Arc::new(Namespace::create().or_fail()), artifacts.run_folder(name).or_fail());
    let mut machine =
        Machine::new(Arc::clone(&network), &folder, &artifacts.image(Image::Small).or_fail()).or_fail();
    machine.set_devices(devices);
    machine.power_on().or_fail();
    (network, machine)
}

fn boots(name: &str, devices: Devices) {
    let (network, mut machine) = start(name, devices);
    machine.wait_for("orama: registration code", BOOT_LIMIT).or_fail();
    // The lease may come after the code.
    within(BOOT_LIMIT, "an answer on port 9999", || node::registration_code(&network).map(drop));
}
