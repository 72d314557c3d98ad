//! Converts Debian's interfaces(5) file into version 1 of cloud-init's network config. Proxmox and old
//! OpenStack releases put such a file on the config drive.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Converts the file, or returns `None` if it has no `iface` stanza.
pub fn as_version_1(text: &str) -> Option<Value> {
    let mut stanzas = Vec::<(&str, Value)>::new();
    for line in text.lines() {
        match Vec::from_iter(line.split_whitespace()).as_slice() {
            ["iface", name, "inet", method, ..] => stanzas.push((*name, json!({ "type": method }))),
            ["iface", name, ..] => stanzas.push((*name, json!({}))),
            [option, values @ ..] => {
                if let Some((_, subnet)) = stanzas.last_mut() {
                    // Accept both spellings: Debian has `dns-nameservers`, and Proxmox writes
                    // `dns_nameservers`.
                    set(subnet, &option.replace('-', "_"), values);
                }
            }
            [] => {}
        }
    }
    let (mut devices, mut shared) = (BTreeMap::new(), Vec::new());
    for (name, subnet) in &stanzas {
        // `eth0:1` is a further address of eth0.
        let name = name.split(':').next().unwrap_or_default();
        if name == "lo" {
            shared.push(json!({ "type": "nameserver", "address": subnet["dns_nameservers"] }));
            continue;
        }
        let kind = if name.contains('.') { "vlan" } else { "physical" };
        let device = devices.entry(name).or_insert(json!({ "type": kind, "name": name, "subnets": [] }));
        for (key, option) in [("type", "device_type"), ("mac_address", "hwaddress"), ("mtu", "mtu")] {
            if let Some(value) = subnet.get(option) {
                device[key] = value.clone();
            }
        }
        device["subnets"].as_array_mut()?.push(subnet.clone());
    }
    (!stanzas.is_empty()).then(|| json!({ "config": Vec::from_iter(devices.into_values().chain(shared)) }))
}

fn set(subnet: &mut Value, option: &str, values: &[&str]) {
    match (option, values) {
        ("hwaddress", ["ether", value, ..]) => subnet[option] = json!(value),
        ("address" | "netmask" | "gateway" | "mtu" | "hwaddress", [value, ..]) => {
            subnet[option] = json!(value)
        }
        ("dns_nameservers", _) => subnet[option] = json!(values),
        // A router outside the subnet is usually configured by a command that adds the default route.
        ("up" | "post_up", _) => {
            if let Some(words) = values.windows(3).find(|it| matches!(it, ["default", "via" | "gw", _])) {
                subnet["routes"] = json!([{ "to": "default", "via": words[2] }]);
            }
        }
        ("bond_slaves" | "bond_mode" | "slaves", _) => subnet["device_type"] = json!("bond"),
        ("bridge_ports", _) => subnet["device_type"] = json!("bridge"),
        ("vlan_raw_device", _) => subnet["device_type"] = json!("vlan"),
        _ => {}
    }
}
