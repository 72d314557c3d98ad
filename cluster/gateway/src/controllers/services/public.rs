//! Sorts the connections to port 443 by the name in their ClientHello, which is only peeked at. Those of a service with `[tls]`
//! are passed on unopened, and those of one with `[https]` go to the proxy. A worker has no keys, so it passes the latter to
//! a control-plane node. Every other connection goes on untouched.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use orama_http::{Connections, Divert};
use orama_protocol::roles::GATEWAY;
use orama_protocol::services::{Directory, Listing};
use orama_runtime::lock;
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::link::Link;
use super::proxy::Proxy;
use super::{Instance, SMALL_BUFFER_BYTES, Services, Visitors, listing_named};
use crate::controllers::certificates::resolver::{ACME_PROTOCOL, Certificates};

/// This many connections may be waiting for their hello. Beyond that, the network with the most loses its oldest.
const UNSORTED: usize = 512;
/// As for the gateway's own handshake.
const HELLO_LIMIT: Duration = Duration::from_secs(5);
/// A full record. A hello with a post-quantum key share has 2 KiB.
const HELLO_LIMIT_BYTES: usize = 5 + 16 * 1024;
const HANDSHAKE_RECORD: u8 = 22;
/// A socket with unread bytes is always readable, so the rest of a hello is polled for. The pause doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LAST_PAUSE: Duration = Duration::from_millis(250);
const REGISTRY: &str = "registry";
/// The longest header of the PROXY protocol, version 1.
const PROXY_HEADER_BYTES: usize = 107;
/// The pause between two searches for an instance.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);

struct Sorter {
    services: Arc<Services>,
    /// A worker has neither.
    certificates: Option<Arc<Certificates>>,
    proxy: Option<Proxy>,
    unsorted: Arc<Connections>,
    visitors: Arc<Visitors>,
}

struct Hello {
    name: String,
    /// An ACME authority asks for the proof, which only the leader has.
    wants_proof: bool,
}

/// No profile can take a name in `certificates`. A worker has none.
pub fn divert(
    services: Arc<Services>,
    visitors: Arc<Visitors>,
    certificates: Option<Arc<Certificates>>,
) -> Divert {
    let proxy = certificates.clone().map(|it| Proxy::new(Arc::clone(&services), Arc::clone(&visitors), it));
    let sorter =
        Arc::new(Sorter { services, certificates, proxy, unsorted: Connections::new(UNSORTED), visitors });
    Arc::new(move |caller: TcpStream| Arc::clone(&sorter).sort(caller).boxed_local())
}

impl Sorter {
    /// Returns the connection if it is the gateway's.
    async fn sort(self: Arc<Self>, mut caller: TcpStream) -> Option<TcpStream> {
        // A node that knows no names yet must still look, because it passes the connection to a leader that does.
        if self.services.file.is_none() {
            return Some(caller);
        }
        let directory = self.services.directory();
        let peer = caller.peer_addr().ok()?;
        let mut waiting = self.unsorted.admit(peer, orama_runtime::now())?;
        let beginning = async {
            let (forwarded_for, mut first) = (self.forwarded_for(&mut caller).await, [0]);
            // This gateway may pass the connection to the leader, which would take the header for a worker's.
            caller.peek(&mut first).await.ok().filter(|_| first != *b"P")?;
            Some((forwarded_for, hello(&caller).await))
        };
        let (forwarded_for, hello) = tokio::select! {
            read = timeout(HELLO_LIMIT, beginning) => read.ok()??,
            () = waiting.evicted() => return None,
        };
        let site = hello.filter(|hello| !self.is_own(&hello.name)).and_then(|hello| {
            let (service, listing) = listing_named(&directory, &hello.name)?;
            self.visitors.allow_grace(Duration::from_secs(listing.grace_seconds));
            (!hello.wants_proof || listing.https_port.is_none()).then(|| service.clone())
        });
        let Some(service) = site else { return Some(caller) };
        let (slot, this) = (Arc::new(Mutex::new(caller.into_std().ok())), Arc::clone(&self));
        let (offered, (take, taken)) = (Arc::downgrade(&slot), oneshot::channel::<()>());
        self.services.traffic_thread.spawn("application", move || async move {
            let caller = offered.upgrade().and_then(|slot| lock(&slot).take());
            this.pass(caller, forwarded_for.unwrap_or(peer.ip()), (directory, service), take).await;
        });
        // The connection stays unsorted until that thread takes it, so a flood cannot queue up open files there.
        tokio::select! { _ = taken => None, () = waiting.evicted() => None }
    }

    /// Reads the header with which a worker names its visitor. From outside the mesh it stays unread.
    async fn forwarded_for(&self, caller: &mut TcpStream) -> Option<IpAddr> {
        let IpAddr::V4(peer) = caller.peer_addr().ok()?.ip() else { return None };
        if !self.services.is_in_mesh(peer) || caller.local_addr().ok()?.ip() != self.services.own {
            return None;
        }
        let mut bytes = [0; PROXY_HEADER_BYTES];
        let arrived = caller.peek(&mut bytes).await.ok()?;
        let length = 1 + bytes[..arrived].iter().position(|byte| *byte == b'\n')?;
        let visitor =
            str::from_utf8(&bytes[..length]).ok()?.strip_prefix("PROXY ")?.split(' ').nth(1)?.parse().ok()?;
        caller.read_exact(&mut bytes[..length]).await.ok().map(|_| visitor)
    }

    fn is_own(&self, name: &str) -> bool {
        let own = self.certificates.as_ref().zip(ServerName::try_from(name).ok());
        own.is_some_and(|(certificates, name)| certificates.is_for(&name))
    }

    /// `taken` is dropped once the table of visitors has the connection, so that a stopping gateway waits for it throughout.
    async fn pass(
        &self,
        caller: Option<std::net::TcpStream>,
        visitor: IpAddr,
        (directory, service): (Arc<Directory>, String),
        taken: oneshot::Sender<()>,
    ) -> Option<()> {
        let link = Arc::new(Link::new(TcpStream::from_std(caller?).ok()?, visitor).ok()?);
        let _place = self.visitors.admit(Arc::clone(&link));
        drop(taken);
        if self.visitors.is_short_of_memory() {
            let (socket, bytes) = (SockRef::from(&link.visitor), SMALL_BUFFER_BYTES as usize);
            socket.set_recv_buffer_size(bytes).and(socket.set_send_buffer_size(bytes)).ok()?;
        }
        let proxy = self.proxy.as_ref().filter(|_| directory[&service].https_port.is_some());
        drop(directory);
        let carried = async {
            if let Some(proxy) = proxy {
                proxy.serve(&link).await;
                return Some(());
            }
            // The box frees the memory for connecting once that is done.
            let Instance { stream, address, lost } = Box::pin(self.open(&link.visitor, service)).await?;
            let stream = Arc::new(stream);
            self.services.count_traffic_as_answers(*address.ip(), &stream);
            tokio::select! { carried = link.carry(stream) => carried.ok(), () = lost => None }
        };
        tokio::select! { biased; () = link.is_cut() => None, carried = carried => carried }
    }

    /// Returns `None` if no instance becomes ready while the visitor may wait.
    async fn open(&self, caller: &TcpStream, service: String) -> Option<Instance> {
        let began = orama_runtime::now();
        loop {
            let directory = self.services.directory();
            let listing = directory.get(&service)?;
            let (mut target, mut name) = (listing.clone(), service.as_str());
            if listing.https_port.is_some() {
                (target, name) = (control_plane(&directory, caller.local_addr().ok()?.port()), GATEWAY);
            }
            let buffer_bytes = |node| self.services.buffer_bytes(node, &self.visitors);
            if let Ok(mut instance) =
                self.services.open_in(&target, name, target.tls_port, buffer_bytes).await
            {
                if target.proxy_protocol {
                    let header = proxy_header(caller.peer_addr().ok()?, caller.local_addr().ok()?);
                    instance.stream.write_all(header.as_bytes()).await.ok()?;
                }
                return Some(instance);
            }
            if orama_runtime::elapsed(began).as_secs() >= listing.wait_seconds {
                return None;
            }
            sleep(SEARCH_PAUSE).await;
        }
    }
}

/// Lists the gateways that have the services' keys. No other node runs the registry.
fn control_plane(directory: &Directory, port: u16) -> Listing {
    Listing {
        nodes: directory.get(REGISTRY).map(|it| it.nodes.clone()).unwrap_or_default(),
        ports: vec![port],
        tls_port: Some(port),
        proxy_protocol: true,
        ..Listing::default()
    }
}

fn proxy_header(from: SocketAddr, to: SocketAddr) -> String {
    let (source, destination) = (from.ip().to_canonical(), to.ip().to_canonical());
    let family = if source.is_ipv4() { "TCP4" } else { "TCP6" };
    format!("PROXY {family} {source} {destination} {} {}\r\n", from.port(), to.port())
}

/// None if the connection begins with anything but a ClientHello with a name. Reads nothing.
async fn hello(caller: &TcpStream) -> Option<Hello> {
    let (mut acceptor, mut buffer) = (Acceptor::default(), vec![0; HELLO_LIMIT_BYTES]);
    let (mut parsed, mut pause) = (0, FIRST_PAUSE);
    while parsed < buffer.len() {
        let arrived = caller.peek(&mut buffer).await.ok()?;
        if arrived == 0 || buffer[0] != HANDSHAKE_RECORD {
            return None;
        }
        while parsed < arrived {
            parsed += acceptor.read_tls(&mut &buffer[parsed..arrived]).ok().filter(|read| *read > 0)?;
            if let Some(accepted) = acceptor.accept().ok()? {
                let hello = accepted.client_hello();
                let wants_proof =
                    hello.alpn().is_some_and(|mut offered| offered.any(|it| it == ACME_PROTOCOL));
                return Some(Hello { name: hello.server_name()?.to_owned(), wants_proof });
            }
        }
        sleep(pause).await;
        pause = LAST_PAUSE.min(2 * pause);
    }
    None
}
