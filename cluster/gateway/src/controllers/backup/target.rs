//! Where a backup goes and to whom it is encrypted, from the settings and the owner's statement. Keeps the history of
//! the bucket, and prunes it after a backup. All calls block.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;

use orama_backup::frames::FrameSink;
use orama_backup::{Bucket, Catalog, ClusterKeys, Retention, Sink, Writer};
use orama_config::settings::Document;
use orama_config::settings::backup::Backup as Settings;
use orama_policy::ClusterSecret;
use orama_protocol::Redacted;
use orama_protocol::backup::{BackupKey, BackupList, CreateRequest, Part, REGISTRY_PART, Summary};
use orama_protocol::images::IMAGE_FORMAT;
use orama_protocol::statement::{Body as _, OwnerStatement};
use orama_wallet::Signature;
use orama_wallet::owner::{Owner, SEPARATOR};
use sha2::{Digest as _, Sha256};
use ureq::tls::RootCerts;

use super::Backups;
use super::Tables;
use super::export::Export;
use super::job::Job;
use super::recovery;
use super::schedule::{History, Plan, RECORD};
use super::services::Services;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clock::now;
use crate::config::Config;
use crate::registry::Registry;

/// A listing must report a throttled bucket before its client times out.
const LIST_PATIENCE: Duration = Duration::from_secs(30);
/// The history has two writers, and each writes a few times for one backup.
const UPDATE_TRIES: usize = 5;

/// The record of when the last restore began to switch. It holds for every bucket.
const RESTORED_AT: &str = "data_restored_at";

fn missing(what: &str) -> Error {
    Error::new(ErrorKind::ResourceBusy, what)
}

pub fn keys(registry: &Registry<Tables>) -> Result<ClusterKeys> {
    let secret = registry.cluster_secret().map_err(Error::other)?;
    ClusterKeys::derive(&Redacted::new(ClusterSecret::of(secret.expose()).current().to_owned()))
}

/// `key` is the backup key in force, if there is one.
pub fn plan(
    registry: &Registry<Tables>,
    settings: &Settings,
    key: Option<&Key>,
) -> std::result::Result<Plan, SqlError> {
    let statement = registry.statement(Document::KIND)?;
    let document = statement.and_then(|statement| Document::of(&statement).ok()).unwrap_or_default();
    let seconds = |minutes: u32| i64::from(minutes) * 60;
    let intervals = document.backup_intervals().into_iter().map(|(name, minutes)| (name, seconds(minutes)));
    // Generation 0 only records a home that has not changed.
    let moved = document.homes().into_iter().filter(|(_, home)| home.generation > 0);
    let mut versions =
        BTreeMap::from_iter(moved.map(|(service, home)| (service, home.generation.to_string())));
    if let Some(key) = key {
        let copies = registry.recovery_copies()?.into_values();
        let digest = Sha256::new_with_prefix(&key.body.recipient);
        let digest = copies.fold(digest, |digest, copy| digest.chain_update(copy.operator_key));
        versions.insert(REGISTRY_PART.into(), orama_protocol::hex(&digest.finalize()));
    }
    Ok(Plan { interval: seconds(settings.interval_minutes), intervals: intervals.collect(), versions })
}

/// Changes the stored history, which the loop and a running job both write, and returns the result.
pub fn update(
    registry: &Registry<Tables>,
    settings: &Settings,
    change: impl Fn(&mut History),
) -> std::result::Result<History, SqlError> {
    for _ in 0..UPDATE_TRIES {
        // A registry that does not answer must not look like one without a history.
        let text = registry.record_text(RECORD)?;
        let stored: Option<History> = text.as_ref().and_then(|text| serde_json::from_str(text).ok());
        let mut history = History::of(stored.clone(), &settings.url(), now());
        change(&mut history);
        if stored.as_ref() == Some(&history)
            || registry.swap_record(RECORD, text.as_deref(), &history)?.is_some()
        {
            return Ok(history);
        }
    }
    Err(SqlError::Unavailable {
        why: "other writers keep the history of backups busy".into(),
        may_be_written: false,
    })
}

/// Call this before a restore changes any data.
pub fn note_restore(registry: &Registry<Tables>) -> std::result::Result<(), SqlError> {
    registry.set_record(RESTORED_AT, &now())
}

pub fn history(registry: &Registry<Tables>, settings: &Settings) -> std::result::Result<History, SqlError> {
    Ok(History::of(default_if_damaged(registry.record(RECORD))?, &settings.url(), now()))
}

fn settings(registry: &Registry<Tables>) -> Result<Settings> {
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
    pub fn read(registry: &Registry<Tables>, config: &Config) -> Result<Self> {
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

pub fn list(registry: &Registry<Tables>, config: &Config) -> Result<BackupList> {
    let owner = match registry.current_owner(config.owner).map_err(Error::other)? {
        Some(owner) => owner,
        None => Key::read(registry, config)?.owner,
    };
    let bucket = bucket(&settings(registry)?)?.with_patience(LIST_PATIENCE);
    Catalog::read(&bucket)?.list(&bucket, &owner)
}

/// Who wants a backup.
#[derive(Clone, Copy)]
pub enum Cause {
    /// An operator, who gets every service as of now.
    Request(CreateRequest),
    /// The schedule, which reuses the parts that are still fresh.
    Schedule,
}

pub fn back_up(
    job: &Job,
    registry: &Registry<Tables>,
    config: &Config,
    backups: &Backups,
    services: Result<Services>,
    cause: Cause,
) -> Result<Summary> {
    let CreateRequest { download, full } = match cause {
        Cause::Request(request) => request,
        Cause::Schedule => CreateRequest::default(),
    };
    let write = |sink: &dyn Sink, reuse: Option<(&History, &Plan)>| {
        let (key, services) = (Key::read(registry, config)?, services?);
        let name = registry.cluster().map_err(Error::other)?.name;
        let writer = Writer::begin(sink, &key.keys, key.statement.clone(), name, orama_runtime::timestamp())?;
        let mut writer = writer.with_successions(key.owner.successions());
        if let Some((history, plan)) = reuse {
            let is_fresh = |part: &Part, made| {
                part.format == IMAGE_FORMAT || history.is_fresh(plan, &part.name, made, now())
            };
            // A bucket that cannot be read may still take a backup.
            if let Err(error) = writer.find_reusable(&key.owner, is_fresh) {
                tracing::warn!(%error, "cannot read the last backup, so every service is exported");
            }
        }
        let files = recovery::current(registry).map_err(Error::other)?;
        let (summary, times) =
            Export { job, writer, services: &services, full }.run(&backups.dump().map_err(Error::other)?)?;
        tracing::info!(id = summary.id, gaps = summary.gaps.len(), download, "made a backup");
        // A wallet that has joined the owner does not open a backup under the former key.
        let noted = if key.is_outdated() { Ok(()) } else { recovery::note_saved(registry, &files) };
        // A registry that takes no writes must not cost the operator a download.
        if let Err(error) = noted.and_then(|()| registry.add_backup_times(times.clone())) {
            tracing::warn!(%error, "cannot record what a backup has saved");
        }
        Ok::<_, Error>((summary, times, key))
    };
    if download {
        return write(&FrameSink(|frame| job.send(frame)), None).map(|(summary, ..)| summary);
    }
    let settings = settings(registry)?;
    let plan = plan(registry, &settings, Key::read(registry, config).ok().as_ref()).map_err(Error::other)?;
    let note = |change: &dyn Fn(&mut History)| update(registry, &settings, change).map_err(Error::other);
    let restored_at = default_if_damaged(registry.record(RESTORED_AT)).map_err(Error::other)?;
    let history = note(&|history| {
        if let Some(at) = restored_at {
            history.note_restore(at);
        }
        history.notice(&plan, now());
        history.begin(now());
    })?;
    let waiting = job.clone();
    let on_wait = move |notice: Option<String>| {
        notice.into_iter().for_each(|notice| waiting.say(notice));
        waiting.check()
    };
    let bucket = bucket(&settings).map(|bucket| bucket.on_wait(on_wait));
    let reuse = matches!(cause, Cause::Schedule).then_some((&history, &plan));
    let made = bucket.and_then(|bucket| Ok((write(&bucket, reuse)?, bucket)));
    note(&|history| {
        history.end(made.as_ref().map(|((summary, times, _), _)| (summary, times)).map_err(Error::to_string));
    })?;
    let ((summary, _, key), bucket) = made?;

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
    let not_pruned = failure.or_else(|| bucket.versions_warning());
    note(&|history| history.not_pruned.clone_from(&not_pruned))?;
    Ok(summary)
}
