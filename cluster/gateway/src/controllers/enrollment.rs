//! Enrollment: a node waits on a WebSocket, an operator brings an invite and the node's code, and this joins the two.

mod address;
pub mod attempt;
pub mod code;
mod error;
mod invite;
mod machine;
mod node_config;
mod place;
mod recovery;
mod resume;
pub mod socket;
mod waiting;

pub use error::{ATTEMPT_LIMIT, AttemptError, GUARDIANS_NEEDED};

use std::sync::Arc;
use std::time::Duration;

use orama_http::Connections;
use orama_protocol::invite::SealedRecovery;
use orama_protocol::recovery::RecoveryHandout;
use orama_protocol::states::RecoveryState;

use super::Wake;
use super::standby::Standby;
use crate::clients::mesh::MeshControl;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::config::{ControlPlane, Overlay};
use crate::registry::{Blocking as _, Node, Registry, grant};
use place::Places;
use recovery::RecoveryDesk;
use resume::Held;
use waiting::WaitingNodes;

grant!(Tables: Admissions, Beginning, Compact, Excerpt, Handouts, Invites, Membership, Nodes, Owner, Rotation, SignedInvites, Statements);

const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);

pub struct Enrollment {
    registry: Arc<Registry<Tables>>,
    /// None on a detached gateway.
    mesh: Option<Arc<dyn MeshControl>>,
    control_plane: ControlPlane,
    overlay: Overlay,
    /// Of the public listener.
    connections: Arc<Connections>,
    membership_changed: Wake,
    pub(crate) waiting: Arc<WaitingNodes>,
    places: Places,
    recovery: RecoveryDesk,
    /// By the digest of the token.
    invites: Held<tokio::sync::Mutex<()>>,
    /// WireGuard keys of the registered nodes whose sockets are open.
    connected: Held<()>,
    standby: Option<Arc<Standby>>,
}

impl Enrollment {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        mesh: Option<Arc<dyn MeshControl>>,
        control_plane: ControlPlane,
        overlay: Overlay,
        connections: Arc<Connections>,
        membership_changed: Wake,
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
            recovery: RecoveryDesk::default(),
            invites: Held::default(),
            connected: Held::default(),
            standby: None,
        }
    }

    pub fn with_standby(self, standby: Option<Arc<Standby>>) -> Self {
        Self { standby, ..self }
    }

    /// The file goes into the standby's copy too: the registry may have no quorum while this node is locked. Blocks.
    fn keep_recovery(&self, file: &SealedRecovery) -> Result<(), SqlError> {
        self.registry.keep_recovery(file)?;
        self.update_standby()
    }

    fn update_standby(&self) -> Result<(), SqlError> {
        self.standby.as_ref().map_or(Ok(()), |standby| standby.catch_up(&self.registry))
    }

    /// The recovery key that was requested with this invite, as far as it has arrived. Blocks.
    pub fn recovery_key(&self, invite: &str) -> Result<Option<RecoveryHandout>, SqlError> {
        // In this order, as a key leaves the desk only after it is in the registry.
        if let Some(owed) = self.recovery.show(invite, orama_runtime::now()) {
            return Ok(Some(owed));
        }
        let answer = self.registry.handout(invite)?;
        Ok(answer.is_some().then(|| RecoveryHandout {
            state: RecoveryState::Ready,
            answer,
            ..Default::default()
        }))
    }

    /// Deletes old recovery keys from the registry, as long as this gateway leads.
    pub async fn run(self: Arc<Self>) {
        loop {
            if let Err(error) = self.store(|this| this.registry.remove_old_handouts(now())).await {
                tracing::warn!(%error, "cannot delete old recovery keys");
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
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
