//! A server with a SATA disk, an Intel card, a TPM and Secure Boot. It takes its owner's key at the first boot, takes only releases that it
//! could start, and starts nothing else that somebody puts on its boot partition. Its disk is no node anywhere else.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orama_protocol::agent::Status;
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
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
    publisher.publish(Image::UnsignedNext).or_fail();
    scenario.machine.set_devices(Devices {
        processor: "max",
        controller: None,
        disk: "ide-hd",
        card: "e1000e",
    });
    scenario.machine.set_tpm(Some("tpm"));
    scenario.machine.start_from(Start::SecureFirmware);
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("Enrolling secure boot keys", BOOT_LIMIT).or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let recovery = folder.join("recovery").display().to_string();
    let token = scenario.operator.invite("1h").or_fail();
    as_owner(
        &scenario,
        &["node", "enroll", "--node-ip", "127.0.0.2", "--token", &token, "--recovery", &recovery],
    );
    let id = "node-10.0.0.2";
    let status = scenario.wait_healthy(id).or_fail();
    assert!(status.secure_boot && status.tpm.contains("is sealed"), "{}", status.tpm);
    let shown = scenario.operator.show(&["node", "status", id]).or_fail();
    println!("{shown}");
    assert!(shown.contains("is sealed"), "{shown}");
    let network = scenario.operator.show(&["node", "status", id, "--network"]).or_fail();
    assert!(network.contains("WireGuard") && !network.contains("enrollment"), "{network}");

    let refuses = |status: &Status| status.update.contains("Secure Boot would not start the release");
    scenario.wait_status(id, "one that refuses", UPDATE_LIMIT, refuses).or_fail();
    publisher.publish(Image::SignedNext).or_fail();
    scenario.operator.look_for_releases(id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.5.0", UPDATE_LIMIT).or_fail();
    scenario.machine.wait_for("slot b, root verified", BOOT_LIMIT).or_fail();
    scenario.machine.wait_for("orama: volume open", BOOT_LIMIT).or_fail();
    is_a_node_only_here(&mut scenario);

    // The owner's own kernel image with another command line; then somebody else's in place of the boot loader.
    let uki = |image, name| artifacts.release_source(image).or_fail().join(name);
    let mut edited = std::fs::read(uki(Image::SignedNext, "oramaos-0.5.0.efi")).or_fail();
    let at = edited.windows(14).position(|word| word == b"init_on_free=1").expect("its command line");
    edited[at + 13] = b'0';
    std::fs::write(folder.join("edited"), edited).or_fail();
    does_not_start(&mut scenario.machine, &folder.join("edited"), "::EFI/Linux");
    does_not_start(&mut scenario.machine, &uki(Image::UnsignedNext, "oramaos-0.2.0.efi"), "::EFI/BOOT");
}

/// Firmware that would start any kernel, a machine without a TPM, and one with another; to which the owner then moves it.
fn is_a_node_only_here(scenario: &mut Scenario) {
    scenario.machine.set_devices(Devices { disk: "ide-hd", ..Devices::VIRTIO });
    scenario.machine.power_cut().or_fail();
    let settings = std::fs::read(scenario.machine.variables()).or_fail();
    scenario.machine.reset_firmware().or_fail();
    on_esp(&scenario.machine, "mdeltree", &["::loader/keys"]);

    for (tpm, why) in
        [(Some("tpm"), "Secure Boot settings"), (None, "has no TPM"), (Some("other-tpm"), "was cleared")]
    {
        scenario.machine.set_tpm(tpm);
        scenario.machine.power_on().or_fail();
        let line = scenario.machine.wait_for("cannot unseal the early state", BOOT_LIMIT).or_fail();
        assert!(line.contains(why), "{line}");
        scenario.machine.power_cut().or_fail();
    }
    let sealed_header = |scenario: &Scenario| {
        let header =
            disk::Header::cut_out(&scenario.machine.disk(), &scenario.cluster.folder().join("header"))
                .or_fail();
        assert!(
            header.token().or_fail().expect("a token")["key"]["tpm"].is_string()
                && header.early_state().is_err()
        );
        header
    };
    let header = sealed_header(scenario);
    std::fs::File::options().write(true).open(header.path()).and_then(|file| file.set_len(4 << 20)).or_fail();
    as_owner(scenario, &["node", "unseal", header.path().to_str().expect("text")]);
    header.put_back(&scenario.machine.disk()).or_fail();
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("orama: the volume key is split", BOOT_LIMIT).or_fail();
    scenario.machine.power_cut().or_fail();
    sealed_header(scenario);
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("orama: shares gathered", BOOT_LIMIT).or_fail();
    scenario.machine.power_cut().or_fail();
    std::fs::write(scenario.machine.variables(), settings).or_fail();
}

/// With the wallet that the image names.
fn as_owner(scenario: &Scenario, arguments: &[&str]) {
    let [keystore, password] =
        ["keystore", "password"].map(|name| scenario.cluster.folder().join(name).display().to_string());
    let wallet = Keystore::write(&SecretKey::from_bytes(&[0x11; 32]).or_fail(), b"secret", Cost::Cheap);
    std::fs::write(&keystore, wallet.or_fail()).and_then(|()| std::fs::write(&password, "secret")).or_fail();
    let files = ["--keystore", &keystore, "--password-file", &password];
    let output = scenario.operator.run(&[arguments, &files].concat()).or_fail();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The program takes the place of all in this folder of the boot partition.
fn does_not_start(machine: &mut Machine, program: &Path, folder: &str) {
    on_esp(machine, "mdel", &[&format!("{folder}/*")]);
    on_esp(machine, "mcopy", &[program.to_str().expect("text"), &format!("{folder}/BOOTX64.EFI")]);
    machine.power_on().or_fail();
    machine.wait_for("Access Denied", BOOT_LIMIT).or_fail();
    machine.power_cut().or_fail();
}

fn on_esp(machine: &Machine, tool: &str, arguments: &[&str]) {
    let esp =
        format!("{}@@{}", machine.disk().display(), disk::partition(&machine.disk(), "ESP").or_fail().offset);
    assert!(Command::new(tool).args(["-i", &esp]).args(arguments).status().or_fail().success(), "{tool}");
}
