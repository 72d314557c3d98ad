//! The leader lease of a self-hosted cluster. Every control-plane node runs a gateway, but only the leader serves requests and
//! runs the controllers, so their in-memory state is authoritative. The others forward connections to it and take over if it stops.
//!
//! Missed heartbeats alone do not tell a dead leader from a slow registry, so the leader is also asked directly: one that
//! does not react is replaced within seconds, one that does gets much longer. The timing is not what makes this safe:
//! `registry::Fence` is.

mod forward;
mod relay;
mod under_way;
mod worker;

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::registry::{Blocking as _, LeaderLease, Registry, grant};
pub use forward::{Forwarders, forward};
pub use relay::Relay;
pub use under_way::UnderWay;
pub use worker::Worker;

grant!(Tables: Beginning, Leader);

/// Between two reads of the lease, which come from this node's replica.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Between two heartbeats. Each is a write to every node's disk.
const BEAT_EVERY: Duration = Duration::from_secs(2);
/// After this long without a heartbeat, the leader is asked whether it is alive.
const SUSPECT_AFTER: Duration = Duration::from_secs(3);
/// How long it has to react.
const PROBE_LIMIT: Duration = Duration::from_millis(2500);
/// A leader that could not renew the lease for this long is not ready. It steps down if the registry refused the write.
const BEAT_LIMIT: Duration = Duration::from_secs(10);
/// It keeps its term through an outage of this length, by the end of which its waiting requests have their 503.
const TERM_OUTAGE_LIMIT: Duration = Duration::from_secs(75);
/// After this long without a heartbeat, the lease is taken even from a leader that is alive.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// The leader checks this often that the registry still has its seal. Ending a fork can replace the registry
/// between two heartbeats.
pub(super) const CHECK_SEAL_EVERY: Duration = Duration::from_secs(10);
/// For releasing the lease at shutdown.
const RELEASE_LIMIT: Duration = Duration::from_secs(3);

/// What a gateway does with a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leading,
    Following(Ipv4Addr),
    /// The lease cannot be read, and its last holder is alive.
    Guessing(Ipv4Addr),
    /// There is nobody to forward to.
    Alone,
    /// Likewise, because the registry has no room for the lease. Waiting does not help.
    Full,
}

impl Role {
    fn leader(self) -> Option<Ipv4Addr> {
        match self {
            Self::Following(address) | Self::Guessing(address) => Some(address),
            Self::Leading | Self::Alone | Self::Full => None,
        }
    }
}

/// What to do after reading the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Forward(Ipv4Addr),
    /// Take it unless the gateway at this address is alive.
    Probe(Ipv4Addr),
    Take,
}

/// The lease as last read, and since when it has not changed.
#[derive(Default)]
struct Seen(Option<(LeaderLease, Instant)>);

impl Seen {
    /// The registry did not answer for this long, so the leader could not renew the lease either. It is probed all the same.
    fn excuse(&mut self, outage: Duration) {
        if let Some((_, since)) = &mut self.0 {
            *since += outage.min(orama_runtime::elapsed(*since).saturating_sub(SUSPECT_AFTER));
        }
    }

    fn judge(&mut self, own: Ipv4Addr, lease: Option<LeaderLease>, now: Instant) -> Next {
        let Some(lease) = lease else { return Next::Take };
        let since = match self.0 {
            Some((last, since)) if last == lease => since,
            Some(_) | None => now,
        };
        self.0 = Some((lease, since));
        match now.duration_since(since) {
            // Ours from before a restart or a step-down.
            _ if lease.wg_ip == own => Next::Take,
            silence if silence > SILENCE_LIMIT => Next::Take,
            silence if silence > SUSPECT_AFTER => Next::Probe(lease.wg_ip),
            _ => Next::Forward(lease.wg_ip),
        }
    }
}

#[derive(Clone)]
pub struct Election {
    pub registry: Arc<Registry<Tables>>,
    /// This node's mesh address, and the public port of all gateways.
    pub own: SocketAddrV4,
}

impl Election {
    /// Keeps `role` current until this gateway holds the lease, which it takes only while `may_lead`.
    pub async fn acquire(&self, role: &watch::Sender<Role>, may_lead: impl Fn() -> bool) {
        let (own, mut seen) = (*self.own.ip(), Seen::default());
        // Its holder was found dead, so a second attempt to take it needs no probe.
        let mut abandoned = None;
        let follow = |address| {
            if role.send_replace(Role::Following(address)).leader() != Some(address) {
                tracing::info!(%address, "another node's gateway holds the leader lease");
            }
        };
        loop {
            let asked = orama_runtime::now();
            let lease = match self.registry.store(Registry::leader_lease).await {
                Ok(lease) => {
                    seen.excuse(orama_runtime::elapsed(asked));
                    lease
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read the leader lease");
                    seen.excuse(Duration::MAX);
                    abandoned = None;
                    self.guess(role).await;
                    sleep(LOOK_EVERY).await;
                    continue;
                }
            };
            match seen.judge(own, lease, orama_runtime::now()) {
                Next::Forward(address) => follow(address),
                Next::Probe(address) if abandoned != lease && self.is_alive(address).await => {
                    follow(address);
                    sleep(LOOK_EVERY).await;
                }
                Next::Probe(_) | Next::Take if !may_lead() => role.send_modify(|role| *role = Role::Alone),
                next @ (Next::Probe(_) | Next::Take) => {
                    if next != Next::Take {
                        abandoned = lease;
                        role.send_modify(|role| *role = role.leader().map_or(*role, |_| Role::Alone));
                    }
                    match self.registry.store(move |registry| registry.take_leader_lease(own, lease)).await {
                        Ok(true) => return tracing::info!("this gateway holds the leader lease"),
                        Ok(false) => {}
                        Err(error) => {
                            tracing::warn!(%error, "cannot take the leader lease");
                            // Nobody leads, and a full registry can still be read.
                            role.send_replace(if error.is_full() { Role::Full } else { Role::Alone });
                        }
                    }
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn guess(&self, role: &watch::Sender<Role>) {
        let Some(last) = role.borrow().leader() else { return };
        role.send_replace(if self.is_alive(last).await { Role::Guessing(last) } else { Role::Alone });
    }

    async fn is_alive(&self, address: Ipv4Addr) -> bool {
        // The registry's leader may have died with it, and a write sent there would hang for seconds.
        self.registry.distrust_host(address);
        forward::answers(*self.own.ip(), SocketAddrV4::new(address, self.own.port()), PROBE_LIMIT).await
    }

    /// Renews the lease. Returns when it is or may be lost, with the cause. `had_seal` is false if the
    /// registry could not be resealed before this term: it then still needs a leader, to be restored.
    pub async fn keep(&self, role: &watch::Sender<Role>, mut had_seal: bool) -> &'static str {
        let (own, mut kept) = (*self.own.ip(), orama_runtime::now());
        let (mut pause, mut checked) = (BEAT_EVERY, kept);
        loop {
            sleep(pause).await;
            let (begun, was_cut_off) = (orama_runtime::now(), *role.borrow() != Role::Leading);
            // A recovery may have taken the registry back to before a rotation. The next term reseals it.
            let checks_seal = was_cut_off || begun >= checked + CHECK_SEAL_EVERY;
            let beat = self.registry.store(move |registry| {
                let is_renewed = registry.renew_leader_lease(own)?;
                Ok((is_renewed, if is_renewed && checks_seal { registry.has_this_seal()? } else { had_seal }))
            });
            match beat.await {
                Ok((true, has_seal)) if has_seal || !(had_seal || was_cut_off) => {
                    role.send_replace(Role::Leading);
                    had_seal = has_seal;
                    checked = if checks_seal { begun } else { checked };
                    (kept, pause) =
                        (orama_runtime::now(), BEAT_EVERY.saturating_sub(orama_runtime::elapsed(begun)));
                }
                Ok(_) => {
                    return "another gateway has taken the leader lease, or the registry was replaced";
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot renew the leader lease");
                    if orama_runtime::elapsed(kept)
                        >= if error.is_outage() { TERM_OUTAGE_LIMIT } else { BEAT_LIMIT }
                    {
                        return "cannot renew the leader lease in time";
                    }
                    if orama_runtime::elapsed(kept) >= BEAT_LIMIT {
                        role.send_replace(Role::Alone);
                    }
                    pause = LOOK_EVERY;
                }
            }
        }
    }

    /// Best effort: otherwise the others find this gateway gone.
    pub async fn release(&self) {
        let own = *self.own.ip();
        let released = self.registry.store(move |registry| registry.release_leader_lease(own));
        let _late = timeout(RELEASE_LIMIT, released).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::sql::Sql;
    use crate::clients::sql::sqlite::Sqlite;
    use crate::registry::Fence;

    #[actix_web::test]
    async fn a_gateway_follows_nobody_while_the_free_lease_cannot_be_written() {
        let (sql, former): (Arc<dyn Sql>, _) = (Arc::new(Sqlite::in_memory()), Ipv4Addr::new(10, 0, 0, 2));
        Registry::new(Box::new(Arc::clone(&sql))).unwrap();
        let read_only = Registry::migrated(Box::new(Fence::new(sql, former)));
        let own = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
        let election = Election { registry: Arc::new(read_only), own };
        let (role, mut watched) = watch::channel(Role::Following(former));
        tokio::select! {
            () = election.acquire(&role, || true) => panic!("it took the lease"),
            changed = timeout(Duration::from_secs(60), watched.changed()) => changed.unwrap().unwrap(),
        }
        assert_eq!(*role.borrow(), Role::Alone);
    }

    #[test]
    fn missed_heartbeats_lead_to_a_probe_and_only_much_later_to_a_takeover() {
        let [own, other] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let (mut seen, start) = (Seen::default(), Instant::now());
        let mut judge = |own, beat, seconds| {
            seen.judge(own, Some(LeaderLease { wg_ip: other, beat }), start + Duration::from_secs(seconds))
        };
        assert_eq!(judge(own, 1, 0), Next::Forward(other));
        assert_eq!(judge(own, 2, 20), Next::Forward(other));
        assert_eq!(judge(own, 2, 23), Next::Forward(other));
        assert_eq!(judge(own, 2, 24), Next::Probe(other));
        assert_eq!(judge(own, 2, 35), Next::Probe(other));
        assert_eq!(judge(own, 2, 36), Next::Take);
        assert_eq!(judge(other, 3, 36), Next::Take, "its own, from before a restart");
        assert_eq!(seen.judge(own, None, start), Next::Take);
    }

    #[test]
    fn a_slow_registry_is_not_held_against_the_leader() {
        let lease = LeaderLease { wg_ip: Ipv4Addr::new(10, 0, 0, 2), beat: 1 };
        let mut seen = Seen(Some((lease, Instant::now() - SILENCE_LIMIT)));
        seen.excuse(Duration::from_secs(9));
        assert_eq!(seen.judge(Ipv4Addr::LOCALHOST, Some(lease), Instant::now()), Next::Probe(lease.wg_ip));
    }
}
