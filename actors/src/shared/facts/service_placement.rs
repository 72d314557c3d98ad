//! Which nodes run a service, and which of them takes its connections. The settings actor writes the former, and
//! `serving` the latter. `scheduler` writes which of them have an instance, if the profile limits their number.
//! Changes wake the watchers of the profiles.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use orama_config::settings::homes::Home;
use orama_policy::{Policy, State};
use orama_protocol::roles::NodeRole;

use super::allocations::{Allocations, InstanceState, VersionElsewhere};
use super::placement::{Assignment, Holder, Placement, ServingNodes};
use super::publisher::{self, Publisher};
use super::{GATEWAY, LocalNode, Member, REGISTRY, ServiceProfiles};

/// A handle to the placement of the services.
#[derive(Clone)]
pub struct ServicePlacement(Arc<Inner>);

struct Inner {
    node: LocalNode,
    profiles: ServiceProfiles,
}

/// While this exists, no service with unshared data is placed on this node.
#[must_use]
pub struct ClosedToData(ServiceProfiles);

impl ClosedToData {
    pub fn until_reboot(self) {
        std::mem::forget(self);
    }
}

impl Drop for ClosedToData {
    fn drop(&mut self) {
        self.0.channel().send_modify(|profiles| profiles.closed_by -= 1);
    }
}

impl ServicePlacement {
    pub(super) fn new(node: &LocalNode, profiles: &ServiceProfiles) -> Self {
        Self(Arc::new(Inner { node: node.clone(), profiles: profiles.clone() }))
    }

    /// Returns whether the service is placed on that node, which may be only a standby.
    pub fn runs_on(&self, node_id: &str, service: &str) -> bool {
        self.0.profiles.channel().borrow().runs_on(node_id, service)
    }

    /// Returns whether the service is placed on this node and it is no standby, or it is still leaving the Raft group.
    pub fn runs_here(&self, service: &str) -> bool {
        let own_id = self.0.node.variables().map(|own| own.node_id);
        self.0.profiles.channel().borrow().runs_here(own_id.as_deref(), service)
    }

    /// Returns whether the service is placed on this node, which has none of its instances now.
    pub(crate) fn is_standby(&self, service: &str) -> bool {
        let Some(own) = self.0.node.variables() else { return false };
        let profiles = self.0.profiles.channel().borrow();
        profiles.lacks_instance(service) && profiles.runs_on(&own.node_id, service)
    }

    /// Returns whether the service runs on all its nodes, and this one is still asking the others for their version.
    pub(crate) fn is_asking_for_version(&self, service: &str) -> bool {
        let can_ask = self.is_standby(service) && self.0.node.get().listed;
        let profiles = self.0.profiles.channel().borrow();
        let is_undecided =
            profiles.allocations.get(service).is_none_or(|it| it.own.state == InstanceState::Claiming);
        can_ask && is_undecided && profiles.instance_count(service).is_none()
    }

    pub(crate) fn allocations(&self) -> Allocations {
        self.0.profiles.channel().borrow().allocations.clone()
    }

    pub(crate) fn versions_elsewhere(&self) -> BTreeMap<String, VersionElsewhere> {
        let profiles = self.0.profiles.channel().borrow();
        profiles.allocations.iter().map(|(name, it)| (name.clone(), it.elsewhere)).collect()
    }

    /// Keeps deployed services without data from starting until the next [`Self::publish_allocations`].
    pub(crate) fn await_allocations(&self, _: Publisher<publisher::Scheduler>) {
        self.0.profiles.channel().send_modify(|profiles| profiles.awaits_scheduler = true);
    }

    pub(crate) fn publish_allocations(&self, _: Publisher<publisher::Scheduler>, allocations: Allocations) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let is_changed = profiles.awaits_scheduler || profiles.allocations != allocations;
            (profiles.awaits_scheduler, profiles.allocations) = (false, allocations);
            is_changed
        });
    }

    /// Keeps services with unshared data off this node, whatever later settings say. Fails with the name of one that
    /// is placed here already.
    pub(crate) fn close(&self, _: Publisher<publisher::Serving>) -> Result<ClosedToData, String> {
        let (own_id, mut placed) = (self.0.node.variables().map(|own| own.node_id), None);
        self.0.profiles.channel().send_if_modified(|profiles| {
            let is_placed = |name: &&String| {
                profiles.has_unshared_data(name) && profiles.runs_here(own_id.as_deref(), name)
            };
            placed = profiles.services.keys().find(is_placed).cloned();
            profiles.closed_by += usize::from(placed.is_none());
            false
        });
        placed.map_or_else(|| Ok(ClosedToData(self.0.profiles.clone())), Err)
    }

    /// The other nodes that run the service.
    pub(crate) fn others_running(&self, service: &str) -> Vec<Member> {
        let mut members = self.0.node.get().members;
        members.retain(|member| member.is_node && self.runs_on(&member.node_id, service));
        members
    }

    pub(crate) fn runs_only_at_home(&self, service: &str) -> bool {
        self.0.profiles.channel().borrow().runs_only_at_home(service)
    }

    /// Returns the services that run only at their home, which is another node.
    pub(crate) fn away_from_home(&self) -> BTreeSet<String> {
        let (node_id, profiles) =
            (self.0.node.variables().map(|it| it.node_id), self.0.profiles.channel().borrow());
        let is_away = |name: &&String| node_id.as_ref().is_some_and(|own| profiles.is_away(own, name));
        profiles.services.keys().filter(is_away).cloned().collect()
    }

    pub(crate) fn lacks_home(&self, service: &str) -> bool {
        self.runs_here(service) && self.0.profiles.channel().borrow().lacks_home(service)
    }

    /// Returns the owner's record of the service's home.
    pub fn home(&self, service: &str) -> Option<Home> {
        self.0.profiles.channel().borrow().placement.homes.get(service).cloned()
    }

    /// Returns the machine whose copy of the service's data counts, even if it is gone.
    pub(crate) fn holder(&self, service: &str) -> Option<Holder> {
        self.0.profiles.policy(service).filter(|policy| policy.state() == State::OneCopy)?;
        let recorded = self.home(service).map(|home| Holder { node_id: home.node, public_key: home.key });
        recorded.or_else(|| {
            self.0.profiles.channel().borrow().serving_record.as_ref()?.services.get(service).cloned()
        })
    }

    /// Returns whether a connection to the service that names no node may go to this one.
    pub fn serves(&self, node_id: &str, service: &str) -> bool {
        let profiles = self.0.profiles.channel().borrow();
        let is_allowed = profiles.serving.get(service).is_none_or(|only| only.as_deref() == Some(node_id));
        is_allowed && !profiles.awaits_serving(service) && profiles.runs_on(node_id, service)
    }

    /// Like [`Self::serves`], but false for a standby. While no instance is known, it is true for all of them, so that
    /// the service's name still resolves.
    pub fn serves_now(&self, node_id: &str, service: &str) -> bool {
        let is_destination = {
            let profiles = self.0.profiles.channel().borrow();
            let allocation = profiles.instance_count(service).and(profiles.allocations.get(service));
            allocation
                .is_none_or(|it| it.destinations.is_empty() || it.destinations.iter().any(|it| it == node_id))
        };
        is_destination && self.serves(node_id, service)
    }

    /// Returns the one node that takes the connections to a service with unshared data.
    pub(crate) fn serving_node(&self, service: &str) -> Option<String> {
        self.0.profiles.channel().borrow().serving.get(service)?.clone()
    }

    /// Returns this node's added, deployed and public services that other nodes serve too, each with the ids of those.
    pub fn shared_sites(&self) -> BTreeMap<String, Vec<String>> {
        let is_application = |it: &Policy| {
            it.public_port().is_some() || self.0.profiles.is_declared(&it.name) && it.job().is_none()
        };
        let public = self
            .0
            .profiles
            .policies()
            .into_iter()
            .filter(|it| is_application(it) && self.runs_here(&it.name));
        let others = |name: &str| {
            let ids = self.others_running(name).into_iter().map(|member| member.node_id);
            Vec::from_iter(ids.filter(|node_id| self.serves_now(node_id, name)))
        };
        let is_served_here =
            |name: &str| self.0.node.variables().is_some_and(|own| self.serves(&own.node_id, name));
        let sites =
            public.filter(|it| is_served_here(&it.name)).map(|it| (it.name.clone(), others(&it.name)));
        sites.filter(|(_, others)| !others.is_empty()).collect()
    }

    /// Returns the id and address of this node and the others: the control plane before the workers, then by
    /// address. Every node has the same order.
    pub fn nodes_in_order(&self) -> Vec<(String, Ipv4Addr)> {
        let node = self.0.node.get();
        let others =
            node.members.into_iter().filter(|it| it.is_node && !node.departed.contains_key(&it.node_id));
        let own = node.identity.into_iter().map(|own| (own.node_id, own.wg_ip));
        let mut nodes = Vec::from_iter(own.chain(others.map(|it| (it.node_id, it.wg_ip))));
        nodes.sort_by_key(|(node_id, address)| (self.is_worker(node_id), *address));
        nodes
    }

    pub(crate) fn assignment_of(&self, service: &str) -> Assignment {
        self.0.profiles.channel().borrow().placement.assignment_of(service)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.0.profiles.channel().borrow().placement.revision
    }

    pub(crate) fn serving_record(&self) -> Option<ServingNodes> {
        self.0.profiles.channel().borrow().serving_record.clone()
    }

    pub(crate) fn publish_serving_record(&self, _: Publisher<publisher::Serving>, record: ServingNodes) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let before = profiles.serving_record.replace(record);
            before.as_ref().map(|it| &it.services) != profiles.serving_record.as_ref().map(|it| &it.services)
        });
    }

    /// `considered` also has the services whose instances have turned out to be interchangeable.
    pub(crate) fn publish_serving(
        &self,
        _: Publisher<publisher::Serving>,
        serving: BTreeMap<String, Option<String>>,
        considered: BTreeSet<String>,
    ) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let is_changed = (&serving, &considered) != (&profiles.serving, &profiles.considered);
            (profiles.serving, profiles.considered) = (serving, considered);
            is_changed
        });
    }

    /// Returns the ids of all workers, including this node's if it is one.
    pub fn workers(&self) -> BTreeSet<String> {
        self.0.profiles.channel().borrow().placement.workers.clone()
    }

    pub fn is_worker(&self, node_id: &str) -> bool {
        self.0.profiles.channel().borrow().placement.workers.contains(node_id)
    }

    pub(crate) fn is_own_role(&self, role: NodeRole) -> bool {
        NodeRole::worker_if(self.0.node.variables().is_some_and(|own| self.is_worker(&own.node_id))) == role
    }

    /// Returns whether `service` is the gateway of a worker, which gets no secret and may not change the
    /// mesh.
    pub fn forwards_only(&self, service: &str) -> bool {
        service == GATEWAY && self.is_own_role(NodeRole::Worker) && !self.runs_here(REGISTRY)
    }

    pub(crate) fn is_retiring(&self) -> bool {
        !self.0.profiles.channel().borrow().placement.retiring.is_empty()
    }

    /// Returns the names of the secrets that the worker `node_id` gets.
    pub(crate) fn assigned_secrets(&self, node_id: &str) -> BTreeSet<String> {
        let assigned = &self.0.profiles.channel().borrow().placement.assigned;
        assigned.get(node_id).into_iter().flat_map(BTreeMap::values).flatten().cloned().collect()
    }

    pub(crate) fn publish_workers(&self, _: Publisher<publisher::Custody>, workers: BTreeSet<String>) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            profiles.workers.set_changed(workers);
            let workers = profiles.workers.get().clone();
            std::mem::replace(&mut profiles.placement.workers, workers) != profiles.placement.workers
        });
    }

    pub(crate) fn publish(&self, _: Publisher<publisher::Settings>, placement: Placement) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            profiles.workers.set_base(placement.workers.clone());
            std::mem::replace(&mut profiles.placement, placement) != profiles.placement
        });
    }
}
