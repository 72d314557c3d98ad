//! Connects through a proxy: HTTP (RFC 9110, section 9.3.6), SOCKS5 (RFC 1928 and 1929), SOCKS4 and SOCKS4a.

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_protocol::Redacted;
use ureq::Agent;
use ureq::http::Uri;
use ureq::tls::{RootCerts, TlsConfig};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector as _, NextTimeout, RustlsConnector, Transport, TransportAdapter,
};
use zeroize::Zeroizing;

use super::super::{tcp, url};
use super::{Kind, Proxy, ProxyError};
use crate::text;

/// The longest response header that is accepted from an HTTP proxy.
const HEADER_LIMIT_BYTES: usize = 16 * 1024;

impl Proxy {
    /// A connection that behaves like a direct one to `target`.
    pub fn connect(
        &self,
        target: &Uri,
        details: &ConnectionDetails,
    ) -> Result<Box<dyn Transport>, ureq::Error> {
        let failed = |problem| io::Error::other(ProxyError { proxy: self.to_string(), problem });
        let (host, port) = url::endpoint(target);
        let authority = format!("{}:{port}", target.host().unwrap_or_default());
        let host = match self.kind {
            Kind::Socks4 { remote_dns: false } | Kind::Socks5 { remote_dns: false } => {
                let found = tcp::resolve(target, details)?;
                let address = found.iter().min_by_key(|address| address.is_ipv6());
                address.ok_or(ureq::Error::HostNotFound)?.ip().to_string()
            }
            _ => host.to_owned(),
        };
        let inner =
            self.open(details).map_err(|error| failed(format!("is unreachable: {}", error.into_io())))?;
        let mut stream = TransportAdapter::new(inner, Arc::clone(&details.current_time));
        stream.set_timeout(details.timeout);
        let mut forward = None;
        let done = match self.kind {
            Kind::Socks4 { .. } => self.socks4(&mut stream, &host, port),
            Kind::Socks5 { .. } => self.socks5(&mut stream, &host, port),
            // As curl does: most HTTP proxies allow CONNECT to port 443 only.
            Kind::Http | Kind::Https if target.scheme_str() == Some("http") => {
                forward = Some((format!("http://{authority}"), self.authorization()));
                Ok(())
            }
            Kind::Http | Kind::Https => self.http_connect(&mut stream, &authority),
        };
        done.map_err(|error| failed(format!("did not connect to {authority}: {error}")))?;
        Ok(Box::new(Proxied { inner: stream.into_inner(), forward }))
    }

    fn open(&self, details: &ConnectionDetails) -> Result<Box<dyn Transport>, ureq::Error> {
        // An https proxy is verified against the system's CAs, never against the gateway's.
        let tls = TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build();
        let config = Agent::config_builder().proxy(None).tls_config(tls).build();
        let addrs = tcp::resolve(&self.uri, details)?;
        let details = ConnectionDetails { uri: &self.uri, addrs, config: &config, ..tcp::restarted(details) };
        let transport =
            RustlsConnector::default().connect(&details, Some(crate::gateway::tcp::connect(&details)?))?;
        Ok(transport.ok_or(ureq::Error::ConnectionFailed)?.boxed())
    }

    /// A header line, or nothing.
    fn authorization(&self) -> Redacted {
        let Some((user, password)) = &self.login else { return Redacted::default() };
        let pair = Zeroizing::new([user.expose(), password.expose()].join(":"));
        Redacted::new(
            ["Proxy-Authorization: Basic ", &Zeroizing::new(STANDARD.encode(&*pair)), "\r\n"].concat(),
        )
    }

    fn http_connect(&self, stream: &mut (impl Read + Write), authority: &str) -> io::Result<()> {
        let head = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n");
        stream
            .write_all(Zeroizing::new([&head, self.authorization().expose(), "\r\n"].concat()).as_bytes())?;
        let mut header = Vec::new();
        while !header.ends_with(b"\r\n\r\n") && !header.ends_with(b"\n\n") {
            if header.len() == HEADER_LIMIT_BYTES {
                return Err(io::Error::other("its response is too long"));
            }
            header.extend(read::<1>(stream)?);
        }
        let header = String::from_utf8_lossy(&header);
        let line = header.lines().next().and_then(|line| line.strip_prefix("HTTP/")?.split_once(' '));
        match line {
            Some((_, status)) if status.starts_with('2') => Ok(()),
            Some((_, status)) => {
                Err(io::Error::other(format!("it answered {}", text::printable(status, 100))))
            }
            None => Err(io::Error::other("it is not an HTTP proxy")),
        }
    }

    fn socks5(&self, stream: &mut (impl Read + Write), host: &str, port: u16) -> io::Result<()> {
        // The methods offered: 0 is no authentication, 2 is user name and password.
        stream.write_all(if self.login.is_some() { &[5, 2, 0, 2] } else { &[5, 1, 0] })?;
        match (read(stream)?, &self.login) {
            ([5, 0], _) => {}
            ([5, 2], Some((user, password))) => {
                let login = [&[1][..], &counted(user.expose())?, &counted(password.expose())?].concat();
                stream.write_all(&Zeroizing::new(login))?;
                if read::<2>(stream)?[1] != 0 {
                    return Err(io::Error::other("it rejected the user name or password"));
                }
            }
            ([5, _], _) => {
                return Err(io::Error::other("it requires a user name and password, or another method"));
            }
            _ => return Err(io::Error::other("it is not a SOCKS5 proxy")),
        }
        let address = match host.parse() {
            Ok(IpAddr::V4(ip)) => [&[1][..], &ip.octets()].concat(),
            Ok(IpAddr::V6(ip)) => [&[4][..], &ip.octets()].concat(),
            Err(_) => [&[3][..], &counted(host)?].concat(),
        };
        stream.write_all(&[&[5, 1, 0][..], &address, &port.to_be_bytes()].concat())?;
        let bound_bytes = match read(stream)? {
            [5, 0, _, 1] => 4,
            [5, 0, _, 4] => 16,
            [5, 0, _, 3] => usize::from(read::<1>(stream)?[0]),
            [5, 2, ..] => return Err(io::Error::other("its rules forbid it")),
            [5, 3 | 4, ..] => return Err(io::Error::other("host unreachable")),
            [5, 5, ..] => return Err(io::Error::other("connection refused")),
            [_, code, ..] => return Err(io::Error::other(format!("SOCKS5 reply {code}"))),
        };
        stream.read_exact(&mut vec![0; bound_bytes + 2])
    }

    fn socks4(&self, stream: &mut (impl Read + Write), host: &str, port: u16) -> io::Result<()> {
        let user = self.login.as_ref().map_or("", |(user, _)| user.expose());
        // In SOCKS4a the address 0.0.0.1 announces a host name.
        let (address, name) = match host.parse() {
            Ok(IpAddr::V4(ip)) => (ip.octets(), String::new()),
            Ok(IpAddr::V6(_)) => return Err(io::Error::other("SOCKS4 does not support IPv6")),
            Err(_) => ([0, 0, 0, 1], format!("{host}\0")),
        };
        stream.write_all(
            &[&[4, 1][..], &port.to_be_bytes(), &address, user.as_bytes(), &[0], name.as_bytes()].concat(),
        )?;
        match read::<8>(stream)? {
            [0, 90, ..] => Ok(()),
            [_, code, ..] => Err(io::Error::other(format!("SOCKS4 reply {code}"))),
        }
    }
}

fn read<const BYTES: usize>(stream: &mut impl Read) -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    stream.read_exact(&mut bytes).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other("it closed the connection"),
        _ => error,
    })?;
    Ok(bytes)
}

/// Text after its length in one byte.
fn counted(text: &str) -> io::Result<Zeroizing<Vec<u8>>> {
    let length =
        u8::try_from(text.len()).map_err(|_| io::Error::other("a name or password exceeds 255 bytes"))?;
    Ok(Zeroizing::new([&[length], text.as_bytes()].concat()))
}

/// Does not report TLS to the proxy as its own, so that TLS to the gateway is still added on top.
#[derive(Debug)]
struct Proxied {
    inner: Box<dyn Transport>,
    /// The origin and the header that turn the connection's one request into a request to an HTTP proxy.
    forward: Option<(String, Redacted)>,
}

impl Transport for Proxied {
    fn buffers(&mut self) -> &mut dyn Buffers {
        self.inner.buffers()
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        let Some((origin, authorization)) = self.forward.take() else {
            return self.inner.transmit_output(amount, timeout);
        };
        let buffer = self.inner.buffers().output();
        let head = String::from_utf8_lossy(&buffer[..amount]).replacen(" /", &format!(" {origin}/"), 1);
        let (line, rest) = head.split_once("\r\n").ok_or(ureq::Error::ConnectionFailed)?;
        let head = Zeroizing::new([line, "\r\n", authorization.expose(), rest].concat());
        buffer.get_mut(..head.len()).ok_or(ureq::Error::ConnectionFailed)?.copy_from_slice(head.as_bytes());
        self.inner.transmit_output(head.len(), timeout)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.inner.await_input(timeout)
    }

    fn is_open(&mut self) -> bool {
        self.inner.is_open()
    }
}
