//! A service's running process. It is kept outside its ServiceActor, so that a restarted actor adopts it.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use tokio::io::unix::AsyncFd;

use crate::logs::output::Output;
use crate::ports::{Child, Exit, Usage};

/// How long a killed child may take to become collectable before a new one is started all the same: after that
/// the start fails on its own (port taken) and is backed off.
pub(crate) const COLLECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval for an exit, when its descriptor cannot be watched.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// A running child with what must be known about it to adopt it.
#[derive(Clone)]
pub struct Run {
    pub child: Arc<dyn Child>,
    /// It is this prepare step, not the service.
    pub step: Option<usize>,
    pub since: Instant,
    pub ready: Arc<AtomicBool>,
    pub output: Arc<Output>,
    /// The cgroup's counters at its start.
    pub before: Usage,
}

impl Run {
    pub(crate) fn new(child: Box<dyn Child>, step: Option<usize>, output: Arc<Output>) -> Self {
        let (child, since) = (Arc::from(child), orama_runtime::now());
        Self { child, step, since, ready: Arc::default(), output, before: Usage::default() }
    }

    pub(crate) fn is(&self, other: &Run) -> bool {
        Arc::ptr_eq(&self.child, &other.child)
    }
}

/// Waits until the main process has ended, and collects it.
pub(crate) async fn wait_for_exit(child: &dyn Child) -> Exit {
    // Deprecated because a type may change the descriptor behind the reactor's back; an `OwnedFd` that nobody else
    // sees cannot, and the replacement is an unsafe function, which this crate forbids.
    #[expect(deprecated)]
    let descriptor = match child.pidfd().as_fd().try_clone_to_owned().and_then(AsyncFd::new) {
        Ok(descriptor) => descriptor,
        Err(error) => {
            tracing::error!(pid = child.pid(), "cannot watch the process, polling instead: {error}");
            return poll_for_exit(child).await;
        }
    };
    loop {
        let Ok(mut guard) = descriptor.readable().await else { return poll_for_exit(child).await };
        match child.try_reap() {
            Ok(Some(exit)) => return exit,
            Ok(None) => guard.clear_ready(),
            Err(_) => return Exit::Unknown,
        }
    }
}

async fn poll_for_exit(child: &dyn Child) -> Exit {
    loop {
        match child.try_reap() {
            Ok(Some(exit)) => return exit,
            Ok(None) => tokio::time::sleep(POLL_EVERY).await,
            Err(_) => return Exit::Unknown,
        }
    }
}

pub(crate) async fn collect_leftover(run: &Run) {
    if let Err(error) = run.child.kill_all() {
        tracing::warn!(pid = run.child.pid(), "cannot kill what is left of the service: {error}");
    }
    let _ = tokio::time::timeout(COLLECT_TIMEOUT, wait_for_exit(&*run.child)).await;
}
