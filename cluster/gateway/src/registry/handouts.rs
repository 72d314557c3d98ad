//! Recovery keys on their way from a new node to its operator, encrypted end to end. The node commits once its key is
//! here, so that whichever gateway leads can hand it out.

use serde::{Deserialize, Serialize};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

/// Followed by the digest of the invite token.
const HANDOUT: &str = "handout:";
/// Much longer than an operator waits, as the clocks of two gateways may differ.
const LIFETIME_SECONDS: i64 = 24 * 3600;

#[derive(Serialize, Deserialize)]
struct Handout {
    answer: String,
    kept_at: i64,
}

impl<Tables: Has<subject::Handouts>> Registry<Tables> {
    pub(crate) fn keep_handout(&self, invite: &str, answer: String, now: i64) -> Result<(), SqlError> {
        self.all().set_record(&format!("{HANDOUT}{invite}"), &Handout { answer, kept_at: now })
    }

    /// The sealed answer of the node that was enrolled with this invite.
    pub(crate) fn handout(&self, invite: &str) -> Result<Option<String>, SqlError> {
        Ok(self.all().record::<Handout>(&format!("{HANDOUT}{invite}"))?.map(|handout| handout.answer))
    }

    pub(crate) fn remove_old_handouts(&self, now: i64) -> Result<(), SqlError> {
        let mut old = self.all().records::<Handout>(HANDOUT)?;
        old.retain(|_, handout| now.saturating_sub(handout.kept_at) >= LIFETIME_SECONDS);
        old.keys().try_for_each(|name| self.all().remove_record(name))
    }
}

#[cfg(test)]
mod tests {
    use super::super::for_test;
    use super::*;

    #[test]
    fn a_handout_is_kept_for_a_day() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        for (invite, kept_at) in [("old", 0), ("new", 1)] {
            registry.keep_handout(invite, format!("of {invite}"), kept_at).unwrap();
        }
        registry.remove_old_handouts(LIFETIME_SECONDS).unwrap();
        assert_eq!(registry.handout("old").unwrap(), None);
        assert_eq!(registry.handout("new").unwrap().as_deref(), Some("of new"));
    }
}
