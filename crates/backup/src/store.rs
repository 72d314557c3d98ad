//! Where a backup is read from and written to, and the names of its objects.

use std::io::{Read, Result};

pub(crate) const BACKUPS: &str = "backups/";
pub(crate) const MANIFEST: &str = "manifest.json";
/// The start of a backup's id; the first eight digits of the cluster's id and the milliseconds follow.
pub(crate) const ID_TIME: &str = "%Y%m%dT%H%M%SZ";

pub trait Source {
    /// Calls `each` with every key that starts with `prefix`, in no particular order.
    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> Result<()>) -> Result<()>;
    fn open(&self, key: &str) -> Result<Box<dyn Read + '_>>;
}

pub trait Sink {
    /// Stores all of `content`, or nothing if reading it fails.
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()>;

    /// What it holds already, if it can be read.
    fn stored(&self) -> Option<&dyn Source> {
        None
    }
}

pub fn backup_key(id: &str, file: &str) -> String {
    format!("{BACKUPS}{id}/{file}")
}

/// The backup id and the file name in a key.
pub(crate) fn split_backup_key(key: &str) -> Option<(&str, &str)> {
    let (id, file) = key.strip_prefix(BACKUPS)?.split_once('/')?;
    is_id(id).then_some((id, file))
}

fn is_id(id: &str) -> bool {
    id.len() <= 64 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// The time in a backup's id, in seconds since the epoch.
pub(crate) fn time_of(id: &str) -> Option<i64> {
    let (time, _) = id.split_once('-').filter(|_| is_id(id))?;
    let time = jiff::civil::DateTime::strptime(ID_TIME, time).ok()?;
    Some(jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_second())
}

/// The time in the id of one of this cluster's backups.
pub fn began(id: &str, cluster_id: &str) -> Option<i64> {
    id.split_once('-')?.1.strip_prefix(&format!("{cluster_id:.8}-"))?;
    time_of(id)
}

pub(crate) fn content_prefix(cluster_id: &str) -> String {
    format!("content/{cluster_id}/")
}

pub(crate) fn content_key(cluster_id: &str, name: u128) -> String {
    format!("{}{name:032x}.age", content_prefix(cluster_id))
}

/// The name in a key of [`content_key`].
pub(crate) fn content_name(key: &str) -> Option<u128> {
    parse_name(key.rsplit_once('/')?.1.strip_suffix(".age")?)
}

pub fn parse_name(text: &str) -> Option<u128> {
    u128::from_str_radix(text, 16).ok().filter(|name| format!("{name:032x}") == text)
}
