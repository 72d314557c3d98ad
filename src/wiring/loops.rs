//! The agent's background loops, and what happens when one keeps failing. It raises an alarm and is still
//! restarted, because a reboot locks the volume, and a small cluster may then need its owner. Only a failing
//! API reboots the node, as most actors do, since without it no operator sees the alarm or can send a
//! command.
//!
//! The actors that follow the owner's statements get the same input on all nodes, so rebooting for them would
//! take all nodes down together and repeatedly. They reboot only a release on trial, so that it is rolled
//! back.

use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Server;
use orama_actors::shared::logs::{Logs, durable};
use orama_actors::shared::ports::Slots;
use orama_actors::shared::supervise::INTENSITY;
use orama_protocol::alarms::AlarmName;
use orama_runtime::{Policy, Task};

use super::ActorParts;
use crate::api::NodeContext;
use crate::diagnosis::Sources;

const CHECK_EVERY: Duration = Duration::from_secs(5);

pub fn watch_tasks(actors: &ActorParts, slots: Arc<dyn Slots>) {
    let (registry, node) = (actors.registry.clone(), actors.clone());
    actors.registry.facts.tasks.forever("task-alarm", async move || {
        loop {
            let (facts, actor) = (&registry.facts, registry.restarts.tasks().failing());
            let failing = actor.clone().or_else(|| facts.tasks.failing());
            facts.alarms.raise_or_clear(
                AlarmName::TASKS,
                failing.map(|what| format!("{what}; run `orama node doctor`")),
            );
            let slots = Arc::clone(&slots);
            let rolls_back = move || slots.on_trial() && slots.can_roll_back() == Ok(true);
            if let Some(why) = actor
                && !orama_actors::service::replicas::has_fork(facts)
                && orama_runtime::blocking(rolls_back).await.unwrap_or(false)
            {
                node.reboot(&why).await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    });
}

pub fn scrub_volume(actors: &ActorParts) {
    let (volume, facts) = (Arc::clone(&actors.volume), actors.registry.facts.clone());
    let scrub = move || orama_actors::unlock::scrub_periodically(Arc::clone(&volume), facts.clone());
    actors.registry.facts.tasks.forever("scrub", scrub);
}

pub fn follow_data_commands(actors: &ActorParts) {
    let (facts, services) = (actors.registry.facts.clone(), actors.registry.services.clone());
    let follow = move || orama_actors::services::follow_data_commands(facts.clone(), services.clone());
    actors.registry.facts.tasks.forever("service-data", follow);
}

pub fn discard_restore_leftovers(actors: &ActorParts) {
    let (facts, root) = (actors.registry.facts.clone(), actors.volume.root().to_owned());
    let discard = move || crate::api::files::discard_leftovers(facts.clone(), root.clone());
    actors.registry.facts.tasks.until_done("restore-leftovers", discard);
}

/// Syncs the services' logs for as long as the volume is open.
pub fn sync_logs(actors: &ActorParts, logs: Logs) {
    let facts = actors.registry.facts.clone();
    actors.registry.facts.tasks.until_done("log-sync", async move || {
        let (mut node, resumed) = (facts.node.watch(), logs.clone());
        let mut is_open = node.wait_for(|node| node.volume_ready).await.is_ok();
        let marker = durable::attempt(move || resumed.resume()).await;
        while is_open {
            let closed = node.wait_for(|node| !node.volume_ready);
            is_open = tokio::time::timeout(durable::SYNC_EVERY, closed).await.is_err();
            for log in logs.take_unsynced() {
                durable::attempt(move || durable::sync(&log)).await;
            }
        }
        durable::attempt(move || marker.map_or(Ok(()), durable::Marker::remove)).await;
    });
}

pub fn start_api(actors: &ActorParts, node: NodeContext, sources: Sources) {
    let policy = Policy { intensity: INTENSITY, gives_up: true, ..Policy::FOREVER };
    let (task, reboot) = (actors.registry.facts.tasks.add(Task::new("api", policy)), actors.escalate());
    orama_runtime::spawn("api", async move {
        let serve = || super::serve_api(node.clone(), sources.clone());
        task.supervise(serve).await.unwrap_or_else(reboot);
    });
}

/// Runs a server, and stops it when this future is dropped. Merely dropping a [`Server`] would leave its
/// threads running and its port bound.
pub async fn run_server(server: Server) -> std::io::Result<()> {
    struct Stop(actix_web::dev::ServerHandle);
    impl Drop for Stop {
        fn drop(&mut self) {
            // The call sends the command; the future only waits for its completion.
            drop(self.0.stop(false));
        }
    }
    let _stop = Stop(server.handle());
    orama_runtime::spawn("server", server).await?
}
