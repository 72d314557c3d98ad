//! Addresses that are reserved while the owner signs an admission, which names the node id.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::waiting::HeldAddress;

/// A person signs, perhaps with a device that has to be found first.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// By invite: nobody keeps more of them than he may enroll nodes.
#[derive(Default)]
pub struct Places(Mutex<BTreeMap<String, (HeldAddress, Instant)>>);

impl Places {
    pub fn keep(&self, invite: &str, address: HeldAddress, now: Instant) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|_, (_, since)| now.duration_since(*since) < KEPT_FOR);
        kept.insert(invite.to_owned(), (address, now));
    }

    pub fn take(&self, invite: &str) -> Option<HeldAddress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(invite).map(|(address, _)| address)
    }
}
