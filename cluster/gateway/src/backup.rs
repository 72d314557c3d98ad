//! Backups of the gateway, sealed to the owner's wallet and to nobody whom a caller names: whoever opens one leads the cluster.

use std::path::Path;

use orama_protocol::backup::{Backup, CERTIFICATE_FILE, CONFIG_FILE, DUMP_FILE, KEY_FILE};
use orama_protocol::update::Release;
use orama_wallet::archive::{self, Files};
use zeroize::Zeroizing;

use crate::registry::{Registry, RestoreError};
use crate::state::{State, now, rfc3339};
use crate::store::SqlError;
use crate::{data_folder, tls, token};

/// Beside the store, for when that is what broke.
const BEFORE_UPDATE: &str = "before-update.backup";

fn failed(error: impl std::error::Error) -> SqlError {
    SqlError::Failed(format!("backup: {}", orama_failure::chain(&error)))
}

/// Lowercase hex SHA-256 of what this gateway shows.
pub fn certificate(state: &State) -> String {
    state.certificate.get().map(|shown| token::hex(&shown.sha256)).unwrap_or_default()
}

/// None: no owner is known. Blocks.
pub fn make(state: &State) -> Result<Option<Backup>, SqlError> {
    let Some(owner) = state.owner()? else { return Ok(None) };
    let dump = serde_json::to_string(&state.registry.dump(certificate(state))?).map_err(failed)?;
    let mut files = Files::from([(DUMP_FILE.into(), dump.into())]);
    // A node makes these anew at each start.
    if !state.config.takes_turns() {
        let (certificate, key) = tls::files(&state.config).map_err(failed)?;
        for (name, path) in [(CERTIFICATE_FILE, certificate), (KEY_FILE, key)] {
            files.insert(name.into(), std::fs::read_to_string(path).map_err(failed)?.into());
        }
        files.insert(CONFIG_FILE.into(), state.config.text.clone().into());
    }
    Ok(Some(Backup { at: rfc3339(now()), archive: archive::seal(&owner, &files).map_err(failed)? }))
}

/// Once for each release, before the first node is sent into it. Blocks.
pub fn before(state: &State, release: &Release) -> Result<(), SqlError> {
    if state.registry.update_backup()?.is_some_and(|(of, _)| of == release.sha256) {
        return Ok(());
    }
    let Some(backup) = make(state)? else { return Ok(()) };
    let path = state.config.data_folder().join(BEFORE_UPDATE);
    // This release may be the fix for one that damaged the registry.
    let _none_yet = std::fs::rename(&path, path.with_extension("backup.1"));
    data_folder::write_atomically(&path, backup.archive.as_bytes(), 0o600).map_err(failed)?;
    state.registry.set_update_backup(&release.sha256, &backup)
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
