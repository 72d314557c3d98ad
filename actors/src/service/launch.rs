//! The single thread that spawns service processes. The parent-death signal kills a child when the thread
//! that spawned it exits, so this thread lives as long as the agent. `logs/output.rs` handles the children's
//! output.

use std::os::fd::OwnedFd;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use nix::fcntl::OFlag;
use orama_runtime::{Policy, Task, now};
use tokio::net::unix::pipe;
use tokio::sync::oneshot;

use crate::shared::logs::Logs;
use crate::shared::logs::output::{Output, pump};
use crate::shared::ports::{Child, LaunchFailure, Launcher, TaskLaunch};

/// The capacity of the request queue. Each service, its probe and each run of a task have at most one spawn pending. An image has
/// about a dozen services, and the owner can declare 64 more.
const QUEUE: usize = 256;
/// The interval at which changed quotas are applied and the file system is checked for damage.
const TEND_EVERY: Duration = Duration::from_secs(5);

type Launched = Result<Option<Box<dyn Child>>, LaunchFailure>;

enum Program {
    Service,
    /// The prepare step with this index.
    Step(usize),
    Task(Box<TaskLaunch>),
}

struct Order {
    service: String,
    program: Program,
    stdout: OwnedFd,
    stderr: OwnedFd,
    answer: oneshot::Sender<Launched>,
}

impl Order {
    fn carry_out(self, launcher: &dyn Launcher) {
        let Self { service, program, stdout, stderr, answer } = self;
        let launch = AssertUnwindSafe(|| match program {
            Program::Step(step) => launcher.prepare(&service, step, stdout, stderr),
            Program::Service => launcher.spawn(&service, stdout, stderr).map(Some),
            Program::Task(task) => launcher.task(&task, stdout, stderr).map(Some),
        });
        let result = std::panic::catch_unwind(launch)
            .unwrap_or_else(|_| Err(LaunchFailure("the launcher panicked".into())));
        if let Err(Ok(Some(orphan))) = answer.send(result) {
            // The requester is gone, so no actor would supervise this child.
            let _ = orphan.kill_all();
        }
    }
}

/// A cloneable handle to the launch thread.
#[derive(Clone)]
pub struct LaunchThread {
    orders: mpsc::SyncSender<Order>,
    logs: Logs,
    task: Task,
}

impl LaunchThread {
    /// Starts the thread, which exits when the last handle is dropped. `logs` is the folder for service logs.
    pub fn start(launcher: Arc<dyn Launcher>, logs: &Path) -> std::io::Result<Self> {
        Self::start_with(launcher, Logs::at(logs))
    }

    /// Like [`Self::start`], but takes a [`Logs`], which can move to the volume after the unlock.
    pub fn start_with(launcher: Arc<dyn Launcher>, logs: Logs) -> std::io::Result<Self> {
        let (orders, waiting) = mpsc::sync_channel::<Order>(QUEUE);
        let task = Task::new("launch", Policy::UNTIL_DONE);
        let (supervisor, mut next_tending) = (task.clone(), now());
        orama_runtime::thread("launch", move || {
            supervisor.supervise_rounds(|| {
                if now() >= next_tending {
                    supervisor.attempt(|| launcher.tend());
                    next_tending = now() + TEND_EVERY;
                }
                match waiting.recv_timeout(next_tending.saturating_duration_since(now())) {
                    Ok(order) => order.carry_out(&*launcher),
                    Err(error) => return error == mpsc::RecvTimeoutError::Timeout,
                }
                true
            });
        })?;
        Ok(Self { orders, logs, task })
    }

    pub fn task(&self) -> Task {
        self.task.clone()
    }

    /// Returns the service logs.
    pub fn logs(&self) -> &Logs {
        &self.logs
    }

    /// Starts the service, or one of its prepare steps, with its output going to its log. Returns `None` if
    /// the step has nothing to do.
    pub async fn spawn(
        &self,
        service: &str,
        step: Option<usize>,
    ) -> Result<Option<(Box<dyn Child>, Arc<Output>)>, String> {
        let output = Arc::new(Output::default());
        let child =
            self.launch(service, step.map_or(Program::Service, Program::Step), Arc::clone(&output)).await?;
        Ok(child.map(|child| (child, output)))
    }

    pub(crate) async fn spawn_task(
        &self,
        task: &TaskLaunch,
        output: Arc<Output>,
    ) -> Result<Box<dyn Child>, String> {
        let child = self.launch(&task.policy.name, Program::Task(Box::new(task.clone())), output).await?;
        child.ok_or_else(|| "the launcher has started nothing".into())
    }

    /// Starts a task whose output goes to the caller alone.
    pub(super) async fn spawn_probe(
        &self,
        task: &TaskLaunch,
    ) -> Result<(Box<dyn Child>, pipe::Receiver), String> {
        let started = self.start_process(&task.policy.name, Program::Task(Box::new(task.clone()))).await?;
        started.ok_or_else(|| "the launcher has started nothing".into())
    }

    async fn launch(
        &self,
        service: &str,
        program: Program,
        output: Arc<Output>,
    ) -> Result<Option<Box<dyn Child>>, String> {
        let Some((child, reader)) = self.start_process(service, program).await? else { return Ok(None) };
        if let Some(mask) = child.mask() {
            output.mask(&self.logs, service, mask);
        }
        orama_runtime::spawn("service-output", pump(reader, self.logs.clone(), service.to_owned(), output));
        Ok(Some(child))
    }

    /// Returns the child with the read end of its output.
    async fn start_process(
        &self,
        service: &str,
        program: Program,
    ) -> Result<Option<(Box<dyn Child>, pipe::Receiver)>, String> {
        let (reader, writer) = pipe_pair().map_err(|error| format!("cannot create the log pipe: {error}"))?;
        let stderr = writer.try_clone().map_err(|error| format!("cannot create the log pipe: {error}"))?;
        let (answer, answered) = oneshot::channel();
        let order = Order { service: service.to_owned(), program, stdout: writer, stderr, answer };
        self.orders.try_send(order).map_err(|_| "the launch thread is not accepting requests".to_owned())?;
        let child = answered.await.map_err(|_| "the launch thread has exited".to_owned())?;
        Ok(child.map_err(|failure| failure.to_string())?.map(|child| (child, reader)))
    }
}

pub(super) fn pipe_pair() -> std::io::Result<(pipe::Receiver, OwnedFd)> {
    // Only the read end is made non-blocking, by tokio. Services expect a blocking stdout.
    let (reader, writer) = nix::unistd::pipe2(OFlag::O_CLOEXEC)?;
    Ok((pipe::Receiver::from_owned_fd(reader)?, writer))
}
