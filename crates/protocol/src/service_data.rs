//! What a node reports of a service's own data, and the owner's statement about that data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::statement::Body;

/// What one node knows of a service that does not replicate its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct OwnData {
    /// The service is placed on this node, or has left files in its data folder.
    pub has_copy: bool,
    /// The id of the node that takes the service's connections; null if they are closed.
    pub served_by: Option<String>,
}

impl OwnData {
    pub fn new(has_copy: bool, served_by: Option<String>) -> Self {
        Self { has_copy, served_by }
    }
}

/// A node whose failure closes the connections to a service, since no other has its data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DataNode {
    pub service: String,
    pub node_id: String,
}

impl DataNode {
    pub fn new(service: String, node_id: String) -> Self {
        Self { service, node_id }
    }

    /// Contains text from a node, which the caller must escape.
    pub fn line(&self) -> String {
        format!("{} is down whenever {} is: its data is not replicated", self.service, self.node_id)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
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
#[non_exhaustive]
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
        format!("set-aside-{sequence}")
    }
}

impl Body for DataCommand {
    const KIND: &'static str = "service-data";
}
