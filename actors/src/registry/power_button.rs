//! Handles the power button. Providers press it before they resize, snapshot or restart a machine, so unlike
//! the `poweroff` command it notifies the guardians that the node will be back.

use crate::boot::execute::ANNOUNCE_TIMEOUT;
use crate::custody::AnnounceReboot;
use crate::registry::ActorRegistry;
use crate::shared::lifecycle::ShutDown;
use crate::shared::lifecycle::machine::{Exit, Phase};
use crate::shared::supervise::until_answered;

/// Requests a power-off, and returns once the boot actor has accepted it. If the node is provisioning, this
/// waits for that to finish.
pub async fn press_power_button(registry: &ActorRegistry) {
    loop {
        let _ = registry.facts.node.watch().wait_for(|node| node.phase != Phase::Provisioning).await;
        if !registry.facts.node.get().phase.is_going_down() {
            let _ = tokio::time::timeout(ANNOUNCE_TIMEOUT, registry.custody.ask(AnnounceReboot)).await;
        }
        let request = ShutDown { exit: Exit::PowerOff, why: "power button".into() };
        if until_answered(|| registry.boot.ask(request.clone())).await.is_ok() {
            return;
        }
    }
}
