//! On which nodes each service runs: on the control plane unless the settings turn it off, on a worker only if they
//! assign it. A service that no longer runs here is stopped at once and keeps its data, but a member of a Raft group
//! runs on until `service::retire` has taken it out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_config::settings::Settings;
use orama_config::settings::services::Service;
use orama_policy::Policy;
use orama_protocol::roles::{CONTROL_PLANE_SECRETS, NodeRole};

use super::{Latest, Shipped};
use crate::facts::Facts;
use crate::roles::{self, GATEWAY};
use crate::service::seat::Seat;
use crate::services::{EARLY_SERVICE, RestartServiceBecause, ServicesActor, StartService, StopService};
use crate::supervise::Link;

const ALARM: &str = "services";
const ON_EVERY_NODE: [&str; 2] = [EARLY_SERVICE, GATEWAY];
/// Between two looks of a promoted node for the cluster secret.
const PROMOTION_POLL: Duration = Duration::from_secs(1);

/// Every service of the release, and why it cannot be turned off.
type Pinned = BTreeMap<String, Option<String>>;

#[derive(Default, PartialEq)]
pub struct Placement {
    /// By service: whether it runs on the control plane, and the nodes where the opposite holds.
    control_plane: BTreeMap<String, (bool, BTreeSet<String>)>,
    pub(crate) workers: BTreeSet<String>,
    /// By node id, then by service: the secrets that it uses. It counts while that node is a worker.
    assigned: BTreeMap<String, BTreeMap<String, BTreeSet<String>>>,
    /// Services that run here only until this node has left their groups.
    pub(crate) retiring: BTreeSet<String>,
}

/// The services of the release, and the volume with their marks.
#[derive(Clone)]
struct Release {
    policies: Vec<Arc<Policy>>,
    pinned: Pinned,
    volume_root: PathBuf,
}

impl Placement {
    fn of(settings: &Settings, release: &Release, workers: BTreeSet<String>) -> Self {
        let named: BTreeSet<&String> =
            settings.members.values().flatten().chain(settings.node.keys()).collect();
        let place = |(name, _): (&String, _)| {
            let runs = |node_id: &str| settings.service_on(node_id, name).run != Some(false);
            let usual = runs("");
            let others = named.iter().filter(|node_id| runs(node_id) != usual);
            (name.clone(), (usual, others.map(|node_id| (*node_id).clone()).collect()))
        };
        let assign = |node_id: &&String| {
            let own = release.policies.iter().filter(|it| is_assigned(settings, node_id, it));
            ((*node_id).clone(), own.map(|policy| (policy.name.clone(), secrets(policy))).collect())
        };
        Self {
            control_plane: release.pinned.iter().filter(|(_, why)| why.is_none()).map(place).collect(),
            workers,
            assigned: named.iter().map(assign).collect(),
            retiring: BTreeSet::new(),
        }
    }

    pub fn runs_on(&self, node_id: &str, service: &str) -> bool {
        if self.workers.contains(node_id) {
            let is_assigned = self.assigned.get(node_id).is_some_and(|own| own.contains_key(service));
            return is_assigned || ON_EVERY_NODE.contains(&service);
        }
        self.control_plane.get(service).is_none_or(|(usual, others)| *usual != others.contains(node_id))
    }

    pub(crate) fn assigned_secrets(&self, node_id: &str) -> BTreeSet<String> {
        self.assigned.get(node_id).into_iter().flat_map(BTreeMap::values).flatten().cloned().collect()
    }
}

/// By their names. The agent uses the service's own for its group.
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

/// Whether these settings would run the service on that node as a worker.
pub(super) fn runs_on_worker(settings: &Settings, node_id: &str, policy: &Policy) -> bool {
    ON_EVERY_NODE.contains(&policy.name.as_str()) || is_assigned(settings, node_id, policy)
}

pub(super) fn pinned(shipped: &[Shipped]) -> Pinned {
    let off = Service { run: Some(false), ..Service::default() };
    let policies = || shipped.iter().map(|shipped| &*shipped.policy);
    let why = |policy: &Policy| {
        let mut users = policies().filter(|other| other.after.contains(&policy.name));
        let user = users.find(|other| off.check_placement(other).is_err());
        let needed = user.map(|user| format!("cannot turn off {}: {} needs it", policy.name, user.name));
        off.check_placement(policy).err().or(needed)
    };
    policies().map(|policy| (policy.name.clone(), why(policy))).collect()
}

pub(super) fn follow(facts: &Facts, services: &Link<ServicesActor>, shipped: &[Shipped], volume_root: &Path) {
    let policies = shipped.iter().map(|shipped| Arc::clone(&shipped.policy)).collect();
    let release = Release { policies, pinned: pinned(shipped), volume_root: volume_root.into() };
    let at_boot = release.clone();
    facts.on_volume_ready(move |facts| publish(facts, &at_boot));
    let (mut statements, mut machines) = (facts.statements().changes(), facts.watch_machines());
    let (facts, services) = (facts.clone(), services.clone());
    actix_rt::spawn(async move {
        loop {
            let awaits_secret = facts.is_own_role(NodeRole::Worker)
                && roles::own_appointment(&facts) == Some(NodeRole::ControlPlane);
            tokio::select! {
                Ok(()) = statements.changed() => {}
                Ok(()) = machines.changed() => {}
                () = tokio::time::sleep(PROMOTION_POLL), if awaits_secret => {}
                else => return,
            }
            if facts.node().volume_ready && !apply(&facts, &services, &release) {
                facts.raise_alarm("cannot start or stop a service as the settings say; reboot this node");
            }
        }
    });
}

/// Returns whether the services were told.
fn apply(facts: &Facts, services: &Link<ServicesActor>, release: &Release) -> bool {
    let before: Vec<bool> = release.pinned.keys().map(|name| facts.runs_here(name)).collect();
    let forwarded = facts.forwards_only(GATEWAY);
    publish(facts, release);
    let mut is_told = true;
    for (name, ran) in release.pinned.keys().cloned().zip(before) {
        let told = match (ran, facts.runs_here(&name)) {
            (true, false) => services.tell(StopService { name }),
            (false, true) => services.tell(StartService { name }),
            (true, true) if name == GATEWAY && forwarded != facts.forwards_only(GATEWAY) => {
                services.tell(RestartServiceBecause { name, why: "the node's role changed".into() })
            }
            (true, true) | (false, false) => Ok(()),
        };
        is_told &= told.is_ok();
    }
    is_told
}

fn publish(facts: &Facts, release: &Release) {
    let settings = Latest::of(facts).map(|Latest { settings, .. }| settings).unwrap_or_default();
    let node_id = facts.variables().map(|variables| variables.node_id).unwrap_or_default();
    let mut placement = Placement::of(&settings, release, roles::workers(facts, &release.volume_root));
    let is_worker = placement.workers.contains(&node_id);
    let is_retiring = |policy: &&Arc<Policy>| {
        policy.cluster.membership.is_some()
            && !placement.runs_on(&node_id, &policy.name)
            && Seat::of(&policy.name, &release.volume_root).may_be_member()
    };
    let retiring = release.policies.iter().filter(is_retiring).map(|policy| policy.name.clone()).collect();
    placement.retiring = retiring;
    facts.set_placement(placement);
    facts.statements().take_secrets(!is_worker);

    let is_refused =
        |it: &&Arc<Policy>| settings.assigns(&node_id, &it.name) && !runs_on_worker(&settings, &node_id, it);
    let refused = release.policies.iter().filter(|_| is_worker).find(is_refused).map(|policy| {
        format!(
            "cannot run {} on a worker: it uses a secret of the control plane; promote the node, or change \
             [services] with `orama config apply`",
            policy.name
        )
    });
    let own = settings.for_node(&node_id, Default::default()).services.0;
    // Turning off a service before the release that brings it is no mistake.
    let unknown = own.iter().find(|(name, it)| !release.pinned.contains_key(*name) && it.run != Some(false));
    let unknown = unknown.map(|(name, _)| {
        let next = "change [services] with `orama config apply`, or install the release that has it";
        format!("the settings name {name}, which is no service of this node; {next}")
    });
    match refused.or(unknown) {
        Some(problem) => facts.set_alarm(ALARM, &problem),
        None => facts.clear_alarm(ALARM),
    }
}
