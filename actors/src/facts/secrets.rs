//! What everyone may know about the node's secrets. Written by the secrets actor, unless a setter says otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use orama_config::settings::credentials::Values;
use orama_protocol::rotation::NodeSecrets;
use orama_protocol::statement::OwnerStatement;
use orama_volume::vault::Vault;
use orama_wallet::Address;
use tokio::sync::watch;

use super::{ApiToken, Scope};
use crate::opaque::Opaque;
use crate::supervise::lock;

/// A handle; all clones see the same.
#[derive(Clone, Default)]
pub struct Secrets(pub(crate) Arc<Shared>);

#[derive(Default)]
pub(crate) struct Shared {
    pub volume_root: OnceLock<PathBuf>,
    pub link: Opaque,
    pub status: watch::Sender<Option<NodeSecrets>>,
    /// Services that may still run with former secrets.
    pub outdated: watch::Sender<BTreeSet<String>>,
    /// By WireGuard key, the issuer whose secrets a peer has proven to hold.
    pub proofs: watch::Sender<BTreeMap<String, Address>>,
    /// What a worker has fetched: the hash of the settings, and their credentials by service.
    pub credentials: watch::Sender<(String, BTreeMap<String, Values>)>,
    first_token: Mutex<Option<ApiToken>>,
}

impl Secrets {
    /// `None` until the volume has been open.
    pub fn status(&self) -> Option<NodeSecrets> {
        self.0.status.borrow().clone()
    }

    /// The token of the enrollment. Node and recovery files hold it, so their tunnels keep using it after a rotation.
    pub fn first_token(&self) -> Option<ApiToken> {
        lock(&self.0.first_token).clone()
    }

    /// Written by the boot actor, from the header.
    pub fn set_first_token(&self, digest: Option<[u8; 32]>) {
        *lock(&self.0.first_token) = digest.map(|digest| ApiToken { digest, scope: Scope::ReadOnly });
    }

    /// Called by the unlock actor, after which the header's digest counts no longer.
    pub(crate) fn read_first_token(&self, volume_root: &Path) {
        let token = Vault::at(volume_root).agent_token().ok();
        *lock(&self.0.first_token) =
            token.map(|token| ApiToken { digest: token.sha256(), scope: Scope::Full });
    }

    pub(crate) fn fetched_credentials(&self, settings: &OwnerStatement) -> BTreeMap<String, Values> {
        let (hash, values) = &*self.0.credentials.borrow();
        if *hash == settings.sha256() { values.clone() } else { BTreeMap::new() }
    }

    /// Services start before the actor has published a status.
    pub(crate) fn epoch(&self) -> u64 {
        let stored = || Some(crate::keyring::credentials(self.0.volume_root.get()?).ok()?.epoch());
        self.status().map(|status| status.epoch).or_else(stored).unwrap_or(0)
    }
}
