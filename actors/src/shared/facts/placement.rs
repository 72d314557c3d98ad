//! Which nodes run which service, and which of them serves unshared data, as plain data. The settings actor
//! computes the former, and `serving` the latter.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::homes::Home;
use orama_protocol::roles::GATEWAY;
use serde::{Deserialize, Serialize};

#[derive(Default, PartialEq)]
pub(crate) struct Placement {
    /// The sequence number of the settings that it is derived from.
    pub revision: u64,
    /// The images of each deployed service, oldest first, or `None` if the settings are missing or unreadable.
    pub images: Option<BTreeMap<String, Vec<orama_release::Hash>>>,
    /// Whether `images` lacks an application because the node cannot use its record yet.
    pub awaits_record: bool,
    /// For each service: whether it runs on control-plane nodes by default, and the nodes that are exceptions
    /// to that default.
    pub control_plane: BTreeMap<String, (bool, BTreeSet<String>)>,
    pub workers: BTreeSet<String>,
    /// The services assigned to each node, keyed by node id and then by service, with the secrets that each
    /// service uses. An entry applies only while that node is a worker.
    pub assigned: BTreeMap<String, BTreeMap<String, BTreeSet<String>>>,
    /// Services that run here only until this node has left their groups.
    pub retiring: BTreeSet<String>,
    pub homes: BTreeMap<String, Home>,
}

/// Where the settings place a service, whichever nodes are members.
#[derive(Clone)]
pub(crate) struct Assignment {
    /// The node ids for which the settings enable it, by id or by label.
    pub named: BTreeSet<String>,
    /// The same, unless it runs on further nodes by default. For a pinned service these are the named
    /// control-plane nodes, if there are any, since the owner has no other way to choose one.
    pub only: Option<BTreeSet<String>>,
    /// Whether the settings cannot turn it off, because a replicated service needs it.
    pub is_pinned: bool,
}

/// The content of `serving.json`, and the reply to `GET /serving`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServingNodes {
    /// The sequence number of the last settings that were applied to it.
    pub revision: u64,
    pub services: BTreeMap<String, Holder>,
    /// The first homes that this node is about to choose, unless another objects. Only replies have them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub proposed: BTreeMap<String, Holder>,
}

/// A machine with a copy of a service's data. Its key tells it from a later machine with the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holder {
    pub node_id: String,
    pub public_key: String,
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

    pub fn assignment_of(&self, service: &str) -> Assignment {
        let assigned = self.assigned.iter().filter(|(_, own)| own.contains_key(service));
        let named = BTreeSet::from_iter(assigned.map(|(node_id, _)| node_id.clone()));
        let (named, only) = match self.control_plane.get(service) {
            Some((true, _)) => (named, None),
            // These exceptions also cover a service that may not be assigned to a worker.
            Some((false, enabled)) => (enabled.clone(), Some(enabled.clone())),
            None => {
                let named = &named - &self.workers;
                (named.clone(), Some(named).filter(|named| !named.is_empty()))
            }
        };
        Assignment { named, only, is_pinned: !self.control_plane.contains_key(service) }
    }
}
