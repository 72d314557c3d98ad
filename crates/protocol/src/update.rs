//! Updates of the operating system: what a node says of them (`os_update` in its status), and the orders it takes.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::words::words;

/// TCP port at which a node shows other nodes which release it has, on its mesh address only.
pub const RELEASE_PORT: u16 = 9997;

words! {
    /// How far an update is.
    UpdateState, "state of an update":
    /// Nothing to do: the newest release runs, or none was looked for yet.
    Idle = "idle",
    Checking = "checking",
    /// Pieces are fetched and written to the standby slot.
    Fetching = "fetching",
    /// The whole slot is read back.
    Verifying = "verifying",
    /// It is complete in the standby slot, and runs when the gateway or an operator orders it.
    Ready = "ready",
    /// The running release is not good yet: it may still fall back.
    Trial = "trial",
    /// An operator stopped it.
    Paused = "paused",
    /// What a newer agent says and this program does not know; no agent sends it.
    Unknown = "unknown",
}

words! {
    /// What a node can be told about its updates.
    UpdateOrder, "order for updates":
    /// Look for a release now.
    Check = "check",
    /// No fetching until `resume`, also after a reboot.
    Pause = "pause",
    Resume = "resume",
    /// Reboot into the release that is ready. Any other reboot stays with the one that runs.
    Apply = "apply",
}

/// `POST /v1/agent/update`, and `POST /v1/node/update?node_id=…` at the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateRequest {
    pub order: UpdateOrder,
    /// With `check`: this release instead of the latest, also when it failed here before. With `apply`: only when this is
    /// the one that is ready. For all nodes together: `pause` stops this release, and `resume` goes on with it.
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// With `check` and a version: the owner's signature over the statement `order`, where the image names an owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
}

/// `os_update` of a node's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateStatus {
    #[serde(deserialize_with = "state_or_unknown")]
    pub state: UpdateState,
    /// Why nothing moves, for a person: no source, a problem, a pause.
    #[serde(default)]
    pub why: Option<String>,
    /// The release that is fetched, ready, or on trial.
    #[serde(default)]
    pub target: Option<Release>,
    /// The newest release that this node heard of and that its signers signed.
    #[serde(default)]
    pub newest: Option<Release>,
    #[serde(default)]
    pub progress: Option<Progress>,
    /// The last release that this node gave up, and why. It is not tried again by itself.
    #[serde(default)]
    pub rolled_back: Option<RolledBack>,
    /// When the image lets the gateway reboot the node; see [`crate::window::Window`].
    #[serde(default)]
    pub window: Option<String>,
    /// Since the last successful look at the source.
    #[serde(default)]
    pub checked_seconds_ago: Option<u64>,
}

/// In one line: `fetching 1.1.0: 40 %, 12 s left`.
impl fmt::Display for UpdateStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = self.target.as_ref().map_or("a release", |target| &target.version);
        match self.state {
            UpdateState::Idle | UpdateState::Unknown => {
                f.write_str(self.why.as_deref().unwrap_or("nothing to do"))
            }
            UpdateState::Checking => f.write_str("looking for a new release"),
            UpdateState::Fetching => {
                write!(f, "fetching {version}")?;
                let Some(progress) = &self.progress else { return Ok(()) };
                write!(f, ": {} %", progress.percent())?;
                progress.seconds_left.map_or(Ok(()), |seconds| write!(f, ", {seconds} s left"))
            }
            UpdateState::Verifying => write!(f, "reading {version} back"),
            UpdateState::Ready => write!(f, "{version} is ready and runs when it is ordered"),
            UpdateState::Trial => write!(f, "{version} is on trial"),
            UpdateState::Paused => f.write_str("paused"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Release {
    pub version: String,
    /// Rises with each release; a node never goes back by itself.
    pub sequence: u64,
    /// SHA-256 of the manifest, lowercase hex: the release's identity.
    pub sha256: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// Of the release's chunks of 1 MiB, in the standby slot.
    pub chunks_done: u64,
    pub chunks: u64,
    pub fetched_bytes: u64,
    /// What did not have to be fetched, because the running release has it.
    pub saved_bytes: u64,
    pub seconds_left: Option<u64>,
    pub sources: Vec<Source>,
}

impl Progress {
    pub fn percent(&self) -> u64 {
        self.chunks_done * 100 / self.chunks.max(1)
    }
}

/// Where pieces came from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// A node's id, or the update server's host.
    pub from: String,
    pub bytes: u64,
    /// Why it is asked no more.
    pub left_out: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolledBack {
    pub release: Release,
    /// What happened in each boot of it, first to last.
    pub boots: Vec<FailedBoot>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailedBoot {
    /// Phase of the node when it ended; `kernel` before the agent ran.
    pub phase: String,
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
