//! Backup and restore. [`Backups`] handles the registry; [`BackupJobs`] adds the data of services and the schedule.
//! A backup is always encrypted to the owner, because its contents give control of the cluster.

mod export;
mod job;
mod jobs;
mod moves;
mod pins;
mod recovery;
mod restore;
mod schedule;
mod services;
mod target;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use orama_protocol::backup::{
    Backup, CERTIFICATE_FILE, CONFIG_FILE, CREDENTIALS_TABLE, Cell, DUMP_FILE, Dump, KEY_FILE,
};
use orama_protocol::statement::RECORD_PREFIX;
use orama_protocol::update::Release;
use orama_wallet::archive::{self, Files};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

pub use self::jobs::{BackupJobs, IDLE_LIMIT};
pub use self::moves::relay_move;
use super::Wake;
use super::certificates::{Identity, tls};
use super::rotation::Epochs;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clock::{now, rfc3339};
use crate::config::{Config, ControlPlane};
use crate::data_folder;
use crate::registry::{REVISION, Registry, RestoreError, grant};

grant!(Tables: Backup, Beginning, Cluster, Nodes, Owner, Records, RecoveryCopies, Restored, Roles, SealingKey, Statements);

/// Beside the store, for when that is what broke.
const BEFORE_UPDATE: &str = "before-update.backup";
/// The record of which dump was restored last, and when.
const LAST_RESTORE: &str = "last_restore";
/// For this long, restoring it again counts as the second run of an interrupted command.
const REPEAT_SECONDS: u64 = 3600;

fn failed(error: impl std::error::Error) -> SqlError {
    SqlError::Failed(format!("backup: {}", orama_failure::chain(&error)))
}

fn digest(dump: &Dump) -> Result<String, SqlError> {
    Ok(orama_protocol::hex(&Sha256::digest(Zeroizing::new(serde_json::to_vec(dump).map_err(failed)?))))
}

pub struct Backups {
    registry: Arc<Registry<Tables>>,
    /// An external gateway's backup includes its configuration and certificate.
    config: Arc<Config>,
    /// None without a public listener.
    identity: Option<Arc<Identity>>,
    membership_changed: Wake,
}

/// A small registry takes no row over 8 MiB, and a backup is stored in hex. So a large one goes without the earlier revisions of
/// the settings, and without the copy of the credentials that only another cluster needs.
/// If that is not enough, it goes without the applications' records, which a gateway fetches from the nodes again.
fn fit_into_a_row(mut dump: Dump) -> Dump {
    const WHOLE_LIMIT_BYTES: usize = 2 << 20;
    let is_large = |dump: &Dump| serde_json::to_string(dump).is_ok_and(|text| text.len() > WHOLE_LIMIT_BYTES);
    for prefix in [REVISION, &format!("statement:{RECORD_PREFIX}")] {
        if !is_large(&dump) {
            break;
        }
        let is_dropped =
            |cell: &Option<Cell>| matches!(cell, Some(Cell::Text(name)) if name.expose().starts_with(prefix));
        dump.tables.remove(CREDENTIALS_TABLE);
        dump.tables
            .entry("settings".into())
            .and_modify(|rows| rows.retain(|row| !row.first().is_some_and(is_dropped)));
    }
    dump
}

impl Backups {
    pub fn new(
        registry: Arc<Registry<Tables>>,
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

    fn dump(&self) -> Result<Dump, SqlError> {
        self.registry.dump(self.certificate())
    }

    /// A backup that the owner takes away. None: no owner is known. Blocks.
    pub fn make(&self) -> Result<Option<Backup>, SqlError> {
        let files = recovery::current(&self.registry)?;
        let Some(backup) = self.seal(&self.dump()?)? else { return Ok(None) };
        // A registry that takes no writes must still be backed up.
        if let Err(error) = recovery::note_saved(&self.registry, &files) {
            tracing::warn!(%error, "cannot record the recovery files of a backup");
        }
        Ok(Some(backup))
    }

    fn seal(&self, dump: &Dump) -> Result<Option<Backup>, SqlError> {
        let Some(owner) = self.registry.recipient(self.config.owner)? else { return Ok(None) };
        let dump = serde_json::to_string(dump).map_err(failed)?;
        let mut files = Files::from([(DUMP_FILE.into(), dump.into())]);
        // A node makes these anew at each start.
        if self.config.control_plane() != ControlPlane::SelfHosted {
            let (certificate, key) = tls::files(&self.config).map_err(failed)?;
            for (name, path) in [(CERTIFICATE_FILE, certificate), (KEY_FILE, key)] {
                files.insert(name.into(), std::fs::read_to_string(path).map_err(failed)?.into());
            }
            files.insert(CONFIG_FILE.into(), self.config.text.clone().into());
        }
        let current = self.registry.current_owner(self.config.owner)?;
        let archive = archive::seal_for(current.as_ref(), &owner, &files).map_err(failed)?;
        Ok(Some(Backup { at: rfc3339(now()), archive }))
    }

    /// Once for each release, before the first node is sent into it. Blocks.
    pub fn before_update(&self, release: &Release) -> Result<(), SqlError> {
        // The registry comes first, so that a retry finds the same backup and does not rotate the files again.
        let backup = match self.registry.update_backup()? {
            Some((of, backup)) if of == release.sha256 => backup,
            Some(_) | None => {
                let Some(backup) = self.seal(&fit_into_a_row(self.dump()?))? else { return Ok(()) };
                self.registry.set_update_backup(&release.sha256, &backup)?;
                backup
            }
        };
        keep(&self.config.data_folder().join(BEFORE_UPDATE), &backup.archive)
    }

    /// Fails unless the dump is this cluster's. Returns it resealed if it is from before a rotation. Blocks.
    fn own(&self, dump: &Dump) -> Result<Option<Dump>, RestoreError> {
        let certificate = self.certificate();
        match self.registry.check_own(dump, &certificate) {
            Err(RestoreError::Foreign) => {
                let epochs = Epochs::ask(&self.config, &certificate)?.ok_or(RestoreError::Foreign)?;
                epochs.reseal_dump(dump)?.ok_or(RestoreError::Foreign).map(Some)
            }
            checked => checked.map(|()| None),
        }
    }

    /// Fills an empty registry from a dump of this cluster. One that has lost its owner counts as empty, as it
    /// cannot verify the signature that [`Self::replace`] needs. Blocks.
    pub fn restore(&self, registry: &Registry<Tables>, dump: &Dump) -> Result<(), RestoreError> {
        let digest = digest(dump)?;
        let resealed = self.own(dump)?;
        let dump = resealed.as_ref().unwrap_or(dump);
        match registry.restore(dump) {
            Err(RestoreError::InUse) if registry.has_lost_owner(dump)? => registry.replace(dump)?,
            restored => restored?,
        }
        registry.set_record(LAST_RESTORE, &(digest, now()))?;
        self.membership_changed.notify_one();
        Ok(())
    }

    /// Whether this dump is the one that was restored last, a short time ago. Blocks.
    pub fn has_restored(&self, dump: &Dump) -> Result<bool, SqlError> {
        let (last, digest) =
            (default_if_damaged(self.registry.record::<(String, i64)>(LAST_RESTORE))?, digest(dump)?);
        Ok(last.is_some_and(|(of, at)| of == digest && now().abs_diff(at) < REPEAT_SECONDS))
    }

    /// Tries [`Self::replace`] on a scratch copy. Blocks.
    fn rehearse(&self, dump: &Dump, from_other_cluster: bool) -> Result<(), RestoreError> {
        if !from_other_cluster {
            self.own(dump)?;
        }
        Registry::rehearse(dump)
    }

    /// Restores over a registry in use, and says what it now holds. Blocks.
    fn replace(&self, dump: &Dump, from_other_cluster: bool) -> Result<String, RestoreError> {
        if from_other_cluster {
            let (taken, of) = self.registry.take_over(dump)?;
            return Ok(format!(
                "{taken} of {of} alarm targets and the stopped releases; nodes and keys are this cluster's"
            ));
        }
        self.registry.replace(self.own(dump)?.as_ref().unwrap_or(dump))?;
        self.membership_changed.notify_one();
        // Reading them opens every sealed token.
        let (nodes, _) = (self.registry.nodes()?, self.registry.cluster_secret()?);
        Ok(format!("{} nodes, read back; on hold until the nodes agree with it", nodes.len()))
    }

    /// Ends the hold after a restore, even if the nodes know other members. Blocks.
    pub fn resume(&self) -> Result<(), SqlError> {
        self.registry.set_restored(None)?;
        self.membership_changed.notify_one();
        Ok(())
    }
}

/// Writes the backup, and keeps the one before it: this release may be the fix for one that damaged the registry.
fn keep(path: &Path, archive: &str) -> Result<(), SqlError> {
    match std::fs::read(path) {
        Ok(stored) if stored == archive.as_bytes() => return Ok(()),
        Ok(_) => std::fs::rename(path, path.with_extension("backup.1")).map_err(failed)?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }
    data_folder::write(path, archive.as_bytes(), 0o600).map_err(failed)
}

/// What `orama cluster restore --into` left in the folder.
pub fn take_in(registry: &Registry<Tables>, folder: &Path) -> Result<(), SqlError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the backups of a gateway whose store is `gateway.db` in this folder.
    pub(super) fn backups_in(folder: &std::path::Path) -> (Backups, Arc<Registry>, Arc<Config>) {
        let (store, owner) = (folder.join("gateway.db"), orama_wallet::SecretKey::generate().unwrap());
        let config = format!(
            "[local]\nlisten = '127.0.0.1:1'\n[store]\npath = {store:?}\n[owner]\npublic_key = '{}'\n\
             [public]\nlisten = '127.0.0.1:1'\n",
            owner.public_key()
        );
        let config = Arc::new(Config::parse("gateway.toml", &config).unwrap());
        tls::load(&config).unwrap();
        let registry = Arc::new(crate::registry::for_test(folder));
        (Backups::new(registry.clone(), config.clone(), None, Wake::default()), registry, config)
    }

    #[test]
    fn long_settings_do_not_keep_an_update_from_its_backup() {
        let folder = tempfile::tempdir().unwrap();
        let (backups, registry, _) = backups_in(folder.path());
        let text = "x".repeat(128 << 10);
        (0..16).for_each(|number| registry.set_record(&format!("{REVISION}{number}"), &text).unwrap());
        registry.set_record("secrets", &text.repeat(16)).unwrap();
        backups.before_update(&Release { version: "1".into(), sequence: 1, sha256: "a".into() }).unwrap();
        assert!(registry.update_backup().unwrap().unwrap().1.archive.len() < 5 << 20);
    }

    #[test]
    fn a_retry_before_an_update_keeps_the_backup_from_before_the_previous_one() {
        let folder = tempfile::tempdir().unwrap();
        let (store, (backups, ..)) = (folder.path().join("gateway.db"), backups_in(folder.path()));
        let before = |sha256: &str| {
            backups.before_update(&Release { version: "1".into(), sequence: 1, sha256: sha256.into() })
        };
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        before("bad").unwrap();
        let undamaged = read(BEFORE_UPDATE);

        let sql = |text: &str| rusqlite::Connection::open(&store).unwrap().execute_batch(text).unwrap();
        sql("CREATE TRIGGER full BEFORE INSERT ON update_backup BEGIN SELECT RAISE(FAIL, 'disk full'); END");
        assert!(before("fix").is_err() && before("fix").is_err());
        sql("DROP TRIGGER full");
        before("fix").unwrap();
        // As after a power cut between the rename and the write.
        std::fs::remove_file(folder.path().join(BEFORE_UPDATE)).unwrap();
        before("fix").unwrap();
        before("fix").unwrap();
        assert_eq!(read("before-update.backup.1"), undamaged);
        assert_ne!(read(BEFORE_UPDATE), undamaged);
    }
}
