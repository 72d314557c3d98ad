//! Decides which images this node needs and keeps. The control plane has every version in the settings, so that any of its
//! nodes can serve a new node or a rollback. A worker has only those of its own services.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orama_container::Hash;
use orama_protocol::agent::ServiceState;
use orama_protocol::roles::NodeRole;

use super::{Inputs, Key};
use crate::shared::facts::{Member, ServicePlacement, ServiceProfiles, ServiceStates};

/// An upload is kept this long after its last request, although the settings do not name it.
pub(super) const UPLOAD_KEPT: Duration = Duration::from_secs(3600);
/// The node asks its peers for the files of an upload for this long after its last request.
const UPLOAD_ACTIVE: Duration = Duration::from_secs(60);

/// In the order of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// The service runs it, or is to run it.
    Current,
    Uploaded,
    /// A rollback may return to it. It is verified only then.
    Spare,
}

pub(super) struct Plan {
    pub needed: Vec<(Key, Need)>,
    /// The images of each service that stay. It is `None` while the node cannot tell, and so deletes nothing.
    pub kept: Option<BTreeMap<String, BTreeSet<Hash>>>,
    /// Whether that is because a service is changing its version. Nothing announces the end of that.
    pub is_changing: bool,
}

/// Returns whether that node is entitled to the service's files.
pub(super) fn may_have(placement: &ServicePlacement, member: &Member, service: &str) -> bool {
    member.is_node
        && (!placement.is_worker(&member.node_id) || is_assigned(placement, &member.node_id, service))
}

/// The target of a move is assigned the service before it runs it.
fn is_assigned(placement: &ServicePlacement, node_id: &str, service: &str) -> bool {
    placement.assignment_of(service).named.contains(node_id)
}

/// Returns whether a process may still use a version that is no longer the service's, or a trial may return to one.
fn is_changing(profiles: &ServiceProfiles, states: &ServiceStates) -> bool {
    let services = states.services();
    profiles.listed().iter().filter(|it| it.active.root.is_deployed()).any(|listed| {
        let name = &listed.release.service;
        profiles.trials().iter().any(|trial| trial.service() == Some(name))
            || services.get(name).is_some_and(|status| status.state == ServiceState::Stopping)
            || states.predecessor(name).is_some()
            || listed.active.root.lacks_version() && !states.is_at_rest(name)
    })
}

impl Plan {
    /// `uploads` has the time since the last request for each, if they could be listed.
    pub fn of(inputs: &Inputs, uploads: Option<Vec<(Key, Duration)>>) -> Self {
        let deployed = inputs.images.deployed();
        let is_changing = is_changing(&inputs.profiles, &inputs.states);
        let is_sure =
            deployed.is_some() && uploads.is_some() && !is_changing && !inputs.images.awaits_record();
        let own_id = inputs.node.variables().map(|it| it.node_id).unwrap_or_default();
        let (mut needed, mut kept) = (Vec::new(), BTreeMap::<String, BTreeSet<Hash>>::new());
        let mut add = |key: Key, need: Option<Need>| {
            kept.entry(key.0.clone()).or_default().insert(key.1);
            needed.extend(need.map(|need| (key, need)));
        };
        for listed in inputs.profiles.listed() {
            if let Some(image) = listed.active.root.image() {
                add((listed.release.service.clone(), image), Some(Need::Current));
            }
        }
        for run in inputs.states.task_runs().borrow().running() {
            run.image.into_iter().for_each(|image| add((run.service.clone(), image), None));
        }
        let is_worker = inputs.placement.is_own_role(NodeRole::Worker);
        for (service, images) in deployed
            .into_iter()
            .flatten()
            .filter(|(it, _)| !is_worker || is_assigned(&inputs.placement, &own_id, it))
        {
            for (age, image) in images.into_iter().rev().enumerate() {
                add(
                    (service.clone(), image),
                    if age == 0 { Some(Need::Current) } else { (!is_worker).then_some(Need::Spare) },
                );
            }
        }
        for (key, idle) in uploads.into_iter().flatten() {
            add(key, (idle < UPLOAD_ACTIVE).then_some(Need::Uploaded));
        }
        needed.sort_by_key(|(_, need)| *need);
        let mut seen = BTreeSet::new();
        needed.retain(|(key, _)| seen.insert(key.clone()));
        Self { needed, kept: is_sure.then_some(kept), is_changing }
    }
}
