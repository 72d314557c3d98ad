//! API keys that are limited to some nodes, for the operators who run them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::gateway::OperatorRole;

/// `POST` takes a [`NodeKeyRequest`], and answers as for any key.
pub const NODE_KEY_PATH: &str = "/v1/operator/key/nodes";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeKeyRequest {
    /// 1 to 32 characters of `A-Z a-z 0-9 . - _ @`.
    pub name: String,
    /// `read` or `operate`.
    pub role: OperatorRole,
    /// Ids, names or mesh addresses. The key does not pass to a later node with the same id.
    #[schemars(length(min = 1, max = 250))]
    pub nodes: Vec<String>,
}
