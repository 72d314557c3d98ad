//! The recovery keys that new nodes still owe, found by invite. In memory only: a node cannot deliver its key to another
//! term, and does not commit without. Those that have arrived are in the registry.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::recovery::RecoveryHandout;
use orama_protocol::states::RecoveryState;

/// How long one is kept: longer than provisioning may take, and a look at the result.
const LIFETIME: Duration = Duration::from_secs(3600);
/// Most at a time; a further one takes the place of the oldest. As many as nodes may wait for enrollment.
const KEPT_MAX: usize = 256;

#[derive(Default)]
pub struct RecoveryDesk(Mutex<VecDeque<Kept>>);

struct Kept {
    /// SHA-256 of the invite token.
    invite: String,
    node_id: String,
    since: Instant,
    /// Why the key will not come.
    failure: Option<String>,
}

impl RecoveryDesk {
    /// From now on the node may bring one.
    pub fn expect(&self, invite: &str, node_id: &str, now: Instant) {
        let mut kept = self.lock(now);
        kept.retain(|one| one.node_id != node_id && one.invite != invite);
        if kept.len() >= KEPT_MAX {
            kept.pop_front();
        }
        let (invite, node_id) = (invite.to_owned(), node_id.to_owned());
        kept.push_back(Kept { invite, node_id, since: now, failure: None });
    }

    /// The key has arrived, or the enrollment came to nothing.
    pub fn forget(&self, node_id: &str) {
        self.lock(orama_runtime::now()).retain(|one| one.node_id != node_id);
    }

    /// The invite with which this node's key was requested, while it is expected.
    pub fn invite_of(&self, node_id: &str, now: Instant) -> Option<String> {
        let kept = self.lock(now);
        kept.iter().find(|one| one.node_id == node_id && one.failure.is_none()).map(|one| one.invite.clone())
    }

    /// A node that brings none any more.
    pub fn fail(&self, node_id: &str, why: &str) {
        for one in self.lock(orama_runtime::now()).iter_mut().filter(|one| one.node_id == node_id) {
            one.failure.get_or_insert_with(|| why.to_owned());
        }
    }

    /// `None`: no key is owed for this invite.
    pub fn show(&self, invite: &str, now: Instant) -> Option<RecoveryHandout> {
        let kept = self.lock(now);
        let why = kept.iter().find(|one| crate::token::same_digest(&one.invite, invite))?.failure.clone();
        let state = if why.is_some() { RecoveryState::Failed } else { RecoveryState::Waiting };
        Some(RecoveryHandout { state, why, ..Default::default() })
    }

    fn lock(&self, now: Instant) -> MutexGuard<'_, VecDeque<Kept>> {
        // Every change above is one assignment or one call.
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|one| now.saturating_duration_since(one.since) < LIFETIME);
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(desk: &RecoveryDesk, invite: &str, now: Instant) -> Option<String> {
        desk.show(invite, now).map(|shown| shown.state.into())
    }

    #[test]
    fn a_key_is_expected_for_an_hour() {
        let (desk, start) = (RecoveryDesk::default(), Instant::now());
        assert_eq!(desk.invite_of("node", start), None, "nobody asked");
        desk.expect("invite", "node", start);
        assert_eq!(state(&desk, "invite", start).as_deref(), Some("waiting"));
        assert_eq!(desk.invite_of("node", start).as_deref(), Some("invite"));
        assert_eq!(state(&desk, "other", start), None);
        assert_eq!(state(&desk, "invite", start + LIFETIME), None);
    }

    #[test]
    fn a_failure_is_told_and_an_attempt_that_came_to_nothing_is_not() {
        let (desk, start) = (RecoveryDesk::default(), Instant::now());
        desk.expect("invite", "node", start);
        desk.fail("node", "disk full");
        assert_eq!(desk.show("invite", start).unwrap().why.as_deref(), Some("disk full"));
        assert_eq!(desk.invite_of("node", start), None, "too late");
        desk.expect("invite", "node", start);
        assert_eq!(state(&desk, "invite", start).as_deref(), Some("waiting"), "a new attempt");
        desk.forget("node");
        assert_eq!(state(&desk, "invite", start), None);
    }

    #[test]
    fn few_are_kept() {
        let (desk, start) = (RecoveryDesk::default(), Instant::now());
        for number in 0..=KEPT_MAX {
            desk.expect(&format!("i{number}"), &format!("n{number}"), start);
        }
        assert_eq!(state(&desk, "i0", start), None);
        assert_eq!(state(&desk, "i1", start).as_deref(), Some("waiting"));
    }
}
