//! Which nodes are workers: those that a worker's invite admitted, unless the owner's `roles` statement says otherwise.

use std::collections::BTreeSet;

use orama_config::settings::Settings;
use orama_protocol::roles::{CONTROL_PLANE_SECRETS, NodeRole, Roles};
use orama_wallet::invite::is_for_worker;

use super::subject::{self, Has};
use super::{Node, Registry, Role};
use crate::clients::sql::SqlError;

/// What a node reports of any other service is not believed.
pub(crate) fn may_run(settings: &Settings, workers: &BTreeSet<String>, node_id: &str, name: &str) -> bool {
    !workers.contains(node_id) || (settings.assigns(node_id, name) && !CONTROL_PLANE_SECRETS.contains(&name))
}

/// Whether the settings place the service on the node. One that has a home runs only there.
pub(crate) fn is_placed(settings: &Settings, workers: &BTreeSet<String>, node_id: &str, name: &str) -> bool {
    may_run(settings, workers, node_id, name) && settings.service_on(node_id, name).run != Some(false)
}

impl<Tables: Has<subject::Roles>> Registry<Tables> {
    /// By node id, with those that are still enrolling.
    pub fn workers(&self) -> Result<BTreeSet<String>, SqlError> {
        let (admissions, (_, roles)) =
            (self.all().admissions()?, self.all().decided::<Roles>()?.unwrap_or_default());
        let is_worker = |node: &Node| {
            let admitted = || admissions.signature(&node.public_key).is_some_and(|it| is_for_worker(&it));
            roles.of(&node.node_id, &node.public_key).map_or_else(admitted, NodeRole::is_worker)
        };
        let nodes = self.all().nodes()?.into_iter().filter(|node| node.role == Role::Agent);
        Ok(nodes.filter(is_worker).map(|node| node.node_id).collect())
    }

    /// The node that bootstraps a replicated service that a release adds. The oldest control-plane node stands in for a
    /// worker, which would not run it.
    pub(crate) fn begins_on_control_plane(&self) -> Result<Option<String>, SqlError> {
        let Some(begins) = self.all().begins()? else { return Ok(None) };
        let workers = self.workers()?;
        if !workers.contains(&begins) {
            return Ok(Some(begins));
        }
        let mut nodes = self.all().nodes()?;
        nodes.retain(|node| {
            node.role == Role::Agent && node.confirmed_at.is_some() && !workers.contains(&node.node_id)
        });
        Ok(Some(nodes.into_iter().min_by_key(|node| node.confirmed_at).map_or(begins, |node| node.node_id)))
    }
}
