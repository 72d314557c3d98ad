//! This node's phase, identity and tokens, and how its boot has gone. It owns the channel of [`NodeFacts`], to which
//! the alarms and the membership add their parts.

mod identity;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use orama_policy::Variables;
use tokio::sync::watch;

use self::identity::IdentityLayers;
use super::clock::ClockFault;
use super::publisher::{self, Publisher};
use super::timeline::Timeline;
use super::{ApiToken, NodeFacts, Secrets};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::supervise::lock;

/// A handle to this node's phase and identity.
#[derive(Clone)]
pub struct LocalNode(Arc<Inner>);

struct Inner {
    secrets: Secrets,
    channel: watch::Sender<NodeFacts>,
    identity: IdentityLayers,
    timeline: Timeline,
    enrolled_at: OnceLock<Instant>,
    root_hash: OnceLock<String>,
    clock_fault: Mutex<Option<ClockFault>>,
    awaited_age_hours: Mutex<Option<u16>>,
}

impl LocalNode {
    pub(super) fn new(secrets: &Secrets) -> Self {
        Self(Arc::new(Inner {
            secrets: secrets.clone(),
            channel: watch::Sender::new(at_power_on()),
            identity: IdentityLayers::default(),
            timeline: Timeline::default(),
            enrolled_at: OnceLock::default(),
            root_hash: OnceLock::default(),
            clock_fault: Mutex::default(),
            awaited_age_hours: Mutex::default(),
        }))
    }

    /// Fails once the node shuts down. Long work on the volume calls it often, since an open file would keep the
    /// volume from closing.
    pub fn check_running(&self) -> std::io::Result<()> {
        let node = self.0.channel.borrow();
        match node.volume_ready && node.phase.may_run_services() {
            true => Ok(()),
            false => Err(std::io::Error::other(format!("the node is {}", node.phase.name()))),
        }
    }

    /// Subscribes to changes. The API, for example, starts to listen once there are an identity and a token.
    pub fn watch(&self) -> watch::Receiver<NodeFacts> {
        self.0.channel.subscribe()
    }

    pub fn get(&self) -> NodeFacts {
        self.0.channel.borrow().clone()
    }

    /// Returns the API token without cloning the other facts, since every request calls this.
    pub fn api_token(&self) -> Option<ApiToken> {
        self.0.channel.borrow().api_token.clone()
    }

    pub(crate) fn publish_phase(&self, _: Publisher<publisher::Boot>, phase: Phase, reason: &str) {
        self.0.timeline.note(phase.name());
        self.0.channel.send_modify(|node| {
            node.phase = phase;
            reason.clone_into(&mut node.reason);
        });
    }

    /// Called by the platform that brings up the uplink. It is outside this crate, so it has no publisher.
    pub fn report_network_up(&self) {
        self.0.timeline.note("network up");
        self.0.channel.send_if_modified(|node| !std::mem::replace(&mut node.network_up, true));
    }

    /// Returns the values that profiles may refer to, or `None` until the node has an identity.
    pub fn variables(&self) -> Option<Variables> {
        let node = self.0.channel.borrow();
        let identity = node.identity.as_ref()?;
        let (node_id, wg_ip) = (identity.node_id.clone(), identity.wg_ip.into());
        Some(Variables { node_id, wg_ip, joins: None })
    }

    /// Returns whether this node was enrolled since the agent started.
    pub(crate) fn enrolled_now(&self) -> bool {
        self.0.enrolled_at.get().is_some()
    }

    /// Returns whether `now` has the cluster's members. A cluster's first node is alone until its first list, which
    /// comes only after its enrollment has waited for services.
    pub(crate) fn knows_members(&self, now: &NodeFacts) -> bool {
        now.listed
            || (self.enrolled_now() && now.identity.as_ref().is_some_and(|own| own.first == Some(true)))
    }

    /// Returns whether the node was enrolled in this boot, at most `limit` ago.
    pub fn enrolled_within(&self, limit: Duration) -> bool {
        self.0.enrolled_at.get().is_some_and(|at| orama_runtime::elapsed(at) <= limit)
    }

    pub(crate) fn publish_enrolled_now(&self, _: Publisher<publisher::Unlock>) {
        self.0.enrolled_at.get_or_init(orama_runtime::now);
    }

    /// Returns `None` if the clock is synchronized, or if a host keeps the time for this node.
    pub fn clock_fault(&self) -> Option<ClockFault> {
        *lock(&self.0.clock_fault)
    }

    pub fn report_clock_fault(&self, fault: Option<ClockFault>) {
        *lock(&self.0.clock_fault) = fault;
    }

    /// Returns the root hash of the running release.
    pub(crate) fn root_hash(&self) -> Option<&str> {
        self.0.root_hash.get().map(String::as_str)
    }

    /// The wiring calls this once, before it starts an actor.
    pub fn report_root_hash(&self, root_hash: &str) {
        self.0.root_hash.get_or_init(|| root_hash.into());
    }

    /// Returns the milestones of this boot, earliest first. A phase is listed by its name, at its beginning.
    pub fn boot_timeline(&self) -> Vec<(String, Instant)> {
        self.0.timeline.milestones()
    }

    /// Returns the minimum age of a release, if the last check for updates found one that is younger.
    pub fn awaited_age_hours(&self) -> Option<u16> {
        *lock(&self.0.awaited_age_hours)
    }

    pub(crate) fn publish_awaited_age(&self, _: Publisher<publisher::Update>, hours: Option<u16>) {
        *lock(&self.0.awaited_age_hours) = hours;
    }

    pub(super) fn channel(&self) -> &watch::Sender<NodeFacts> {
        &self.0.channel
    }

    pub(super) fn timeline(&self) -> &Timeline {
        &self.0.timeline
    }
}

fn at_power_on() -> NodeFacts {
    NodeFacts {
        phase: Phase::Starting,
        reason: String::new(),
        network_up: false,
        identity: None,
        api_token: None,
        volume_ready: false,
        alarms: Vec::new(),
        members: Vec::new(),
        departed: BTreeMap::new(),
        listed: false,
    }
}
