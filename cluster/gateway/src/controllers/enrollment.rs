//! Enrollment: a node waits on a WebSocket, an operator brings an invite and the node's code, and this joins the two.

mod address;
pub mod attempt;
pub mod code;
mod error;
mod invite;
pub mod machine;
pub mod node_config;
pub mod place;
mod recovery;
pub mod socket;
pub mod waiting;

pub(crate) use invite::obstacle;
pub use recovery::RecoveryDesk;

use std::sync::Arc;

use orama_http::Connections;
use orama_protocol::invite::SealedRecovery;
use orama_protocol::recovery::RecoveryHandout;

use super::Wake;
use super::standby::Standby;
use crate::clients::mesh::MeshControl;
use crate::clients::sql::SqlError;
use crate::config::{ControlPlane, Overlay};
use crate::registry::{Node, Registry};
use place::Places;
use waiting::WaitingNodes;

pub struct Enrollment {
    registry: Arc<Registry>,
    /// None on a detached gateway.
    mesh: Option<Arc<dyn MeshControl>>,
    control_plane: ControlPlane,
    overlay: Overlay,
    /// Of the public listener.
    connections: Arc<Connections>,
    membership_changed: Wake,
    waiting: Arc<WaitingNodes>,
    places: Places,
    recovery: Arc<RecoveryDesk>,
    standby: Option<Arc<Standby>>,
}

impl Enrollment {
    pub fn new(
        registry: Arc<Registry>,
        mesh: Option<Arc<dyn MeshControl>>,
        control_plane: ControlPlane,
        overlay: Overlay,
        connections: Arc<Connections>,
        membership_changed: Wake,
        recovery: Arc<RecoveryDesk>,
    ) -> Self {
        Self {
            registry,
            mesh,
            control_plane,
            overlay,
            connections,
            membership_changed,
            waiting: Arc::default(),
            places: Places::default(),
            recovery,
            standby: None,
        }
    }

    pub fn with_standby(self, standby: Option<Arc<Standby>>) -> Self {
        Self { standby, ..self }
    }

    /// The file goes into the standby's copy too: the registry may have no quorum while this node is locked. Blocks.
    fn keep_recovery(&self, file: &SealedRecovery) -> Result<(), SqlError> {
        self.registry.keep_recovery(file)?;
        self.standby.as_ref().map_or(Ok(()), |standby| standby.catch_up(&self.registry))
    }

    /// The recovery key that was requested with this invite, as far as it has arrived.
    pub fn recovery_key(&self, invite: &str) -> Option<RecoveryHandout> {
        self.recovery.show(invite, std::time::Instant::now())
    }

    /// All nodes and hosts; those that leave keep no new shares.
    fn members(&self) -> Result<Vec<Node>, SqlError> {
        let (leaving, mut nodes) = (self.registry.leaving()?, self.registry.nodes()?);
        for node in &mut nodes {
            node.guardian &= !leaving.contains_key(&node.node_id);
        }
        Ok(nodes)
    }

    /// Best effort: without its row the peer is not set again at the next start.
    fn remove_from_mesh(&self, public_key: &str) {
        if let Some(Err(error)) = self.mesh.as_ref().map(|mesh| mesh.remove_peer(public_key)) {
            tracing::warn!(%error, "cannot remove a WireGuard peer");
        }
    }
}
