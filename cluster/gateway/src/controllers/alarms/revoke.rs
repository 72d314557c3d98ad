//! Revokes a stolen node: first in the registry, then as a WireGuard peer, and last at the guardians, which delete its shares.
//! `Alarms::run` finishes a revocation that was interrupted.

use std::sync::Arc;

use orama_protocol::gateway::GuardianAnswer;

use super::{Alarms, DecisionError, board};
use crate::clients::guardians::Guardians;
use crate::clients::sql::SqlError;
use crate::clock::{now, rfc3339};
use crate::registry::{Blocking as _, Leave, Node, Role};

/// How long guardians that are silent are waited for when no other can say who the node is at them, seconds.
const ASK_FOR: i64 = 24 * 3600;

impl Alarms {
    /// Marks the node; from here on it is revoked, whatever happens to this gateway or to who asked for it.
    /// `send_lists` gives the nodes their peer lists.
    pub async fn revoke(
        self: &Arc<Self>,
        node: &Node,
        send_lists: impl Future<Output = ()>,
    ) -> Result<Vec<GuardianAnswer>, DecisionError> {
        let (node_id, has_secrets) = (node.node_id.clone(), node.role == Role::Agent);
        let public_key = node.public_key.clone();
        let marked = self.store(move |this| {
            let _alone = this.registry.deciding();
            // One that was revoked before has learned no secret since.
            if has_secrets && !this.registry.expelled()?.contains(&public_key) {
                this.registry.note_exposure(&node_id)?;
            }
            this.registry.begin_leaving(&node_id, Leave::Revoked, now())
        });
        marked.await?;
        tracing::warn!(node_id = node.node_id, at = rfc3339(now()), "revoked");
        let public_key = node.public_key.clone();
        let dismissed = self.store(move |this| this.registry.dismissal(&public_key)).await;
        if dismissed?.is_some() {
            // Guardians on nodes trust only the owner, whose dismissal arrives with the next peer list.
            send_lists.await;
        }
        self.carry_on(&Guardians::new(self.own), node).await
    }

    /// Before a forced leave, which deletes a node's shares only if the registry knows who it is at the guardians. The
    /// rounds learn that some time after its first split. A wallet's key has no shares, so finding nobody is no error.
    pub async fn identify(self: &Arc<Self>, node: &Node) -> Result<(), SqlError> {
        let known = self.store(Self::known).await?;
        if known.owners.contains_key(&node.public_key) {
            return Ok(());
        }
        self.look(&Guardians::new(self.own), &known).await;
        let Some(owner) = board::owner_by_witnesses(&self.watch.lists(), node, &known.owners) else {
            tracing::warn!(node_id = node.node_id, "no two guardians name the node; any shares of it stay");
            return Ok(());
        };
        let public_key = node.public_key.clone();
        self.store(move |this| this.registry.remember_owner(&public_key, &owner)).await
    }

    /// Continues the revocation of a marked node. Nothing is sent to the node itself.
    pub(super) async fn carry_on(
        self: &Arc<Self>,
        guardians: &Guardians,
        node: &Node,
    ) -> Result<Vec<GuardianAnswer>, DecisionError> {
        // A mesh that does not answer does not save its shares.
        let expelled = self.expel(node).await;
        // The other nodes drop it as well.
        self.membership_changed.notify_one();
        let known = self.store(Self::known).await?;
        self.look(guardians, &known).await;
        let lists = self.watch.lists();
        let answers = match board::owner_of(&lists, node, &known.owners) {
            Ok(owner) => {
                let (revoked, node_id) = (owner.clone(), node.node_id.clone());
                let stored = self.store(move |this| this.registry.add_revocation(&revoked, &node_id, now()));
                stored.await?;
                let told = self.tell_revoked(guardians, &node.node_id, &owner, known.guardians()).await;
                Ok(told?.answers)
            }
            // In a small cluster the wallet keeps the keys, so there is no share to delete.
            Err(board::OwnerProblem::Unknown(_))
                if known.nodes.iter().all(|it| !it.guardian || lists.contains_key(&it.node_id)) =>
            {
                Ok(vec![])
            }
            Err(problem) => {
                let since =
                    known.revoked.iter().find(|(it, _)| it.node_id == node.node_id).map(|(_, since)| *since);
                let late = since.is_none_or(|since| now() - since > ASK_FOR);
                if lists.len() < known.guardians().len() && !late {
                    return Err(problem.into());
                }
                Err(DecisionError::Owner(problem))
            }
        };
        expelled?;
        // Only now: by its row the rounds know that there is something to go on with.
        let node_id = node.node_id.clone();
        let forgotten = self.store(move |this| this.registry.remove_leaving(&node_id, now()));
        forgotten.await?;
        self.membership_changed.notify_one();
        answers
    }

    async fn expel(self: &Arc<Self>, node: &Node) -> Result<(), DecisionError> {
        let public_key = node.public_key.clone();
        let remove = move |alarms: &Self| {
            Ok(alarms.mesh.as_ref().map_or(Ok(()), |mesh| mesh.remove_peer(&public_key))?)
        };
        self.blocking(remove).await
    }
}
