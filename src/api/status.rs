//! `GET /v1/agent/status` and `GET /v1/agent/health`: the boot actor's status of the node, together with
//! the machine's uptime and its use of disk and memory.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::boot::{GetStatus, NodeStatus};
use orama_actors::update::GetUpdate;
use orama_protocol::agent::{AgentStatus, Health, Status};
use orama_protocol::update::UpdateStatus;

use super::list::LastList;
use super::{NodeContext, unavailable};
use crate::console::uptime_seconds;
use crate::diagnosis::Sources;
use crate::facts;

/// A status reads /proc and WireGuard, so PID 1 makes at most one in this time.
const FRESH: Duration = Duration::from_millis(100);

/// The last status.
#[derive(Default)]
pub struct Last {
    made: tokio::sync::Mutex<Option<(Instant, Status)>>,
    outdated: AtomicBool,
}

impl Last {
    /// Discards the cached status after a command, so that the next one shows its effect.
    pub fn outdate(&self) {
        self.outdated.store(true, Ordering::Relaxed);
    }
}

pub async fn status(
    request: HttpRequest,
    node: web::Data<NodeContext>,
    last: web::Data<Last>,
    list: web::Data<LastList>,
) -> HttpResponse {
    let mut made = last.made.lock().await;
    let outdated = last.outdated.swap(false, Ordering::Relaxed);
    let fresh = match made.take().filter(|(at, _)| !outdated && orama_runtime::elapsed(at) < FRESH) {
        Some(fresh) => fresh,
        None => match node.registry.boot.ask(GetStatus).await {
            Ok(state) => {
                let update = node.registry.update.ask(GetUpdate).await.ok();
                (orama_runtime::now(), to_wire(&node, state, update))
            }
            Err(error) => return unavailable(error),
        },
    };
    let mut reply = made.insert(fresh).1.clone();
    reply.source_date = request.app_data::<web::Data<Sources>>().and_then(|sources| sources.source_date);
    match (request.query_string().strip_prefix("peers="), &mut reply.wireguard) {
        (Some("none"), interface) => *interface = None,
        (Some(digest), Some(interface)) => list.retain_unusual(digest, &mut interface.peers),
        (None, _) | (_, None) => {}
    }
    HttpResponse::Ok().json(reply)
}

pub async fn health(node: web::Data<NodeContext>) -> HttpResponse {
    match node.registry.boot.ask(GetStatus).await {
        Ok(state) => {
            let services: BTreeMap<String, bool> =
                state.services.into_iter().map(|(name, service)| (name, service.healthy)).collect();
            HttpResponse::Ok().json(Health { healthy: state.healthy, services })
        }
        Err(error) => unavailable(error),
    }
}

fn to_wire(node: &NodeContext, state: NodeStatus, update: Option<UpdateStatus>) -> Status {
    let known = &node.registry.facts;
    let ((custody, peers_revision), named_alarms, trials) =
        (known.keys.custody().unzip(), known.alarms.active(), known.profiles.trials());
    let reason = trials.iter().fold(state.reason, |reason, trial| match trial.service() {
        Some(service) => format!("{reason}; {} of {service}", trial.doing()),
        None => format!("{reason}; {}", trial.doing()),
    });
    let has_replica = |name: &&String| known.profiles.policy(name).is_some_and(|it| it.has_replicated_data());
    let replicas = state.services.keys().filter(has_replica).cloned().collect();
    Status {
        node_id: state.node_id,
        version: node.version.to_string(),
        phase: state.phase.name().into(),
        reason,
        healthy: state.healthy,
        uptime_seconds: (uptime_seconds() - node.booted_seconds) as u64,
        boot_id: node.boot_id.clone(),
        slot: node.slot.into(),
        secure_boot: node.secure_boot,
        tpm: (node.tpm_use)(),
        disk_percent: known.node.get().volume_ready.then(|| facts::disk_percent(&node.volume_root)).flatten(),
        clock: node.clock.borrow().clone(),
        firewall: node.firewall.rules(),
        wireguard: state.wireguard,
        unlock: state.unlock,
        peers_revision: peers_revision.unwrap_or(0),
        custody,
        held: known.keys.held(),
        alarms: named_alarms.iter().map(|alarm| alarm.text.clone()).collect(),
        named_alarms,
        services: state.services,
        agent: AgentStatus {
            version: env!("CARGO_PKG_VERSION").into(),
            rss_bytes: facts::rss_bytes(),
            root_processes: facts::root_processes(Path::new("/proc")),
            actor_restarts: state.actor_restarts,
        },
        update: update.as_ref().map(ToString::to_string).unwrap_or_default(),
        os_update: update,
        trials,
        source_date: None,
        minimum_age_hours: known.node.awaited_age_hours(),
        own_data: orama_actors::serving::own_data(known),
        replicas,
        sites: known.placement.shared_sites(),
    }
}
