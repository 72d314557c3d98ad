//! Proving that a node's key can be recovered, and the recovery file that a node makes anew after a succession.
//! The gateway's routes take `node_id`, and forward to the agent's.

use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::diagnosis::CheckResult;
use crate::peers::CustodyStatus;

/// `POST` returns a [`KeyCheck`].
pub const NODE_KEY_CHECK_PATH: &str = "/v1/node/key-check";
pub const AGENT_KEY_CHECK_PATH: &str = "/v1/agent/key-check";
/// `POST` returns a [`ShareCheck`]; 503 while the volume is closed. Only the disruption budget calls it.
pub const AGENT_SHARE_CHECK_PATH: &str = "/v1/agent/share-check";
/// `POST` takes a [`RenewalRequest`] and returns a [`RenewedRecovery`]; 503 until the node has its new key.
pub const NODE_RENEWAL_PATH: &str = "/v1/node/recovery/renewed";
pub const AGENT_RENEWAL_PATH: &str = "/v1/agent/recovery/renewed";
/// What [`RenewedRecovery::file`] is encrypted for; the node's raw WireGuard public key follows it.
pub const RENEWED_FILE_INFO: &[u8] = b"orama renewed recovery v1";

/// `GET` returns [`RecoveryCopies`]; `POST` stores a [`RecoveryCopy`].
pub const RECOVERY_COPIES_PATH: &str = "/v1/node/recovery/copies";
/// `POST` takes the node's own [`RecoveryCopy`]; 409 if that file would not unlock the node.
pub const AGENT_RECOVERY_COPY_PATH: &str = "/v1/agent/recovery/copy";
/// The name prefix of a [`RecoveryCopy`] in the registry's `settings`. The node's WireGuard key follows it.
pub const RECOVERY_COPY_RECORD: &str = "recovery-copy:";
/// What repairs a self-hosted cluster whose keys are split over too few nodes.
pub const RETURN_STEPS: &str = "run `orama node export-recovery` to return the keys to the wallet";
/// Longest [`RecoveryCopy::file`], in hex digits; a real one has about 1,200.
const COPY_LIMIT_CHARS: usize = 4096;
/// The length of a WireGuard key in base64.
const WIREGUARD_KEY_CHARS: usize = 44;

/// A recovery file as the cluster keeps it for the owner. Making or reading one takes the node's volume key, so it
/// also proves to the node that the owner has opened `sealed_key`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryCopy {
    /// The node's WireGuard key.
    pub public_key: String,
    /// The public half of the WireGuard key with which the file reaches the node.
    pub operator_key: String,
    /// The volume key, sealed to the owner; hex.
    pub sealed_key: String,
    /// The rest of the file, encrypted under a key derived from the volume key; hex.
    pub file: String,
}

impl RecoveryCopy {
    /// The context of the file's encryption, which authenticates the other fields.
    pub fn info(&self) -> Vec<u8> {
        let Self { public_key, operator_key, sealed_key, .. } = self;
        format!("orama recovery copy v1\n{public_key}\n{operator_key}\n{sealed_key}").into_bytes()
    }

    pub fn is_well_formed(&self) -> bool {
        let is_key = |text: &str| {
            text.len() == WIREGUARD_KEY_CHARS && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let is_hex = |text: &str, limit: usize| {
            (1..=limit).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        is_key(&self.public_key)
            && is_key(&self.operator_key)
            && is_hex(&self.sealed_key, crate::invite::SEALED_KEY_LIMIT_CHARS)
            && is_hex(&self.file, COPY_LIMIT_CHARS)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryCopies {
    /// Every enrolled node.
    pub nodes: Vec<NodeCopy>,
    /// False at an external gateway, and without quorum.
    pub writable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeCopy {
    pub node_id: String,
    /// The node's WireGuard key.
    pub public_key: String,
    /// The node's current public address, which may differ from the one in its file.
    pub public_ip: String,
    pub copy: Option<RecoveryCopy>,
}

/// Which shares of a node's key exist, as its guardians have just answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareCheck {
    pub custody: CustodyStatus,
    /// Holders that did not answer, or answered with an error.
    pub unconfirmed: Vec<Ipv4Addr>,
}

/// What a running node found when it fetched its shares and tested their key against its volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyCheck {
    /// `warning` if the key came together without some shares; `skipped` while the wallet keeps the key.
    pub shares: CheckResult,
    pub detail: String,
    /// The node's WireGuard key.
    pub public_key: String,
    /// Of keys that open the volume. Empty if the node could not get at one.
    pub fingerprints: Vec<String>,
    /// The key in the header, sealed to the owner, while the wallet keeps it.
    pub sealed_key: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenewalRequest {
    /// The number of the owner whose key is wanted.
    pub owner: u64,
    /// Derived from the new key once the file is stored. The node then retires its former key and recovery file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenewedRecovery {
    /// The node's WireGuard key.
    pub public_key: String,
    /// Changes with the volume key and the agent token; hex.
    pub id: String,
    /// The volume key, sealed to each wallet of the owner; hex.
    pub sealed_key: String,
    /// The rest of the file, encrypted under a key derived from the volume key; hex.
    pub file: String,
    /// The node has had the receipt.
    pub exported: bool,
}
