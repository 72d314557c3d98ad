//! Returns the volume key to the owner's wallet when the cluster shrinks.
//!
//! The node does not seal the key itself, because it cannot know that the wallet can decrypt it, or that the
//! owner still has a file that reaches the node. The cluster's copy of the node's recovery file proves both,
//! and the sealed key from that copy is written to the header.

use std::time::Duration;

use actix::{
    ActorFutureExt, ActorTryFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture,
};
use orama_keyshare::lifecycle::{Custody, Event, Lifecycle};
use orama_protocol::keys::RecoveryCopy;
use orama_wallet::sealing::detach;
use orama_wallet::{Derived, open_between};

use super::check::fingerprint;
use super::record::rekey::is_operator;
use super::{CustodyActor, KeySource, Open};
use crate::describe;

pub(super) const RETURNED: &str = "too few guardians stay: the volume key is with the owner's wallet again";
/// How long the response waits for the key to return to the wallet, so that the next status shows it.
const RETURN_WAIT: Duration = Duration::from_secs(3);

/// Verifies the cluster's copy of this node's recovery file. After that, and until the next boot, the key may
/// return to the wallet.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), ProofProblem>")]
pub struct ProveWallet(pub RecoveryCopy);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofProblem {
    #[error(
        "cannot check the recovery file: the volume key is not available; try again when the node is running"
    )]
    NoKey,
    #[error(
        "cannot use the recovery file: it is not this node's current one; run `orama node export-recovery`"
    )]
    Mismatch,
}

impl ProofProblem {
    /// Returns the HTTP status code for this error.
    pub fn status(&self) -> u16 {
        match self {
            Self::NoKey => 503,
            Self::Mismatch => 409,
        }
    }
}

/// A sealed volume key that the owner is known to have decrypted.
pub(super) struct Proof {
    sealed_key: String,
    fingerprint: String,
}

async fn verify(source: Option<KeySource>, copy: RecoveryCopy) -> Result<Proof, ProofProblem> {
    let source = source.ok_or(ProofProblem::NoKey)?.preferring_spare();
    let operator = copy.operator_key.clone();
    let is_admitted = source.record.look(move |state| {
        state.wireguard.peers.iter().any(|peer| is_operator(peer) && peer.public_key == operator)
    });
    if !is_admitted.await.map_err(|_| ProofProblem::NoKey)?
        || !copy.is_well_formed()
        || copy.public_key != source.owner.private_key.public().to_string()
    {
        return Err(ProofProblem::Mismatch);
    }
    let key = source.for_reshare().await.ok_or(ProofProblem::NoKey)?;
    open_between(&Derived::FileKey.of(key.expose()), &copy.info(), &copy.file)
        .map_err(|_| ProofProblem::Mismatch)?;
    // An attached sealing key stays out of the header, where a thief could guess its passphrase.
    let (_, sealed_key) = detach(&copy.sealed_key).map_err(|_| ProofProblem::Mismatch)?;
    Ok(Proof { sealed_key, fingerprint: fingerprint(&key) })
}

impl Handler<ProveWallet> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<(), ProofProblem>>;

    fn handle(&mut self, ProveWallet(copy): ProveWallet, _: &mut Self::Context) -> Self::Result {
        let verified = verify(self.open.as_ref().map(Open::key_source), copy).into_actor(self);
        Box::pin(verified.and_then(|proof, actor: &mut Self, context| {
            let due = actor.open.as_mut().and_then(|open| {
                open.set_proof(Some(proof));
                open.lifecycle
                    .as_ref()
                    .is_some_and(Lifecycle::is_returning)
                    .then(|| open.returned.subscribe())
            });
            actor.feed(Event::Clock, context);
            let wait = async move {
                if let Some(mut returned) = due {
                    // If the key's return takes longer or fails, the node's status reports that.
                    drop(tokio::time::timeout(RETURN_WAIT, returned.changed()).await);
                }
                Ok(())
            };
            wait.into_actor(actor)
        }))
    }
}

impl Open {
    pub(super) fn is_shared(&self) -> bool {
        self.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.custody().shares().is_some())
    }

    fn set_proof(&mut self, proof: Option<Proof>) {
        self.lifecycle = self.lifecycle.take().map(|lifecycle| lifecycle.with_wallet(proof.is_some()));
        self.wallet = proof;
    }

    /// Drops the proof if it is for another key than the one just reconstructed, as happens after a
    /// succession.
    pub(super) fn drop_outdated_proof(&mut self) {
        if let (Some(proof), Some(key)) = (&self.wallet, &self.hand.key)
            && proof.fingerprint != fingerprint(key)
        {
            self.set_proof(None);
        }
    }
}

impl CustodyActor {
    /// Writes the custody record that returns the key to the wallet. Returns an event only if it fails at
    /// once.
    pub(super) fn write_return(&mut self, custody: Custody, context: &mut Context<Self>) -> Option<Event> {
        let open = self.open.as_mut()?;
        let (Some(proof), Some(key)) = (&open.wallet, open.hand.key.take()) else {
            return Some(Event::Recorded(false));
        };
        let (record, sealed_key) = (open.record.clone(), proof.sealed_key.clone());
        let write = async move { record.write_returned(custody, key, sealed_key).await };
        context.spawn(write.into_actor(self).map(|written, actor, context| {
            let Some(open) = actor.open.as_mut() else { return };
            match &written {
                Ok(true) => {}
                Ok(false) => open.set_proof(None),
                Err(error) => {
                    let why = format!("cannot return the key to the wallet: {}", describe(error));
                    tracing::error!("custody: {why}");
                    open.why = Some(why);
                }
            }
            actor.feed(Event::Recorded(matches!(written, Ok(true))), context);
        }));
        None
    }
}
