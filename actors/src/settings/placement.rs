//! Decides on which nodes each service runs: on control-plane nodes unless the settings turn it off, and on a
//! worker only if they assign it. A service that no longer belongs here is stopped at once and keeps its
//! data, but a member of a Raft group keeps running until `membership` has removed it from the group.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_config::settings::Settings;
use orama_config::settings::services::Service;
use orama_policy::Policy;
use orama_protocol::alarms::AlarmName;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::roles::{CONTROL_PLANE_SECRETS, GATEWAY, NodeRole};

use super::latest::Latest;
use super::{Inputs, PUBLISHER};
use crate::service::seat::Seat;
use crate::services::{RestartServiceBecause, ServicesActor, StartService, StopService};
use crate::shared::facts::ServicePlacement;
use crate::shared::facts::placement::Placement;
use crate::shared::roles::NodeRoles;
use crate::shared::supervise::Link;

/// A service of the running release, or one that the settings declare.
#[derive(Clone)]
pub struct Shipped {
    pub policy: Arc<Policy>,
    pub release: Arc<ReleaseProfile>,
}

/// The services that the settings place, and the volume that holds their state.
pub(super) struct Placer {
    policies: Vec<Arc<Policy>>,
    /// For every service, the reason why it cannot be turned off, or `None` if it can.
    pub pinned: BTreeMap<String, Option<String>>,
    volume_root: PathBuf,
}

/// Returns the names of the secrets that a service needs. A replicated service also needs the secret with its
/// own name, which the agent uses to manage the group.
fn secrets(policy: &Policy) -> BTreeSet<String> {
    let own = policy.cluster.membership.as_ref().map(|_| policy.name.as_str());
    policy.secrets().into_iter().chain(own).map(str::to_owned).collect()
}

fn controls_cluster(policy: &Policy) -> bool {
    secrets(policy).iter().chain([&policy.name]).any(|name| CONTROL_PLANE_SECRETS.contains(&name.as_str()))
}

fn is_assigned(settings: &Settings, node_id: &str, policy: &Policy) -> bool {
    settings.assigns(node_id, &policy.name) && !controls_cluster(policy)
}

/// Returns whether these settings would run the service on that node as a worker.
pub(super) fn runs_on_worker(settings: &Settings, node_id: &str, policy: &Policy) -> bool {
    Placement::ON_EVERY_NODE.contains(&policy.name.as_str()) || is_assigned(settings, node_id, policy)
}

/// Returns whether this node has been promoted, but is still a worker because it lacks the cluster secret.
pub(super) fn awaits_secret(placement: &ServicePlacement, roles: &NodeRoles) -> bool {
    placement.is_own_role(NodeRole::Worker) && roles.own_appointment() == Some(NodeRole::ControlPlane)
}

impl Placer {
    pub fn new<'a>(shipped: impl Iterator<Item = &'a Shipped>, volume_root: &Path) -> Self {
        let off = Service { run: Some(false), ..Service::default() };
        let policies: Vec<_> = shipped.map(|shipped| Arc::clone(&shipped.policy)).collect();
        let why = |policy: &Policy| {
            let mut users = policies.iter().filter(|other| other.after.contains(&policy.name));
            let user = users.find(|other| off.check_placement(other).is_err());
            let needed = user.map(|user| format!("cannot turn off {}: {} needs it", policy.name, user.name));
            off.check_placement(policy).err().or(needed)
        };
        let pinned = policies.iter().map(|policy| (policy.name.clone(), why(policy))).collect();
        Self { policies, pinned, volume_root: volume_root.into() }
    }

    fn place(&self, latest: &Latest, workers: BTreeSet<String>) -> Placement {
        let settings = &latest.settings;
        let named: BTreeSet<&String> =
            settings.members.values().flatten().chain(settings.node.keys()).collect();
        let place = |(name, _): (&String, _)| {
            let runs = |node_id: &str| settings.service_on(node_id, name).run != Some(false);
            let usual = runs("");
            let others = named.iter().filter(|node_id| runs(node_id) != usual);
            (name.clone(), (usual, others.map(|node_id| (*node_id).clone()).collect()))
        };
        let assign = |node_id: &&String| {
            let own = self.policies.iter().filter(|it| is_assigned(settings, node_id, it));
            ((*node_id).clone(), own.map(|policy| (policy.name.clone(), secrets(policy))).collect())
        };
        Placement {
            revision: latest.sequence,
            images: latest.deployed_images(),
            awaits_record: !latest.awaited.is_empty(),
            control_plane: self.pinned.iter().filter(|(_, why)| why.is_none()).map(place).collect(),
            workers,
            assigned: named.iter().map(assign).collect(),
            retiring: BTreeSet::new(),
            homes: latest.homes.clone(),
        }
    }

    /// Publishes the placement, and starts and stops services to match. Returns false if a message could not
    /// be sent to the services actor.
    pub fn apply(&self, inputs: &Inputs, services: &Link<ServicesActor>, latest: &Latest) -> bool {
        let before: Vec<bool> = self.pinned.keys().map(|name| inputs.placement.runs_here(name)).collect();
        let forwarded = inputs.placement.forwards_only(GATEWAY);
        self.publish(inputs, latest);
        let mut is_sent = true;
        for (name, ran) in self.pinned.keys().cloned().zip(before) {
            let sent = match (ran, inputs.placement.runs_here(&name)) {
                (true, false) => services.tell(StopService { name }),
                (false, true) => services.tell(StartService { name }),
                (true, true) if name == GATEWAY && forwarded != inputs.placement.forwards_only(GATEWAY) => {
                    services.tell(RestartServiceBecause { name, why: "the node's role changed".into() })
                }
                (true, true) | (false, false) => Ok(()),
            };
            is_sent &= sent.is_ok();
        }
        is_sent
    }

    pub fn publish(&self, inputs: &Inputs, latest: &Latest) {
        let settings = &latest.settings;
        let node_id = inputs.node.variables().map(|variables| variables.node_id).unwrap_or_default();
        let mut placement = self.place(latest, inputs.roles.workers(&self.volume_root));
        let is_worker = placement.workers.contains(&node_id);
        let is_retiring = |policy: &&Arc<Policy>| {
            policy.cluster.membership.is_some()
                && !placement.runs_on(&node_id, &policy.name)
                && Seat::of(&policy.name, &self.volume_root).may_be_member()
        };
        let retiring = self.policies.iter().filter(is_retiring).map(|policy| policy.name.clone()).collect();
        placement.retiring = retiring;
        inputs.placement.publish(PUBLISHER, placement);
        inputs.statements.take_secrets(PUBLISHER, !is_worker);

        let is_refused = |it: &&Arc<Policy>| {
            settings.assigns(&node_id, &it.name) && !runs_on_worker(settings, &node_id, it)
        };
        let refused = self.policies.iter().filter(|_| is_worker).find(is_refused).map(|policy| {
            let next = "promote the node, or take the service off it with `orama service disable`";
            format!("cannot run {} on a worker: it uses a secret of the control plane; {next}", policy.name)
        });
        let own = settings.clone().for_node(&node_id, Default::default()).services.0;
        // An unknown service may be turned off, so that the owner can do so before the release that adds it.
        let unknown = own.iter().find(|(name, it)| !self.pinned.contains_key(*name) && it.run != Some(false));
        let unknown = unknown.map(|(name, _)| {
            let next =
                "remove it from [services] with `orama config unset`, or install the release that has it";
            format!("the settings name {name}, which is no service of this node; {next}")
        });
        inputs.alarms.raise_or_clear(AlarmName::SERVICES, refused.or(unknown));
    }
}
