//! Backup and restore. A backup is always encrypted to the owner's wallet, because its contents give control of the cluster.

use std::path::Path;
use std::sync::Arc;

use orama_protocol::backup::{Backup, CERTIFICATE_FILE, CONFIG_FILE, DUMP_FILE, Dump, KEY_FILE};
use orama_protocol::update::Release;
use orama_wallet::archive::{self, Files};
use zeroize::Zeroizing;

use super::Wake;
use super::certificates::{Identity, tls};
use crate::clients::sql::SqlError;
use crate::clock::{now, rfc3339};
use crate::config::{Config, ControlPlane};
use crate::data_folder;
use crate::registry::{Registry, RestoreError};

/// Beside the store, for when that is what broke.
const BEFORE_UPDATE: &str = "before-update.backup";

fn failed(error: impl std::error::Error) -> SqlError {
    SqlError::Failed(format!("backup: {}", orama_failure::chain(&error)))
}

pub struct Backups {
    registry: Arc<Registry>,
    /// An external gateway's backup includes its configuration and certificate.
    config: Arc<Config>,
    /// None without a public listener.
    identity: Option<Arc<Identity>>,
    membership_changed: Wake,
}

impl Backups {
    pub fn new(
        registry: Arc<Registry>,
        config: Arc<Config>,
        identity: Option<Arc<Identity>>,
        membership_changed: Wake,
    ) -> Self {
        Self { registry, config, identity, membership_changed }
    }

    /// Lowercase hex SHA-256 of what this gateway shows.
    fn certificate(&self) -> String {
        self.identity
            .as_ref()
            .map(|identity| base16ct::lower::encode_string(&identity.sha256))
            .unwrap_or_default()
    }

    /// None: no owner is known. Blocks.
    pub fn make(&self) -> Result<Option<Backup>, SqlError> {
        let Some(owner) = self.registry.owner(self.config.owner)? else { return Ok(None) };
        let dump = serde_json::to_string(&self.registry.dump(self.certificate())?).map_err(failed)?;
        let mut files = Files::from([(DUMP_FILE.into(), dump.into())]);
        // A node makes these anew at each start.
        if self.config.control_plane() != ControlPlane::SelfHosted {
            let (certificate, key) = tls::files(&self.config).map_err(failed)?;
            for (name, path) in [(CERTIFICATE_FILE, certificate), (KEY_FILE, key)] {
                files.insert(name.into(), std::fs::read_to_string(path).map_err(failed)?.into());
            }
            files.insert(CONFIG_FILE.into(), self.config.text.clone().into());
        }
        Ok(Some(Backup { at: rfc3339(now()), archive: archive::seal(&owner, &files).map_err(failed)? }))
    }

    /// Once for each release, before the first node is sent into it. Blocks.
    pub fn before_update(&self, release: &Release) -> Result<(), SqlError> {
        if self.registry.update_backup()?.is_some_and(|(of, _)| of == release.sha256) {
            return Ok(());
        }
        let Some(backup) = self.make()? else { return Ok(()) };
        let path = self.config.data_folder().join(BEFORE_UPDATE);
        // This release may be the fix for one that damaged the registry.
        let _none_yet = std::fs::rename(&path, path.with_extension("backup.1"));
        data_folder::write(&path, backup.archive.as_bytes(), 0o600).map_err(failed)?;
        self.registry.set_update_backup(&release.sha256, &backup)
    }

    /// Fills an empty registry from a dump that a gateway with the same certificate made. Blocks.
    pub fn restore(&self, dump: &Dump) -> Result<(), RestoreError> {
        if dump.certificate != self.certificate() {
            return Err(RestoreError::Foreign);
        }
        self.registry.restore(dump)?;
        self.membership_changed.notify_one();
        Ok(())
    }

    /// Ends the hold after a restore, even if the nodes know other members. Blocks.
    pub fn resume(&self) -> Result<(), SqlError> {
        self.registry.set_restored(None)?;
        self.membership_changed.notify_one();
        Ok(())
    }
}

/// What `orama cluster restore --into` left in the folder.
pub fn take_in(registry: &Registry, folder: &Path) -> Result<(), SqlError> {
    let path = folder.join(DUMP_FILE);
    if !path.exists() {
        return Ok(());
    }
    let text = Zeroizing::new(std::fs::read(&path).map_err(failed)?);
    match registry.restore(&serde_json::from_slice(&text).map_err(failed)?) {
        Ok(()) => tracing::info!("the registry is restored from a backup"),
        // Also after a power cut right behind the restore.
        Err(error @ RestoreError::InUse) => tracing::warn!("{DUMP_FILE} is dropped: {error}"),
        Err(error) => return Err(failed(error)),
    }
    std::fs::remove_file(path).map_err(failed)
}
