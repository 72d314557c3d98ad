//! What only the previous release's programs ask for. It can go with the next release, and so can the
//! fields that only they read:
//!
//! * `has_checked_options` in the reply to a step of a `files` backup;
//! * `began_with_record` in a node's record of finalizing;
//! * `was_finalized` in the backup schedule, and the gateway's `registry/previous_release.rs`;
//! * a task's `Schedule::in_previous_release`, and the gateway's `skip_previous_times`;
//! * the empty table of declarations in the settings, and `reads_records` in a node's report of its statements.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Its guardians store a share under a scoped identity only with this header.
pub const FINALIZED_HEADER: &str = "X-Release-Finalized";
/// `GET` returns [`Signing`]. The manual shows this route, so it stays.
pub const SIGNING_PATH: &str = "/v1/cluster/signing";
/// `GET` returns [`crate::statement::NodeStatements`].
pub const AGENT_SIGNING_PATH: &str = "/v1/agent/signing";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Signing {
    /// Why a node might not verify a signature over a summary, now or after a rollback. Null if all do.
    pub obstacle: Option<String>,
}
