//! The state of the node's secrets that other actors may read. The secrets actor writes it, except for the
//! enrollment's token, which `node/identity.rs` publishes.

pub(crate) mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use orama_config::settings::credentials::Values;
use orama_protocol::rotation::NodeSecrets;
use orama_wallet::Address;
use tokio::sync::watch;

use self::messages::SecretsLink;
use super::ApiToken;
use super::layered::Layered;
use super::publisher::{self, Publisher};
use crate::shared::supervise::lock;

/// A cloneable handle; all clones see the same state.
#[derive(Clone, Default)]
pub struct Secrets(Arc<Shared>);

#[derive(Default)]
pub(crate) struct Shared {
    pub volume_root: OnceLock<PathBuf>,
    pub link: Mutex<Option<Arc<dyn SecretsLink>>>,
    pub status: watch::Sender<Option<NodeSecrets>>,
    /// The services that may still be running with the previous secrets.
    pub outdated: watch::Sender<BTreeSet<String>>,
    /// For each peer's WireGuard key, the issuer of the secrets that the peer has proven to hold.
    pub proofs: watch::Sender<BTreeMap<String, Address>>,
    /// The credentials that a worker has fetched, by service, with the hash of the settings they belong to.
    pub credentials: watch::Sender<(String, BTreeMap<String, Values>)>,
    first_token: Mutex<Layered<Option<ApiToken>>>,
}

impl Secrets {
    /// Returns the status of the secrets, or `None` until the volume has been unlocked.
    pub fn status(&self) -> Option<NodeSecrets> {
        self.0.status.borrow().clone()
    }

    /// Returns the token from enrollment. Node files and recovery files contain it, so their tunnels keep
    /// using it after a rotation.
    pub fn first_token(&self) -> Option<ApiToken> {
        self.first_token_layers().get().clone()
    }

    pub(super) fn first_token_layers(&self) -> MutexGuard<'_, Layered<Option<ApiToken>>> {
        lock(&self.0.first_token)
    }

    /// Gives the secrets actor write access to its state.
    pub(crate) fn state(&self, _: Publisher<publisher::Secrets>) -> &Shared {
        &self.0
    }

    /// Returns the issuer of the secrets that the peer with this WireGuard key has proven to hold.
    pub(crate) fn proven_issuer(&self, key: &str) -> Option<Address> {
        self.0.proofs.borrow().get(key).copied()
    }

    pub(crate) fn watch_credentials(&self) -> watch::Receiver<(String, BTreeMap<String, Values>)> {
        self.0.credentials.subscribe()
    }

    pub(crate) fn fetched_credentials(&self, sha256: &str) -> BTreeMap<String, Values> {
        let (hash, values) = &*self.0.credentials.borrow();
        if hash == sha256 { values.clone() } else { BTreeMap::new() }
    }

    /// Returns the secret epoch. It falls back on the volume, because services start before the secrets actor
    /// has published a status.
    pub(crate) fn epoch(&self) -> u64 {
        let stored = || Some(crate::shared::keyring::credentials(self.0.volume_root.get()?).ok()?.epoch());
        self.status().map(|status| status.epoch).or_else(stored).unwrap_or(0)
    }
}
