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
