//! Service profiles on a running node: the one that its release ships, and what the settings have made of it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// `GET` with `?service=NAME` returns [`ReleaseProfile`].
pub const AGENT_PROFILE_PATH: &str = "/v1/agent/profile";
/// The same through the gateway, with `?node_id=ID&service=NAME`.
pub const NODE_PROFILE_PATH: &str = "/v1/node/profile";

/// All that a node needs to judge a revised profile or another mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseProfile {
    pub service: String,
    /// The profile in the running release.
    pub text: String,
    /// The release's named sets of system calls.
    pub sets: BTreeMap<String, String>,
    /// The wallets that sign releases; empty if the node takes no updates.
    pub signers: Vec<String>,
    /// How many of them must sign.
    pub threshold: u8,
}

impl ReleaseProfile {
    /// What a revision names as its `base`.
    pub fn sha256(&self) -> String {
        crate::hex(&Sha256::digest(&self.text))
    }
}

/// One service on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProfileInUse {
    /// The revision of the settings that `change` is about.
    pub sequence: u64,
    /// Likewise, the revision of the application's record, or 0 if it has none.
    pub record: u64,
    pub change: ProfileChange,
    /// False if the settings place the service on other nodes, or this node is a standby.
    pub run: bool,
    /// True if the settings place the service on this node, and it has none of the instances now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_standby: bool,
    /// The number of instances in the profile. Absent if the service runs on all its nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<u8>,
    /// `audit` or `enforce`.
    pub mode: String,
    /// The first 12 digits of the revised profile's SHA-256; null for the release's profile.
    pub revision: Option<String>,
    /// SHA-256 of the release's profile.
    pub base: String,
    /// SHA-256 of the manifest of the deployed image that the service uses on this node. Absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Why the node waits, has reverted or refuses, or why it ignores a revision.
    pub detail: Option<String>,
    /// True if the node is to run a deployed service, and the image of its last version has not passed its trial there.
    pub is_behind: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProfileChange {
    /// The node has nothing left to change.
    Done,
    /// The service is on trial with the new profile.
    Trying,
    /// The trial failed, and the service has its previous profile.
    Reverted,
    /// The node does not try the profile, because another node has reverted.
    Stopped,
    /// The settings are invalid for this service, or lack signatures.
    Refused,
    /// The node waits for its turn.
    #[default]
    #[serde(other)]
    Waiting,
}

impl ProfileInUse {
    /// Returns a number that rises with each revision of the settings and of the service's own record.
    pub fn revision_sum(&self) -> u64 {
        self.sequence.saturating_add(self.record)
    }
}

impl ProfileChange {
    /// The word on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Trying => "trying",
            Self::Reverted => "reverted",
            Self::Stopped => "stopped",
            Self::Refused => "refused",
            Self::Waiting => "waiting",
        }
    }
}
