//! Backup and restore: the registry's dump, and the API for backups that also hold the data of services.
//! Both leave the gateway only encrypted to the owner. The stored format belongs to `orama-backup`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::statement::{Body, OwnerStatement};

pub const BACKUP_PATH: &str = "/v1/cluster/backup";
pub const RESTORE_PATH: &str = "/v1/cluster/restore";
/// The challenges of restores share this many first characters until the leader changes.
pub const CHALLENGE_TERM_CHARS: usize = 8;
/// Ends the error of a 409 at [`RESTORE_PATH`] if the request is the second run of a restore that has finished.
pub const RESTORED_BEFORE: &str = "this backup was restored within the last hour";
pub const RESUME_PATH: &str = "/v1/cluster/resume";
pub const BACKUP_STATUS_PATH: &str = "/v1/backup";
pub const BACKUP_LIST_PATH: &str = "/v1/backup/list";
pub const BACKUP_CREATE_PATH: &str = "/v1/backup/create";
pub const RESTORE_BEGIN_PATH: &str = "/v1/backup/restore";
pub const RESTORE_PART_PATH: &str = "/v1/backup/restore/part";
pub const RESTORE_SWITCH_PATH: &str = "/v1/backup/restore/switch";
pub const RESTORE_CANCEL_PATH: &str = "/v1/backup/restore/cancel";
pub const AGENT_FILES_PATH: &str = "/v1/agent/files";
/// The format of a part that is the data folder of a service on one node, as a tar file.
pub const FILES_FORMAT: &str = "files";
/// The format of a part that a service's export program has written, and that its import program reads.
pub const EXPORT_FORMAT: &str = "export";
/// Most of such a tar file in one request to an agent or its response.
pub const FILES_PIECE_BYTES: usize = 4 << 20;
/// The longest that an export or import may take, with an hour to check and sync the data.
pub const PROGRAM_LIMIT: std::time::Duration = std::time::Duration::from_secs(25 * 3600);
/// Name and format of the part that holds the [`Dump`].
pub const REGISTRY_PART: &str = "registry";
/// A table of the [`Dump`] with service, name and value of each credential, for a restore into another cluster.
pub const CREDENTIALS_TABLE: &str = "credentials_opened";
/// A table of the [`Dump`] with one cell: the cluster's first secret, from which the stable secrets are derived.
pub const FIRST_SECRET_TABLE: &str = "first_secret_opened";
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

/// Of a [`Dump`] as JSON. That of 250 nodes has about 1 MiB.
pub const DUMP_LIMIT_BYTES: u64 = 16 << 20;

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

/// The `[backup]` section of a service's profile, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Declared {
    /// `rqlite`, `ipfs-cluster`, `http` or `files`.
    pub format: String,
    /// 0 for `files`.
    pub port: u16,
    pub content_port: Option<u16>,
    pub export: Option<String>,
    pub import: Option<String>,
    /// For `files`: the data folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

/// The query of [`AGENT_FILES_PATH`].
#[derive(Clone, Debug, Deserialize)]
pub struct FilesQuery {
    pub service: String,
    pub step: FilesStep,
    /// For `read` and `write`.
    #[serde(default)]
    pub offset: u64,
    /// For `check` and `switch`: that of the tar file.
    #[serde(default)]
    pub sha256: String,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FilesStep {
    /// Copies the data to a tar file while the service is stopped, and returns a [`Part`].
    Pack,
    Read,
    Write,
    Check,
    /// Replaces the data with the tar file's content while the service is stopped.
    Switch,
    Discard,
}

/// The response to every [`FilesStep`] but `read`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FilesReply {
    /// For `pack`. An export has no size or hash yet.
    #[serde(flatten)]
    pub part: Option<Part>,
    /// For `pack`: why the export program was not used. For `discard`: why the last backup could not be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// For `check`: the agent knows the options `export` and `unplaced`, which 0.5 ignores.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_checked_options: bool,
}

/// The name of the part with the files that `service` has on the node with this mesh address.
pub fn node_part(service: &str, node: Ipv4Addr) -> String {
    format!("{service}_{node}")
}

const UNPLACED_SUFFIX: &str = "-unplaced";

/// What a [`Restore`] calls the format of a [`node_part`] for a node that does not run its service yet.
pub fn unplaced(format: &str) -> String {
    format!("{format}{UNPLACED_SUFFIX}")
}

/// The reverse of [`unplaced`]: the format itself, and whether it had the suffix.
pub fn split_format(format: &str) -> (&str, bool) {
    format.strip_suffix(UNPLACED_SUFFIX).map_or((format, false), |format| (format, true))
}

/// The service of any part, and the node of a [`node_part`].
pub fn split_part(name: &str) -> (&str, Option<Ipv4Addr>) {
    let of_node = name.split_once('_').and_then(|(service, node)| Some((service, Some(node.parse().ok()?))));
    of_node.unwrap_or((name, None))
}

/// The owner's statement that backups are encrypted to `recipient`, and are genuine if `signer` signed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupKey {
    pub cluster_id: String,
    /// `age1...`
    pub recipient: String,
    /// Address of the key with which the cluster's gateways sign manifests.
    pub signer: String,
    /// The recipient's secret key, sealed to the owner.
    pub sealed_identity: String,
    /// The number of the succession whose wallets it is sealed to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<u64>,
    /// Earlier secret keys, encrypted under this one, so that a new wallet opens older backups; hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<String>,
}

impl Body for BackupKey {
    const KIND: &'static str = "backup-key";
}

/// One encrypted object of a backup. Size and hash are those of the plaintext.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Part {
    /// `registry`, a service, or `SERVICE_ADDRESS` for the files of a service on one node.
    pub name: String,
    /// `registry`, or the format of the service's profile.
    pub format: String,
    pub bytes: u64,
    pub sha256: String,
}

/// The owner's statement that exactly these parts may replace the cluster's data, once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub backup: String,
    /// The backup is of another cluster, whose membership and credentials are not taken over.
    pub from_other_cluster: bool,
    /// From [`BackupStatus`]. It also names the restore in later requests.
    pub challenge: String,
    pub parts: Vec<Part>,
}

impl Body for Restore {
    const KIND: &'static str = "restore";
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupStatus {
    pub cluster_id: String,
    /// Address of the key with which this cluster signs manifests.
    pub signer: String,
    /// The age recipient. None until `orama backup init` has run for this signer.
    pub recipient: Option<String>,
    /// URL of the bucket, without credentials.
    pub target: Option<String>,
    /// The last complete backup in the bucket.
    pub last: Option<Summary>,
    /// Why the last attempt failed or was incomplete.
    pub failure: Option<String>,
    /// Why old backups were not deleted.
    pub not_pruned: Option<String>,
    /// RFC 3339, UTC.
    pub next: Option<String>,
    /// `backup` or `restore`.
    pub running: Option<String>,
    /// The backup whose restore began to switch and did not finish.
    pub interrupted_restore: Option<String>,
    /// Valid for one restore.
    pub challenge: String,
    /// What a statement must name as its cluster. It is given here because a restore must not depend on the nodes' rows.
    pub statement_cluster: String,
    /// The wallet that must sign a restore, if any.
    pub owner: Option<String>,
    /// The successions that lead from that wallet to the current owner, if there were any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
    /// The key is sealed to a former owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub key_outdated: bool,
}

/// The reply to `GET /v1/backup`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupStatus")]
pub struct BackupStatusWithServices {
    #[serde(flatten)]
    pub status: BackupStatus,
    /// By service, when the bucket last got all of its data; RFC 3339, UTC.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, String>,
}

impl BackupStatusWithServices {
    pub fn new(status: BackupStatus, services: BTreeMap<String, String>) -> Self {
        Self { status, services }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    pub id: String,
    pub cluster_id: String,
    pub cluster_name: String,
    /// RFC 3339, UTC.
    pub at: String,
    /// Plaintext bytes by part, without the content of pins.
    pub parts: BTreeMap<String, u64>,
    pub pins: u64,
    /// Pins whose content is not in the backup.
    pub pins_without_content: u64,
    /// What is missing; empty in a complete backup.
    pub gaps: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupList {
    /// Oldest first.
    pub backups: Vec<Summary>,
    /// Why a manifest is not accepted, by backup id.
    pub rejected: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CreateRequest {
    /// Send the backup in the response instead of to the bucket.
    #[serde(default)]
    pub download: bool,
    /// Upload the content of every pin again, even if the bucket has it.
    #[serde(default)]
    pub full: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RestoreRequest {
    /// Of kind `restore`.
    pub statement: OwnerStatement,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SwitchRequest {
    pub challenge: String,
}

/// The result of a switch: what was restored and how it was verified, by part.
pub type Restored = BTreeMap<String, String>;
