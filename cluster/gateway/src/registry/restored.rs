//! The mark that a restore leaves until the nodes have been compared with what it brought back.

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

impl<Tables: Has<subject::Restored>> Registry<Tables> {
    /// Why what was restored is not told to the nodes yet.
    pub fn restored(&self) -> Result<Option<String>, SqlError> {
        self.setting("restored")
    }

    /// None: it is from now on.
    pub(crate) fn set_restored(&self, why: Option<&str>) -> Result<(), SqlError> {
        match why {
            Some(why) => {
                self.execute("UPDATE settings SET value = ? WHERE name = 'restored'", vec![why.into()])
            }
            None => self.execute("DELETE FROM settings WHERE name = 'restored'", vec![]),
        }
        .map(drop)
    }
}
