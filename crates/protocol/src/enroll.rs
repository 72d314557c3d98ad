//! Enrollment: what the node shows on port 9999, what it and the gateway say over the WebSocket,
//! and what `orama node enroll` posts. One WebSocket text frame carries one JSON object.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::errors::ErrorCode;
use crate::genesis::GenesisOffer;
use crate::recovery::RecoveryRequest;

/// Path of the gateway's WebSocket that an enrolling node opens.
pub const ENROLL_SOCKET_PATH: &str = "/v1/node/enroll/socket";
/// Version of the messages in this file.
pub const ENROLL_PROTOCOL: u32 = 1;
/// Largest text frame either side takes, in bytes.
pub const ENROLL_FRAME_LIMIT_BYTES: usize = crate::BODY_LIMIT_BYTES;

/// `GET http://<node>:9999/` with `Accept: application/json` or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistrationCode {
    /// 8 characters of Crockford base32.
    pub code: String,
    /// RFC 3339, UTC.
    pub expires: String,
    /// The key that the node will introduce itself with at the gateway, base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wireguard_public_key: Option<String>,
    /// The gateway at which it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
    /// Present when the owner's wallet may enroll the node without a gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub genesis: Option<GenesisOffer>,
}

/// Takes [`GatewayIntroduction`], on port 9999.
pub const GATEWAY_PATH: &str = "/v1/agent/enroll/gateway";

/// The owner's wallet names the gateway that shall enroll the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GatewayIntroduction {
    /// The text that the wallet, or the key of a signed invite, signed.
    pub statement: String,
    /// The owner's signature, or an invite's.
    pub signature: String,
    /// Lead from the wallet in the node's image to the current owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
}

/// Gives a [`PlaceAnswer`] for an invite: what the owner's wallet must sign before the node can be enrolled.
pub const PLACE_PATH: &str = "/v1/node/enroll/place";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlaceAnswer {
    /// Null if this cluster admits nodes without the owner's signature.
    pub place: Option<Place>,
}

/// The identity reserved for an invite, for a few minutes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Place {
    /// The node ID that the machine will get.
    pub node_id: String,
    /// WireGuard key of the cluster's first node.
    pub cluster: String,
}

/// The owner's signed statement that a node belongs to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Admission {
    /// WireGuard key of the cluster's first node.
    pub cluster: String,
    /// 65 bytes in hex, or a signed invite with the signatures of its key and of the gateway.
    pub signature: String,
}

/// Node to gateway.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum NodeMessage {
    /// First frame on the socket; also sent again when the code changes.
    Hello {
        protocol: u32,
        code: String,
        /// Base64 of 32 bytes, as `wg pubkey` prints it.
        wireguard_public_key: String,
        /// UDP port the node listens on.
        wireguard_port: u16,
        version: String,
        arch: String,
    },
    /// The configuration was taken and is well formed; the agent token goes to the gateway once, here.
    Accepted { agent_token: Redacted },
    /// The configuration was refused; the node stays in enrollment mode.
    Refused {
        reason: String,
        /// The name of an [`ErrorCode`].
        #[serde(default)]
        error_code: String,
    },
    /// A provisioning step was begun, for the operator's eyes.
    Progress { step: String },
    /// Only when the configuration came with a wish for it, and before the enrollment is committed: the recovery key,
    /// sealed between node and operator.
    Recovery { answer: String },
    /// The volume is made, shares are stored and committed.
    Provisioned,
    /// Provisioning failed; the node stays in enrollment mode with a new code.
    Failed { reason: String },
}

impl NodeMessage {
    pub fn refused(code: ErrorCode, reason: String) -> Self {
        Self::Refused { reason, error_code: code.name().into() }
    }

    /// Returns the code if this is a refusal. A node can choose only among the codes that are about its enrollment.
    pub fn refusal(&self) -> Option<ErrorCode> {
        let Self::Refused { error_code, .. } = self else { return None };
        let is_clock = error_code == ErrorCode::ClockMismatch.name();
        Some(if is_clock { ErrorCode::ClockMismatch } else { ErrorCode::EnrollmentRefused })
    }
}

/// Gateway to node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
#[expect(clippy::large_enum_variant, reason = "an enrollment has one configuration")]
pub enum GatewayMessage {
    /// The hello was understood; the code is registered and waits for an operator.
    Waiting,
    /// The hello was refused, for example because the code is taken: make a new one.
    Rejected { reason: String },
    Configure {
        config: NodeConfig,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recovery: Option<RecoveryRequest>,
    },
    /// The node's row is stored and its WireGuard peer is set: go on.
    Registered,
    /// The recovery key is kept for the operator: go on to the commit.
    RecoveryKept,
    /// The operator's side gave up; stay in enrollment mode.
    Aborted { reason: String },
}

/// Configuration that a node receives, on the socket or by sealed push.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeConfig {
    /// `node-<wg ip>`, for example `node-10.0.0.4`.
    pub node_id: String,
    /// wg-quick text. Without a `PrivateKey` line the node uses the key it made itself.
    pub wireguard_config: String,
    /// With a worker's admission, its own credentials instead.
    pub cluster_secret: Redacted,
    pub peers: Vec<ConfigPeer>,
    /// There exactly when `peers` has too few guardians: the wallet (secp256k1, hex) that keeps the key until there are
    /// enough. A node takes no other than the owner that its image names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner_public_key: Option<String>,
    /// The services of the cluster's nodes have data in common. With which node it begins, the list of peers says. Existing
    /// gateways know nothing of it: then the services of each node keep data of their own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub common_data: bool,
    /// Lead from the wallet in the node's image to the owner who signed the admissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
    /// From now on the node has no peer that the owner did not admit. Each of `peers` has its own signature then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigPeer {
    pub wg_ip: String,
    pub node_id: String,
    /// Whether a vault-guardian listens there. Existing gateways do not say: every peer has one.
    #[serde(default = "yes")]
    pub guardian: bool,
    /// The owner's, over its admission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<String>,
}

fn yes() -> bool {
    true
}

/// `POST <gateway>/v1/node/enroll` by the operator, with `Authorization: Bearer <invite token>`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EnrollRequest {
    pub code: String,
    pub token: Redacted,
    /// IPv4 address of the node as the operator reaches it; becomes its WireGuard endpoint.
    pub node_ip: String,
    /// The key that the node at `node_ip` displayed with its code. The gateway enrolls no other key, which defeats an
    /// attacker who read the code and reached the gateway first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wireguard_public_key: Option<String>,
    /// Requests a recovery key, encrypted to the owner's wallet. Not every gateway supports it: check first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryRequest>,
    /// The owner's admission for the node ID that the gateway reserved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EnrollResponse {
    /// `enrolled`.
    pub status: String,
    pub node_id: String,
    pub wg_ip: String,
}
