//! The cluster as the gateway tells it to a node, and the custody of the node's key as the node tells it back.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::enroll::Admission;

/// Most peers in one list: a mesh is a /24.
pub const PEERS_MAX: usize = 250;
/// How many nodes decide about data that services have in common: two may fail. The others have a copy.
pub const VOTERS: usize = 5;

/// `PUT /v1/agent/peers`: everybody in the cluster but the node itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerList {
    /// Grows with every change; a node takes no older list than it has.
    pub revision: u64,
    pub peers: Vec<Peer>,
    /// Public keys of peers that were revoked: a node drops them even if they keep a share of its key. Any other guardian
    /// of its key that `peers` leaves out stays its peer until the key is split anew.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expelled: Vec<String>,
    /// Id of the node with which the common data of the nodes' services begins; null where they have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begins: Option<String>,
    /// Ids of nodes that have left for good, and that nobody has again: services count with them no more. Existing gateways name
    /// none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<String>,
    /// Of the node that is told. Once it has one, it takes no new peer that the owner did not admit, and lets no node go that he did
    /// not dismiss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Of nodes that leave or have left, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dismissals: Vec<Dismissal>,
}

/// `POST` of a [`Dismissal`] to an agent, where the nodes have no gateway any more that could tell it.
pub const DISMISSAL_PATH: &str = "/v1/agent/dismissal";

/// The owner's word that a machine is no node of his cluster any more.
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
    /// `host:port`; null for a peer that always calls.
    pub endpoint: Option<String>,
    /// Whether it can keep shares.
    pub guardian: bool,
    /// It leaves the cluster: no new shares go to it, old ones are fetched and deleted there.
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
    pub keeper: String,
    /// Of the split that opens the volume; 0 while the wallet has the key.
    pub generation: u64,
    /// The highest generation ever begun.
    pub begun: u64,
    /// Shares needed and made; 0 while the wallet has the key.
    pub k: u8,
    pub n: u8,
    pub holders: Vec<CustodyHolder>,
    /// `settled`, `waiting` (a split of before the boot still opens), `gathering`, `recording`, `dealing`, `storing`,
    /// `reading-back`, `comparing`, `committing`, `sweeping`.
    pub state: String,
    /// Why the last attempt at a new split failed; null after a success.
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
