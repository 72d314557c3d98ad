//! The one way in which the CLI waits: a deadline, a pause between attempts, and progress on stderr.
//! The caller owns the loop, and decides what is worth another attempt and what a timeout means.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::output::Output;
use crate::text;

const DEFAULT_PAUSE: Duration = Duration::from_millis(500);
/// A step that has not changed is shown again after this long, and then at twice the previous interval.
const FIRST_REMINDER: Duration = Duration::from_secs(10);
const LAST_REMINDER: Duration = Duration::from_secs(60);

pub struct Wait {
    began: Instant,
    limit: Duration,
    pause: Duration,
    step: String,
    /// When `step` was last shown, since `began`.
    shown_at: Duration,
    remind_after: Duration,
}

impl Wait {
    /// The time starts now. `Duration::MAX` never ends.
    pub fn up_to(limit: Duration) -> Self {
        Self {
            began: Instant::now(),
            limit,
            pause: DEFAULT_PAUSE,
            step: String::new(),
            shown_at: Duration::ZERO,
            remind_after: FIRST_REMINDER,
        }
    }

    pub fn every(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    pub fn set_pause(&mut self, pause: Duration) {
        self.pause = pause;
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.limit
    }

    /// Shows `step`, such as "waiting for the node to start", and pauses. Returns false at once if the time is up.
    /// The last pause ends at the deadline, so one attempt follows it.
    #[must_use]
    pub fn again(&mut self, step: &str) -> bool {
        if !self.is_over() {
            self.show(step);
        }
        self.again_quietly()
    }

    /// Like [`Self::again`], for a caller that shows its own progress.
    #[must_use]
    pub fn again_quietly(&self) -> bool {
        let left = self.limit.saturating_sub(self.elapsed());
        std::thread::sleep(self.pause.min(left));
        !left.is_zero()
    }

    /// Shows a new step at once, and an unchanged one now and then, with the time elapsed.
    pub fn show(&mut self, step: &str) {
        if let Some(line) = self.line(step, self.elapsed()) {
            Output::new(crate::output::wants_json()).progress(&line);
        }
    }

    /// Runs `work`, and shows `step` after each pause until it returns. Another thread does that, since `work` may block
    /// for minutes.
    pub fn during<T>(mut self, step: &str, work: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            let (_working, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(self.pause) == Err(mpsc::RecvTimeoutError::Timeout) {
                    self.show(step);
                }
            });
            work()
        })
    }

    fn line(&mut self, step: &str, now: Duration) -> Option<String> {
        if step != self.step {
            (self.step, self.shown_at, self.remind_after) = (step.to_owned(), now, FIRST_REMINDER);
            return Some(step.to_owned());
        }
        (now >= self.shown_at + self.remind_after).then(|| {
            (self.shown_at, self.remind_after) = (now, LAST_REMINDER.min(self.remind_after * 2));
            format!("{step} ({} so far)", text::span(now.as_secs()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_shown_when_it_changes_and_then_less_and_less_often() {
        let mut wait = Wait::up_to(Duration::MAX);
        let mut line = |at| wait.line(if at < 200 { "a" } else { "b" }, Duration::from_secs(at));
        let shown: Vec<_> = (0..220).filter(|at| line(*at).is_some()).collect();
        assert_eq!(shown, [0, 10, 30, 70, 130, 190, 200, 210]);
    }

    #[test]
    fn a_pause_ends_at_the_deadline() {
        let wait = Wait::up_to(Duration::from_millis(5)).every(Duration::MAX);
        assert!(!(wait.again_quietly() && wait.again_quietly()));
    }
}
