//! Finalizing a release: giving up the rollback to older ones, so that irreversible migrations may run.
//! Every node first disarms its older slot, and only then is any node told that the release is final.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::statement::Body;

/// `POST` takes a [`FinalizeCommand`].
pub const AGENT_FINALIZE_PATH: &str = "/v1/agent/finalize";

/// The owner ends the soak period of this release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finalize {
    pub release: String,
}

impl Body for Finalize {
    const KIND: &'static str = "finalize";
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalizeCommand {
    pub version: String,
    pub step: FinalizeStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalizeStep {
    /// Remove the boot entries of older releases.
    Disarm,
    /// No node can roll back any more.
    Commit,
}

/// The release that a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeRelease {
    pub version: String,
    pub finalized: bool,
    pub on_trial: bool,
    /// An older release has a boot entry.
    pub can_roll_back: bool,
    /// The owner asked to finalize it, or the node never ran another release.
    pub needs_no_soak: bool,
    /// Of the soak period; absent if automatic finalizing is off.
    pub soak_left_seconds: Option<u64>,
    pub healthy: bool,
}

impl NodeRelease {
    /// Whether the node obeys a [`FinalizeCommand`]. A gateway cannot shorten the soak period.
    pub fn is_due(&self) -> bool {
        self.finalized || (!self.on_trial && (self.needs_no_soak || self.soak_left_seconds == Some(0)))
    }
}

/// Whether the release that the cluster runs is final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finalization {
    /// Absent while the nodes run different releases.
    pub version: Option<String>,
    pub finalized: bool,
    /// Why it is not finalized yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
}

impl fmt::Display for Finalization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.version {
            Some(version) => write!(f, "release {version} is ")?,
            None => f.write_str("the release is ")?,
        }
        f.write_str(if self.finalized { "finalized" } else { "not finalized" })?;
        self.waiting.iter().try_for_each(|why| write!(f, ": {why}"))
    }
}
