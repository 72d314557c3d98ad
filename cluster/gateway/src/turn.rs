//! Every node of a cluster has a gateway, and one of them at a time does the work of all: it has the operators' and nodes'
//! connections, tells nodes their peers and watches them. The others pass connections on to it, and take over when it is silent.
//! So what it keeps in memory is right, whichever node is asked.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener as Listener, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::mesh_client;
use crate::registry::Turn;
use crate::state::State;

/// Between two looks, and two beats of who has the turn.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// A turn is over when its owner could not beat for so long...
const BEAT_LIMIT: Duration = Duration::from_secs(10);
/// ...and is taken when he was not seen to beat for longer.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// Connections that are passed on at once.
const PASSED_MAX: usize = 256;
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// With a port behind it, from who has the turn: whose connection is passed on from there? No TLS record begins so.
const WHO: [u8; 4] = *b"who ";
const WHO_LIMIT: Duration = Duration::from_secs(3);

thread_local! {
    /// By the port from which each is passed on.
    static CALLERS: RefCell<BTreeMap<u16, IpAddr>> = const { RefCell::new(BTreeMap::new()) };
}

/// Asked afterwards, and not told in front of the connection, which a gateway of an older release would not understand.
pub async fn caller_behind(state: &State, peer: Option<SocketAddr>) -> Option<IpAddr> {
    let (SocketAddr::V4(peer), mesh) = (peer?, state.config.overlay) else { return None };
    if !state.config.takes_turns() || !mesh.network.has_host(*peer.ip()) {
        return None;
    }
    let passer = SocketAddrV4::new(*peer.ip(), state.config.public.as_ref()?.listen.port());
    let asked = async {
        let (mut stream, mut answer) =
            (mesh_client::connect(mesh.address, passer).await.ok()?, String::new());
        stream.write_all(&[&WHO[..], &peer.port().to_be_bytes()].concat()).await.ok()?;
        stream.take(64).read_to_string(&mut answer).await.ok()?;
        answer.parse().ok()
    };
    tokio::time::timeout(WHO_LIMIT, asked).await.ok()?
}

/// What a look at the turn leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// It is his.
    Pass(Ipv4Addr),
    /// It can be taken.
    Take,
}

/// What was seen of the turn, and since when.
#[derive(Default)]
struct Seen(Option<(Turn, Instant)>);

impl Seen {
    fn judge(&mut self, own: Ipv4Addr, turn: Option<Turn>, now: Instant) -> Next {
        let Some(turn) = turn else { return Next::Take };
        let since = match self.0 {
            Some((last, since)) if last == turn => since,
            Some(_) | None => now,
        };
        self.0 = Some((turn, since));
        // Ours from before a restart: nobody else has it.
        if turn.wg_ip == own || now.duration_since(since) > SILENCE_LIMIT {
            Next::Take
        } else {
            Next::Pass(turn.wg_ip)
        }
    }
}

/// Passes connections on until the turn is ours; gives the socket back then.
pub async fn await_turn(state: &Arc<State>, socket: TcpListener) -> std::io::Result<TcpListener> {
    let own = state.config.overlay.address;
    let port = socket.local_addr()?.port();
    let (leads, led) = watch::channel(None);
    let listener = socket.try_clone()?;
    listener.set_nonblocking(true)?;
    let passing = actix_web::rt::spawn(pass_on(Listener::from_std(listener)?, own, port, led));
    let mut seen = Seen::default();
    loop {
        let look = state.blocking(|state| state.registry.turn()).await;
        match look {
            Ok(Ok(turn)) => match seen.judge(own, turn, Instant::now()) {
                Next::Pass(address) => {
                    if leads.send_replace(Some(address)) != Some(address) {
                        tracing::info!(%address, "another node's gateway has the turn");
                    }
                }
                Next::Take => {
                    let taken = state.blocking(move |state| state.registry.take_turn(own, turn)).await;
                    match taken {
                        Ok(Ok(true)) => break,
                        Ok(Ok(false)) => {}
                        Ok(Err(error)) => tracing::warn!(%error, "cannot take the turn"),
                        Err(error) => tracing::warn!(%error, "cannot take the turn"),
                    }
                }
            },
            Ok(Err(error)) => tracing::warn!(%error, "cannot see whose turn it is"),
            Err(error) => tracing::warn!(%error, "cannot see whose turn it is"),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    passing.abort();
    // Until then it takes connections from the same socket.
    let _ended = passing.await;
    tracing::info!("this gateway has the turn");
    Ok(socket)
}

/// Ends when the turn is lost, or may be.
pub async fn keep_turn(state: Arc<State>) {
    let own = state.config.overlay.address;
    let mut kept = Instant::now();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let begun = Instant::now();
        let beat = state.blocking(move |state| state.registry.keep_turn(own));
        match tokio::time::timeout(BEAT_LIMIT.saturating_sub(kept.elapsed()), beat).await {
            Ok(Ok(Ok(true))) => kept = begun,
            Ok(Ok(Ok(false))) => return tracing::warn!("another gateway has taken the turn"),
            Ok(Ok(Err(error))) => tracing::warn!(%error, "cannot keep the turn"),
            Ok(Err(error)) => tracing::warn!(%error, "cannot keep the turn"),
            Err(_) => {}
        }
        if kept.elapsed() >= BEAT_LIMIT {
            return tracing::warn!(
                "the registry did not answer for too long: another gateway may take the turn"
            );
        }
    }
}

async fn pass_on(listener: Listener, own: Ipv4Addr, port: u16, leads: watch::Receiver<Option<Ipv4Addr>>) {
    let places = Arc::new(Semaphore::new(PASSED_MAX));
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
        // Closed at once when nobody has the turn: the caller asks the next gateway.
        let Some(leader) = *leads.borrow() else { continue };
        actix_web::rt::spawn(async move {
            if let Err(error) = pass(stream, own, SocketAddrV4::new(leader, port)).await {
                tracing::debug!(%leader, %error, "a connection was not passed on to its end");
            }
            drop(place);
        });
    }
}

/// As it comes: TLS ends at the other gateway, which has the same certificate, and which alone says when a connection is over: a caller
/// who says nothing more would keep his place for ever.
async fn pass(mut caller: TcpStream, own: Ipv4Addr, leader: SocketAddrV4) -> std::io::Result<()> {
    let (address, mut first) = (caller.peer_addr()?.ip(), [0; 6]);
    if address == *leader.ip()
        && tokio::time::timeout(CONNECT_LIMIT, caller.peek(&mut first)).await?? == first.len()
        && first.starts_with(&WHO)
    {
        let (_who, port) = (caller.read_u32().await?, caller.read_u16().await?);
        let known = CALLERS.with_borrow(|callers| callers.get(&port).map(IpAddr::to_string));
        return caller.write_all(known.unwrap_or_default().as_bytes()).await;
    }
    let mut leader = tokio::time::timeout(CONNECT_LIMIT, mesh_client::connect(own, leader)).await??;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_is_taken_from_who_is_silent_for_long_enough() {
        let [own, other] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let (mut seen, start) = (Seen::default(), Instant::now());
        let turn = |beat| Some(Turn { wg_ip: other, beat });
        assert_eq!(seen.judge(own, None, start), Next::Take);
        assert_eq!(seen.judge(own, turn(1), start), Next::Pass(other));
        assert_eq!(seen.judge(own, turn(2), start + SILENCE_LIMIT), Next::Pass(other));
        assert_eq!(seen.judge(own, turn(2), start + SILENCE_LIMIT * 2), Next::Pass(other));
        let later = start + SILENCE_LIMIT * 2 + Duration::from_secs(1);
        assert_eq!(seen.judge(own, turn(2), later), Next::Take);
        assert_eq!(seen.judge(other, turn(3), later), Next::Take, "his own, from before a restart");
        assert!(BEAT_LIMIT + LOOK_EVERY < SILENCE_LIMIT);
    }
}
