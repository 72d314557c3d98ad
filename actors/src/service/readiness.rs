//! Probes whether a service is ready: at its start, and for as long as it runs. One check has up to three parts, which must
//! all pass: the profile's `[readiness]`, its probe task, and for a version on trial the request for its site.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use tokio::time::sleep;

use super::command_probe::CommandProbe;
use super::machine::Event;
use super::probe::{self, ProbeError, Target};
use super::site::{SITE_TIMEOUT, Standing};
use super::verdict::{READY_TIMEOUT, Readiness};
use super::{MachineEvent, ReadinessPlan, ServiceActor, ServicePlan};

/// The shortest pause between two probes during a start. A service takes about a second to start.
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// A command costs a process, so its pauses are this much longer. That gives Docker's defaults: it runs every 30 s, and
/// the third failure in a row counts.
const COMMAND_PAUSE_FACTOR: u32 = 6;

/// Returns the pause after a failed start-up probe that took this long. Slow probes get longer pauses, so
/// that on a slow machine they do not take much CPU from the starting service.
fn pause_after(probe: Duration) -> Duration {
    (20 * probe).clamp(PROBE_EVERY, 10 * PROBE_EVERY)
}

struct Check {
    own: Option<Target>,
    command: Option<CommandProbe>,
    site: Option<Target>,
}

impl Check {
    fn is_empty(&self) -> bool {
        self.own.is_none() && self.command.is_none() && self.site.is_none()
    }

    async fn run(self) -> Result<(), ProbeError> {
        if let Some(target) = &self.own {
            probe::check(target, READY_TIMEOUT).await?;
        }
        if let Some(command) = self.command {
            command.check().await?;
        }
        if let Some(target) = &self.site {
            probe::check(target, SITE_TIMEOUT).await?;
        }
        Ok(())
    }
}

impl ServiceActor {
    pub(super) fn readiness_target_of(&self, plan: &ServicePlan) -> Option<Target> {
        match &plan.readiness {
            ReadinessPlan::None | ReadinessPlan::Notify => None,
            ReadinessPlan::Probe(plan) | ReadinessPlan::Wait(plan, _) => {
                self.inputs.node.variables().map(|variables| plan.resolve(&variables))
            }
        }
    }

    /// Returns whether the current process has been ready at least once.
    pub(super) fn has_been_ready(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.ready.load(Ordering::Acquire))
    }

    fn next_check(&self) -> Check {
        let command = self.command_probe();
        // A command says more than a connection, and some servers log each connection that sends nothing.
        let is_replaced =
            |target: &Target| matches!(target, Target::Tcp(_)) && self.has_been_ready() && command.is_some();
        let own = self.readiness_target_of(&self.plan).filter(|target| !is_replaced(target));
        Check { own, command, site: self.site_target().filter(|_| self.site_decides_readiness()) }
    }

    pub(super) fn await_ready(&mut self, context: &mut Context<Self>) {
        self.watch_first_start(context);
        // Otherwise the service reports readiness on its notify socket, which `read_notifications` reads.
        if !matches!(self.plan.readiness, ReadinessPlan::Notify) {
            self.probe_start(orama_runtime::now(), Duration::ZERO, context);
        }
    }

    /// Runs one probe of a start that `began` then, and schedules the next unless that ends the start.
    fn probe_start(&mut self, began: Instant, pause: Duration, context: &mut Context<Self>) {
        let check = self.next_check();
        if check.is_empty() {
            context.notify(MachineEvent(Event::Ready));
            return;
        }
        let asks_site = check.site.is_some();
        let probed = async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let asked = orama_runtime::now();
            (check.run().await, orama_runtime::elapsed(asked))
        };
        let applied = probed.into_actor(self).map(move |(result, took), actor, context| {
            actor.readiness_probe = None;
            let Err(error) = result else {
                if asks_site {
                    actor.site.standing = Standing::HasAnswered;
                }
                return actor.apply(Event::Ready, context);
            };
            actor.start_status = error.status();
            let why = actor.masked(&error.to_string());
            if let ReadinessPlan::Wait(_, overdue) = &actor.plan.readiness
                && orama_runtime::elapsed(began) >= *overdue
            {
                return actor.apply(Event::Overdue(why), context);
            }
            if actor.state.last_answer.as_ref() != Some(&why) {
                actor.apply(Event::NotReadyYet(why), context);
            }
            actor.probe_start(began, pause_after(took), context);
        });
        self.readiness_probe = Some(context.spawn(applied));
    }

    /// Runs one readiness probe and schedules the next, for as long as the service runs.
    pub(super) fn watch_readiness(&mut self, mut readiness: Readiness, context: &mut Context<Self>) {
        let check = self.next_check();
        let is_unready = self.state.unready.is_some();
        if check.is_empty() && !(is_unready && self.plan.site.is_some()) {
            return;
        }
        let factor = if check.command.is_some() { COMMAND_PAUSE_FACTOR } else { 1 };
        let pause = readiness.pause(is_unready) * factor;
        let probed = async move {
            sleep(pause).await;
            check.run().await
        };
        let applied = probed.into_actor(self).map(move |result, actor, context| {
            let is_lost = readiness.is_lost(result.is_ok(), orama_runtime::elapsed(actor.started));
            match result {
                Ok(()) if actor.state.unready.is_some() => actor.apply(Event::Ready, context),
                Err(error) if is_lost => {
                    actor.apply(Event::Unready(actor.masked(&error.to_string())), context)
                }
                Ok(()) | Err(_) => {}
            }
            actor.watch_readiness(readiness, context);
        });
        self.readiness_probe = Some(context.spawn(applied));
    }
}
