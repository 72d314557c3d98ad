//! The supervisor of one loop, actor or thread: it starts the work afresh after each failure, with back-off, and records
//! what happened. What follows when a task keeps failing is the program's decision.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;

use crate::{State, TaskStatus, elapsed, lock, now, panic};

/// Pause before the first restart, doubled for each recent failure. Without it, a task that panics at its start would
/// exceed its intensity within a millisecond.
pub const RESTART_PAUSE: Duration = Duration::from_millis(50);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A task keeps failing when it needs more than `restarts` restarts `within` this time.
#[derive(Clone, Copy, Debug)]
pub struct Intensity {
    pub restarts: usize,
    pub within: Duration,
}

/// What it means when the work returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Failure,
    Finished,
}

#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub ending: Ending,
    pub intensity: Intensity,
    /// Whether a task that keeps failing is left dead. Otherwise it is [`State::Failing`], and still restarted.
    pub gives_up: bool,
}

impl Policy {
    /// For a loop that never ends. The window is long enough for one that fails in each round, a minute apart.
    pub const FOREVER: Self = Self {
        ending: Ending::Failure,
        intensity: Intensity { restarts: 5, within: Duration::from_secs(15 * 60) },
        gives_up: false,
    };
    /// For a loop that returns when it has nothing more to do.
    pub const UNTIL_DONE: Self = Self { ending: Ending::Finished, ..Self::FOREVER };
}

/// A task exceeded its intensity and is not restarted. `actor` is its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{actor} panicked {panics} times within {within_seconds} s, last: {last}")]
pub struct GaveUp {
    pub actor: String,
    pub panics: usize,
    pub within_seconds: u64,
    pub last: String,
}

/// A cloneable handle to one supervised task.
#[derive(Clone)]
pub struct Task(Arc<Shared>);

struct Shared {
    name: String,
    policy: Policy,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    state: State,
    restarts: u32,
    recent_failures: Vec<Instant>,
    last_run: Option<Instant>,
    last_error: Option<String>,
    #[cfg(any(test, feature = "faults"))]
    fault: (bool, Option<std::task::Waker>),
}

enum Next {
    RestartAfter(Duration),
    End(Result<(), GaveUp>),
}

/// Marks a task as stopped when its supervisor is dropped early.
struct Supervising(Task);

impl Drop for Supervising {
    fn drop(&mut self) {
        let mut record = lock(&self.0.0.record);
        if matches!(record.state, State::Running | State::Restarting) {
            record.state = State::Stopped;
        }
    }
}

impl Task {
    /// It is reported only after [`crate::Tasks::add`].
    pub fn new(name: impl Into<String>, policy: Policy) -> Self {
        Self(Arc::new(Shared { name: name.into(), policy, record: Mutex::default() }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Runs `start()`, and again after each failure. Dropping the future stops the task.
    pub fn supervise<F: Future<Output = ()>, S: FnMut() -> F>(
        &self,
        mut start: S,
    ) -> impl Future<Output = Result<(), GaveUp>> + use<F, S> {
        let supervising = Supervising(self.clone());
        panic::SUPERVISED.scope((), async move {
            let task = &supervising.0;
            loop {
                let run = async {
                    let mut work = pin!(start());
                    poll_fn(|context| {
                        #[cfg(any(test, feature = "faults"))]
                        lock(&task.0.record).fault.1.replace(context.waker().clone());
                        task.note_run();
                        work.as_mut().poll(context)
                    })
                    .await;
                };
                let next = task.ended(AssertUnwindSafe(run).catch_unwind().await);
                match next {
                    Next::RestartAfter(pause) => tokio::time::sleep(pause).await,
                    Next::End(outcome) => return outcome,
                }
            }
        })
    }

    /// Supervises a thread's loop on that thread. `round` is repeated until it returns false.
    pub fn supervise_rounds(&self, mut round: impl FnMut() -> bool) {
        let mut work = || {
            self.note_run();
            while round() {
                self.note_run();
            }
        };
        loop {
            let Next::RestartAfter(pause) = self.ended(catch_unwind(AssertUnwindSafe(&mut work))) else {
                return;
            };
            std::thread::sleep(pause);
        }
    }

    /// Runs a part of a round whose panic counts as a failure, but must not delay the rest.
    pub fn attempt(&self, work: impl FnOnce()) {
        if let Err(payload) = catch_unwind(AssertUnwindSafe(work)) {
            self.ended(Err(payload));
        }
    }

    fn note_run(&self) {
        let mut record = lock(&self.0.record);
        (record.state, record.last_run) = (State::Running, Some(now()));
        #[cfg(any(test, feature = "faults"))]
        if std::mem::take(&mut record.fault.0) {
            drop(record);
            panic!("injected fault");
        }
    }

    /// Makes the task panic where it waits; a thread panics in its next round.
    #[cfg(any(test, feature = "faults"))]
    pub fn inject_panic(&self) {
        let (_, waker) = std::mem::replace(&mut lock(&self.0.record).fault, (true, None));
        waker.into_iter().for_each(std::task::Waker::wake);
    }

    pub fn status(&self) -> TaskStatus {
        let mut record = lock(&self.0.record);
        let is_active = matches!(record.state, State::Running | State::Restarting);
        TaskStatus {
            name: self.0.name.clone(),
            state: if is_active && self.keeps_failing(&mut record) { State::Failing } else { record.state },
            restarts: record.restarts,
            last_run_seconds: record.last_run.map(|at| elapsed(at).as_secs()),
            last_error: record.last_error.clone(),
        }
    }

    /// Takes over the count and last error of the task that had this name before.
    pub(crate) fn succeed(&self, earlier: &Self) {
        let (earlier, mut record) = (earlier.status(), lock(&self.0.record));
        record.restarts = record.restarts.saturating_add(earlier.restarts);
        record.last_error = record.last_error.take().or(earlier.last_error);
    }

    fn keeps_failing(&self, record: &mut Record) -> bool {
        let Intensity { restarts, within } = self.0.policy.intensity;
        record.recent_failures.retain(|at| elapsed(at) < within);
        record.recent_failures.len() > restarts
    }

    fn ended(&self, outcome: std::thread::Result<()>) -> Next {
        let (Shared { name, policy, .. }, mut record) = (&*self.0, lock(&self.0.record));
        let error = match (outcome, policy.ending) {
            (Ok(()), Ending::Finished) => {
                record.state = State::Finished;
                return Next::End(Ok(()));
            }
            (Ok(()), Ending::Failure) => "it ended unexpectedly".to_owned(),
            (Err(payload), _) => panic::describe(&*payload),
        };
        record.restarts = record.restarts.saturating_add(1);
        record.last_error = Some(error.clone());
        record.recent_failures.push(now());
        let gives_up = self.keeps_failing(&mut record) && policy.gives_up;
        record.state = if gives_up { State::Failing } else { State::Restarting };
        let failures = record.recent_failures.len();
        drop(record);
        tracing::error!(task = %name, failures, "a task failed: {error}");
        if gives_up {
            let within_seconds = policy.intensity.within.as_secs();
            return Next::End(Err(GaveUp {
                actor: name.clone(),
                panics: failures,
                within_seconds,
                last: error,
            }));
        }
        let before = u32::try_from(failures.saturating_sub(1)).unwrap_or(u32::MAX);
        Next::RestartAfter(orama_failure::pause(RESTART_PAUSE, RESTART_PAUSE_MAX, before))
    }
}
