//! A shared view of the latest owner's statement of each kind that this node has accepted. The statements
//! actor loads them before any service starts, and is their only writer. The settings actor says whether
//! they are stored with their secrets, and the unlock actor when the volume is closed.

pub(crate) mod messages;
pub(crate) mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use orama_config::settings::Document;
use orama_config::settings::merged::Merged;
use orama_config::statement;
use orama_protocol::statement::{Body, OwnerStatement, record_name};
use orama_volume::vault::VaultError;
use tokio::sync::watch;

use self::messages::StatementsLink;
use self::store::Stored;
use super::publisher::{self, Publisher};
use crate::describe;
use crate::shared::state_file::damaged;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted<B> {
    pub sequence: u64,
    pub body: B,
    /// Whether [`Statements::mark_done`] was called for the statement, in this boot or an earlier one.
    pub done: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    pub is_open: bool,
    /// Whether this node is a worker, which stores statements without their secrets.
    pub is_worker: bool,
    /// The latest statement of each kind, keyed by kind.
    pub held: BTreeMap<String, OwnerStatement>,
    /// Kinds whose statement has been carried out.
    pub done: BTreeSet<String>,
    /// Kinds whose file cannot be read.
    pub damaged: BTreeSet<String>,
    /// What [`Statements::settings`] has made of `held`.
    pub settings: OnceLock<Result<Arc<Merged>, String>>,
}

impl Ledger {
    /// A damaged file is never taken for a missing one: that would remove its applications.
    fn merge(&self) -> Result<Merged, String> {
        if self.damaged.contains(Document::KIND) {
            return Ok(Merged::default());
        }
        let mut merged = Merged::of(self.held.values()).map_err(|error| describe(&error))?;
        merged.awaited.extend(self.damaged.iter().filter_map(|kind| record_name(kind)).map(str::to_owned));
        Ok(merged)
    }

    pub fn insert(&mut self, Stored { statement, done }: Stored) {
        self.damaged.remove(&statement.kind);
        self.done.remove(&statement.kind);
        self.done.extend(done.then(|| statement.kind.clone()));
        self.held.insert(statement.kind.clone(), statement);
        self.settings.take();
    }
}

/// A handle to the ledger; all clones see the same statements. The methods that write are in `messages`, and
/// send a message to the statements actor.
#[derive(Clone, Default)]
pub struct Statements(pub(crate) Arc<Shared>);

#[derive(Default)]
pub(crate) struct Shared {
    pub volume_root: OnceLock<PathBuf>,
    pub link: OnceLock<Box<dyn StatementsLink>>,
    ledger: watch::Sender<Arc<Ledger>>,
    changes: watch::Sender<u64>,
}

impl Statements {
    /// Returns a receiver that is notified when a statement is loaded, accepted or marked done, and when this
    /// node's role changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Returns the latest statement of this kind as it was signed, with its secret if this node stores it.
    pub fn statement(&self, kind: &str) -> Option<OwnerStatement> {
        self.ledger().held.get(kind).cloned()
    }

    /// Returns the settings with the applications' records, or why they cannot be read. They are parsed once.
    pub fn settings(&self) -> Result<Arc<Merged>, String> {
        let ledger = self.ledger();
        ledger.settings.get_or_init(|| ledger.merge().map(Arc::new)).clone()
    }

    /// Returns the latest statement of kind `B`, or `None` if there is none or this release cannot parse its
    /// body.
    pub fn latest<B: Body>(&self) -> Option<Accepted<B>> {
        let ledger = self.ledger();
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

    pub(crate) fn ledger(&self) -> Arc<Ledger> {
        Arc::clone(&self.0.ledger.borrow())
    }

    /// Returns the volume's root, or `None` while the volume is closed.
    pub(crate) fn open_volume(&self) -> Option<&Path> {
        self.0.volume_root.get().filter(|_| self.ledger().is_open).map(PathBuf::as_path)
    }

    pub(crate) fn load(&self, _: Publisher<publisher::Statements>) {
        let Some(volume_root) = self.0.volume_root.get() else { return };
        let mut loaded = Ledger { is_open: true, ..Ledger::default() };
        for (kind, stored) in store::read_all(volume_root) {
            match stored {
                Ok(stored) => loaded.insert(stored),
                Err(why) => {
                    tracing::error!("cannot read the {kind} statement: {why}; waiting for another copy");
                    loaded.damaged.insert(kind);
                }
            }
        }
        self.publish(|ledger| *ledger = Ledger { is_worker: ledger.is_worker, ..loaded });
    }

    /// Reloads the statements if their directory could not be listed before, and fails if it still cannot.
    /// Without the listing, a write might replace a newer statement. This function blocks.
    pub(crate) fn ensure_listed(
        &self,
        writer: Publisher<publisher::Statements>,
        volume_root: &Path,
    ) -> Result<(), VaultError> {
        let is_unlisted = || self.ledger().damaged.contains(store::ANY_KIND);
        if is_unlisted() {
            self.load(writer);
        }
        if is_unlisted() {
            Err(damaged(&store::directory(volume_root), "a readable directory"))
        } else {
            Ok(())
        }
    }

    pub(crate) fn close(&self, _: Publisher<publisher::Unlock>) {
        self.0.ledger.send_modify(|ledger| Arc::make_mut(ledger).is_open = false);
    }

    /// Sets whether statements are stored with their secrets, which depends on the node's role.
    pub(crate) fn take_secrets(&self, _: Publisher<publisher::Settings>, takes: bool) {
        if self.ledger().is_worker == takes {
            self.publish(|ledger| ledger.is_worker = !takes);
        }
    }

    /// Writes the statement and then publishes it, so readers see it only once it is durable. This function
    /// blocks.
    pub(crate) fn put(
        &self,
        _: Publisher<publisher::Statements>,
        volume_root: &Path,
        stored: Stored,
    ) -> Result<(), VaultError> {
        store::write(volume_root, &stored)?;
        self.publish(|ledger| ledger.insert(stored));
        Ok(())
    }

    fn publish(&self, change: impl FnOnce(&mut Ledger)) {
        self.0.ledger.send_modify(|ledger| change(Arc::make_mut(ledger)));
        self.0.changes.send_modify(|count| *count += 1);
    }
}
