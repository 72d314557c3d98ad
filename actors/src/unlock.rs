//! The unlock actor opens and closes the data volume. It provisions a new volume, or unlocks an enrolled one
//! with shares from guardians or a key from the owner, mounts it and verifies its early state. Volume calls
//! run on blocking threads. It only reports events; the boot actor decides the phase.

use std::sync::Arc;
use std::time::Duration;

use actix::{
    Actor, ActorFutureExt, ActorTryFutureExt, Context, Handler, Message, ResponseActFuture, WrapFuture,
};
use orama_protocol::alarms::AlarmName;
use orama_volume::vault::{AgentToken, Vault, VaultError};
use orama_volume::{
    CloseError, DataVolume, EarlyState, MacKey, MacMismatch, MountError, ProbeError, SealedRecord,
};
use orama_wallet::Address;
use tokio::sync::{Mutex, mpsc};

use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, Identity, KeyReports, LocalNode, VolumeGate,
};
use crate::shared::lifecycle::machine::Event;
use crate::shared::lifecycle::{BootEvent, Load};
use crate::shared::ports::Console;
use crate::shared::seed::Ownership;
use crate::shared::shares::GuardianClient;
use crate::shared::supervise::{Link, Outlet};
use crate::wg::{Limits, WgActor};

mod challenges;
mod comeback;
mod discovery;
mod gather;
mod loading;
mod machine;
mod owner;
mod provision;
mod recovery;
mod scrub;

pub(crate) use discovery::FindGuardians;
pub use owner::{CosignedUnlock, GetChallenge, GetGenesisKey, OwnerRejection, OwnerUnlock};
pub use provision::{Keeper, NodeSetup, ProvisionError, Recovered, RecoverySeal};
pub use recovery::GetRecoveryKey;
pub use scrub::scrub_periodically;

crate::shared::facts::claim_publisher!(Unlock);

/// The actors that this one sends messages to.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<BootEvent>,
    pub wg: Link<WgActor>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes the progress of unlocking, what the volume says about this node,
/// and that the volume is ready, and raises alarms.
#[derive(Clone)]
pub(crate) struct Inputs {
    boot: Outlet<BootEvent>,
    wg: Link<WgActor>,
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    keys: KeyReports,
    volume: VolumeGate,
}

impl From<Links> for Inputs {
    fn from(Links { boot, wg, facts }: Links) -> Self {
        let volume = VolumeGate::from(&facts);
        let Facts { node, alarms, membership, keys, .. } = facts;
        Self { boot, wg, node, alarms, membership, keys, volume }
    }
}

pub struct UnlockActor {
    pub(crate) inputs: Inputs,
    pub(crate) volume: Arc<dyn DataVolume>,
    pub(crate) console: Arc<dyn Console>,
    pub(crate) settings: UnlockSettings,
    has_port_fallback: bool,
    /// The state of an unlock by the owner. It is set when an unlock begins, and stays set afterwards.
    owner: Option<owner::OwnerWait>,
    /// The key, if the owner supplied it although guardians keep it. `Mount` stores it in the volume for the
    /// custody actor's next reshare.
    recovered: Option<owner::RecoveredKey>,
    /// Serializes attempts to open the volume, since the owner may supply the key just as enough shares
    /// arrive.
    opening: Arc<Mutex<()>>,
    ownership: Option<Arc<Ownership>>,
    readers: Vec<Outlet<Load>>,
    /// Whether `Close` came after the last `Mount` or `Provision`, which may still be under way.
    is_closed: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct UnlockSettings {
    /// The TCP port on a guardian's mesh address that is tried first.
    pub guardian_port: u16,
    /// Address of the owner's wallet, from the verified image.
    pub owner: Option<Address>,
}

/// Gathers shares and opens the volume, however long that takes. Progress is reported to the boot actor and
/// in the facts.
#[derive(Clone, Message)]
#[rtype(result = "()")]
pub struct Unlock {
    pub state: Arc<EarlyState>,
}

/// Mounts the open volume, verifies the header's MAC with the key inside the volume, reads the API token, and
/// has the other actors load their state.
#[derive(Clone, Message)]
#[rtype(result = "Result<(), MountProblem>")]
pub struct Mount {
    pub sealed: Arc<SealedRecord>,
}

/// Creates the volume of a new node and enrolls the node. The reply comes when the early state is in the
/// header. After an earlier failure the node is still not enrolled, and its volume is closed.
#[derive(Message)]
#[rtype(result = "Result<(), ProvisionError>")]
pub struct Provision {
    pub setup: NodeSetup,
    /// Receives the name of each step as it begins.
    pub progress: mpsc::Sender<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum MountProblem {
    #[error("cannot mount the volume")]
    Mount(#[source] MountError),
    #[error("cannot read the agent's files in the volume")]
    Files(#[source] VaultError),
    #[error(transparent)]
    Edited(MacMismatch),
    /// The shares that the header stores for other nodes were not written by this node.
    #[error("cannot verify the shares stored in the header")]
    HeldEdited(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot read the shares stored in the header")]
    Held(#[source] ProbeError),
    #[error("a blocking volume call panicked")]
    Panicked,
}

/// Unmounts and closes the volume. It is not an error if the volume is not open.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "Result<(), CloseProblem>")]
pub struct Close;

#[derive(Debug, thiserror::Error)]
pub enum CloseProblem {
    #[error("cannot close the volume")]
    Close(#[source] CloseError),
    #[error("a blocking volume call panicked")]
    Panicked,
}

impl UnlockActor {
    pub fn new(
        links: impl Into<Links>,
        volume: Arc<dyn DataVolume>,
        console: Arc<dyn Console>,
        settings: UnlockSettings,
    ) -> Self {
        let (owner, recovered, opening, ownership, readers) = Default::default();
        Self {
            inputs: Inputs::from(links.into()),
            volume,
            console,
            settings,
            owner,
            recovered,
            opening,
            ownership,
            readers,
            is_closed: false,
            has_port_fallback: false,
        }
    }

    /// See [`GuardianClient::with_port_fallback`].
    #[must_use]
    pub fn with_port_fallback(self, has_port_fallback: bool) -> Self {
        Self { has_port_fallback, ..self }
    }

    fn client(&self, key: &orama_mesh::PrivateKey) -> GuardianClient {
        GuardianClient::for_node(key, self.settings.guardian_port).with_port_fallback(self.has_port_fallback)
    }
}

impl Actor for UnlockActor {
    type Context = Context<Self>;
}

impl Handler<Unlock> for UnlockActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, Unlock { state }: Unlock, _: &mut Self::Context) -> Self::Result {
        if let Ok(key) = orama_mesh::PrivateKey::from_base64(state.wireguard.private_key.expose()) {
            self.inputs.membership.publish_wireguard_key(PUBLISHER, &key);
        }
        // Apply the limits on peers before the volume's services start. A failure only raises an alarm,
        // because staying locked would not fix it.
        let limited =
            Limits::of(&state).enforce(&self.inputs.wg, &self.inputs.alarms, &self.inputs.membership);
        let opened = self.open(state);
        Box::pin(limited.into_actor(self).then(|_, _, _| opened))
    }
}

impl UnlockActor {
    fn open(&mut self, state: Arc<EarlyState>) -> ResponseActFuture<Self, ()> {
        if let Some(sealed_key) = state.sealed_key.clone() {
            return self.wait_for_owner(state, sealed_key);
        }
        let gathering = gather::Gathering {
            inputs: self.inputs.clone(),
            volume: Arc::clone(&self.volume),
            console: Arc::clone(&self.console),
            guardian_port: self.settings.guardian_port,
            has_port_fallback: self.has_port_fallback,
            opening: Arc::clone(&self.opening),
        };
        let recovered = self.await_recovery(Arc::clone(&state));
        let opened = async move {
            tokio::select! {
                () = gathering.run(&state) => {}
                () = recovered => {}
            }
        };
        Box::pin(opened.into_actor(self).map(|(), actor, _| {
            actor.inputs.alarms.clear(AlarmName::UNLOCK);
            actor.stop_waiting();
        }))
    }
}

impl Handler<Mount> for UnlockActor {
    type Result = ResponseActFuture<Self, Result<(), MountProblem>>;

    fn handle(&mut self, Mount { sealed }: Mount, _: &mut Self::Context) -> Self::Result {
        let volume = Arc::clone(&self.volume);
        let recovered = self.recovered.take();
        self.is_closed = false;
        let mounted = orama_runtime::blocking(move || {
            let mounted = mount(&*volume, &sealed, recovered.as_ref());
            (mounted, recovered)
        });
        let verified = mounted.into_actor(self).map(|result, actor, _| {
            let (result, recovered) = result.unwrap_or((Err(MountProblem::Panicked), None));
            // After these failures the key has not been stored, and the boot actor sends `Mount` again.
            if matches!(result, Err(_) | Ok((_, Err(MountProblem::Held(_))))) {
                actor.recovered = recovered;
            }
            let (token, genuine) = result?;
            // Use the token even if the header was tampered with: it comes from the volume, and the operator
            // needs it to investigate.
            actor.inputs.node.publish_volume_tokens(PUBLISHER, &token, actor.volume.root());
            genuine
        });
        Box::pin(verified.and_then(|(), actor, _| actor.load().map(|(), _, _| Ok(()))))
    }
}

impl Handler<Provision> for UnlockActor {
    type Result = ResponseActFuture<Self, Result<(), ProvisionError>>;

    fn handle(&mut self, Provision { setup, progress }: Provision, _: &mut Self::Context) -> Self::Result {
        let (volume, console) = (Arc::clone(&self.volume), Arc::clone(&self.console));
        let (owner, inputs) = (self.settings.owner, self.inputs.clone());
        let client = self.client(&setup.private_key);
        let (node_id, wg_ip) = (setup.node_id.clone(), setup.address.addr());
        let identity = Identity { node_id, wg_ip, first: setup.first };
        inputs.membership.publish_wireguard_key(PUBLISHER, &setup.private_key);
        let successions = setup.successions.clone();
        self.is_closed = false;
        let work = async move {
            let (token, limits) =
                provision::provision(&volume, &*console, owner, client, setup, progress).await?;
            // The node is enrolled even if the limits cannot be applied. Such a failure raises an alarm.
            let _ = limits.enforce(&inputs.wg, &inputs.alarms, &inputs.membership).await;
            Ok::<_, ProvisionError>(token)
        };
        Box::pin(work.into_actor(self).and_then(|token, actor, _| {
            actor.inputs.node.publish_provisioned(PUBLISHER, identity, successions);
            actor.inputs.node.publish_volume_tokens(PUBLISHER, &token, actor.volume.root());
            actor.inputs.node.publish_enrolled_now(PUBLISHER);
            actor.load().map(|(), actor, _| {
                // This actor notifies the boot actor itself, since the node is enrolled even if the sender of
                // `Provision` is gone.
                let _ = actor.inputs.boot.tell(BootEvent(Event::Provisioned));
                Ok(())
            })
        }))
    }
}

impl Handler<Close> for UnlockActor {
    type Result = ResponseActFuture<Self, Result<(), CloseProblem>>;

    fn handle(&mut self, _: Close, _: &mut Self::Context) -> Self::Result {
        self.is_closed = true;
        self.inputs.volume.publish_ready(PUBLISHER, false);
        let (volume, alarms) = (Arc::clone(&self.volume), self.inputs.alarms.clone());
        let closed = orama_runtime::blocking(move || {
            // This is the last chance to repair the key slots, since their copies are only in memory.
            scrub::scrub(&*volume, &alarms);
            close_when_idle(&*volume)
        });
        Box::pin(closed.into_actor(self).map(|result, _, _| match result {
            Ok(result) => result.map_err(CloseProblem::Close),
            Err(_) => Err(CloseProblem::Panicked),
        }))
    }
}

/// Closes the volume as soon as the last files on it are closed, such as the logs. This function blocks.
fn close_when_idle(volume: &dyn DataVolume) -> Result<(), CloseError> {
    const BUSY_LIMIT: Duration = Duration::from_secs(10);
    const BUSY_PAUSE: Duration = Duration::from_millis(50);
    let began = orama_runtime::now();
    loop {
        match volume.unmount_and_close() {
            Err(CloseError::Unmount { source, .. })
                if source.kind() == std::io::ErrorKind::ResourceBusy
                    && orama_runtime::elapsed(began) < BUSY_LIMIT =>
            {
                std::thread::sleep(BUSY_PAUSE);
            }
            closed => return closed,
        }
    }
}

/// Mounts the volume, and verifies the header with the MAC key inside it. Returns the API token and the
/// result of that check. A key that the owner supplied is stored in the volume, because the power may fail
/// before the next reshare.
fn mount(
    volume: &dyn DataVolume,
    sealed: &SealedRecord,
    recovered: Option<&owner::RecoveredKey>,
) -> Result<(AgentToken, Result<(), MountProblem>), MountProblem> {
    volume.mount().map_err(MountProblem::Mount)?;
    let vault = Vault::at(volume.root());
    let mac_key = vault.mac_key().map_err(MountProblem::Files)?;
    let genuine = sealed.verify(&mac_key).map_err(MountProblem::Edited);
    let token = crate::shared::keyring::agent_token(volume.root()).map_err(MountProblem::Files)?;
    let genuine = genuine.and_then(|()| held_is_genuine(volume, &mac_key));
    if let (Some(kept), Ok(())) = (recovered, &genuine)
        && let Err(error) = vault.write_recovered_key(&kept.key, kept.generation)
    {
        // A full or read-only volume must still come up, or nobody could repair it.
        tracing::error!("{}; the next boot may need the recovery file again", crate::describe(&error));
    }
    Ok((token, genuine))
}

/// Verifies the MAC of the header's shares, which this node's guardian has been serving unverified until now.
fn held_is_genuine(volume: &dyn DataVolume, mac_key: &MacKey) -> Result<(), MountProblem> {
    match volume.read_held() {
        Ok(None) => Ok(()),
        Ok(Some((_, sealed))) => {
            sealed.verify(mac_key).map_err(|mismatch| MountProblem::HeldEdited(mismatch.into()))
        }
        Err(ProbeError::Damaged { source, .. }) => Err(MountProblem::HeldEdited(source.into())),
        Err(error @ (ProbeError::Read { .. } | ProbeError::Export { .. } | ProbeError::Sealed(_))) => {
            Err(MountProblem::Held(error))
        }
    }
}
