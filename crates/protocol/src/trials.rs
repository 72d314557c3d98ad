//! Network and profile trials, as a node shows them to its gateway and to other nodes.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::profiles::ProfileInUse;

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

/// One service on another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerState {
    pub profile: ProfileInUse,
    pub healthy: bool,
}
