//! Forwards TCP connections to the leader's gateway, and tells the leader on request who is behind each.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Role;
use crate::clients::transport;
use crate::config::{ControlPlane, Overlay};

/// The leader's kernel accepts a connection however busy the machine is. This allows for one lost packet.
pub(super) const CONNECT_LIMIT: Duration = Duration::from_millis(1500);
/// For the first bytes of a connection from the leader.
const FIRST_BYTES_LIMIT: Duration = Duration::from_secs(5);

/// Followed by a port, the leader asks whose connection is forwarded from that port. No TLS record starts this way.
const WHO: [u8; 4] = *b"who ";
/// Likewise for the caller's own port, by which a worker knows the connection.
const PORT: [u8; 4] = *b"port";
const WHO_LIMIT: Duration = Duration::from_secs(3);

/// Callers, by the local address from which each is forwarded.
fn callers() -> MutexGuard<'static, BTreeMap<SocketAddr, SocketAddr>> {
    static CALLERS: Mutex<BTreeMap<SocketAddr, SocketAddr>> = Mutex::new(BTreeMap::new());
    CALLERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The leader's view of the gateways that forward to it.
pub struct Forwarders {
    pub control_plane: ControlPlane,
    pub overlay: Overlay,
    /// The public port, which is the same on every node.
    pub port: u16,
}

impl Forwarders {
    /// `CALLER through WORKER through FOLLOWER`, as far as the connection was forwarded. Each address is the word of the
    /// one after it. The leader asks for it afterwards, since a forwarded connection has no header.
    pub async fn origin(&self, peer: SocketAddr) -> String {
        let last = peer.ip();
        // This gateway held the request before it became the leader.
        if let Some(caller) = callers().get(&peer).filter(|_| last == self.overlay.address) {
            return caller.ip().to_string();
        }
        let Some(caller) = self.ask::<IpAddr>(WHO, peer).await else { return last.to_string() };
        let behind_worker = async {
            self.in_mesh(caller)?;
            self.ask::<IpAddr>(WHO, SocketAddr::new(caller, self.ask(PORT, peer).await?)).await
        };
        match behind_worker.await {
            Some(first) => format!("{first} through {caller} through {last}"),
            None => format!("{caller} through {last}"),
        }
    }

    fn in_mesh(&self, address: IpAddr) -> Option<Ipv4Addr> {
        let IpAddr::V4(address) = address else { return None };
        (self.control_plane == ControlPlane::SelfHosted && self.overlay.network.has_host(address))
            .then_some(address)
    }

    async fn ask<T: FromStr>(&self, question: [u8; 4], peer: SocketAddr) -> Option<T> {
        let forwarder = SocketAddrV4::new(self.in_mesh(peer.ip())?, self.port);
        let asked = async {
            let (mut stream, mut answer) =
                (transport::connect(self.overlay.address, forwarder).await.ok()?, String::new());
            stream.write_all(&[&question[..], &peer.port().to_be_bytes()].concat()).await.ok()?;
            stream.take(64).read_to_string(&mut answer).await.ok()?;
            answer.parse::<T>().ok()
        };
        timeout(WHO_LIMIT, asked).await.ok()?
    }
}

/// Answers the leader's question about a caller. Returns any other connection untouched.
pub(super) async fn answer_question(mut asker: TcpStream) -> Option<TcpStream> {
    let mut first = [0; 6];
    let peeked = timeout(FIRST_BYTES_LIMIT, asker.peek(&mut first)).await.ok()?.ok()?;
    if peeked < first.len() || !(first.starts_with(&WHO) || first.starts_with(&PORT)) {
        return Some(asker);
    }
    let (_question, port) = (asker.read_u32().await.ok()?, asker.read_u16().await.ok()?);
    let caller = *callers().get(&SocketAddr::new(asker.local_addr().ok()?.ip(), port))?;
    let answer = if first.starts_with(&WHO) { caller.ip().to_string() } else { caller.port().to_string() };
    asker.write_all(answer.as_bytes()).await.ok()?;
    None
}

/// A caller's entry in [`callers`], which also ends when its connection is evicted.
pub(super) struct Listed(SocketAddr);

impl Listed {
    pub fn new(local: SocketAddr, caller: SocketAddr) -> Self {
        callers().insert(local, caller);
        Self(local)
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        callers().remove(&self.0);
    }
}

/// Forwards a connection to the leader's `port` until either ends it or the leader changes. Returns the connection
/// untouched if no leader takes it.
pub async fn forward(
    caller: TcpStream,
    own: Ipv4Addr,
    port: u16,
    mut role: watch::Receiver<Role>,
) -> Option<TcpStream> {
    let Some(leader) = role.borrow().leader() else { return Some(caller) };
    if caller.peer_addr().ok()?.ip() == leader {
        // Unless it asks, it takes this gateway for the leader: sending the connection back would make a loop.
        return answer_question(caller).await;
    }
    let connected = timeout(CONNECT_LIMIT, transport::connect(own, SocketAddrV4::new(leader, port))).await;
    let Ok(Ok(to_leader)) = connected else { return Some(caller) };
    // A dead leader closes nothing, and the caller would wait for it until its own timeout.
    let is_replaced = async {
        let is_shutting_down = role.wait_for(|role| role.leader() != Some(leader)).await.is_err();
        if is_shutting_down {
            std::future::pending::<()>().await;
        }
    };
    if let Err(error) = splice(caller, to_leader, is_replaced).await {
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
pub(super) async fn splice(
    mut caller: TcpStream,
    mut leader: TcpStream,
    until: impl Future<Output = ()>,
) -> std::io::Result<()> {
    let _listed = Listed::new(leader.local_addr()?, caller.peer_addr()?);
    caller.set_nodelay(true)?;
    let ((mut from_caller, mut to_caller), (mut from_leader, mut to_leader)) =
        (caller.split(), leader.split());
    let asks = async {
        copy(&mut from_caller, &mut to_leader).await?;
        to_leader.shutdown().await?;
        std::future::pending().await
    };
    tokio::select! {
        ended = asks => ended,
        answered = copy(&mut from_leader, &mut to_caller) => answered.map(drop),
        () = until => Ok(()),
    }
}
