//! The real launcher, which starts a confined child from a profile through `orama-sandbox`. It prepares the
//! sandbox at each start, because the variables (node id, mesh address) exist only after enrollment, and the
//! data folders only after the mount. Its seccomp watcher handles refused calls for as long as the agent
//! runs.

mod backup;
mod division;
mod filesystem;
mod first_starts;
mod limits;
mod network;
mod task;

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, fchown};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use orama_policy::{Common, Consequence, JoinAs, OtherNode, Policy};
use orama_protocol::alarms::AlarmPrefix;
use orama_runtime::Task;
use orama_sandbox::{Outcome, Preparation, Prepared, Running, Step, Watcher};

use self::first_starts::{FirstStart, FirstStarts};
use self::limits::Limits;
use super::programs::{is_empty, note_exports};
use super::quota::Account;
use super::seat::{self, Seat};
use crate::shared::facts::{
    AlarmBook, Facts, LocalImages, LocalNode, NodeIntentions, OwnerDecisions, ServicePlacement,
    ServiceProfiles, ServiceStates,
};
use crate::shared::logs::mask::Mask;
use crate::shared::ports::{BackupRunner, Child, Exit, LaunchFailure, Launcher, TaskLaunch, Usage};
use crate::shared::refusals::RefusalBook;
use crate::shared::roles::NodeRoles;
use crate::shared::supervise::lock;

/// Whether a process exited with 0 before it was signalled. The exit or the first signal sets it,
/// whichever comes first.
type Success = Arc<OnceLock<bool>>;

/// The subjects that the launcher uses. It publishes the reserved space, and raises alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    decisions: OwnerDecisions,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    images: LocalImages,
    states: ServiceStates,
    roles: NodeRoles,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, decisions, intentions, profiles, placement, images, states, .. } =
            facts.clone();
        Self { node, alarms, decisions, intentions, profiles, placement, images, states, roles: facts.into() }
    }
}

pub struct SandboxLauncher {
    /// The profiles to use if no settings actor lists them.
    shipped: Vec<Arc<Policy>>,
    inputs: Inputs,
    watcher: Watcher,
    limits: Mutex<Limits>,
    networks: network::Namespaces,
    first_starts: FirstStarts,
    /// The prepare step that each service last began. The next launch finishes it if it has succeeded.
    steps: Mutex<BTreeMap<String, (Step, Success)>>,
    /// The data volume's mount point. The agent's folder there records which services have joined their
    /// group.
    volume_root: PathBuf,
    /// False for a development node, whose kernel is the host's. What that kernel lacks raises no alarm.
    has_own_kernel: bool,
}

impl SandboxLauncher {
    pub fn new(
        policies: impl IntoIterator<Item = Arc<Policy>>,
        facts: Facts,
        volume_root: PathBuf,
    ) -> std::io::Result<Self> {
        let (shipped, inputs) = (Vec::from_iter(policies), Inputs::from(&facts));
        let limits = Mutex::new(Limits::new(shipped.clone(), inputs.clone(), volume_root.clone()));
        let task = facts.tasks.add(Task::new("seccomp-watcher", orama_runtime::Policy::UNTIL_DONE));
        let watcher = watch(task, &facts.refusals)?;
        Ok(Self {
            shipped,
            inputs,
            watcher,
            limits,
            networks: Default::default(),
            first_starts: FirstStarts::default(),
            steps: Mutex::default(),
            volume_root,
            has_own_kernel: true,
        })
    }

    /// Ignores the profiles' limits, for a node on a host's kernel, which may lack cgroup controllers and
    /// quotas.
    #[cfg(feature = "loopback")]
    pub fn without_limits(self) -> Self {
        lock(&self.limits).ignore_profiles();
        Self { has_own_kernel: false, ..self }
    }

    /// Returns the service's current profile, before this node adjusts its limits.
    fn written(&self, service: &str) -> Result<Arc<Policy>, LaunchFailure> {
        let policy =
            self.inputs.profiles.policies_or(&self.shipped).into_iter().find(|policy| policy.name == service);
        policy.ok_or_else(|| LaunchFailure("it has no profile".into()))
    }

    fn ready(&self, service: &str) -> Result<(Arc<Policy>, Ready), LaunchFailure> {
        let written = self.written(service)?;
        let policy = &(lock(&self.limits).adjust)(Arc::clone(&written));
        if !policy.filesystem.writable.is_empty() && !self.inputs.node.get().volume_ready {
            return Err(LaunchFailure("it writes to the volume, which is not open".into()));
        }
        self.finish_step(service)?;
        self.first_starts.note(policy);
        note_exports(&self.inputs.decisions, &self.volume_root, policy, || {
            // Data that was set aside may come back.
            let copies = orama_sandbox::DataCopies::of(policy.filesystem.writable.clone());
            policy.data_dir().is_some_and(|it| is_empty(it)) && copies.list().is_ok_and(|it| it.is_empty())
        });
        let mut variables = self
            .inputs
            .node
            .variables()
            .ok_or_else(|| LaunchFailure("the node is not enrolled yet".into()))?;
        let seat = Seat::of(service, &self.volume_root);
        if !policy.cluster.join.is_empty() && !seat.has_joined() {
            let choose_join = || {
                seat::choose(
                    policy,
                    &self.inputs.node,
                    &self.inputs.placement,
                    &self.inputs.roles,
                    &self.volume_root,
                )
            };
            variables.joins = seat.joins(choose_join).map_err(|error| chain(&error))?;
            if self.inputs.intentions.is_leaving() && !policy.cluster.replica.is_empty() {
                variables.joins = variables.joins.map(|_| JoinAs::Replica);
            }
        }
        // A service that bootstraps its group is also marked as joined once it is ready, so that later starts
        // need not ask other nodes.
        let joins = Some(seat).filter(|seat| !policy.cluster.join.is_empty() && !seat.has_joined());
        let replica =
            super::replicas::Record::load(service, &self.volume_root).map_err(|error| chain(&error))?;
        let common = if policy.needs_secrets() { Some(replica.certify(self.common(policy)?)) } else { None };
        let image = self.inputs.images.image_of(service).map_err(LaunchFailure)?;
        let side = self.inputs.states.instances(service).newest;
        let fitted = lock(&self.limits).fitted(policy, &written).with_hostname(side.name(&policy.hostname));
        let (network, cgroup) = (self.networks.of(policy, side)?, side.name(service));
        let variables = super::plan::variables_of(policy, &variables, side);
        let mut preparation =
            network.iter().fold(Preparation::new(&fitted, &variables).cgroup(&cgroup), Preparation::network);
        if !self.has_own_kernel {
            preparation = preparation.without_limits();
        }
        if let Some(common) = &common {
            preparation = preparation.common(common);
        }
        if let Some(image) = &image {
            preparation = preparation.image(&image.root, &image.entrypoint);
        }
        let prepared = preparation.prepare().map_err(|error| chain(&error))?;
        replica.hand_over(policy, &variables.node_id).map_err(|error| chain(&error))?;
        lock(&self.limits).limit_disk(policy).map_err(|error| chain(&error))?;
        let mask = common.as_ref().map(|common| Mask::of(policy, &variables, common));
        Ok((Arc::clone(policy), Ready { prepared, joins, network, mask }))
    }

    fn finish_step(&self, service: &str) -> Result<(), LaunchFailure> {
        match lock(&self.steps).remove(service) {
            Some((step, success)) if success.get() == Some(&true) => step
                .finish()
                .map_err(|error| LaunchFailure(format!("cannot sync a prepare step's result: {error}"))),
            Some(_) | None => Ok(()),
        }
    }

    fn others(&self, policy: &Policy) -> Vec<OtherNode> {
        let others = self.inputs.node.get().members.into_iter().filter(|member| member.is_node);
        let others = others.filter(|it| {
            !self.inputs.placement.is_worker(&it.node_id)
                || self.inputs.placement.runs_on(&it.node_id, &policy.name)
        });
        others.map(|node| OtherNode { node_id: node.node_id, wg_ip: node.wg_ip.into() }).collect()
    }

    fn common(&self, policy: &Policy) -> Result<Common, LaunchFailure> {
        self.inputs.roles.of_service(&self.volume_root, policy, self.others(policy))
    }

    fn watched(&self, policy: &Policy, ready: Ready, mut running: Running) -> Box<Confined> {
        if let Some(listener) = running.take_listener() {
            self.watcher.add(listener);
        }
        let notify = running.take_notify();
        let account = policy.data_dir().and_then(|path| Account::find(path, policy.uid).ok());
        let (mut kernel_lacks, joins) = (ready.prepared.fence().broken_promise(), ready.joins);
        if let Some(lacks) = kernel_lacks.take_if(|_| !self.has_own_kernel) {
            tracing::info!(service = %policy.name, "less confined than on a node: the host's kernel lacks {lacks}");
        }
        Box::new(Confined {
            running,
            _network: ready.network,
            mask: ready.mask,
            notify,
            account,
            kernel_lacks,
            joins,
            first_start: None,
            step: None,
            _task: None,
            success: Success::default(),
        })
    }
}

fn watch(task: Task, refusals: &RefusalBook) -> std::io::Result<Watcher> {
    let refusals = refusals.clone();
    let record = move |refusal: orama_sandbox::Refusal| {
        let consequence = match refusal.outcome {
            Outcome::Killed => Consequence::Killed,
            Outcome::Errno(number) => Consequence::Errno(number),
            Outcome::Ran => Consequence::Runs,
        };
        refusals.record(&refusal.service, refusal.call, consequence);
    };
    Watcher::start_supervised(record, move |round| task.supervise_rounds(round))
}

/// A service that is prepared and can be spawned.
struct Ready {
    prepared: Prepared,
    network: Option<Arc<OwnedFd>>,
    mask: Option<Arc<Mask>>,
    /// The marker to set once the service is ready, if it has not joined its group yet.
    joins: Option<Seat>,
}

impl Launcher for SandboxLauncher {
    fn spawn(
        &self,
        service: &str,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let (policy, ready) = self.ready(service)?;
        hand_over_pipes([&stdout, &stderr], &policy)?;
        let running = ready.prepared.spawn(stdout, stderr).map_err(|error| chain(&error))?;
        let mut child = self.watched(&policy, ready, running);
        child.first_start = self.first_starts.of(service);
        Ok(child)
    }

    fn prepare(
        &self,
        service: &str,
        step: usize,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        let (policy, ready) = self.ready(service)?;
        let prepared = &ready.prepared;
        let Some(step) = prepared.steps().get(step).cloned() else { return Ok(None) };
        if !step.is_due().map_err(|error| chain(&error))? {
            return Ok(None);
        }
        hand_over_pipes([&stdout, &stderr], &policy)?;
        step.begin().map_err(|error| LaunchFailure(format!("cannot record its beginning: {error}")))?;
        let running = prepared.spawn_step(&step, stdout, stderr).map_err(|error| chain(&error))?;
        let mut child = self.watched(&policy, Ready { joins: None, ..ready }, running);
        child.step = Some(step.clone());
        lock(&self.steps).insert(service.to_owned(), (step, Arc::clone(&child.success)));
        Ok(Some(child))
    }

    fn task(
        &self,
        task: &TaskLaunch,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        Ok(self.spawn_task(task, stdout, stderr)?)
    }

    fn tend(&self) {
        if self.inputs.node.get().volume_ready {
            filesystem::report(&self.inputs.alarms, &self.volume_root);
            lock(&self.limits).tend();
            for policy in &self.inputs.profiles.policies_or(&self.shipped) {
                note_exports(&self.inputs.decisions, &self.volume_root, policy, || false);
                if policy.backup.is_some() && !self.inputs.placement.runs_here(&policy.name) {
                    self.inputs.alarms.clear(AlarmPrefix::RESTORE_ROOM.of(&policy.name));
                }
            }
        }
    }

    fn backup_runner(&self) -> Option<&dyn BackupRunner> {
        Some(self)
    }
}

/// Gives the log pipes to the service's user, as only their owner can open `/dev/stdout` and `/dev/stderr`.
fn hand_over_pipes(streams: [&OwnedFd; 2], policy: &Policy) -> Result<(), LaunchFailure> {
    let hand_over = |stream: &OwnedFd| match File::from(stream.try_clone()?).metadata()?.file_type().is_fifo()
    {
        true => fchown(stream, Some(policy.uid), None),
        false => Ok(()),
    };
    streams
        .into_iter()
        .try_for_each(hand_over)
        .map_err(|error| LaunchFailure(format!("cannot chown the log pipe: {error}")))
}

fn chain(error: &dyn Error) -> LaunchFailure {
    LaunchFailure(crate::describe(error))
}

struct Confined {
    running: Running,
    _network: Option<Arc<OwnedFd>>,
    mask: Option<Arc<Mask>>,
    notify: Option<OwnedFd>,
    account: Option<Account>,
    kernel_lacks: Option<String>,
    joins: Option<Seat>,
    first_start: Option<FirstStart>,
    /// The prepare step that this process runs, if it is not the service.
    step: Option<Step>,
    _task: Option<task::Transient>,
    success: Success,
}

impl Child for Confined {
    fn pid(&self) -> u32 {
        self.running.pid().unsigned_abs()
    }

    fn pidfd(&self) -> BorrowedFd<'_> {
        self.running.pidfd()
    }

    fn signal(&self, signal: i32) -> std::io::Result<()> {
        self.success.get_or_init(|| false);
        self.running.signal(signal)
    }

    fn kill_all(&self) -> std::io::Result<()> {
        self.running.kill_all()
    }

    fn try_reap(&self) -> std::io::Result<Option<Exit>> {
        let status = self.running.try_wait()?.inspect(|status| _ = self.success.set(status.success()));
        if let Some(Err(error)) = status.and(self.step.as_ref()).map(Step::end) {
            tracing::warn!("cannot record the end of a prepare step: {error}");
        }
        Ok(status.map(|status| match (status.code(), status.signal()) {
            (Some(code), _) => Exit::Code(code),
            (None, Some(signal)) => Exit::Signal(signal),
            (None, None) => Exit::Unknown,
        }))
    }

    fn usage(&self) -> Usage {
        let cgroup = self.running.cgroup();
        let disk = self.account.as_ref().and_then(Account::used);
        let number = |file| read(cgroup.path(), file)?.trim().parse().ok();
        Usage {
            memory_bytes: cgroup.memory_bytes(),
            cpu_microseconds: read(cgroup.path(), "cpu.stat").map(|text| counter(&text, "usage_usec")),
            pids: number("pids.current").or_else(|| u64::try_from(cgroup.pids().ok()?.len()).ok()),
            disk_bytes: disk.map(|(used, _)| used),
            disk_limit_bytes: disk.map(|(_, limit)| limit),
            oom_kills: read(cgroup.path(), "memory.events").map_or(0, |text| counter(&text, "oom_kill")),
            forks_refused: read(cgroup.path(), "pids.events").map_or(0, |text| counter(&text, "max")),
        }
    }

    fn was_killed_for_the_node(&self) -> bool {
        read(self.running.cgroup().path(), "memory.events").is_some_and(|text| was_killed_below_limit(&text))
    }

    fn mask(&self) -> Option<Arc<Mask>> {
        self.mask.clone()
    }

    fn broken_promise(&self) -> Option<&str> {
        self.kernel_lacks.as_deref()
    }

    fn is_first_start(&self) -> bool {
        self.first_start.is_some()
    }

    fn became_ready(&self) {
        if let Some(first_start) = &self.first_start {
            first_start.finish();
        }
        if let Some(Err(error)) = self.joins.as_ref().map(Seat::set_joined) {
            tracing::error!("{}", crate::describe(&error));
        }
    }

    fn notify_socket(&self) -> Option<BorrowedFd<'_>> {
        self.notify.as_ref().map(AsFd::as_fd)
    }
}

fn read(cgroup: &Path, file: &str) -> Option<String> {
    std::fs::read_to_string(cgroup.join(file)).ok()
}

/// Returns the number after `name` in a cgroup file of `name number` lines, or 0 if there is none.
fn counter(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
}

/// In `memory.events`, `oom` counts only the times that the cgroup's own limit was the cause.
fn was_killed_below_limit(events: &str) -> bool {
    counter(events, "oom_kill") > 0 && counter(events, "oom") == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a sandbox can wake a waiting watcher, so the panic is injected before its first round.
    #[test]
    fn the_seccomp_watcher_recovers_from_a_panic() {
        let task = Task::new("seccomp-watcher", orama_runtime::Policy::UNTIL_DONE);
        task.inject_panic();
        let watcher = watch(task.clone(), &Facts::default().refusals).unwrap();
        let status = || (task.status().restarts, task.status().state);
        orama_testing::wait::blocking::until("the restart", || {
            status() == (1, orama_runtime::State::Running)
        });
        drop(watcher);
        assert_eq!(status(), (1, orama_runtime::State::Finished), "its loop has heard the request to end");
    }

    #[test]
    fn counters_of_control_files() {
        let text = "low 0\nhigh 2\nmax 17\noom 3\noom_kill 1\noom_group_kill 9\n";
        assert_eq!((counter(text, "oom_kill"), counter(text, "max"), counter(text, "oo")), (1, 17, 0));
        assert!(!was_killed_below_limit(text) && was_killed_below_limit(&text.replace("oom 3", "oom 0")));
        assert_eq!(counter("", "max"), 0);
    }
}
