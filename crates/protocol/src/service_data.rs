//! The owner's statement about the data of one service on one node.

use serde::{Deserialize, Serialize};

use crate::statement::Body;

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
