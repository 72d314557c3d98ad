//! A node's role, and the owner's statement that changes it. A node begins with the role of its admission: a worker's
//! invite makes it a worker, and every other admission a control-plane node.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::statement::Body;

/// Secrets that control the cluster. A worker gets none of them.
pub const CONTROL_PLANE_SECRETS: [&str; 3] = [GATEWAY, "registry", OPERATOR];
/// The service whose TLS key and certificate the gateways have.
pub const GATEWAY: &str = "gateway";
/// The first API key is this name's secret, as in the gateway's profile.
pub const OPERATOR: &str = "operator";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    /// Holds the cluster secret, and runs the registry and a gateway.
    #[default]
    ControlPlane,
    /// Guards shares, and gets only the secrets of the services that are assigned to it.
    Worker,
}

impl NodeRole {
    pub fn worker_if(is_worker: bool) -> Self {
        if is_worker { Self::Worker } else { Self::ControlPlane }
    }

    pub fn is_worker(self) -> bool {
        self == Self::Worker
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::ControlPlane => "control-plane",
            Self::Worker => "worker",
        }
    }
}

/// Every promotion and demotion, by node id. Each statement repeats those of the nodes that are still members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roles {
    pub nodes: BTreeMap<String, Appointment>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appointment {
    pub role: NodeRole,
    /// The machine's WireGuard key, since another machine may get its node id.
    pub wireguard: String,
}

impl Body for Roles {
    const KIND: &'static str = "roles";
}

impl Roles {
    /// `None`: this machine has the role of its admission.
    pub fn of(&self, node_id: &str, public_key: &str) -> Option<NodeRole> {
        self.nodes.get(node_id).filter(|entry| entry.wireguard == public_key).map(|entry| entry.role)
    }

    pub fn set(&mut self, node_id: &str, public_key: &str, role: NodeRole) {
        self.nodes.insert(node_id.into(), Appointment { role, wireguard: public_key.into() });
    }
}
