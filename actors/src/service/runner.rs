//! Supervises a process that runs to completion: an attempt of a task, or a run of a job. It enforces the time limit and
//! carries out a stop. The caller decides when the process starts, and whether a failure is repeated.

use std::time::Duration;

use tokio::time::timeout;

use super::send_stop_signal;
use crate::shared::ports::{Child, Exit};
use crate::shared::run::{COLLECT_TIMEOUT, Run, wait_for_exit};

pub(super) struct Runner {
    pub timeout: Duration,
    pub stop_signal: i32,
    /// The time from the stop signal until the whole cgroup is killed.
    pub stop_grace: Duration,
}

/// Why a process has ended.
pub(super) enum Cause<Stop> {
    Exited,
    TimedOut,
    /// The caller has stopped it, with this request.
    Stopped(Stop),
}

impl Runner {
    /// Waits for the end of the process, and stops it once it exceeds its time or `stop` completes.
    pub async fn supervise<Stop>(&self, run: &Run, stop: impl Future<Output = Stop>) -> (Exit, Cause<Stop>) {
        let time_left = self.timeout.saturating_sub(orama_runtime::elapsed(run.since));
        let cause = tokio::select! {
            biased;
            exit = wait_for_exit(&*run.child) => return (exit, Cause::Exited),
            request = timeout(time_left, stop) => request.map_or(Cause::TimedOut, Cause::Stopped),
        };
        (self.interrupt(&*run.child).await, cause)
    }

    async fn interrupt(&self, child: &dyn Child) -> Exit {
        if send_stop_signal(child, self.stop_signal).is_ok()
            && let Ok(exit) = timeout(self.stop_grace, wait_for_exit(child)).await
        {
            return exit;
        }
        if let Err(error) = child.kill_all() {
            tracing::warn!(pid = child.pid(), "cannot kill a task or job: {error}");
        }
        timeout(COLLECT_TIMEOUT, wait_for_exit(child)).await.unwrap_or(Exit::Unknown)
    }
}
