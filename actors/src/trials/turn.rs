//! Decides when this node may begin a network or profile trial, without I/O. Nodes go in the order of their
//! mesh addresses, and networks go before profiles. They ask each other directly, because the gateway may be
//! on the node that a trial cuts off. Each announces its trial and then polls again, so two nodes that reach
//! each other never disrupt the same service at once. Replies are only hints: one peer can stop a trial or
//! delay it for a bounded time, but each node judges its own trial.
//!
//! ```text
//! Queued ─ lower nodes are done ─► Next ─ no other trial, quorum holds ─► Announced ─ still so ─► begin
//!    ├─ on a standby: it has passed on every instance, or none has tried it in time ─► adopt
//!    └─ the change failed on any node ─► stopped
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::node_id;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::quorum::Quorum;
use orama_protocol::statement::{NetworkChange, Progress};
use orama_protocol::trials::{PeerState, Trial};

use crate::shared::facts::Active;
use crate::shared::lifecycle::machine::Phase;

/// After this many trial limits, an unreachable node is assumed to be down rather than cut off by its own
/// trial.
const UNREACHABLE_LIMITS: u32 = 3;
/// A deployed service has no quorum to lose, so it waits for an unreachable node only for the trial limit divided by this,
/// unless that node was last seen on trial or about to change its network.
const DEPLOYED_DIVISOR: u32 = 6;
/// After this many trial limits, a node that is still ahead in the queue or on trial is no longer waited for.
/// This is longer than any honest trial.
const PEER_LIMITS: u32 = 30;
/// After this many trial limits, a network is tried even if that costs a quorum, since the change may be what
/// repairs the cluster.
const QUORUM_LIMITS: u32 = 10;
/// A voter announces its trial for the trial limit divided by this. On a real node that is the notice on which
/// the gateway relies.
pub(super) const NOTICE_DIVISOR: u32 = 3;
/// The number of polls per trial limit.
pub(super) const PAUSES: u32 = 60;

/// Another node's reply to a poll.
#[derive(Clone, Debug, Default)]
pub(super) struct Peer {
    /// The progress of its network change. It is `None` until the peer has read its settings.
    pub network: Option<Progress>,
    /// The state of each service that the peer was asked about and has.
    pub services: BTreeMap<String, PeerState>,
}

/// The result of one poll, and this node's state at its end.
pub(super) struct Survey {
    pub own: Ipv4Addr,
    /// Each other node's reply, or `None` for an unreachable node. The whole field is `None` until the nodes
    /// are known.
    pub peers: Option<BTreeMap<Ipv4Addr, Option<Peer>>>,
    pub phase: Phase,
    pub trials: Vec<Trial>,
    pub services: BTreeMap<String, ServiceStatus>,
    /// For each replicated service that this poll asked about, the other nodes that run it.
    pub groups: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The services with a public name that other nodes serve too, and that stop before they start again.
    pub sites: BTreeSet<String>,
    /// Whether this node has no instance of the trial's service, and so nothing to try the change on.
    pub is_standby: bool,
    /// The other nodes on which the settings place the trial's service.
    pub placed: BTreeSet<Ipv4Addr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Queued,
    Next,
    Announced,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Wait for this reason, and poll again after the pause.
    Wait(String, Duration),
    /// Move to this stage, and poll again.
    Advance(Stage),
    Begin,
    /// Take the change without a trial.
    Adopt,
    Stop(Ipv4Addr),
}

/// A reason to wait that is honoured only for a limited time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Delay {
    Trying(Ipv4Addr),
    Ahead(Ipv4Addr),
    Quorum,
    /// A standby knows of no instance that could try the change.
    NoInstance,
}

pub(super) struct TurnMachine {
    trial: Trial,
    sequence: u64,
    limit: Duration,
    is_deployed: bool,
    /// The old and the new profile, unless the trial is of a network.
    profiles: Option<Box<[Active; 2]>>,
    pub stage: Stage,
    unreachable_since: BTreeMap<Ipv4Addr, Instant>,
    /// The nodes whose last reply showed a trial that must not overlap with this one.
    trying: BTreeSet<Ipv4Addr>,
    /// The nodes whose last reply showed a network that was still to be tried.
    changing_network: BTreeSet<Ipv4Addr>,
    /// The time spent waiting for each delay. Only the first delay is charged, so a node in the queue is not
    /// blamed for those ahead of it.
    spent: BTreeMap<Delay, Duration>,
    charged: Option<(Delay, Instant)>,
}

impl TurnMachine {
    pub fn new(trial: Trial, sequence: u64, limit: Duration) -> Self {
        Self {
            trial,
            sequence,
            limit,
            is_deployed: false,
            profiles: None,
            stage: Stage::Queued,
            unreachable_since: BTreeMap::new(),
            trying: BTreeSet::new(),
            changing_network: BTreeSet::new(),
            spent: BTreeMap::new(),
            charged: None,
        }
    }

    /// Says whether the trial is one of a deployed service.
    pub fn deployed(self, is_deployed: bool) -> Self {
        Self { is_deployed, ..self }
    }

    /// Says which profiles the trial switches between.
    pub fn between(self, old: &Active, new: &Active) -> Self {
        Self { profiles: Some(Box::new([old.clone(), new.clone()])), ..self }
    }

    pub fn step(&mut self, survey: &Survey, now: Instant) -> Decision {
        if let Some((delay, since)) = self.charged.take() {
            *self.spent.entry(delay).or_default() += now - since;
        }
        let pause = self.limit / PAUSES;
        let Some(peers) = &survey.peers else {
            return Decision::Wait("the other nodes are not known yet".into(), pause);
        };
        // Look for `Reverted` first, so that the node where the change failed is named if possible.
        for failed in [ProfileChange::Reverted, ProfileChange::Stopped] {
            let has_failed = |peer: &Peer| self.progress(peer) == Some(failed);
            if let Some((node, _)) = peers.iter().find(|(_, peer)| peer.as_ref().is_some_and(has_failed)) {
                return Decision::Stop(*node);
            }
        }
        if survey.is_standby {
            return self.follow_instances(peers, &survey.placed, now);
        }
        let delays = self.delays(survey.own, peers, now);
        let (why, delay) = match delays.first() {
            Some((delay, node)) => (Some(format!("waiting for {}", node_id(*node))), Some(*delay)),
            None => self.obstacle(survey, peers),
        };
        let Some(why) = why else {
            self.stage = match self.stage {
                Stage::Queued => Stage::Next,
                Stage::Next => Stage::Announced,
                Stage::Announced => return Decision::Begin,
            };
            return Decision::Advance(self.stage);
        };
        let is_queued = delays.iter().any(|(delay, _)| matches!(delay, Delay::Ahead(_)));
        self.stage = if is_queued { Stage::Queued } else { Stage::Next };
        self.charged = delay.map(|delay| (delay, now));
        // Poll less often the more nodes are ahead, since every waiting node polls them.
        Decision::Wait(why, pause * delays.len().max(1) as u32)
    }

    /// A standby keeps what it has until the change has passed on the instances, so it never starts one that has failed.
    /// The wait is bounded, since the change may be what lets the service have an instance again.
    fn follow_instances(
        &mut self,
        peers: &BTreeMap<Ipv4Addr, Option<Peer>>,
        placed: &BTreeSet<Ipv4Addr>,
        now: Instant,
    ) -> Decision {
        self.stage = Stage::Queued;
        let replies = placed.iter().filter_map(|node| Some((*node, peers.get(node)?.as_ref()?)));
        let instances = replies.filter(|(_, peer)| self.profile(peer).is_some_and(|profile| profile.run));
        let (passed, pending): (Vec<_>, Vec<_>) = instances.partition(|(_, peer)| self.has_passed_on(peer));
        let mut delays = pending.iter().map(|(node, _)| Delay::Ahead(*node));
        let delay = match delays.find(|delay| self.counts(*delay, PEER_LIMITS)) {
            Some(delay) => delay,
            None if passed.is_empty() && self.counts(Delay::NoInstance, UNREACHABLE_LIMITS) => {
                Delay::NoInstance
            }
            None => return Decision::Adopt,
        };
        self.charged = Some((delay, now));
        Decision::Wait("waiting for the trial on its instances".into(), self.limit / PAUSES)
    }

    /// Returns whether the peer uses all that changes here. Settings for this node alone leave it done without that.
    fn has_passed_on(&self, peer: &Peer) -> bool {
        let has_change = |(used, [old, new]): (&ProfileInUse, &[Active; 2])| {
            (new.revision == old.revision || used.revision == new.revision)
                && (new.mode() == old.mode() || used.mode == new.mode())
                && (new.root == old.root || used.image == new.root.image().map(|image| image.to_string()))
        };
        self.progress(peer) == Some(ProfileChange::Done)
            && self.profile(peer).zip(self.profiles.as_deref()).is_none_or(has_change)
    }

    /// Returns what the peer says of the trial's service.
    fn profile<'a>(&self, peer: &'a Peer) -> Option<&'a ProfileInUse> {
        Some(&peer.services.get(self.trial.service()?)?.profile)
    }

    /// Returns how long the trial must stay announced before the last poll. That poll then sees every node
    /// that the gateway took down without knowing of this trial.
    pub fn notice(&self, survey: &Survey) -> Duration {
        let own = node_id(survey.own);
        let may_vote = |status: &ServiceStatus| status.voters.is_empty() || status.voters.contains(&own);
        let costs_a_vote = survey.groups.iter().any(|(service, others)| {
            self.trial.disrupts(service)
                && !others.is_empty()
                && survey.services.get(service).is_some_and(may_vote)
        });
        let costs_an_instance = self.trial.service().is_some_and(|service| survey.sites.contains(service));
        if costs_a_vote || costs_an_instance { self.limit / NOTICE_DIVISOR } else { Duration::ZERO }
    }

    /// Returns a peer's progress with this change, as a [`ProfileChange`] even for a network. Returns `None`
    /// if the peer is at another revision of the settings.
    fn progress(&self, peer: &Peer) -> Option<ProfileChange> {
        let (sequence, change) = match self.trial.service() {
            Some(service) => match peer.services.get(service) {
                Some(state) => (state.profile.revision_sum(), state.profile.change),
                None => return Some(ProfileChange::Done),
            },
            None => peer.network.map(|Progress { sequence, network }| match network {
                NetworkChange::Done => (sequence, ProfileChange::Done),
                NetworkChange::Reverted => (sequence, ProfileChange::Reverted),
                NetworkChange::Stopped => (sequence, ProfileChange::Stopped),
                NetworkChange::Pending | NetworkChange::NextBoot => (sequence, ProfileChange::Waiting),
            })?,
        };
        (sequence == self.sequence).then_some(change)
    }

    /// Returns the nodes to wait for, those on trial first.
    fn delays(
        &mut self,
        own: Ipv4Addr,
        peers: &BTreeMap<Ipv4Addr, Option<Peer>>,
        now: Instant,
    ) -> Vec<(Delay, Ipv4Addr)> {
        let mut delays = Vec::new();
        for (&node, peer) in peers {
            let may_be_cut_off = self.trying.contains(&node) || self.changing_network.contains(&node);
            let patience = if self.is_deployed && !may_be_cut_off {
                self.limit / DEPLOYED_DIVISOR
            } else {
                UNREACHABLE_LIMITS * self.limit
            };
            let is_ahead = if let Some(peer) = peer {
                self.unreachable_since.remove(&node);
                self.trying.remove(&node);
                let is_trying = peer.services.values().any(|it| it.profile.change == ProfileChange::Trying);
                self.trying.extend(is_trying.then_some(node));
                // A standby waits for this node, and so must not be waited for.
                let is_past =
                    matches!(self.progress(peer), Some(ProfileChange::Done | ProfileChange::Refused))
                        || self.profile(peer).is_some_and(|profile| profile.is_standby);
                // A pending network goes first, since its trial disrupts every service of that node.
                let changes_network = peer.network.is_some_and(|at| at.network == NetworkChange::Pending);
                self.changing_network.remove(&node);
                self.changing_network.extend(changes_network.then_some(node));
                node < own && !is_past || changes_network && self.trial != Trial::Network
            } else if now - *self.unreachable_since.entry(node).or_insert(now) < patience {
                node < own
            } else {
                continue;
            };
            delays.extend(self.trying.contains(&node).then_some((Delay::Trying(node), node)));
            delays.extend(is_ahead.then_some((Delay::Ahead(node), node)));
        }
        delays.retain(|(delay, _)| self.counts(*delay, PEER_LIMITS));
        delays.sort();
        delays
    }

    fn counts(&self, delay: Delay, limits: u32) -> bool {
        self.spent.get(&delay).is_none_or(|spent| *spent < limits * self.limit)
    }

    /// Returns what, besides the order of the nodes, keeps the trial from beginning, and the [`Delay`] to
    /// charge the wait to.
    fn obstacle(
        &self,
        survey: &Survey,
        peers: &BTreeMap<Ipv4Addr, Option<Peer>>,
    ) -> (Option<String>, Option<Delay>) {
        let is_network = self.trial == Trial::Network;
        if let Some(other) = survey.trials.iter().find(|other| (**other == Trial::Network) != is_network) {
            return (Some(format!("the node is {}", other.doing())), None);
        }
        let loses_quorum = |(service, nodes): (&String, &Vec<Ipv4Addr>)| {
            // A peer's reply lacks the service if the peer was not asked, or does not have the service. A
            // network trial then assumes that it is healthy.
            let is_healthy = |peer: &Peer| peer.services.get(service).map_or(is_network, |it| it.healthy);
            let health =
                |node: &Ipv4Addr| Some((node_id(*node), peers.get(node)?.as_ref().is_some_and(is_healthy)));
            let others = nodes.iter().filter_map(health).collect();
            let missing = needed_by_quorum(&node_id(survey.own), survey.services.get(service)?, &others)?;
            Some(format!("{service} would lose quorum, as it is not healthy on {missing}"))
        };
        let quorum =
            survey.groups.iter().filter(|(service, _)| self.trial.disrupts(service)).find_map(loses_quorum);
        match self.trial.service() {
            None => (quorum.filter(|_| self.counts(Delay::Quorum, QUORUM_LIMITS)), Some(Delay::Quorum)),
            Some(service) if survey.services.get(service).is_none_or(is_stopped) => {
                (Some(format!("{service} is stopped on this node; start it")), None)
            }
            Some(_) if survey.phase != Phase::Running => {
                (Some(format!("the node is {}", survey.phase.name())), None)
            }
            // The wait is bounded, since the change may be what repairs the other instances.
            Some(service) if quorum.is_none() && self.counts(Delay::Quorum, UNREACHABLE_LIMITS) => {
                let serves = |peer: &Peer| peer.services.get(service).is_some_and(|it| it.healthy);
                let is_last = survey.sites.contains(service)
                    && survey.services[service].healthy
                    && !peers.values().flatten().any(serves);
                (
                    is_last.then(|| format!("{service} has no other healthy instance for its visitors")),
                    Some(Delay::Quorum),
                )
            }
            Some(_) => (quorum, None),
        }
    }
}

/// Returns whether an operator, a backup or a shutdown has stopped the service. A trial must not undo that.
pub(super) fn is_stopped(status: &ServiceStatus) -> bool {
    matches!(status.state, ServiceState::Stopping | ServiceState::Stopped)
}

/// Returns a voter that must become healthy before this node may disrupt its own replica, if there is one. As
/// in the gateway's disruption budget, there is no wait with one or two voters, which cannot keep a quorum
/// through a restart, or if no replica is serving, when there is no quorum to lose.
pub(super) fn needed_by_quorum(
    own: &str,
    status: &ServiceStatus,
    others: &BTreeMap<String, bool>,
) -> Option<String> {
    let is_up = |node: &str| node == own || others.get(node) == Some(&true);
    let quorum = match status.voters.is_empty() {
        true => Quorum::among(others.keys().map(String::as_str).chain([own]), is_up),
        false => Quorum::new(&status.voters, is_up),
    };
    let may_vote =
        quorum.is_voter(own) && matches!(status.state, ServiceState::Starting | ServiceState::Running);
    let is_serving = status.healthy || others.iter().any(|(node, healthy)| *healthy && quorum.is_voter(node));
    let is_needed = may_vote && is_serving && quorum.voters() > 2 && !quorum.keeps_quorum_without(own);
    quorum.down().first().filter(|_| is_needed).cloned()
}
