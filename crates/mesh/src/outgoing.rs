//! What goes to mesh addresses is in the clear: it leaves by WireGuard, or not at all.

use std::io;
use std::net::Ipv4Addr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;

/// The interface with `own`, this machine's mesh address, to which a socket must be bound before it connects to `host`. None
/// for an address of this machine itself, to which no interface leads.
pub fn interface_to(own: Ipv4Addr, host: Ipv4Addr) -> io::Result<Option<String>> {
    if host.is_loopback() {
        return Ok(None);
    }
    let all = Vec::from_iter(addresses()?);
    if all.iter().any(|(address, _)| *address == host) {
        return Ok(None);
    }
    wireguard_among(all.into_iter(), own).map(Some).ok_or_else(|| away(own))
}

/// The WireGuard interface with this address, if there is one. A network card may have the same address in a network of somebody
/// else: only an interface with one other end can be WireGuard's.
pub fn interface_with(own: Ipv4Addr) -> io::Result<Option<String>> {
    Ok(wireguard_among(addresses()?, own))
}

fn wireguard_among(
    mut all: impl Iterator<Item = (Ipv4Addr, InterfaceAddress)>,
    own: Ipv4Addr,
) -> Option<String> {
    let is_ours = |(address, interface): &(Ipv4Addr, InterfaceAddress)| {
        *address == own && interface.flags.contains(InterfaceFlags::IFF_POINTOPOINT)
    };
    all.find(is_ours).map(|(_, interface)| interface.interface_name)
}

fn addresses() -> io::Result<impl Iterator<Item = (Ipv4Addr, InterfaceAddress)>> {
    let address = |interface: InterfaceAddress| {
        let address = interface.address.as_ref()?.as_sockaddr_in()?.ip();
        Some((address, interface))
    };
    Ok(getifaddrs()?.filter_map(address))
}

/// That no interface has this machine's mesh address.
pub fn away(own: Ipv4Addr) -> io::Error {
    io::Error::new(
        io::ErrorKind::AddrNotAvailable,
        format!("no WireGuard interface has the mesh address {own}"),
    )
}
