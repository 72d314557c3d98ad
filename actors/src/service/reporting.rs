//! What a service actor reports to operators: status, console lines, and alarms about failures, restarts and
//! the disk quota.

use std::time::Duration;

use orama_protocol::agent::{LastRestart, ServiceStatus};
use orama_protocol::alarms::{AlarmName, AlarmPrefix, one_line};

use super::machine::{Phase, State};
use super::reasons::{Wall, mebibytes};
use super::{PUBLISHER, ServiceActor};
use crate::shared::facts::AlarmBook;
use crate::shared::ports::Usage;

/// This many crashes within the window raise an alarm, even if the service is healthy in between.
const CRASHES: usize = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(30 * 60);
/// The crash alarm clears after this long without another crash.
const CRASH_ALARM_LASTS: Duration = Duration::from_secs(15 * 60);
/// The quota alarm is raised at this usage, and cleared only below the next constant, so that it does not
/// flap. rqlite needs the remaining space for a snapshot.
const QUOTA_RAISE_PERCENT: u64 = 75;
const QUOTA_CLEAR_PERCENT: u64 = 72;

/// Returns whether the service was given up and has not recovered, even if one of its periodic tries is
/// running now.
pub(crate) fn is_given_up(alarms: &AlarmBook, service: &str) -> bool {
    alarms.active().iter().any(|alarm| AlarmPrefix::FAILED.subject(&alarm.name) == Some(service))
}

impl ServiceActor {
    pub(super) fn publish(&self) {
        let unready = self.state.unready.iter().map(|why| format!("{NOT_READY}{why}"));
        let problems: Vec<String> = unready.chain(self.limits_hit.iter().map(ToString::to_string)).collect();
        // `self.run` outlives its process until the machine's final kill, so check the phase before reporting
        // a pid.
        let alive = matches!(self.state.phase, Phase::Starting | Phase::Running | Phase::Stopping);
        let service = self.run.as_ref().filter(|run| alive && run.step.is_none());
        let serves = self.state.unready.is_none() && !self.limits_hit.iter().any(Wall::stops_serving);
        self.publish_instances();
        self.inputs.states.publish_unready(PUBLISHER, &self.plan.name, self.state.unready.clone());
        self.inputs.states.publish_service(
            PUBLISHER,
            &self.plan.name,
            ServiceStatus {
                state: self.state.phase.state(),
                healthy: self.state.phase == Phase::Running && serves,
                pid: service.map(|run| run.child.pid()),
                restarts: self.state.restarts,
                uptime_seconds: None,
                reason: if problems.is_empty() { self.reason() } else { problems.join("; ") },
                seccomp: self.plan.seccomp.clone(),
                revision: None,
                refusals: 0,
                message: self.message.clone(),
                last_restart: self.last_restart.clone(),
                voters: Vec::new(),
                backup: self.plan.backup.clone(),
            },
        );
    }

    fn reason(&self) -> String {
        let is_up = matches!(self.state.phase, Phase::Starting | Phase::Running);
        if is_up && self.plan.job.is_some() && self.run.is_some() {
            return "the job is running".into();
        }
        self.state.reason.clone()
    }

    /// Logs the changes from `before`, and updates the alarms.
    pub(super) fn report_changes(&mut self, before: &State) {
        let name = self.plan.name.clone();
        if self.state.restarts != before.restarts {
            let cause = one_line(&self.state.restart_cause);
            self.console.line(&format!("service {name} restarting: {cause}"));
            let requested = before.phase == Phase::Stopping;
            if before.phase == Phase::Running && !requested {
                self.count_crash(&cause);
            }
            let at = orama_runtime::timestamp().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
            self.last_restart = Some(LastRestart { cause, requested, at });
        }
        match (&before.unready, &self.state.unready) {
            (None, Some(why)) => tracing::warn!(service = %name, "{NOT_READY}{why}"),
            (Some(_), None) if self.state.phase == Phase::Running => tracing::info!(service = %name, "ready"),
            (None | Some(_), _) => {}
        }
        if before.is_retrying && !self.state.is_retrying && self.state.phase == Phase::Running {
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::FAILED));
        }
        if before.phase == Phase::Running && self.state.phase != before.phase {
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::KILLED));
        }
        // The service is being stopped on purpose, so its failure alarms no longer apply.
        if self.state.phase != before.phase && matches!(self.state.phase, Phase::Stopping | Phase::Stopped) {
            self.crashes.clear();
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::JOB));
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::RESTARTS));
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::FAILED));
        }
    }

    /// Raises an alarm if the sandbox has killed a process of the running service. The main process replaces
    /// its workers and stays healthy, so nothing else would show that requests fail.
    pub(super) fn report_killed_worker(&self) {
        let (inputs, name) = (&self.inputs, &self.plan.name);
        let kill = inputs.refusals.last_kill(name).filter(|_| self.state.phase == Phase::Running);
        let text = kill.map(|kill| {
            format!("a process of {name} was killed for calling {}; see `orama service refusals`", kill.text)
        });
        inputs.alarms.raise_or_clear(self.alarm(AlarmPrefix::KILLED), text);
    }

    fn count_crash(&mut self, cause: &str) {
        let now = self.uptime();
        self.crashes.retain(|at| now.saturating_sub(*at) < CRASH_WINDOW);
        self.crashes.push(now);
        if self.crashes.len() >= CRASHES {
            let (name, count, minutes) = (&self.plan.name, self.crashes.len(), CRASH_WINDOW.as_secs() / 60);
            let text =
                format!("service {name} was restarted {count} times within {minutes} minutes, last: {cause}");
            self.inputs.alarms.raise_for(self.alarm(AlarmPrefix::RESTARTS), &text, CRASH_ALARM_LASTS);
        }
    }

    pub(super) fn report_failure(&self, why: &str) {
        let text = format!(
            "service {} given up: {why}; read its log, then start it or wait for its next try",
            self.plan.name
        );
        self.inputs.alarms.clear(self.alarm(AlarmPrefix::RESTARTS));
        self.inputs.alarms.raise(self.alarm(AlarmPrefix::FAILED), &text);
    }

    pub(super) fn report_quota(&self, usage: &Usage) {
        let (Some(used), Some(limit @ 1..)) = (usage.disk_bytes, usage.disk_limit_bytes) else { return };
        // Round to the nearest percent, as the kernel refuses writes slightly below the limit.
        let percent = (used.saturating_mul(100).saturating_add(limit / 2) / limit).min(100);
        if percent >= QUOTA_RAISE_PERCENT {
            let (name, limit) = (&self.plan.name, mebibytes(limit));
            let text = format!(
                "service {name} has used {percent} % of its disk quota of {limit}, and cannot write beyond it: \
                 delete data, or raise [quotas.{name}] disk with orama config apply"
            );
            self.inputs.alarms.raise(self.alarm(AlarmPrefix::QUOTA), &text);
        } else if percent < QUOTA_CLEAR_PERCENT {
            self.inputs.alarms.clear(self.alarm(AlarmPrefix::QUOTA));
        }
    }

    /// Returns the name of this service's alarm of the given kind.
    fn alarm(&self, kind: AlarmPrefix) -> AlarmName {
        kind.of(&self.plan.name)
    }
}

/// The prefix of a service's status reason while its readiness probe fails.
const NOT_READY: &str = "not ready: ";
