//! The `[network]` table of agent.toml, of a seed and of a node's settings.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// The network of all mesh addresses, which the uplink must stay out of.
pub const MESH_NETWORK: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 24);
/// Smallest MTU of an uplink, in bytes (RFC 791: every host accepts 576).
pub const MIN_MTU: u16 = 576;
/// IFNAMSIZ without the terminating zero.
const INTERFACE_LIMIT_BYTES: usize = 15;

/// ```toml
/// [network]
/// interface = "eth0"   # optional; a name or a MAC address
/// mtu = 1400           # optional
/// mode = "dhcp"        # or:
///
/// [network.mode.static]
/// address = "203.0.113.7/24"
/// gateway = "203.0.113.1"
/// dns = ["9.9.9.9"]
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UplinkConfig {
    /// Name or MAC address of the only interface to use. Default: all with DHCP, the first with a link for a static address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// MTU of the public interface, at least 576. Default: that of the DHCP lease, else the interface's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
    /// Resolvers to use instead of those of the DHCP lease or the static address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns: Vec<Ipv4Addr>,
    /// `"dhcp"` (default), or a table `[network.mode.static]` with `address` (such as `"192.0.2.10/24"`), and optionally
    /// `gateway` and a list `dns`.
    #[serde(default)]
    pub mode: Mode,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    #[default]
    Dhcp,
    Static(StaticConfig),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StaticConfig {
    #[serde(deserialize_with = "address")]
    pub address: Ipv4Net,
    /// Absent on a segment that leads nowhere else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Ipv4Addr>,
    #[serde(default)]
    pub dns: Vec<Ipv4Addr>,
}

impl UplinkConfig {
    /// Whether only MTU and resolvers can differ.
    pub fn has_address_of(&self, other: &Self) -> bool {
        (&self.interface, &self.mode) == (&other.interface, &other.mode)
    }

    /// Refuses what cannot work on any machine. For new input only: parsing accepts what earlier releases accepted.
    pub fn check(&self) -> Result<(), String> {
        let is_name = |name: &str| {
            (1..=INTERFACE_LIMIT_BYTES).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_graphic() && !b"/:".contains(&byte))
        };
        if !self.interface.as_deref().is_none_or(|name| is_name(name) || mac_address(name).is_some()) {
            return Err("`interface` is not the name of a network interface, nor a MAC address".into());
        }
        if let Some(mtu) = self.mtu.filter(|mtu| *mtu < MIN_MTU) {
            return Err(format!("`mtu` is {mtu}, but must be at least {MIN_MTU}"));
        }
        let (mut own, mut resolvers) = (Vec::new(), self.dns.clone());
        if let Mode::Static(fixed) = &self.mode {
            own.push(fixed.address.addr());
            own.extend(fixed.gateway);
            resolvers.extend(&fixed.dns);
        }
        if let Some(address) = own.iter().chain(&resolvers).find(|address| !is_host(**address)) {
            return Err(format!("{address} is not a host's address"));
        }
        match own.iter().find(|address| MESH_NETWORK.contains(*address)) {
            Some(address) => {
                Err(format!("{address} is in the mesh network {MESH_NETWORK}; use another subnet"))
            }
            None => Ok(()),
        }
    }
}

/// Whether another machine can have this address.
pub fn is_host(address: Ipv4Addr) -> bool {
    !(address.is_unspecified() || address.is_loopback() || address.is_multicast() || address.is_broadcast())
}

/// Whether a host's address is outside the private, carrier-grade NAT and link-local networks.
pub fn is_public(address: Ipv4Addr) -> bool {
    !(address.is_private() || address.is_link_local() || matches!(address.octets(), [100, 64..=127, _, _]))
}

/// Reads `52:54:00:12:34:56`, in either case and also with hyphens. No interface name is that long.
pub fn mac_address(text: &str) -> Option<[u8; 6]> {
    let byte = |part: &str| {
        let is_hex = part.len() == 2 && part.bytes().all(|digit| digit.is_ascii_hexdigit());
        u8::from_str_radix(part, 16).ok().filter(|_| is_hex)
    };
    text.split([':', '-']).map(byte).collect::<Option<Vec<u8>>>()?.try_into().ok()
}

fn address<'de, D: Deserializer<'de>>(input: D) -> Result<Ipv4Net, D::Error> {
    let text = String::deserialize(input)?;
    let problem = |_| format!("{text:?} is not an IPv4 address with a prefix length, like 192.0.2.10/24");
    orama_protocol::with_prefix(&text).map_err(problem).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_forms_parse() {
        let none: UplinkConfig = toml::from_str("").unwrap();
        assert_eq!(none, UplinkConfig::default());
        let dhcp: UplinkConfig = toml::from_str("interface = \"eth0\"\nmode = \"dhcp\"\n").unwrap();
        assert_eq!(dhcp, UplinkConfig { interface: Some("eth0".into()), ..none });
        let text =
            "[mode.static]\naddress = \"203.0.113.7/24\"\ngateway = \"203.0.113.1\"\ndns = [\"9.9.9.9\"]\n";
        let fixed: UplinkConfig = toml::from_str(text).unwrap();
        let Mode::Static(fixed) = fixed.mode else { panic!("not static") };
        assert_eq!(fixed.address.to_string(), "203.0.113.7/24");
        assert_eq!(fixed.gateway, Some(Ipv4Addr::new(203, 0, 113, 1)));
    }

    #[test]
    fn leading_zeros_change_no_address() {
        let parse = |address| toml::from_str::<UplinkConfig>(&format!("mode.static.address = '{address}'"));
        for (padded, plain) in [("192.168.001.010/24", "192.168.1.10/24"), ("010.000.00.000/8", "10.0.0.0/8")]
        {
            assert_eq!(parse(padded).unwrap(), parse(plain).unwrap());
        }
        assert!(parse("10..0.1/8").is_err());
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let check = |text: &str| toml::from_str::<UplinkConfig>(text).unwrap().check();
        for good in [
            "",
            "interface = '52:54:00:AB:cd:01'\nmtu = 576\ndns = ['9.9.9.9']",
            "interface = '52-54-00-ab-cd-01'",
            "[mode.static]\naddress = '10.0.1.7/16'\ngateway = '10.0.1.1'",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (bad, expect) in [
            ("interface = ''", "not the name"),
            ("interface = '52:54:00:ab:cd'", "nor a MAC address"),
            ("interface = '52:54:00:ab:cd:+1'", "nor a MAC address"),
            ("mtu = 575", "at least 576"),
            ("dns = ['224.0.0.1']", "not a host's address"),
            ("[mode.static]\naddress = '10.0.0.4/24'", "10.0.0.4 is in the mesh network"),
            (
                "[mode.static]\naddress = '10.0.1.7/16'\ngateway = '10.0.0.1'",
                "10.0.0.1 is in the mesh network",
            ),
        ] {
            assert!(check(bad).unwrap_err().contains(expect), "{bad}");
        }
    }

    #[test]
    fn keys_that_earlier_releases_reject_are_written_only_when_set() {
        assert_eq!(toml::to_string(&UplinkConfig::default()).unwrap(), "mode = \"dhcp\"\n");
    }

    #[test]
    fn mistakes_are_named() {
        let check = |text: &str, expect: &str| {
            let error = toml::from_str::<UplinkConfig>(text).unwrap_err().to_string();
            assert!(error.contains(expect), "{error}");
        };
        check("iface = \"eth0\"", "unknown field `iface`");
        check("mode = \"bootp\"", "unknown variant `bootp`");
        check(
            "[mode.static]\naddress = \"203.0.113.7\"",
            "\"203.0.113.7\" is not an IPv4 address with a prefix length",
        );
        check("[mode.static]\ngateway = \"203.0.113.1\"", "missing field `address`");
    }
}
