//! The cluster's name and id, and label changes that are safe when operators work concurrently.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns the [`ClusterInfo`]; `POST` takes a [`ClusterName`] and returns the new [`ClusterInfo`].
/// `/v1/cluster` itself is public and serves the signed certificate.
pub const CLUSTER_NAME_PATH: &str = "/v1/cluster/name";
/// `POST` takes a [`LabelChange`] and returns all of the node's labels.
pub const LABEL_CHANGE_PATH: &str = "/v1/node/label/change";

/// What [`is_cluster_name`] accepts, for error messages.
pub const CLUSTER_NAME_RULE: &str =
    "use 1 to 32 characters of A-Z a-z 0-9 . _ -, starting with a letter or digit";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterInfo {
    /// Chosen by the operator; defaults to `cluster-` and the first 8 digits of `id`.
    pub name: String,
    /// 16 hex digits that never change. A label for people, not a credential.
    pub id: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterName {
    #[schemars(pattern("^[A-Za-z0-9][A-Za-z0-9._-]{0,31}$"))]
    pub name: String,
}

pub fn is_cluster_name(name: &str) -> bool {
    name.len() <= 32
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
}

/// Adds and removes labels atomically. A label in both lists is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LabelChange {
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    pub node_id: String,
    #[serde(default)]
    #[schemars(length(max = 8), inner(pattern("^[A-Za-z0-9._@-]{1,32}$")))]
    pub add: Vec<String>,
    #[serde(default)]
    pub remove: Vec<String>,
}
