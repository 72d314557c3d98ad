//! The peer list that the gateway sends to a node, and the key custody that the node reports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enroll::Admission;
use crate::states::{CustodyState, Keeper};

/// Most peers in one list: a mesh is a /24.
pub const PEERS_MAX: usize = 250;
/// Number of voters for the services' replicated state, so that two may fail. The other nodes are replicas.
pub const VOTERS: usize = 5;

/// `PUT /v1/agent/peers`: all members of the cluster except the node itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerList {
    /// Increases with every change. A node rejects an older list.
    pub revision: u64,
    pub peers: Vec<Peer>,
    /// Public keys of revoked peers, which a node drops even if they hold a share of its key. Any other guardian
    /// missing from `peers` remains a peer until the next reshare.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expelled: Vec<String>,
    /// ID of the node that bootstraps the services' replicated state; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begins: Option<String>,
    /// IDs of nodes that have left permanently and were not reused. Services remove them from their membership.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<String>,
    /// The receiving node's admission. Once it has one, it adds and removes peers only with the owner's signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Dismissals of nodes that are leaving or have left, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dismissals: Vec<Dismissal>,
}

/// `POST` of a [`Dismissal`] to an agent, where the nodes have no gateway any more that could tell it.
pub const DISMISSAL_PATH: &str = "/v1/agent/dismissal";

/// The owner's signed statement that a node is no longer a member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Dismissal {
    pub node_id: String,
    /// Base64 of 32 bytes.
    pub public_key: String,
    /// 65 bytes in hex.
    pub signature: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Peer {
    /// `node-<wg ip>`.
    pub node_id: String,
    /// Overlay IPv4 address without prefix; its guardian listens there.
    pub wg_ip: String,
    /// Base64 of 32 bytes.
    pub public_key: String,
    /// `host:port`; null for a peer that always initiates the connection.
    pub endpoint: Option<String>,
    /// Whether it can keep shares.
    pub guardian: bool,
    /// The peer is leaving: it gets no new shares, and existing ones are retrieved and deleted.
    #[serde(default)]
    pub leaving: bool,
    /// Whether it is a node, so that the cluster's services run there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub node: bool,
    /// The owner's signature over its admission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<String>,
}

/// The answer: `{"status":"accepted","revision":N}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersAccepted {
    pub status: String,
    pub revision: u64,
}

/// Seconds without a handshake after which a WireGuard peer counts as silent. Peers send something every 25 s, and WireGuard
/// makes a new handshake when the last is older than 120 s.
pub const SILENT_SECONDS: u64 = 180;

/// `PUT /v1/agent/endpoints`: where peers were heard of that this node does not hear. Taken while the volume is locked, too: it
/// goes to WireGuard only, changes no peer but a silent one, and makes none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// At most [`PEERS_MAX`].
    pub endpoints: Vec<PeerEndpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerEndpoint {
    /// Base64 of 32 bytes.
    pub public_key: String,
    /// `ip:port`.
    pub endpoint: String,
}

/// The answer: `{"changed":N}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointsTaken {
    pub changed: usize,
}

/// Who keeps the node's volume key; part of the agent's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CustodyStatus {
    /// `wallet` or `guardians`.
    pub keeper: Keeper,
    /// The generation of shares that unlocks the volume; 0 while the wallet holds the key.
    pub generation: u64,
    /// The highest generation ever begun.
    pub begun: u64,
    /// Shares needed and made; 0 while the wallet has the key.
    pub k: u8,
    pub n: u8,
    pub holders: Vec<CustodyHolder>,
    /// `settled`, `waiting` (a reshare is due), `gathering`, `recording`, `dealing`, `storing`, `reading-back`,
    /// `comparing`, `committing` or `sweeping`.
    pub state: CustodyState,
    /// Why the last reshare failed; null after a success.
    pub why: Option<String>,
    pub next_try_seconds: Option<u64>,
    /// Guardians that may still keep obsolete shares.
    pub stale: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CustodyHolder {
    pub node_id: String,
    pub wg_ip: String,
    /// Its share is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}
