//! Network and profile trials, as a node shows them to its gateway and to other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::agent::Status;
use crate::profiles::ProfileInUse;
use crate::service_data::OwnData;

/// How long a voter announces a trial before it begins. A gateway that has seen no trial sends its disruptive command
/// within this time or not at all, so the two never overlap.
pub const TRIAL_NOTICE: Duration = Duration::from_secs(20);

/// What a node tries, and may have to revert.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Trial {
    Network,
    /// Of the service with this name.
    Profile(String),
}

impl Trial {
    /// `None` for the network, on which all services depend.
    pub fn service(&self) -> Option<&str> {
        match self {
            Self::Network => None,
            Self::Profile(service) => Some(service),
        }
    }

    pub fn disrupts(&self, service: &str) -> bool {
        self.service().is_none_or(|own| own == service)
    }

    /// Completes "the node is ...".
    pub const fn doing(&self) -> &'static str {
        match self {
            Self::Network => "trying a new network",
            Self::Profile(_) => "trying a new profile",
        }
    }
}

/// Where a node is with a trial that it has yet to finish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// With the reason.
    Waiting(String),
    /// The trial runs, or is announced.
    Trying,
}

/// The reply to `GET /v1/agent/status`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Status")]
pub struct StatusWithTrials {
    #[serde(flatten)]
    pub status: Status,
    /// Those that run or are about to. Older agents report none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trials: Vec<Trial>,
    /// Unix seconds: the date of the sources that the image was built from. Older agents report none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_date: Option<u64>,
    /// The node's `[update] minimum_age_hours`, while the newest release is younger than that. Older agents
    /// report none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minimum_age_hours: Option<u16>,
    /// The services that do not replicate their data, by name. Older agents and locked nodes omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_data: Option<BTreeMap<String, OwnData>>,
    /// Its services that have a replica of their data here. Older agents report none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<String>,
    /// Its added, deployed and public services that other nodes can serve instead, each with the ids of those nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sites: BTreeMap<String, Vec<String>>,
}

impl StatusWithTrials {
    pub fn new(status: Status, trials: Vec<Trial>) -> Self {
        Self {
            status,
            trials,
            source_date: None,
            minimum_age_hours: None,
            own_data: None,
            replicas: Vec::new(),
            sites: BTreeMap::new(),
        }
    }
}

/// One service on another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerState {
    pub profile: ProfileInUse,
    pub healthy: bool,
}
