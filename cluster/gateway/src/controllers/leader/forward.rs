//! Forwards TCP connections to the leader's gateway, and tells the leader on request who is behind each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Role;
use crate::clients::transport;
use crate::config::{ControlPlane, Overlay};

/// The leader's kernel accepts a connection however busy the machine is. This allows for one lost packet.
const CONNECT_LIMIT: Duration = Duration::from_millis(1500);
/// For the first bytes of a connection from the leader.
const FIRST_BYTES_LIMIT: Duration = Duration::from_secs(5);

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
        timeout(WHO_LIMIT, asked).await.ok()?
    }
}

/// Forwards a connection to the leader's `port` until either ends it or the leader changes. Returns the connection
/// untouched if no leader takes it.
pub async fn forward(
    mut caller: TcpStream,
    own: Ipv4Addr,
    port: u16,
    mut role: watch::Receiver<Role>,
) -> Option<TcpStream> {
    let Some(leader) = role.borrow().leader() else { return Some(caller) };
    let address = caller.peer_addr().ok()?.ip();
    if address == leader {
        let mut first = [0; 6];
        let peeked = timeout(FIRST_BYTES_LIMIT, caller.peek(&mut first)).await.ok()?.ok()?;
        if peeked < first.len() || !first.starts_with(&WHO) {
            // It takes this gateway for the leader: sending the connection back would make a loop.
            return Some(caller);
        }
        let (_who, port) = (caller.read_u32().await.ok()?, caller.read_u16().await.ok()?);
        let known = CALLERS.with_borrow(|callers| callers.get(&port).map(IpAddr::to_string));
        caller.write_all(known.unwrap_or_default().as_bytes()).await.ok()?;
        return None;
    }
    let connected = timeout(CONNECT_LIMIT, transport::connect(own, SocketAddrV4::new(leader, port))).await;
    let Ok(Ok(to_leader)) = connected else { return Some(caller) };
    // A dead leader closes nothing, and the caller would wait for it until its own timeout.
    let is_replaced = async {
        let _or_shutting_down = role.wait_for(|role| role.leader() != Some(leader)).await.map(drop);
    };
    if let Err(error) = splice(caller, address, to_leader, is_replaced).await {
        tracing::debug!(%leader, %error, "a forwarded connection was cut short");
    }
    None
}

/// Whether the gateway at this address is alive. Its TLS server rejects these bytes, which a frozen process does not.
pub(super) async fn answers(own: Ipv4Addr, gateway: SocketAddrV4, limit: Duration) -> bool {
    let asked = async {
        let mut stream = transport::connect(own, gateway).await?;
        stream.write_all(b"alive?").await?;
        let _any_reaction = stream.read(&mut [0; 16]).await;
        std::io::Result::Ok(())
    };
    matches!(timeout(limit, asked).await, Ok(Ok(())))
}

/// Copies raw bytes. TLS ends at the leader, which has the same certificate.
/// The caller does not end a connection: an idle one would otherwise hold its slot forever.
async fn splice(
    mut caller: TcpStream,
    address: IpAddr,
    mut leader: TcpStream,
    until: impl Future<Output = ()>,
) -> std::io::Result<()> {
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
        () = until => Ok(()),
    };
    CALLERS.with_borrow_mut(|callers| callers.remove(&port));
    ended
}
