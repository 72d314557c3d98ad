//! Reviews a `[network]` table.

use std::net::Ipv4Addr;

use super::Review;
use crate::network::{MESH_NETWORK, Mode, StaticConfig, UplinkConfig, mac_address};

/// The largest jumbo frames that common switches pass, in bytes.
const JUMBO_MTU: u16 = 9216;
/// MAXNS of resolv.conf(5).
const RESOLVERS_MAX: usize = 3;

impl Review {
    pub(super) fn network(&mut self, network: &UplinkConfig) {
        if let Err(why) = network.check() {
            return self.refuse("network", &format!("cannot work: {why}"));
        }
        let UplinkConfig { interface, mtu, dns, mode } = network;
        interface.iter().for_each(|name| self.interface(name));
        if mtu.is_some_and(|mtu| mtu > JUMBO_MTU) {
            self.warn("network.mtu", "is larger than jumbo frames; use the provider's value, usually 1500");
        }
        let Mode::Static(fixed) = mode else { return self.resolvers("network.dns", dns, None) };
        self.static_address(fixed);
        let (key, own) = ("network.mode.static.dns", Some(fixed.address.addr()));
        self.resolvers("network.dns", dns, own);
        match (dns.is_empty(), fixed.dns.is_empty()) {
            (true, true) => self.warn(
                "network.dns",
                "is not set, so the node may not resolve its time and update servers; name a resolver",
            ),
            (true, false) => self.resolvers(key, &fixed.dns, own),
            (false, false) if *dns != fixed.dns => {
                self.warn(key, "is overridden by network.dns; remove one of them")
            }
            (false, _) => {}
        }
    }

    fn interface(&mut self, name: &str) {
        const NO_CARDS: [&str; 8] = ["lo", "wg", "bond", "team", "br", "vmbr", "vlan", "wl"];
        let key = "network.interface";
        let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
        if let Some(mac) = mac_address(name) {
            if mac == [0; 6] || mac[0] & 1 == 1 {
                self.refuse(key, "is a zero or multicast MAC address; use the card's own");
            }
        } else if NO_CARDS.contains(&stem) || name.starts_with("wl") || name.contains(['.', '*', '?', ',']) {
            self.refuse(
                key,
                "is not one Ethernet card (a node has no bonds, bridges or VLANs); use a MAC address",
            );
        } else if !(name.starts_with("en") || (stem == "eth" && name != stem)) {
            self.warn(
                key,
                "is not a name that a node gives its cards, such as eth0; use the card's MAC address",
            );
        }
    }

    fn static_address(&mut self, &StaticConfig { address, gateway, dns: _ }: &StaticConfig) {
        let (own, subnet) = (address.addr(), address.trunc());
        // RFC 3021: both addresses of a /31 belong to hosts.
        let is_edge =
            |it: Ipv4Addr| address.prefix_len() < 31 && [subnet.network(), subnet.broadcast()].contains(&it);
        let key = "network.mode.static.address";
        if address.prefix_len() < 8 {
            self.refuse(key, &format!("puts all of {subnet} on the local link; correct the prefix length"));
        } else if is_edge(own) {
            // Linux can use the lowest address of a block that a router outside it forwards.
            let is_routed = own == subnet.network() && gateway.is_some_and(|it| !subnet.contains(&it));
            self.add(
                key,
                &format!("is the network or broadcast address of {subnet}; use the machine's own"),
                !is_routed,
            );
        } else if own.is_link_local() || matches!(own.octets()[0], 0 | 240..) {
            self.warn(
                key,
                "is link-local or reserved, so routers may not forward it; use the provider's value",
            );
        }
        let key = "network.mode.static.gateway";
        match gateway {
            None if address.prefix_len() == 32 => {
                self.refuse(key, "is not set, and a /32 reaches nothing without one; name the router")
            }
            None => self.warn(key, "is not set, so the node will reach only its own subnet; name the router"),
            Some(router) if router == own => self.refuse(key, "is the node's own address; name the router"),
            // Linux accepts a subnet's lowest address as a router, but not its highest.
            Some(router) if is_edge(router) => self.add(
                key,
                &format!("is the network or broadcast address of {subnet}; name the router"),
                router == subnet.broadcast(),
            ),
            Some(router) if address.prefix_len() < 32 && !subnet.contains(&router) => {
                self.warn(
                    key,
                    &format!("is outside {subnet}, and works only if it is on the same link; check both"),
                );
            }
            Some(_) => {}
        }
    }

    fn resolvers(&mut self, key: &str, servers: &[Ipv4Addr], own: Option<Ipv4Addr>) {
        let in_mesh = servers.iter().filter(|server| MESH_NETWORK.contains(*server)).count();
        if in_mesh > 0 {
            self.add(
                key,
                &format!("has an address in the mesh network {MESH_NETWORK}; name another resolver"),
                in_mesh == servers.len(),
            );
        }
        if servers.iter().any(|server| Some(*server) == own || matches!(server.octets()[0], 0 | 240..)) {
            self.warn(key, "has the node's own address or a reserved one; name another resolver");
        }
        if servers.len() > RESOLVERS_MAX {
            self.warn(
                key,
                &format!("has more than the {RESOLVERS_MAX} resolvers that are asked; remove the rest"),
            );
        }
    }
}
