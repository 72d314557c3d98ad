//! The owner's encrypted copies of the recovery files. They are records, so every backup has them.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::keys::{RECOVERY_COPY_RECORD, RecoveryCopy};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

impl<Tables: Has<subject::RecoveryCopies>> Registry<Tables> {
    /// The members' copies by WireGuard key. A damaged one counts as missing, so that the owner replaces it.
    pub(crate) fn recovery_copies(&self) -> Result<BTreeMap<String, RecoveryCopy>, SqlError> {
        let sql = "SELECT public_key, value FROM wireguard_peers JOIN settings ON name = ? || public_key";
        let rows: Vec<(String, String)> =
            self.select(sql, vec![RECOVERY_COPY_RECORD.into()], |cells| Ok((cells.text()?, cells.text()?)))?;
        Ok(rows
            .into_iter()
            .filter_map(|(key, text)| Some((key, serde_json::from_str(&text).ok()?)))
            .collect())
    }

    /// Whether the cluster accepts copies, which only one with an owner does. This is also false without
    /// quorum, because the excerpt that is served then lacks the `cluster` setting.
    pub(crate) fn takes_recovery_copies(&self) -> Result<bool, SqlError> {
        Ok(self.setting("cluster")?.is_some())
    }

    /// WireGuard keys of the nodes that should have a copy and have none.
    pub(crate) fn missing_recovery_copies(&self) -> Result<BTreeSet<String>, SqlError> {
        let sql = "SELECT public_key FROM wireguard_peers WHERE role = 'agent'
                   AND EXISTS (SELECT 1 FROM settings WHERE name = 'cluster')
                   AND NOT EXISTS (SELECT 1 FROM settings WHERE name = ? || public_key AND json_valid(value))";
        self.select(sql, vec![RECOVERY_COPY_RECORD.into()], |cells| cells.text())
    }

    pub(crate) fn set_recovery_copy(&self, copy: &RecoveryCopy) -> Result<(), SqlError> {
        self.all().set_record(&format!("{RECOVERY_COPY_RECORD}{}", copy.public_key), copy)
    }

    pub(crate) fn remove_recovery_copy(&self, public_key: &str) -> Result<(), SqlError> {
        self.all().remove_record(&format!("{RECOVERY_COPY_RECORD}{public_key}"))
    }
}
