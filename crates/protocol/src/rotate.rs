//! `orama cluster rotate` between the CLI and the gateway. What nodes see of it is in [`crate::rotation`].

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enroll::Admission;
use crate::errors::ErrorCode;
use crate::rotation::{Grant, GrantRequest};
use crate::statement::{Body, OwnerStatement};

/// `GET` returns [`RotationState`]; with `?challenge=` it has the nodes' keys. `POST` takes a [`RotationRequest`].
pub const ROTATION_PATH: &str = "/v1/cluster/rotation";
/// Most certificates that a rotation names as replaced. A CLI that missed more needs a new environment.
pub const REPLACED_MAX: usize = 16;

/// In the obstacle while a demoted node has yet to leave a Raft group.
pub const STILL_VOTES: &str = "has no quorum without the voters that get no new secret";

/// Everything that the gateway needs to finish a rotation without the CLI. It can open none of the secrets.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RotationRequest {
    /// Of the kind `rotation`.
    pub statement: OwnerStatement,
    /// For control-plane nodes that are up. The others get theirs from these.
    pub grants: Vec<Grant>,
    /// The owner's signature over the new certificate.
    pub certificate_signature: String,
    /// The backup key with the new signer, if the cluster has one.
    pub backup_key: Option<OwnerStatement>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RotationState {
    /// The secret epoch of the gateways and the registry.
    pub epoch: u64,
    /// SHA-256 of the gateways' certificate.
    pub certificate: String,
    /// SHA-256 of the next certificate, while a rotation is under way.
    pub next_certificate: Option<String>,
    /// What that rotation waits for, or why none can begin.
    pub obstacle: Option<String>,
    /// The error code with which `obstacle` refuses a rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle_code: Option<String>,
    /// Revoked and demoted nodes that know the current secret.
    pub exposed: Vec<String>,
    /// Every node that stays.
    pub nodes: Vec<RotationNode>,
    /// The credentials that the next rotation withdraws.
    pub credentials: Vec<String>,
    /// Those that the last one withdrew.
    pub withdrawn: Vec<String>,
    /// Credentials of other systems that control-plane nodes know, and that only an operator can change.
    pub external: Vec<String>,
}

impl RotationState {
    pub fn obstacle(&self) -> Option<(ErrorCode, &str)> {
        let why = self.obstacle.as_deref()?;
        Some((ErrorCode::received(ErrorCode::Conflict.status(), self.obstacle_code.as_deref()), why))
    }

    /// Gives the obstacle, if there is one, this code.
    pub fn with_obstacle_code(self, code: ErrorCode) -> Self {
        Self { obstacle_code: self.obstacle.as_ref().map(|_| code.name().into()), ..self }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RotationNode {
    pub node_id: String,
    /// Its WireGuard key.
    pub public_key: String,
    pub admission: Option<Admission>,
    /// It has not been seen with the agent token of the current epoch.
    pub behind: bool,
    /// It is unreachable or locked. Without a challenge, only nodes that are behind are asked.
    pub absent: bool,
    /// Its answer to the challenge.
    pub key: Option<GrantRequest>,
}

/// The owner's statement that the disks of these removed nodes are erased or trusted, so that no rotation is due for
/// them. Only the gateway acts on it, once, when it stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustedDisks {
    /// The latest secret epoch that it covers.
    pub epoch: u64,
    pub nodes: BTreeSet<String>,
}

impl Body for TrustedDisks {
    const KIND: &'static str = "trusted-disks";
}
