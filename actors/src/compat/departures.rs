//! Raft membership as a plain loop, without the membership actor.

use std::time::Duration;

use crate::membership::Reconciler;
pub use crate::membership::{AGREE_LIMIT, CommonServices};

/// Reconciles the Raft groups for ever, or returns at once if there is none. `restart` is called with the
/// name of a service that must restart.
pub async fn follow(common: CommonServices, agree_limit: Option<Duration>, restart: impl AsyncFn(&str)) {
    let mut reconciler = Reconciler::new(common, agree_limit.unwrap_or(AGREE_LIMIT), Default::default());
    while reconciler.has_groups() {
        reconciler.wait().await;
        reconciler.reconcile_groups(&restart).await;
    }
}
