//! What a service actor monitors while its child runs, besides readiness: the notify socket, liveness, the exit, and
//! resource limits. Each monitor is a future in the actor's context, so it is cancelled when the actor stops.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use nix::sys::signal::Signal;

use super::machine::{Event, Phase};
use super::notify::{Ear, Said};
use super::probe::ProbeError;
use super::reasons::{self, Ending, Limits, Wall};
use super::verdict::{Failure, Liveness};
use super::{PUBLISHER, Run, ServiceActor, probe};
use crate::shared::ports::Exit;
use crate::shared::run::wait_for_exit;

impl ServiceActor {
    /// Masks the service's secrets in its status text, or in a probe's error, which may quote its response.
    pub(super) fn masked(&self, text: &str) -> String {
        self.launch.logs().masked(&self.plan.name, text)
    }

    /// Starts reading the service's notify socket. That of a prepare step is ignored.
    pub(super) fn watch_notify_socket(&mut self, run: &Run, context: &mut Context<Self>) {
        let Some(socket) = run.child.notify_socket().filter(|_| run.step.is_none()) else { return };
        match Ear::new(socket, self.plan.uid) {
            Ok(socket) => self.read_notifications(socket, context),
            Err(error) => {
                tracing::error!(service = %self.plan.name, "cannot read the notify socket: {error}");
            }
        }
    }

    fn read_notifications(&mut self, socket: Ear, context: &mut Context<Self>) {
        let listening = async move { (socket.listen().await, socket) };
        let handle =
            context.spawn(listening.into_actor(self).map(|(notification, socket), actor, context| {
                let Said { ready, status } = match notification {
                    Ok(notification) => notification,
                    Err(error) => {
                        tracing::error!(service = %actor.plan.name, "cannot read the notify socket: {error}");
                        return;
                    }
                };
                if let Some(text) = status {
                    actor.message = actor.masked(&text);
                    actor.publish();
                }
                if ready {
                    actor.apply(Event::Ready, context);
                }
                actor.read_notifications(socket, context);
            }));
        self.notify_listener = Some(handle);
    }

    pub(super) fn watch_liveness(&mut self, context: &mut Context<Self>) {
        let variables = self.inputs.node.variables();
        let Some((liveness, variables)) = self.plan.liveness.clone().zip(variables) else { return };
        let Some(run) = &self.run else { return };
        let (child, was_ready) = (Arc::clone(&run.child), Arc::clone(&run.ready));
        let watching = async move {
            let target = liveness.probe.resolve(&variables);
            let cpu = || child.usage().cpu_microseconds.map(Duration::from_micros);
            let mut verdict = Liveness::new(liveness.failures, false);
            loop {
                if !verdict.has_started() && was_ready.load(Ordering::Acquire) {
                    verdict.passed();
                }
                let (began, cpu_before) = (orama_runtime::now(), cpu());
                tokio::time::sleep(liveness.interval).await;
                let Err(error) = probe::check(&target, liveness.timeout).await else {
                    verdict.passed();
                    continue;
                };
                let failure = Failure {
                    timed_out: matches!(error, ProbeError::TimedOut(_)),
                    cpu: cpu().zip(cpu_before).map(|(now, before)| now.saturating_sub(before)),
                    during: orama_runtime::elapsed(began),
                };
                if let Some(failures) = verdict.failed(failure) {
                    return format!("liveness probe failed {failures} times, last: {error}");
                }
            }
        };
        let applied = watching.into_actor(self).map(|why, actor, context| {
            actor.liveness_probe = None;
            actor.apply(Event::Unresponsive(actor.masked(&why)), context);
        });
        self.liveness_probe = Some(context.spawn(applied));
    }

    pub(super) fn watch_exit(&mut self, run: &Run, context: &mut Context<Self>) {
        let run = run.clone();
        let exited = async move {
            let exit = wait_for_exit(&*run.child).await;
            // This also waits after a clean exit, so that the last lines are logged before the volume closes.
            let last_line = run.output.last_words().await;
            let last_words = if exit == Exit::Code(0) { String::new() } else { last_line };
            (run, exit, last_words)
        };
        context.spawn(exited.into_actor(self).map(|(run, exit, last_words), actor, context| {
            if !actor.run.as_ref().is_some_and(|current| current.is(&run)) {
                // This is the exit of an earlier run, which has since been replaced.
                return;
            }
            actor.inputs.states.publish_run(PUBLISHER, &actor.plan.name, None);
            // Check the quota here too, since a service that exits when it cannot write is never sampled at
            // its limit.
            actor.report_quota(&run.child.usage());
            let event = match (run.step, exit) {
                (Some(_), Exit::Code(0)) => Event::StepDone,
                _ => Event::Exited(actor.ending(&run, exit, &last_words)),
            };
            actor.apply(event, context);
            // The run is cleared only now, because `apply` uses it to kill leftover processes.
            actor.run = None;
        }));
    }

    pub(super) fn ending(&self, run: &Run, exit: Exit, last_words: &str) -> String {
        let kill = self.inputs.refusals.last_kill(&self.plan.name);
        // A memory quota in the settings replaces the profile's limit, so the latter must not be quoted.
        if exit == Exit::Signal(Signal::SIGKILL as i32) && run.child.was_killed_for_the_node() {
            return "killed below its own limit, since the node had no memory left; move a service to another node".into();
        }
        let settings = self.inputs.decisions.settings();
        let has_quota = settings.quotas.0.get(&self.plan.name).is_some_and(|quota| quota.memory.is_some());
        let memory_bytes = self.plan.limits.memory_bytes.filter(|_| !has_quota);
        reasons::ending(&Ending {
            exit,
            limits: &Limits { memory_bytes, ..self.plan.limits },
            before: &run.before,
            after: &run.child.usage(),
            kill: kill.as_ref(),
            last_words,
        })
    }

    pub(super) fn unhealthy_dependencies(&self) -> BTreeSet<String> {
        let services = self.inputs.states.services();
        let is_unhealthy = |name: &&String| services.get(*name).is_some_and(|service| !service.healthy);
        self.plan.after.iter().filter(is_unhealthy).cloned().collect()
    }

    /// Starts a service that was given up, once a dependency that was unhealthy since its last launch has
    /// recovered.
    pub(super) fn start_if_dependency_recovered(&mut self, context: &mut Context<Self>) {
        if self.plan.after.is_empty() || !self.inputs.node.get().phase.may_run_services() {
            return;
        }
        let unhealthy = self.unhealthy_dependencies();
        self.failed_dependencies.extend(unhealthy.iter().cloned());
        if self.state.phase == Phase::Failed
            && let Some(name) = self.failed_dependencies.difference(&unhealthy).next()
        {
            tracing::info!(service = %self.plan.name, "starting the service again, as {name} is healthy now");
            self.apply(Event::Start, context);
        }
    }

    /// Compares what the running service uses with its limits.
    pub(super) fn check_limits(&mut self) {
        let Some(run) = self.run.as_ref().filter(|_| self.state.phase == Phase::Running) else { return };
        let usage = run.child.usage();
        self.report_quota(&usage);
        // The alarm about a job is updated at the end of each run.
        if self.plan.job.is_none() {
            self.report_killed_worker();
        }
        let mut limits_hit = reasons::walls(&self.plan.limits, &run.before, &usage, run.output.is_closed());
        limits_hit.extend(is_stopped(run.child.pid()).then_some(Wall::Paused));
        limits_hit.extend(run.child.broken_promise().map(|lacks| Wall::Kernel(lacks.to_owned())));
        if limits_hit == self.limits_hit {
            return;
        }
        for limit in limits_hit.iter().filter(|limit| !self.limits_hit.iter().any(|old| old.is_like(limit))) {
            tracing::warn!(service = %self.plan.name, "{limit}");
            if let Wall::Kernel(lacks) = limit {
                // Every service lacks the same features, so the text names no service and yields a single
                // alarm.
                let text =
                    format!("services are less confined than their profiles say: the kernel lacks {lacks}");
                self.inputs.alarms.raise_until_reboot(&text);
            }
        }
        self.limits_hit = limits_hit;
        self.publish();
    }
}

/// Returns whether a signal has stopped the process. The kernel still accepts connections for such a process,
/// so a TCP probe does not notice.
pub(super) fn is_stopped(pid: u32) -> bool {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state field follows the process name, which may itself contain parentheses.
    stat.rsplit(|byte| *byte == b')').next().is_some_and(|rest| rest.starts_with(b" T"))
}
