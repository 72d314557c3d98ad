//! A member of the mesh, as every layer sees it: an enrolled node or a host without an agent.

use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_protocol::Redacted;
use orama_protocol::mesh_control::MeshPeer;

/// Seconds between keepalives, so that a node behind NAT stays reachable.
pub(crate) const KEEPALIVE_SECONDS: u16 = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An enrolled OramaOS node: it has an agent and a token.
    Agent,
    /// A host that exists without enrollment.
    Peer,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub node_id: String,
    pub wg_ip: Ipv4Addr,
    pub public_key: String,
    pub public_ip: Ipv4Addr,
    pub wg_port: u16,
    pub agent_token: Option<Redacted>,
    pub confirmed_at: Option<i64>,
    pub guardian: bool,
    pub role: Role,
    /// `enrolling` until the volume is made, then `enrolled`; `peer` for a host without agent.
    pub phase: String,
    pub detail: String,
}

impl Node {
    /// Whether others' shares may be stored there. Nothing is stored with a node that may yet fail to enroll.
    pub fn keeps_shares(&self) -> bool {
        self.guardian && (self.role == Role::Peer || self.confirmed_at.is_some())
    }
}

/// The WireGuard peer of an enrolled node.
pub fn mesh_peer(node: &Node) -> MeshPeer {
    MeshPeer {
        public_key: node.public_key.clone(),
        endpoint: Some(format!("{}:{}", node.public_ip, node.wg_port)),
        allowed_ips: vec![format!("{}/32", node.wg_ip)],
        keepalive_seconds: KEEPALIVE_SECONDS,
    }
}

/// Base64 of 32 bytes that are not all zero, in its one canonical spelling.
pub fn well_formed_public_key(key: &str) -> bool {
    // Decoding is strict: padding is required and unused bits must be zero, so one key has one spelling.
    STANDARD.decode(key).is_ok_and(|bytes| bytes.len() == 32 && bytes.iter().any(|byte| *byte != 0))
}

#[cfg(test)]
impl Node {
    /// An enrolled node at 10.0.0.`last`.
    pub(crate) fn example(last: u8) -> Self {
        Self {
            node_id: format!("node-10.0.0.{last}"),
            wg_ip: Ipv4Addr::new(10, 0, 0, last),
            public_key: format!("key {last}"),
            public_ip: Ipv4Addr::new(192, 0, 2, last),
            wg_port: 51820,
            agent_token: None,
            confirmed_at: Some(1),
            guardian: true,
            role: Role::Agent,
            phase: String::new(),
            detail: String::new(),
        }
    }
}
