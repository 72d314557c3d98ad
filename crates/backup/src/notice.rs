//! Keeps pruning and a backup that overlap from losing content, without a lock or a clock.
//! Each stores its list of content first and reads the other's afterwards, so at least one of them sees the other.

use std::collections::BTreeSet;
use std::io::{Error, ErrorKind, Result};

use crate::manifest::read_names;
use crate::store::{Sink, Source};

/// Each pruning that is running, or was killed, has one.
const NOTICES_MAX: usize = 1000;

fn prefix(cluster_id: &str) -> String {
    format!("pruning/{cluster_id}/")
}

pub(crate) fn new_key(cluster_id: &str, now: i64) -> Result<String> {
    Ok(format!("{}{now}-{:016x}.refs", prefix(cluster_id), u64::from_le_bytes(*crate::random()?)))
}

pub(crate) fn put(sink: &dyn Sink, key: &str, names: &BTreeSet<u128>) -> Result<()> {
    sink.put(key, &mut crate::writer::name_lines(names.iter()))
}

/// The key of each notice, and when it was stored.
pub(crate) fn list(source: &dyn Source, cluster_id: &str) -> Result<Vec<(String, i64)>> {
    let (prefix, mut notices) = (prefix(cluster_id), Vec::new());
    source.list(&prefix, &mut |key| {
        let at = key.strip_prefix(&prefix).and_then(|file| file.split_once('-')?.0.parse().ok());
        notices.extend(at.map(|at| (key.to_owned(), at)));
        match notices.len() > NOTICES_MAX {
            true => Err(Error::other(format!("{prefix} holds over {NOTICES_MAX} objects; delete them"))),
            false => Ok(()),
        }
    })?;
    Ok(notices)
}

/// Fails if content that is `needed` may yet be deleted.
pub(crate) fn check(source: &dyn Source, cluster_id: &str, needed: impl Fn(u128) -> bool) -> Result<()> {
    for (key, _) in list(source, cluster_id)? {
        let mut overlaps = false;
        match read_names(source, &key, &mut |name| overlaps |= needed(name)) {
            // That pruning has ended since the listing.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            read => _ = read?,
        }
        if overlaps {
            return Err(Error::other(format!(
                "content of this backup is being pruned; try again afterwards, or delete {} if no pruning is running",
                key.escape_debug()
            )));
        }
    }
    Ok(())
}
