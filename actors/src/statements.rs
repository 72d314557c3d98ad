//! The owner's statements that this node has accepted: the latest of each kind, verified here and stored in the volume
//! before anyone hears of it. They arrive from a gateway, from the CLI or from a peer. Acts on none of them.

mod peers;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
pub use orama_config::statement::Taken;
use orama_config::statement::{self, Authority, Refusal};
use orama_protocol::statement::{Body, NodeStatements, OwnerStatement, StatementHead};
use orama_volume::vault::VaultError;
pub use peers::ask_peers;
pub(crate) use peers::for_peers;
use tokio::sync::watch;

use crate::describe;
use crate::supervise::lock;

#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    #[error("cannot accept the statement")]
    Refused(#[from] Refusal),
    #[error("cannot accept the statement: the volume is not open; unlock the node first")]
    Locked,
    #[error("cannot read who owns this node: {0}")]
    Authority(String),
    #[error("cannot store the statement")]
    Store(#[from] VaultError),
    #[error("cannot store the statement: a blocking call panicked")]
    Panicked,
    #[error("cannot record the new owner in the header: {0}")]
    Header(String),
}

impl AcceptError {
    /// For an HTTP response.
    pub fn status(&self) -> u16 {
        match self {
            Self::Refused(refusal) => refusal.status(),
            Self::Locked | Self::Authority(_) => 503,
            Self::Store(_) | Self::Header(_) | Self::Panicked => 500,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted<B> {
    pub sequence: u64,
    pub body: B,
    /// [`Statements::mark_done`] was called for it, in this boot or an earlier one.
    pub done: bool,
}

/// A handle; all clones see the same statements.
#[derive(Clone, Default)]
pub struct Statements(Arc<Inner>);

#[derive(Default)]
struct Inner {
    attached: OnceLock<Attached>,
    keep_successions: OnceLock<KeepSuccessions>,
    ledger: Mutex<Ledger>,
    /// Held from the check of a sequence number to the end of its write, so that readers never wait for the disk.
    writing: Mutex<()>,
    changes: watch::Sender<u64>,
    /// On a worker.
    refuses_secrets: AtomicBool,
}

type KeepSuccessions = Box<dyn Fn(String) -> BoxFuture<'static, Result<(), AcceptError>> + Send + Sync>;

struct Attached {
    volume_root: PathBuf,
    authority: Box<dyn Fn() -> BoxFuture<'static, Result<Authority, String>> + Send + Sync>,
}

#[derive(Default)]
struct Ledger {
    is_open: bool,
    /// By kind.
    held: BTreeMap<String, OwnerStatement>,
    /// Kinds whose statement has been carried out.
    done: BTreeSet<String>,
    /// Kinds whose file cannot be read.
    damaged: BTreeSet<String>,
}

impl Statements {
    /// For a node whose authority never changes.
    pub fn attach(&self, volume_root: impl AsRef<Path>, authority: Authority) {
        self.attach_with(volume_root, move || std::future::ready(Ok(authority.clone())));
    }

    /// Once, before the volume is ready. The authority is read for each statement: a node learns its cluster id late.
    pub fn attach_with<F: Future<Output = Result<Authority, String>> + Send + 'static>(
        &self,
        volume_root: impl AsRef<Path>,
        authority: impl Fn() -> F + Send + Sync + 'static,
    ) {
        self.0.attached.get_or_init(|| Attached {
            volume_root: volume_root.as_ref().into(),
            authority: Box::new(move || authority().boxed()),
        });
    }

    /// `keep` makes verified successions the authority. It runs before their statement is stored, so a power cut
    /// between the two leaves a node that obeys the new owner and asks for the statement again.
    pub fn keep_successions_with<F: Future<Output = Result<(), AcceptError>> + Send + 'static>(
        &self,
        keep: impl Fn(String) -> F + Send + Sync + 'static,
    ) {
        self.0.keep_successions.get_or_init(|| Box::new(move |text| keep(text).boxed()));
    }

    pub(crate) fn load(&self) {
        let Some(attached) = self.0.attached.get() else { return };
        let mut ledger = Ledger { is_open: true, ..Ledger::default() };
        for (kind, stored) in store::read_all(&attached.volume_root) {
            match stored {
                Ok(stored) => {
                    ledger.done.extend(stored.done.then(|| kind.clone()));
                    ledger.held.insert(kind, stored.statement);
                }
                Err(why) => {
                    tracing::error!("cannot read the {kind} statement: {why}; waiting for another copy");
                    ledger.damaged.insert(kind);
                }
            }
        }
        *lock(&self.0.ledger) = ledger;
        self.0.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn close(&self) {
        lock(&self.0.ledger).is_open = false;
    }

    /// A worker stores statements without their secrets. Written by the placement.
    pub(crate) fn take_secrets(&self, takes: bool) {
        if self.0.refuses_secrets.swap(!takes, Ordering::SeqCst) == takes {
            self.0.changes.send_modify(|count| *count += 1);
        }
    }

    fn takes_secrets(&self) -> bool {
        !self.0.refuses_secrets.load(Ordering::SeqCst)
    }

    /// Whether the held statement of this kind came without its secret, and this node has been promoted since.
    fn misses_secret(&self, kind: &str) -> bool {
        let is_missing = |held: OwnerStatement| held.secret_sha256.is_some() && held.secret.is_none();
        self.takes_secrets() && self.statement(kind).is_some_and(is_missing)
    }

    /// After a demotion.
    pub(crate) async fn drop_secrets(&self) -> Result<(), AcceptError> {
        self.write(|this, volume_root| {
            let (held, done) = {
                let ledger = lock(&this.0.ledger);
                (ledger.held.clone(), ledger.done.clone())
            };
            held.into_iter().filter(|(_, held)| held.secret.is_some()).try_for_each(|(kind, held)| {
                this.put(volume_root, OwnerStatement { secret: None, ..held }, done.contains(&kind))
            })
        })
        .await
    }

    /// Changes whenever a statement is loaded, accepted or done, and with this node's role.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// As it was signed, with its secret.
    pub fn statement(&self, kind: &str) -> Option<OwnerStatement> {
        lock(&self.0.ledger).held.get(kind).cloned()
    }

    /// `None` also for a body that this release cannot read.
    pub fn latest<B: Body>(&self) -> Option<Accepted<B>> {
        let ledger = lock(&self.0.ledger);
        let held = ledger.held.get(B::KIND)?;
        let body = statement::body(held).inspect_err(|error| tracing::warn!("{}", describe(error))).ok()?;
        Some(Accepted { sequence: held.sequence, body, done: ledger.done.contains(B::KIND) })
    }

    /// Waits for a statement of this kind that is not done.
    pub async fn next<B: Body>(&self) -> Accepted<B> {
        let mut changes = self.changes();
        loop {
            if let Some(accepted) = self.latest().filter(|accepted| !accepted.done) {
                return accepted;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Records durably that the statement was carried out. Does nothing if a later one has replaced it.
    pub async fn mark_done<B: Body>(&self, sequence: u64) -> Result<(), AcceptError> {
        self.write(move |this, volume_root| {
            let held = this.statement(B::KIND).filter(|held| held.sequence == sequence);
            held.map_or(Ok(()), |held| this.put(volume_root, held, true))
        })
        .await
    }

    /// Verifies and stores a statement that came with the agent token.
    pub async fn accept(&self, mut statement: OwnerStatement) -> Result<Taken, AcceptError> {
        let authority = self.authority().await?;
        if statement.kind == orama_wallet::owner::KIND {
            authority.verify(&statement)?;
            let keep = self.0.keep_successions.get().ok_or(Refusal::NoOwner)?;
            keep(statement.body.clone()).await?;
        }
        self.write(move |this, volume_root| {
            let (held, was_damaged) = {
                let ledger = lock(&this.0.ledger);
                (ledger.held.clone(), ledger.damaged.contains(&statement.kind))
            };
            let taken = if this.takes_secrets() {
                authority.admit(&held, &statement)?
            } else {
                statement.secret = None;
                authority.admit_without_secret(&held, &statement)?
            };
            if taken == Taken::Known && this.misses_secret(&statement.kind) {
                let done = lock(&this.0.ledger).done.contains(&statement.kind);
                return this.put(volume_root, statement, done).map(|()| taken);
            }
            if taken == Taken::New {
                let (kind, sequence) = (statement.kind.clone(), statement.sequence);
                // The lost file may have said that it was done, and the owner can repeat what was not.
                this.put(volume_root, statement, was_damaged)?;
                tracing::info!("accepted {kind} statement {sequence}");
            }
            Ok(taken)
        })
        .await
    }

    /// What is held; `full` adds the statements with their secrets.
    pub async fn report(&self, full: bool) -> Result<NodeStatements, AcceptError> {
        let authority = self.authority().await?;
        let ledger = lock(&self.0.ledger);
        let pinned = ledger.held.values().next().map(|first| first.cluster.as_str());
        let head = |(kind, held): (&String, &OwnerStatement)| {
            let done = ledger.done.contains(kind);
            (kind.clone(), StatementHead { sequence: held.sequence, sha256: held.sha256(), done })
        };
        Ok(NodeStatements {
            cluster: authority.cluster().or(pinned).map(str::to_owned),
            owner: authority.wallet().map(|wallet| wallet.to_string()),
            held: ledger.held.iter().map(head).collect(),
            statements: ledger.held.values().filter(|_| full).cloned().collect(),
            ..NodeStatements::default()
        })
    }

    async fn authority(&self) -> Result<Authority, AcceptError> {
        let reading = (self.opened()?.authority)();
        reading.await.map_err(AcceptError::Authority)
    }

    fn opened(&self) -> Result<&Attached, AcceptError> {
        self.0.attached.get().filter(|_| lock(&self.0.ledger).is_open).ok_or(AcceptError::Locked)
    }

    /// `work` runs to its end even if the caller is cancelled.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &Path) -> Result<T, AcceptError> + Send + 'static,
    ) -> Result<T, AcceptError> {
        let this = self.clone();
        let done = tokio::task::spawn_blocking(move || {
            let _alone = lock(&this.0.writing);
            work(&this, &this.opened()?.volume_root)
        });
        done.await.unwrap_or(Err(AcceptError::Panicked))
    }

    fn put(&self, volume_root: &Path, statement: OwnerStatement, done: bool) -> Result<(), AcceptError> {
        let stored = store::Stored { statement, done };
        store::write(volume_root, &stored)?;
        let (mut ledger, kind) = (lock(&self.0.ledger), stored.statement.kind.clone());
        ledger.damaged.remove(&kind);
        ledger.done.remove(&kind);
        ledger.done.extend(done.then(|| kind.clone()));
        ledger.held.insert(kind, stored.statement);
        drop(ledger);
        self.0.changes.send_modify(|count| *count += 1);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
