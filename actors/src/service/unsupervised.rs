//! Stops a service whose actor has panicked too often to be restarted.

use super::{PUBLISHER, ServicePlan};
use crate::facts::Facts;
use crate::run::{collect_leftover, wait_for_exit};

/// Sends the stop signal, waits for the grace period, and kills what is left, as the actor would have.
pub(crate) async fn stop_unsupervised(shipped: &ServicePlan, facts: &Facts) {
    let Some(run) = facts.run(&shipped.name) else { return };
    let revised = facts.policy(&shipped.name).map(|policy| ServicePlan::from_policy(&policy));
    let plan = revised.as_ref().unwrap_or(shipped);
    if run.child.signal(plan.stop_signal).is_ok() {
        let _late = tokio::time::timeout(plan.rules.stop_grace, wait_for_exit(&*run.child)).await;
    }
    collect_leftover(&run).await;
    facts.publish_run(PUBLISHER, &plan.name, None);
}
