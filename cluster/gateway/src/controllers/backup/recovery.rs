//! Whether the last backup has the recovery files that unlock the nodes today. A file is known by its operator key,
//! which changes whenever a node replaces it. All calls block.

use std::collections::BTreeMap;

use super::Tables;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::config::Config;
use crate::node::Role;
use crate::registry::Registry;

const RECORD: &str = "backup_recovery_files";
/// An alarm names no more nodes than this.
const NAMED_MAX: usize = 3;

/// By each node's WireGuard key: the operator key of the cluster's copy of its file, if there is one.
pub type Files = BTreeMap<String, Option<String>>;

/// Call this before the registry is dumped, so that a change in between counts as not saved.
pub fn current(registry: &Registry<Tables>) -> Result<Files, SqlError> {
    let mut copies = registry.recovery_copies()?;
    let nodes = default_if_damaged(registry.nodes())?.into_iter().filter(|node| node.role == Role::Agent);
    let file = |key: String| (key.clone(), copies.remove(&key).map(|copy| copy.operator_key));
    Ok(nodes.map(|node| node.public_key).map(file).collect())
}

fn saved(registry: &Registry<Tables>) -> Result<Option<Files>, SqlError> {
    default_if_damaged(registry.record(RECORD))
}

/// Records that the owner has a backup with these files.
pub fn note_saved(registry: &Registry<Tables>, files: &Files) -> Result<(), SqlError> {
    if saved(registry)?.as_ref() == Some(files) { Ok(()) } else { registry.set_record(RECORD, files) }
}

/// The text of the alarm. A cluster without a backup key or any backup has none. If it has a backup key but no record, as in a
/// registry that release 0.5 stored, its backups are assumed to have today's files.
pub fn outdated(
    registry: &Registry<Tables>,
    config: &Config,
    (has_key, is_key_outdated): (bool, bool),
) -> Result<Option<String>, SqlError> {
    let Some(saved) = saved(registry)? else {
        if has_key {
            note_saved(registry, &current(registry)?)?;
        }
        return Ok(None);
    };
    let copies = registry.recovery_copies()?;
    let has_succession = registry.current_owner(config.owner)?.is_some_and(|owner| owner.number() > 0);
    let is_replaced = |key: &String| match (saved.get(key), copies.get(key)) {
        (Some(Some(saved)), copy) => copy.is_none_or(|copy| copy.operator_key != *saved),
        // The backup may have the file of an enrollment, which a node replaces only after a succession.
        (Some(None), copy) => copy.is_some() && has_succession,
        (None, _) => false,
    };
    let nodes = registry.nodes()?.into_iter().filter(|node| is_replaced(&node.public_key));
    let mut names = Vec::from_iter(nodes.map(|node| node.node_id));
    let more = names.split_off(names.len().min(NAMED_MAX)).len();
    names.extend((more > 0).then(|| format!("{more} more")));
    if names.is_empty() {
        return Ok(None);
    }
    let command = match (has_key, registry.settings()?.backup) {
        (true, Some(_)) => "`orama backup create`",
        (true, None) => "`orama backup create --output FILE`",
        (false, _) => "`orama cluster backup`",
    };
    // A wallet that has joined the owner does not open a backup under the former key.
    let first = if is_key_outdated { "`orama backup init`, then " } else { "" };
    Ok(Some(format!("no backup has the new recovery files of {}; run {first}{command}", names.join(", "))))
}

#[cfg(test)]
mod tests {
    use orama_protocol::keys::RecoveryCopy;

    use super::super::tests::backups_in;
    use super::*;

    #[test]
    fn a_replaced_recovery_file_is_an_alarm_until_the_owner_has_a_newer_backup() {
        let folder = tempfile::tempdir().unwrap();
        let (backups, registry, config) = backups_in(folder.path());
        let store_copy = |node: &str, operator_key: &str| {
            let mut copy = RecoveryCopy::default();
            (copy.public_key, copy.operator_key) = (node.into(), operator_key.into());
            registry.set_recovery_copy(&copy).unwrap();
        };
        let alarm = || outdated(&registry, &config, (false, false)).unwrap();
        for (node, last) in [("a", 2), ("b", 3)] {
            crate::registry::enroll_for_test(&registry, node, [10, 0, 0, last].into());
        }
        store_copy("a", "first");
        store_copy("a", "second");
        assert_eq!(alarm(), None, "there is no backup");

        backups.make().unwrap();
        store_copy("b", "as enrolled");
        assert_eq!(alarm(), None);
        registry.remove_recovery_copy("a").unwrap();
        assert!(alarm().is_some());
        store_copy("a", "second");
        assert_eq!(alarm(), None, "another wallet has exported the same file");
        store_copy("a", "third");
        let release =
            orama_protocol::update::Release { version: "1".into(), sequence: 1, sha256: "a".into() };
        backups.before_update(&release).unwrap();
        assert!(alarm().unwrap().contains("files of a;"), "that backup stays in the cluster");
        backups.make().unwrap();
        assert_eq!(alarm(), None);
    }
}
