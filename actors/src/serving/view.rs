//! Where the services that use unshared data run, as this node knows it from the release, the settings and the
//! member list.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_policy::State;

use super::Inputs;
use crate::shared::facts::origin::{Origin, Standing};
use crate::shared::facts::placement::{Assignment, Holder};
use crate::shared::facts::{Departure, ServiceProfiles};

/// How many control-plane nodes are asked. A cluster has as many voters.
const WITNESSES: usize = orama_protocol::peers::VOTERS;

#[derive(Clone)]
pub(super) struct View {
    pub own_id: String,
    /// The sequence number of the settings.
    pub revision: u64,
    /// All nodes, in the order of [`ServicePlacement::nodes_in_order`].
    pub nodes: Vec<Holder>,
    /// The other nodes whose leave has begun. They are not in `nodes`, but still have their data.
    pub leaving: Vec<Holder>,
    pub services: BTreeMap<String, Spread>,
    /// The other control-plane nodes that this node asks when it lacks a choice.
    pub witnesses: Vec<Ipv4Addr>,
    /// All further nodes. They are asked only before the first home of a service is chosen.
    pub others: Vec<Ipv4Addr>,
}

/// Where one service runs.
#[derive(Clone)]
pub(super) struct Spread {
    pub has_own_data: bool,
    /// Whether each node's data is meant to be separate, so that a client must name the node.
    pub is_per_node: bool,
    /// The services with one copy of their data that it comes after.
    pub follows: Vec<String>,
    /// Whether it has no data of its own, and runs beside none that it follows. It then fails over.
    pub is_interchangeable: bool,
    /// The nodes that run it. Without data of its own, only those that also run what it follows.
    pub candidates: Vec<Holder>,
    /// The home in the owner's record. Without data of its own, the only candidate that the settings or the homes of
    /// what it follows leave. Membership alone never makes a node the only one.
    pub chosen: Option<Holder>,
    pub assignment: Assignment,
    pub has_ports: bool,
    /// Whether the owner has removed it.
    pub is_leaving: bool,
    /// The member from which the data was last moved, and the name of the copy that it set aside then.
    pub former_copy: Option<(String, String)>,
}

/// Returns the services that have unshared data, or come after one that has.
pub(super) fn bound_services(profiles: &ServiceProfiles) -> Vec<String> {
    profiles.in_use().into_keys().filter(|service| !profiles.data_of(service).is_empty()).collect()
}

impl View {
    /// Returns `None` until the node has loaded its settings and knows the members.
    pub fn of(inputs: &Inputs) -> Option<Self> {
        let node = inputs.node.get();
        let knows_members = inputs.node.knows_members(&node);
        let own_id = node.identity.filter(|_| node.volume_ready && knows_members)?.node_id;
        let nodes = inputs.placement.nodes_in_order();
        let holder = |node_id: &String| {
            let machines = inputs.membership.machines();
            let key = if *node_id == own_id { machines.own_key.clone() } else { machines.key_of(node_id) };
            Some(Holder { node_id: node_id.clone(), public_key: key? })
        };
        let holders = Vec::from_iter(nodes.iter().filter_map(|(node_id, _)| holder(node_id)));
        let leaving = node.departed.iter().filter(|(_, how)| **how == Departure::Leaving);
        let leaving = leaving.filter_map(|(node_id, _)| holder(node_id)).collect();
        let services = bound_services(&inputs.profiles)
            .iter()
            .map(|name| (name.clone(), Spread::of(inputs, name, &holders)))
            .collect();
        let peers = || nodes.iter().filter(|(node_id, _)| *node_id != own_id);
        let witnesses = peers().filter(|(node_id, _)| !inputs.placement.is_worker(node_id)).take(WITNESSES);
        let witnesses = Vec::from_iter(witnesses.map(|(_, address)| *address));
        let others = peers().map(|(_, address)| *address).filter(|it| !witnesses.contains(it)).collect();
        Some(Self {
            own_id,
            revision: inputs.placement.revision(),
            nodes: holders,
            leaving,
            services,
            witnesses,
            others,
        })
    }
}

impl Spread {
    fn of(inputs: &Inputs, service: &str, nodes: &[Holder]) -> Self {
        let mut candidates =
            Vec::from_iter(nodes.iter().filter(|it| inputs.placement.runs_on(&it.node_id, service)).cloned());
        let (own, follows): (Vec<_>, _) =
            inputs.profiles.data_of(service).into_iter().partition(|it| it == service);
        let (has_own_data, assignment) = (!own.is_empty(), inputs.placement.assignment_of(service));
        let mut named = Vec::from_iter(assignment.only.clone());
        let mut is_interchangeable = !has_own_data;
        // A service's own data decides alone, so that placing another service never moves its connections.
        for owner in follows.iter().filter(|_| !has_own_data) {
            let is_beside = |node: &Holder| inputs.placement.runs_on(&node.node_id, owner);
            // A service that runs beside no copy can only reach one by the mesh name.
            if candidates.iter().any(is_beside) {
                candidates.retain(is_beside);
                named.extend(inputs.placement.home(owner).map(|home| BTreeSet::from([home.node])));
                is_interchangeable = false;
            }
        }
        let only = named.into_iter().reduce(|one, other| &one & &other).filter(|named| named.len() == 1);
        let chosen = only.and_then(|only| candidates.iter().find(|it| only.contains(&it.node_id)).cloned());
        let chosen = if has_own_data {
            inputs.placement.home(service).and(inputs.placement.holder(service))
        } else {
            chosen
        };
        let is_per_node =
            inputs.profiles.policy(service).is_some_and(|policy| policy.state() == State::PerNode);
        let has_ports =
            inputs.profiles.policy(service).is_some_and(|policy| !policy.client_ports().is_empty());
        let former_copy = inputs.placement.home(service).and_then(|home| {
            let former = nodes.iter().find(|it| Some(&it.node_id) == home.moved_from.as_ref())?;
            Some((former.node_id.clone(), home.former_copy()))
        });
        Self {
            former_copy,
            has_own_data,
            is_per_node,
            follows,
            is_interchangeable,
            candidates,
            chosen,
            assignment,
            has_ports,
            is_leaving: inputs.profiles.origin(service) == Some(Origin::Settings(Standing::Leaving)),
        }
    }
}
