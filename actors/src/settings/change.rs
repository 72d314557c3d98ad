//! What the settings and trials actors exchange, each through one `watch` channel: the changes that need a trial, and
//! the trials that have begun. A channel keeps its value when an actor panics, so no outcome is lost.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_config::network::UplinkConfig;
use orama_config::settings::credentials::Values;
use orama_config::settings::services::Service;
use orama_protocol::trials::Trial;
use serde::{Deserialize, Serialize};

use crate::facts::Active;

/// Written by the settings actor.
pub type Changes = BTreeMap<Trial, Change>;
/// Written by the trials actor. An entry stays until the settings actor has taken its outcome.
pub type Runs = BTreeMap<Trial, Run>;

#[derive(Clone)]
pub struct Change {
    /// Of the settings.
    pub(crate) sequence: u64,
    pub(crate) kind: Kind,
}

#[derive(Clone)]
pub(crate) enum Kind {
    /// `is_retry`: no peer answered at the last attempt.
    Network { old: UplinkConfig, new: UplinkConfig, is_retry: bool },
    /// `stored` is what the service's file holds once the trial has passed.
    Profile { old: Active, new: Active, stored: Stored },
}

/// `profile-NAME.json` in the agent's directory of the volume.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stored {
    /// The cluster id that the signatures name.
    pub(super) cluster: String,
    /// The settings of the last profile that passed its trial.
    pub(super) confirmed: Service,
    /// The revision of the settings whose trial failed, and why. Another revision tries again.
    pub(super) reverted: Option<(u64, String)>,
    /// The credentials in use. With them a worker starts the service while the control plane is down.
    #[serde(skip_serializing_if = "Values::is_empty")]
    pub(super) credentials: Values,
}

#[derive(Clone)]
pub struct Run {
    pub(crate) change: Change,
    /// `None` while the trial runs.
    pub(crate) outcome: Option<Outcome>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Confirmed,
    /// With the reason.
    Reverted(String),
    /// Not tried, because these settings failed on that node.
    Stopped(Ipv4Addr),
    /// No peer could have confirmed the network, so nothing was changed.
    Alone,
    /// Undone without a verdict, and to be repeated.
    Interrupted,
}

impl Change {
    pub(crate) fn trial(&self) -> Trial {
        match &self.kind {
            Kind::Network { .. } => Trial::Network,
            Kind::Profile { new, .. } => Trial::Profile(new.policy.name.clone()),
        }
    }
}
