//! The leader lease of a self-hosted cluster. Every node runs a gateway, but only the leader serves requests and runs the
//! controllers, so their in-memory state is authoritative. The others forward connections to it and take over if it stops.

mod forward;

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener as Listener;
use tokio::sync::watch;

use crate::registry::{Blocking as _, Registry, Turn};
pub use forward::Forwarders;

/// Between two checks of the lease, and two heartbeats of the leader.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// The leader steps down when it could not renew the lease for this long.
const BEAT_LIMIT: Duration = Duration::from_secs(10);
/// Another gateway takes the lease when it has seen no heartbeat for this long.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// For releasing the lease at shutdown.
const RELEASE_LIMIT: Duration = Duration::from_secs(3);

/// What to do after reading the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Forward to the leader at this address.
    Forward(Ipv4Addr),
    /// It can be taken.
    Take,
}

/// The lease as last read, and since when it has not changed.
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
            Next::Forward(turn.wg_ip)
        }
    }
}

#[derive(Clone)]
pub struct LeaderLease {
    pub registry: Arc<Registry>,
    /// This node's mesh address.
    pub own: Ipv4Addr,
}

impl LeaderLease {
    /// Forwards connections to the leader until this gateway holds the lease, then returns the socket.
    pub async fn acquire(&self, socket: TcpListener) -> std::io::Result<TcpListener> {
        let (own, port) = (self.own, socket.local_addr()?.port());
        let (leader, follower) = watch::channel(None);
        let listener = socket.try_clone()?;
        listener.set_nonblocking(true)?;
        let forwarding =
            actix_web::rt::spawn(forward::forward_all(Listener::from_std(listener)?, own, port, follower));
        let mut seen = Seen::default();
        loop {
            match self.registry.store(Registry::turn).await {
                Ok(lease) => match seen.judge(own, lease, Instant::now()) {
                    Next::Forward(address) => {
                        if leader.send_replace(Some(address)) != Some(address) {
                            tracing::info!(%address, "another node's gateway holds the leader lease");
                        }
                    }
                    Next::Take => {
                        match self.registry.store(move |registry| registry.take_turn(own, lease)).await {
                            Ok(true) => break,
                            Ok(false) => {}
                            Err(error) => tracing::warn!(%error, "cannot take the leader lease"),
                        }
                    }
                },
                Err(error) => tracing::warn!(%error, "cannot read the leader lease"),
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        forwarding.abort();
        // Until it has ended, it accepts connections from the same socket.
        let _ended = forwarding.await;
        tracing::info!("this gateway holds the leader lease");
        Ok(socket)
    }

    /// Renews the lease, and returns when it is or may be lost.
    pub async fn keep(self) {
        let (own, mut kept) = (self.own, Instant::now());
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let begun = Instant::now();
            let beat = self.registry.store(move |registry| registry.keep_turn(own));
            match tokio::time::timeout(BEAT_LIMIT.saturating_sub(kept.elapsed()), beat).await {
                Ok(Ok(true)) => kept = begun,
                Ok(Ok(false)) => return tracing::warn!("another gateway has taken the leader lease"),
                Ok(Err(error)) => tracing::warn!(%error, "cannot renew the leader lease"),
                Err(_) => {}
            }
            if kept.elapsed() >= BEAT_LIMIT {
                return tracing::warn!("cannot renew the leader lease in time: stepping down");
            }
        }
    }

    /// Best effort: otherwise the lease expires.
    pub async fn release(&self) {
        let own = self.own;
        let released = self.registry.store(move |registry| registry.give_turn_back(own));
        let _late = tokio::time::timeout(RELEASE_LIMIT, released).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_is_taken_after_missed_heartbeats() {
        let [own, other] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let (mut seen, start) = (Seen::default(), Instant::now());
        let turn = |beat| Some(Turn { wg_ip: other, beat });
        assert_eq!(seen.judge(own, None, start), Next::Take);
        assert_eq!(seen.judge(own, turn(1), start), Next::Forward(other));
        assert_eq!(seen.judge(own, turn(2), start + SILENCE_LIMIT), Next::Forward(other));
        assert_eq!(seen.judge(own, turn(2), start + SILENCE_LIMIT * 2), Next::Forward(other));
        let later = start + SILENCE_LIMIT * 2 + Duration::from_secs(1);
        assert_eq!(seen.judge(own, turn(2), later), Next::Take);
        assert_eq!(seen.judge(other, turn(3), later), Next::Take, "its own, from before a restart");
        assert!(BEAT_LIMIT + LOOK_EVERY < SILENCE_LIMIT);
    }
}
