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
    pub change: ProfileChange,
    /// False if the settings place the service on other nodes.
    pub run: bool,
    /// `audit` or `enforce`.
    pub mode: String,
    /// The first 12 digits of the revised profile's SHA-256; null for the release's profile.
    pub revision: Option<String>,
    /// SHA-256 of the release's profile.
    pub base: String,
    /// Why the node waits, has reverted or refuses, or why it ignores a revision.
    pub detail: Option<String>,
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
