//! Where a backup goes and to whom it is encrypted, from the settings and the owner's statement. Keeps the history of
//! the bucket, and prunes it after a backup. All calls block.

use std::io::{Error, ErrorKind, Result};
use std::time::Duration;

use orama_backup::frames::FrameSink;
use orama_backup::{Bucket, Catalog, ClusterKeys, Retention, Sink, Writer};
use orama_config::settings::backup::Backup as Settings;
use orama_policy::ClusterSecret;
use orama_protocol::Redacted;
use orama_protocol::backup::{BackupKey, BackupList, CreateRequest, Summary};
use orama_protocol::statement::{Body as _, OwnerStatement};
use orama_wallet::Signature;
use orama_wallet::owner::{Owner, SEPARATOR};
use ureq::tls::RootCerts;

use super::Backups;
use super::export::Export;
use super::job::Job;
use super::schedule::{History, RECORD};
use super::services::Services;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clock::now;
use crate::config::Config;
use crate::registry::Registry;

/// A listing must report a throttled bucket before its client times out.
const LIST_PATIENCE: Duration = Duration::from_secs(30);

fn missing(what: &str) -> Error {
    Error::new(ErrorKind::ResourceBusy, what)
}

pub fn keys(registry: &Registry) -> Result<ClusterKeys> {
    let secret = registry.cluster_secret().map_err(Error::other)?;
    ClusterKeys::derive(&Redacted::new(ClusterSecret::of(secret.expose()).current().to_owned()))
}

pub fn interval(settings: &Settings) -> i64 {
    i64::from(settings.interval_minutes) * 60
}

pub fn history(registry: &Registry, settings: &Settings) -> std::result::Result<History, SqlError> {
    Ok(History::of(default_if_damaged(registry.record(RECORD))?, &settings.url(), now()))
}

fn settings(registry: &Registry) -> Result<Settings> {
    let settings = registry.settings().map_err(Error::other)?.backup;
    settings
        .ok_or_else(|| missing("the settings name no bucket; add [backup] with `orama config apply FILE`"))
}

fn bucket(settings: &Settings) -> Result<Bucket> {
    // An image has no CA certificates.
    Bucket::new(settings, RootCerts::WebPki, None)
}

/// The backup key in force.
pub struct Key {
    statement: OwnerStatement,
    pub body: BackupKey,
    /// The cluster's owner, or else who signed it.
    owner: Owner,
    keys: ClusterKeys,
}

impl Key {
    pub fn read(registry: &Registry, config: &Config) -> Result<Self> {
        let none = || missing("the cluster has no backup key; run `orama backup init`");
        let statement = registry.statement(BackupKey::KIND).map_err(Error::other)?.ok_or_else(none)?;
        let body: BackupKey = orama_config::statement::body(&statement).map_err(|_| none())?;
        let (text, signature) = (statement.text(), statement.signatures.join(SEPARATOR));
        let signer = || Some(signature.parse::<Signature>().ok()?.recover(&text).ok()?.address().into());
        let owner: Owner =
            registry.current_owner(config.owner).map_err(Error::other)?.or_else(signer).ok_or_else(none)?;
        let (keys, cluster) = (keys(registry)?, registry.cluster().map_err(Error::other)?);
        let is_ours = body.signer == keys.signer().to_string() && body.cluster_id == cluster.id;
        if !is_ours || owner.verify(&text, &signature).is_err() {
            return Err(none());
        }
        Ok(Self { statement, body, owner, keys })
    }

    /// Backups go on under such a key: one that a former owner can read is better than none.
    pub fn is_outdated(&self) -> bool {
        self.body.owner.unwrap_or(0) != self.owner.number()
    }
}

pub fn list(registry: &Registry, config: &Config) -> Result<BackupList> {
    let owner = match registry.current_owner(config.owner).map_err(Error::other)? {
        Some(owner) => owner,
        None => Key::read(registry, config)?.owner,
    };
    let bucket = bucket(&settings(registry)?)?.with_patience(LIST_PATIENCE);
    Catalog::read(&bucket)?.list(&bucket, &owner)
}

pub fn back_up(
    job: &Job,
    registry: &Registry,
    config: &Config,
    backups: &Backups,
    services: Result<Services>,
    CreateRequest { download, full }: CreateRequest,
) -> Result<Summary> {
    let write = |sink: &dyn Sink| {
        let (key, services) = (Key::read(registry, config)?, services?);
        let name = registry.cluster().map_err(Error::other)?.name;
        let writer = Writer::begin(sink, &key.keys, key.statement.clone(), name, orama_runtime::timestamp())?;
        let writer = writer.with_successions(key.owner.successions());
        let summary =
            Export { job, writer, services: &services, full }.run(&backups.dump().map_err(Error::other)?)?;
        tracing::info!(id = summary.id, gaps = summary.gaps.len(), download, "made a backup");
        Ok::<_, Error>((summary, key))
    };
    if download {
        return write(&FrameSink(|frame| job.send(frame))).map(|(summary, _)| summary);
    }
    let settings = settings(registry)?;
    let mut history = history(registry, &settings).map_err(Error::other)?;
    history.begin(now());
    registry.set_record(RECORD, &history).map_err(Error::other)?;
    let waiting = job.clone();
    let on_wait = move |notice: Option<String>| {
        notice.into_iter().for_each(|notice| waiting.say(notice));
        waiting.check()
    };
    let bucket = bucket(&settings).map(|bucket| bucket.on_wait(on_wait));
    let made = bucket.and_then(|bucket| Ok((write(&bucket)?, bucket)));
    history.end(made.as_ref().map(|((summary, _), _)| summary).map_err(Error::to_string));
    registry.set_record(RECORD, &history).map_err(Error::other)?;
    let ((summary, key), bucket) = made?;

    let retention = Retention { keep_last: settings.keep_last, keep_days: settings.keep_days };
    let mut delete = |key: &str| job.check().and_then(|()| bucket.delete(key));
    let pruned =
        orama_backup::prune(&bucket, &mut delete, (&key.owner, &key.body.cluster_id), retention, now());
    let failure = pruned.err().map(|error| match error.kind() {
        ErrorKind::PermissionDenied => {
            "the nodes may not delete; run `orama backup prune` with a key that may".into()
        }
        _ => error.to_string(),
    });
    history.not_pruned = failure.or_else(|| bucket.versions_warning());
    registry.set_record(RECORD, &history).map_err(Error::other)?;
    Ok(summary)
}
