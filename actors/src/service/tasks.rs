//! Runs a service's tasks as the gateway orders, and reports on them. A run outlasts a restart of the service and of its actor,
//! but ends before the service counts as stopped. When a task runs is the gateway's decision.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::{Context, Handler, Message};
use base64::Engine as _;
use orama_policy::{Policy, Task};
use orama_protocol::agent::ServiceState;
use orama_protocol::alarms::one_line;
use orama_protocol::tasks::{
    AwaitedVersion, NodeTask, NodeTasks, Order, OutputQuery, Placement, RunOutcome, RunOutput, RunState,
    TaskTerms, Verdict,
};
use tokio::time::{sleep, timeout};

use super::launch::LaunchThread;
use super::replicas::Record;
use super::runner::{Cause, Runner};
use super::{PUBLISHER, ServiceActor};
use crate::shared::facts::images::ImageState;
use crate::shared::facts::origin::Root;
use crate::shared::facts::{
    Active, Facts, Listed, LocalCopies, LocalImages, LocalNode, NodeIntentions, REGISTRY, ServicePlacement,
    ServiceProfiles, ServiceStates,
};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::logs::output::{Output, Tail};
use crate::shared::ports::{Exit, TaskLaunch};
use crate::shared::run::{COLLECT_TIMEOUT, Run};
use crate::shared::supervise::lock;

const RUNNING_MAX: usize = 16;
/// A reader has this long after the end of a run to fetch its output. After that only the last bytes are kept.
const READER_TIME: Duration = Duration::from_secs(30);
const KEPT_BYTES: usize = 4 << 10;
const PIECE_BYTES: usize = 256 << 10;

/// The subjects that decide whether a task may start. Its runs are published in `states`.
#[derive(Clone)]
pub(super) struct Inputs {
    node: LocalNode,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
    images: LocalImages,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, intentions, profiles, placement, copies, images, states, .. } = facts.clone();
        Self { node, intentions, profiles, placement, copies, images, states }
    }
}

/// Starts or stops the run of an order, unless that has been done.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub struct OrderTask(pub Order);

impl From<Order> for OrderTask {
    fn from(order: Order) -> Self {
        Self(order)
    }
}

impl Handler<OrderTask> for ServiceActor {
    type Result = ();

    fn handle(&mut self, OrderTask(order): OrderTask, _: &mut Context<Self>) {
        let inputs = &self.inputs.task_inputs;
        let launch = plan(inputs, &order.service, &order.task, order.image.as_deref());
        let image = launch.as_ref().map(|it| it.image).map_err(Clone::clone);
        if let (true, Ok(launch)) =
            (inputs.states.edit_task_runs(PUBLISHER, |runs| runs.accept(&order, image)), launch)
        {
            let launch = TaskLaunch {
                due_at: order.due_at.and_then(|it| jiff::Timestamp::from_second(it).ok()),
                ..launch
            };
            let run = TaskRun {
                states: inputs.states.clone(),
                thread: self.launch.clone(),
                launch,
                is_before_version: order.image.is_some(),
                id: order.id,
            };
            orama_runtime::spawn("task", run.run());
        }
    }
}

/// Answers an order for a service that has no actor.
pub(crate) fn refuse(states: &ServiceStates, order: &Order) {
    states.edit_task_runs(PUBLISHER, |runs| runs.accept(order, Err("the node has no such service".into())));
}

/// Tells the service's runs to stop. The result waits for their end.
pub(super) fn stop(states: &ServiceStates, service: &str, why: &str) -> impl Future<Output = ()> + use<> {
    states.edit_task_runs(PUBLISHER, |runs| {
        for entry in runs.entries.iter_mut().filter(|entry| entry.service == service) {
            entry.stop.get_or_insert_with(|| (RunState::Failed, format!("its service was stopped: {why}")));
        }
    });
    let (mut runs, service) = (states.task_runs(), service.to_owned());
    async move {
        drop(runs.wait_for(|runs| runs.running().all(|it| it.service != service || it.stop.is_none())).await)
    }
}

/// Returns how the task would run now, in the awaited version `image` or else the current one, or why it would not.
fn plan(inputs: &Inputs, service: &str, task: &str, image: Option<&str>) -> Result<TaskLaunch, String> {
    let (current, phase) =
        (inputs.profiles.active(service).ok_or("the node has no such service")?, inputs.node.get().phase);
    if phase != Phase::Running || inputs.intentions.is_going_down() {
        return Err("the node is starting or stopping".into());
    }
    if inputs.placement.is_standby(service) {
        return Err("the service has no instance there".into());
    }
    if !inputs.copies.may_run(service) {
        return Err(inputs.copies.hold(service).unwrap_or_else(|| "the service is not placed there".into()));
    }
    let is_first = current.root.lacks_version();
    let active = match image {
        None => inputs.images.image_of(service).map(|_| current)?,
        Some(image) => {
            let awaited = inputs.profiles.awaited_version(service).map(|it| it.active);
            let awaited = awaited.filter(|it| it.root.image().is_some_and(|it| it.to_string() == image));
            let awaited = awaited.ok_or("the node does not wait for that version")?;
            let state = awaited.root.image().and_then(|image| inputs.images.state(service, image));
            matches!(state, Some(ImageState::Installed(_)))
                .then_some(awaited)
                .ok_or("the node is fetching the image")?
        }
    };
    // Whoever changes a service's data stops the service first. One without an image is stopped in any case.
    let state = inputs.states.services().get(service).map_or(ServiceState::Waiting, |status| status.state);
    let is_started = !matches!(
        state,
        ServiceState::Waiting | ServiceState::Preparing | ServiceState::Stopping | ServiceState::Stopped
    );
    if !(is_started
        || inputs.images.image_of(service).is_err()
            && !inputs.images.is_verifying(service)
            && inputs.states.is_at_rest(service)
            && inputs.copies.data_folders().try_lock().is_ok())
    {
        return Err(format!("the service is {state}"));
    }
    if inputs.states.task_runs().borrow().running().count() >= RUNNING_MAX {
        return Err(format!("the node runs {RUNNING_MAX} tasks already"));
    }
    let task = active
        .policy
        .tasks()
        .iter()
        .find(|it| it.name == task)
        .ok_or("its profile has no such task")?
        .clone();
    Ok(TaskLaunch {
        policy: active.policy,
        task,
        image: active.root.image(),
        due_at: None,
        credentials: active.credentials,
        is_first,
        probed: None,
    })
}

/// One run of a task, with all its attempts.
struct TaskRun {
    states: ServiceStates,
    thread: LaunchThread,
    launch: TaskLaunch,
    /// Whether a deployment has started it. Its output is then part of that one's messages, and no caller's data.
    is_before_version: bool,
    id: String,
}

/// How an attempt has ended. The last attempt gives the run its outcome.
struct Ending {
    state: RunState,
    exit_status: Option<u8>,
    why: String,
}

impl TaskRun {
    async fn run(self) {
        let Some(tail) = self.states.task_runs().borrow().get(&self.id).map(|it| Arc::clone(&it.output))
        else {
            return;
        };
        let mut failures = 0;
        let ending = loop {
            self.note("started").await;
            let ending = self.attempt(&tail).await;
            if ending.state == RunState::Succeeded {
                self.note("succeeded").await;
                break ending;
            }
            self.note(&format!("ended: {}", ending.why)).await;
            failures += 1;
            if failures > self.launch.task.retries {
                break ending;
            }
            if let Ok((state, why)) = timeout(Task::retry_pause(failures), self.stop_order()).await {
                break Ending { state, why, ..ending };
            }
        };
        self.end(&ending);
        drop(self);
        sleep(READER_TIME).await;
        lock(&tail).shrink(KEPT_BYTES);
    }

    async fn note(&self, what: &str) {
        let TaskLaunch { policy, task, .. } = &self.launch;
        self.thread.logs().note_soon(&policy.name, &format!("task {} {what}", task.name)).await;
    }

    async fn stop_order(&self) -> (RunState, String) {
        let mut runs = self.states.task_runs();
        let told = runs.wait_for(|runs| runs.get(&self.id).is_none_or(|it| it.stop.is_some())).await;
        told.ok().and_then(|runs| runs.get(&self.id)?.stop.clone()).unwrap_or((RunState::Lost, String::new()))
    }

    async fn attempt(&self, tail: &Arc<Mutex<Tail>>) -> Ending {
        let tail = Arc::clone(tail);
        let output =
            Arc::new(if self.is_before_version { Output::masked_to(tail) } else { Output::copied_to(tail) });
        let run = match self.thread.spawn_task(&self.launch, Arc::clone(&output)).await {
            Ok(child) => Run::new(child, None, Arc::clone(&output)),
            Err(why) => {
                return Ending {
                    state: RunState::Failed,
                    exit_status: None,
                    why: format!("not started: {why}"),
                };
            }
        };
        let TaskLaunch { policy, task, .. } = &self.launch;
        let runner = Runner {
            timeout: task.timeout,
            stop_signal: policy.stop.signal.number(),
            stop_grace: policy.stop.grace,
        };
        let (exit, cause) = runner.supervise(&run, self.stop_order()).await;
        let is_out_of_memory = run.child.usage().oom_kills > 0;
        let _ended = orama_runtime::blocking(move || drop(run)).await;
        if timeout(COLLECT_TIMEOUT, output.drained()).await.is_err() {
            self.states.edit_task_runs(PUBLISHER, |runs| {
                if let Some(entry) = runs.get_mut(&self.id) {
                    entry.is_cut = true;
                }
            });
        }
        let (exit_status, how) = match exit {
            Exit::Code(code) => (u8::try_from(code).ok(), format!("exit code {code}")),
            Exit::Signal(_) if is_out_of_memory => (Some(137), "it ran out of memory".into()),
            Exit::Signal(signal) => (u8::try_from(128 + signal).ok(), format!("signal {signal}")),
            Exit::Unknown => (None, "an unknown exit status".into()),
        };
        let last_line = output.last_line();
        let (state, why) = match cause {
            Cause::Stopped(request) => request,
            Cause::TimedOut => {
                (RunState::Failed, format!("it was not done within {} s", task.timeout.as_secs()))
            }
            Cause::Exited if exit_status == Some(0) => (RunState::Succeeded, String::new()),
            Cause::Exited if last_line.is_empty() => (RunState::Failed, how),
            Cause::Exited => (RunState::Failed, format!("{how}, after: {last_line}")),
        };
        Ending { state, exit_status, why }
    }

    fn end(&self, ending: &Ending) {
        self.states.edit_task_runs(PUBLISHER, |runs| {
            if let Some(entry) = runs.get_mut(&self.id).filter(|entry| entry.outcome.is_running()) {
                entry.outcome.state = ending.state;
                entry.outcome.exit_status = ending.exit_status;
                entry.outcome.detail = one_line(&ending.why);
            }
        });
    }
}

impl Drop for TaskRun {
    /// After a panic, a run that seemed to go on would keep its service from stopping.
    fn drop(&mut self) {
        let why = "the agent has failed to supervise it".into();
        self.end(&Ending { state: RunState::Lost, exit_status: None, why });
    }
}

fn terms(policy: &Policy, task: &Task) -> TaskTerms {
    let mut terms = TaskTerms::default();
    (terms.service, terms.task, terms.before_version) =
        (policy.name.clone(), task.name.clone(), task.is_before_version);
    (terms.schedule, terms.time_zone) =
        task.schedule.as_ref().map(|it| (it.expression().into(), it.time_zone().into())).unzip();
    (terms.catch_up_seconds, terms.overlap) =
        (task.catch_up.map(|it| it.as_secs()), task.overlap.name().into());
    terms.limit_seconds = task.limit(policy.stop.grace + 3 * COLLECT_TIMEOUT).as_secs();
    terms
}

/// Returns `None` if the service is another node's to report, or has nothing to run.
fn placement(
    placement: &ServicePlacement,
    images: &LocalImages,
    name: &str,
    root: Root,
) -> Option<Placement> {
    let nodes = placement.nodes_in_order();
    if root.is_deployed() && images.deployed().is_some_and(|all| all.get(name).is_none_or(Vec::is_empty)) {
        return None;
    }
    match placement.holder(name) {
        // A standby runs no task. Its report keeps the schedule going while an instance moves, and gets it the verdicts.
        _ if placement.runs_here(name) || placement.is_standby(name) => Some(Placement::Here),
        _ if nodes.iter().any(|(node_id, _)| placement.runs_on(node_id, name)) => None,
        Some(home) if nodes.iter().all(|(node_id, _)| *node_id != home.node_id) => Some(Placement::Lost),
        Some(_) | None => Some(Placement::Off),
    }
}

/// Returns this node's tasks and runs. It blocks, and fails if the registry's epoch cannot be read.
pub fn report(facts: &Facts, volume_root: &std::path::Path) -> Result<NodeTasks, String> {
    let inputs = &Inputs::from(facts);
    let mut report = NodeTasks::default();
    for Listed { active: Active { policy, root, .. }, .. } in &inputs.profiles.listed() {
        let Some(placement) = placement(&facts.placement, &inputs.images, &policy.name, *root) else {
            continue;
        };
        let (service, awaited) = (&policy.name, inputs.profiles.awaited_version(&policy.name));
        let next = awaited
            .as_ref()
            .and_then(|it| Some((&it.active.policy, it.active.policy.task_before_version()?)));
        let current = policy.tasks().iter().filter(|task| next.is_none_or(|(_, it)| it.name != task.name));
        for (policy, task) in current.map(|task| (policy, task)).chain(next) {
            let mut entry = NodeTask::default();
            (entry.terms, entry.obstacle) =
                (terms(policy, task), plan(inputs, service, &task.name, None).err());
            entry.placement = placement;
            entry.image = root.image().map(|it| it.to_string());
            entry.awaits = awaited.as_ref().filter(|_| next.is_some_and(|(_, it)| it.name == task.name)).map(
                |awaited| {
                    let image = awaited.active.root.image().map(|it| it.to_string()).unwrap_or_default();
                    let obstacle = plan(inputs, service, &task.name, Some(&image)).err();
                    AwaitedVersion { image, sequence: awaited.sequence, obstacle }
                },
            );
            report.tasks.push(entry);
        }
    }
    let registry = Record::load(REGISTRY, volume_root).map_err(|error| crate::describe(&error))?;
    (report.epoch, report.now) =
        (registry.epoch.map_or(0, |it| it.number), orama_runtime::timestamp().as_second());
    let runs = inputs.states.task_runs();
    let runs = runs.borrow();
    (report.ticket, report.runs) =
        (runs.ticket(), runs.entries.iter().map(|it| it.outcome.clone()).collect());
    Ok(report)
}

pub fn accept_verdict(profiles: &ServiceProfiles, mut verdict: Verdict) {
    verdict.failure = verdict.failure.as_deref().map(one_line);
    profiles.publish_verdict(PUBLISHER, verdict);
}

/// Returns the next piece of a run's output, or `None` if the node does not know that run of that service.
pub fn output(states: &ServiceStates, query: &OutputQuery) -> Option<RunOutput> {
    let entry = states.task_runs().borrow().get(&query.id).filter(|it| it.service == query.service)?.clone();
    let (bytes, end, is_last) = lock(&entry.output).read(query.offset, PIECE_BYTES);
    let outcome = if is_last { entry.outcome } else { RunOutcome::default() };
    Some(RunOutput {
        outcome: RunOutcome { id: query.id.clone(), ..outcome },
        data: base64::engine::general_purpose::STANDARD.encode(bytes),
        end,
        is_cut: entry.is_cut,
    })
}
