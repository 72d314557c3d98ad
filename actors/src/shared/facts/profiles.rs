//! The value of the channel that wakes the watchers of the services. It holds the list with its profiles, and the parts of
//! the placement, copies, images and instances that those watchers follow. Each subject writes its own fields.
//! Two facts are [`Layered`]: a trial overrides a service's profile, and a new list of peers overrides the
//! workers, each until the settings actor publishes that fact again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use orama_config::settings::credentials::Values;
use orama_config::settings::services::mode_name;
use orama_policy::{Policy, State};
use orama_protocol::profiles::{ProfileInUse, ReleaseProfile};
use orama_protocol::tasks::Verdict;
use orama_protocol::trials::{Trial, Turn};

use super::allocations::Allocations;
use super::copies::Copies;
use super::images::Images;
use super::instances::Instances;
use super::layered::Layered;
use super::origin::{Origin, Root};
use super::placement::{Placement, ServingNodes};

#[derive(Default)]
pub struct Profiles {
    pub(super) services: BTreeMap<String, Entry>,
    /// The names in `services`, in the order of the list.
    pub(super) order: Vec<String>,
    pub(super) placement: Placement,
    /// It is `None` if nothing looks after the copies, and then no service is held.
    pub(super) copies: Option<Copies>,
    pub(super) images: Images,
    pub(super) instances: BTreeMap<String, Instances>,
    pub(super) allocations: Allocations,
    /// Whether the scheduler has been started, and has yet to publish its first allocations.
    pub(super) awaits_scheduler: bool,
    pub(super) awaited: BTreeMap<String, Awaited>,
    pub(super) verdicts: Verdicts,
    /// The sources of `placement.workers`.
    pub(super) workers: Layered<BTreeSet<String>>,
    pub(super) turns: BTreeMap<Trial, Turn>,
    /// The services whose current profile is the new one of a trial that has no outcome yet, each with what
    /// gateways have reported since.
    pub(super) on_trial: BTreeMap<String, Failing>,
    /// For each service whose instances are not interchangeable: the node that takes its connections, if any.
    pub(super) serving: BTreeMap<String, Option<String>>,
    /// The services that `serving` has decided about. A declared one that uses unshared data is closed until then.
    pub(super) considered: BTreeSet<String>,
    /// It is `None` until it has been read from the volume.
    pub(super) serving_record: Option<ServingNodes>,
    /// The number of leave commands that keep services with unshared data off this node.
    pub(super) closed_by: usize,
}

pub(super) struct Entry {
    pub release: Arc<ReleaseProfile>,
    pub active: Layered<Active>,
    pub origin: Origin,
    /// The progress of a profile change. `ServiceProfiles::in_use` adds the fields that `active` and the placement
    /// decide.
    pub progress: ProfileInUse,
    /// Whether the settings have a profile or credentials for it that have not passed their trial here.
    pub is_profile_behind: bool,
}

/// One service of the node's list.
pub(crate) struct Listed {
    pub release: Arc<ReleaseProfile>,
    pub active: Active,
    pub origin: Origin,
}

impl Entry {
    pub fn new(Listed { release, active, origin }: Listed) -> Self {
        let progress = ProfileInUse { base: release.sha256(), ..ProfileInUse::default() };
        Self { release, active: Layered::new(active), origin, progress, is_profile_behind: false }
    }
}

/// The kinds of request that a service has begun to fail.
#[derive(Clone, Default)]
pub(crate) struct Failing {
    /// When the latest began.
    pub latest: Option<Instant>,
    /// When the latest one that lasts began, and its description.
    pub lasting: Option<(Instant, String)>,
}

pub(crate) type Verdicts = BTreeMap<String, Verdict>;

/// A version that waits for its task.
#[derive(Clone)]
pub(crate) struct Awaited {
    pub active: Active,
    pub sequence: u64,
}

/// The profile with which a service starts.
#[derive(Clone)]
pub(crate) struct Active {
    pub policy: Arc<Policy>,
    /// The owner's revision of the profile, or `None` for the profile as the release ships it.
    pub revision: Option<String>,
    pub credentials: Values,
    pub root: Root,
}

impl Active {
    /// Returns the profile as its release or declaration has it, without credentials or a version.
    pub fn unrevised(policy: Arc<Policy>) -> Self {
        Self { root: Root::of(&policy), policy, revision: None, credentials: Values::default() }
    }

    pub fn mode(&self) -> &'static str {
        mode_name(self.policy.seccomp.mode)
    }

    pub fn is(&self, other: &Self) -> bool {
        self.root == other.root && self.has_profile_of(other)
    }

    /// Returns whether a process that was started with `other` needs neither a restart nor a trial.
    pub fn differs_only_in_instances(&self, other: &Self) -> bool {
        self.root == other.root
            && self.credentials == other.credentials
            && self.policy.differs_only_in_instances(&other.policy)
    }

    pub fn has_profile_of(&self, other: &Self) -> bool {
        self.revision == other.revision
            && self.mode() == other.mode()
            && self.credentials == other.credentials
    }
}

impl Profiles {
    /// Returns whether only the service's home runs it, whatever the settings place on other nodes.
    pub(super) fn runs_only_at_home(&self, service: &str) -> bool {
        let policy = self.services.get(service).map(|entry| &entry.active.get().policy);
        let has_record = self.placement.homes.contains_key(service);
        policy.is_some_and(|it| it.state() == State::OneCopy && (has_record || it.declared_state().is_some()))
            && self.placement.control_plane.contains_key(service)
    }

    fn home_id(&self, service: &str) -> Option<&String> {
        let first = || Some(&self.serving_record.as_ref()?.services.get(service)?.node_id);
        self.placement.homes.get(service).map(|home| &home.node).or_else(first)
    }

    /// Returns whether the service runs only at its home, and this node does not know which node that is.
    pub(super) fn lacks_home(&self, service: &str) -> bool {
        self.runs_only_at_home(service) && self.home_id(service).is_none()
    }

    pub(super) fn is_away(&self, node_id: &str, service: &str) -> bool {
        self.runs_only_at_home(service) && self.home_id(service).is_some_and(|home| home != node_id)
    }

    pub(super) fn runs_on(&self, node_id: &str, service: &str) -> bool {
        self.services.get(service).is_none_or(|entry| entry.origin.may_run())
            && !self.is_away(node_id, service)
            && self.placement.runs_on(node_id, service)
    }

    /// `own_id` is `None` until the node is enrolled.
    pub(super) fn runs_here(&self, own_id: Option<&str>, service: &str) -> bool {
        let is_closed = self.closed_by > 0 && self.has_unshared_data(service);
        let is_placed = own_id.is_none_or(|own_id| self.runs_on(own_id, service));
        self.placement.retiring.contains(service) || is_placed && !is_closed && !self.lacks_instance(service)
    }

    pub(super) fn instance_count(&self, service: &str) -> Option<u8> {
        self.services.get(service)?.active.get().policy.instance_count()
    }

    /// Returns whether the scheduler keeps the service from running here. Without a number of instances it does so only
    /// after a boot, until it knows that this node has not missed a version.
    pub(super) fn lacks_instance(&self, service: &str) -> bool {
        let Some(Active { policy, root, .. }) = self.services.get(service).map(|entry| entry.active.get())
        else {
            return false;
        };
        match self.allocations.get(service) {
            Some(allocation) => !allocation.own.state.has_instance(),
            None if policy.instance_count().is_some() => true,
            None => self.awaits_scheduler && root.is_deployed() && policy.state() == State::Stateless,
        }
    }

    pub(super) fn has_unshared_data(&self, service: &str) -> bool {
        self.services.get(service).is_some_and(|entry| entry.active.get().policy.has_unshared_data())
    }

    /// Returns the services with unshared data among `service` and all that it comes after, directly or not. A
    /// service that replicates itself gives the same answers on every node, whatever it comes after.
    pub(super) fn data_of(&self, service: &str) -> Vec<String> {
        let (mut waiting, mut seen, mut data) = (vec![service.to_owned()], BTreeSet::new(), Vec::new());
        while let Some(name) = waiting.pop() {
            let Some(entry) = self.services.get(&name).filter(|_| seen.insert(name.clone())) else {
                continue;
            };
            let policy = &entry.active.get().policy;
            waiting.extend(policy.after.iter().filter(|_| !policy.is_replicated()).cloned());
            let counts = policy.state() == State::OneCopy || (name == service && policy.has_unshared_data());
            data.extend(counts.then_some(name));
        }
        data
    }

    pub(super) fn awaits_serving(&self, service: &str) -> bool {
        self.services.get(service).is_some_and(|entry| entry.origin.is_declared())
            && !self.considered.contains(service)
            && !self.data_of(service).is_empty()
    }
}
