//! Creates a node's volume. It formats and opens it, creates and mounts the file system, writes the agent's
//! files, splits the key, stores the shares and reads them back. The last step, writing the early state to
//! the header, is the commit: after any earlier failure the node is not enrolled. This module owns only the
//! order of the steps, which are implemented in `crates/`.

mod first_shares;

use std::sync::Arc;

use futures_util::future::join_all;
use ipnet::Ipv4Net;
use orama_keyshare::lifecycle::{Custody, Guardian};
use orama_keyshare::{
    CombineError, EncodeEnvelopeError, KeyError, ShareSetError, SplitError, Threshold, ThresholdError,
    VolumeKey, secret_name,
};
use orama_mesh::PrivateKey;
use orama_protocol::Redacted;
use orama_volume::vault::{AgentToken, Vault, VaultError};
use orama_volume::{
    CloseError, DataVolume, EarlyState, EarlyStateError, FilesystemError, FormatError, MacKey, MountError,
    OpenError, PeerState, PrivateKeyText, Probe, RandomError, WireguardState, WriteStateError,
};
use orama_wallet::{Address, PublicKey, SealError, seal_key};
use tokio::sync::{mpsc, oneshot};

use self::first_shares::{read_back, store};
use crate::shared::ports::Console;
use crate::shared::shares::{DealError, GuardianClient, SplitFor, deal, spare};
use crate::wg::Limits;

/// The generation number of the first split of a volume's key.
const FIRST_GENERATION: u64 = 1;

/// A validated configuration for a new node. It holds the node's secrets, so it is neither `Debug` nor
/// `Clone`.
pub struct NodeSetup {
    pub node_id: String,
    pub private_key: PrivateKey,
    pub address: Ipv4Net,
    pub listen_port: u16,
    pub peers: Vec<PeerState>,
    pub gateway_url: String,
    pub agent_token: AgentToken,
    /// The cluster secret, or on a worker its credentials.
    pub cluster_secret: Redacted,
    pub keeper: Keeper,
    pub first: Option<bool>,
    pub cluster: Option<String>,
    pub successions: Option<String>,
    /// Set if the owner asked for a recovery key.
    pub recovery: Option<RecoverySeal>,
}

/// The public key to which the recovery key is sealed, and the channel that delivers it. No node stores it.
pub struct RecoverySeal {
    pub owner: PublicKey,
    pub give: mpsc::Sender<Recovered>,
}

pub struct Recovered {
    /// The volume key as text, sealed to the owner's wallet.
    pub sealed_key: String,
    pub volume: [u8; 16],
    /// Confirms that the recovery key has been stored safely. Enrollment is not committed without that.
    pub taken: oneshot::Sender<Result<(), String>>,
}

/// Who keeps the volume key from the start.
pub enum Keeper {
    /// At least three distinct guardians.
    Guardians(Vec<Guardian>),
    /// The owner's wallet or its sealing key, since a genesis node has no guardians yet.
    Wallet(PublicKey),
}

#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("{0} guardians")]
    Guardians(usize, #[source] ThresholdError),
    #[error("cannot generate the volume key")]
    Key(#[source] KeyError),
    #[error("cannot close the volume of an earlier attempt")]
    Leftover(#[source] CloseError),
    #[error("cannot format the volume")]
    Format(#[source] FormatError),
    #[error("cannot open the new volume")]
    Open(#[source] OpenError),
    #[error("cannot create the file system")]
    Filesystem(#[source] FilesystemError),
    #[error("cannot mount the new volume")]
    Mount(#[source] MountError),
    #[error("cannot generate the MAC key of the early state")]
    MacKey(#[source] RandomError),
    #[error("cannot write the agent's files into the volume")]
    Files(#[source] VaultError),
    #[error("cannot split the volume key")]
    Split(#[source] SplitError),
    #[error("cannot encode share {x}")]
    Envelope { x: u8, source: EncodeEnvelopeError },
    #[error("cannot list the holders of the shares")]
    ShareSet(#[source] ShareSetError),
    #[error("cannot store shares: {0}")]
    Store(String),
    #[error("cannot read the shares back: {0}")]
    ReadBack(String),
    #[error("cannot combine the stored shares")]
    Combine(#[source] CombineError),
    #[error("the stored shares reconstruct a different key")]
    OtherKey,
    #[error("cannot seal the volume key to the owner's wallet")]
    Seal(#[source] SealError),
    #[error("cannot give the operator the recovery key: {0}")]
    Recovery(String),
    #[error("cannot encode the early state")]
    Record(#[source] EarlyStateError),
    #[error("cannot write the early state to the header")]
    Commit(#[source] WriteStateError),
    #[error("a blocking volume call panicked")]
    Panicked,
}

impl From<DealError> for ProvisionError {
    fn from(error: DealError) -> Self {
        match error {
            DealError::Split(source) => Self::Split(source),
            DealError::Envelope { x, source } => Self::Envelope { x, source },
            DealError::ShareSet(source) => Self::ShareSet(source),
        }
    }
}

/// Runs all steps of provisioning, and closes the volume again on failure. `progress` receives each step's
/// name as it begins. A receiver that is full or gone only misses those names.
pub(super) async fn provision(
    volume: &Arc<dyn DataVolume>,
    console: &dyn Console,
    owner: Option<Address>,
    client: GuardianClient,
    setup: NodeSetup,
    progress: mpsc::Sender<String>,
) -> Result<(AgentToken, Limits), ProvisionError> {
    let mut work = Provisioning { volume, console, owner, progress, stored: None };
    let guardians = setup.keeper.guardians().to_vec();
    let result = work.run(&client, setup).await;
    if result.is_err() {
        if let Some(name) = work.stored {
            // Try to delete the orphaned shares. They are useless, but count against the guardians' limits.
            join_all(guardians.iter().map(|guardian| client.delete(guardian.wg_ip, &name))).await;
        }
        let volume = Arc::clone(volume);
        match orama_runtime::blocking(move || volume.unmount_and_close()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!("cannot close the volume: {}", crate::describe(&error)),
            Err(_) => tracing::error!("closing the volume panicked"),
        }
    }
    result
}

impl NodeSetup {
    /// Records these peers as guardians without giving them a share, so that a later reshare can.
    pub(crate) fn expect_guardians(&mut self, absent: &[Guardian]) {
        self.peers = with_node_ids(std::mem::take(&mut self.peers), absent, false);
    }
}

impl Keeper {
    fn guardians(&self) -> &[Guardian] {
        match self {
            Self::Guardians(guardians) => guardians,
            Self::Wallet(_) => &[],
        }
    }

    fn plan(&self) -> Result<CustodyPlan, ProvisionError> {
        match self {
            Self::Guardians(guardians) => Threshold::for_guardians(guardians.len())
                .map(CustodyPlan::Share)
                .map_err(|error| ProvisionError::Guardians(guardians.len(), error)),
            Self::Wallet(owner) => Ok(CustodyPlan::Seal(*owner)),
        }
    }
}

/// What is done with the new key.
enum CustodyPlan {
    Share(Threshold),
    Seal(PublicKey),
}

/// Who keeps the key now, in the form that the header will record.
struct KeyCustody {
    custody: Custody,
    sealed_key: Option<String>,
    /// The line to print on the console after the commit.
    summary: String,
}

struct Provisioning<'a> {
    volume: &'a Arc<dyn DataVolume>,
    console: &'a dyn Console,
    /// The wallet that the image names.
    owner: Option<Address>,
    progress: mpsc::Sender<String>,
    /// The name under which the shares are stored, set once any guardian may have one.
    stored: Option<String>,
}

impl Provisioning<'_> {
    async fn run(
        &mut self,
        client: &GuardianClient,
        mut setup: NodeSetup,
    ) -> Result<(AgentToken, Limits), ProvisionError> {
        let recovery = setup.recovery.take();
        let plan = setup.keeper.plan()?;
        let key = VolumeKey::generate().map_err(ProvisionError::Key)?;

        self.begin("formatting the volume");
        // An interrupted attempt may have left its volume open. An enrolled volume is safe, since `format`
        // refuses it.
        self.blocking((), |volume, ()| volume.unmount_and_close().map_err(ProvisionError::Leftover)).await?;
        let (key, volume_uuid) =
            self.blocking(key, |volume, key| volume.format(key).map_err(ProvisionError::Format)).await?;
        self.console.line("volume formatted");
        let (key, ()) =
            self.blocking(key, |volume, key| volume.open(key).map_err(ProvisionError::Open)).await?;
        self.console.line("volume open");
        self.begin("making the filesystem");
        let (key, ()) = self.blocking(key, |volume, _| make_filesystem(volume)).await?;
        let mac_key = MacKey::generate().map_err(ProvisionError::MacKey)?;
        let ((setup, mac_key), ()) = self
            .blocking((setup, mac_key), |volume, (setup, mac_key)| write_files(volume, setup, mac_key))
            .await?;

        let owner = match plan {
            CustodyPlan::Seal(owner) => Some(owner),
            CustodyPlan::Share(_) => recovery.as_ref().map(|recovery| recovery.owner),
        };
        let state_key = owner.map(|owner| seal_key(&owner, &orama_volume::state_key(&key)));
        let state_key = state_key.transpose().map_err(ProvisionError::Seal)?;
        let sealed = recovery.map(|recovery| {
            let sealed = seal_key(&recovery.owner, key.expose());
            sealed.map(|sealed| (recovery.give, sealed)).map_err(ProvisionError::Seal)
        });
        let sealed = sealed.transpose()?;
        let kept = match plan {
            CustodyPlan::Share(threshold) => self.share(client, threshold, volume_uuid, &setup, key).await?,
            CustodyPlan::Seal(owner) => self.seal(&owner, key).await?,
        };

        if let Some((give, sealed_key)) = sealed {
            self.begin("giving the recovery key to the operator");
            hand_out(give, sealed_key, volume_uuid).await?;
        }
        self.begin("writing the record of enrollment");
        let summary = kept.summary.clone();
        let (state, token) = record(setup, volume_uuid, kept, state_key)?;
        // From here on the shares must not be deleted, since a write that fails may still have reached the
        // disk.
        self.stored = None;
        let limits = Limits::of(&state);
        self.blocking((state, mac_key), |volume, (state, mac_key)| commit(volume, state, mac_key)).await?;
        self.console.line(&summary);
        Ok((token, limits))
    }

    /// Gives every guardian its share, and verifies that the stored shares reconstruct the key.
    async fn share(
        &mut self,
        client: &GuardianClient,
        threshold: Threshold,
        volume_uuid: [u8; 16],
        setup: &NodeSetup,
        key: VolumeKey,
    ) -> Result<KeyCustody, ProvisionError> {
        self.begin("splitting the key");
        let split_for = SplitFor {
            volume: volume_uuid,
            node_id: &setup.node_id,
            private_key: &setup.private_key,
            generation: FIRST_GENERATION,
        };
        let (set, envelopes) = deal(&key, threshold, &split_for, setup.keeper.guardians())?;
        let name = secret_name(volume_uuid, FIRST_GENERATION);
        self.begin(&format!("storing {} shares", set.n()));
        self.stored = Some(name.clone());
        store(client, &name, &set, &envelopes).await?;
        self.begin("reading the shares back");
        read_back(client, &name, &set, volume_uuid, setup, &key).await?;
        let (k, n) = (set.k(), set.n());
        self.blocking(spare::lines(envelopes.iter(), k), |volume, lines| {
            spare::keep(volume.root(), lines);
            Ok(())
        })
        .await?;
        let summary = format!("key split {k} of {n}, generation {FIRST_GENERATION}, stored on {n} guardians");
        Ok(KeyCustody { custody: Custody::shared(set), sealed_key: None, summary })
    }

    /// Seals the key to the owner's wallet, and stores a copy inside the volume for the first split.
    async fn seal(&self, owner: &PublicKey, key: VolumeKey) -> Result<KeyCustody, ProvisionError> {
        self.begin("sealing the key to the owner's wallet");
        let sealed = seal_key(owner, key.expose()).map_err(ProvisionError::Seal)?;
        self.blocking(key, |volume, key| {
            Vault::at(volume.root()).write_volume_key(key).map_err(ProvisionError::Files)
        })
        .await?;
        let is_wallet = self.owner.is_none_or(|wallet| wallet == owner.address());
        let kind = if is_wallet { "wallet" } else { "sealing key" };
        let summary = format!("key sealed to the owner's {kind} {}", owner.address());
        Ok(KeyCustody { custody: Custody::wallet(), sealed_key: Some(sealed), summary })
    }

    fn begin(&self, step: &str) {
        tracing::info!("provisioning: {step}");
        let _ = self.progress.try_send(step.to_owned());
    }

    /// Runs `call` on a blocking thread, and returns `input` together with the result.
    async fn blocking<I: Send + 'static, T: Send + 'static>(
        &self,
        input: I,
        call: impl FnOnce(&dyn DataVolume, &I) -> Result<T, ProvisionError> + Send + 'static,
    ) -> Result<(I, T), ProvisionError> {
        let volume = Arc::clone(self.volume);
        let work = move || call(&*volume, &input).map(|output| (input, output));
        orama_runtime::blocking(work).await.unwrap_or(Err(ProvisionError::Panicked))
    }
}

/// Delivers the recovery key and waits for its confirmation. This precedes the commit, so that no enrolled
/// node lacks a recovery key that was requested.
async fn hand_out(
    give: mpsc::Sender<Recovered>,
    sealed_key: String,
    volume: [u8; 16],
) -> Result<(), ProvisionError> {
    let lost = || ProvisionError::Recovery("nobody takes it".to_owned());
    let (taken, answer) = oneshot::channel();
    give.send(Recovered { sealed_key, volume, taken }).await.map_err(|_| lost())?;
    answer.await.map_err(|_| lost())?.map_err(ProvisionError::Recovery)
}

fn make_filesystem(volume: &dyn DataVolume) -> Result<(), ProvisionError> {
    volume.make_filesystem().map_err(ProvisionError::Filesystem)?;
    volume.mount().map_err(ProvisionError::Mount)
}

fn write_files(volume: &dyn DataVolume, setup: &NodeSetup, mac_key: &MacKey) -> Result<(), ProvisionError> {
    let vault = Vault::at(volume.root());
    let write = || {
        vault.create()?;
        vault.write_mac_key(mac_key)?;
        vault.write_agent_token(&setup.agent_token)?;
        match crate::shared::roles::worker_credentials(setup.cluster_secret.expose()) {
            Some(credentials) => crate::shared::keyring::provision(volume.root(), &credentials),
            None => vault.write_cluster_secret(setup.cluster_secret.expose()),
        }
    };
    write().map_err(ProvisionError::Files)
}

/// Writes the early state. If that fails, the header is reread, since the write may have reached the disk.
fn commit(volume: &dyn DataVolume, state: &EarlyState, mac_key: &MacKey) -> Result<(), ProvisionError> {
    let Err(error) = volume.write_early_state(state, mac_key) else { return Ok(()) };
    match volume.probe() {
        Ok(Probe::Enrolled { state: found, sealed })
            if found.volume_uuid == state.volume_uuid && sealed.verify(mac_key).is_ok() =>
        {
            tracing::warn!(
                "the early state is in the header although the write failed: {}",
                crate::describe(&error)
            );
            Ok(())
        }
        Ok(_) | Err(_) => Err(ProvisionError::Commit(error)),
    }
}

fn record(
    setup: NodeSetup,
    volume_uuid: [u8; 16],
    kept: KeyCustody,
    state_key: Option<String>,
) -> Result<(EarlyState, AgentToken), ProvisionError> {
    let private_key = PrivateKeyText::new(setup.private_key.to_base64()).map_err(ProvisionError::Record)?;
    let state = EarlyState {
        volume_uuid,
        node_id: setup.node_id,
        wireguard: WireguardState {
            private_key,
            address: setup.address.to_string(),
            listen_port: setup.listen_port,
            peers: with_node_ids(setup.peers, setup.keeper.guardians(), setup.cluster.is_some()),
        },
        gateway_url: setup.gateway_url,
        agent_token_sha256: setup.agent_token.sha256(),
        first_token_sha256: None,
        peers_revision: 0,
        gone: Vec::new(),
        dismissed: Vec::new(),
        removed: Default::default(),
        successions: setup.successions,
        state_key,
        custody: kept.custody,
        sealed_key: kept.sealed_key,
        first: setup.first,
        cluster: setup.cluster,
    };
    Ok((state, setup.agent_token))
}

/// Gives node ids to the peers that have a single address. A peer with a guardian's address is that guardian.
/// In a cluster with admission by the owner, every peer with an endpoint is also a node. Membership lists can
/// change only the peers that have a node id.
fn with_node_ids(mut peers: Vec<PeerState>, guardians: &[Guardian], admitted: bool) -> Vec<PeerState> {
    for peer in &mut peers {
        let [address] = peer.allowed_ips.as_slice() else { continue };
        if admitted && peer.endpoint.is_some() {
            peer.node_id = address.strip_suffix("/32").map(|address| format!("node-{address}"));
        }
        if let Some(guardian) = guardians.iter().find(|g| *address == format!("{}/32", g.wg_ip)) {
            (peer.node_id, peer.guardian) = (Some(guardian.node_id.clone()), true);
        }
    }
    peers
}
