//! The state transitions that `step` in the parent module dispatches to.

use std::time::Duration;

use super::{Action, JITTER_PERCENT, Phase, Rules, State};

/// A service that was given up counts as recovered once it has run for this long, or for its restart window
/// if that is shorter.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

impl State {
    pub(super) fn start(&mut self, rules: &Rules) -> Vec<Action> {
        match self.phase {
            Phase::Waiting | Phase::Stopped | Phase::Backoff => {}
            // An explicit start resets the failure history.
            Phase::Failed => {
                self.recent.clear();
                self.failures = 0;
            }
            Phase::Preparing | Phase::Starting | Phase::Running => return Vec::new(),
            Phase::Stopping => {
                self.again = true;
                return Vec::new();
            }
        }
        self.is_retrying = false;
        self.launch(rules)
    }

    /// Starts from the first prepare step. The launcher skips steps whose result already exists.
    pub(super) fn launch(&mut self, rules: &Rules) -> Vec<Action> {
        self.again = false;
        self.step = 0;
        self.launch_next(rules)
    }

    pub(super) fn launch_next(&mut self, rules: &Rules) -> Vec<Action> {
        self.timer += 1;
        if self.step < rules.steps.len() {
            self.phase = Phase::Preparing;
            self.reason = format!("prepare step {} of {}", self.step + 1, rules.steps.len());
            return vec![Action::Prepare(self.step)];
        }
        self.phase = Phase::Starting;
        self.reason = "being started".into();
        vec![Action::Spawn]
    }

    pub(super) fn next_step(&mut self, rules: &Rules) -> Vec<Action> {
        self.step += 1;
        self.launch_next(rules)
    }

    pub(super) fn await_step(&mut self, rules: &Rules) -> Vec<Action> {
        rules.steps.get(self.step).map(|limit| self.set_timer(*limit)).into_iter().collect()
    }

    pub(super) fn await_ready(&mut self, rules: &Rules) -> Vec<Action> {
        self.phase = Phase::Starting;
        self.reason = "not ready yet".into();
        self.last_answer = None;
        self.has_progressed = false;
        let mut actions = vec![Action::AwaitReady];
        match rules.ready_within {
            Some(after) => actions.push(self.set_timer(after)),
            None => self.timer += 1,
        }
        actions
    }

    pub(super) fn note_answer(&mut self, why: String) -> Vec<Action> {
        self.reason = format!("not ready yet: {why}");
        self.last_answer = Some(why);
        Vec::new()
    }

    pub(super) fn renew_timeout(&mut self, rules: &Rules) -> Vec<Action> {
        self.has_progressed = true;
        rules.ready_within.map(|after| self.set_timer(after)).into_iter().collect()
    }

    fn describe_timeout(&self, rules: &Rules) -> String {
        let late = match rules.ready_within.map(|limit| limit.as_secs()) {
            Some(seconds) if self.has_progressed => format!("not ready {seconds} s after its last progress"),
            Some(seconds) => format!("not ready within {seconds} s"),
            None => "not ready".to_owned(),
        };
        match &self.last_answer {
            Some(answer) => format!("{late}: {answer}"),
            None => late,
        }
    }

    pub(super) fn adopt(
        &mut self,
        rules: &Rules,
        ready: bool,
        step: Option<usize>,
        now: Duration,
    ) -> Vec<Action> {
        if self.phase != Phase::Waiting {
            return Vec::new();
        }
        match step {
            Some(step) => {
                self.phase = Phase::Preparing;
                self.step = step;
                self.reason = format!("prepare step {} of {}", step + 1, rules.steps.len());
                self.await_step(rules)
            }
            None if ready => {
                self.was_ready = true;
                self.run(rules, None, now)
            }
            None => self.await_ready(rules),
        }
    }

    pub(super) fn ready(&mut self, rules: &Rules, now: Duration) -> Vec<Action> {
        [self.mark_ready(), self.run(rules, None, now)].concat()
    }

    pub(super) fn recover(&mut self, rules: &Rules, now: Duration) -> Vec<Action> {
        self.failures = 0;
        self.is_retrying = false;
        self.ready(rules, now)
    }

    pub(super) fn mark_ready(&mut self) -> Vec<Action> {
        self.unready = None;
        if std::mem::replace(&mut self.was_ready, true) { Vec::new() } else { vec![Action::Announce] }
    }

    pub(super) fn run(&mut self, rules: &Rules, unready: Option<String>, now: Duration) -> Vec<Action> {
        self.phase = Phase::Running;
        self.unready = unready;
        self.reason.clear();
        self.running_since = Some(now);
        self.timer += 1;
        let steady = self.is_retrying.then(|| self.set_timer(RECOVERED_AFTER.min(rules.window)));
        [Action::Watch].into_iter().chain(steady).collect()
    }

    pub(super) fn back_off(&mut self, rules: &Rules, why: String, now: Duration, jitter: u32) -> Vec<Action> {
        // A service that ran for a whole window had recovered, so the back-off starts short again.
        if self.running_since.take().is_some_and(|since| now.saturating_sub(since) >= rules.window) {
            self.failures = 0;
        }
        self.recent.retain(|at| now.saturating_sub(*at) < rules.window);
        if self.is_retrying || self.recent.len() >= rules.intensity as usize {
            self.phase = Phase::Failed;
            let times = self.recent.len() + 1;
            self.reason = match self.is_retrying {
                true => format!("failed again: {why}"),
                false => format!("failed {times} times within {} s, last: {why}", rules.window.as_secs()),
            };
            self.restart_cause = why;
            let retry = self.set_timer(rules.window.max(rules.backoff_maximum));
            return vec![Action::KillAll, Action::Report(self.reason.clone()), retry];
        }
        self.recent.push(now);
        self.restarts = self.restarts.saturating_add(1);
        let pause = orama_failure::pause(rules.backoff_initial, rules.backoff_maximum, self.failures);
        let pause = orama_failure::jittered(pause, JITTER_PERCENT, jitter);
        self.failures = self.failures.saturating_add(1);
        self.phase = Phase::Backoff;
        self.reason = format!("{why}; next start in {:.1} s", pause.as_secs_f64());
        self.restart_cause = why;
        // Kill leftover processes, which could hold the ports that the next run needs.
        vec![Action::KillAll, self.set_timer(pause)]
    }

    pub(super) fn stop_order(&mut self, rules: &Rules, why: String) -> Vec<Action> {
        match self.phase {
            Phase::Preparing | Phase::Starting | Phase::Running => self.stop(rules, why, false),
            Phase::Waiting | Phase::Backoff | Phase::Failed => {
                self.phase = Phase::Stopped;
                self.reason = why;
                self.timer += 1;
                Vec::new()
            }
            Phase::Stopping => {
                self.again = false;
                Vec::new()
            }
            Phase::Stopped => Vec::new(),
        }
    }

    pub(super) fn stop(&mut self, rules: &Rules, why: String, again: bool) -> Vec<Action> {
        self.phase = Phase::Stopping;
        self.reason = why;
        self.again = again;
        (self.running_since, self.is_retrying) = (None, false);
        vec![Action::Signal, self.set_timer(rules.stop_grace)]
    }

    pub(super) fn stopped(&mut self, rules: &Rules) -> Vec<Action> {
        let mut actions = vec![Action::KillAll];
        self.was_killed = false;
        if self.again {
            self.restarts = self.restarts.saturating_add(1);
            self.restart_cause = self.reason.clone();
            actions.extend(self.launch(rules));
        } else {
            self.phase = Phase::Stopped;
            self.timer += 1;
        }
        actions
    }

    pub(super) fn timer_due(&mut self, rules: &Rules, now: Duration, jitter: u32) -> Vec<Action> {
        match self.phase {
            Phase::Backoff => self.launch(rules),
            Phase::Preparing => {
                let limit = rules.steps.get(self.step).map_or(0, Duration::as_secs);
                let why = format!("prepare step {} was not done within {limit} s", self.step + 1);
                self.back_off(rules, why, now, jitter)
            }
            Phase::Starting => {
                let why = self.describe_timeout(rules);
                self.back_off(rules, why, now, jitter)
            }
            Phase::Stopping => {
                // Repeat the kill after each grace period, so that a kill without effect, or a child that
                // cannot be reaped yet, does not leave the service in `Stopping` for ever.
                if !std::mem::replace(&mut self.was_killed, true) {
                    self.reason +=
                        &format!("; after {} s it had to be killed", rules.stop_grace.as_secs_f64());
                }
                vec![Action::KillAll, self.set_timer(rules.stop_grace)]
            }
            Phase::Failed => {
                self.is_retrying = true;
                self.restarts = self.restarts.saturating_add(1);
                self.launch(rules)
            }
            Phase::Running if self.is_retrying && !self.was_ready => {
                vec![self.set_timer(RECOVERED_AFTER.min(rules.window))]
            }
            Phase::Running => {
                if std::mem::take(&mut self.is_retrying) {
                    self.failures = 0;
                }
                Vec::new()
            }
            Phase::Waiting | Phase::Stopped => Vec::new(),
        }
    }

    pub(super) fn set_timer(&mut self, after: Duration) -> Action {
        self.timer += 1;
        Action::SetTimer { number: self.timer, after }
    }
}
