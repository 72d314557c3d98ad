//! Keeps a service whose profile has `instances = N` running on N of the nodes on which the settings place it. This loop
//! polls those nodes, and publishes whether this one has an instance. `machine` makes that decision, `contacts` judges
//! silent peers, and the services actor starts and stops the process.
//!
//! It stores nothing: after a boot a node has no instance, and starts one only if one is missing and its version is not
//! outdated. That also holds back a service that runs on all its nodes. Replies are hints. One counts only for a service
//! that the settings place on its sender, and can name only a version that the settings have.

mod contacts;
mod machine;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use actix_web::{HttpResponse, web};
use futures_util::future::join_all;
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::roles::NodeRole;
use orama_protocol::routes::INSTANCES;
use orama_release::Hash;
use tokio::time::sleep;

use self::contacts::{Contacts, Polled};
use self::machine::{Slot, View};
use crate::shared::facts::allocations::{
    Allocation, Allocations, InstanceReport, InstanceReports, InstanceState,
};
use crate::shared::facts::images::ImageState;
use crate::shared::facts::origin::Root;
use crate::shared::facts::{
    Facts, LocalImages, LocalNode, NodeIntentions, ServicePlacement, ServiceProfiles, ServiceStates,
};
use crate::shared::peers;

crate::shared::facts::claim_publisher!(Scheduler);

/// The pause between two polls grows by this for each peer, within the two bounds below.
const PAUSE_PER_PEER: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// A change on this node ends the pause, but not before this time.
const PAUSE_AFTER_CHANGE: Duration = Duration::from_millis(100);

/// The subjects that the loop uses. It publishes the allocations in `placement`.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    images: LocalImages,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, intentions, profiles, placement, images, states, .. } = facts.clone();
        Self { node, intentions, profiles, placement, images, states }
    }
}

/// Starts the loop. Without it, no service with a number of instances runs on this node.
pub fn start(facts: &Facts) {
    let inputs = Inputs::from(facts);
    inputs.placement.await_allocations(PUBLISHER);
    facts.tasks.forever("scheduler", async move || follow(&inputs).await);
}

pub(crate) fn routes(config: &mut web::ServiceConfig) {
    config.route(INSTANCES.path, web::get().to(answer));
}

async fn answer(facts: web::Data<Facts>) -> HttpResponse {
    let allocations = facts.placement.allocations().into_iter();
    let own =
        allocations.filter(|(_, it)| it.own != InstanceReport::default()).map(|(name, it)| (name, it.own));
    HttpResponse::Ok().json(InstanceReports::from_iter(own))
}

async fn follow(inputs: &Inputs) {
    let mut node = inputs.node.watch();
    if node.wait_for(|now| now.volume_ready && inputs.node.knows_members(now)).await.is_err() {
        return;
    }
    let mut changes = inputs.profiles.watch();
    // After a restart of this loop, the node keeps its instances.
    let published = inputs.placement.allocations().into_iter();
    let slots = published.map(|(name, allocation)| (name, Slot::new(allocation.own.state))).collect();
    let mut scheduler = Scheduler { inputs, slots, contacts: Contacts::default() };
    loop {
        changes.mark_unchanged();
        // A service that appears during the poll waits for the next one, which asks its nodes too.
        let scheduled = scheduled_services(inputs);
        let poll = join_all(peers_to_ask(inputs, &scheduled).into_iter().map(|peer| ask(inputs, peer))).await;
        let pause = (PAUSE_PER_PEER * poll.len() as u32).clamp(PAUSE_MIN, PAUSE_MAX);
        scheduler.decide(&scheduled, poll);
        sleep(PAUSE_AFTER_CHANGE).await;
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(pause - PAUSE_AFTER_CHANGE), if !scheduled.is_empty() => {}
        }
    }
}

/// Returns the names of the services that have a number of instances, or that this node holds back.
fn scheduled_services(Inputs { profiles, placement, .. }: &Inputs) -> Vec<String> {
    let mut policies = profiles.policies();
    policies.retain(|policy| policy.instance_count().is_some() || placement.is_standby(&policy.name));
    policies.iter().map(|policy| policy.name.clone()).collect()
}

/// Returns the nodes on which one of these services is placed, and the control plane, which shows whether this node is
/// cut off.
fn peers_to_ask(Inputs { node, placement, .. }: &Inputs, services: &[String]) -> Vec<(String, Ipv4Addr)> {
    let Some(own) = node.variables().filter(|_| !services.is_empty()) else { return Vec::new() };
    let is_asked = |node_id: &str| {
        !placement.is_worker(node_id) || services.iter().any(|service| placement.runs_on(node_id, service))
    };
    let mut nodes = placement.nodes_in_order();
    nodes.retain(|(node_id, _)| *node_id != own.node_id && is_asked(node_id));
    nodes
}

async fn ask(inputs: &Inputs, (node_id, address): (String, Ipv4Addr)) -> Polled {
    let reply = peers::request(address, INSTANCES).send::<InstanceReports>().await;
    let is_control_plane = !inputs.placement.is_worker(&node_id);
    Polled { node_id, is_control_plane, reply: reply.ok().map(Option::unwrap_or_default) }
}

struct Scheduler<'a> {
    inputs: &'a Inputs,
    slots: BTreeMap<String, Slot>,
    contacts: Contacts,
}

/// This node's state at the end of a poll.
struct Local {
    node_id: String,
    is_stopping: bool,
    statuses: BTreeMap<String, ServiceStatus>,
    versions: BTreeMap<String, Vec<Hash>>,
    published: Allocations,
}

impl Local {
    fn of(inputs: &Inputs) -> Option<Self> {
        let statuses = inputs.states.services();
        // `orama node command stop` without a service leaves the node in its phase.
        let is_all_stopped =
            !statuses.is_empty() && statuses.values().all(|it| it.state == ServiceState::Stopped);
        let is_stopping = is_all_stopped
            || inputs.node.check_running().is_err()
            || inputs.intentions.is_going_down()
            || inputs.intentions.is_leaving();
        Some(Self {
            node_id: inputs.node.variables()?.node_id,
            is_stopping,
            statuses,
            versions: inputs.images.deployed().unwrap_or_default(),
            published: inputs.placement.allocations(),
        })
    }
}

impl Scheduler<'_> {
    /// Publishes the allocation of each deployed service. `polled` are those whose nodes the poll has asked.
    fn decide(&mut self, polled: &[String], poll: Vec<Polled>) {
        let (inputs, now) = (self.inputs, orama_runtime::now());
        self.contacts.update(poll, inputs.placement.is_own_role(NodeRole::ControlPlane), now);
        let Some(local) = Local::of(inputs) else { return };
        let mut allocations = Allocations::new();
        for policy in inputs.profiles.policies() {
            let name = &policy.name;
            let Some(Root::Deployed(image)) = inputs.profiles.root(name) else { continue };
            let is_placed = inputs.placement.runs_on(&local.node_id, name);
            let slot = self.slots.get(name).copied().filter(|_| is_placed).unwrap_or_default();
            let (slot, allocation) = match policy.instance_count() {
                Some(wanted) if polled.contains(name) => {
                    let view = self.view(&local, name, image, wanted);
                    let next = machine::step(slot, &view, now);
                    log_change(name, slot.state, next.state);
                    (next, machine::allocation(next.state, &view))
                }
                Some(_) => (slot, local.published.get(name).cloned().unwrap_or_default()),
                // It runs on all its nodes. Recording that keeps it running if a revision gives it a number.
                None if is_placed && image.is_some() => {
                    let view = self.view(&local, name, image, u8::MAX);
                    let next = match inputs.placement.is_standby(name) {
                        true if polled.contains(name) => machine::step_on_all_nodes(slot, &view, now),
                        true => slot,
                        false => Slot::new(InstanceState::Running),
                    };
                    (
                        next,
                        Allocation {
                            own: view.report(next.state),
                            is_complete: true,
                            ..Allocation::default()
                        },
                    )
                }
                None => continue,
            };
            self.slots.insert(name.clone(), slot);
            allocations.insert(name.clone(), allocation);
        }
        self.slots.retain(|name, _| allocations.contains_key(name));
        inputs.placement.publish_allocations(PUBLISHER, allocations);
    }

    fn view<'a>(&'a self, local: &'a Local, service: &'a str, image: Option<Hash>, wanted: u8) -> View<'a> {
        let Inputs { profiles, placement, .. } = self.inputs;
        let (peers, has_unknown_peer) =
            self.contacts.reports_of(service, |node_id| placement.runs_on(node_id, service));
        let is_on_trial = profiles.is_on_trial(service);
        let before_trial = || local.published.get(service)?.own.image;
        let image_state = self.image_state(service, image);
        // A new node must not wait for an image that its peers lack too.
        let is_lacking = matches!(image_state, Some(ImageState::Missing | ImageState::Failed(_)));
        let has_credentials = profiles.has_credentials(service);
        View {
            service,
            wanted: wanted.into(),
            versions: local.versions.get(service).map_or(&[], Vec::as_slice),
            own_id: &local.node_id,
            own_image: if is_on_trial { before_trial() } else { image.filter(|_| !is_lacking) },
            own_revision: profiles.revision_sum(service),
            has_given_up: profiles.has_given_up(service),
            is_profile_behind: profiles.is_profile_behind(service),
            can_start: has_credentials && matches!(image_state, Some(ImageState::Installed(_))),
            is_verifying: has_credentials && image.is_some() && image_state.is_none(),
            // A service that comes `after` one with a home takes connections only there.
            must_vacate: local.is_stopping || !placement.serves(&local.node_id, service),
            is_healthy: local.statuses.get(service).is_some_and(|status| status.healthy),
            is_on_trial,
            peers,
            has_unknown_peer,
        }
    }

    /// Returns the state of the service's image. That of a first version which waits for its task counts, since the task
    /// runs on a node with an instance.
    fn image_state(&self, service: &str, image: Option<Hash>) -> Option<ImageState> {
        let awaited = || self.inputs.profiles.awaited_version(service)?.active.root.image();
        self.inputs.images.state(service, image.or_else(awaited)?)
    }
}

fn log_change(service: &str, before: InstanceState, after: InstanceState) {
    if !before.has_instance() && after.has_instance() {
        tracing::info!(service, "this node takes a missing instance");
    } else if before.has_instance() && !after.has_instance() {
        tracing::info!(service, "this node gives up its instance, since other nodes have enough");
    }
}

#[cfg(test)]
mod tests;
