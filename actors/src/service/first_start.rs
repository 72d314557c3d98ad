//! Renews the timeout of a first start on empty volumes while it makes progress. A database that is killed while it loads
//! its seed finds data at its next start, and serves that half. The launcher knows which start is a first one.

use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};

use super::ServiceActor;
use super::machine::Event;
use super::verdict::BUSY_PARTS;
use crate::shared::ports::Usage;

/// An endless loop looks like progress, so the timeout is not renewed after this time.
const LONGEST_RENEWAL: Duration = Duration::from_secs(3600);
const SAMPLES_PER_TIMEOUT: u32 = 4;
/// A service that answers probes uses CPU for that too, so it must use more than 1/`ANSWERING_BUSY_PARTS` of a core.
const ANSWERING_BUSY_PARTS: u32 = 5;

/// `status` is that of the last probe, if it got an HTTP answer.
fn has_progressed(before: &Usage, now: &Usage, during: Duration, status: Option<u16>) -> bool {
    let used =
        now.cpu_microseconds.zip(before.cpu_microseconds).map(|(now, before)| now.saturating_sub(before));
    let cpu = Duration::from_micros(used.unwrap_or(0));
    match status {
        None => cpu > during / BUSY_PARTS || now.disk_bytes != before.disk_bytes,
        // A web server answers so while the application behind it starts.
        Some(502..=504) => cpu > during / ANSWERING_BUSY_PARTS,
        // The application has started, and fails.
        Some(_) => false,
    }
}

impl ServiceActor {
    pub(super) fn watch_first_start(&mut self, context: &mut Context<Self>) {
        self.start_status = None;
        let first = self.run.as_ref().filter(|run| run.child.is_first_start());
        if let Some((run, timeout)) = first.zip(self.plan.rules.ready_within) {
            self.sample_progress(run.child.usage(), timeout / SAMPLES_PER_TIMEOUT, context);
        }
    }

    fn sample_progress(&mut self, before: Usage, pause: Duration, context: &mut Context<Self>) {
        let sampled = tokio::time::sleep(pause).into_actor(self).map(move |(), actor, context| {
            actor.progress_sample = None;
            let Some(run) =
                actor.run.as_ref().filter(|run| orama_runtime::elapsed(run.since) < LONGEST_RENEWAL)
            else {
                return;
            };
            let now = run.child.usage();
            if has_progressed(&before, &now, pause, actor.start_status) {
                actor.apply(Event::Progressed, context);
            }
            actor.sample_progress(now, pause, context);
        });
        self.progress_sample = Some(context.spawn(sampled));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_progress_unless_the_service_answers_with_an_error() {
        let usage = |cpu_millis: u64, disk_bytes| Usage {
            cpu_microseconds: Some(cpu_millis * 1000),
            disk_bytes: Some(disk_bytes),
            ..Usage::default()
        };
        for (cpu_millis, disk_bytes, status, expected) in [
            (10, 0, None, false),
            (100, 0, None, true),
            (0, 4096, None, true),
            (750, 4096, Some(503), false),
            (10_000, 0, Some(502), true),
            (10_000, 4096, Some(500), false),
        ] {
            let now = usage(cpu_millis, disk_bytes);
            let found = has_progressed(&usage(0, 0), &now, Duration::from_secs(15), status);
            assert_eq!(found, expected, "{now:?} {status:?}");
        }
    }
}
