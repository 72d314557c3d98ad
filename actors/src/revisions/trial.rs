//! Restarts one service with a new profile, watches it, and goes back to the old profile unless it stays healthy.

use std::time::{Duration, Instant};

use orama_policy::{Policy, Readiness};
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::alarms::one_line;

use super::turn::{PAUSES, is_stopped};
use super::{Follower, Peers};
use crate::boot::machine::Phase;
use crate::facts::Active;
use crate::services::RestartServiceBecause;

/// Trial limits for a service whose profile lets it take any time to become ready.
const WAITING_LIMITS: u32 = 5;

pub(super) enum Outcome {
    Confirmed,
    /// With the reason.
    Reverted(String),
    /// The service was stopped, so nothing is known of the new profile.
    Interrupted,
}

impl<P: Peers> Follower<P> {
    pub(super) fn status(&self) -> Option<ServiceStatus> {
        self.facts.services().remove(self.name())
    }

    /// `soak` is how long the service must stay healthy.
    pub(super) async fn try_out(&self, new: Active, soak: Duration) -> Outcome {
        let (old, Some(before)) = (self.active(), self.status()) else { return Outcome::Interrupted };
        let deadline = Instant::now() + old.policy.stop.grace + self.time_to_start(&new.policy) + soak;
        let why = format!(
            "trying profile {} in {} mode",
            new.revision.as_deref().unwrap_or("of the release"),
            new.mode()
        );
        self.switch(new, why).await;
        let outcome = self.watch(&before, deadline, soak).await;
        match &outcome {
            Outcome::Confirmed => {}
            Outcome::Reverted(why) => self.switch(old, format!("reverting its profile: {why}")).await,
            Outcome::Interrupted => self.switch(old, "the trial of its profile was interrupted".into()).await,
        }
        outcome
    }

    fn time_to_start(&self, policy: &Policy) -> Duration {
        let ready = match policy.readiness {
            Readiness::None => Duration::ZERO,
            Readiness::Probe { timeout, .. } | Readiness::Notify { timeout } => timeout,
        };
        let steps: Duration = policy.prepare.iter().map(|step| step.timeout).sum();
        steps + ready + self.limit * if policy.start_waits { WAITING_LIMITS } else { 1 }
    }

    /// A service that is stopped stays so, and has the profile at its next start.
    async fn switch(&self, active: Active, why: String) {
        self.facts.set_active(active);
        if self.status().is_some_and(|status| !is_stopped(&status)) {
            let restart = RestartServiceBecause { name: self.name().into(), why };
            if !matches!(self.services.ask(restart).await, Ok(Ok(()))) {
                tracing::warn!(service = self.name(), "cannot restart the service with its new profile");
            }
        }
    }

    async fn watch(&self, before: &ServiceStatus, deadline: Instant, soak: Duration) -> Outcome {
        let mut healthy_since = None;
        loop {
            tokio::time::sleep(self.limit / PAUSES).await;
            let is_running = self.facts.node().phase == Phase::Running;
            let Some(status) = self.status().filter(|it| is_running && it.state != ServiceState::Stopped)
            else {
                return Outcome::Interrupted;
            };
            let restart = status.last_restart.as_ref().filter(|_| status.restarts > before.restarts);
            if let Some(crash) = restart.filter(|restart| !restart.requested) {
                return Outcome::Reverted(crash.cause.clone());
            }
            // What the old process is refused while it stops says nothing about the new profile.
            let is_new = status.pid.is_some() && status.pid != before.pid;
            if let Some(call) = self.facts.refusals().first_blocked(self.name()).filter(|_| is_new) {
                return Outcome::Reverted(one_line(&format!("refused system call {call}")));
            }
            if is_new && status.healthy {
                if healthy_since.get_or_insert_with(Instant::now).elapsed() >= soak {
                    return Outcome::Confirmed;
                }
            } else if Instant::now() >= deadline {
                return Outcome::Reverted(one_line(&format!("it did not stay ready: {}", status.reason)));
            } else {
                healthy_since = None;
            }
        }
    }
}
