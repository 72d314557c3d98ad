//! Raft membership as a plain loop, without the membership actor.

use std::time::Duration;

use crate::membership::Reconciler;
pub use crate::membership::{AGREE_LIMIT, CommonServices};

/// Runs for as long as the agent lives. `restart` takes the name of a service.
pub async fn follow(common: CommonServices, agree_limit: Option<Duration>, restart: impl AsyncFn(&str)) {
    let mut reconciler = Reconciler::new(common, agree_limit.unwrap_or(AGREE_LIMIT), Default::default());
    while reconciler.has_groups() {
        reconciler.wait().await;
        reconciler.reconcile_groups(&restart).await;
    }
}
