//! A backup key carries the identities of the keys before it, so that a wallet that joined the owner later opens the
//! backups from before its time. No earlier identity opens a later one.

use std::io::{Error, Result};

use orama_protocol::backup::BackupKey;
use orama_wallet::{open_between, seal_between};
use zeroize::Zeroizing;

use crate::age::Identity;

const INFO: &[u8] = b"orama earlier backup identities v1";
/// Most identities that a key carries; the oldest are dropped. The owner's wallet shows them when it signs.
const CARRIED_MAX: usize = 64;

/// The identity of this key, then those that it carries, newest first.
pub fn identities(key: &BackupKey, identity: Identity) -> Vec<Identity> {
    let carried = key.earlier.as_deref().and_then(|text| open_between(identity.expose(), INFO, text).ok());
    let carried = carried.unwrap_or_default();
    [identity].into_iter().chain(carried.as_chunks().0.iter().map(Identity::from_bytes)).collect()
}

/// The value of [`BackupKey::earlier`] for a new key.
pub fn carry(new: &Identity, earlier: &[Identity]) -> Result<String> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(32 * CARRIED_MAX));
    earlier.iter().take(CARRIED_MAX).for_each(|identity| bytes.extend_from_slice(identity.expose()));
    seal_between(new.expose(), INFO, &bytes).map_err(Error::other)
}
