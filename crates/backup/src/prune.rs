//! Retention: deletes one cluster's expired backups, then the content that none of its other backups needs. The
//! parts that a kept backup reuses stay in their folder, which loses its manifest and its other files.
//! Only verified manifests count as backups, so a forged one cannot displace a real one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};

use orama_protocol::backup::Part;
use orama_protocol::images::IMAGE_FORMAT;
use orama_wallet::owner::Owner;

use crate::manifest::{Backup, Catalog, Manifest, read_names};
use crate::store::{MANIFEST, Sink, Source, backup_key, began, content_key, content_name, content_prefix};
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

/// Ranks backups, which it is given newest first. A part counts once, however many backups reuse it, so that the
/// frequent backups of one service do not displace those of another.
#[derive(Default)]
struct Ranking {
    backups: u32,
    /// The folders that hold each part, by its name and by whether only complete backups count. The count is by part,
    /// since a backup is complete without a service that no node declares, as after a rollback.
    copies: BTreeMap<(String, bool), BTreeSet<String>>,
}

impl Ranking {
    /// The fewest newer backups by any count.
    fn rank(&mut self, manifest: &Manifest) -> u32 {
        let mut rank = self.backups;
        self.backups += 1;
        let counts = if manifest.missing().next().is_none() { &[false, true][..] } else { &[false] };
        // Each image has a name of its own, and would keep its last backup for ever.
        for part in manifest.parts.iter().filter(|part| part.format != IMAGE_FORMAT) {
            for only_complete in counts {
                let folders = self.copies.entry((part.name.clone(), *only_complete)).or_default();
                if folders.insert(manifest.folder_of(&part.name).into()) {
                    rank = rank.min(folders.len() as u32 - 1);
                }
            }
        }
        rank
    }
}

/// What the manifests say about the cluster's folders.
#[derive(Default)]
struct Verdict {
    /// Newest first.
    expired: Vec<String>,
    /// The folders that have a manifest or that one names. No backup is still writing to them.
    finished: BTreeSet<String>,
    kept: BTreeSet<String>,
    /// The keys of the objects that kept backups reuse.
    reused: BTreeSet<String>,
    /// Why it is unknown which content a kept backup needs.
    doubt: Option<Error>,
}

fn in_doubt(error: &Error) -> Error {
    invalid(format!(
        "cannot tell which content is needed: {error}; delete that backup's file {MANIFEST}, but not its folder"
    ))
}

/// Calls `needed` with the content of each backup that is kept. Fails at a manifest that it cannot verify, since that
/// one may reuse the parts of any other.
fn judge(
    (source, catalog): (&dyn Source, &Catalog),
    (owner, cluster_id): (&Owner, &str),
    (retention, now): (Retention, i64),
    needed: &mut dyn FnMut(u128),
) -> Result<Verdict> {
    let (mut verdict, mut ranking, mut listed) = (Verdict::default(), Ranking::default(), BTreeSet::new());
    for id in catalog.ids().rev() {
        let Some(age) = began(id, cluster_id).map(|began| now - began) else { continue };
        let mut backup = match Backup::read(source, id, owner) {
            Ok(backup) if backup.key.cluster_id == cluster_id => backup,
            Ok(_) => {
                verdict.kept.insert(id.into());
                continue;
            }
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(in_doubt(&context(format!("backup {id}"))(error)));
            }
            Err(error) => return Err(error),
        };
        let manifest = &backup.manifest;
        verdict.finished.insert(id.into());
        verdict.finished.extend(manifest.parts.iter().map(|part| manifest.folder_of(&part.name).into()));
        // A backup from a clock that was ahead must not displace those that the next one reuses.
        if age >= 0
            && ranking.rank(manifest) >= retention.keep_last
            && age >= i64::from(retention.keep_days) * DAY_SECONDS
        {
            verdict.expired.push(id.into());
            continue;
        }
        verdict.kept.insert(id.into());
        for Part { name, .. } in manifest.parts.iter().filter(|part| manifest.folder_of(&part.name) != id) {
            let files = [format!("{name}.age"), format!("{name}.refs")];
            verdict.reused.extend(files.map(|file| backup_key(manifest.folder_of(name), &file)));
        }
        // A list of pins is read once, however many backups reuse it.
        let mut pins = manifest.pins.clone();
        pins.retain(|name, _| listed.insert(backup_key(manifest.folder_of(name), name)));
        backup.manifest.pins = pins;
        verdict.doubt = backup.for_each_reference(source, needed).err().or(verdict.doubt);
    }
    Ok(verdict)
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
    let verdict = judge((source, &catalog), (&owner, cluster_id), (retention, now), &mut needed)?;
    // First, so that an interruption leaves no backup with parts missing.
    verdict.expired.iter().try_for_each(|id| delete(&backup_key(id, MANIFEST)))?;
    for (id, files) in catalog.folders.iter().filter(|(id, _)| !verdict.kept.contains(*id)) {
        let Some(age) = began(id, cluster_id).map(|began| now - began) else { continue };
        let keys = files.iter().filter(|file| *file != MANIFEST).map(|file| backup_key(id, file));
        if age < UNFINISHED_SECONDS && !verdict.finished.contains(id) {
            for key in keys.filter(|key| key.ends_with(".refs")) {
                read_names(source, &key, &mut needed)?;
            }
        } else {
            keys.filter(|key| !verdict.reused.contains(key)).try_for_each(|key| delete(&key))?;
        }
    }
    if let Some(error) = &verdict.doubt {
        return Err(in_doubt(error));
    }
    let pruned = Pruned { backups: verdict.expired, content_objects: 0 };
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
