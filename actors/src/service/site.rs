//! Requests `/` from a service with `[https]`, as a visitor would. A 5xx or no answer is a failure.
//!
//! | The process is | A failure |
//! |---|---|
//! | on trial, or of a first version | keeps it from being ready |
//! | any other, and the service has answered since the boot | raises an alarm; it keeps its visitors, since its other pages may work |
//! | any other | is only logged: release 0.6 accepted services whose `/` never works |

use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, SpawnHandle, WrapFuture};
use orama_protocol::alarms::AlarmPrefix;

use super::ServiceActor;
use super::machine::Phase;
use super::probe::{self, ProbeError, Target};

/// A front page can take much longer than a path that is made for probes, above all at its first request.
pub(super) const SITE_TIMEOUT: Duration = Duration::from_secs(20);
const SITE_EVERY: Duration = Duration::from_secs(30);
/// After a failure the pauses double from this. For a service that has never answered they end at the next constant, so
/// that its error log does not fill up.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_RETRY_PAUSE: Duration = Duration::from_secs(600);
/// With those pauses, this many failures in a row span 15 s, which is longer than the restart of a database.
const ALARM_FAILURES: u32 = 5;

/// What the requests have shown since the boot or the last stop, over all processes of the service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Unknown,
    /// The service was ready by its profile, and yet every request has failed.
    NeverAnswered,
    HasAnswered,
}

#[derive(Default)]
pub(super) struct SiteState {
    pub standing: Standing,
    /// Whether the current process must answer before it is ready, even if its trial ends meanwhile.
    must_answer: bool,
    next_request: Option<SpawnHandle>,
}

impl ServiceActor {
    pub(super) fn site_target(&self) -> Option<Target> {
        Some(self.plan.site.as_ref()?.resolve(&self.inputs.node.variables()?))
    }

    pub(super) fn site_decides_readiness(&self) -> bool {
        self.site.must_answer && !self.has_been_ready() || self.is_site_on_trial()
    }

    /// A trial asks no more of the new version than the old one gave.
    fn is_site_on_trial(&self) -> bool {
        self.site.standing != Standing::NeverAnswered && self.inputs.profiles.is_on_trial(&self.plan.name)
    }

    /// Called before each start of the service's program.
    pub(super) fn decide_whether_site_must_answer(&mut self) {
        let is_first =
            || self.site.standing == Standing::Unknown && self.has_new_first_version() == Some(true);
        self.site.must_answer = self.plan.site.is_some() && (self.is_site_on_trial() || is_first());
    }

    /// A first version has no trial. It is new if it was deployed while this agent ran; an older one may come from a
    /// release that never asked for `/`.
    fn has_new_first_version(&self) -> Option<bool> {
        let settings = self.inputs.statements.settings().ok()?;
        let versions = settings.parsed().deployed.as_ref()?.get(&self.plan.name)?;
        let (_, agent_started) = *self.inputs.node.boot_timeline().first()?;
        let uptime_seconds = orama_runtime::elapsed(agent_started).as_secs().cast_signed() + 1;
        let started_at = orama_runtime::timestamp().as_second() - uptime_seconds;
        Some(matches!(&versions[..], [only] if !only.returned && only.time >= started_at))
    }

    pub(super) fn watch_site(&mut self, context: &mut Context<Self>) {
        self.request_site(Duration::ZERO, 0, context);
    }

    /// Sends one request and schedules the next, for as long as the service runs. `failures` counts those in a row.
    fn request_site(&mut self, pause: Duration, failures: u32, context: &mut Context<Self>) {
        let Some(target) = self.site_target() else { return };
        let requested = async move {
            tokio::time::sleep(pause).await;
            probe::check(&target, SITE_TIMEOUT).await
        };
        let applied = requested.into_actor(self).map(move |result, actor, context| match result {
            Ok(()) => {
                actor.site.standing = Standing::HasAnswered;
                actor.inputs.alarms.clear(AlarmPrefix::HTTP.of(&actor.plan.name));
                actor.request_site(SITE_EVERY, 0, context);
            }
            Err(error) => {
                let has_answered = actor.site.standing == Standing::HasAnswered;
                let longest = if has_answered { SITE_EVERY } else { LONGEST_RETRY_PAUSE };
                let pause = orama_failure::pause(FIRST_RETRY_PAUSE, longest, failures);
                let failures = failures.saturating_add(1);
                actor.report_site_failure(&error, failures);
                actor.request_site(pause, failures, context);
            }
        });
        self.site.next_request = Some(context.spawn(applied));
    }

    fn report_site_failure(&mut self, error: &ProbeError, failures: u32) {
        let name = &self.plan.name;
        let why = self.masked(&error.to_string());
        match self.site.standing {
            Standing::HasAnswered if failures >= ALARM_FAILURES => {
                let text = format!("service {name} fails its visitors' requests: {why}");
                self.inputs.alarms.raise(AlarmPrefix::HTTP.of(name), &text);
            }
            Standing::Unknown if self.state.unready.is_none() && !self.site_decides_readiness() => {
                tracing::warn!(service = %name, "its front page fails, which counts only once it has worked: {why}");
                self.site.standing = Standing::NeverAnswered;
            }
            Standing::Unknown | Standing::NeverAnswered | Standing::HasAnswered => {}
        }
    }

    /// Called at each change of the phase.
    pub(super) fn stop_watching_site(&mut self, context: &mut Context<Self>) {
        if let Some(request) = self.site.next_request.take() {
            context.cancel_future(request);
            self.inputs.alarms.clear(AlarmPrefix::HTTP.of(&self.plan.name));
        }
        // After a removal, the next deployment may be another application.
        if self.state.phase == Phase::Stopped {
            self.site.standing = Standing::Unknown;
        }
    }
}
