//! Which interfaces are used, and which of them is the uplink. Pure.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use orama_config::network::{Mode, UplinkConfig, is_public, mac_address};

use crate::dhcp::message::Mac;
use crate::lease::{Lease, Route};

/// A wider subnet on a second interface would take much of the internet from the uplink.
const WIDEST_PUBLIC_PREFIX: u8 = 16;
const ETHERNET_MTU: u16 = 1500;
/// RFC 1918.
const PRIVATE_NETWORKS: [Ipv4Net; 3] = [
    Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16),
];

/// What matters of one interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interface {
    pub index: u32,
    pub name: String,
    pub mac: Mac,
    pub mtu: u16,
    pub ethernet: bool,
    /// Made by software: veth, bridge, dummy, WireGuard. Real and virtio cards have no such kind.
    pub is_virtual: bool,
    pub is_up: bool,
    pub has_link: bool,
    /// Counts each loss and return of the link, however brief.
    pub link_changes: u32,
}

/// The interfaces that may be used, in the kernel's order. A virtual one must be named, here or in `virtual_cards`.
pub(crate) fn candidates(
    mut all: Vec<Interface>,
    named: Option<&str>,
    virtual_cards: &[&str],
) -> Result<Vec<Interface>, String> {
    let is_card =
        |it: &Interface| it.ethernet && (!it.is_virtual || virtual_cards.contains(&it.name.as_str()));
    let describe =
        |it: &Interface| format!("{} ({})", it.name, it.mac.map(|byte| format!("{byte:02x}")).join(":"));
    let cards = Vec::from_iter(all.iter().filter(|it| is_card(it)).map(describe)).join(", ");
    all.retain(|it| match named {
        Some(name) => it.name == name || (is_card(it) && mac_address(name) == Some(it.mac)),
        None => is_card(it),
    });
    all.sort_by_key(|interface| interface.index);
    match (all.is_empty(), named) {
        (false, _) => Ok(all),
        (true, Some(name)) if cards.is_empty() => Err(format!("there is no interface {name}")),
        (true, Some(name)) => Err(format!("there is no interface {name} among {cards}")),
        (true, None) => Err("there is no ethernet interface".to_owned()),
    }
}

/// A lease with the index of its interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    pub index: u32,
    pub lease: Lease,
    pub expired: bool,
}

/// What to configure, the uplink first. Every other interface gets its address and its routes to private networks,
/// unless they collide with the mesh or with a better interface. Beside a static address only a public lease is better,
/// even once it has expired: an outage of the DHCP server must not move the node.
pub(crate) fn plan(mut held: Vec<Held>, config: &UplinkConfig) -> Vec<Held> {
    let fixed = match &config.mode {
        Mode::Static(fixed) => Some(fixed.address),
        Mode::Dhcp => None,
    };
    held.sort_by_key(|it| {
        let address = it.lease.address;
        let beside = fixed.map(|fixed| (!is_public(address.addr()), address != fixed));
        (!it.lease.has_default_route(), it.lease.hop_in_mesh().is_some(), beside, it.expired, it.index)
    });
    let mut planned = Vec::<Held>::new();
    for mut next in held {
        let lease = &mut next.lease;
        if planned.is_empty() {
            // The jumbo frames of a private card would not pass on the public one.
            let is_meant = fixed.is_none_or(|fixed| fixed == lease.address);
            lease.mtu = config.mtu.filter(|mtu| is_meant || *mtu < ETHERNET_MTU).or(lease.mtu);
            if !config.dns.is_empty() {
                lease.dns.clone_from(&config.dns);
            }
        } else {
            let is_free = |network: Ipv4Net| planned.iter().all(|better| !collides(network, &better.lease));
            let is_private =
                |network: Ipv4Net| network.network().is_private() && network.broadcast().is_private();
            let subnet = lease.address.trunc();
            let is_modest = is_private(subnet) || subnet.prefix_len() >= WIDEST_PUBLIC_PREFIX;
            if lease.hop_in_mesh().is_some() || !is_modest || !is_free(subnet) {
                continue;
            }
            if let Some(router) = lease.gateway.take()
                && fixed == Some(lease.address)
            {
                // Private networks stay behind its router, as when it was the uplink.
                lease.routes =
                    PRIVATE_NETWORKS.map(|network| Route::new(lease.address, network, router)).into();
                lease.mtu = config.mtu;
            }
            lease.routes.retain(|route| is_private(route.destination) && is_free(route.destination));
        }
        planned.push(next);
    }
    planned
}

/// DHCP on every card, with what of `config` is likely to hold on another network too.
pub(crate) fn as_dhcp(config: &UplinkConfig) -> UplinkConfig {
    let dns = config.dns.iter().copied().filter(|server| is_public(*server)).collect();
    UplinkConfig { dns, mtu: config.mtu.filter(|mtu| *mtu < ETHERNET_MTU), ..UplinkConfig::default() }
}

/// Whether a route to `network` would take packets that `better` needs to send.
fn collides(network: Ipv4Net, better: &Lease) -> bool {
    let routed = better.routes.iter().filter(|route| !route.is_default()).map(|route| route.destination);
    let servers = better.gateway.iter().chain(&better.dns).map(|server| Ipv4Net::from(*server));
    let mut taken = routed.chain(servers).chain([better.address.trunc()]);
    taken.any(|taken| taken.contains(&network) || network.contains(&taken))
}

#[cfg(test)]
#[path = "interfaces_tests.rs"]
mod beside_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::tests::lease;

    #[test]
    fn cards_are_found_by_kind_name_or_mac_address() {
        let all = [(1, "lo"), (5, "eth1"), (2, "eth0"), (4, "br0")].map(|(index, name)| Interface {
            index,
            name: name.into(),
            mac: [2, 0, 0, 0, 0xab, index as u8],
            ethernet: name != "lo",
            is_virtual: name == "br0",
            ..Interface::default()
        });
        let names = |all: &[Interface], named, cards: &[&str]| match candidates(all.to_vec(), named, cards) {
            Ok(found) => found.into_iter().map(|it| it.name).collect::<Vec<_>>().join(" "),
            Err(why) => why,
        };
        assert_eq!(names(&all, None, &[]), "eth0 eth1");
        assert_eq!(names(&all, None, &["br0"]), "eth0 br0 eth1");
        assert_eq!(names(&all, Some("br0"), &[]), "br0");
        assert_eq!(names(&all, Some("02:00:00:00:AB:05"), &[]), "eth1");
        let missing = "there is no interface eth7 among eth1 (02:00:00:00:ab:05), eth0 (02:00:00:00:ab:02)";
        assert_eq!(names(&all, Some("eth7"), &[]), missing);
        assert_eq!(names(&all[..1], None, &[]), "there is no ethernet interface");
    }

    /// The planned addresses, each with its number of routes. The interface `expired` has lost its lease.
    fn planned(leases: &[&Lease], expired: Option<u32>) -> String {
        let held = (0..).zip(leases).map(|(index, lease)| Held {
            index,
            lease: (*lease).clone(),
            expired: expired == Some(index),
        });
        let planned = plan(held.collect(), &UplinkConfig::default());
        let texts = planned.iter().map(|it| format!("{}+{}", it.lease.address.addr(), it.lease.routes.len()));
        texts.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_first_interface_with_a_default_route_is_the_uplink() {
        let public = lease("203.0.113.7/24", &[(3, &[203, 0, 113, 1])]);
        let routed = lease("192.168.0.7/24", &[(3, &[192, 168, 0, 1])]);
        let private = lease("10.1.0.7/24", &[]);
        assert_eq!(planned(&[&private, &public], None), "203.0.113.7+1 10.1.0.7+0");
        assert_eq!(planned(&[&public, &routed], None), "203.0.113.7+1 192.168.0.7+0");
        assert_eq!(planned(&[&public, &routed], Some(0)), "192.168.0.7+1 203.0.113.7+0");
        assert_eq!(planned(&[&public, &private], Some(0)), "203.0.113.7+1 10.1.0.7+0");
    }

    #[test]
    fn another_interface_takes_nothing_from_the_mesh_or_the_uplink() {
        let public = lease("203.0.113.7/32", &[(3, &[172, 31, 1, 1])]);
        let in_mesh = lease("10.0.0.4/24", &[(3, &[10, 0, 0, 1])]);
        assert_eq!(planned(&[&in_mesh, &public], None), "203.0.113.7+1");
        assert_eq!(planned(&[&public, &lease("203.0.113.8/24", &[])], None), "203.0.113.7+1");
        assert_eq!(planned(&[&public, &lease("64.0.0.7/2", &[])], None), "203.0.113.7+1");
        // To 10.1.0.0/16, to half of the internet, and to the network of the uplink's gateway.
        let routes = [16, 10, 1, 10, 1, 0, 1, 1, 0, 10, 1, 0, 1, 16, 172, 31, 10, 1, 0, 1];
        let greedy = lease("10.1.0.7/32", &[(121, &routes)]);
        assert_eq!(planned(&[&greedy, &public], None), "203.0.113.7+1 10.1.0.7+1");
    }
}
