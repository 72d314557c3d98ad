//! The deployment guide on imitations of three providers, from one image that names no owner, gateway or network:
//! flash, boot, enroll with nothing but an invite, verify. They keep their settings through a reboot and an update.
//!
//! * Hetzner: BIOS, a /32 lease with an off-link gateway, and the owner from `image customize`.
//! * Vultr: UEFI, a private card without a router before the public one, and the owner by the console code.
//! * DigitalOcean: BIOS, no DHCP, and a static address and the owner from a config drive.
//!
//! Machines made of processes have no BIOS, second card or drive: there, the third is customized with its address.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use orama_protocol::update::UpdateState;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::backend::Backend;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::BOOT_LIMIT;
use qemu_tests::segment;
use qemu_tests::vm::{Console, Devices, Start};
use serde_json::Value;

use crate::examples::kit::{self, UPDATE_URL};

const HETZNER: usize = 0;
const VULTR: usize = 1;
const DIGITALOCEAN: usize = 2;
const ALL: [usize; 3] = [HETZNER, VULTR, DIGITALOCEAN];

const HETZNER_GATEWAY: &str = "172.31.1.1";
/// The host, as the segment's machines see it.
const ROUTER: &str = "10.0.2.2";
/// Closed for one minute a day.
const WINDOW: &str = "00:01-00:00";
/// Fetching, writing and reading back a release on an emulated machine.
const UPDATE_LIMIT: Duration = Duration::from_secs(1200);

#[test]
fn three_providers_machines_from_one_image_enroll_reboot_and_update() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "providers", Image::Generic, 3).or_fail();
    imitate_networks(&mut owned);
    flash(&mut owned, &artifacts);
    owned.fleet.machine(VULTR).power_on().or_fail();
    owned.fleet.machine(DIGITALOCEAN).power_on().or_fail();
    owned.fleet.start_enrolling(HETZNER..VULTR).or_fail();
    let line = owned.fleet.machine(VULTR).wait_for("console code ", BOOT_LIMIT).or_fail();
    let claim = ["--console-code", line.split_whitespace().last().expect("a code")];
    owned.fleet.machine(DIGITALOCEAN).wait_for("orama: registration code", BOOT_LIMIT).or_fail();
    owned.told("three machines wait to be enrolled");

    owned.begins().or_fail();
    let ids = [
        "node-10.0.0.1".to_owned(),
        join_with_an_invite_alone(&owned, &artifacts, VULTR, &claim),
        join_with_an_invite_alone(&owned, &artifacts, DIGITALOCEAN, &[]),
    ];
    let exported = owned.with_wallet(&["node", "export-recovery"]).or_fail();
    assert_eq!(exported["files"].as_array().map(Vec::len), Some(2), "{exported}");
    let settings = owned.fleet.folder().join("settings.toml").display().to_string();
    std::fs::write(&settings, format!("[update]\nwindow = '{WINDOW}'\n")).or_fail();
    owned.with_wallet(&["config", "apply", &settings, "--yes"]).or_fail();
    owned.lead_through(ALL);
    owned.told("they are a cluster");

    // QEMU updates only the machine with GRUB and a config drive, to save time. The scenario `update` covers UEFI.
    let is_emulated = Backend::current() == Backend::Qemu;
    let updated: &[usize] = if is_emulated { &[DIGITALOCEAN] } else { &[DIGITALOCEAN, VULTR, HETZNER] };
    for machine in ALL.into_iter().filter(|machine| !updated.contains(machine)) {
        owned.wait_past_trial(&ids[machine]);
        owned.orama::<Value>(&["node", "update", &ids[machine], "--pause"]).or_fail();
    }
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    publisher.publish(Image::GenericNext).or_fail();
    owned.fleet.power_cut().or_fail();
    ALL.iter().for_each(|machine| owned.fleet.machine(*machine).power_on().or_fail());
    ALL.iter().for_each(|machine| unlock(&mut owned, *machine, &ids[*machine]));
    owned.wait_healthy(3);
    owned.told("they are back after a power outage");

    for id in updated.iter().map(|machine| &ids[*machine]) {
        owned.wait_past_trial(id);
        owned.orama::<Value>(&["node", "update", id, "--check"]).or_fail();
    }
    for &machine in updated {
        update(&mut owned, machine, &ids[machine]);
    }
    owned.wait_healthy(3);
    let state = owned.orama::<Value>(&["config", "status"]).or_fail();
    let fixed = format!("{}/24", owned.fleet.public_address(DIGITALOCEAN));
    for (id, network) in ids.iter().zip(["dhcp", "dhcp", &fixed]) {
        let kept = &state["nodes"][id]["in_use"];
        assert!(kept["network"].as_str().is_some_and(|text| text.starts_with(network)), "{state}");
        assert!(kept["update_window"] == WINDOW && kept["update_url"] == UPDATE_URL, "{state}");
    }
}

fn imitate_networks(owned: &mut OwnedCluster) {
    let network = owned.fleet.network();
    segment::add_router(network, HETZNER_GATEWAY).or_fail();
    let mac = |machine: usize| segment::port(machine as u8).mac;
    let options = [
        format!("--dhcp-mac=set:hetzner,{}", mac(HETZNER)),
        "--dhcp-option=tag:hetzner,option:netmask,255.255.255.255".to_owned(),
        format!("--dhcp-option=tag:hetzner,option:router,{HETZNER_GATEWAY}"),
        format!("--dhcp-mac=set:static,{}", mac(DIGITALOCEAN)),
        "--dhcp-ignore=tag:static".to_owned(),
    ];
    owned.fleet.restart_dhcp_with(&options).or_fail();
    if Backend::current() == Backend::Qemu {
        // A later PCI slot makes the public card the second. A restricted network's leases name no router.
        let vultr = owned.fleet.machine(VULTR);
        vultr.set_devices(Devices { card: "virtio-net-pci,addr=0x10", ..Devices::VIRTIO });
        vultr.add_qemu_arguments(["-netdev", "user,id=private,restrict=on,ipv6=off,net=10.1.96.0/20"]);
        vultr.add_qemu_arguments(["-device", "virtio-net-pci,netdev=private"]);
    }
}

/// The guide's step 1.
fn flash(owned: &mut OwnedCluster, artifacts: &Artifacts) {
    let owner = kit::owner();
    let path = |name: &str| owned.fleet.folder().join(name).display().to_string();
    let [customized, unowned, fixed, drive, user_data, network_config] =
        ["customized.img", "unowned.img", "fixed.img", "seed.iso", "user-data", "network-config"].map(path);
    let generic = artifacts.image(Image::Generic).or_fail().display().to_string();
    let customize = ["image", "customize", &generic, "--update-url", UPDATE_URL];
    owned.orama::<Value>(&[&customize[..], &["--owner", &owner, "--out", &customized]].concat()).or_fail();
    owned.orama::<Value>(&[&customize[..], &["--out", &unowned]].concat()).or_fail();
    let bios = if Backend::current() == Backend::Qemu { Start::Bios } else { Start::Firmware };
    for (machine, image, start) in [(HETZNER, customized, bios.clone()), (VULTR, unowned, Start::Firmware)] {
        owned.fleet.machine(machine).reflash(image.as_ref()).or_fail();
        owned.fleet.machine(machine).start_from(start);
    }

    owned.fleet.machine(DIGITALOCEAN).start_from(bios);
    let port = segment::port(DIGITALOCEAN as u8);
    let address = format!("{}/24", port.address);
    if Backend::current() == Backend::Process {
        let network = ["--owner", &owner, "--address", &address, "--router", ROUTER, "--out", &fixed];
        owned.orama::<Value>(&[&customize[..], &network].concat()).or_fail();
        owned.fleet.machine(DIGITALOCEAN).reflash(fixed.as_ref()).or_fail();
        return;
    }
    std::fs::write(&user_data, format!("[owner]\nwallet = '{owner}'\n[update]\nurl = '{UPDATE_URL}'\n"))
        .or_fail();
    let card =
        format!("match: {{macaddress: '{}'}}\n    addresses: [{address}]\n    gateway4: {ROUTER}", port.mac);
    std::fs::write(&network_config, format!("version: 2\nethernets:\n  public:\n    {card}\n")).or_fail();
    succeeds(Command::new("cloud-localds").args(["-N", &network_config, &drive, &user_data]));
    let machine = owned.fleet.machine(DIGITALOCEAN);
    machine.add_qemu_arguments(["-drive", &format!("if=virtio,format=raw,readonly=on,file={drive}")]);
}

/// The guide's steps 3 and 4. The operator has no wallet, CA file, API key or environment.
fn join_with_an_invite_alone(
    owned: &OwnedCluster,
    artifacts: &Artifacts,
    machine: usize,
    more: &[&str],
) -> String {
    let invite = owned.with_wallet(&["node", "invite", "--expiry", "24h"]).or_fail();
    let token = invite["token"].as_str().expect("a token");
    let gateway = format!("https://{}", owned.fleet.public_address(HETZNER));
    let home = owned.fleet.folder().join(format!("operator-{machine}"));
    let mut orama = owned.fleet.network().command(artifacts.program("orama").or_fail());
    orama.env_clear().env("HOME", home).args(["--json", "node", "enroll"]).args(more);
    orama.args(["--node-ip", &owned.fleet.public_address(machine).to_string()]);
    let enrolled: Value =
        serde_json::from_slice(&succeeds(orama.args(["--token", token, "--gateway", &gateway]))).or_fail();
    owned.wait_healthy(machine + 1);
    enrolled["node_id"].as_str().expect("a node id").to_owned()
}

/// With fewer than six nodes, the wallet keeps their keys.
pub fn unlock(owned: &mut OwnedCluster, machine: usize, id: &str) {
    owned.fleet.machine(machine).wait_for("orama: phase waiting-for-owner", 2 * BOOT_LIMIT).or_fail();
    let (public, file) =
        (owned.fleet.public_address(machine).to_string(), owned.file_of(id).expect("its file"));
    let file = file.display().to_string();
    let key: &[&str] = if machine == HETZNER { &["--genesis"] } else { &["--recovery", &file] };
    owned.with_wallet(&[&["node", "unlock", "--no-wait", "--node-ip", &public], key].concat()).or_fail();
}

fn update(owned: &mut OwnedCluster, machine: usize, id: &str) {
    wait_for_state(owned, id, "0.1.0", UpdateState::Ready);
    // The command would follow the node through its trial, which waits for the wallet.
    let mut console = Console::new(owned.fleet.machine(machine).serial_log().to_owned());
    let from = console.to_end().or_fail();
    owned.interrupt(&["node", "update", id, "--now"], |_| {
        console
            .lines_from(from)
            .or_fail()
            .iter()
            .any(|line| line.contains("orama: rebooting: into release 0.2.0"))
    });
    unlock(owned, machine, id);
    wait_for_state(owned, id, "0.2.0", UpdateState::Idle);
    owned.told(&format!("{id} has passed the trial of the new release"));
}

fn wait_for_state(owned: &OwnedCluster, id: &str, version: &str, state: UpdateState) {
    let began = Instant::now();
    loop {
        let status = owned.status(id);
        if let Ok(status) = &status
            && (status.healthy && status.version == version)
            && status.os_update.as_ref().is_some_and(|update| update.state == state)
        {
            return;
        }
        assert!(began.elapsed() < UPDATE_LIMIT, "{id} is not {state:?} in {version}: {status:?}");
        std::thread::sleep(Backend::current().poll_every());
    }
}

fn succeeds(command: &mut Command) -> Vec<u8> {
    let output = command.stdin(Stdio::null()).output().or_fail();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}
