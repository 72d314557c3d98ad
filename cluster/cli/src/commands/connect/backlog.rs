//! What the gateway has sent and the client has not taken yet. One thread fills it and another empties it, so the
//! gateway's response is read also while the client pauses.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How a connection ends, or why it failed.
pub type Ending = Result<(), String>;

pub struct Backlog {
    limit_bytes: usize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    bytes: Vec<u8>,
    /// Whether a frame has arrived since the last `take`.
    has_news: bool,
    ending: Option<Ending>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Taken {
    /// The bytes are empty if only a heartbeat has arrived.
    Bytes(Vec<u8>),
    End(Ending),
    Silence,
}

impl Backlog {
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Adds a frame's bytes, which a heartbeat does not have. Returns false if the connection has ended.
    /// This waits while the backlog is over its limit, which only a gateway without a window can cause.
    pub fn push(&self, bytes: &[u8]) -> bool {
        let is_overfull = |state: &mut State| state.bytes.len() > self.limit_bytes && state.ending.is_none();
        let mut state =
            self.changed.wait_while(self.lock(), is_overfull).unwrap_or_else(PoisonError::into_inner);
        if state.ending.is_some() {
            return false;
        }
        state.bytes.extend_from_slice(bytes);
        state.has_news = true;
        self.changed.notify_all();
        true
    }

    /// Ends the connection behind the bytes that have arrived. The first ending counts.
    pub fn end(&self, ending: Ending) {
        self.lock().ending.get_or_insert(ending);
        self.changed.notify_all();
    }

    pub fn has_ended(&self) -> bool {
        self.lock().ending.is_some()
    }

    /// Waits up to `limit` for a frame.
    pub fn take(&self, limit: Duration) -> Taken {
        let is_quiet = |state: &mut State| !state.has_news && state.ending.is_none();
        let waited = self.changed.wait_timeout_while(self.lock(), limit, is_quiet);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if !std::mem::take(&mut state.has_news) {
            return state.ending.clone().map_or(Taken::Silence, Taken::End);
        }
        self.changed.notify_all();
        Taken::Bytes(std::mem::take(&mut state.bytes))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_window_still_takes_heartbeats_and_its_bytes_come_before_the_end() {
        let backlog = Backlog::new(4);
        assert_eq!(backlog.take(Duration::ZERO), Taken::Silence);
        for frame in [&b"ab"[..], b"cd", b"", b""] {
            assert!(backlog.push(frame));
        }
        backlog.end(Ok(()));
        backlog.end(Err("too late".into()));
        assert!(!backlog.push(b"e"));
        assert_eq!(backlog.take(Duration::ZERO), Taken::Bytes(b"abcd".to_vec()));
        assert_eq!(backlog.take(Duration::ZERO), Taken::End(Ok(())));
    }

    #[test]
    fn without_a_window_the_backlog_is_at_most_one_frame_over_its_limit() {
        let (backlog, mut taken) = (Backlog::new(10), Vec::new());
        let sent = Vec::from_iter((0..=u8::MAX).cycle().take(30_000));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                sent.chunks(3).for_each(|frame| assert!(backlog.push(frame)));
                backlog.end(Ok(()));
            });
            while let Taken::Bytes(bytes) = backlog.take(Duration::from_secs(60)) {
                taken.push(bytes);
            }
        });
        assert!(taken.iter().all(|bytes| bytes.len() <= 13));
        assert!(taken.concat() == sent);
    }
}
