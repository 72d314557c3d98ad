//! Polls a condition until it holds, and fails the test if that takes too long. A condition returns a `bool`, an
//! `Option`, or a `Result`, whose last error is part of the failure. `what` completes "timed out waiting for".

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The limit for anything that a test expects to happen. It is generous, because only a failing test reaches it.
pub const LIMIT: Duration = Duration::from_secs(60);

pub trait Outcome {
    type Value;
    /// The error describes what was seen instead.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();
    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;
    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Debug> Outcome for Result<T, E> {
    type Value = T;
    fn into_result(self) -> Result<T, String> {
        self.map_err(|seen| format!("; last seen: {seen:?}"))
    }
}

/// The value if it is the wanted one, and otherwise the same value as the error.
pub fn matching<T>(value: T, is_wanted: impl FnOnce(&T) -> bool) -> Result<T, T> {
    if is_wanted(&value) { Ok(value) } else { Err(value) }
}

/// For an async test.
pub async fn until<O: Outcome>(what: &str, mut condition: impl FnMut() -> O) -> O::Value {
    eventually(what, async || condition()).await
}

/// For a condition that is itself async.
pub async fn eventually<O: Outcome>(what: &str, mut condition: impl AsyncFnMut() -> O) -> O::Value {
    let deadline = Instant::now() + LIMIT;
    loop {
        let polled = Instant::now();
        match step(what, condition().await, polled, deadline) {
            Ok(value) => return value,
            Err(pause) => tokio::time::sleep(pause).await,
        }
    }
}

/// Fails if a timer of the code under test, which started after `began`, can have run out. It is the last resort for
/// showing that something did not wait for that timer: prefer a count, an order of events, or a wait without end.
/// Never pass a shorter time than the timer's, since that would be an aim for speed.
#[track_caller]
pub fn assert_sooner_than(timer: Duration, began: Instant, what: &str) {
    let took = began.elapsed();
    assert!(took < timer, "{what} took {took:?}, so it may have waited for a timer of {timer:?}");
}

/// For a test without a runtime.
pub mod blocking {
    use super::{Duration, Instant, LIMIT, Outcome, step};

    #[track_caller]
    pub fn until<O: Outcome>(what: &str, condition: impl FnMut() -> O) -> O::Value {
        within(LIMIT, what, condition)
    }

    #[track_caller]
    pub fn within<O: Outcome>(limit: Duration, what: &str, mut condition: impl FnMut() -> O) -> O::Value {
        let deadline = Instant::now() + limit;
        loop {
            let polled = Instant::now();
            match step(what, condition(), polled, deadline) {
                Ok(value) => return value,
                Err(pause) => std::thread::sleep(pause),
            }
        }
    }
}

/// The value, or the pause before the next poll. A slow condition is polled less often, to leave the CPU to the
/// code under test.
#[track_caller]
fn step<O: Outcome>(
    what: &str,
    outcome: O,
    polled: Instant,
    deadline: Instant,
) -> Result<O::Value, Duration> {
    outcome.into_result().map_err(|seen| {
        assert!(polled < deadline, "timed out waiting for {what}{seen}");
        (polled.elapsed() * 10).clamp(Duration::from_millis(5), Duration::from_millis(250))
    })
}
