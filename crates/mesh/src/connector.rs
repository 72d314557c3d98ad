//! Connects the HTTP client `ureq` through this machine's WireGuard interface. Requests to mesh addresses carry tokens
//! and keys in plain text, so when the interface goes away they must fail instead of taking the default route.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use socket2::{Domain, Socket, Type};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};

/// A socket rejects a timeout of zero.
const SHORTEST: Duration = Duration::from_millis(1);
/// Upper bound for one wait, in case the client sets none.
const LONGEST: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct MeshConnector {
    /// This machine's mesh address.
    pub own: Ipv4Addr,
}

/// There was no connection, so nothing was sent.
#[derive(Debug, thiserror::Error)]
#[error("cannot connect: {0}")]
pub struct NotConnected(io::Error);

impl Connector for MeshConnector {
    type Out = Connection;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Connection>, ureq::Error> {
        let host = details.uri.host().and_then(|host| host.parse().ok()).zip(details.uri.port_u16());
        let stream = host
            .ok_or_else(|| io::Error::other("not an IPv4 address with a port"))
            .and_then(|(ip, port)| open(self.own, SocketAddrV4::new(ip, port), time(&details.timeout)))
            .map_err(|error| io::Error::other(NotConnected(error)))?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Connection { stream, buffers, is_reusable: false }))
    }
}

impl MeshConnector {
    /// Lets the client keep its connections, for requests that are safe to repeat. A connection whose peer
    /// acknowledges nothing for `dead_after` fails, so that a dead host is noticed as soon as with a new one.
    #[cfg(target_os = "linux")]
    pub fn reusing(self, dead_after: Duration) -> impl Connector {
        #[derive(Debug)]
        struct Reusing(MeshConnector, Duration);
        impl Connector for Reusing {
            type Out = Connection;

            fn connect(
                &self,
                details: &ConnectionDetails,
                _: Option<()>,
            ) -> Result<Option<Connection>, ureq::Error> {
                let Some(connection) = self.0.connect(details, None)? else { return Ok(None) };
                socket2::SockRef::from(&connection.stream).set_tcp_user_timeout(Some(self.1))?;
                Ok(Some(Connection { is_reusable: true, ..connection }))
            }
        }
        Reusing(self, dead_after)
    }
}

fn open(own: Ipv4Addr, address: SocketAddrV4, limit: Duration) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    if let Some(interface) = crate::interface_to(own, *address.ip())? {
        bind_to(&socket, &interface)?;
    }
    socket.connect_timeout(&SocketAddr::from(address).into(), limit)?;
    socket.set_tcp_nodelay(true)?;
    Ok(socket.into())
}

#[cfg(target_os = "linux")]
fn bind_to(socket: &Socket, interface: &str) -> io::Result<()> {
    socket.bind_device(Some(interface.as_bytes()))
}

/// macOS has `IP_BOUND_IF` instead of `SO_BINDTODEVICE`. Index 0 would remove the binding.
#[cfg(not(target_os = "linux"))]
fn bind_to(socket: &Socket, interface: &str) -> io::Result<()> {
    let index = std::num::NonZeroU32::new(nix::net::if_::if_nametoindex(interface)?);
    socket.bind_device_by_index_v4(Some(index.ok_or(io::ErrorKind::NotFound)?))
}

#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    buffers: LazyBuffers,
    is_reusable: bool,
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.set_write_timeout(Some(time(&timeout)))?;
        self.stream.write_all(&self.buffers.output()[..amount]).map_err(|error| translate(error, &timeout))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.set_read_timeout(Some(time(&timeout)))?;
        let read = self.stream.read(self.buffers.input_append_buf());
        let amount = read.map_err(|error| translate(error, &timeout))?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        // The server may still close it just now, and then nobody knows whether the next request arrived.
        self.is_reusable
            && recv(self.stream.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT)
                == Err(Errno::EAGAIN)
    }
}

fn time(timeout: &NextTimeout) -> Duration {
    (*timeout.after).clamp(SHORTEST, LONGEST)
}

fn translate(error: io::Error, timeout: &NextTimeout) -> ureq::Error {
    match error.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => ureq::Error::Timeout(timeout.reason),
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use ureq::Agent;
    use ureq::unversioned::resolver::DefaultResolver;

    use super::*;

    #[test]
    fn nothing_is_sent_while_the_interface_is_away() {
        let get = |own: [u8; 4], url: &str| {
            let connector = MeshConnector { own: own.into() };
            Agent::with_parts(
                Agent::config_builder().proxy(None).build(),
                connector,
                DefaultResolver::default(),
            )
            .get(url)
            .call()
        };
        // Documentation addresses, which no interface has; the second would be reached by the default route.
        let error = get([192, 0, 2, 1], "http://198.51.100.2:80/").unwrap_err().to_string();
        assert!(error.contains("no WireGuard interface has the mesh address 192.0.2.1"), "{error}");
        // This machine itself is always there.
        let there = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", there.local_addr().unwrap());
        let answer = std::thread::spawn(move || {
            let mut stream = there.accept().unwrap().0;
            let _request = stream.read(&mut [0; 1024]).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").unwrap();
        });
        assert_eq!(get([192, 0, 2, 1], &url).unwrap().body_mut().read_to_string().unwrap(), "{}");
        answer.join().unwrap();
    }
}
