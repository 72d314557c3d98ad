//! What a node reports of a service's own data, and the owner's statement about that data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::fleet::span;
use crate::statement::Body;

/// `POST` takes a [`MoveRequest`], and answers with frames.
pub const MOVE_PATH: &str = "/v1/service/move";
pub const AGENT_MOVE_PATH: &str = "/v1/agent/move";
/// With this in the query of a `leave` command, an agent that has unshared data refuses with `last_copy`.
pub const KEEP_DATA: &str = "keep_data=true";

/// One pass of copying a service's data to another node. It changes no data that a service uses.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    pub service: String,
    /// The id of the node that has the data.
    pub from: String,
    pub to: String,
    /// For the last pass: the sequence number of the settings that stop the service. The next ones name the new home.
    #[serde(default)]
    pub frozen_by: Option<u64>,
    /// Only delete what earlier passes have left on both nodes.
    #[serde(default)]
    pub discard: bool,
}

impl MoveRequest {
    pub fn new(service: String, from: String, to: String) -> Self {
        Self { service, from, to, frozen_by: None, discard: false }
    }
}

/// What one node knows of a service that does not replicate its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OwnData {
    /// The service is placed on this node, or has left files in its data folder.
    pub has_copy: bool,
    /// The id of the node that takes the service's connections; null if they are closed.
    pub served_by: Option<String>,
    /// The id of the node with the copy that counts, even if that node is down or gone. Null if this node does not know
    /// it yet, or if each node has data of its own.
    pub home: Option<String>,
    /// The machine with that copy has left the cluster. A later one may have the same id.
    pub is_home_gone: bool,
    /// No other node runs the service, whatever the settings place there.
    pub runs_only_at_home: bool,
    /// The generation of the owner's record of the home, or 0 without one.
    pub generation: u64,
    /// Why this node does not start the service although it is placed here, and what to do.
    pub held: Option<String>,
    /// The owner's record names this node, and the data has not arrived yet.
    pub awaits_data: bool,
    /// The space that this node's copy took when it was last measured.
    pub bytes: Option<u64>,
}

impl OwnData {
    pub fn new(has_copy: bool, served_by: Option<String>) -> Self {
        Self { has_copy, served_by, ..Self::default() }
    }
}

/// A node whose failure closes the connections to a service, since no other has its data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct DataNode {
    pub service: String,
    pub node_id: String,
    /// Null if the node does not answer.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// When the last backup of this copy began, in Unix seconds. Null if the gateway knows of none.
    #[serde(default)]
    pub backed_up_at: Option<i64>,
    /// The same as an age, by the gateway's clock.
    #[serde(default)]
    pub backup_age_seconds: Option<u64>,
}

impl DataNode {
    pub fn new(service: String, node_id: String) -> Self {
        Self { service, node_id, bytes: None, backed_up_at: None, backup_age_seconds: None }
    }

    /// Contains text from a node, which the caller must escape.
    pub fn line(&self) -> String {
        let size =
            self.bytes.map_or("data".into(), |bytes| format!("{} MiB of data", bytes.div_ceil(1 << 20)));
        let backup = self
            .backup_age_seconds
            .map_or("has no backup".into(), |age| format!("was backed up {} ago", span(age)));
        format!(
            "{} is down whenever {} is: its {size} is not replicated, and {backup}",
            self.service, self.node_id
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataCommand {
    pub node: String,
    pub service: String,
    pub action: DataAction,
    /// By the node's clock, in Unix seconds. A statement can reach a node long after it was signed.
    pub begin_before: u64,
}

/// A copy is named by the extension of its folders, such as `aside-3`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataAction {
    SetAside,
    /// Sets the current data aside, and puts this copy in its place.
    Restore(String),
    Delete(String),
}

impl DataCommand {
    pub fn new(node: String, service: String, action: DataAction, begin_before: u64) -> Self {
        Self { node, service, action, begin_before }
    }

    /// The name of the copy that the statement with this sequence number makes.
    pub fn copy(sequence: u64) -> String {
        format!("aside-{sequence}")
    }

    /// The name of the alarm by which a node says that the statement with this sequence number has failed.
    pub fn failure_alarm(sequence: u64) -> String {
        crate::alarms::AlarmPrefix::SET_ASIDE.of(sequence).as_str().to_owned()
    }
}

impl Body for DataCommand {
    const KIND: &'static str = "service-data";
}
