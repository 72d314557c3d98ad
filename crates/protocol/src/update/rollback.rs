//! A rollback on the wire. The owner's statement only authorizes it, since statements spread to every node at once. Each
//! node acts when it gets the command, which the gateway sends under the disruption budget.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::statement::Body;

/// `POST` at the gateway, with `?node_id=…`.
pub const ROLLBACK_PATH: &str = "/v1/node/rollback";
/// `POST` at the agent.
pub const AGENT_ROLLBACK_PATH: &str = "/v1/agent/rollback";

/// The body of the owner's statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The version that the nodes leave.
    pub from_release: String,
    /// The current boot id of each node, so that the statement cannot be used again.
    pub nodes: BTreeMap<String, String>,
}

impl Body for Rollback {
    const KIND: &'static str = "rollback";
}

/// `POST /v1/node/rollback`. Needs a `rollback` statement that names the node and its boot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// Reboot even if that exceeds the disruption budget.
    #[serde(default)]
    pub force: bool,
}
