//! Which nodes run which service, as plain data. The settings actor computes it.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::roles::GATEWAY;

#[derive(Default, PartialEq)]
pub(crate) struct Placement {
    /// For each service: whether it runs on control-plane nodes by default, and the nodes that are exceptions
    /// to that default.
    pub control_plane: BTreeMap<String, (bool, BTreeSet<String>)>,
    pub workers: BTreeSet<String>,
    /// The services assigned to each node, keyed by node id and then by service, with the secrets that each
    /// service uses. An entry applies only while that node is a worker.
    pub assigned: BTreeMap<String, BTreeMap<String, BTreeSet<String>>>,
    /// Services that run here only until this node has left their groups.
    pub retiring: BTreeSet<String>,
}

impl Placement {
    pub const ON_EVERY_NODE: [&str; 2] = ["vault-guardian", GATEWAY];

    pub fn runs_on(&self, node_id: &str, service: &str) -> bool {
        if self.workers.contains(node_id) {
            let is_assigned = self.assigned.get(node_id).is_some_and(|own| own.contains_key(service));
            return is_assigned || Self::ON_EVERY_NODE.contains(&service);
        }
        self.control_plane.get(service).is_none_or(|(usual, others)| *usual != others.contains(node_id))
    }
}
