//! The record that only the previous release needs. Its gateways refuse invites, roles and successions without it, and
//! its nodes may refuse a new cluster secret until it exists.

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

const EVER_FINALIZED: &str = "ever_finalized";

impl<Tables: Has<subject::PreviousRelease>> Registry<Tables> {
    pub(crate) fn was_ever_finalized(&self) -> Result<bool, SqlError> {
        Ok(self.all().record(EVER_FINALIZED)?.unwrap_or_default())
    }

    pub fn note_finalized(&self) -> Result<(), SqlError> {
        self.all().set_record(EVER_FINALIZED, &true)
    }
}
