use super::*;

type Parse = fn(&str) -> Result<Option<Provided>, String>;

fn described(parse: Parse, text: &str) -> String {
    match parse(text).map(|provided| provided.map(|it| it.uplink)) {
        Ok(Some(UplinkConfig { interface, mtu, mode: Mode::Static(fixed), .. })) => {
            let [interface, mtu, router] =
                [interface, mtu.map(|it| it.to_string()), fixed.gateway.map(|it| it.to_string())]
                    .map(|it| it.unwrap_or("-".into()));
            format!("{} via {router} on {interface} mtu {mtu} dns {:?}", fixed.address, fixed.dns)
        }
        Ok(_) => "dhcp".into(),
        Err(why) => why,
    }
}

#[test]
fn the_address_with_the_default_route_is_chosen() {
    let version_1 = "
version: 1
config:
  - type: physical
    name: eth0
    subnets: [{type: static, address: 192.168.5.2/24}]
  - type: physical
    name: eth1
    mac_address: 52:54:00:12:34:5A
    mtu: 1450
    subnets:
      - {type: static, address: '2001:db8::2/64', gateway: '2001:db8::1'}
      - {type: static, address: 203.0.113.7, netmask: 255.255.255.0, gateway: 203.0.113.1}
  - {type: nameserver, address: ['2001:db8::53', 9.9.9.9]}
";
    let version_2 = "
network:
  version: 2
  ethernets:
    a-private: &both
      addresses: [10.1.0.2/16]
      nameservers: {addresses: [9.9.9.9]}
    public:
      <<: *both
      match: {macaddress: '52:54:00:12:34:5a'}
      mtu: 1450
      addresses: [10.19.0.5/16, '2001:db8::2/64', {203.0.113.7/24: {label: main}}]
      routes:
        - {to: default, via: '2001:db8::1'}
        - {to: 198.51.100.0/24, via: 203.0.113.9}
        - {to: 0.0.0.0/0, via: 203.0.113.1, on-link: true}
";
    let openstack = r#"{
        "links": [{"id": "a", "type": "ovs", "mtu": null}, {"id": "b", "type": "phy", "mtu": 1450, "ethernet_mac_address": "52:54:00:12:34:5a"}],
        "networks": [
            {"link": "a", "type": "ipv4_dhcp"},
            {"link": "b", "type": "ipv4", "ip_address": "10.19.0.5", "netmask": "255.255.0.0", "routes": []},
            {"link": "b", "type": "ipv4", "ip_address": "203.0.113.7", "netmask": "255.255.255.0",
             "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "203.0.113.1"}],
             "services": [{"type": "dns", "address": "9.9.9.9"}]}],
        "services": [{"type": "dns", "address": "9.9.9.9"}]}"#;
    for (parse, text) in
        [(network_config as Parse, version_1), (network_config, version_2), (network_data, openstack)]
    {
        let expected = "203.0.113.7/24 via 203.0.113.1 on 52:54:00:12:34:5a mtu 1450 dns [9.9.9.9]";
        assert_eq!(described(parse, text), expected, "{text}");
    }
}

#[test]
fn other_networks_and_mistakes() {
    let ethernets = |text: &str| format!("{{version: 2, ethernets: {{{text}}}}}");
    let fixed = "addresses: [203.0.113.7/32], gateway4: 172.31.1.1";
    let routed = "{version: 1, config: [{type: physical, subnets: [{type: static, address: 203.0.113.7/24}]}, \
                  {type: route, destination: 0.0.0.0/0, gateway: 203.0.113.1}]}";
    for (text, expected) in [
        (ethernets(&format!("ens3: {{{fixed}}}")), "203.0.113.7/32 via 172.31.1.1 on - "),
        (ethernets(&format!("eth0: {{}}, eth1: {{{fixed}}}")), "on eth1"),
        (ethernets("eth0: {addresses: [203.0.113.7/24]}"), "203.0.113.7/24 via -"),
        (ethernets("eth0: {addresses: [203.0.113.7/24], gateway4: Null}"), "203.0.113.7/24 via -"),
        (ethernets("eth0: {addresses: [203.0.113.7/24], gateway4: NULL}"), "203.0.113.7/24 via -"),
        (ethernets("eth0: {dhcp4: True}, eth1: {addresses: [192.168.0.2/24]}"), "dhcp"),
        (routed.into(), "203.0.113.7/24 via 203.0.113.1"),
        ("network: {config: disabled}".into(), "dhcp"),
        ("# nothing\n".into(), "dhcp"),
        (ethernets("eth0: {addresses: [203.0.113.7]}"), "203.0.113.7/24"),
        (ethernets("eth0: {addresses: [203.0.113.7/33]}"), "prefix length"),
        (ethernets("eth0: {addresses: [203.0.113.7/24], gateway4: 203.0.113}"), "not an IPv4 address"),
        (ethernets("eth0: {addresses: [10.0.0.4/24]}"), "mesh network"),
        ("{version: 2, bonds: {bond0: {}}}".into(), "not supported"),
        ("version: 3".into(), "not 1 or 2"),
        ("version: [2".into(), "line"),
    ] {
        let said = described(network_config, &text);
        assert!(said.contains(expected), "{text}: {said}");
    }
}

#[test]
fn version_1_is_read_as_cloud_init_does_and_loses_only_what_cannot_work() {
    for (keys, expected) in [
        ("prefix: 26", "203.0.113.7/26 "),
        ("netmask: 255.255.255.128", "203.0.113.7/25 "),
        ("", "203.0.113.7/24 via - on - mtu - dns []"),
        ("dns_nameservers: 9.9.9.9 192.0.2.53", "dns [9.9.9.9, 192.0.2.53]"),
        ("dns_nameservers: [127.0.0.1, 0.0.0.0, 127.0.0.53, 192.0.2.53]", "dns [192.0.2.53]"),
    ] {
        let subnet = format!("{{type: static, address: 203.0.113.7, {keys}}}");
        let text = format!("{{version: 1, config: [{{type: physical, mtu: 68, subnets: [{subnet}]}}]}}");
        let said = described(network_config, &text);
        assert!(said.contains(expected), "{text}: {said}");
    }
}

#[test]
fn a_cards_name_and_dhcp_on_another_card_are_passed_on() {
    let (private, public) = (
        "addresses: [192.168.5.2/24], gateway4: 192.168.5.1",
        "addresses: [203.0.113.7/24], gateway4: 203.0.113.1",
    );
    for (cards, card, is_beside_dhcp) in [
        (format!("eth0: {{{private}}}, eth1: {{dhcp4: true}}"), None, true),
        (format!("eth0: {{{public}}}"), None, false),
        (format!("ens18: {{dhcp4: true}}, ens19: {{{public}}}"), Some("ens19"), false),
        (format!("ens18: {{dhcp4: true, {private}}}"), Some("ens18"), false),
        (
            format!("ens18: {{{private}, match: {{macaddress: '52:54:00:12:34:5a'}}}}, ens19: {{}}"),
            None,
            false,
        ),
    ] {
        let provided = network_config(&format!("{{version: 2, ethernets: {{{cards}}}}}")).unwrap().unwrap();
        assert_eq!((provided.card.as_deref(), provided.is_beside_dhcp), (card, is_beside_dhcp), "{cards}");
    }
}

#[test]
fn interfaces_files_are_read() {
    let proxmox = "auto lo\niface lo inet loopback\n\n  dns_nameservers 127.0.0.1 192.0.2.53\n  dns_search lan\n\
                   auto eth0\niface eth0 inet dhcp\n\
                   auto eth1\niface eth1 inet static\n  address 203.0.113.7\n  netmask 255.255.255.192\n  gateway 203.0.113.1\n\
                   iface eth1 inet6 static\n  address 2001:db8::2\n  netmask 64\n  gateway 2001:db8::1\n";
    let routed = "iface eth0 inet static\n\taddress 203.0.113.7/32\n\thwaddress ether 52:54:00:12:34:5A\n\tmtu 1450\n\
                  \t# gateway 192.0.2.1\n\tpost-up ip route add default via 172.31.1.1 onlink\n\tdns-nameservers 9.9.9.9\n";
    for (text, expected) in [
        (proxmox, "203.0.113.7/26 via 203.0.113.1 on eth1 mtu - dns [192.0.2.53]"),
        (routed, "203.0.113.7/32 via 172.31.1.1 on 52:54:00:12:34:5a mtu 1450 dns [9.9.9.9]"),
        ("auto lo\niface lo inet loopback\n", "dhcp"),
        ("iface br0 inet static\naddress 203.0.113.7/24\nbridge_ports eth0", "bonds, bridges"),
        ("{version: 2, ethernets: {eth0: {addresses: [203.0.113.7/24]}}}", "203.0.113.7/24"),
    ] {
        let said = described(interfaces_file, text);
        assert!(said.starts_with(expected), "{text}: {said}");
    }
}

#[test]
fn yaml_cannot_exhaust_memory_or_the_stack() {
    let aliased = |list: &dyn Fn(usize) -> String| {
        (1..200).fold("a0: &a0 x\n".to_owned(), |text, n| format!("{text}a{n}: &a{n} {}\n", list(n - 1)))
    };
    let wide = aliased(&|n| format!("[{}]", format!("*a{n}, ").repeat(9)));
    for text in [wide, aliased(&|n| format!("[*a{n}]")), "- ".repeat(30_000)] {
        assert!(described(network_config, &text).contains("nested too deeply"));
    }
    assert!(network_config(&"[".repeat(60_000)).is_err() && network_data(&"[".repeat(60_000)).is_err());
}

#[test]
fn no_break_spaces_do_not_hide_the_address() {
    let text = "version: 2\nethernets:\n  eth0:\n    addresses: [203.0.113.7/24]\n".replace("  ", "\u{a0} ");
    assert_eq!(described(network_config, &text), "203.0.113.7/24 via - on - mtu - dns []");
}
