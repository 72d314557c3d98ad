//! The node's side of an enrollment, as a pure function `step(state, event, jitter)`. It decides when to
//! connect, when to replace the code and what to send to the gateway. It uses no socket or clock, and does
//! not see the content of a configuration.

use std::time::Duration;

use orama_failure::{jittered, pause};

/// The first pause before reconnecting to the gateway. The pause grows up to [`RECONNECT_LONGEST`].
pub const RECONNECT_FIRST: Duration = Duration::from_secs(1);
pub const RECONNECT_LONGEST: Duration = Duration::from_secs(30);
/// The most that jitter lengthens or shortens a pause. It spreads out nodes that were powered on together.
pub const JITTER_PERCENT: u32 = 20;

/// ```text
///             open        connected         waiting        configuration     registered
///   Closed ──────► Offline ──────► Greeting ──────► Waiting ──────► Agreed ──────► Provisioning ──► Done
///                   ▲  ▲ rejected: new code, hello │    ▲ refused     │aborted       │   provisioned
///                   │  └────────── lost ───────────┴────┴─────────────┘              │
///                   └───────────────── failed: new code ─────────────────────────────┘
///   Offline, Greeting, Waiting ── the owner signed ──► Provisioning
///   Offline, Greeting, Waiting ── another gateway is named ──► Offline
/// ```
/// Losing the socket does not stop provisioning: the operator has had a reply and the volume is being made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// Enrollment mode is off.
    Closed,
    Offline,
    Greeting,
    Waiting,
    /// The configuration is accepted and the gateway has to store the node's row.
    Agreed,
    Provisioning,
    /// The node is enrolled. This phase is final.
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    pub phase: Phase,
    /// Whether a socket to the gateway is open.
    pub connected: bool,
    /// The number of failed connections since the gateway last acknowledged a hello.
    pub failures: u32,
    /// Whether this is the compatibility mode, in which the gateway connects to the node and no socket is
    /// used.
    pub push_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Open,
    Connected,
    Lost,
    ReconnectDue,
    Acknowledged,
    Rejected,
    ConfigGood,
    ConfigBad(String),
    /// The owner has named another gateway to connect to.
    GatewayNamed,
    /// The owner has signed a genesis configuration, so the node enrolls without a gateway.
    OwnerSigned,
    Registered,
    Aborted,
    CodeExpired,
    Provisioned,
    ProvisioningFailed(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Generate and show a new code, which invalidates the old one.
    NewCode,
    Connect,
    HangUp,
    ReconnectAfter(Duration),
    Hello,
    Accept,
    Refuse(String),
    Provision,
    SayProvisioned,
    SayFailed(String),
    /// Close the socket and port 9999.
    CloseForGood,
}

impl State {
    pub fn new(push_only: bool) -> Self {
        Self { phase: Phase::Closed, connected: false, failures: 0, push_only }
    }

    fn to(self, phase: Phase) -> Self {
        Self { phase, ..self }
    }
}

/// Returns the next state and the actions to take. `jitter` is a random number for the reconnect pause.
pub fn step(state: State, event: Event, jitter: u32) -> (State, Vec<Action>) {
    let waits = matches!(state.phase, Phase::Greeting | Phase::Waiting | Phase::Agreed);
    match (state.phase, event) {
        (Phase::Closed, Event::Open) => open(state),
        (Phase::Offline, Event::Connected) if !state.connected => {
            (State { connected: true, ..state }.to(Phase::Greeting), vec![Action::Hello])
        }
        (Phase::Offline, Event::ReconnectDue) if !state.connected => (state, vec![Action::Connect]),
        (Phase::Provisioning, Event::Lost) => (State { connected: false, ..state }, vec![]),
        (_, Event::Lost) if waits || state.phase == Phase::Offline => {
            let pause = reconnect_pause(state.failures, jitter);
            let failures = state.failures.saturating_add(1);
            let state = State { connected: false, failures, ..state };
            (state.to(Phase::Offline), vec![Action::ReconnectAfter(pause)])
        }
        (Phase::Greeting, Event::Acknowledged) => (State { failures: 0, ..state }.to(Phase::Waiting), vec![]),
        (Phase::Greeting, Event::Rejected) => (state, vec![Action::NewCode, Action::Hello]),
        (Phase::Waiting, Event::ConfigGood) => (state.to(Phase::Agreed), vec![Action::Accept]),
        // In the compatibility mode the HTTP response is the acceptance, and no `Registered` follows.
        (Phase::Offline, Event::ConfigGood) if state.push_only => {
            (state.to(Phase::Provisioning), vec![Action::Provision])
        }
        (Phase::Offline | Phase::Greeting | Phase::Waiting, Event::OwnerSigned) => {
            (state.to(Phase::Provisioning), vec![Action::HangUp, Action::Provision])
        }
        (Phase::Offline | Phase::Greeting | Phase::Waiting, Event::GatewayNamed) if !state.push_only => {
            let state = State { connected: false, failures: 0, ..state };
            (state.to(Phase::Offline), vec![Action::HangUp, Action::Connect])
        }
        (Phase::Waiting, Event::ConfigBad(why)) => (state, vec![Action::Refuse(why)]),
        (Phase::Agreed, Event::Registered) => (state.to(Phase::Provisioning), vec![Action::Provision]),
        // After an abort the socket is closed, and the resulting `Lost` event schedules a reconnect.
        (_, Event::Aborted) if waits => (state, vec![Action::HangUp]),
        (Phase::Offline, Event::CodeExpired) => (state, vec![Action::NewCode]),
        (Phase::Greeting | Phase::Waiting, Event::CodeExpired) => {
            (state.to(Phase::Greeting), vec![Action::NewCode, Action::Hello])
        }
        (Phase::Provisioning, Event::Provisioned) => {
            (state.to(Phase::Done), vec![Action::SayProvisioned, Action::CloseForGood])
        }
        (Phase::Provisioning, Event::ProvisioningFailed(why)) if state.connected => {
            (state.to(Phase::Greeting), vec![Action::SayFailed(why), Action::NewCode, Action::Hello])
        }
        (Phase::Provisioning, Event::ProvisioningFailed(_)) => open(state),
        // The message is out of order, so the gateway is faulty or an impostor. Reconnecting resets the
        // protocol.
        (
            Phase::Greeting | Phase::Waiting | Phase::Agreed,
            Event::Acknowledged
            | Event::Rejected
            | Event::ConfigGood
            | Event::ConfigBad(_)
            | Event::Registered,
        ) => (state, vec![Action::HangUp]),
        (
            Phase::Closed
            | Phase::Offline
            | Phase::Greeting
            | Phase::Waiting
            | Phase::Agreed
            | Phase::Provisioning
            | Phase::Done,
            _,
        ) => (state, vec![]),
    }
}

fn open(state: State) -> (State, Vec<Action>) {
    let mut actions = vec![Action::NewCode];
    if !state.push_only {
        actions.push(Action::Connect);
    }
    (State { connected: false, failures: 0, ..state }.to(Phase::Offline), actions)
}

fn reconnect_pause(failures: u32, jitter: u32) -> Duration {
    jittered(pause(RECONNECT_FIRST, RECONNECT_LONGEST, failures), JITTER_PERCENT, jitter)
}

#[cfg(test)]
#[path = "machine_tests.rs"]
mod tests;
