//! The recovery key, with which the owner unlocks a node that cannot gather enough shares. A key supplied
//! that way stays in the volume until the next reshare. This module also returns the sealed key from the
//! header, which is how the operator gets the recovery key of a genesis node.

use std::sync::Arc;

use actix::{ActorFutureExt, Handler, Message, ResponseActFuture, WrapFuture};
use orama_protocol::recovery::RecoveryKey;
use orama_volume::{DataVolume, EarlyState, Probe, uuid_text};

use super::UnlockActor;
use super::owner::{OwnerRejection, OwnerWait};

/// Asks for the key that the header keeps sealed to the owner's wallet. It also works while the volume is
/// open.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "Result<RecoveryKey, OwnerRejection>")]
pub struct GetRecoveryKey;

impl UnlockActor {
    /// Lets the owner unlock the volume while the guardians are being asked. The future completes only if the
    /// owner does so.
    pub(super) fn await_recovery(&mut self, state: Arc<EarlyState>) -> impl Future<Output = ()> + 'static {
        let (wait, opened) = OwnerWait::new(state, None);
        self.owner = Some(wait);
        async move {
            if opened.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Stops accepting keys from the owner, because the volume is now open.
    pub(super) fn stop_waiting(&mut self) {
        if let Some(wait) = self.owner.as_mut() {
            wait.stop();
        }
    }
}

fn read(volume: &dyn DataVolume) -> Result<RecoveryKey, OwnerRejection> {
    let state = match volume.probe() {
        Ok(Probe::Enrolled { state, .. }) => state,
        Ok(Probe::Blank | Probe::Unfinished { .. } | Probe::Leaving) => {
            return Err(OwnerRejection::NotWaiting("the node is not enrolled".into()));
        }
        Err(error) => return Err(OwnerRejection::Open(crate::describe(&error))),
    };
    let (node_id, volume) = (state.node_id, uuid_text(state.volume_uuid));
    match state.sealed_key {
        Some(sealed_key) => Ok(RecoveryKey { sealed_key, node_id, volume }),
        None => Err(OwnerRejection::NotWaiting(
            "the key is with guardians; a recovery key is made when a node enrolls: orama node enroll --recovery"
                .into(),
        )),
    }
}

impl Handler<GetRecoveryKey> for UnlockActor {
    type Result = ResponseActFuture<Self, Result<RecoveryKey, OwnerRejection>>;

    fn handle(&mut self, _: GetRecoveryKey, _: &mut Self::Context) -> Self::Result {
        let volume = Arc::clone(&self.volume);
        let read = orama_runtime::blocking(move || read(&*volume));
        let lost = || Err(OwnerRejection::Open("a blocking volume call panicked".into()));
        Box::pin(read.into_actor(self).map(move |result, _, _| result.unwrap_or_else(|_| lost())))
    }
}
