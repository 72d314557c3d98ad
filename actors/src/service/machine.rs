//! The life cycle of one service, as a pure function `step(state, event, now)`. It covers prepare steps,
//! readiness, back-off and the restart limit. It starts no process, reads no clock (time is a `Duration` that
//! the caller measures), and draws no random number (the caller passes the jitter).

use std::time::Duration;

use orama_protocol::agent::ServiceState;

mod transitions;

/// The jitter on back-off times, so that services that died together do not all restart at once. A quarter
/// either way keeps the pause close to what the profile asks for.
pub const JITTER_PERCENT: u32 = 25;

/// The part of a policy that this machine needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The timeout of each prepare step, in order.
    pub steps: Vec<Duration>,
    /// The start timeout, after which a service that is not ready is restarted. `None` means no timeout.
    pub ready_within: Option<Duration>,
    pub backoff_initial: Duration,
    pub backoff_maximum: Duration,
    /// The most restarts allowed within `window`. One more failure makes the service `Failed`.
    pub intensity: u32,
    pub window: Duration,
    /// The time from the stop signal until the whole cgroup is killed.
    pub stop_grace: Duration,
}

/// The phases of a service.
///
/// ```text
///           go             last step done           ready
///  Waiting ────► Preparing ──────────────► Starting ──────► Running ◄── adopted (facts)
///                 │   ▲  failed, late       │ exited,        │ exited
///                 │   │ timer               │ not ready      │
///                 ▼   │                     ▼                ▼
///                Backoff ◄──────────────────┴────────────────┘
///                 │ too often
///                 ▼                       stop (from anywhere)
///                Failed                Stopping ──exited──► Stopped
/// ```
///
/// A service without prepare steps goes from `Waiting` and `Backoff` straight to `Starting`. If the profile
/// says to wait for readiness indefinitely, the service becomes `Running` when its start timeout expires.
/// `Running` does not imply ready: [`State::unready`] tracks that, and never causes a restart.
///
/// A `Failed` service gets one more try in each window, and its actor also starts it when a dependency
/// recovers. Only a command ends `Stopped`. A restart is a stop followed by a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    Waiting,
    /// A prepare step is running or being spawned.
    Preparing,
    /// The service is being spawned, or is not ready yet.
    Starting,
    Running,
    Backoff,
    Stopping,
    Stopped,
    Failed,
}

impl Phase {
    /// Returns the state that status reports for this phase.
    pub fn state(self) -> ServiceState {
        match self {
            Self::Waiting => ServiceState::Waiting,
            Self::Preparing => ServiceState::Preparing,
            Self::Starting => ServiceState::Starting,
            Self::Running => ServiceState::Running,
            Self::Backoff => ServiceState::Backoff,
            Self::Stopping => ServiceState::Stopping,
            Self::Stopped => ServiceState::Stopped,
            Self::Failed => ServiceState::Failed,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub phase: Phase,
    /// Why the service is not running, or how it last exited.
    pub reason: String,
    /// The number of restarts since the agent started, for status.
    pub restarts: u32,
    /// The cause of the last restart.
    pub restart_cause: String,
    /// Why the service is not ready although it is `Running`.
    pub unready: Option<String>,
    /// How the last probe of this start has failed.
    pub(super) last_answer: Option<String>,
    /// Whether progress has renewed the timeout of this start.
    has_progressed: bool,
    /// Whether this run has been ready at least once.
    was_ready: bool,
    /// The zero-based index of the current prepare step.
    step: usize,
    /// The times of the restarts that still count towards [`Rules::intensity`].
    recent: Vec<Duration>,
    /// The number of consecutive failures, which is the exponent of the back-off.
    failures: u32,
    /// Whether the service was `Failed` and is being tried again. Until it has run steadily, a single failure
    /// makes it `Failed` again.
    pub(super) is_retrying: bool,
    /// Whether to start the service again once it has stopped.
    again: bool,
    /// Whether the current stop has outlasted its grace period.
    was_killed: bool,
    /// The number of the current timer. Incrementing it cancels the timer, since other numbers are ignored.
    timer: u64,
    running_since: Option<Duration>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            phase: Phase::Waiting,
            reason: "waiting to be started".into(),
            restarts: 0,
            restart_cause: String::new(),
            unready: None,
            last_answer: None,
            has_progressed: false,
            was_ready: false,
            step: 0,
            recent: Vec::new(),
            failures: 0,
            is_retrying: false,
            again: false,
            was_killed: false,
            timer: 0,
            running_since: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The service is next in the start order, or an operator has started it.
    Start,
    /// A child from before this actor's restart still runs.
    Adopted {
        ready: bool,
        /// The prepare step that the child runs, or `None` if it is the service itself.
        step: Option<usize>,
    },
    /// The process of the prepare step or of the service has been spawned.
    Spawned,
    /// The prepare step succeeded or had nothing to do.
    StepDone,
    /// A run of a job has succeeded, which makes up for all earlier failures.
    RunSucceeded,
    SpawnFailed(String),
    Ready,
    /// A probe of the starting service has failed.
    NotReadyYet(String),
    /// The starting service has made progress, so its start timeout begins again.
    Progressed,
    /// The service is not ready after its start timeout, and its profile says to keep waiting.
    Overdue(String),
    /// The readiness probe has been failing.
    Unready(String),
    /// The liveness probe failed too often.
    Unresponsive(String),
    /// The main process ended.
    Exited(String),
    Stop(String),
    Restart(String),
    /// The service should reload its configuration.
    Reload,
    /// The timer with this number, from [`Action::SetTimer`], has fired.
    Timer(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Starts the prepare step with this zero-based index.
    Prepare(usize),
    Spawn,
    /// Probes until the service is ready, or reports it ready at once if its profile has no readiness check.
    AwaitReady,
    SetTimer {
        number: u64,
        after: Duration,
    },
    /// Sends the profile's stop signal.
    Signal,
    /// Sends the profile's reload signal.
    Reload,
    KillAll,
    /// Announces that this run has become ready for the first time.
    Announce,
    /// Keeps probing readiness and liveness, if the profile has such probes.
    Watch,
    /// Raises the alarm that the service has been given up, with this reason.
    Report(String),
}

/// Returns the next state and the actions to carry out. `jitter` is any random number; only its remainder is
/// used.
pub fn step(rules: &Rules, state: &State, event: Event, now: Duration, jitter: u32) -> (State, Vec<Action>) {
    let mut next = state.clone();
    let actions = transition(rules, &mut next, event, now, jitter);
    if next.phase != Phase::Running {
        (next.unready, next.was_ready) = (None, false);
    }
    (next, actions)
}

fn transition(rules: &Rules, next: &mut State, event: Event, now: Duration, jitter: u32) -> Vec<Action> {
    let state = next.clone();
    match event {
        Event::Start => next.start(rules),
        Event::Adopted { ready, step } => next.adopt(rules, ready, step, now),
        Event::Spawned => match state.phase {
            Phase::Preparing => next.await_step(rules),
            Phase::Starting => next.await_ready(rules),
            Phase::Stopping => vec![Action::Signal],
            // The start was cancelled while the process was being spawned.
            Phase::Waiting | Phase::Running | Phase::Backoff | Phase::Stopped | Phase::Failed => {
                vec![Action::KillAll]
            }
        },
        Event::StepDone => match state.phase {
            Phase::Preparing => next.next_step(rules),
            Phase::Stopping => next.stopped(rules),
            _ => Vec::new(),
        },
        Event::RunSucceeded => match state.phase {
            Phase::Starting | Phase::Running => next.recover(rules, now),
            _ => Vec::new(),
        },
        Event::SpawnFailed(why) => match state.phase {
            Phase::Preparing => {
                let why = format!("prepare step {} not started: {why}", state.step + 1);
                next.back_off(rules, why, now, jitter)
            }
            Phase::Starting => next.back_off(rules, format!("not started: {why}"), now, jitter),
            Phase::Stopping => next.stopped(rules),
            _ => Vec::new(),
        },
        Event::Ready => match state.phase {
            Phase::Starting => next.ready(rules, now),
            Phase::Running => next.mark_ready(),
            _ => Vec::new(),
        },
        Event::NotReadyYet(why) => match state.phase {
            Phase::Starting => next.note_answer(why),
            _ => Vec::new(),
        },
        Event::Progressed => match state.phase {
            Phase::Starting => next.renew_timeout(rules),
            _ => Vec::new(),
        },
        Event::Overdue(why) => match state.phase {
            Phase::Starting => next.run(rules, Some(why), now),
            _ => Vec::new(),
        },
        Event::Unready(why) => {
            next.unready = (state.phase == Phase::Running).then_some(why);
            Vec::new()
        }
        Event::Unresponsive(why) => match state.phase {
            Phase::Running => next.back_off(rules, why, now, jitter),
            _ => Vec::new(),
        },
        Event::Exited(how) => match state.phase {
            Phase::Preparing => {
                next.back_off(rules, format!("prepare step {}: {how}", state.step + 1), now, jitter)
            }
            Phase::Starting | Phase::Running => next.back_off(rules, how, now, jitter),
            Phase::Stopping => next.stopped(rules),
            _ => Vec::new(),
        },
        Event::Stop(why) => next.stop_order(rules, why),
        Event::Restart(why) => match state.phase {
            Phase::Preparing | Phase::Starting | Phase::Running => next.stop(rules, why, true),
            Phase::Stopping => {
                next.again = true;
                Vec::new()
            }
            Phase::Waiting | Phase::Backoff | Phase::Stopped | Phase::Failed => next.start(rules),
        },
        Event::Reload => match state.phase {
            Phase::Running => vec![Action::Reload],
            _ => Vec::new(),
        },
        Event::Timer(number) if number == state.timer => next.timer_due(rules, now, jitter),
        Event::Timer(_) => Vec::new(),
    }
}

#[cfg(test)]
#[path = "machine_tests.rs"]
mod tests;
