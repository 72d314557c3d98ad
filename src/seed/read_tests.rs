//! What is known when a seed names no address.

use super::*;

#[test]
fn a_failed_read_is_not_taken_for_a_missing_drive() {
    let machine = Machine::flashed("");
    let is_incomplete = |esp: &str, devices: &[&str]| {
        let devices = devices.iter().map(|name| machine.at(name)).collect();
        read(Some(&machine.at(esp)), devices, &Said::default()).is_incomplete
    };
    // A folder opens, but every read of it fails.
    fs::create_dir(machine.at("failing")).unwrap();
    fs::write(machine.at("short"), [0; 1024]).unwrap();
    assert!(!is_incomplete("esp", &["absent", "short", "esp"]));
    assert!(is_incomplete("esp", &["failing"]) && is_incomplete("failing", &[]));

    machine.attach("iso9660", "#cloud-config\n", NETWORK);
    assert!(!is_incomplete("esp", &["failing", "drive"]));
    machine.attach("iso9660", vec![b'#'; 70_000], NETWORK);
    assert!(is_incomplete("esp", &["drive"]));
}

#[test]
fn a_drive_with_dhcp_names_that_network_but_leaves_the_images_own() {
    let machine = Machine::flashed(&owner(ALICE));
    let image = "[network.mode.static]\naddress = '192.0.2.1/24'\n";
    assert_eq!(machine.boot(image).network, None);
    for (network, expected) in [
        ("version: 2\nethernets: {eth0: {dhcp4: true}}\n", Some(UplinkConfig::default())),
        ("version: 3\n", None),
    ] {
        machine.attach("iso9660", "#cloud-config\n", network);
        let boot = machine.boot(image);
        assert_eq!(boot.network, expected, "{}", boot.said);
        assert_ne!(boot.config.network.mode, Mode::Dhcp);
    }
}
