//! What a gateway and its clients agree on so that an election is not an error.

use std::time::Duration;

/// How long the leading gateway waits for its registry before it answers 503.
pub const OUTAGE_LIMIT: Duration = Duration::from_secs(60);
/// The `code` of a 503 for want of the registry or a leader. The same request, with the same [`KEY_HEADER`], may be sent
/// again after `Retry-After`.
pub const UNAVAILABLE_CODE: &str = "registry_unavailable";
/// A random value that is the same in every attempt at one request, so that it is applied once.
pub const KEY_HEADER: &str = "idempotency-key";
/// Lengths of that value, bytes.
pub const KEY_BYTES: std::ops::RangeInclusive<usize> = 16..=128;

/// Whether a request may be sent again although its response was lost. These paths pass a command on to a node or start a
/// job, which the next leader cannot know of.
pub fn is_repeatable(path: &str) -> bool {
    let path = path.split('?').next().unwrap_or(path);
    !["/v1/node/command", "/v1/node/update", crate::update::ROLLBACK_PATH, crate::backup::BACKUP_CREATE_PATH]
        .contains(&path)
}
