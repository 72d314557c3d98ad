//! Which nodes run a service. A node that answers says so itself; for any other, the settings say whether it should.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::homes::Home;
use orama_config::settings::{Document, Settings};
use orama_protocol::profiles::ProfileInUse;
use orama_protocol::role_change::{ROLE_PATH, RoleList};
use orama_protocol::statement::ClusterStatements;

use super::homes;
use crate::clients::gateway::Gateway;
use crate::failure::Failure;
use crate::shared::statement;

pub struct Placement {
    pub state: ClusterStatements,
    pub document: Document,
    pub settings: Settings,
    homes: BTreeMap<String, Home>,
    workers: BTreeSet<String>,
}

pub enum Placed<'a> {
    /// The node reports that it is to run the service.
    Reported(&'a ProfileInUse),
    /// The settings place the service on a node that says nothing of it, for this reason.
    Unknown(&'a str),
}

impl Placement {
    /// Needs only the role `read`. The gateway asks all nodes at once.
    pub fn read(gateway: &Gateway) -> Result<Self, Failure> {
        let state = statement::state(gateway)?;
        let document = super::document(&state)?;
        let workers = workers(gateway, &state);
        Ok(Self { settings: document.lenient().0, homes: document.homes(), workers, state, document })
    }

    /// Returns the instances of a service, by node id.
    pub fn of(&self, service: &str) -> BTreeMap<&str, Placed<'_>> {
        let mut placed = BTreeMap::new();
        for (id, node) in &self.state.nodes {
            match node.profiles.get(service) {
                Some(in_use) if in_use.run => {
                    placed.insert(id.as_str(), Placed::Reported(in_use));
                }
                None if self.should_run(id, service) => {
                    let why = "the node does not list the service; it may be locked, or lack the settings";
                    placed.insert(id.as_str(), Placed::Unknown(why));
                }
                Some(_) | None => {}
            }
        }
        for (id, why) in self.state.silent.iter().filter(|(id, _)| self.should_run(id, service)) {
            placed.insert(id.as_str(), Placed::Unknown(why));
        }
        // If the nodes that answer have all of its instances, the others are standbys or have been replaced.
        let wanted = self.state.nodes.values().filter_map(|node| node.profiles.get(service)?.instances).max();
        let is_reported = |placed: &Placed<'_>| matches!(placed, Placed::Reported(_));
        if wanted
            .is_some_and(|wanted| placed.values().filter(|it| is_reported(it)).count() >= usize::from(wanted))
        {
            placed.retain(|_, placed| is_reported(placed));
        }
        placed
    }

    fn should_run(&self, node_id: &str, service: &str) -> bool {
        if self.homes.get(service).is_some_and(|home| home.node != node_id) {
            return false;
        }
        if self.workers.contains(node_id) {
            return self.settings.assigns(node_id, service);
        }
        self.settings.service_on(node_id, service).run != Some(false)
    }
}

/// Only the gateway knows the role of a node that does not answer. Without its list, such a node counts as control
/// plane, so that its instances are shown as unknown instead of being left out.
fn workers(gateway: &Gateway, state: &ClusterStatements) -> BTreeSet<String> {
    let mut workers =
        BTreeSet::from_iter(state.nodes.keys().filter(|id| homes::is_worker(state, id)).cloned());
    if !state.silent.is_empty()
        && let Ok(roles) = gateway.read::<RoleList>(ROLE_PATH, "cannot list the roles")
    {
        workers.extend(roles.nodes.into_iter().filter(|(_, node)| node.role.is_worker()).map(|(id, _)| id));
    }
    workers
}
