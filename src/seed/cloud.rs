//! Converts a provider's network description into the node's uplink configuration, without I/O. It reads
//! cloud-init's network config (versions 1 and 2), OpenStack's `network_data.json` and Debian's interfaces
//! file. A node has only one static IPv4 address, so the one with a default route is chosen.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;
use orama_config::network::{MIN_MTU, Mode, StaticConfig, UplinkConfig, is_host, is_public, mac_address};
use serde_json::Value;

use super::{interfaces, yaml};

/// The prefix length that cloud-init assumes for an address without a mask.
const DEFAULT_PREFIX: &str = "24";

pub struct Provided {
    pub uplink: UplinkConfig,
    /// The provider's name for the interface, if `uplink` does not identify it.
    pub card: Option<String>,
    /// Whether the address is private, and another interface, which may be the public one, uses DHCP.
    pub is_beside_dhcp: bool,
    /// Descriptions of the values in the file that the node does not use.
    pub ignored: Vec<String>,
}

/// A network description in a form common to all formats. An interface is identified by its entry in the
/// file.
#[derive(Default)]
struct Description<'a> {
    statics: Vec<(&'a Value, Provided)>,
    interfaces: usize,
    dhcp: Vec<&'a Value>,
    /// Whether the file uses a bond, bridge or VLAN.
    has_virtual: bool,
}

/// Parses NoCloud's `network-config`. Returns `None` if the node should use DHCP.
pub fn network_config(text: &str) -> Result<Option<Provided>, String> {
    let document = yaml::parse(text)?;
    let network = document.get("network").unwrap_or(&document);
    match network["version"].as_str() {
        Some("1") => version_1(network)?.uplink(),
        Some("2") => version_2(network)?.uplink(),
        _ if document.is_null() || network["config"] == "disabled" => Ok(None),
        _ => Err("`version` is not 1 or 2".into()),
    }
}

/// Parses Debian's interfaces file. It falls back to cloud-init's format, since Proxmox puts an operator's
/// custom network config at the same path.
pub fn interfaces_file(text: &str) -> Result<Option<Provided>, String> {
    let Some(network) = interfaces::as_version_1(text) else { return network_config(text) };
    version_1(&network)?.uplink()
}

/// Parses OpenStack's `network_data.json`. Returns `None` if the node should use DHCP.
pub fn network_data(text: &str) -> Result<Option<Provided>, String> {
    let data: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let mut found = Description { interfaces: list(&data["links"]).len(), ..Description::default() };
    for network in list(&data["networks"]) {
        let link = list(&data["links"]).iter().find(|link| link["id"] == network["link"]);
        let link = link.unwrap_or(&Value::Null);
        match network["type"].as_str() {
            _ if matches!(link["type"].as_str(), Some("bond" | "vlan")) => found.has_virtual = true,
            Some("ipv4_dhcp") => found.dhcp.push(link),
            Some("ipv4" | "static") => {
                let Some(address) = address(&network["ip_address"], network)? else { continue };
                let services = list(&network["services"]).iter().chain(list(&data["services"]));
                let named = services.filter(|it| it["type"] == "dns").map(|it| &it["address"]);
                let (dns, ignored) = resolvers(list(&network["dns_nameservers"]).iter().chain(named));
                let fixed = StaticConfig { address, gateway: router(network, "gateway")?, dns };
                found.add(link, fixed, [&link["ethernet_mac_address"], &link["name"]], ignored);
            }
            _ => {}
        }
    }
    found.uplink()
}

fn version_1(network: &Value) -> Result<Description<'_>, String> {
    let of_type = |kind: &'static str| list(&network["config"]).iter().filter(move |it| it["type"] == kind);
    let mut found = Description {
        interfaces: of_type("physical").count(),
        has_virtual: ["bond", "bridge", "vlan"].into_iter().flat_map(of_type).next().is_some(),
        ..Description::default()
    };
    let shared_router = default_route(of_type("route"))?;
    for device in of_type("physical") {
        for subnet in list(&device["subnets"]) {
            found.dhcp.extend(matches!(subnet["type"].as_str(), Some("dhcp" | "dhcp4")).then_some(device));
            if subnet["type"] != "static" {
                continue;
            }
            let written = subnet.get("address").unwrap_or(&subnet["ip_address"]);
            let Some(address) = address(written, subnet)? else { continue };
            let shared = shared_router.filter(|router| found.interfaces == 1 || address.contains(router));
            let named = of_type("nameserver").flat_map(|it| list(&it["address"]));
            let (dns, ignored) = resolvers(list(&subnet["dns_nameservers"]).iter().chain(named));
            let fixed = StaticConfig { address, gateway: router(subnet, "gateway")?.or(shared), dns };
            found.add(device, fixed, [&device["mac_address"], &device["name"]], ignored);
        }
    }
    Ok(found)
}

fn version_2(network: &Value) -> Result<Description<'_>, String> {
    let devices = || network["ethernets"].as_object().into_iter().flatten();
    let mut found = Description {
        interfaces: devices().count(),
        has_virtual: ["bonds", "bridges", "vlans"].into_iter().any(|kind| network[kind].is_object()),
        ..Description::default()
    };
    for (id, device) in devices() {
        let dhcp = device["dhcp4"].as_str().unwrap_or_default().to_ascii_lowercase();
        found.dhcp.extend(matches!(dhcp.as_str(), "true" | "yes" | "on" | "y").then_some(device));
        let name = device["match"].get("name").cloned().unwrap_or_else(|| id.as_str().into());
        for entry in list(&device["addresses"]) {
            // An address with options is a mapping with one key.
            let key = entry.as_object().and_then(|it| it.keys().next()).map(|key| Value::from(key.as_str()));
            let Some(address) = address(key.as_ref().unwrap_or(entry), &Value::Null)? else { continue };
            let (dns, ignored) = resolvers(list(&device["nameservers"]["addresses"]).iter());
            let fixed = StaticConfig { address, gateway: router(device, "gateway4")?, dns };
            found.add(device, fixed, [&device["match"]["macaddress"], &name], ignored);
        }
    }
    Ok(found)
}

impl<'a> Description<'a> {
    /// Adds a static address. Its interface is identified by MAC address, or else by its kernel name (`ethN`)
    /// if the file has several interfaces.
    fn add(
        &mut self,
        device: &'a Value,
        fixed: StaticConfig,
        [mac, name]: [&Value; 2],
        mut ignored: Vec<String>,
    ) {
        let is_kernel_name = |name: &&str| name.strip_prefix("eth").is_some_and(|n| n.parse::<u8>().is_ok());
        let kernel_name = name.as_str().filter(is_kernel_name).filter(|_| self.interfaces > 1);
        let interface = mac.as_str().filter(|mac| mac_address(mac).is_some()).or(kernel_name);
        let uplink = UplinkConfig {
            interface: interface.map(str::to_ascii_lowercase),
            mtu: text(&device["mtu"]).and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu >= MIN_MTU),
            mode: Mode::Static(fixed),
            ..UplinkConfig::default()
        };
        let mtu = text(&device["mtu"]).filter(|_| uplink.mtu.is_none());
        ignored.extend(mtu.map(|mtu| format!("the MTU {mtu:?}, which is not {MIN_MTU} to 65535")));
        let mac = text(mac).filter(|mac| mac_address(mac).is_none());
        ignored.extend(mac.map(|mac| format!("the malformed MAC address {mac:?}")));
        // The name `eth0` is no hint, as providers use it for a machine's only interface whatever its real
        // name.
        let card = text(name).filter(|name| interface.is_none() && name != "eth0");
        self.statics.push((device, Provided { uplink, card, is_beside_dhcp: false, ignored }));
    }

    fn uplink(self) -> Result<Option<Provided>, String> {
        // The lowest rank wins. Prefer an address with a router, then one whose router is on its subnet, then
        // a public one.
        let rank = |provided: &Provided| match &provided.uplink.mode {
            Mode::Static(StaticConfig { address, gateway: Some(router), .. }) => {
                (false, address.prefix_len() < 32 && !address.contains(router), address.addr().is_private())
            }
            Mode::Static(_) | Mode::Dhcp => (true, true, true),
        };
        let addresses = self.statics.len();
        let best = self.statics.into_iter().min_by_key(|(_, provided)| rank(provided));
        let has_router = best.as_ref().is_some_and(|(_, best)| !rank(best).0);
        if !has_router && !self.dhcp.is_empty() {
            return Ok(None);
        }
        if !has_router && self.has_virtual {
            return Err("bonds, bridges and VLANs are not supported".into());
        }
        let Some((device, mut best)) = best else { return Ok(None) };
        best.ignored.extend((addresses > 1).then(|| format!("all but one of {addresses} static addresses")));
        best.ignored.extend(self.has_virtual.then(|| "bonds, bridges and VLANs".into()));
        best.uplink.check()?;
        let is_private = matches!(&best.uplink.mode, Mode::Static(fixed) if !is_public(fixed.address.addr()));
        let is_beside_dhcp = is_private && self.dhcp.iter().any(|other| *other != device);
        Ok(Some(Provided { is_beside_dhcp, ..best }))
    }
}

/// Returns the value as a list. A single value is a list of one, and null is empty.
fn list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

/// Returns the text of a string or an unsigned integer, or `None` for any of YAML's spellings of null.
fn text(value: &Value) -> Option<String> {
    let text = value.as_str().map(str::to_owned).or_else(|| value.as_u64().map(|number| number.to_string()));
    text.filter(|text| !matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL"))
}

/// Parses an IPv4 address, or returns `None` for IPv6. The prefix is a length or a netmask, and comes after a
/// slash or from a key of `subnet`.
fn address(address: &Value, subnet: &Value) -> Result<Option<Ipv4Net>, String> {
    let whole = text(address).unwrap_or_default();
    if whole.contains(':') {
        return Ok(None);
    }
    let separate = text(&subnet["netmask"]).or_else(|| text(&subnet["prefix"]));
    let (host, prefix) = match whole.split_once('/') {
        Some((host, prefix)) => (host, prefix.to_owned()),
        None => (whole.as_str(), separate.unwrap_or_else(|| DEFAULT_PREFIX.into())),
    };
    let length = prefix.parse().ok().or_else(|| ipnet::ipv4_mask_to_prefix(prefix.parse().ok()?).ok());
    let network = host.parse().ok().zip(length).and_then(|(host, length)| Ipv4Net::new(host, length).ok());
    network
        .map(Some)
        .ok_or_else(|| format!("{whole:?} is not an IPv4 address with a prefix length or netmask"))
}

/// Parses an IPv4 address, or returns `None` if the value is absent or IPv6.
fn host(value: &Value) -> Result<Option<Ipv4Addr>, String> {
    let parse = |text: String| text.parse().map_err(|_| format!("{text:?} is not an IPv4 address"));
    text(value).filter(|text| !text.contains(':')).map(parse).transpose()
}

/// Returns the router under `key`, or else that of a default route in `routes`.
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

/// Returns the first three distinct usable IPv4 resolvers, since no more are ever queried, and descriptions
/// of the other entries apart from IPv6 ones. Proxmox copies its host's resolvers, even 127.0.0.1.
fn resolvers<'a>(values: impl Iterator<Item = &'a Value>) -> (Vec<Ipv4Addr>, Vec<String>) {
    let mut seen = std::collections::BTreeSet::new();
    let words = values.filter_map(Value::as_str).flat_map(|text| text.split([' ', '\t', '\n', ',']));
    let (mut usable, mut ignored) = (Vec::new(), Vec::new());
    for word in
        words.filter(|word| !word.is_empty() && word.parse::<Ipv6Addr>().is_err() && seen.insert(*word))
    {
        match word.parse() {
            Ok(address) if is_host(address) && usable.len() < 3 => usable.push(address),
            _ if ignored.len() < 3 => ignored.push(format!("the resolver {word:.40?}")),
            _ => {}
        }
    }
    (usable, ignored)
}

#[cfg(test)]
#[path = "cloud_tests.rs"]
mod tests;
