//! Runs a profile's probe task once, beside the process that it probes. Its output goes to no log, and only an error
//! quotes it.

use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;

use super::ServiceActor;
use super::launch::LaunchThread;
use super::probe::{ANSWER_LIMIT_BYTES, ProbeError, quote};
use super::runner::{Cause, Runner};
use crate::shared::ports::{Exit, TaskLaunch};
use crate::shared::run::{COLLECT_TIMEOUT, Run};

/// A task's own timeout defaults to an hour, for which a hung service would count as healthy.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct CommandProbe {
    thread: LaunchThread,
    launch: TaskLaunch,
}

impl ServiceActor {
    /// Returns the probe of the current process, in the profile and the version that it was started with.
    pub(super) fn command_probe(&self) -> Option<CommandProbe> {
        let active = self.probed.as_ref()?;
        let launch = TaskLaunch {
            policy: Arc::clone(&active.policy),
            task: active.policy.probe_task()?.clone(),
            image: active.root.image(),
            due_at: None,
            credentials: active.credentials.clone(),
            is_first: false,
            probed: Some(Arc::clone(&self.run.as_ref()?.child)),
        };
        Some(CommandProbe { thread: self.launch.clone(), launch })
    }
}

impl CommandProbe {
    /// Dropping this future kills the command. A task of its own supervises that, so it is reaped even then.
    pub async fn check(self) -> Result<(), ProbeError> {
        let name = self.name();
        let (_is_wanted, cancelled) = oneshot::channel();
        let attempt = orama_runtime::spawn("probe", self.attempt(cancelled));
        attempt.await.unwrap_or_else(|error| Err(ProbeError::Command(name, error.to_string())))
    }

    fn name(&self) -> String {
        format!("the task {}", self.launch.task.name)
    }

    async fn attempt(self, cancelled: oneshot::Receiver<()>) -> Result<(), ProbeError> {
        let failed = |why| ProbeError::Command(self.name(), why);
        let spawned = self.thread.spawn_probe(&self.launch).await;
        let (child, pipe) = spawned.map_err(|why| failed(format!("not started: {why}")))?;
        let run = Run::new(child, None, Arc::default());
        let timeout = self.launch.task.timeout.min(LONGEST_TIMEOUT);
        let ended = async move {
            let runner = Runner { timeout, stop_signal: Signal::SIGKILL as i32, stop_grace: COLLECT_TIMEOUT };
            let ending = runner.supervise(&run, cancelled).await;
            // This ends the command's other processes, and so closes the pipe.
            let _ended = orama_runtime::blocking(move || drop(run)).await;
            ending
        };
        let read = tokio::time::timeout(timeout + COLLECT_TIMEOUT, read_start(pipe));
        let ((exit, cause), output) = tokio::join!(ended, read);
        match (cause, exit, quote(&output.unwrap_or_default())) {
            (Cause::Exited, Exit::Code(0), _) => Ok(()),
            (Cause::TimedOut, _, _) => Err(ProbeError::TimedOut(self.name())),
            (Cause::Exited | Cause::Stopped(_), _, Some(line)) => {
                Err(failed(format!("{exit}, after: {line}")))
            }
            (Cause::Exited | Cause::Stopped(_), _, None) => Err(failed(exit.to_string())),
        }
    }
}

/// Returns the start of the output. The rest is read too, so that the command never waits to write it.
async fn read_start(mut pipe: pipe::Receiver) -> Vec<u8> {
    let mut start = Vec::new();
    if (&mut pipe).take(ANSWER_LIMIT_BYTES as u64).read_to_end(&mut start).await.is_ok() {
        let _discarded = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    }
    start
}
