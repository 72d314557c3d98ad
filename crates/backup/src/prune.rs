//! Retention: deletes one cluster's expired backups, then the content that none of its other backups needs.
//! Only verified manifests count as backups, so a forged one cannot displace a real one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};

use orama_wallet::owner::Owner;

use crate::manifest::{Backup, Catalog, read_names};
use crate::store::{MANIFEST, Sink, Source, backup_key, content_key, content_name, content_prefix};
use crate::writer::ID_TIME;
use crate::{context, invalid, notice};

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// A backup without a manifest, or a pruning with a notice, may still be running for this long.
const UNFINISHED_SECONDS: i64 = 7 * DAY_SECONDS;

#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub keep_last: u32,
    pub keep_days: u32,
}

#[derive(Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Pruned {
    pub backups: Vec<String>,
    pub content_objects: usize,
}

/// The time in the id of one of this cluster's backups.
fn began(id: &str, cluster_id: &str) -> Option<i64> {
    let (time, rest) = id.split_once('-')?;
    rest.strip_prefix(&format!("{cluster_id:.8}-"))?;
    let time = jiff::civil::DateTime::strptime(ID_TIME, time).ok()?;
    Some(jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_second())
}

/// `delete` removes one key, and succeeds if there is none. It fails at the first one that it cannot remove.
pub fn prune(
    source: &(impl Source + Sink),
    delete: &mut dyn FnMut(&str) -> Result<()>,
    (owner, cluster_id): (impl Into<Owner>, &str),
    retention: Retention,
    now: i64,
) -> Result<Pruned> {
    let (owner, catalog): (Owner, _) = (owner.into(), Catalog::read(source)?);
    let mut unused = BTreeSet::new();
    source.list(&content_prefix(cluster_id), &mut |key| {
        // Bounds the memory; the next run finds the rest.
        unused.extend(content_name(key).filter(|_| unused.len() < crate::pins::PINS_MAX));
        Ok(())
    })?;
    let mut needed = |name| _ = unused.remove(&name);
    let (mut pruned, mut newer, mut doubt) = (Pruned::default(), 0, None);
    // By part: a backup counts as complete without a service that no node declares, as after a rollback.
    let mut complete = BTreeMap::<String, u32>::new();
    for (id, files) in catalog.folders.iter().rev() {
        let Some(age) = began(id, cluster_id).map(|began| now - began) else { continue };
        if files.contains(MANIFEST) {
            let backup = match Backup::read(source, id, &owner) {
                Ok(backup) if backup.key.cluster_id == cluster_id => backup,
                Ok(_) => continue,
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    doubt = Some(context(format!("backup {id}"))(error));
                    continue;
                }
                Err(error) => return Err(error),
            };
            let mut rank = newer;
            newer += 1;
            if backup.manifest.gaps.is_empty() {
                for part in &backup.manifest.parts {
                    let count = complete.entry(part.name.clone()).or_default();
                    rank = rank.min(*count);
                    *count += 1;
                }
            }
            if rank < retention.keep_last || age < i64::from(retention.keep_days) * DAY_SECONDS {
                doubt = backup.for_each_reference(source, &mut needed).err().or(doubt);
                continue;
            }
            // First, so that an interruption leaves no backup with parts missing.
            delete(&backup_key(id, MANIFEST))?;
            pruned.backups.push(id.clone());
        } else if age < UNFINISHED_SECONDS {
            for file in files.iter().filter(|file| file.ends_with(".refs")) {
                read_names(source, &backup_key(id, file), &mut needed)?;
            }
            continue;
        }
        files.iter().filter(|file| *file != MANIFEST).try_for_each(|file| delete(&backup_key(id, file)))?;
    }
    if let Some(error) = doubt {
        return Err(invalid(format!(
            "cannot tell which content is needed: {error}; delete that backup's folder"
        )));
    }
    for (key, _) in notice::list(source, cluster_id)?
        .iter()
        .filter(|(_, at)| now.saturating_sub(*at) >= UNFINISHED_SECONDS)
    {
        delete(key)?;
    }
    if unused.is_empty() {
        return Ok(pruned);
    }
    let key = notice::new_key(cluster_id, now)?;
    // A key that may not delete must leave no notice behind.
    delete(&key)?;
    notice::put(source, &key, &unused)?;
    let deleted = Catalog::read(source).and_then(|now| {
        if has_changed(&catalog, &now, cluster_id) {
            return Err(Error::other("a backup is running; try again when it has finished"));
        }
        unused.iter().try_for_each(|name| delete(&content_key(cluster_id, *name)))
    });
    deleted.and(delete(&key))?;
    Ok(Pruned { content_objects: unused.len(), ..pruned })
}

/// Whether a backup of this cluster has claimed content since `before`.
fn has_changed(before: &Catalog, now: &Catalog, cluster_id: &str) -> bool {
    now.folders.iter().filter(|(id, _)| began(id, cluster_id).is_some()).any(|(id, files)| {
        let known = |file| before.folders.get(id).is_some_and(|files| files.contains(file));
        files.iter().any(|file| file.ends_with(".refs") && !known(file))
    })
}

#[cfg(test)]
#[path = "prune_tests.rs"]
mod tests;
