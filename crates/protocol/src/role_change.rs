//! Promoting and demoting a node through the gateway, which checks that the cluster can spare it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::roles::NodeRole;
use crate::statement::OwnerStatement;

/// `GET` returns a [`RoleList`]. `POST` takes a [`RoleChange`] and returns its delivery.
pub const ROLE_PATH: &str = "/v1/node/role";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RoleList {
    /// By node id.
    pub nodes: BTreeMap<String, RoleOfNode>,
    /// Why no role can be changed now.
    pub fixed: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RoleOfNode {
    pub role: NodeRole,
    /// The node's WireGuard key, which the statement names.
    pub wireguard: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RoleChange {
    pub node_id: String,
    /// Of the kind `roles`, with an entry for this node.
    pub statement: OwnerStatement,
    /// Demote it even if it is unreachable, or that is over the disruption budget.
    #[serde(default)]
    pub force: bool,
}
