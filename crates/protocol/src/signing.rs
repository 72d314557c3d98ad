//! Whether a wallet may sign the summary of a long text. Releases that cannot verify such a signature lack both routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns [`Signing`].
pub const SIGNING_PATH: &str = "/v1/cluster/signing";
/// `GET` returns [`crate::statement::NodeStatements`].
pub const AGENT_SIGNING_PATH: &str = "/v1/agent/signing";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Signing {
    /// Why a node might not verify a signature over a summary, now or after a rollback. Null if all do.
    pub obstacle: Option<String>,
}
