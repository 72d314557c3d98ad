//! When each part was last saved by a finished backup, whether that went to the bucket or to a file.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::clients::sql::{SqlError, default_if_damaged};
use crate::registry::Registry;
use crate::registry::subject::{self, Has};

const RECORD: &str = "backup_times";
/// Twice the parts of one backup. The oldest are dropped, so that the parts of former nodes do not pile up.
const PARTS_MAX: usize = 1000;

impl<Tables: Has<subject::Backup>> Registry<Tables> {
    /// By the name of the part, when the backup that saved it began, in Unix seconds.
    pub fn backup_times(&self) -> Result<BTreeMap<String, i64>, SqlError> {
        Ok(default_if_damaged(self.all().record(RECORD))?.unwrap_or_default())
    }

    /// Only the leader's one backup job calls this, so there is no second writer.
    pub(crate) fn add_backup_times(&self, saved: BTreeMap<String, i64>) -> Result<(), SqlError> {
        let mut times = self.backup_times()?;
        // A reused part may be older than one that was downloaded since.
        times.retain(|_, at| *at <= crate::clock::now());
        for (part, at) in saved {
            times.entry(part).and_modify(|known| *known = at.max(*known)).or_insert(at);
        }
        let mut times = Vec::from_iter(times);
        times.sort_by_key(|(_, at)| Reverse(*at));
        self.all().set_record(RECORD, &BTreeMap::from_iter(times.into_iter().take(PARTS_MAX)))
    }
}
