//! OS updates: the status that a node reports (`os_update`) and the commands that it accepts.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::NodePhase;
use crate::words::words;

mod blame;
mod rollback;

pub use blame::{Serving, is_cluster_wide};
pub use rollback::{AGENT_ROLLBACK_PATH, ROLLBACK_PATH, Rollback, RollbackRequest};

/// TCP port on which a node serves releases to its peers, on its mesh address only.
pub const RELEASE_PORT: u16 = 9997;

words! {
    /// The state of an update.
    UpdateState, "state of an update":
    /// The newest release is running, or no check has been made yet.
    Idle = "idle",
    Checking = "checking",
    /// Pieces are fetched and written to the standby slot.
    Fetching = "fetching",
    /// The whole standby slot is being verified.
    Verifying = "verifying",
    /// Installed in the standby slot; boots when the gateway or an operator applies it.
    Ready = "ready",
    /// The running release is not confirmed yet and may still be rolled back.
    Trial = "trial",
    /// An operator stopped it.
    Paused = "paused",
    /// Stands for a value from a newer agent. Never sent.
    Unknown = "unknown",
}

words! {
    /// An update command for a node.
    UpdateOrder, "update command":
    /// Look for a release now.
    Check = "check",
    /// Stop downloading until `resume`, even across reboots.
    Pause = "pause",
    Resume = "resume",
    /// Reboot into the release that is ready. Any other reboot keeps the running release.
    Apply = "apply",
}

/// `POST /v1/agent/update`, and `POST /v1/node/update?node_id=…` at the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateRequest {
    pub order: UpdateOrder,
    /// With `check`: install this release instead of the latest, even if it failed here before. With `apply`: proceed
    /// only if this release is the one that is ready. For the fleet: `pause` stops this release and `resume` continues
    /// it.
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// With `check` and a version: the owner's signature over the statement `order`, if the cluster has an owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
}

/// `os_update` of a node's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateStatus {
    #[serde(deserialize_with = "state_or_unknown")]
    pub state: UpdateState,
    /// Why the update is not progressing: no source, an error or a pause.
    #[serde(default)]
    pub why: Option<String>,
    /// The release that is fetched, ready, or on trial.
    #[serde(default)]
    pub target: Option<Release>,
    /// The newest validly signed release known to this node.
    #[serde(default)]
    pub newest: Option<Release>,
    #[serde(default)]
    pub progress: Option<Progress>,
    /// The last release that this node rolled back, and why. It is not retried automatically.
    #[serde(default)]
    pub rolled_back: Option<RolledBack>,
    /// The maintenance window in which the gateway may reboot the node, such as `sat,sun 01:30-05:00`.
    #[serde(default)]
    pub window: Option<String>,
    /// Time since the last successful check.
    #[serde(default)]
    pub checked_seconds_ago: Option<u64>,
    /// The last check of the update server. Absent before the first, and on a node that has no server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerStatus>,
    /// Services that were unhealthy before the running release was installed, and have not recovered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unhealthy_before: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerStatus {
    /// Why it cannot be reached, or offers nothing that this node accepts.
    pub error: Option<String>,
    /// The error has lasted for half an hour, or a check that an operator asked for has confirmed it.
    pub lasting: bool,
}

/// In one line: `fetching 1.1.0: 40 %, 12 s left`.
impl fmt::Display for UpdateStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = self.target.as_ref().map_or("a release", |target| &target.version);
        match self.state {
            UpdateState::Idle | UpdateState::Unknown => {
                f.write_str(self.why.as_deref().unwrap_or("nothing to do"))
            }
            UpdateState::Checking => f.write_str("checking for a new release"),
            UpdateState::Fetching => {
                write!(f, "fetching {version}")?;
                let Some(progress) = &self.progress else { return Ok(()) };
                write!(f, ": {} %", progress.percent())?;
                progress.seconds_left.map_or(Ok(()), |seconds| write!(f, ", {seconds} s left"))
            }
            UpdateState::Verifying => write!(f, "verifying {version}"),
            UpdateState::Ready => {
                write!(f, "{version} is ready and waits for the gateway to reboot the node")
            }
            UpdateState::Trial => write!(f, "{version} is on trial"),
            UpdateState::Paused => f.write_str("paused"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Release {
    pub version: String,
    /// Increases with each release. A node never downgrades automatically.
    pub sequence: u64,
    /// SHA-256 of the manifest, lowercase hex: the release's identity.
    pub sha256: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// Chunks of 1 MiB written to the standby slot.
    pub chunks_done: u64,
    pub chunks: u64,
    pub fetched_bytes: u64,
    /// Bytes reused from the running release instead of downloaded.
    pub saved_bytes: u64,
    pub seconds_left: Option<u64>,
    pub sources: Vec<Source>,
}

impl Progress {
    pub fn percent(&self) -> u64 {
        self.chunks_done * 100 / self.chunks.max(1)
    }
}

/// A download source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// A node's id, or the update server's host.
    pub from: String,
    pub bytes: u64,
    /// Why this source is no longer used.
    pub left_out: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolledBack {
    pub release: Release,
    /// What happened in each boot of it, first to last. Empty after `orama node rollback`.
    pub boots: Vec<FailedBoot>,
}

impl RolledBack {
    pub fn is_by_owner(&self) -> bool {
        self.boots.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailedBoot {
    /// Phase of the node when it ended; `kernel` before the agent ran.
    pub phase: NodePhase,
    /// The last lines of its console.
    pub last_lines: Vec<String>,
}

/// A newer agent may have states that this program does not know.
fn state_or_unknown<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<UpdateState, D::Error> {
    Ok(String::deserialize(deserializer)?.parse().unwrap_or(UpdateState::Unknown))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_of_a_newer_agent_is_read() {
        let status: UpdateStatus = serde_json::from_str(r#"{"state":"dreaming","more":1}"#).unwrap();
        assert_eq!(status.state, UpdateState::Unknown);
        let order: UpdateRequest = serde_json::from_str(r#"{"order":"check","version":""}"#).unwrap();
        assert_eq!(order, UpdateRequest { signature: None, order: UpdateOrder::Check, version: None });
        assert!(serde_json::from_str::<UpdateRequest>(r#"{"order":"erase"}"#).is_err());
    }
}
