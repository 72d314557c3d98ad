//! Rotation of the cluster secret: the owner's statement, and the messages that carry secrets to a node.
//! `orama_config::grant` seals and verifies them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::statement::Body;

/// `GET` with `?challenge=`, a WireGuard public key in URL encoding, returns a [`GrantRequest`]. `POST` takes a [`Grant`].
pub const AGENT_GRANT_PATH: &str = "/v1/agent/grant";
/// `POST` takes a [`Commit`].
pub const AGENT_COMMIT_PATH: &str = "/v1/agent/rotation";
/// Most entries of [`Rotation::earlier`].
pub const EARLIER_MAX: usize = 32;

/// Replaces the cluster secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rotation {
    /// From 1; the secret that a cluster begins with has epoch 0.
    pub epoch: u64,
    /// The address of the key that is derived from the new secret and signs its grants.
    pub issuer: String,
    /// The issuers of earlier epochs, newest first. A node that was off proves with one of them that its volume is open.
    pub earlier: Vec<String>,
    /// SHA-256 of the gateways' new certificate.
    pub certificate: String,
    /// SHA-256 of their earlier certificates, newest first.
    pub replaces: Vec<String>,
    /// By kind, the sequence numbers of the statements that a node must have before it passes the new secrets on.
    pub after: BTreeMap<String, u64>,
    /// The WireGuard key of every node that stays, by node id. No other machine gets anything of the new secret.
    pub nodes: BTreeMap<String, String>,
}

impl Body for Rotation {
    const KIND: &'static str = "rotation";
}

/// How far a node is with the cluster's secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeSecrets {
    /// The secret epoch that its services and its agent token have.
    pub epoch: u64,
    /// The issuer of that epoch.
    pub issuer: String,
    /// A later epoch that it has stored and not yet switched to.
    pub prepared: Option<u64>,
    /// False on a worker.
    pub has_cluster_secret: bool,
    /// Why it lacks secrets that it should have.
    pub problem: Option<String>,
}

/// A node's key, which its WireGuard key vouches for to one reader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrantRequest {
    pub node_id: String,
    pub sealed: String,
}

/// Secrets for one node: sealed to its key, and signed by the issuer of their epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    pub node_id: String,
    pub epoch: u64,
    /// The cluster has switched to this epoch, so the node does too.
    pub committed: bool,
    pub sealed: String,
    pub signature: String,
}

/// Switches a node to the epoch that it has prepared. The other nodes follow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Commit {
    pub epoch: u64,
}

/// What a gateway asks its own node's agent, on the socket of [`crate::mesh_control`]. The answer is a [`HeldSecret`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum SecretQuery {
    ClusterSecret,
}

/// What a gateway needs to reseal a registry of an earlier secret epoch, and must not take from that registry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeldSecret {
    /// With the earlier secrets.
    pub cluster_secret: Redacted,
    /// The address of the cluster's first owner.
    pub founder: Option<String>,
}
