//! Forwards TCP connections to the leader's gateway, and tells the leader on request who is behind each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener as Listener, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::clients::transport;
use crate::config::{ControlPlane, Overlay};

/// Connections forwarded at once.
const FORWARDED_MAX: usize = 256;
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// Followed by a port, the leader asks whose connection is forwarded from that port. No TLS record starts this way.
const WHO: [u8; 4] = *b"who ";
const WHO_LIMIT: Duration = Duration::from_secs(3);

thread_local! {
    /// Callers, by the local port from which each is forwarded.
    static CALLERS: RefCell<BTreeMap<u16, IpAddr>> = const { RefCell::new(BTreeMap::new()) };
}

/// The leader's view of the gateways that forward to it.
pub struct Forwarders {
    pub control_plane: ControlPlane,
    pub overlay: Overlay,
    /// The public port, which is the same on every node.
    pub port: u16,
}

impl Forwarders {
    /// The original caller of a forwarded connection. It is asked for afterwards, because an older gateway would not
    /// understand a header in front of the connection.
    pub async fn caller_behind(&self, peer: Option<SocketAddr>) -> Option<IpAddr> {
        let SocketAddr::V4(peer) = peer? else { return None };
        if self.control_plane != ControlPlane::SelfHosted || !self.overlay.network.has_host(*peer.ip()) {
            return None;
        }
        let asked = async {
            let forwarder = SocketAddrV4::new(*peer.ip(), self.port);
            let (mut stream, mut answer) =
                (transport::connect(self.overlay.address, forwarder).await.ok()?, String::new());
            stream.write_all(&[&WHO[..], &peer.port().to_be_bytes()].concat()).await.ok()?;
            stream.take(64).read_to_string(&mut answer).await.ok()?;
            answer.parse().ok()
        };
        tokio::time::timeout(WHO_LIMIT, asked).await.ok()?
    }
}

pub(super) async fn forward_all(
    listener: Listener,
    own: Ipv4Addr,
    port: u16,
    leads: watch::Receiver<Option<Ipv4Addr>>,
) {
    let places = Arc::new(Semaphore::new(FORWARDED_MAX));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        // Without a leader the connection is closed, and the caller tries the next gateway.
        let Some(leader) = *leads.borrow() else { continue };
        actix_web::rt::spawn(async move {
            if let Err(error) = forward(stream, own, SocketAddrV4::new(leader, port)).await {
                tracing::debug!(%leader, %error, "a forwarded connection was cut short");
            }
            drop(place);
        });
    }
}

/// Copies raw bytes. TLS ends at the leader, which has the same certificate.
/// Only the leader ends a connection: an idle caller would otherwise hold its slot forever.
async fn forward(mut caller: TcpStream, own: Ipv4Addr, leader: SocketAddrV4) -> std::io::Result<()> {
    let (address, mut first) = (caller.peer_addr()?.ip(), [0; 6]);
    if address == *leader.ip()
        && tokio::time::timeout(CONNECT_LIMIT, caller.peek(&mut first)).await?? == first.len()
        && first.starts_with(&WHO)
    {
        let (_who, port) = (caller.read_u32().await?, caller.read_u16().await?);
        let known = CALLERS.with_borrow(|callers| callers.get(&port).map(IpAddr::to_string));
        return caller.write_all(known.unwrap_or_default().as_bytes()).await;
    }
    let mut leader = tokio::time::timeout(CONNECT_LIMIT, transport::connect(own, leader)).await??;
    let port = leader.local_addr()?.port();
    caller.set_nodelay(true)?;
    let ((mut from_caller, mut to_caller), (mut from_leader, mut to_leader)) =
        (caller.split(), leader.split());
    let asks = async {
        copy(&mut from_caller, &mut to_leader).await?;
        to_leader.shutdown().await?;
        std::future::pending().await
    };
    CALLERS.with_borrow_mut(|callers| callers.insert(port, address));
    let ended = tokio::select! {
        ended = asks => ended,
        answered = copy(&mut from_leader, &mut to_caller) => answered.map(drop),
    };
    CALLERS.with_borrow_mut(|callers| callers.remove(&port));
    ended
}
