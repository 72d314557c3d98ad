//! Which nodes have the instances of a service whose profile gives their number. The scheduler writes this.
//! The nodes on which the settings place such a service, and which have no instance of it, are its standbys.

use std::collections::BTreeMap;

use orama_release::Hash;
use serde::{Deserialize, Serialize};

/// By the name of the service.
pub(crate) type Allocations = BTreeMap<String, Allocation>;
/// The reply to `GET /instances`, by the name of the service.
pub(crate) type InstanceReports = BTreeMap<String, InstanceReport>;

/// One node's part in running one service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum InstanceState {
    /// It could start an instance once it has verified its image, which it does after each boot.
    Verifying,
    /// It could start an instance.
    Standby,
    /// It starts one, unless its next poll shows that another node is about to.
    Claiming,
    /// It has an instance, which is not known to be healthy.
    Running,
    Ready,
    /// It has an instance, and stops it once enough others are ready.
    Leaving,
    /// It has no instance and cannot start one, for example because it lacks the image or shuts down.
    #[default]
    #[serde(other)]
    Unavailable,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InstanceReport {
    pub state: InstanceState,
    /// The image that the node runs or would start. It is never one that is on trial.
    pub image: Option<Hash>,
    /// The sum of the revisions of the settings and of the service's record that the node has.
    #[serde(default)]
    pub revision: u64,
    /// Whether the settings give the node a profile or credentials that have failed their trial, or have yet to pass it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_profile_behind: bool,
}

/// Which version of a service the other nodes use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum VersionElsewhere {
    /// Not all of them have answered yet.
    #[default]
    Unknown,
    None,
    /// The oldest image of their instances, or of all of them if none has one. It is a version in the settings.
    Image(Hash),
    /// The same, while the latest profile or credentials have not passed on one of those nodes.
    ProfileBehind(Hash),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Allocation {
    pub own: InstanceReport,
    /// The ids of the nodes whose instances should get new connections. It is empty if no instance is known.
    pub destinations: Vec<String>,
    /// Whether as many nodes have an instance as can be expected.
    pub is_complete: bool,
    /// Whether this node has a healthy instance that another node could take over.
    pub can_hand_over: bool,
    pub elsewhere: VersionElsewhere,
}

impl InstanceState {
    pub fn has_instance(self) -> bool {
        matches!(self, Self::Running | Self::Ready | Self::Leaving)
    }

    /// Returns whether the node has an instance that counts towards the profile's number.
    pub fn keeps_instance(self) -> bool {
        matches!(self, Self::Running | Self::Ready)
    }
}
