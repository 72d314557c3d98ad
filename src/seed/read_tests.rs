//! Tests what is reported when a seed is unreadable, names no address, or has unusable values.

use super::*;

#[test]
fn a_failed_read_is_not_taken_for_a_missing_drive() {
    let machine = Machine::flashed("");
    let is_incomplete = |esp: &str, devices: &[&str]| {
        let devices = devices.iter().map(|name| machine.at(name)).collect();
        read(Some(&machine.at(esp)), devices, &Said::default()).is_incomplete
    };
    // A directory stands in for a failing device: it opens, but every read fails.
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

#[test]
fn every_value_of_a_drive_that_is_unused_or_cannot_work_is_reported() {
    let machine = Machine::flashed("");
    let fixed = |keys: &str| format!("{NETWORK}    {keys}\n");
    for (user_data, network, words) in [
        ("", fixed("mtu: 68"), "not using the MTU \"68\""),
        ("", fixed("match: {macaddress: '52:54:00'}"), "not using the malformed MAC address"),
        ("", fixed("nameservers: {addresses: [dns.example]}"), "not using the resolver \"dns.example\""),
        ("", fixed("gateway4: 203.0.113.7"), "gateway is the node's own address"),
        ("", fixed("gatway4: 203.0.113.1"), "gateway is not set"),
        ("", NETWORK.replace("]", ", 192.0.2.7/24]"), "all but one of 2"),
        ("", NETWORK.replace(".7/", ".255/"), "broadcast address"),
        ("", NETWORK.replace("/24", "/33"), "trying DHCP"),
        ("", NETWORK.replace("203.0.113.7/24", "'2001:db8::2/64'"), "trying DHCP"),
        ("", NETWORK.replace("ethernets", "ethernet"), "trying DHCP"),
        ("", NETWORK.replace("ethernets", "bonds"), "trying DHCP"),
        ("update.url = 'https://a:0'", String::new(), "update.url has no valid port"),
    ] {
        machine.attach("iso9660", user_data, &network);
        let said = Said::default();
        read(None, vec![machine.at("drive")], &said);
        assert!(said.0.borrow().contains(words), "{words}: {}", *said.0.borrow());
    }
}
