//! What a gateway is built from again. It leaves the gateway only sealed to the owner's wallet.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;

pub const BACKUP_PATH: &str = "/v1/cluster/backup";
pub const RESTORE_PATH: &str = "/v1/cluster/restore";
pub const RESUME_PATH: &str = "/v1/cluster/resume";
/// The file with the [`Dump`]. A gateway that finds it beside its store takes it in, and removes it.
pub const DUMP_FILE: &str = "restore.json";
/// Only in the backup of a gateway on a host.
pub const CONFIG_FILE: &str = "gateway.toml";
pub const CERTIFICATE_FILE: &str = "gateway.crt";
pub const KEY_FILE: &str = "gateway.key";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupRequest {
    /// Return the backup made before the last update instead of a new one.
    #[serde(default)]
    pub before_update: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Backup {
    /// RFC 3339, UTC.
    pub at: String,
    /// The text of a sealed archive.
    pub archive: String,
}

/// The rows of a registry.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Dump {
    pub schema: usize,
    /// SHA-256 of the gateway's certificate, whose key has sealed some of the rows.
    pub certificate: String,
    pub tables: BTreeMap<String, Vec<Vec<Option<Cell>>>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Cell {
    Integer(i64),
    Text(Redacted),
}
