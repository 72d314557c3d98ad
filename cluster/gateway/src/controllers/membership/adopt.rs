//! Adopts a node that no gateway enrolled: the first one, which the owner's wallet enrolled.
//! That wallet then protects the keys of nodes that join before there are enough guardians.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use orama_protocol::Redacted;
use orama_protocol::gateway::AdoptRequest;
use orama_protocol::peers::PeerList;

use super::room::{NoRoom, Room};
use super::{ListError, Membership};
use crate::clients::mesh::MeshError;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::node::{Node, Role, mesh_peer, well_formed_public_key};
use crate::overlay::Network;
use crate::registry::Blocking as _;
use crate::token::is_hex;

/// The node's own, and those of hosts that belong to the gateway.
const ADMISSIONS_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    #[error("this gateway has no mesh control socket: adopt through one that owns a WireGuard interface")]
    NoMesh,
    #[error("{field} {text:?} is not {expected}")]
    Field { field: &'static str, text: String, expected: &'static str },
    #[error("the node is in the mesh network {theirs}, this gateway's is {own}")]
    OtherNetwork { theirs: String, own: String },
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error("cannot adopt the node: it belongs to another wallet than this cluster")]
    OtherOwner,
    #[error(
        "cannot adopt the node: the cluster's replicated state began with {0}, and this node has its own; \
         reflash it and enroll it with an invite"
    )]
    OwnData(String),
    #[error("{0} is leaving the cluster")]
    Leaves(String),
    #[error("another change conflicted with this one; try again")]
    Conflict,
    #[error(transparent)]
    Mesh(#[from] MeshError),
    #[error(transparent)]
    List(#[from] ListError),
    #[error(transparent)]
    Store(SqlError),
}

impl From<SqlError> for AdoptError {
    fn from(error: SqlError) -> Self {
        match error {
            SqlError::Constraint(_) => Self::Conflict,
            SqlError::Failed(_) | SqlError::Unavailable { .. } => Self::Store(error),
        }
    }
}

/// A request in which every field is what it should be.
#[derive(Clone, Debug)]
struct Candidate {
    node: Node,
    owner_public_key: String,
    operator: Ipv4Addr,
    cluster_secret: Option<Redacted>,
    cluster: Option<String>,
    admissions: BTreeMap<String, String>,
    force: bool,
}

impl Membership {
    /// Asked again for the same node it changes endpoint and token, and answers the list anew.
    pub async fn adopt(self: &Arc<Self>, request: AdoptRequest) -> Result<PeerList, AdoptError> {
        let candidate = parse(request, self.overlay.network)?;
        let list = self.blocking(move |this| this.take_over(&candidate)).await?;
        self.changed.notify_one();
        Ok(list)
    }

    fn take_over(&self, candidate: &Candidate) -> Result<PeerList, AdoptError> {
        let mesh = self.mesh.as_ref().ok_or(AdoptError::NoMesh)?;
        let node = &candidate.node;
        let interface = mesh.show()?;
        let is_own = interface.public_key == node.public_key;
        let room = Room::of(&self.registry, self.overlay, Some(interface))?;
        match room.has_room_for(node, "the node's address") {
            Err(NoRoom::Guardian { .. }) if candidate.force => {}
            other => other?,
        }
        // On the node itself the operator's machine is a peer already.
        if !is_own {
            room.has_room_for_operator(candidate.operator)?;
        }
        if self.registry.leaving()?.contains_key(&node.node_id) {
            return Err(AdoptError::Leaves(node.node_id.clone()));
        }
        if self.registry.owner_public_key()?.is_some_and(|owner| owner != candidate.owner_public_key) {
            return Err(AdoptError::OtherOwner);
        }
        let known = room.nodes.iter().any(|other| other.node_id == node.node_id);
        if let Some(begins) = self.registry.begins()?.filter(|_| !known && !candidate.force)
            && room.nodes.iter().any(|other| other.node_id == begins)
        {
            return Err(AdoptError::OwnData(begins));
        }
        // The row first: without its peer it gets it at the next start, but a peer without a row would be in everybody's way.
        let (secret, cluster) = (candidate.cluster_secret.as_ref(), candidate.cluster.as_deref());
        self.registry.take_admissions(&node.node_id, cluster, &candidate.admissions)?;
        // After a rotation the node takes its file's token only from the operator's machine.
        let mut node = node.clone();
        if let Some(stored) = room.nodes.iter().find(|other| other.public_key == node.public_key)
            && self.registry.rotated()?.epoch > 0
        {
            node.agent_token.clone_from(&stored.agent_token);
        }
        let node = &node;
        self.registry.adopt(node, &candidate.owner_public_key, candidate.operator, secret, now())?;
        let own_admission = candidate.admissions.get(&node.public_key).cloned();
        if !is_own && let Err(error) = mesh.set_peer(mesh_peer(node), own_admission) {
            if !known {
                self.registry.remove_agent(&node.node_id)?;
            }
            return Err(error.into());
        }
        tracing::info!(node_id = node.node_id, "adopted");
        Ok(self.list_for(&node.node_id)?)
    }
}

fn parse(request: AdoptRequest, network: Network) -> Result<Candidate, AdoptError> {
    let wrong = |field, text: &str, expected| {
        let text = text.chars().take(80).collect();
        AdoptError::Field { field, text, expected }
    };
    if request.network != network.to_string() {
        let (theirs, own) = (request.network.chars().take(80).collect(), network.to_string());
        return Err(AdoptError::OtherNetwork { theirs, own });
    }
    let host = |field, text: &str| {
        let address: Option<Ipv4Addr> = text.parse().ok();
        address
            .filter(|address| network.has_host(*address))
            .ok_or_else(|| wrong(field, text, "a host address of the mesh network"))
    };
    let wg_ip = host("wg_ip", &request.wg_ip)?;
    let operator = host("operator_address", &request.operator_address)?;
    if operator == wg_ip {
        return Err(wrong("operator_address", &request.operator_address, "another address than the node's"));
    }
    if request.node_id != orama_protocol::node_id(wg_ip) {
        return Err(wrong("node_id", &request.node_id, "node-<wg_ip>"));
    }
    if !well_formed_public_key(&request.public_key) {
        return Err(wrong("public_key", &request.public_key, "the base64 of 32 bytes"));
    }
    let endpoint: SocketAddrV4 = request
        .endpoint
        .parse()
        .map_err(|_| wrong("endpoint", &request.endpoint, "an IPv4 address and a port"))?;
    if !is_hex(request.agent_token.expose(), 64) {
        return Err(wrong("agent_token", "…", "64 lowercase hex digits"));
    }
    let owner = request.owner_public_key;
    if !(is_hex(&owner, 130) && owner.starts_with("04")) {
        return Err(wrong("owner_public_key", &owner, "an uncompressed secp256k1 key in lowercase hex"));
    }
    if request.cluster_secret.as_ref().is_some_and(|secret| !(1..=4096).contains(&secret.expose().len())) {
        return Err(wrong("cluster_secret", "…", "1 to 4096 bytes"));
    }
    let signed = request.admissions.iter().all(|(key, signature)| {
        well_formed_public_key(key)
            && signature.len() <= 200
            && signature.bytes().all(|b| b.is_ascii_hexdigit())
    });
    if !signed || request.admissions.len() > ADMISSIONS_MAX {
        return Err(wrong("admissions", "…", "a few signatures in hex by WireGuard key"));
    }
    if let Some(cluster) = request.cluster.as_ref().filter(|key| !well_formed_public_key(key)) {
        return Err(wrong("cluster", cluster, "the base64 of 32 bytes"));
    }
    let node = Node {
        node_id: request.node_id,
        wg_ip,
        public_key: request.public_key,
        public_ip: *endpoint.ip(),
        wg_port: endpoint.port(),
        agent_token: Some(request.agent_token),
        confirmed_at: None,
        guardian: false,
        role: Role::Agent,
        phase: "enrolled".into(),
        detail: String::new(),
    };
    let AdoptRequest { cluster_secret, cluster, admissions, force, .. } = request;
    Ok(Candidate { node, owner_public_key: owner, operator, cluster_secret, cluster, admissions, force })
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn request() -> AdoptRequest {
        AdoptRequest {
            node_id: "node-10.0.0.2".into(),
            wg_ip: "10.0.0.2".into(),
            network: "10.0.0.0/24".into(),
            public_key: STANDARD.encode([2; 32]),
            endpoint: "192.0.2.2:51820".into(),
            agent_token: Redacted::new("ab".repeat(32)),
            owner_public_key: format!("04{}", "7".repeat(128)),
            operator_address: "10.0.0.254".into(),
            cluster_secret: None,
            cluster: None,
            admissions: BTreeMap::new(),
            force: false,
        }
    }

    fn candidate(change: impl FnOnce(&mut AdoptRequest)) -> Result<Candidate, AdoptError> {
        let mut request = request();
        change(&mut request);
        parse(request, "10.0.0.0/24".parse().unwrap())
    }

    #[test]
    fn every_field_is_checked_and_named() {
        assert!(candidate(|_| {}).is_ok());
        let refused = |change: fn(&mut AdoptRequest), expect: &str| {
            let text = candidate(change).unwrap_err().to_string();
            assert!(text.contains(expect) && !text.contains("abab"), "`{text}` does not say `{expect}`");
        };
        refused(|request| request.network = "10.1.0.0/24".into(), "network 10.1.0.0/24, this gateway's");
        refused(|request| request.wg_ip = "10.0.0.0".into(), "wg_ip");
        refused(|request| request.wg_ip = "10.0.0.3".into(), "node_id");
        refused(|request| request.operator_address = "10.0.0.2".into(), "operator_address");
        refused(|request| request.operator_address = "10.0.1.2".into(), "operator_address");
        refused(|request| request.public_key = "x".into(), "public_key");
        refused(|request| request.endpoint = "node:51820".into(), "endpoint");
        refused(|request| request.agent_token = Redacted::new("abababab".into()), "agent_token");
        refused(|request| request.owner_public_key.truncate(66), "owner_public_key");
        refused(|request| request.cluster = Some("x".into()), "cluster");
        refused(|request| drop(request.admissions.insert("x".into(), "ab".into())), "admissions");
    }
}
