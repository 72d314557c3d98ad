//! A provider's description of the network, as the node's uplink: cloud-init's network config, versions 1 and 2, and
//! OpenStack's `network_data.json`. A node has one static IPv4 address, so the one with a default route is chosen. Pure.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use orama_config::network::{Mode, StaticConfig, UplinkConfig, mac_address};
use serde_json::Value;

use super::yaml;

/// What the three formats have in common.
#[derive(Default)]
struct Description {
    statics: Vec<UplinkConfig>,
    interfaces: usize,
    has_dhcp: bool,
    /// An address is on a bond, bridge or VLAN.
    has_virtual: bool,
}

/// NoCloud's `network-config`. `None` leaves the network to DHCP.
pub fn network_config(text: &str) -> Result<Option<UplinkConfig>, String> {
    let document = yaml::parse(text)?;
    let network = document.get("network").unwrap_or(&document);
    match network["version"].as_str() {
        Some("1") => version_1(network)?.uplink(),
        Some("2") => version_2(network)?.uplink(),
        _ if document.is_null() || network["config"] == "disabled" => Ok(None),
        _ => Err("`version` is not 1 or 2".into()),
    }
}

/// OpenStack's `network_data.json`. `None` leaves the network to DHCP.
pub fn network_data(text: &str) -> Result<Option<UplinkConfig>, String> {
    let data: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let mut found = Description { interfaces: list(&data["links"]).len(), ..Description::default() };
    for network in list(&data["networks"]) {
        let link = list(&data["links"]).iter().find(|link| link["id"] == network["link"]);
        let link = link.unwrap_or(&Value::Null);
        match network["type"].as_str() {
            _ if matches!(link["type"].as_str(), Some("bond" | "vlan")) => found.has_virtual = true,
            Some("ipv4_dhcp") => found.has_dhcp = true,
            Some("ipv4" | "static") => {
                let Some(address) = address(&network["ip_address"], &network["netmask"])? else { continue };
                let services = list(&network["services"]).iter().chain(list(&data["services"]));
                let named = services.filter(|it| it["type"] == "dns").map(|it| &it["address"]);
                let dns = resolvers(list(&network["dns_nameservers"]).iter().chain(named));
                let fixed = StaticConfig { address, gateway: router(network, "gateway")?, dns };
                found.add(fixed, [&link["ethernet_mac_address"], &link["name"]], &link["mtu"]);
            }
            _ => {}
        }
    }
    found.uplink()
}

fn version_1(network: &Value) -> Result<Description, String> {
    let of_type = |kind: &'static str| list(&network["config"]).iter().filter(move |it| it["type"] == kind);
    let mut found = Description {
        interfaces: of_type("physical").count(),
        has_virtual: ["bond", "bridge", "vlan"].into_iter().flat_map(of_type).next().is_some(),
        ..Description::default()
    };
    let shared_router = default_route(of_type("route"))?;
    for device in of_type("physical") {
        for subnet in list(&device["subnets"]) {
            found.has_dhcp |= matches!(subnet["type"].as_str(), Some("dhcp" | "dhcp4"));
            if subnet["type"] != "static" {
                continue;
            }
            let Some(address) = address(&subnet["address"], &subnet["netmask"])? else { continue };
            let shared = shared_router.filter(|router| found.interfaces == 1 || address.contains(router));
            let named = of_type("nameserver").flat_map(|it| list(&it["address"]));
            let dns = resolvers(list(&subnet["dns_nameservers"]).iter().chain(named));
            let fixed = StaticConfig { address, gateway: router(subnet, "gateway")?.or(shared), dns };
            found.add(fixed, [&device["mac_address"], &device["name"]], &device["mtu"]);
        }
    }
    Ok(found)
}

fn version_2(network: &Value) -> Result<Description, String> {
    let devices = || network["ethernets"].as_object().into_iter().flatten();
    let mut found = Description {
        interfaces: devices().count(),
        has_virtual: ["bonds", "bridges", "vlans"].into_iter().any(|kind| network[kind].is_object()),
        ..Description::default()
    };
    for (id, device) in devices() {
        let dhcp = device["dhcp4"].as_str().unwrap_or_default().to_ascii_lowercase();
        found.has_dhcp |= matches!(dhcp.as_str(), "true" | "yes" | "on" | "y");
        let name = device["match"].get("name").cloned().unwrap_or_else(|| id.as_str().into());
        for entry in list(&device["addresses"]) {
            // An address with options is a mapping with one key.
            let key = entry.as_object().and_then(|it| it.keys().next()).map(|key| Value::from(key.as_str()));
            let Some(address) = address(key.as_ref().unwrap_or(entry), &Value::Null)? else { continue };
            let dns = resolvers(list(&device["nameservers"]["addresses"]).iter());
            let fixed = StaticConfig { address, gateway: router(device, "gateway4")?, dns };
            found.add(fixed, [&device["match"]["macaddress"], &name], &device["mtu"]);
        }
    }
    Ok(found)
}

impl Description {
    /// A name counts only among several interfaces, and only if it is the kernel's: nothing renames them here.
    fn add(&mut self, fixed: StaticConfig, [mac, name]: [&Value; 2], mtu: &Value) {
        let is_kernel_name = |name: &&str| name.strip_prefix("eth").is_some_and(|n| n.parse::<u8>().is_ok());
        let name = name.as_str().filter(is_kernel_name).filter(|_| self.interfaces > 1);
        let interface = mac.as_str().filter(|mac| mac_address(mac).is_some()).or(name);
        self.statics.push(UplinkConfig {
            interface: interface.map(str::to_ascii_lowercase),
            mtu: text(mtu).and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu != 0),
            mode: Mode::Static(fixed),
            ..UplinkConfig::default()
        });
    }

    fn uplink(self) -> Result<Option<UplinkConfig>, String> {
        // Lowest first: a router, on the address's own subnet, and a public address.
        let rank = |network: &UplinkConfig| match &network.mode {
            Mode::Static(StaticConfig { address, gateway: Some(router), .. }) => {
                (false, address.prefix_len() < 32 && !address.contains(router), address.addr().is_private())
            }
            Mode::Static(_) | Mode::Dhcp => (true, true, true),
        };
        let best = self.statics.into_iter().min_by_key(rank);
        let has_router = best.as_ref().is_some_and(|best| !rank(best).0);
        if !has_router && self.has_dhcp {
            return Ok(None);
        }
        if !has_router && self.has_virtual {
            return Err("bonds, bridges and VLANs are not supported".into());
        }
        best.iter().try_for_each(UplinkConfig::check)?;
        Ok(best)
    }
}

/// A single value stands for a list of one.
fn list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

/// Of a string or number that is not one of YAML's ways to write null.
fn text(value: &Value) -> Option<String> {
    let text = value.as_str().map(str::to_owned).or_else(|| value.as_u64().map(|number| number.to_string()));
    text.filter(|text| !matches!(text.as_str(), "" | "~" | "null"))
}

/// `None` for IPv6. The prefix, a length or a mask, follows the address or is in `netmask`.
fn address(address: &Value, netmask: &Value) -> Result<Option<Ipv4Net>, String> {
    let whole = text(address).unwrap_or_default();
    if whole.contains(':') {
        return Ok(None);
    }
    let (host, prefix) = match whole.split_once('/') {
        Some((host, prefix)) => (host, prefix.to_owned()),
        None => (whole.as_str(), text(netmask).unwrap_or_default()),
    };
    let length = prefix.parse().ok().or_else(|| ipnet::ipv4_mask_to_prefix(prefix.parse().ok()?).ok());
    let network = host.parse().ok().zip(length).and_then(|(host, length)| Ipv4Net::new(host, length).ok());
    network
        .map(Some)
        .ok_or_else(|| format!("{whole:?} is not an IPv4 address with a prefix length or netmask"))
}

/// `None` if absent or IPv6.
fn host(value: &Value) -> Result<Option<Ipv4Addr>, String> {
    let parse = |text: String| text.parse().map_err(|_| format!("{text:?} is not an IPv4 address"));
    text(value).filter(|text| !text.contains(':')).map(parse).transpose()
}

/// Named by `key`, or by a default route in `routes`.
fn router(subnet: &Value, key: &str) -> Result<Option<Ipv4Addr>, String> {
    Ok(host(&subnet[key])?.or(default_route(list(&subnet["routes"]).iter())?))
}

fn default_route<'a>(routes: impl Iterator<Item = &'a Value>) -> Result<Option<Ipv4Addr>, String> {
    for route in routes {
        let first = |keys: &[&str]| keys.iter().find_map(|key| text(&route[*key]));
        let is_default = match first(&["to", "destination", "network"]).as_deref() {
            Some("default" | "0.0.0.0/0") => true,
            Some("0.0.0.0") => {
                matches!(first(&["netmask", "prefix"]).as_deref(), None | Some("0.0.0.0" | "0"))
            }
            _ => false,
        };
        if is_default && let Some(router) = host(route.get("via").unwrap_or(&route["gateway"]))? {
            return Ok(Some(router));
        }
    }
    Ok(None)
}

/// The first three different IPv4 addresses: a resolver asks no more.
fn resolvers<'a>(values: impl Iterator<Item = &'a Value>) -> Vec<Ipv4Addr> {
    let mut seen = std::collections::BTreeSet::new();
    let addresses = values.filter_map(|value| value.as_str()?.parse::<Ipv4Addr>().ok());
    addresses.filter(|address| seen.insert(*address)).take(3).collect()
}

#[cfg(test)]
#[path = "cloud_tests.rs"]
mod tests;
