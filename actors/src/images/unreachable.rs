//! Remembers the peers that have not answered a request for files, so that their timeouts delay no fetch from the others.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// A peer is left out for this many times as long as its request took to fail: 12 s if it is off, and hardly at all
/// if it refuses the connection.
const PAUSE_FACTOR: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// After its pause a peer comes last for this long. Without an end, slow peers could use up every turn before it.
const LAST_FOR: Duration = Duration::from_secs(60);

/// When each such peer may be asked again. The addresses of the mesh bound its size.
#[derive(Default)]
pub(super) struct Unreachable(BTreeMap<Ipv4Addr, Instant>);

impl Unreachable {
    pub fn failed(&mut self, peer: Ipv4Addr, asked_at: Instant, now: Instant) {
        let pause = now.saturating_duration_since(asked_at) * PAUSE_FACTOR;
        self.0.insert(peer, now + pause.min(LONGEST_PAUSE));
    }

    pub fn answered(&mut self, peer: Ipv4Addr) {
        self.0.remove(&peer);
    }

    /// Returns the peers to ask. An unreachable one is left out during its pause, and then comes last for a while.
    pub fn order(&self, peers: impl Iterator<Item = Ipv4Addr>, now: Instant) -> Vec<Ipv4Addr> {
        let mut peers = Vec::from_iter(peers.filter(|peer| self.0.get(peer).is_none_or(|due| *due <= now)));
        peers.sort_by_key(|peer| self.0.get(peer).copied().filter(|due| now < *due + LAST_FOR));
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_peer_is_left_out_and_then_comes_last_for_a_while() {
        let [off, hung, healthy] = [1, 2, 3].map(|host| Ipv4Addr::new(10, 0, 0, host));
        let start = orama_runtime::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let order = |known: &Unreachable, seconds| known.order([hung, off, healthy].into_iter(), at(seconds));
        let mut known = Unreachable::default();
        known.failed(hung, at(0), at(30));
        known.failed(off, at(30), at(33));
        assert_eq!(order(&known, 44), [healthy]);
        assert_eq!(order(&known, 45), [healthy, off]);
        assert_eq!(order(&known, 60), [healthy, off, hung]);
        assert_eq!(order(&known, 105), [off, healthy, hung]);
        assert_eq!(order(&known, 120), [hung, off, healthy]);
        known.answered(hung);
        assert_eq!(order(&known, 44), [hung, healthy]);
    }
}
