//! Parts that a backup takes over from an earlier one. The manifest lists such a part like any other, and a gap names the
//! backup whose folder holds its objects.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Result};

use orama_protocol::backup::{BackupKey, Part, REGISTRY_PART};
use orama_wallet::owner::Owner;

use crate::manifest::{Backup, Catalog, Manifest, PinIndex, read_names};
use crate::store::{Source, backup_key, began, content_name, content_prefix, time_of};

const STORED_IN: &str = ": stored in backup ";

impl Manifest {
    /// Returns the part and the backup that a gap names, if the gap is a reference.
    fn reference<'a>(&self, gap: &'a str) -> Option<(&'a str, &'a str)> {
        let is_listed = |name: &str| self.parts.iter().any(|part| part.name == name);
        gap.split_once(STORED_IN).filter(|(part, id)| is_listed(part) && time_of(id).is_some())
    }

    /// The id of the backup whose folder holds the objects of this part.
    pub(crate) fn folder_of(&self, part: &str) -> &str {
        let mut gaps = self.gaps.iter().filter(|gap| gap.starts_with(part));
        let found = gaps.find_map(|gap| self.reference(gap).filter(|(name, _)| *name == part));
        found.map_or(&self.id, |(_, id)| id)
    }

    pub(crate) fn part_time(&self, part: &Part) -> i64 {
        let folder = self.folder_of(&part.name);
        time_of(folder).filter(|_| folder != self.id).unwrap_or(self.at)
    }

    /// The gaps that are not references.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &String> {
        self.gaps.iter().filter(|gap| self.reference(gap).is_none())
    }
}

impl Backup {
    /// When the backup that exported this part began, in seconds since the epoch.
    pub fn part_time(&self, part: &Part) -> i64 {
        self.manifest.part_time(part)
    }
}

/// A part of an earlier backup whose objects were found.
pub(crate) struct Reusable {
    pub(crate) part: Part,
    pins: Option<PinIndex>,
    folder: String,
}

impl Reusable {
    pub(crate) fn add_to(self, manifest: &mut Manifest) {
        manifest.gaps.push(format!("{}{STORED_IN}{}", self.part.name, self.folder));
        manifest.pins.extend(self.pins.map(|index| (self.part.name.clone(), index)));
        manifest.parts.push(self.part);
    }
}

/// The whole and fresh parts of the cluster's newest backup, by name, provided that it has this key.
///
/// No other backup is considered, because only the newest is safe from a pruning that runs meanwhile. One that
/// is dated after `now` does not count.
pub(crate) fn find(
    source: &dyn Source,
    (owner, key): (&Owner, &BackupKey),
    now: i64,
    is_fresh: impl Fn(&Part, i64) -> bool,
) -> Result<BTreeMap<String, Reusable>> {
    let (catalog, mut found) = (Catalog::read(source)?, BTreeMap::new());
    let Some(id) = catalog.ids().rfind(|id| began(id, &key.cluster_id).is_some_and(|at| at <= now)) else {
        return Ok(found);
    };
    // After a rotation, whoever had the former secret could have signed a manifest with the former signer.
    let has_key = |it: &Backup| {
        (&it.key.cluster_id, &it.key.recipient, &it.key.signer)
            == (&key.cluster_id, &key.recipient, &key.signer)
    };
    let Some(backup) = unless_lost(Backup::read(source, id, owner))?.filter(has_key) else {
        return Ok(found);
    };
    let manifest = &backup.manifest;
    for part in manifest.parts.iter().filter(|part| part.name != REGISTRY_PART) {
        let (folder, pins) = (manifest.folder_of(&part.name), manifest.pins.get(&part.name));
        let files = catalog.folders.get(folder);
        let exists = files.is_some_and(|files| files.contains(&format!("{}.age", part.name)));
        if !exists || !is_fresh(part, manifest.part_time(part)) {
            continue;
        }
        if let Some(index) = pins {
            // A list of pins is the only part that is stored although some of it is missing.
            let has_gap = manifest.missing().any(|gap| gap.starts_with(&format!("{}:", part.name)));
            let refs = backup_key(folder, &format!("{}.refs", part.name));
            if has_gap || unless_lost(has_content(source, &key.cluster_id, &refs, index))? != Some(true) {
                continue;
            }
        }
        found.insert(
            part.name.clone(),
            Reusable { part: part.clone(), pins: pins.cloned(), folder: folder.into() },
        );
    }
    Ok(found)
}

/// An object that is gone or damaged only means that the data is exported again.
fn unless_lost<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => Ok(None),
        read => read.map(Some),
    }
}

/// Whether the source still has the content of a list of pins.
fn has_content(source: &dyn Source, cluster_id: &str, refs: &str, index: &PinIndex) -> Result<bool> {
    let mut unseen = BTreeSet::new();
    if read_names(source, refs, &mut |name| _ = unseen.insert(name))? != index.refs_sha256 {
        return Ok(false);
    }
    source.list(&content_prefix(cluster_id), &mut |key| {
        content_name(key).inspect(|name| _ = unseen.remove(name));
        Ok(())
    })?;
    Ok(unseen.len() as u64 <= index.without_content)
}

#[cfg(test)]
#[path = "reuse_tests.rs"]
mod tests;
