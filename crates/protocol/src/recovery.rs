//! The recovery key: a node's volume key, sealed to the owner's wallet at enrollment and kept by the operator and on no
//! node. How it goes from the node to the operator, and the challenge under which it comes back.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::invite::SealedRecovery;
use crate::states::RecoveryState;

/// `GET` on the gateway with the invite token: [`EnrollmentState`].
pub const RECOVERY_PATH: &str = "/v1/node/enroll/recovery";
/// `POST` on the gateway with the invite token: [`RecoveryReceipt`].
pub const RECEIPT_PATH: &str = "/v1/node/enroll/receipt";
/// `GET` on the agent's API while the owner's wallet keeps the key: [`RecoveryKey`].
pub const RECOVERY_KEY_PATH: &str = "/v1/agent/recovery-key";
/// `POST` on the gateway: [`SealingKeyChoice`].
pub const SEALING_KEY_PATH: &str = "/v1/cluster/sealing-key";
/// `GET` on the agent's API, with the owner's signature as [`OWNER_PARAMETER`].
pub const CLUSTER_SECRET_PATH: &str = "/v1/agent/cluster-secret";
/// The query parameter that gives the holder of a node file full access to the agent's API until the node reboots.
pub const OWNER_PARAMETER: &str = "owner";
/// Longest sealed answer, characters of hex; a real one has about 1400.
pub const RECOVERY_ANSWER_LIMIT_BYTES: usize = 8192;
/// What a [`RecoveryAnswer`] is sealed for; the raw WireGuard public keys of node and operator follow it.
pub const RECOVERY_ANSWER_INFO: &[u8] = b"orama recovery answer v1";

/// The owner's signed request for a recovery key, which the gateway forwards to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoveryRequest {
    /// The text that the wallet signed.
    pub statement: String,
    /// 65 bytes in hex.
    pub signature: String,
}

/// The key that the gateway's backups are sealed to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SealingKeyChoice {
    /// The text of a passphrase-protected key that the owner's wallet has certified; null for the wallet itself.
    #[serde(deserialize_with = "Option::deserialize")]
    pub key: Option<String>,
    /// Address of the wallet that was shown to decrypt. The request is refused if that is not the owner's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wallet: Option<String>,
}

/// What the node gives to the operator. Travels sealed between their two WireGuard keys: the gateway sees none of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoveryAnswer {
    pub node_id: String,
    /// UUID of the volume.
    pub volume: String,
    /// The volume key, sealed to the owner's wallet; hex.
    pub sealed_key: String,
    /// The node's mesh address with prefix.
    pub wireguard_address: String,
    pub wireguard_port: u16,
    /// Overlay address under which the node knows the operator.
    pub operator_address: String,
    pub agent_token: Redacted,
}

/// Whether the gateway has the recovery key of an enrollment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryHandout {
    /// `none` (nothing was asked for with this invite), `waiting`, `there` or `failed`.
    pub state: RecoveryState,
    /// A sealed [`RecoveryAnswer`], hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// A node that enrolls now starts without guardians, so only a recovery key can unlock it after a reboot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needed: bool,
}

/// How far the enrollment with an invite has come, and whether the gateway has its recovery key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RecoveryHandout")]
pub struct EnrollmentState {
    #[serde(flatten)]
    pub recovery: RecoveryHandout,
    /// The member that the invite admitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<InvitedNode>,
    /// Its recovery file, if that was requested with an escrow and has no receipt yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<SealedRecovery>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InvitedNode {
    pub node_id: String,
    pub wg_ip: String,
    pub node_ip: String,
    pub wireguard_public_key: String,
    /// It has committed its volume, so its recovery key is final.
    pub confirmed: bool,
    /// It is provisioning, and connected to the leading gateway.
    pub connected: bool,
    /// Its last provisioning step.
    pub step: String,
}

/// Has the gateway keep a requested recovery file for the owner, until a receipt says that it is on disk. The stored
/// file's `admission` holds the request's statement and signature.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryEscrow {
    /// The private half of the request's operator key, sealed to the owner; hex.
    pub sealed_operator_key: String,
    /// SHA-256 of the receipt's text; hex.
    pub receipt_digest: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryReceipt {
    /// Derived from the operator key, so that the invite alone cannot delete the file.
    pub receipt: String,
}

/// The key of a node that nobody but the wallet opens, for keeping outside of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryKey {
    /// Hex.
    pub sealed_key: String,
    pub node_id: String,
    pub volume: String,
}

/// `GET` of [`crate::genesis::UNLOCK_CHALLENGE_PATH`] while the volume is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockChallenge {
    /// 32 bytes in hex, good for one attempt.
    pub challenge: String,
    pub node_id: String,
    pub volume: String,
    pub expires_seconds: u64,
    /// The successions in the node's header, which say whose signature it needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
}
