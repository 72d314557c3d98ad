//! The shares that this node's guardian keeps for other nodes. They are read from the header even before
//! unlock, and written through [`Record`] after it. `held/requests.rs` handles the guardian's requests.
//!
//! Readers never wait for a write, since the cache is replaced only after the header has the change. Changes
//! that arrive during a write are batched into the next one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use orama_protocol::agent::HeldStatus;
use orama_volume::vault::VaultError;
use orama_volume::{DataVolume, Held, HoldError, MacKey, MacMismatch, ProbeError, WriteStateError};
use tokio::sync::oneshot;

use crate::custody::Record;
use crate::describe;
use crate::shared::facts::{Facts, KeyReports, LocalNode, OwnerDecisions};
use crate::shared::ports::Console;
use crate::shared::record_problem::RecordProblem;
use crate::shared::supervise::{Link, lock};
use crate::wg::WgActor;

mod peers;
mod requests;

crate::shared::facts::claim_publisher!(Held);

/// The error for a write request before the volume is unlocked.
const LOCKED: &str = "the volume of this node is not open yet, so its guardian is read-only; \
                      try again when the node is running";
/// The pause before retrying when storing the operator token's digest has failed after unlock.
const AGAIN: Duration = Duration::from_secs(5);

/// The actor that this module sends messages to, and the node's shared facts.
#[derive(Clone)]
pub struct Links {
    pub wg: Link<WgActor>,
    pub facts: Facts,
}

/// What the store keeps of its [`Links`]. It publishes the status of the held shares.
#[derive(Clone)]
struct Inputs {
    wg: Link<WgActor>,
    node: LocalNode,
    keys: KeyReports,
    decisions: OwnerDecisions,
}

impl From<Links> for Inputs {
    fn from(Links { wg, facts }: Links) -> Self {
        let Facts { node, keys, decisions, .. } = facts;
        Self { wg, node, keys, decisions }
    }
}

/// A handle to the held shares. All clones share the same state.
#[derive(Clone)]
pub struct HeldShares(Arc<Inner>);

struct Inner {
    volume: Arc<dyn DataVolume>,
    record: Record,
    inputs: Inputs,
    console: Arc<dyn Console>,
    memory: Mutex<Cache>,
    /// The changes that wait for the next write. The socket's connection limit bounds them, plus the agent's
    /// own.
    waiting: Mutex<Vec<Waiting>>,
}

/// A change to the held shares. It returns whether it changed anything.
type Edit = Box<dyn FnOnce(&mut Held) -> Result<bool, HoldError> + Send>;

struct Waiting {
    edit: Edit,
    answer: oneshot::Sender<Result<bool, HeldProblem>>,
}

#[derive(Default)]
struct Cache {
    /// The cached shares, or `None` if they must be read from the header.
    kept: Option<CachedShares>,
    /// Incremented whenever the cache is set, so that a slow reader does not overwrite it with stale data.
    epoch: u64,
    /// Whether the guardian has sent `Hello` since this agent started.
    greeted: bool,
}

#[derive(Clone)]
struct CachedShares {
    /// The shares, or `None` if the header holds none.
    held: Option<Arc<Held>>,
    /// Whether their MAC has been verified, which is possible only after unlock.
    genuine: bool,
}

#[derive(Debug, thiserror::Error)]
enum HeldProblem {
    #[error("{LOCKED}")]
    Locked,
    #[error("{0} is malformed")]
    Malformed(&'static str),
    #[error(transparent)]
    Hold(HoldError),
    #[error("cannot read the shares stored in the header")]
    Read(#[source] ProbeError),
    #[error(transparent)]
    Edited(MacMismatch),
    #[error("cannot write the header")]
    Write(#[source] Arc<WriteStateError>),
    #[error("cannot update the early state")]
    Record(#[source] RecordProblem),
    #[error("cannot read the agent's files in the volume")]
    Files(#[source] VaultError),
    #[error("cannot list the WireGuard peers")]
    Mesh,
    #[error("a blocking volume call panicked")]
    Panicked,
    /// The batched write failed. Its cause is reported to the request that ran the batch.
    #[error("the header was not written")]
    NotWritten,
}

impl HeldShares {
    pub fn new(
        volume: Arc<dyn DataVolume>,
        record: Record,
        links: impl Into<Links>,
        console: Arc<dyn Console>,
    ) -> Self {
        Self(Arc::new(Inner {
            volume,
            record,
            inputs: Inputs::from(links.into()),
            console,
            memory: Mutex::default(),
            waiting: Mutex::default(),
        }))
    }

    /// Runs for as long as the agent does. Each time the volume is unlocked or the agent token changes, it
    /// drops the cache, which may be unverified, and stores the digest of the operator token.
    pub async fn follow_volume(self) {
        let mut node = self.0.inputs.node.watch();
        loop {
            if node.wait_for(|node| node.volume_ready).await.is_err() {
                return;
            }
            let token = self.0.inputs.node.api_token();
            self.keep(None);
            while let Err(error) = self.know_operators().await {
                if !self.is_open() {
                    break;
                }
                tracing::error!("cannot store the digest of the operator token: {}", describe(&error));
                tokio::time::sleep(AGAIN).await;
            }
            self.publish();
            if node.wait_for(|node| !node.volume_ready || node.api_token != token).await.is_err() {
                return;
            }
            self.publish();
        }
    }

    fn is_open(&self) -> bool {
        self.0.inputs.node.get().volume_ready
    }

    /// Runs `look` on the held shares, reading the header if they are not cached.
    async fn read<T>(&self, look: impl FnOnce(Option<&Held>) -> T) -> Result<T, HeldProblem> {
        let (kept, epoch) = {
            let memory = lock(&self.0.memory);
            (memory.kept.clone(), memory.epoch)
        };
        if let Some(kept) = kept {
            return Ok(look(kept.held.as_deref()));
        }
        let volume = Arc::clone(&self.0.volume);
        let read = orama_runtime::blocking(move || volume.read_held()).await;
        let read = read.map_err(|_| HeldProblem::Panicked)?.map_err(HeldProblem::Read)?;
        let held = read.map(|(held, _)| Arc::new(held));
        let seen = look(held.as_deref());
        let mut memory = lock(&self.0.memory);
        if memory.epoch == epoch {
            memory.kept = Some(CachedShares { held, genuine: false });
        }
        Ok(seen)
    }

    /// Applies `edit` to the held shares and returns whether it changed them. A change is on disk when this
    /// returns.
    async fn change(
        &self,
        edit: impl FnOnce(&mut Held) -> Result<bool, HoldError> + Send + 'static,
    ) -> Result<bool, HeldProblem> {
        if !self.is_open() {
            return Err(HeldProblem::Locked);
        }
        let (answer, answered) = oneshot::channel();
        lock(&self.0.waiting).push(Waiting { edit: Box::new(edit), answer });
        let this = self.clone();
        let turn = self.0.record.with_key(move |volume, uuid, mac_key| {
            let waiting = std::mem::take(&mut *lock(&this.0.waiting));
            this.write_all(waiting, volume, uuid, mac_key)
        });
        match turn.await {
            Ok(written) => written?,
            Err(problem) => {
                // Nothing will write the queued changes now. Dropping them makes their callers fail with
                // `NotWritten`.
                lock(&self.0.waiting).clear();
                return Err(HeldProblem::Record(problem));
            }
        }
        let changed = answered.await.unwrap_or(Err(HeldProblem::NotWritten))?;
        self.publish();
        Ok(changed)
    }

    /// Applies all queued changes in one header write. The caller must hold the record's lock.
    fn write_all(
        &self,
        waiting: Vec<Waiting>,
        volume: &dyn DataVolume,
        uuid: [u8; 16],
        mac_key: &MacKey,
    ) -> Result<(), HeldProblem> {
        if waiting.is_empty() {
            return Ok(());
        }
        let mut held = match self.genuine(volume, mac_key)? {
            Some(held) => held.duplicate(),
            None => Held::empty(uuid),
        };
        let mut done = Vec::with_capacity(waiting.len());
        let mut changed = false;
        for Waiting { edit, answer } in waiting {
            let result = edit(&mut held);
            changed |= matches!(result, Ok(true));
            done.push((result, answer));
        }
        let written = match changed {
            true => volume.write_held(&held, mac_key).map_err(Arc::new),
            false => Ok(()),
        };
        if changed {
            // After a failed write the header's content is unknown, so the cache is cleared.
            self.keep(written.is_ok().then(|| CachedShares { held: Some(Arc::new(held)), genuine: true }));
        }
        for (result, answer) in done {
            let result = match (result, &written) {
                // Even an edit that changed nothing fails: it may rely on an earlier edit of this batch,
                // which was not written.
                (Ok(_), Err(source)) => Err(HeldProblem::Write(Arc::clone(source))),
                (result, _) => result.map_err(HeldProblem::Hold),
            };
            // The caller may have stopped waiting.
            let _ = answer.send(result);
        }
        Ok(())
    }

    /// Returns the held shares with their MAC verified. The caller must hold the record's lock.
    fn genuine(&self, volume: &dyn DataVolume, mac_key: &MacKey) -> Result<Option<Arc<Held>>, HeldProblem> {
        if let Some(kept) = lock(&self.0.memory).kept.as_ref().filter(|kept| kept.genuine) {
            return Ok(kept.held.clone());
        }
        let held = match volume.read_held().map_err(HeldProblem::Read)? {
            Some((held, sealed)) => {
                sealed.verify(mac_key).map_err(HeldProblem::Edited)?;
                Some(Arc::new(held))
            }
            None => None,
        };
        self.keep(Some(CachedShares { held: held.clone(), genuine: true }));
        Ok(held)
    }

    fn keep(&self, kept: Option<CachedShares>) {
        let mut memory = lock(&self.0.memory);
        memory.kept = kept;
        memory.epoch += 1;
    }

    /// Stores the digest of the operator token, which is derived from the agent token. It goes into the
    /// header so that the guardian can check the token before unlock at the next boot.
    async fn know_operators(&self) -> Result<(), HeldProblem> {
        let volume = Arc::clone(&self.0.volume);
        let digest = orama_runtime::blocking(move || {
            crate::shared::keyring::agent_token(volume.root()).map(|token| token.operator_sha256())
        });
        let digest = digest.await.map_err(|_| HeldProblem::Panicked)?.map_err(HeldProblem::Files)?;
        self.change(move |held| {
            let known = held.operator_sha256() == Some(&digest);
            held.set_operator_sha256(digest);
            Ok(!known)
        })
        .await?;
        Ok(())
    }

    /// Publishes the number of held shares for the node's status, but only on a node that runs a guardian.
    fn publish(&self) {
        let memory = lock(&self.0.memory);
        let (Some(kept), true) = (&memory.kept, memory.greeted) else { return };
        let (secrets, owners) = kept.held.as_ref().map_or((0, 0), |held| held.count());
        self.0.inputs.keys.publish_held(
            PUBLISHER,
            HeldStatus { secrets: secrets as u64, owners: owners as u64, writable: self.is_open() },
        );
    }
}
