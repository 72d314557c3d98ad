//! Starts a service from its profile as `SandboxLauncher` does, with its files, secrets and join arguments, but without
//! the sandbox and its limits. The driver makes the process.

use std::io::{self, PipeReader};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_actors::service::replicas::Record;
use orama_actors::service::seat::{self, Seat};
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Child, Exit, LaunchFailure, Launcher, TaskLaunch, Usage};
use orama_policy::{OtherNode, Policy, Variables};
use orama_sim::calls::{Ended, Request, Spawn, call};
use orama_sim::machine::VOLUME;
use orama_sim::operations::BAD;

use crate::Failure;

const HOSTS_LINK: &str = "/etc/hosts";

pub struct Processes {
    pub policies: Vec<Arc<Policy>>,
    pub facts: Facts,
}

impl Processes {
    fn start(&self, service: &str, output: (i32, i32)) -> Result<Box<dyn Child>, Failure> {
        let (facts, volume) = (&self.facts, Path::new(VOLUME));
        let shipped = || self.policies.iter().find(|policy| policy.name == service).cloned();
        let policy = &*facts.profiles.policy(service).or_else(shipped).ok_or("it has no profile")?;
        if !policy.filesystem.writable.is_empty() && !facts.node.get().volume_ready {
            return Err("it writes to the volume, which is not open".into());
        }
        let mut variables = facts.node.variables().ok_or("the node is not enrolled yet")?;
        let joins =
            Some(Seat::of(service, volume)).filter(|it| !policy.cluster.join.is_empty() && !it.has_joined());
        if let Some(seat) = &joins {
            variables.joins = seat.joins(|| seat::told(policy, facts, volume))?;
        }
        let replica = Record::load(service, volume)?;
        for folder in &policy.filesystem.writable {
            std::fs::create_dir_all(folder)?;
            std::os::unix::fs::chown(folder, Some(policy.uid), Some(policy.gid))?;
        }
        replica.hand_over(policy, &variables.node_id)?;
        if !policy.files.is_empty() {
            let others = facts.node.get().members.into_iter().filter(|member| member.is_node);
            let others = others.filter(|it| {
                !facts.placement.is_worker(&it.node_id) || facts.placement.runs_on(&it.node_id, service)
            });
            let others = others.map(|node| OtherNode { node_id: node.node_id, wg_ip: node.wg_ip.into() });
            let common = replica.certify(orama_actors::shared::roles::of_service(
                facts,
                volume,
                policy,
                others.collect(),
            )?);
            for (path, text) in policy.expand_files(&variables, &common) {
                orama_sandbox::write_private(&path, (policy.uid, policy.gid), text.as_bytes())?;
            }
        }
        // A worker's gateway finds the control plane through this link, which a real image has.
        if !Path::new(HOSTS_LINK).is_symlink() {
            std::os::unix::fs::symlink(orama_sim::raft::HOSTS, HOSTS_LINK)?;
        }
        start((service.into(), policy.expand_args(&variables)), (policy, &variables), output, joins)
    }
}

fn start(
    (service, args): (String, Vec<String>),
    (policy, variables): (&Policy, &Variables),
    output: (i32, i32),
    joins: Option<Seat>,
) -> Result<Box<dyn Child>, Failure> {
    let pid = call::<Result<u32, String>>(&Request::Spawn(Spawn {
        service,
        binary: policy.binary.display().to_string(),
        args,
        env: policy.expand_env(variables),
        uid: policy.uid,
        cwd: policy
            .data_dir()
            .filter(|it| it.exists())
            .map_or("/".into(), |folder| folder.display().to_string()),
        output,
    }))?;
    let ((ended, runs), exit) = (io::pipe()?, Arc::new(OnceLock::new()));
    let process = Process { pid, ended, exit: Arc::clone(&exit), joins };
    std::thread::spawn(move || {
        exit.get_or_init(|| match call(&Request::Wait { pid }) {
            Ended::Code(code) => Exit::Code(code),
            Ended::Signal(signal) => Exit::Signal(signal),
        });
        drop(runs);
    });
    Ok(Box::new(process))
}

impl Launcher for Processes {
    fn spawn(
        &self,
        service: &str,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let started = self.start(service, (stdout.as_raw_fd(), stderr.as_raw_fd()));
        started.map_err(|error| LaunchFailure(orama_failure::chain(&*error)))
    }

    fn prepare(
        &self,
        _: &str,
        _: usize,
        _: OwnedFd,
        _: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        Err(LaunchFailure("the simulation runs no prepare steps".into()))
    }

    /// The process is named `SERVICE.TASK@TIME`, with its time in the schedule or its image.
    fn task(
        &self,
        launch: &TaskLaunch,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let TaskLaunch { policy, task, due_at, image, .. } = launch;
        let variables = self
            .facts
            .node
            .variables()
            .ok_or_else(|| LaunchFailure("the node is not enrolled yet".into()))?;
        let cause = due_at
            .map(|it| it.as_second().to_string())
            .or(image.map(|it| it.to_string()))
            .unwrap_or_default();
        let page = image.map(|image| format!("{VOLUME}/images/{}/roots/{image}/page", policy.name));
        let is_bad =
            page.is_some_and(|page| std::fs::read_to_string(page).is_ok_and(|text| text.starts_with(BAD)));
        let own = task.command.args.iter().map(|it| policy.expand(it, &variables));
        let args = own.chain(is_bad.then(|| "--fail".into())).collect();
        let output = (stdout.as_raw_fd(), stderr.as_raw_fd());
        let started = start(
            (format!("{}.{}@{cause}", policy.name, task.name), args),
            (policy, &variables),
            output,
            None,
        );
        started.map_err(|error| LaunchFailure(orama_failure::chain(&*error)))
    }
}

struct Process {
    pid: u32,
    /// Readable once there is an `exit`.
    ended: PipeReader,
    exit: Arc<OnceLock<Exit>>,
    joins: Option<Seat>,
}

impl Child for Process {
    fn pid(&self) -> u32 {
        self.pid
    }

    fn pidfd(&self) -> BorrowedFd<'_> {
        self.ended.as_fd()
    }

    fn signal(&self, signal: i32) -> io::Result<()> {
        match kill(Pid::from_raw(self.pid.cast_signed()), Signal::try_from(signal)?) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn kill_all(&self) -> io::Result<()> {
        self.signal(Signal::SIGKILL as i32)
    }

    fn try_reap(&self) -> io::Result<Option<Exit>> {
        Ok(self.exit.get().copied())
    }

    fn usage(&self) -> Usage {
        Usage::default()
    }

    fn became_ready(&self) {
        if let Some(Err(error)) = self.joins.as_ref().map(Seat::set_joined) {
            tracing::error!("{}", orama_failure::chain(&error));
        }
    }

    fn notify_socket(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
