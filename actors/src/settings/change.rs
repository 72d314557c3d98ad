//! What the settings and trials actors exchange, through one `watch` channel in each direction: the changes
//! that need a trial, and the trials that have begun. A channel keeps its value when an actor panics, so no
//! outcome is lost.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_config::network::UplinkConfig;
use orama_config::settings::credentials::Values;
use orama_config::settings::services::Service;
use orama_protocol::trials::Trial;
use serde::{Deserialize, Serialize};

use crate::shared::facts::Active;

/// The changes that need a trial. The settings actor writes them.
pub type Changes = BTreeMap<Trial, Change>;
/// The trials that have begun. The trials actor writes them, and keeps each entry until the settings actor
/// has processed its outcome.
pub type Runs = BTreeMap<Trial, Run>;

#[derive(Clone)]
pub struct Change {
    /// The sequence number of the settings that ask for this change, plus that of the service's record.
    pub(crate) sequence: u64,
    pub(crate) kind: Kind,
    /// Whether it rolls a version back or withdraws one, which visitors must not be able to prevent.
    pub(crate) is_rollback: bool,
}

#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a node has one for each pending change")]
pub(crate) enum Kind {
    /// A new network. `is_retry` is set if it could not be tried last time, because no peer answered.
    Network { old: UplinkConfig, new: UplinkConfig, is_retry: bool },
    /// A new profile. `stored` is what to write to the service's file once the trial has passed.
    Profile { old: Active, new: Active, stored: Stored },
}

/// The content of `profile-NAME.json`, in the agent's directory on the volume.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stored {
    /// The cluster id that the revision's signatures cover.
    pub(super) cluster: String,
    /// The settings of the last profile that passed its trial.
    pub(super) confirmed: Service,
    /// The sequence number of the settings whose trial failed, and the reason. Newer settings are tried
    /// again, unless they have the same `attempt`.
    pub(super) reverted: Option<(u64, String)>,
    /// A hash of the version, profile and credentials that failed, if that trial was one of a new image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) attempt: Option<orama_release::Hash>,
    /// The credentials in use. They let a worker start the service while the control plane is down.
    #[serde(skip_serializing_if = "Values::is_empty")]
    pub(super) credentials: Values,
    /// The approval of the service's declaration, once its signatures have been verified. The service then outlasts an
    /// update to a release with other signers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) approval: Option<String>,
    /// The version of a deployed service that is in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) image: Option<orama_release::Hash>,
}

#[derive(Clone)]
pub struct Run {
    pub(crate) change: Change,
    /// The outcome, or `None` while the trial runs.
    pub(crate) outcome: Option<Outcome>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Confirmed,
    /// The trial failed for this reason, and the change was undone.
    Reverted(String),
    /// The change was not tried, because it failed on this other node.
    Stopped(Ipv4Addr),
    /// No peer answered before the switch, so none could have confirmed the new network. Nothing was changed.
    Alone,
    /// The trial was undone without a verdict, and will be repeated.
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
