//! Runs a `[job]` on this node: the runner of tasks supervises each run, and `schedule` says when one is due.
//!
//! The service's state machine sees the whole series of runs as one daemon. That daemon is ready unless the last run has
//! failed, and exits when a run fails, so `[[prepare]]` and `[restart]` apply as to any service. From
//! [`ServiceActor::start_job`] until that exit, exactly one future of this file is pending.

mod schedule;

use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use orama_protocol::alarms::{AlarmPrefix, one_line};
use orama_release::Hash;
use orama_volume::vault::VaultError;
use tokio::sync::watch;

use self::schedule::{Record, Schedule};
use super::machine::{Event, Phase};
use super::runner::{Cause, Runner};
use super::{PUBLISHER, ServiceActor, ServiceChanged};
use crate::describe;
use crate::shared::facts::origin::Root;
use crate::shared::ports::Exit;
use crate::shared::run::Run;
use crate::shared::state_file::{StateFile, job_file};

#[derive(Default)]
pub(super) struct JobState {
    /// It is `None` until the first start.
    schedule: Option<Schedule>,
    /// The request to end the series of runs. It is `None` while there is no series.
    stop: Option<watch::Sender<bool>>,
    /// Whether the next start runs the job at once, and begins a new interval.
    pub is_run_requested: bool,
    has_failed: bool,
}

impl JobState {
    /// Asks the series of runs to end. Returns false if there is none.
    pub fn request_stop(&self) -> bool {
        self.stop.as_ref().map(|stop| stop.send_replace(true)).is_some()
    }

    fn stop_requested(&self) -> impl Future<Output = ()> + use<> {
        let stop = self.stop.as_ref().map(watch::Sender::subscribe);
        async move {
            if let Some(mut stop) = stop {
                let _or_ended = stop.wait_for(|is_requested| *is_requested).await;
            }
        }
    }
}

enum Outcome {
    Succeeded,
    Failed(String),
    Stopped,
}

/// A job whose record is damaged runs at once, as one without a record does.
fn record_file(service: &str) -> StateFile<Record, String> {
    StateFile { name: job_file(service), limit_bytes: 1024, if_damaged: Some(Record::default) }
}

fn format_time(unix_seconds: u64) -> String {
    let time = jiff::Timestamp::from_second(unix_seconds.cast_signed()).unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

impl ServiceActor {
    pub(super) fn start_job(&mut self, context: &mut Context<Self>) {
        if let Some(step) = self.run.take() {
            self.kill_leftovers(&step);
        }
        self.job.stop = Some(watch::Sender::new(false));
        let fresh = self.new_schedule();
        let is_requested = std::mem::take(&mut self.job.is_run_requested);
        if is_requested || !fresh.has_interval() {
            self.job.schedule = Some(fresh.clone());
        }
        let read = self.on_record("read", move |file, root| match file.read(root)? {
            // After a power cut, the earlier success must not stand for the requested run.
            Some(_) if is_requested => file.write(root, &Record::default()).map(|()| None),
            record => Ok(record),
        });
        context.spawn(read.into_actor(self).map(move |record, actor, context| {
            if actor.job.schedule.as_ref().is_none_or(|schedule| schedule.profile != fresh.profile) {
                actor.resume_schedule(fresh, record.flatten());
            }
            actor.await_run(context);
        }));
    }

    fn resume_schedule(&mut self, mut schedule: Schedule, record: Option<Record>) {
        if let Some(record) = record {
            schedule.resume(&record, self.uptime(), orama_runtime::unix_seconds());
        }
        if let Some(at) = schedule.succeeded_at {
            self.message = format!("last run succeeded at {}", format_time(at));
        }
        self.job.schedule = Some(schedule);
    }

    /// Takes over a run from before this actor's restart.
    pub(super) fn adopt_job(&mut self, run: Run, context: &mut Context<Self>) {
        let mut schedule = self.new_schedule();
        schedule.begin_run(self.uptime());
        self.job.schedule = Some(schedule);
        self.job.stop = Some(watch::Sender::new(false));
        self.supervise_run(run, context);
    }

    /// Shortens the pause after a failure, so that it ends when the job's next run is due.
    pub(super) fn limit_to_interval(&self, pause: Duration) -> Duration {
        let schedule = self.job.schedule.as_ref();
        schedule
            .and_then(|schedule| schedule.time_to_next_interval(self.uptime()))
            .map_or(pause, |rest| pause.min(rest))
    }

    fn new_schedule(&self) -> Schedule {
        let profiles = &self.inputs.profiles;
        let name = &self.plan.name;
        let text = profiles.release_profile(name).map(|release| release.text.clone());
        let revision = profiles.active(name).and_then(|active| active.revision);
        // A new release has new programs for the jobs that it ships, and its trial must run them.
        let image = match profiles.root(name) {
            Some(Root::Deployed(image)) => image.map(|image| image.to_string()),
            Some(Root::Node | Root::Own) | None => self.inputs.node.root_hash().map(str::to_owned),
        };
        let profile = Hash::of(serde_json::json!([text, revision, image]).to_string().as_bytes());
        Schedule::new(profile.to_string(), self.plan.job.and_then(|job| job.every))
    }

    fn await_run(&mut self, context: &mut Context<Self>) {
        let pause = self.job.schedule.as_ref().and_then(|schedule| schedule.pause(self.uptime()));
        // A trial takes a healthy job without a process for one that has succeeded, so a run that is due comes first.
        if pause != Some(Duration::ZERO) {
            self.apply(Event::Ready, context);
        }
        let stop = self.job.stop_requested();
        let is_due = async move {
            tokio::select! {
                biased;
                () = stop => false,
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => true,
            }
        };
        context.spawn(is_due.into_actor(self).map(|is_due, actor, context| {
            if is_due {
                actor.begin_run(context);
            } else {
                actor.end_job(String::new(), context);
            }
        }));
    }

    fn begin_run(&mut self, context: &mut Context<Self>) {
        let now = self.uptime();
        if let Some(schedule) = &mut self.job.schedule {
            schedule.begin_run(now);
        }
        let launched = self.launch_process(None).into_actor(self);
        context.spawn(launched.map(|launched, actor, context| {
            match launched.and_then(|run| run.ok_or_else(|| "the launcher has started nothing".into())) {
                Ok(run) => actor.supervise_run(run, context),
                Err(why) => actor.end_run(Outcome::Failed(format!("not started: {why}")), context),
            }
        }));
    }

    fn supervise_run(&mut self, run: Run, context: &mut Context<Self>) {
        self.run = Some(run.clone());
        if !self.job.has_failed {
            self.apply(Event::Ready, context);
        }
        self.publish();
        let _ = self.inputs.services.tell(ServiceChanged);

        let timeout = self.plan.job.map_or(Duration::ZERO, |job| job.timeout);
        let runner =
            Runner { timeout, stop_signal: self.plan.stop_signal, stop_grace: self.plan.rules.stop_grace };
        let stop = self.job.stop_requested();
        let ended = async move {
            let (exit, cause) = runner.supervise(&run, stop).await;
            let last_words = run.output.last_words().await;
            (run, exit, cause, last_words)
        };
        context.spawn(ended.into_actor(self).map(move |(run, exit, cause, last_words), actor, context| {
            let outcome = match cause {
                Cause::Exited if exit == Exit::Code(0) => Outcome::Succeeded,
                Cause::Exited => Outcome::Failed(actor.ending(&run, exit, &last_words)),
                Cause::TimedOut => {
                    Outcome::Failed(format!("the job was not done within {} s", timeout.as_secs()))
                }
                Cause::Stopped(()) => Outcome::Stopped,
            };
            actor.report_quota(&run.child.usage());
            actor.kill_leftovers(&run);
            actor.end_run(outcome, context);
        }));
    }

    /// Records the outcome before it shows in the status, and before a stop is complete and the volume may close.
    fn end_run(&mut self, outcome: Outcome, context: &mut Context<Self>) {
        let now = self.uptime();
        let unix_now = orama_runtime::unix_seconds();
        let record = self.job.schedule.as_mut().and_then(|schedule| {
            schedule.succeeded_at = matches!(outcome, Outcome::Succeeded).then_some(unix_now);
            schedule.record(now, unix_now)
        });
        let write = record.map(|record| self.on_record("write", move |file, root| file.write(root, &record)));
        let written = futures_util::future::OptionFuture::from(write).into_actor(self);
        context.spawn(written.map(move |_, actor, context| {
            actor.run = None;
            actor.inputs.states.publish_run(PUBLISHER, &actor.plan.name, None);
            actor.limits_hit.clear();
            actor.report_run(outcome, &format_time(unix_now), context);
        }));
    }

    fn report_run(&mut self, outcome: Outcome, at: &str, context: &mut Context<Self>) {
        let alarm = AlarmPrefix::JOB.of(&self.plan.name);
        match outcome {
            Outcome::Succeeded => {
                self.job.has_failed = false;
                self.message = format!("last run succeeded at {at}");
                self.inputs.alarms.clear(alarm);
                self.apply(Event::RunSucceeded, context);
                self.report_killed_worker();
                self.await_run(context);
            }
            Outcome::Failed(why) if self.state.phase != Phase::Stopping => {
                self.job.has_failed = true;
                self.message = one_line(&format!("last run failed at {at}: {why}"));
                self.inputs.alarms.raise(alarm, &format!("job {} has failed: {why}", self.plan.name));
                self.end_job(why, context);
            }
            Outcome::Failed(_) | Outcome::Stopped => self.end_job(String::new(), context),
        }
    }

    fn end_job(&mut self, why: String, context: &mut Context<Self>) {
        self.job.stop = None;
        self.apply(Event::Exited(why), context);
    }

    fn kill_leftovers(&self, run: &Run) {
        if let Err(error) = run.child.kill_all() {
            tracing::warn!(service = %self.plan.name, "cannot kill what is left of the job: {error}");
        }
    }

    /// Reads or writes the record on a blocking thread. A failure is only logged: it costs one extra run after a reboot.
    fn on_record<T, Work>(
        &self,
        verb: &'static str,
        work: Work,
    ) -> impl Future<Output = Option<T>> + use<T, Work>
    where
        T: Send + 'static,
        Work: FnOnce(&StateFile<Record, String>, &std::path::Path) -> Result<T, VaultError> + Send + 'static,
    {
        let statements = self.inputs.statements.clone();
        let name = self.plan.name.clone();
        let done = orama_runtime::blocking(move || {
            let warn = |error: &VaultError| {
                tracing::warn!(service = %name, "cannot {verb} the time of the job's last run: {}", describe(error));
            };
            work(&record_file(&name), statements.open_volume()?).inspect_err(warn).ok()
        });
        async move { done.await.ok().flatten() }
    }
}
