//! The only writer of the header while the volume is unlocked: every token is written under this module's
//! lock. The cached state always matches the disk. After a failed write the header is read again, and it is
//! trusted only if its MAC verifies with the volume's key.

use std::sync::Arc;
use std::time::Instant;

use orama_keyshare::lifecycle::Custody;
use orama_keyshare::{ShareSet, VolumeKey};
use orama_protocol::Redacted;
use orama_protocol::agent::ClusterSecret;
use orama_volume::vault::Vault;
use orama_volume::{DataVolume, EarlyState, MacKey, OpenError, PeerState, Probe};
use orama_wallet::Address;
use orama_wallet::owner::{Owner, OwnerError};
use tokio::sync::Mutex;

use super::former::Former;
use super::peers;
use crate::describe;
use crate::shared::admission::{Door, DoorSource};
use crate::shared::record_problem::RecordProblem;

mod members;
pub(super) mod rekey;

/// A handle to the header. All clones share one lock, so their writes are serialized.
#[derive(Clone)]
pub struct Record {
    volume: Arc<dyn DataVolume>,
    /// The wallet that the image names.
    owner: Option<Address>,
    /// The cached header, or `None` if it must be read from the disk.
    kept: Arc<Mutex<Option<CachedHeader>>>,
}

struct CachedHeader {
    state: EarlyState,
    mac_key: MacKey,
    former: Former,
    /// When a peer list was last accepted.
    listed_at: Option<Instant>,
}

/// The node's peers before and after a change.
pub(super) struct PeersChange {
    pub before: Vec<PeerState>,
    pub after: Vec<PeerState>,
}

impl Record {
    pub fn new(volume: Arc<dyn DataVolume>, owner: Option<Address>) -> Self {
        Self { volume, owner, kept: Arc::default() }
    }

    /// Drops the cached header, so that the next access reads the disk.
    pub(super) async fn forget(&self) {
        *self.kept.lock().await = None;
    }

    /// Runs `work` with the volume, its UUID and its MAC key, after the header's MAC has been verified. The
    /// lock is held meanwhile, so nothing else writes the header.
    pub(crate) async fn with_key<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn DataVolume, [u8; 16], &MacKey) -> T + Send + 'static,
    ) -> Result<T, RecordProblem> {
        self.blocking(move |volume, kept| {
            let now = take(volume, kept)?;
            let done = work(volume, now.state.volume_uuid, &now.mac_key);
            *kept = Some(now);
            Ok(done)
        })
        .await
    }

    /// Runs `work` with the volume and the verified early state, under the lock.
    pub(crate) async fn with_state<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn DataVolume, &EarlyState) -> T + Send + 'static,
    ) -> Result<T, RecordProblem> {
        let volume = Arc::clone(&self.volume);
        self.look(move |state| work(&*volume, state)).await
    }

    /// Runs `look` on the verified early state, under the lock.
    pub(super) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&EarlyState) -> T + Send + 'static,
    ) -> Result<T, RecordProblem> {
        self.blocking(move |volume, kept| {
            let now = take(volume, kept)?;
            let seen = look(&now.state);
            *kept = Some(now);
            Ok(seen)
        })
        .await
    }

    /// Reads the custody record from the disk, bypassing the cache.
    pub(super) async fn reread(&self) -> Result<Custody, RecordProblem> {
        self.blocking(|volume, kept| {
            *kept = None;
            let now = take(volume, kept)?;
            let custody = now.state.custody.clone();
            *kept = Some(now);
            Ok(custody)
        })
        .await
    }

    /// Writes the custody record. Once the key is split, this also removes the key sealed to the wallet from
    /// the header, and the copy of the key from the volume.
    pub(super) async fn write_custody(&self, custody: Custody) -> Result<(), RecordProblem> {
        self.blocking(move |volume, kept| {
            let shared = custody.shares().map(ShareSet::generation);
            change(volume, kept, |state| {
                if shared.is_some() {
                    state.sealed_key = None;
                }
                state.custody = custody;
            })?;
            if let Some(generation) = shared {
                forget_kept_keys(volume, generation);
            }
            Ok(())
        })
        .await
    }

    /// Returns the node's current owner, or `None` if the image names none.
    pub async fn owner(&self) -> Result<Option<Owner>, RecordProblem> {
        let wallet = self.owner;
        self.look(move |state| crate::shared::admission::owner_of(wallet, state)).await
    }

    /// Records the successions, if they continue the header's and are for its cluster.
    pub async fn write_successions(&self, text: String) -> Result<Result<(), OwnerError>, RecordProblem> {
        let wallet = self.owner;
        self.blocking(move |volume, kept| {
            let now = take(volume, kept)?;
            let is_new = is_succession(&now.state, wallet, &text);
            *kept = Some(now);
            if is_new == Ok(true) {
                change(volume, kept, |state| state.successions = Some(text))?;
            }
            Ok(is_new.map(drop))
        })
        .await
    }

    /// Returns the admission rules, or `None` if the gateway alone decides who belongs to the cluster.
    pub async fn door(&self) -> Result<Option<Door>, RecordProblem> {
        let owner = self.owner;
        self.look(move |state| Door::of(owner, state)).await
    }

    /// Returns whether this node may erase itself. Where the owner admits each node, that needs a signed
    /// dismissal.
    pub(super) async fn may_leave(&self, dismissal: Option<String>) -> Result<bool, RecordProblem> {
        let owner = self.owner;
        self.look(move |state| {
            Door::of(owner, state).is_none_or(|door| {
                let key = peers::own_key(state);
                key.is_ok_and(|key| door.dismisses(&state.node_id, key, dismissal.as_deref()))
            })
        })
        .await
    }

    pub(crate) async fn cluster_secret(&self) -> Result<ClusterSecret, RecordProblem> {
        let cluster = self.look(|state| state.cluster.clone()).await?;
        let held = self.blocking(|volume, _| {
            crate::shared::keyring::credentials(volume.root()).map_err(RecordProblem::Files)
        });
        let secret = held.await?.cluster_secret().map(str::to_owned).ok_or(RecordProblem::Worker)?;
        Ok(ClusterSecret { cluster_secret: Redacted::new(secret), cluster })
    }

    /// Stores the digests of two agent tokens: the `current` one from a rotation, and the `first` from
    /// enrollment.
    pub(crate) async fn write_tokens(&self, current: [u8; 32], first: [u8; 32]) -> Result<(), RecordProblem> {
        if self.look(move |state| state.agent_token_sha256 == current).await? {
            return Ok(());
        }
        self.blocking(move |volume, kept| {
            change(volume, kept, |state| {
                (state.agent_token_sha256, state.first_token_sha256) = (current, Some(first));
            })
        })
        .await
    }

    /// Returns the copy of the key inside the volume, if there is one and it unlocks the volume.
    pub(super) async fn kept_key(&self) -> Option<VolumeKey> {
        let key =
            self.blocking(|volume, _| Vault::at(volume.root()).volume_key().map_err(RecordProblem::Files));
        match key.await {
            Ok(key) => self.tested(key?).await,
            Err(error) => {
                tracing::error!("cannot use the key kept in the volume: {}", describe(&error));
                None
            }
        }
    }

    /// Returns the key that the owner supplied when the shares of `generation` could not unlock the node, if
    /// it is still stored.
    pub async fn recovered_key(&self, generation: u64) -> Option<VolumeKey> {
        let key = self.blocking(move |volume, _| {
            Vault::at(volume.root()).recovered_key(generation).map_err(RecordProblem::Files)
        });
        match key.await {
            Ok(key) => self.tested(key?).await,
            Err(error) => {
                tracing::error!("cannot read the recovered key from the volume: {}", describe(&error));
                None
            }
        }
    }

    /// Returns the key if it unlocks the volume.
    pub(super) async fn tested(&self, key: VolumeKey) -> Option<VolumeKey> {
        let volume = Arc::clone(&self.volume);
        let test = orama_runtime::blocking(move || {
            let tested = volume.test_key(&key);
            (key, tested)
        });
        match test.await {
            Ok((key, Ok(()))) => Some(key),
            Ok((_, Err(error @ OpenError::WrongKey { .. }))) => {
                tracing::error!("the reconstructed key does not open the volume: {error}");
                None
            }
            Ok((_, Err(error))) => {
                tracing::error!("cannot test the reconstructed key: {}", describe(&error));
                None
            }
            Err(_) => None,
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn DataVolume, &mut Option<CachedHeader>) -> Result<T, RecordProblem> + Send + 'static,
    ) -> Result<T, RecordProblem> {
        let mut kept = Arc::clone(&self.kept).lock_owned().await;
        let volume = Arc::clone(&self.volume);
        let done = orama_runtime::blocking(move || work(&*volume, &mut kept));
        done.await.unwrap_or(Err(RecordProblem::Panicked))
    }
}

impl DoorSource for Record {
    async fn read_door(&self) -> Result<Option<Door>, String> {
        self.door().await.map_err(|error| describe(&error))
    }
}

fn is_succession(state: &EarlyState, wallet: Option<Address>, text: &str) -> Result<bool, OwnerError> {
    if state.successions.as_deref() == Some(text) {
        return Ok(false);
    }
    let newer = Owner::read(text)?;
    let owner = crate::shared::admission::owner_of(wallet, state)
        .filter(|_| newer.cluster() == state.cluster.as_deref());
    owner.ok_or(OwnerError::OtherCluster)?.is_succeeded_by(&newer)
}

/// Takes the state out of the cache, or reads and verifies it from the disk. The caller puts it back, so a
/// panic in between leaves the cache empty.
fn take(volume: &dyn DataVolume, kept: &mut Option<CachedHeader>) -> Result<CachedHeader, RecordProblem> {
    if let Some(now) = kept.take() {
        return Ok(now);
    }
    let Probe::Enrolled { state, sealed } = volume.probe().map_err(RecordProblem::Probe)? else {
        return Err(RecordProblem::NotEnrolled);
    };
    let mac_key = Vault::at(volume.root()).mac_key().map_err(RecordProblem::Files)?;
    sealed.verify(&mac_key).map_err(RecordProblem::Edited)?;
    if let Some(shares) = state.custody.shares() {
        // A power cut between committing the split and removing the stored keys may have left them behind.
        forget_kept_keys(volume, shares.generation());
    }
    if volume.can_seal(&state)
        && let Err(error) = volume.write_early_state(&state, &mac_key)
    {
        tracing::error!("cannot seal the early state to the TPM: {}", describe(&error));
    }
    Ok(CachedHeader { state, mac_key, former: Former::default(), listed_at: None })
}

fn change(
    volume: &dyn DataVolume,
    kept: &mut Option<CachedHeader>,
    edit: impl FnOnce(&mut EarlyState),
) -> Result<(), RecordProblem> {
    let mut now = take(volume, kept)?;
    edit(&mut now.state);
    volume.write_early_state(&now.state, &now.mac_key).map_err(RecordProblem::Write)?;
    // A failed write returns early and leaves the cache empty, so the next access reads the disk.
    *kept = Some(now);
    Ok(())
}

/// Deletes the copies of the key in the volume that the split of `generation` has made unnecessary.
fn forget_kept_keys(volume: &dyn DataVolume, generation: u64) {
    let vault = Vault::at(volume.root());
    for removed in [vault.remove_volume_key(), vault.remove_recovered_key_unless_of(generation)] {
        if let Err(error) = removed {
            tracing::error!("cannot remove a key kept in the volume: {}", describe(&error));
        }
    }
}
