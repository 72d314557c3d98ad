//! Packet sockets, which send and receive Ethernet frames on an interface that need not have an address.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::net::UdpSocket;

/// The datagram calls of a packet socket are those of a UDP socket, so tokio's type serves for it.
pub(crate) fn open(index: u32, ether_type: u16, filter: &[SockFilter]) -> io::Result<UdpSocket> {
    // The only way to a link-layer address without unsafe code. Its protocol is 0, which keeps the socket's.
    let link = nix::ifaddrs::getifaddrs()?
        .filter_map(|entry| entry.address?.as_link_addr().copied())
        .find(|link| link.ifindex() == index as usize)
        .ok_or(nix::Error::ENODEV)?;
    let protocol = Protocol::from(i32::from(ether_type.to_be()));
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(protocol))?;
    socket.attach_filter(filter)?;
    nix::sys::socket::bind(socket.as_raw_fd(), &link)?;
    UdpSocket::from_std(OwnedFd::from(socket).into())
}
