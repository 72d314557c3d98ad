//! Decides whether this node has an instance of one service. Pure. Every node applies the same rules to the same
//! reports, so there is no leader.
//!
//! ```text
//! Unavailable ◄─► Standby ─ one is missing, and this node is next ─► Claiming ─ no rival ─► Running ◄─► Ready
//!                    ▲                                                                         │ going down, or surplus
//!                    └───────────────── enough others have been ready for a while ── Leaving ◄─┘
//! ```
//!
//! After a boot a node is `Verifying` instead of `Unavailable`, and keeps its turn for a while.
//!
//! A node publishes its claim before the poll that confirms it. So of two nodes that claim at the same time, at least
//! one sees the other. The one with the lower rank withdraws, and the other waits for that.

use std::time::{Duration, Instant};

use orama_release::Hash;

use crate::shared::facts::allocations::{Allocation, InstanceReport, InstanceState, VersionElsewhere};

/// A standby with a higher rank gets this long to start a missing instance. After that any standby may.
pub(super) const TURN_LIMIT: Duration = Duration::from_secs(10);
/// One that still verifies its image gets this long, or the fastest node would take every service after a power loss.
pub(super) const VERIFYING_LIMIT: Duration = Duration::from_secs(60);
/// A node that has missed a version gets this long to fetch it, while other nodes run that. Then it may start its own.
pub(super) const OUTDATED_LIMIT: Duration = Duration::from_secs(600);
/// A service that runs on all its nodes waits this long after a boot for the first of them to answer.
pub(super) const FIRST_REPLY_LIMIT: Duration = Duration::from_secs(5);
/// A replaced instance goes on for this long, so that all nodes and gateways send their connections elsewhere first.
pub(super) const NOTICE: Duration = Duration::from_secs(5);

/// Another node on which the settings place the service.
#[derive(Clone, Copy)]
pub(super) struct Peer<'a> {
    pub node_id: &'a str,
    pub report: InstanceReport,
    /// Whether the report is from the latest poll. An older one keeps an instance from starting, but stops none.
    pub is_current: bool,
}

/// What this node knows of one service after a poll.
pub(super) struct View<'a> {
    pub service: &'a str,
    /// The number of instances in its profile.
    pub wanted: usize,
    /// The images of its versions in the settings, oldest first.
    pub versions: &'a [Hash],
    pub own_id: &'a str,
    pub own_image: Option<Hash>,
    pub own_revision: u64,
    /// Whether the last version has failed, here or on another node.
    pub has_given_up: bool,
    pub is_profile_behind: bool,
    /// Whether this node has all that an instance needs.
    pub can_start: bool,
    /// Whether it has all that, except that its image is not verified yet.
    pub is_verifying: bool,
    /// Whether this node should have no instance, for example because it is about to reboot.
    pub must_vacate: bool,
    pub is_healthy: bool,
    pub is_on_trial: bool,
    pub peers: Vec<Peer<'a>>,
    /// Whether a node has neither answered yet nor been given up, and so may have an instance.
    pub has_unknown_peer: bool,
}

/// What this node remembers of one service between two polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Slot {
    pub state: InstanceState,
    /// Since when an instance is missing, or, while it is `Leaving`, since when this one is replaced.
    pub since: Option<Instant>,
}

impl Slot {
    pub fn new(state: InstanceState) -> Self {
        Self { state, since: None }
    }
}

/// Returns the next state. Call it once after each poll, and publish the result before the next one begins.
pub(super) fn step(slot: Slot, view: &View<'_>, now: Instant) -> Slot {
    if slot.state.has_instance() { keep_or_stop(slot, view, now) } else { wait_or_start(slot, view, now) }
}

/// Like [`step`], for a service that runs on all its nodes and has not started on this one.
pub(super) fn step_on_all_nodes(slot: Slot, view: &View<'_>, now: Instant) -> Slot {
    let since = slot.since.unwrap_or(now);
    let awaits_reply = view.has_unknown_peer && view.peers.is_empty() && now - since < FIRST_REPLY_LIMIT;
    if view.awaits_later_version(now - since) {
        Slot { state: InstanceState::Unavailable, since: Some(since) }
    } else if awaits_reply {
        Slot { state: InstanceState::Claiming, since: Some(since) }
    } else {
        Slot::new(InstanceState::Running)
    }
}

fn wait_or_start(slot: Slot, view: &View<'_>, now: Instant) -> Slot {
    if view.is_verifying && !view.must_vacate {
        return Slot::new(InstanceState::Verifying);
    }
    if !view.can_start || view.must_vacate {
        return Slot::new(InstanceState::Unavailable);
    }
    let missing = view.wanted.saturating_sub(view.count(|peer| peer.report.state.keeps_instance()));
    if missing == 0 || view.has_unknown_peer {
        return Slot::new(InstanceState::Standby);
    }
    let since = slot.since.unwrap_or(now);
    if view.awaits_later_version(now - since) {
        return Slot { state: InstanceState::Unavailable, since: Some(since) };
    }
    let is_claiming = |peer: &Peer<'_>| peer.report.state == InstanceState::Claiming;
    // A node that is going down waits only briefly for its replacement.
    let is_handover = view.count(|peer| peer.report.state == InstanceState::Leaving) > 0;
    let has_its_turn = |peer: &Peer<'_>| {
        peer.report.state == InstanceState::Standby && now - since < TURN_LIMIT
            || peer.report.state == InstanceState::Verifying && !is_handover && now - since < VERIFYING_LIMIT
    };
    let ahead = view.count(|peer| (is_claiming(peer) || has_its_turn(peer)) && view.is_outranked_by(peer));
    if ahead >= missing {
        Slot { state: InstanceState::Standby, since: Some(since) }
    } else if slot.state == InstanceState::Claiming && view.count(is_claiming) < missing {
        Slot::new(InstanceState::Running)
    } else {
        Slot { state: InstanceState::Claiming, since: Some(since) }
    }
}

fn keep_or_stop(slot: Slot, view: &View<'_>, now: Instant) -> Slot {
    if view.count(|peer| view.is_replaced_by(peer)) >= view.wanted {
        let since = slot.since.unwrap_or(now);
        if now - since >= NOTICE {
            return Slot::new(InstanceState::Unavailable);
        }
        return Slot { state: InstanceState::Leaving, since: Some(since) };
    }
    if view.must_vacate {
        return Slot::new(InstanceState::Leaving);
    }
    Slot::new(if view.is_healthy { InstanceState::Ready } else { InstanceState::Running })
}

/// Returns what this node publishes while it is in that state.
pub(super) fn allocation(state: InstanceState, view: &View<'_>) -> Allocation {
    let instances = view.count(|peer| peer.report.state.has_instance()) + usize::from(state.has_instance());
    let may_take_over = |peer: &Peer<'_>| {
        peer.is_current
            && !matches!(
                peer.report.state,
                InstanceState::Unavailable | InstanceState::Verifying | InstanceState::Leaving
            )
    };
    Allocation {
        own: view.report(state),
        destinations: destinations(state, view),
        // A node that may have no instance cannot make up the number, so it waits only for the first one.
        is_complete: instances >= if view.must_vacate { 1 } else { view.wanted },
        can_hand_over: state.has_instance() && view.is_healthy && view.count(may_take_over) >= view.wanted,
        elsewhere: version_elsewhere(view),
    }
}

/// Returns the nodes with a ready instance. Without any, one that is leaving is better than one that still starts.
fn destinations(own: InstanceState, view: &View<'_>) -> Vec<String> {
    let nodes =
        || view.peers.iter().map(|peer| (peer.node_id, peer.report.state)).chain([(view.own_id, own)]);
    let best = [InstanceState::Ready, InstanceState::Leaving, InstanceState::Running]
        .into_iter()
        .find(|best| nodes().any(|(_, state)| state == *best));
    nodes().filter(|(_, state)| Some(*state) == best).map(|(node_id, _)| node_id.to_owned()).collect()
}

/// The instances know best what works, and the oldest of their versions has passed on all of them.
fn version_elsewhere(view: &View<'_>) -> VersionElsewhere {
    let mut reports = Vec::from_iter(view.peers.iter().map(|peer| peer.report));
    reports.retain(|report| view.position(report.image).is_some());
    if reports.iter().any(|report| report.state.has_instance()) {
        reports.retain(|report| report.state.has_instance());
    }
    let is_profile_behind = reports.iter().any(|report| report.is_profile_behind);
    match reports.iter().filter_map(|report| view.position(report.image)).min() {
        Some(oldest) if is_profile_behind => VersionElsewhere::ProfileBehind(view.versions[oldest]),
        Some(oldest) => VersionElsewhere::Image(view.versions[oldest]),
        None if view.has_unknown_peer => VersionElsewhere::Unknown,
        None => VersionElsewhere::None,
    }
}

impl View<'_> {
    pub fn report(&self, state: InstanceState) -> InstanceReport {
        let Self { own_image: image, own_revision: revision, is_profile_behind, .. } = *self;
        InstanceReport { state, image, revision, is_profile_behind }
    }

    /// Returns whether all other instances have a later version, which this node should take before it starts one. If
    /// there is none, the nodes that have an image count, but only until one of them should have started it.
    fn awaits_later_version(&self, waited: Duration) -> bool {
        let is_later = |report: &InstanceReport| {
            let is_next = !self.has_given_up && self.position(report.image) > self.position(self.own_image);
            // A node with later settings may have rolled back, or have an image that this one has not heard of.
            is_next || report.image != self.own_image && report.revision > self.own_revision
        };
        let mut reports = Vec::from_iter(self.peers.iter().filter(|it| it.is_current).map(|it| it.report));
        reports.retain(|report| report.image.is_some());
        let has_instance = reports.iter().any(|report| report.state.has_instance());
        reports.retain(|report| report.state.has_instance() == has_instance);
        let limit = if has_instance { OUTDATED_LIMIT } else { TURN_LIMIT };
        waited < limit && !reports.is_empty() && reports.iter().all(is_later)
    }

    fn count(&self, counts: impl Fn(&Peer<'_>) -> bool) -> usize {
        self.peers.iter().filter(|peer| counts(peer)).count()
    }

    /// Returns the index of the last version that has this image.
    fn position(&self, image: Option<Hash>) -> Option<usize> {
        self.versions.iter().rposition(|version| Some(*version) == image)
    }

    /// A node with a later version ranks higher. Among equals a hash decides, which spreads the services over the nodes.
    fn is_outranked_by(&self, peer: &Peer<'_>) -> bool {
        let rank = |node_id: &str, image| {
            let hash = Hash::of(format!("{} {node_id}", self.service).as_bytes());
            (self.position(image), hash)
        };
        rank(peer.node_id, peer.report.image) > rank(self.own_id, self.own_image)
    }

    /// Returns whether the peer's instance should stay rather than this node's. A healthy one goes before all others.
    fn is_replaced_by(&self, peer: &Peer<'_>) -> bool {
        let is_ready = peer.report.state == InstanceState::Ready;
        if !peer.is_current || !peer.report.state.keeps_instance() {
            return false;
        }
        if self.must_vacate {
            return is_ready || !self.is_healthy;
        }
        // The trial may yet be reverted, and with it the number of instances.
        if self.is_on_trial {
            return false;
        }
        if is_ready == self.is_healthy { self.is_outranked_by(peer) } else { is_ready }
    }
}
