//! Ports and loopback addresses that no other test can take, in this process or in another, and the end of a connection.
//! A port that was bound and then freed is neither closed nor free: the kernel may give it to the next server.

use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, TcpStream};

use tokio::net::TcpSocket;

/// A TCP port on all IPv4 addresses, held by a socket that is bound and never listens.
///
/// Connections to it are refused, and Linux gives it to no socket that asks for any port. A server that is told the
/// number can listen on it, stop and listen again, if it sets `SO_REUSEADDR` as Rust's and Go's libraries do.
#[derive(Debug)]
pub struct Port(TcpSocket);

impl Port {
    pub fn reserve() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("SO_REUSEADDR");
        socket.bind((Ipv4Addr::UNSPECIFIED, 0).into()).expect("a free port");
        Self(socket)
    }

    pub fn number(&self) -> u16 {
        self.0.local_addr().expect("the socket is bound").port()
    }

    /// The first three bytes of a loopback network that belongs to the holder of this port. Linux's default range of
    /// ports puts it into 127.128.0.0/9, away from the addresses of development clusters.
    pub fn network(&self) -> [u8; 3] {
        let [high, low] = self.number().to_be_bytes();
        [127, high, low]
    }

    /// Holds the port until the process ends, at the cost of a descriptor.
    fn leak(self) -> &'static Self {
        Box::leak(Box::new(self))
    }
}

/// The number of a [`Port`] that is held until the process ends.
pub fn reserved_port() -> u16 {
    Port::reserve().leak().number()
}

/// A loopback network of 256 addresses for servers with fixed ports. It is held until the process ends.
#[derive(Clone, Copy, Debug)]
pub struct Loopback([u8; 3]);

impl Loopback {
    pub fn reserve() -> Self {
        Self(Port::reserve().leak().network())
    }

    pub fn address(self, last: u8) -> Ipv4Addr {
        let [first, second, third] = self.0;
        Ipv4Addr::new(first, second, third, last)
    }
}

/// An address in a new [`Loopback`] network.
pub fn reserved_address() -> Ipv4Addr {
    Loopback::reserve().address(1)
}

/// What the server sends until it closes or resets the connection. Fails if it stays silent for [`crate::wait::LIMIT`].
#[track_caller]
pub fn read_until_closed(mut stream: &TcpStream) -> String {
    stream.set_read_timeout(Some(crate::wait::LIMIT)).expect("a timeout");
    let mut bytes = Vec::new();
    let end = stream.read_to_end(&mut bytes).map_err(|error| error.kind());
    assert!(
        !matches!(end, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut)),
        "the server holds the connection"
    );
    String::from_utf8_lossy(&bytes).into_owned()
}
