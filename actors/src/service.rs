//! ServiceActor: supervises one service by carrying out what `service/machine.rs` decides. It spawns the
//! process through the launch thread, awaits its pidfd, probes it, reads its notify socket, and signals or
//! kills it. The process is recorded outside the actor, as a [`Run`], so a restarted actor adopts it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::{
    Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, SpawnHandle,
    WrapFuture,
};
use orama_policy::Policy;
use orama_protocol::agent::{LastRestart, ServiceState};
use orama_protocol::alarms::AlarmPrefix;
use tokio::sync::{Notify, oneshot};

use crate::shared::facts::{
    Active, AlarmBook, Facts, LocalNode, OwnerDecisions, ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::ports::{Child, Console};
use crate::shared::refusals::RefusalBook;
use crate::shared::run::Run;
use crate::shared::run::{COLLECT_TIMEOUT, collect_leftover};
use crate::shared::supervise::Outlet;

mod command_probe;
mod first_start;
pub(crate) mod group;
mod handover;
mod job;
pub mod launch;
pub mod machine;
pub(crate) mod notify;
mod plan;
pub mod probe;
pub mod programs;
mod quota;
mod readiness;
pub mod reasons;
pub mod replicas;
mod reporting;
mod runner;
mod sandboxed;
pub mod seat;
mod site;
pub mod tasks;
mod unsupervised;
mod verdict;
mod watching;

pub(crate) use plan::time_to_stop;
pub use plan::{Address, LivenessPlan, ProbePlan, ReadinessPlan, ServicePlan};
pub(crate) use reporting::is_given_up;
pub use sandboxed::SandboxLauncher;
pub(crate) use unsupervised::stop_unsupervised;

use job::JobState;
use launch::LaunchThread;
use machine::{Action, Event, Phase, State};
use reasons::Wall;
use site::SiteState;

crate::shared::facts::claim_publisher!(Service);

/// The interval at which a running service's resource use is sampled for status. The kernel enforces the
/// limits.
const CHECK_LIMITS_EVERY: Duration = Duration::from_secs(3);

/// The handles through which this actor notifies the services actor and publishes its status.
#[derive(Clone)]
pub struct Links {
    pub services: Outlet<ServiceChanged>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes its service's state, processes and instances, and raises alarms.
#[derive(Clone)]
struct Inputs {
    services: Outlet<ServiceChanged>,
    node: LocalNode,
    alarms: AlarmBook,
    /// It is used only for the path of the open volume, and for the time of a first version.
    statements: Statements,
    decisions: OwnerDecisions,
    profiles: ServiceProfiles,
    states: ServiceStates,
    refusals: RefusalBook,
    task_inputs: tasks::Inputs,
}

impl From<Links> for Inputs {
    fn from(Links { services, facts }: Links) -> Self {
        let task_inputs = tasks::Inputs::from(&facts);
        let Facts { node, alarms, statements, decisions, profiles, states, refusals, .. } = facts;
        Self { services, node, alarms, statements, decisions, profiles, states, refusals, task_inputs }
    }
}

/// Sent after the service has published a new state.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct ServiceChanged;

pub struct ServiceActor {
    plan: Arc<ServicePlan>,
    inputs: Inputs,
    launch: LaunchThread,
    console: Arc<dyn Console>,
    started: Instant,
    state: State,
    run: Option<Run>,
    job: JobState,
    /// The running readiness probe. It and the liveness probe are cancelled when the phase changes.
    readiness_probe: Option<SpawnHandle>,
    liveness_probe: Option<SpawnHandle>,
    /// The next look at the progress of a first start, which is cancelled likewise.
    progress_sample: Option<SpawnHandle>,
    /// The HTTP status with which the last probe of this start has failed.
    start_status: Option<u16>,
    site: SiteState,
    /// The profile and the version of the current process, if it has a probe task.
    probed: Option<Active>,
    last_restart: Option<LastRestart>,
    /// The times of recent crashes, measured from the start of this actor.
    crashes: Vec<Duration>,
    /// The future that reads the child's notify socket, if its profile has one.
    notify_listener: Option<SpawnHandle>,
    /// The last `STATUS=` of this run, or the result of a job's last run.
    message: String,
    /// The limits that the running service has hit.
    limits_hit: Vec<Wall>,
    /// The services in `after` that have been seen unhealthy since this one was last launched.
    failed_dependencies: BTreeSet<String>,
    /// The callers of `Stop` that are waiting for the service to stop.
    waiters: Vec<oneshot::Sender<()>>,
    /// The profile of the current process, if it has a public name.
    public: Option<Arc<Policy>>,
    /// The stop of that process, which is cancelled when the phase changes, and the stop of its predecessor.
    draining: Option<SpawnHandle>,
    retirement: Option<SpawnHandle>,
    predecessor_ended: Arc<Notify>,
    /// The reason for a restart that waits for the predecessor's end.
    next_restart: Option<String>,
}

/// Starts the service, unless it is already running.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Start;

/// Stops the service and its tasks. The reply comes once their main processes have exited and their cgroups have been killed.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub struct Stop {
    pub why: String,
}

/// Like [`Stop`], but also replies after a timeout if the process survives SIGKILL, so that it cannot keep
/// other services from being stopped.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct StopInTime {
    pub why: String,
}

/// Stops the service and starts it again, or the other way round if its profile allows that. The reply does not wait for the restart.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub struct Restart {
    pub why: String,
}

/// Sends the profile's reload signal.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "Result<(), CannotReload>")]
pub struct Reload;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CannotReload {
    #[error("its profile has no [reload] section; restart it instead")]
    NoSignal,
    #[error("it is {0}, and only a running service can be reloaded")]
    NotRunning(ServiceState),
}

#[derive(Message)]
#[rtype(result = "()")]
struct MachineEvent(Event);

impl ServiceActor {
    pub fn new(
        plan: Arc<ServicePlan>,
        links: impl Into<Links>,
        launch: LaunchThread,
        console: Arc<dyn Console>,
    ) -> Self {
        Self {
            plan,
            inputs: Inputs::from(links.into()),
            launch,
            console,
            started: orama_runtime::now(),
            state: State::default(),
            run: None,
            job: JobState::default(),
            readiness_probe: None,
            liveness_probe: None,
            progress_sample: None,
            start_status: None,
            site: SiteState::default(),
            probed: None,
            last_restart: None,
            crashes: Vec::new(),
            notify_listener: None,
            message: String::new(),
            limits_hit: Vec::new(),
            failed_dependencies: BTreeSet::new(),
            waiters: Vec::new(),
            public: None,
            draining: None,
            retirement: None,
            predecessor_ended: Arc::default(),
            next_restart: None,
        }
    }

    /// Returns the time since the start of this actor.
    fn uptime(&self) -> Duration {
        orama_runtime::elapsed(self.started)
    }

    fn apply(&mut self, event: Event, context: &mut Context<Self>) {
        let before = self.state.phase;
        // The settings may have moved the service off this node, or held it, while the request was queued.
        if matches!(event, Event::Start | Event::Restart(_)) && !self.inputs.states.may_start(&self.plan.name)
        {
            return;
        }
        self.follow_profile(&event);
        let is_stop = matches!(event, Event::Stop(_));
        let jitter = orama_runtime::jitter();
        let (state, actions) = machine::step(&self.plan.rules, &self.state, event, self.uptime(), jitter);
        let previous = std::mem::replace(&mut self.state, state);
        if self.state.phase != before {
            let futures = [
                self.readiness_probe.take(),
                self.liveness_probe.take(),
                self.progress_sample.take(),
                self.draining.take(),
            ];
            for future in futures.into_iter().flatten() {
                context.cancel_future(future);
            }
            self.stop_watching_site(context);
            self.limits_hit.clear();
            self.next_restart = None;
        }
        // Leaving `Stopping` completes a stop, even if the service was started again at once.
        let was_stopping = before == Phase::Stopping && self.state.phase != before;
        if was_stopping || matches!(self.state.phase, Phase::Stopped | Phase::Failed) {
            for waiter in self.waiters.drain(..) {
                let _ = waiter.send(());
            }
        }
        let is_announced = actions.contains(&Action::Announce);
        for action in actions {
            self.execute(action, context);
        }
        self.relieve_predecessor(is_stop, context);
        self.report_changes(&previous);
        self.publish();
        if self.state.phase != before {
            let change = format!("service {}: {}", self.state.phase.state(), self.state.reason);
            if is_announced {
                // The console line is in the log too, and says the same. Only the simulation needs this one.
                tracing::debug!(service = %self.plan.name, "{change}");
            } else {
                tracing::info!(service = %self.plan.name, "{change}");
            }
            let _ = self.inputs.services.tell(ServiceChanged);
        }
    }

    /// Switches to the current profile, but only between two runs: a process is probed and stopped according
    /// to the profile that it was started with.
    fn follow_profile(&mut self, event: &Event) {
        let is_between = match self.state.phase {
            Phase::Waiting | Phase::Backoff | Phase::Stopped | Phase::Failed => true,
            Phase::Stopping => matches!(event, Event::Exited(_) | Event::StepDone | Event::SpawnFailed(_)),
            Phase::Preparing | Phase::Starting | Phase::Running => false,
        };
        if is_between && let Some(active) = self.inputs.profiles.active(&self.plan.name) {
            let policy = Arc::clone(&active.policy);
            self.probed = policy.probe_task().map(|_| active);
            self.plan =
                Arc::new(ServicePlan::on_side(&policy, self.inputs.states.instances(&policy.name).newest));
            self.public = policy.public_port().map(|_| Arc::clone(&policy));
            self.inputs.refusals.explain_by(policy);
        }
    }

    fn execute(&mut self, action: Action, context: &mut Context<Self>) {
        match action {
            Action::Prepare(step) => self.spawn(Some(step), context),
            Action::Spawn if self.plan.job.is_some() => self.start_job(context),
            Action::Spawn => {
                self.decide_whether_site_must_answer();
                self.spawn(None, context);
            }
            Action::AwaitReady => self.await_ready(context),
            Action::Watch => {
                self.watch_readiness(verdict::Readiness::default(), context);
                self.watch_site(context);
                self.watch_liveness(context);
            }
            Action::SetTimer { number, after } => {
                let is_retry = matches!(self.state.phase, Phase::Backoff | Phase::Failed);
                let after = if is_retry { self.limit_to_interval(after) } else { after };
                context.notify_later(MachineEvent(Event::Timer(number)), after);
            }
            Action::Signal => {
                if !self.job.request_stop() && !self.drain(context) {
                    self.on_child("signal", |plan, child| send_stop_signal(child, plan.stop_signal));
                }
            }
            Action::Reload => self.on_child("reload", |plan, child| {
                plan.reload_signal.map_or(Ok(()), |signal| child.signal(signal))
            }),
            Action::KillAll => self.on_child("kill", |_, child| child.kill_all()),
            Action::Announce => {
                self.console.line(&format!("service {} running", self.plan.name));
                if !self.state.is_retrying {
                    self.inputs.alarms.clear(AlarmPrefix::FAILED.of(&self.plan.name));
                }
                if let Some(run) = &self.run {
                    run.ready.store(true, Ordering::Release);
                    let child = Arc::clone(&run.child);
                    orama_runtime::blocking(move || child.became_ready());
                }
            }
            Action::Report(why) => self.report_failure(&why),
        }
    }

    fn on_child(&self, what: &str, call: impl Fn(&ServicePlan, &dyn Child) -> std::io::Result<()>) {
        let Some(run) = &self.run else { return };
        if let Err(error) = call(&self.plan, &*run.child) {
            tracing::warn!(service = %self.plan.name, "cannot {what} the service: {error}");
        }
    }

    /// Starts the service's program or one of its prepare steps, once the previous process is gone.
    fn launch_process(
        &mut self,
        step: Option<usize>,
    ) -> impl Future<Output = Result<Option<Run>, String>> + use<> {
        let previous = self.run.take();
        self.failed_dependencies = self.unhealthy_dependencies();
        let (launch, plan) = (self.launch.clone(), Arc::clone(&self.plan));
        let inputs = self.inputs.clone();
        async move {
            if let Some(run) = previous {
                collect_leftover(&run).await;
                inputs.states.publish_run(PUBLISHER, &plan.name, None);
            }
            inputs.refusals.forget_kill(&plan.name);
            if step.is_none() {
                // Mark the start, or the log of a silent service would end with the previous run's output.
                launch.logs().note_soon(&plan.name, "started").await;
            }
            let launched = launch.spawn(&plan.name, step).await?;
            let run = launched.map(|(child, output)| Run::new(child, step, output));
            if let Some(run) = &run {
                // Publish the child before anything else can fail, so that a restarted actor adopts it.
                inputs.states.publish_run(PUBLISHER, &plan.name, Some(run.clone()));
            }
            Ok(run)
        }
    }

    fn spawn(&mut self, step: Option<usize>, context: &mut Context<Self>) {
        if let Some(notify_listener) = self.notify_listener.take() {
            context.cancel_future(notify_listener);
        }
        if self.plan.job.is_none() {
            self.message.clear();
        }
        let spawned = self.launch_process(step);
        let launched =
            |launched: Result<_, String>, actor: &mut Self, context: &mut Context<Self>| match launched {
                Ok(Some(run)) => {
                    actor.watch(run, context);
                    actor.apply(Event::Spawned, context);
                    // The phase has not changed, so `apply` sent no notification, but the status now has a
                    // pid.
                    let _ = actor.inputs.services.tell(ServiceChanged);
                }
                // The prepare step has nothing to do.
                Ok(None) => actor.apply(Event::StepDone, context),
                Err(why) => actor.apply(Event::SpawnFailed(why), context),
            };
        context.spawn(spawned.into_actor(self).map(launched));
    }

    fn watch(&mut self, run: Run, context: &mut Context<Self>) {
        self.watch_exit(&run, context);
        self.watch_notify_socket(&run, context);
        self.run = Some(run);
    }
}

fn send_stop_signal(child: &dyn Child, signal: i32) -> std::io::Result<()> {
    child.signal(signal)?;
    // A paused process cannot handle the stop signal, so continue it before its grace runs out.
    if watching::is_stopped(child.pid()) { child.signal(nix::libc::SIGCONT) } else { Ok(()) }
}

impl Actor for ServiceActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let previous = self.inputs.states.services().remove(&self.plan.name);
        if let Some(previous) = &previous {
            self.last_restart.clone_from(&previous.last_restart);
            self.state.restarts = previous.restarts;
            self.message.clone_from(&previous.message);
        }
        context.run_interval(CHECK_LIMITS_EVERY, |actor, context| {
            actor.check_limits();
            actor.start_if_dependency_recovered(context);
        });
        self.watch_predecessor(context);
        match self.inputs.states.run(&self.plan.name) {
            Some(run) if self.plan.job.is_some() && run.step.is_none() => {
                self.apply(Event::Adopted { ready: true, step: None }, context);
                self.adopt_job(run, context);
            }
            Some(run) => {
                tracing::info!(service = %self.plan.name, pid = run.child.pid(), "adopted the running service");
                self.watch(run.clone(), context);
                let ready = run.ready.load(Ordering::Acquire);
                let unready = self.inputs.states.unready(&self.plan.name);
                self.apply(Event::Adopted { ready, step: run.step }, context);
                if let Some(why) = unready {
                    self.apply(Event::Unready(why), context);
                }
            }
            // A job that was idle between two runs lost its timer with the previous actor, so start it again.
            None if previous.is_some_and(|it| it.healthy && it.pid.is_none()) => {
                self.apply(Event::Start, context)
            }
            None => self.publish(),
        }
        let _ = self.inputs.services.tell(ServiceChanged);
    }
}

impl Handler<Start> for ServiceActor {
    type Result = ();

    fn handle(&mut self, _: Start, context: &mut Self::Context) {
        self.apply(Event::Start, context);
    }
}

impl Handler<Restart> for ServiceActor {
    type Result = ();

    fn handle(&mut self, message: Restart, context: &mut Self::Context) {
        self.job.is_run_requested = true;
        self.restart(message.why, context);
    }
}

impl Handler<Stop> for ServiceActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, message: Stop, context: &mut Self::Context) -> Self::Result {
        let (done, stopped) = oneshot::channel();
        self.waiters.push(done);
        let tasks_ended = tasks::stop(&self.inputs.states, &self.plan.name, &message.why);
        self.apply(Event::Stop(message.why), context);
        let predecessor = self.inputs.states.predecessor(&self.plan.name);
        let predecessor_ended = predecessor.map(|_| Arc::clone(&self.predecessor_ended).notified_owned());
        let all = async move {
            drop(stopped.await);
            tasks_ended.await;
            if let Some(ended) = predecessor_ended {
                ended.await;
            }
        };
        Box::pin(all.into_actor(self))
    }
}

impl Handler<StopInTime> for ServiceActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, StopInTime { why }: StopInTime, context: &mut Self::Context) -> Self::Result {
        let stopped = Handler::handle(self, Stop { why }, context);
        // A predecessor may have the longer grace of an earlier profile.
        let (inputs, name) = (&self.inputs, &self.plan.name);
        let earlier = inputs.states.predecessor(name).map(|it| time_to_stop(&it.policy));
        let grace = self.plan.rules.stop_grace.max(earlier.unwrap_or_default());
        Box::pin(stopped.timeout(grace + COLLECT_TIMEOUT).map(|stopped, actor, _| {
            if stopped.is_err() {
                tracing::error!(service = %actor.plan.name, "the service has not ended although it was killed");
            }
        }))
    }
}

impl Handler<Reload> for ServiceActor {
    type Result = Result<(), CannotReload>;

    fn handle(&mut self, _: Reload, context: &mut Self::Context) -> Self::Result {
        if self.plan.reload_signal.is_none() {
            return Err(CannotReload::NoSignal);
        }
        if self.state.phase != Phase::Running {
            return Err(CannotReload::NotRunning(self.state.phase.state()));
        }
        self.apply(Event::Reload, context);
        Ok(())
    }
}

impl Handler<MachineEvent> for ServiceActor {
    type Result = ();

    fn handle(&mut self, MachineEvent(event): MachineEvent, context: &mut Self::Context) {
        self.apply(event, context);
    }
}

#[cfg(test)]
#[path = "service/actor_tests.rs"]
mod tests;
