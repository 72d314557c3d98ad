//! The cluster's name and id, and when each node was last seen. All are rows of `settings`.

use std::collections::BTreeMap;

use orama_protocol::Redacted;
use orama_protocol::cluster::ClusterInfo;
use sha2::{Digest as _, Sha256};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::{SqlError, Statement};

impl<Tables: Has<subject::Cluster>> Registry<Tables> {
    /// Runs at every start. The id is derived from the cluster secret once and then kept. A configured name applies
    /// when it differs from the one configured before, so a restart does not undo a rename through the API.
    pub fn identify_cluster(&self, secret: &Redacted, configured_name: Option<&str>) -> Result<(), SqlError> {
        let hash = Sha256::new_with_prefix("orama cluster id 1").chain_update(secret.expose());
        let id = base16ct::lower::encode_string(&hash.finalize()[..8]);
        self.execute("INSERT OR IGNORE INTO settings VALUES ('cluster_id', ?)", vec![id.as_str().into()])?;
        let Some(name) = configured_name else { return Ok(()) };
        let statements = [
            "INSERT OR REPLACE INTO settings SELECT 'cluster_name', ?1
             WHERE NOT EXISTS (SELECT 1 FROM settings WHERE name = 'cluster_name_configured' AND value = ?1)",
            "INSERT OR REPLACE INTO settings VALUES ('cluster_name_configured', ?1)",
        ];
        self.sql.execute(&statements.map(|sql| Statement { sql, values: vec![name.into()] })).map(drop)
    }

    pub fn cluster(&self) -> Result<ClusterInfo, SqlError> {
        let id =
            self.setting("cluster_id")?.ok_or_else(|| SqlError::Failed("the cluster has no id".into()))?;
        let name = self.setting("cluster_name")?.unwrap_or_else(|| format!("cluster-{id:.8}"));
        Ok(ClusterInfo { name, id })
    }

    pub fn rename_cluster(&self, name: &str) -> Result<(), SqlError> {
        self.set("cluster_name", name)
    }

    /// Seconds since the epoch, by node id. The times only inform operators, so an unreadable row counts as empty.
    pub fn last_seen(&self) -> Result<BTreeMap<String, i64>, SqlError> {
        Ok(self.setting("last_seen")?.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
    }

    pub fn set_last_seen(&self, times: &BTreeMap<String, i64>) -> Result<(), SqlError> {
        self.set("last_seen", &serde_json::json!(times).to_string())
    }
}
