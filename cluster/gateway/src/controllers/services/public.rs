//! Passes TLS connections for a service's public name to that service, unopened. The ClientHello is only peeked at, so every
//! other connection goes on untouched.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use orama_http::{Connections, Divert};
use orama_protocol::services::Directory;
use orama_runtime::lock;
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::link::Link;
use super::{Instance, Services, Visitors, service_named};
use crate::controllers::certificates::resolver::Certificates;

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
/// The kernel sizes the buffers of a connection to a distant instance. On loopback it would give megabytes to each
/// slow client, so a connection to a local instance gets this size.
const LOCAL_BUFFER_BYTES: u32 = 64 * 1024;
/// While memory is short, new connections get these: they are slower, and more of them fit.
const SMALL_BUFFER_BYTES: u32 = 16 * 1024;

struct Sorter {
    services: Arc<Services>,
    certificates: Option<Arc<Certificates>>,
    unsorted: Arc<Connections>,
    visitors: Arc<Visitors>,
}

/// No profile can take a name in `certificates`. A worker has none.
pub fn divert(
    services: Arc<Services>,
    visitors: Arc<Visitors>,
    certificates: Option<Arc<Certificates>>,
) -> Divert {
    let sorter = Arc::new(Sorter { services, certificates, unsorted: Connections::new(UNSORTED), visitors });
    Arc::new(move |caller: TcpStream| Arc::clone(&sorter).sort(caller).boxed_local())
}

impl Sorter {
    /// Returns the connection if it is the gateway's.
    async fn sort(self: Arc<Self>, caller: TcpStream) -> Option<TcpStream> {
        let directory = self.services.directory();
        if directory.values().all(|listing| listing.names.is_empty()) {
            return Some(caller);
        }
        let mut waiting = self.unsorted.admit(caller.peer_addr().ok()?, orama_runtime::now())?;
        let name = tokio::select! {
            name = timeout(HELLO_LIMIT, server_name(&caller)) => name.ok()?,
            () = waiting.evicted() => return None,
        };
        let Some(service) =
            name.filter(|name| !self.is_own(name)).and_then(|it| service_named(&directory, &it))
        else {
            return Some(caller);
        };
        let (slot, this) = (Arc::new(Mutex::new(caller.into_std().ok())), Arc::clone(&self));
        let (offered, (take, taken)) = (Arc::downgrade(&slot), oneshot::channel::<()>());
        self.services.traffic_thread.spawn("application", move || {
            let caller = offered.upgrade().and_then(|slot| lock(&slot).take());
            drop(take);
            async move { _ = this.pass(caller, directory, service).await }
        });
        // The connection stays unsorted until that thread takes it, so a flood cannot queue up open files there.
        tokio::select! { _ = taken => None, () = waiting.evicted() => None }
    }

    fn is_own(&self, name: &str) -> bool {
        let own = self.certificates.as_ref().zip(ServerName::try_from(name).ok());
        own.is_some_and(|(certificates, name)| certificates.is_for(&name))
    }

    /// Without a healthy instance the connection is closed.
    async fn pass(
        &self,
        caller: Option<std::net::TcpStream>,
        directory: Arc<Directory>,
        service: String,
    ) -> Option<()> {
        let link = Arc::new(TcpStream::from_std(caller?).and_then(Link::new).ok()?);
        let _place = self.visitors.admit(Arc::clone(&link));
        let carried = async {
            // The box frees the memory for connecting once that is done.
            let Instance { stream, address, lost } =
                Box::pin(self.open(&link.visitor, directory, service)).await?;
            let stream = Arc::new(stream);
            self.services.count_traffic_as_answers(*address.ip(), &stream);
            tokio::select! { carried = link.carry(stream) => carried.ok(), () = lost => None }
        };
        tokio::select! { carried = carried => carried, () = link.is_cut() => None }
    }

    async fn open(&self, caller: &TcpStream, directory: Arc<Directory>, service: String) -> Option<Instance> {
        let listing = directory.get(&service)?;
        let small = self.visitors.is_short_of_memory().then_some(SMALL_BUFFER_BYTES);
        if let Some(bytes) = small {
            let caller = SockRef::from(caller);
            caller
                .set_recv_buffer_size(bytes as usize)
                .and(caller.set_send_buffer_size(bytes as usize))
                .ok()?;
        }
        let buffer_bytes = |node: Ipv4Addr| {
            small.or((node == self.services.own || node.is_loopback()).then_some(LOCAL_BUFFER_BYTES))
        };
        let mut instance =
            self.services.open_in(listing, &service, listing.tls_port, buffer_bytes).await.ok()?;
        if listing.proxy_protocol {
            let header = proxy_header(caller.peer_addr().ok()?, caller.local_addr().ok()?);
            instance.stream.write_all(header.as_bytes()).await.ok()?;
        }
        Some(instance)
    }
}

fn proxy_header(from: SocketAddr, to: SocketAddr) -> String {
    let (source, destination) = (from.ip().to_canonical(), to.ip().to_canonical());
    let family = if source.is_ipv4() { "TCP4" } else { "TCP6" };
    format!("PROXY {family} {source} {destination} {} {}\r\n", from.port(), to.port())
}

/// None if the connection begins with anything but a ClientHello with a name. Reads nothing.
async fn server_name(caller: &TcpStream) -> Option<String> {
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
                return accepted.client_hello().server_name().map(str::to_owned);
            }
        }
        sleep(pause).await;
        pause = LAST_PAUSE.min(2 * pause);
    }
    None
}
