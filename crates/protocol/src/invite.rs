//! Signed invites, which admit a node without the owner's wallet at the enrollment, and the recovery files that the
//! gateway keeps for the owner meanwhile.

use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enroll::Admission;

/// `POST` returns [`InviteTerms`]; 409 if the cluster cannot take signed invites.
pub const INVITE_TERMS_PATH: &str = "/v1/node/invite/terms";
/// `POST` takes a [`SignedInviteRequest`], and answers as for a plain invite.
pub const SIGNED_INVITE_PATH: &str = "/v1/node/invite/signed";
/// `GET` returns [`SealedRecoveries`], also without quorum.
pub const RECOVERY_FILES_PATH: &str = "/v1/node/recovery";
/// `POST` takes and returns an [`ExportedRecovery`].
pub const RECOVERY_EXPORTED_PATH: &str = "/v1/node/recovery/exported";

/// Longest sealed WireGuard key, in characters; with a sealing key attached it has about 2300.
pub const SEALED_KEY_LIMIT_CHARS: usize = 4096;
/// Most files in one [`SealedRecoveries`], which then stays below the limit of a response.
pub const RECOVERY_FILES_MAX: usize = 64;

/// What the owner's invite must name. The node ID is reserved for ten minutes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InviteTerms {
    pub node_id: String,
    /// WireGuard key of the cluster's first node.
    pub cluster: String,
    /// Address of the wallet that must sign.
    pub owner: String,
    /// Address of the key with which the gateways countersign the invite's use.
    pub countersigner: String,
    /// The gateways' certificate, in PEM.
    pub certificate: String,
    /// Public addresses of the nodes.
    pub gateways: Vec<Ipv4Addr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignedInviteRequest {
    /// The invite with the owner's signature, in base64url. It holds no secret.
    pub invite: String,
    /// The WireGuard private key of the node's recovery file, sealed to the owner; hex.
    pub sealed_operator_key: String,
    /// Who requested the invite; at most 64 characters.
    #[serde(default)]
    pub created_by: String,
}

/// The recovery file of an invited node, which only the owner can open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SealedRecovery {
    pub node_id: String,
    pub node_ip: Ipv4Addr,
    /// The node's WireGuard key.
    pub public_key: String,
    /// Proves that the owner's invite admitted this key.
    pub admission: Admission,
    /// As it came with the invite.
    pub sealed_operator_key: String,
    /// The node's part, sealed between its WireGuard key and that key; hex.
    pub answer: String,
}

/// Recovery files that have not been exported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SealedRecoveries {
    pub files: Vec<SealedRecovery>,
}

/// The owner has the recovery file of the node with this WireGuard key, so the gateway deletes its copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExportedRecovery {
    pub public_key: String,
}
