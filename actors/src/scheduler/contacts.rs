//! Remembers each peer's last reply, and decides when a silent peer's instances count as gone. Pure.
//!
//! A node cannot tell a dead peer from one that it is cut off from. So a node that hears less than half of the control
//! plane waits much longer: it is probably the one that is cut off.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::machine::Peer;
use crate::shared::facts::allocations::InstanceReports;

/// How long a peer may be silent while at least half of the control plane answers. With a poll and a start after it, a
/// dead node's instance is back within 30 s.
pub(super) const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How long it may be silent in any case, so that a cluster's last node runs all services in the end.
pub(super) const MINORITY_LIMIT: Duration = Duration::from_secs(120);

/// The result of asking one peer.
pub(super) struct Polled {
    pub node_id: String,
    pub is_control_plane: bool,
    pub reply: Option<InstanceReports>,
}

enum Contact {
    Answers(InstanceReports),
    /// `last` is `None` if it has never answered.
    Silent {
        since: Instant,
        last: Option<InstanceReports>,
    },
    Gone,
}

#[derive(Default)]
pub(super) struct Contacts {
    /// By node id.
    peers: BTreeMap<String, Contact>,
    /// Since when every poll has reached at least half of the control plane.
    majority_since: Option<Instant>,
}

impl Contacts {
    /// Takes in one poll, and forgets the peers that it lacks.
    pub fn update(&mut self, poll: Vec<Polled>, is_own_control_plane: bool, now: Instant) {
        let own = usize::from(is_own_control_plane);
        let control_plane = || poll.iter().filter(|peer| peer.is_control_plane);
        let answering = own + control_plane().filter(|peer| peer.reply.is_some()).count();
        let has_majority = 2 * answering >= own + control_plane().count();
        self.majority_since = has_majority.then(|| self.majority_since.unwrap_or(now));

        let mut before = std::mem::take(&mut self.peers);
        for Polled { node_id, reply, .. } in poll {
            let contact = match (reply, before.remove(&node_id)) {
                (Some(reports), _) => Contact::Answers(reports),
                (None, None) => Contact::Silent { since: now, last: None },
                (None, Some(Contact::Answers(reports))) => {
                    Contact::Silent { since: now, last: Some(reports) }
                }
                (None, Some(Contact::Silent { since, .. })) if self.is_overdue(since, now) => Contact::Gone,
                (None, Some(unchanged)) => unchanged,
            };
            self.peers.insert(node_id, contact);
        }
    }

    /// Returns what the nodes on which the service is placed have said of it, and whether one of them is still unknown.
    pub fn reports_of(&self, service: &str, is_placed: impl Fn(&str) -> bool) -> (Vec<Peer<'_>>, bool) {
        let mut peers = Vec::new();
        let mut has_unknown_peer = false;
        for (node_id, contact) in self.peers.iter().filter(|(node_id, _)| is_placed(node_id)) {
            let peer = |reports: &InstanceReports, is_current| {
                Some(Peer { node_id, report: *reports.get(service)?, is_current })
            };
            match contact {
                Contact::Answers(reports) => peers.extend(peer(reports, true)),
                Contact::Silent { last: Some(reports), .. } => peers.extend(peer(reports, false)),
                Contact::Silent { last: None, .. } => has_unknown_peer = true,
                Contact::Gone => {}
            }
        }
        (peers, has_unknown_peer)
    }

    /// After a partition the links return one by one, so silence counts only from when the majority was back.
    fn is_overdue(&self, silent_since: Instant, now: Instant) -> bool {
        now - silent_since >= MINORITY_LIMIT
            || self.majority_since.is_some_and(|since| now - since.max(silent_since) >= SILENCE_LIMIT)
    }
}
