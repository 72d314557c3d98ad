//! One network or profile trial, from waiting for its turn to its outcome, as a pure function
//! `step(event, now) -> actions`. Only what this node observes after the switch can confirm a change.
//!
//! ```text
//! Waiting ─ network ─► Baseline ─► Connecting ─ the same peers answer ─► confirmed
//!    │                    └─► alone    └─ they do not ─► Connecting, on the old network ─► reverted
//!    └─ profile ─► Soaking ─ healthy for long enough ─► confirmed
//!                     └─ a crash, a blocked call, failing requests, not ready in time ─► reverted
//! ```

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use orama_policy::Readiness;
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::alarms::one_line;
use orama_protocol::profiles::ProfileChange;
use orama_protocol::trials::{PeerState, Turn};

use super::turn::{Decision, PAUSES, Stage, Survey, TurnMachine};
use crate::service::time_to_stop;
use crate::settings::{Change, Kind, Outcome};
use crate::shared::facts::{Active, Failing};

/// How many trial limits a service gets to become ready if its profile sets no bound on that.
const WAITING_LIMITS: u32 = 5;
/// Once a profile has passed on this many other nodes, it is watched for only 1/`PROVEN_SHARE` of the trial
/// limit. One node is not enough, as it could be lying.
const WITNESSES: usize = 2;
const PROVEN_SHARE: u32 = 6;
/// A new version under the same profile is watched for this share of the trial limit. Its rights stay the same, so there
/// is no refused call to wait for.
const VERSION_SHARE: u32 = 12;
/// Once a request has failed, the service is watched this much longer, so that a gateway can see whether that lasts.
const DOUBT: Duration = Duration::from_secs(10);

/// The size of the largest ping that each mesh member answered, or 0 if it answered none.
type Echoes = BTreeMap<Ipv4Addr, u32>;

pub(super) enum Event {
    Polled(Survey),
    /// The result of pinging the peers, or `None` if the uplink has no address.
    Pinged(Option<Echoes>),
    Checked(Box<Checked>),
}

/// The state of the service that is on trial.
#[derive(Default)]
pub(super) struct Checked {
    /// It is `None` unless the node is running.
    pub status: Option<ServiceStatus>,
    /// The first system call that the sandbox blocked in this run.
    pub blocked: Option<String>,
    pub failing: Failing,
}

/// What the actor must do. The last action of each step either produces the next event or is `End`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Show(Turn),
    /// Records that the trial has begun, after which newer settings do not cancel it.
    Begin,
    Apply,
    /// Switches back to the old network or profile, for this reason.
    Revert(String),
    Poll(Duration, Stage),
    Ping(Duration),
    Check(Duration),
    End(Outcome),
}

enum State {
    Waiting(TurnMachine),
    Baseline,
    /// Waits for the peers in `needed` to answer. `failure` is set after switching back to the old network.
    Connecting {
        needed: Echoes,
        deadline: Instant,
        failure: Option<Outcome>,
    },
    /// Watches the service with its new profile. `pid` and `restarts` are the values from before the trial.
    Soaking {
        pid: Option<u32>,
        restarts: u32,
        soak: Duration,
        deadline: Instant,
        healthy_since: Option<Instant>,
        /// Requests that began to fail before this were not the new process's.
        last_unready: Instant,
    },
}

pub(super) struct Machine {
    pub change: Change,
    limit: Duration,
    state: State,
}

impl Machine {
    pub fn start(change: Change, limit: Duration) -> (Self, Vec<Action>) {
        let is_retry = matches!(change.kind, Kind::Network { is_retry: true, .. });
        let mut turn = TurnMachine::new(change.trial(), change.sequence, limit);
        if let Kind::Profile { old, new, .. } = &change.kind {
            turn = turn.deployed(new.root.is_deployed()).between(old, new);
        }
        let state = State::Waiting(turn);
        let poll = Action::Poll(if is_retry { limit } else { Duration::ZERO }, Stage::Queued);
        (Self { change, limit, state }, vec![poll])
    }

    /// Resumes a trial that began before the actor was restarted. A trial without an outcome is reverted.
    pub fn resume(
        change: Change,
        outcome: Option<Outcome>,
        limit: Duration,
        now: Instant,
    ) -> (Self, Vec<Action>) {
        let mut machine = Self { change, limit, state: State::Baseline };
        let actions = match outcome {
            Some(outcome) => vec![Action::End(outcome)],
            None => machine.revert(Outcome::Interrupted, Echoes::new(), now),
        };
        (machine, actions)
    }

    pub fn step(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Polled(survey) => self.polled(&survey, now),
            Event::Pinged(echoes) => self.pinged(echoes, now),
            Event::Checked(checked) => self.checked(*checked, now),
        }
    }

    fn polled(&mut self, survey: &Survey, now: Instant) -> Vec<Action> {
        let (pause, State::Waiting(turn)) = (self.limit / PAUSES, &mut self.state) else { return vec![] };
        match (turn.step(survey, now), &self.change.kind) {
            (Decision::Wait(why, pause), _) => {
                vec![Action::Show(Turn::Waiting(why)), Action::Poll(pause, turn.stage)]
            }
            (Decision::Advance(Stage::Announced), _) => {
                vec![Action::Show(Turn::Trying), Action::Poll(turn.notice(survey), Stage::Announced)]
            }
            (Decision::Advance(stage), _) => vec![Action::Poll(Duration::ZERO, stage)],
            (Decision::Stop(node), _) => vec![Action::End(Outcome::Stopped(node))],
            (Decision::Adopt, _) => vec![Action::Begin, Action::Apply, Action::End(Outcome::Confirmed)],
            // The pause lets the gateway's reply reach the operator before the network changes.
            (Decision::Begin, Kind::Network { .. }) => {
                self.state = State::Baseline;
                vec![Action::Begin, Action::Ping(pause)]
            }
            (Decision::Begin, Kind::Profile { old, new, .. }) => {
                let (before, soak) = (&survey.services[&new.policy.name], self.soak(survey, [old, new]));
                let deadline = now + time_to_stop(&old.policy) + self.time_to_start(new) + soak;
                let (pid, restarts) = (before.pid, before.restarts);
                self.state =
                    State::Soaking { pid, restarts, soak, deadline, healthy_since: None, last_unready: now };
                vec![Action::Begin, Action::Apply, Action::Check(pause)]
            }
        }
    }

    /// Returns how long the service must stay healthy on this node.
    fn soak(&self, survey: &Survey, [old, new]: [&Active; 2]) -> Duration {
        if new.root != old.root && new.has_profile_of(old) {
            return self.limit / VERSION_SHARE;
        }
        let has_passed = |PeerState { profile, healthy }: &&PeerState| {
            let is_same = profile.revision == new.revision && profile.mode == new.mode();
            *healthy
                && is_same
                && (profile.revision_sum(), profile.change) == (self.change.sequence, ProfileChange::Done)
        };
        let peers = survey.peers.iter().flat_map(BTreeMap::values).flatten();
        let witnesses =
            peers.filter_map(|peer| peer.services.get(&new.policy.name)).filter(has_passed).count();
        if witnesses >= WITNESSES { self.limit / PROVEN_SHARE } else { self.limit }
    }

    fn time_to_start(&self, Active { policy, .. }: &Active) -> Duration {
        let ready = match policy.readiness {
            Readiness::None => policy.job().map_or(Duration::ZERO, |job| job.timeout),
            Readiness::Probe { timeout, .. } | Readiness::Notify { timeout } => timeout,
        };
        let steps: Duration = policy.prepare.iter().map(|step| step.timeout).sum();
        steps + ready + self.limit * if policy.start_waits { WAITING_LIMITS } else { 1 }
    }

    fn pinged(&mut self, echoes: Option<Echoes>, now: Instant) -> Vec<Action> {
        let State::Connecting { needed, deadline, failure } = &mut self.state else {
            return self.switch_network(echoes.unwrap_or_default(), now);
        };
        match (unreached(needed, echoes), failure.clone()) {
            (None, failure) => vec![Action::End(failure.unwrap_or(Outcome::Confirmed))],
            (Some(_), _) if now < *deadline => vec![Action::Ping(self.limit / PAUSES)],
            (Some(_), Some(failure)) => vec![Action::End(failure)],
            (Some(why), None) => {
                let needed = std::mem::take(needed);
                self.revert(Outcome::Reverted(why), needed, now)
            }
        }
    }

    fn switch_network(&mut self, mut needed: Echoes, now: Instant) -> Vec<Action> {
        needed.retain(|_, size| *size > 0);
        if needed.is_empty() {
            return vec![Action::End(Outcome::Alone)];
        }
        // If the MTU is being lowered, any reply will do. Otherwise packets as large as before must pass,
        // because a wrong MTU drops only large ones.
        if let Kind::Network { old, new, .. } = &self.change.kind
            && new.mtu.unwrap_or(u16::MAX) < old.mtu.unwrap_or(u16::MAX)
        {
            needed.values_mut().for_each(|size| *size = 1);
        }
        self.state = State::Connecting { needed, deadline: now + self.limit, failure: None };
        vec![Action::Apply, Action::Ping(Duration::ZERO)]
    }

    fn checked(&mut self, Checked { status, blocked, failing }: Checked, now: Instant) -> Vec<Action> {
        let State::Soaking { pid, restarts, soak, deadline, healthy_since, last_unready } = &mut self.state
        else {
            return vec![];
        };
        let Some(status) = status.filter(|status| status.state != ServiceState::Stopped) else {
            return self.revert(Outcome::Interrupted, Echoes::new(), now);
        };
        let crash = status.last_restart.filter(|restart| status.restarts > *restarts && !restart.requested);
        // Only the new process counts. A call refused while the old one stops says nothing about the new
        // profile.
        let is_new = status.pid.is_some() && status.pid != *pid;
        // A job counts as started only once a run has succeeded, when it is healthy without a process.
        let is_job = matches!(&self.change.kind, Kind::Profile { new, .. } if new.policy.job().is_some());
        let is_new =
            if is_job { status.healthy && status.pid.is_none() || healthy_since.is_some() } else { is_new };
        *healthy_since = (is_new && status.healthy).then(|| healthy_since.unwrap_or(now));
        if healthy_since.is_none() {
            *last_unready = now;
        }
        let counts =
            |began: &Instant| !self.change.is_rollback && healthy_since.is_some() && began >= last_unready;
        let lasting = failing.lasting.filter(|(began, _)| counts(began)).map(|(_, why)| why);
        let cause = crash.map(|crash| crash.cause).or(lasting);
        let soak = *soak + failing.latest.filter(counts).map_or(Duration::ZERO, |_| DOUBT);
        // The programs of an image try calls and do without them, as they must under Docker.
        let is_deployed = matches!(&self.change.kind, Kind::Profile { new, .. } if new.root.is_deployed()
            && new.policy.seccomp.default_action != orama_policy::Action::Kill);
        let why = match (cause, blocked.filter(|_| is_new && !is_deployed), *healthy_since) {
            (Some(cause), _, _) => cause,
            (None, Some(call), _) => one_line(&format!("refused system call {call}")),
            (None, None, Some(since)) if now - since >= soak => {
                return vec![Action::End(Outcome::Confirmed)];
            }
            (None, None, None) if now >= *deadline => {
                one_line(&format!("it did not stay ready: {}", status.reason))
            }
            (None, None, _) => return vec![Action::Check(self.limit / PAUSES)],
        };
        self.revert(Outcome::Reverted(why), Echoes::new(), now)
    }

    fn revert(&mut self, outcome: Outcome, needed: Echoes, now: Instant) -> Vec<Action> {
        let why = if let Outcome::Reverted(why) = &outcome { why } else { "the trial was interrupted" };
        let revert = Action::Revert(why.into());
        if matches!(self.change.kind, Kind::Profile { .. }) {
            return vec![revert, Action::End(outcome)];
        }
        // The pings also tell the peers that this node is back at its old address.
        self.state = State::Connecting { needed, deadline: now + self.limit, failure: Some(outcome) };
        vec![revert, Action::Ping(Duration::ZERO)]
    }
}

/// Returns why the peers answer worse than `needed` requires, or `None` if they all answer well enough.
fn unreached(needed: &Echoes, echoes: Option<Echoes>) -> Option<String> {
    let Some(echoes) = echoes else { return Some("the interface got no address".into()) };
    needed.iter().find_map(|(peer, least)| match echoes.get(peer).copied().unwrap_or(0) {
        0 => Some(format!("{peer} did not answer")),
        size => (size < *least).then(|| format!("packets above {size} bytes did not reach {peer}")),
    })
}
