//! Decides what a request to enroll means: a first attempt, one that has already succeeded, or a second attempt at the
//! machine that the invite was spent on. A spent invite admits no other machine, and offers nothing to a node that
//! is confirmed or still connected.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use orama_protocol::recovery::{EnrollmentState, InvitedNode, RecoveryEscrow, RecoveryHandout};
use orama_protocol::states::RecoveryState;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::Enrollment;
use super::attempt::{Enrolled, Hold, Request, keeper};
use super::error::AttemptError;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::Blocking as _;
use crate::registry::invite::{Holder, RESERVATION_SECONDS, Unusable};
use crate::token;

/// Values by name, each of which exists while somebody holds it.
#[derive(Default)]
pub(super) struct Held<T>(Mutex<BTreeMap<String, Weak<T>>>);

impl<T: Default> Held<T> {
    pub fn hold(&self, name: &str) -> Arc<T> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, value| value.strong_count() > 0);
        let value = all.get(name).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(name.to_owned(), Arc::downgrade(&value));
        value
    }

    fn contains(&self, name: &str) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(name).is_some_and(|value| value.strong_count() > 0)
    }
}

impl Enrollment {
    /// Requests with one invite run one at a time. So any reservation that a request finds is that of a dead attempt.
    pub(crate) async fn lock_invite(&self, invite: &str) -> OwnedMutexGuard<()> {
        self.invites.hold(invite).lock_owned().await
    }

    pub(crate) async fn enroll(
        self: Arc<Self>,
        request: Request,
        escrow: Option<RecoveryEscrow>,
        forwarded_port: Option<u16>,
        deadline: Instant,
    ) -> Result<Enrolled, AttemptError> {
        self.mesh.as_ref().ok_or(AttemptError::NoMesh)?;
        let _lock = self.lock_invite(&request.invite).await;
        let invite = request.invite.clone();
        let spent = self.store(move |this| this.registry.resumable_invite(&invite, now())).await??;
        let (waiting_key, credential) = self.waiting.machine_of(&request.code).unzip();
        if let Some((holder, node)) = &spent {
            let mut keys = waiting_key.iter().chain(&request.wireguard_public_key);
            // Anybody can name a WireGuard key.
            let is_proven =
                credential.iter().all(|it| !it.is_empty() && token::same_digest(it, &holder.credential));
            let is_same =
                is_proven && node.public_ip == request.node_ip && keys.all(|key| *key == node.public_key);
            let (is_confirmed, is_connected) =
                (node.confirmed_at.is_some(), self.connected.contains(&node.public_key));
            if is_same && holder.code == request.code && (is_confirmed || is_connected) {
                return Ok(Enrolled { node_id: node.node_id.clone(), wg_ip: node.wg_ip });
            } else if !is_same || is_confirmed {
                return Err(Unusable::Used.into());
            } else if is_connected {
                // If the node has really begun again, its former socket times out soon.
                return Err(AttemptError::UnknownCode);
            }
        }
        let (nodes, owner) =
            self.store(|this| Ok((this.members()?, this.registry.owner_public_key()?))).await?;
        keeper(&nodes, owner, request.has_recovery())?;

        // The holder of a signed invite must not be able to delete the owner's file.
        let escrow = escrow.filter(|_| request.invite_signature().is_none());
        let (sealed_operator_key, receipt_digest) =
            escrow.map(|escrow| (escrow.sealed_operator_key, escrow.receipt_digest)).unzip();
        let holder = Holder {
            public_key: waiting_key.ok_or(AttemptError::UnknownCode)?,
            code: request.code.clone(),
            receipt_digest: receipt_digest.unwrap_or_default(),
            credential: credential.unwrap_or_default(),
        };
        let resumed = spent.map(|(_, node)| node.node_id);
        let hold = Hold {
            invite: request.invite.clone(),
            holder,
            resumed,
            sealed_operator_key,
            forwarded_port,
            deadline,
        };
        if hold.resumed.is_none() {
            let hold = hold.clone();
            self.store(move |this| this.registry.take_invite(&hold.invite, &hold.holder, now())).await??;
        }
        // One invite protects one connection at a time.
        let caller = request.caller;
        let protect = |time| caller.map(|caller| self.connections.protect(caller, time));
        protect(Duration::from_secs(RESERVATION_SECONDS.unsigned_abs()));
        let result = self.attempt(request, &hold).await;
        if let Err(error) = &result {
            protect(Duration::ZERO);
            if !matches!(error, AttemptError::Store(SqlError::Unavailable { .. })) {
                // Does nothing if the invite was spent. Fails on a deposed leader, whose client must then try again.
                self.store(move |this| this.registry.release_invite(&hold.invite, &hold.holder.to_string()))
                    .await?;
            }
        }
        result
    }

    /// None if the invite has admitted nobody and no recovery key was requested with it. Blocks.
    pub(crate) fn state(&self, invite: &str) -> Result<Option<EnrollmentState>, SqlError> {
        let mut state = EnrollmentState::default();
        // The node first: a key that is read after its confirmation is that of the committed volume.
        let spent = self.registry.spent_invite(invite)?;
        state.recovery = match self.recovery_key(invite)? {
            Some(handout) => handout,
            None if spent.is_none() => return Ok(None),
            None => RecoveryHandout { state: RecoveryState::NotRequested, ..Default::default() },
        };
        match spent {
            Some((holder, Some(node))) => {
                if node.confirmed_at.is_some() && !holder.receipt_digest.is_empty() {
                    state.file = self.registry.recovery(&node.public_key)?;
                }
                let is_connected = self.connected.contains(&node.public_key);
                state.recovery.needed =
                    node.confirmed_at.is_none() && !is_connected && self.needs_recovery()?;
                let shown = state.node.insert(InvitedNode::default());
                (shown.confirmed, shown.connected) = (node.confirmed_at.is_some(), is_connected);
                (shown.wg_ip, shown.node_ip) = (node.wg_ip.to_string(), node.public_ip.to_string());
                (shown.node_id, shown.wireguard_public_key, shown.step) =
                    (node.node_id, node.public_key, node.detail);
            }
            Some((_, None)) => {
                let why = self.registry.failure_of_invite(invite)?.or(Some("the node was removed".into()));
                state.recovery = RecoveryHandout { state: RecoveryState::Failed, why, ..Default::default() };
            }
            None => {}
        }
        Ok(Some(state))
    }

    /// Deletes the escrowed recovery file. False if this is not the digest of its receipt. Blocks.
    pub(crate) fn take_receipt(&self, invite: &str, digest: &str) -> Result<bool, SqlError> {
        let spent = self.registry.spent_invite(invite)?;
        let Some((holder, _)) =
            spent.filter(|(holder, _)| token::same_digest(&holder.receipt_digest, digest))
        else {
            return Ok(false);
        };
        self.registry.remove_recovery(&holder.public_key)?;
        self.update_standby().map(|()| true)
    }
}
