//! Keeps the gateway's own WireGuard peers in line with the registry, because a recreated interface has none.

use std::sync::Arc;

use super::{ListError, Membership};
use crate::clients::mesh::OwnInterface;
use crate::clients::sql::SqlError;
use crate::node::mesh_peer;
use crate::registry::{Blocking as _, Leave, Node, Role};

impl Membership {
    /// Sets the peers of enrolled nodes that the interface lacks. Those that it has keep the endpoint where they were heard last,
    /// and those that we do not know are not ours to touch.
    pub(super) async fn reconcile(self: &Arc<Self>) -> Result<OwnInterface, ListError> {
        // Whoever is being removed now must not come back: the next round looks again.
        let nobody_is_removed = self.finishing.try_lock();
        let sets = nobody_is_removed.is_ok();
        self.blocking(move |this| {
            let own = this.mesh.as_ref().ok_or(ListError::NoMesh)?.show()?;
            if sets {
                this.set_missing(&own)?;
            }
            Ok(own)
        })
        .await
    }

    fn set_missing(&self, own: &OwnInterface) -> Result<(), ListError> {
        let mesh = self.mesh.as_ref().ok_or(ListError::NoMesh)?;
        let (mut set, admissions) = (vec![], self.registry.admissions()?);
        for node in self.members()? {
            if own.behind(node.wg_ip) == Some(&node.public_key) {
                continue;
            }
            match mesh.set_peer(mesh_peer(&node), admissions.signature(&node.public_key)) {
                Ok(()) => set.push(node),
                // It does not hold up the others.
                Err(error) => tracing::error!(node_id = node.node_id, %error, "cannot set a WireGuard peer"),
            }
        }
        if set.is_empty() {
            return Ok(());
        }
        tracing::info!(count = set.len(), "WireGuard peers of enrolled nodes are set");
        // Who was revoked, or failed to enroll, in this very moment is marked first and removed then: perhaps before we
        // set it.
        let still = self.members()?;
        for node in set.iter().filter(|node| still.iter().all(|other| other.public_key != node.public_key)) {
            mesh.remove_peer(&node.public_key)?;
        }
        Ok(())
    }

    /// Enrolled nodes that are no one else's.
    fn members(&self) -> Result<Vec<Node>, SqlError> {
        let (leaving, mut nodes) = (self.registry.leaving()?, self.registry.nodes()?);
        let revoked = |node: &Node| leaving.get(&node.node_id).is_some_and(|it| it.how == Leave::Revoked);
        nodes.retain(|node| node.role == Role::Agent && !revoked(node));
        Ok(nodes)
    }
}
