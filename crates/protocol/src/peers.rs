//! The peer list that the gateway sends to a node, and the key custody that the node reports.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::agent::{WireguardPeerStatus, WireguardStatus};
use crate::enroll::Admission;
use crate::gateway::{Decision, LeaveWait};
use crate::sites::Placement;
use crate::states::{CustodyState, Keeper};

/// Most peers in one list: a mesh is a /24.
pub const PEERS_MAX: usize = 250;
/// Number of voters for the services' replicated state, so that two may fail. The other nodes are replicas.
pub const VOTERS: usize = 5;

/// How often a gateway repeats a list that a node already reports, which replaces a forged one of that revision.
pub const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// Revisions begin at the time in seconds. One that is further ahead of the clock than this does not outrank a list.
pub const REVISION_SKEW_SECONDS: u64 = 60;

/// How long a leaving node waits for its services to give up their votes.
pub const LEAVE_SERVICES_LIMIT: Duration = Duration::from_secs(10);
/// How long it then waits to learn who its guardians are.
pub const LEAVE_RECORD_LIMIT: Duration = Duration::from_secs(3);
/// How long it then waits for them to delete its shares.
pub const LEAVE_SHARES_LIMIT: Duration = Duration::from_secs(33);
/// How long an agent may take to answer `leave`: the steps above, and 6 s for a header write and the network.
pub const LEAVE_LIMIT: Duration = LEAVE_SERVICES_LIMIT
    .saturating_add(LEAVE_RECORD_LIMIT)
    .saturating_add(LEAVE_SHARES_LIMIT)
    .saturating_add(Duration::from_secs(6));

/// What a peer that is not a full member may reach on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A removed node that still holds a key share: the guardian port, in both directions.
    GuardianOnly,
    /// The holder of a node file: everything but the guardian, whose operator token is derived from the file.
    AllButGuardian,
}

/// `PUT /v1/agent/peers`: all members of the cluster except the node itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeerList {
    /// Increases with every change. A node rejects an older list, unless it brings a dismissal.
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
    /// The owner's successions, without which a node that was off could not verify the signatures in this list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
    /// By node ID: the peers that have a named site or operator. A node spreads its key's guardians over them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placements: BTreeMap<String, Placement>,
}

/// The query with which that route takes a [`crate::delta::Delta`] against the last list that the node accepted.
pub const DELTA_QUERY: &str = "delta";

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

/// The response to `POST /v1/node/revoke`: every node that answers has dropped the revoked one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revocation {
    #[serde(flatten)]
    pub decision: Decision,
    /// Nodes that did not answer. They drop it when they are back.
    #[serde(default)]
    pub unreachable: Vec<LeaveWait>,
}

impl Revocation {
    pub fn new(decision: Decision, unreachable: Vec<LeaveWait>) -> Self {
        Self { decision, unreachable }
    }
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

/// The answer: `{"status":"accepted","revision":N}`. An agent that takes deltas adds the list's `digest`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersAccepted {
    pub status: String,
    pub revision: u64,
}

/// Seconds without a handshake after which a WireGuard peer counts as silent. Peers send something every 25 s, and WireGuard
/// makes a new handshake when the last is older than 120 s.
pub const SILENT_SECONDS: u64 = 180;

/// Takes [`Endpoints`], on the agent's API.
pub const ENDPOINTS_PATH: &str = "/v1/agent/endpoints";
/// `GET` on a node's guardian, also while the node is locked: the [`Endpoints`] of the peers that it hears.
pub const HEARD_PATH: &str = "/v2/vault/endpoints";

/// How the query `?only=TAG,TAG` of [`HEARD_PATH`] names a peer.
pub fn key_tag(public_key: &str) -> String {
    crate::delta::digest(public_key)[..8].to_owned()
}

/// The new endpoint of a peer that is known at `recorded` and heard from `heard`; none if it has not moved.
///
/// The port stays, because an address translator forwards the recorded one and forgets its own choice after a power
/// cut. A private address never replaces a public one: that is how a translator shows its other clients.
pub fn moved(recorded: SocketAddr, heard: SocketAddr) -> Option<SocketAddr> {
    let is_local = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_loopback() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    };
    let (old, new) = (recorded.ip().to_canonical(), heard.ip().to_canonical());
    let is_usable = !new.is_unspecified() && !new.is_multicast() && (is_local(old) || !is_local(new));
    (new != old && is_usable).then(|| SocketAddr::new(new, recorded.port()))
}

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

impl Endpoints {
    /// The peers of this interface that have a recent handshake.
    pub fn heard_by(interface: &WireguardStatus) -> Self {
        let heard = interface.peers.iter().filter(|peer| is_heard(peer)).filter_map(|peer| {
            Some(PeerEndpoint { public_key: peer.public_key.clone(), endpoint: peer.endpoint.clone()? })
        });
        Self { endpoints: heard.collect() }
    }

    /// Where this peer is now, if it is not at `recorded`.
    pub fn moved(&self, public_key: &str, recorded: &str) -> Option<SocketAddr> {
        let heard = self.endpoints.iter().find(|peer| peer.public_key == public_key)?;
        moved(recorded.parse().ok()?, heard.endpoint.parse().ok()?)
    }
}

/// Whether the peer has a recent handshake.
pub fn is_heard(peer: &WireguardPeerStatus) -> bool {
    peer.last_handshake_seconds.is_some_and(|seconds| seconds < SILENT_SECONDS)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_has_moved_only_when_its_address_has() {
        for (recorded, heard, expect) in [
            ("192.0.2.1:51820", "198.51.100.1:51820", Some("198.51.100.1:51820")),
            ("192.0.2.1:51820", "198.51.100.1:40123", Some("198.51.100.1:51820")),
            ("192.168.0.2:51820", "192.168.0.3:51820", Some("192.168.0.3:51820")),
            ("192.0.2.1:51820", "192.0.2.1:40123", None),
            ("192.0.2.1:51820", "[::ffff:192.0.2.1]:51820", None),
            ("192.0.2.1:51820", "192.168.0.1:51820", None),
            ("192.168.0.2:51820", "0.0.0.0:51820", None),
        ] {
            let found = moved(recorded.parse().unwrap(), heard.parse().unwrap());
            assert_eq!(found.map(|found| found.to_string()).as_deref(), expect, "{recorded} at {heard}");
        }
    }
}
