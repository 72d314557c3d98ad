//! The state, the processes and the task runs of each service, and why one does not start. The service actors write
//! them, and a restarted one resumes from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use futures_util::future::LocalBoxFuture;
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::trials::PeerState;
use tokio::sync::watch;

use super::instances::{Instances, Predecessor};
use super::publisher::{self, Publisher};
use super::task_runs::Runs;
use super::{LocalCopies, LocalImages, LocalNode, NodeIntentions, ServicePlacement, ServiceProfiles};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::refusals::RefusalBook;
use crate::shared::run::Run;
use crate::shared::supervise::lock;

/// A function that stops all services. The string is the reason for the stop.
type StopAll = dyn Fn(ServiceStates, String) -> LocalBoxFuture<'static, ()> + Send + Sync;

/// A handle to what the services are doing.
#[derive(Clone)]
pub struct ServiceStates(Arc<Inner>);

struct Inner {
    node: LocalNode,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
    images: LocalImages,
    refusals: RefusalBook,
    services: Mutex<BTreeMap<String, ServiceStatus>>,
    /// The services whose profile was rejected, and which therefore have no actor.
    rejected: Mutex<BTreeMap<String, ServiceStatus>>,
    /// Why the readiness probe of a service fails, for those whose probe does.
    unready: Mutex<BTreeMap<String, String>>,
    voters: Mutex<BTreeMap<String, Vec<String>>>,
    runs: Mutex<BTreeMap<String, Run>>,
    predecessors: Mutex<BTreeMap<String, Predecessor>>,
    task_runs: watch::Sender<Runs>,
    /// The shutdown calls this if the services actor has panicked too often to be restarted.
    direct_stop: OnceLock<Box<StopAll>>,
}

impl ServiceStates {
    pub(super) fn new(
        node: &LocalNode,
        intentions: &NodeIntentions,
        profiles: &ServiceProfiles,
        placement: &ServicePlacement,
        copies: &LocalCopies,
        images: &LocalImages,
        refusals: &RefusalBook,
    ) -> Self {
        Self(Arc::new(Inner {
            node: node.clone(),
            intentions: intentions.clone(),
            profiles: profiles.clone(),
            placement: placement.clone(),
            copies: copies.clone(),
            images: images.clone(),
            refusals: refusals.clone(),
            services: Mutex::default(),
            rejected: Mutex::default(),
            unready: Mutex::default(),
            voters: Mutex::default(),
            runs: Mutex::default(),
            predecessors: Mutex::default(),
            task_runs: watch::Sender::default(),
            direct_stop: OnceLock::default(),
        }))
    }

    /// Returns every service with its state, including those whose profile was rejected. A service that the
    /// settings turned off is left out once its process has exited.
    pub fn services(&self) -> BTreeMap<String, ServiceStatus> {
        let mut services = lock(&self.0.rejected).clone();
        services.extend(lock(&self.0.services).clone());
        services.retain(|name, status| status.pid.is_some() || self.0.placement.runs_here(name));
        let runs = lock(&self.0.runs);
        for (name, status) in &mut services {
            let run = runs.get(name).filter(|run| run.step.is_none());
            status.uptime_seconds = run.map(|run| orama_runtime::elapsed(run.since).as_secs());
            status.voters = lock(&self.0.voters).get(name).cloned().unwrap_or_default();
            if let Some(why) = self.why_waiting(name).filter(|_| run.is_none()) {
                status.reason = why;
            }
            status.refusals = self.0.refusals.total(name);
            status.revision = self.0.profiles.active(name).and_then(|active| active.revision);
        }
        services
    }

    /// Returns why a service that is placed on this node does not start.
    pub(crate) fn why_waiting(&self, service: &str) -> Option<String> {
        self.0.copies.hold(service).or_else(|| self.0.images.image_of(service).err())
    }

    /// Like [`LocalCopies::may_run`], and the service has its program.
    pub(crate) fn may_start(&self, service: &str) -> bool {
        self.0.copies.may_run(service) && self.0.images.image_of(service).is_ok()
    }

    /// Returns whether the service has no process, and its actor is neither starting nor stopping one.
    pub(crate) fn is_at_rest(&self, service: &str) -> bool {
        let state = lock(&self.0.services).get(service).map(|status| status.state);
        matches!(state, None | Some(ServiceState::Waiting | ServiceState::Stopped))
            && self.run(service).is_none()
            && self.predecessor(service).is_none()
    }

    /// Returns whether the service is no longer placed here, but still finishes its requests or its tasks.
    pub fn is_lingering(&self, service: &str) -> bool {
        !self.0.placement.runs_here(service) && (!self.is_at_rest(service) || self.has_running_task(service))
    }

    /// Returns the state of a service as peers see it. A network trial shows as a trial of every service, so
    /// that peers wait for it.
    pub(crate) fn profile_for_peers(&self, service: &str) -> Option<PeerState> {
        // Omit the detail: any peer in the mesh may ask, and the detail can quote the service's log.
        let mut profile = ProfileInUse { detail: None, ..self.0.profiles.in_use().remove(service)? };
        if self.0.profiles.trials().iter().any(|trial| trial.disrupts(service)) {
            profile.change = ProfileChange::Trying;
        }
        let is_healthy = self.services().get(service).is_some_and(|status| status.healthy);
        let stays_up = self.0.node.get().phase == Phase::Running && !self.0.intentions.is_going_down();
        Some(PeerState { profile, healthy: is_healthy && stays_up })
    }

    pub(crate) fn publish_service(
        &self,
        _: Publisher<publisher::Service>,
        name: &str,
        status: ServiceStatus,
    ) {
        self.0.node.timeline().note_service(name, &status);
        lock(&self.0.services).insert(name.to_owned(), status);
    }

    pub(crate) fn publish_unready(&self, _: Publisher<publisher::Service>, name: &str, why: Option<String>) {
        let mut unready = lock(&self.0.unready);
        match why {
            Some(why) => unready.insert(name.to_owned(), why),
            None => unready.remove(name),
        };
    }

    /// Returns why the service's readiness probe fails, if it does.
    pub(crate) fn unready(&self, name: &str) -> Option<String> {
        lock(&self.0.unready).get(name).cloned()
    }

    pub(crate) fn publish_rejected(
        &self,
        _: Publisher<publisher::Services>,
        name: &str,
        status: ServiceStatus,
    ) {
        lock(&self.0.rejected).insert(name.to_owned(), status);
    }

    /// Publishes the voters of a service's Raft group, unless the service has no status yet.
    pub(crate) fn publish_voters(
        &self,
        _: Publisher<publisher::Membership>,
        name: &str,
        voters: Vec<String>,
    ) {
        let has_status = lock(&self.0.services).contains_key(name);
        if has_status {
            lock(&self.0.voters).insert(name.to_owned(), voters);
        }
    }

    /// Forgets the status and the refused calls of a service whose actor has ended.
    pub(crate) fn forget_service(&self, _: Publisher<publisher::Services>, name: &str) {
        lock(&self.0.services).remove(name);
        lock(&self.0.unready).remove(name);
        self.0.refusals.forget(name);
    }

    /// Returns a service's running child. It is kept here so that a restarted service actor can adopt it.
    pub fn run(&self, service: &str) -> Option<Run> {
        lock(&self.0.runs).get(service).cloned()
    }

    /// Called when the child has been spawned or reaped.
    pub(crate) fn publish_run(&self, _: Publisher<publisher::Service>, service: &str, run: Option<Run>) {
        let mut runs = lock(&self.0.runs);
        match run {
            Some(run) => runs.insert(service.to_owned(), run),
            None => runs.remove(service),
        };
    }

    pub fn instances(&self, service: &str) -> Instances {
        self.0.profiles.channel().borrow().instances.get(service).copied().unwrap_or_default()
    }

    pub(crate) fn publish_instances(&self, _: Publisher<publisher::Service>, service: &str, new: Instances) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let old = match new == Instances::default() {
                true => profiles.instances.remove(service),
                false => profiles.instances.insert(service.into(), new),
            };
            old.unwrap_or_default() != new
        });
    }

    pub(crate) fn predecessor(&self, service: &str) -> Option<Predecessor> {
        lock(&self.0.predecessors).get(service).cloned()
    }

    pub(crate) fn publish_predecessor(
        &self,
        _: Publisher<publisher::Service>,
        service: &str,
        it: Option<Predecessor>,
    ) {
        let mut all = lock(&self.0.predecessors);
        match it {
            Some(predecessor) => all.insert(service.into(), predecessor),
            None => all.remove(service),
        };
    }

    pub(crate) fn task_runs(&self) -> watch::Receiver<Runs> {
        self.0.task_runs.subscribe()
    }

    pub(crate) fn edit_task_runs<T: Default>(
        &self,
        _: Publisher<publisher::Service>,
        edit: impl FnOnce(&mut Runs) -> T,
    ) -> T {
        let mut result = T::default();
        self.0.task_runs.send_modify(|runs| result = edit(runs));
        result
    }

    pub fn has_running_task(&self, service: &str) -> bool {
        self.0.task_runs.borrow().running().any(|entry| entry.service == service)
    }

    /// Called once, when the actors of the individual services are started.
    pub(crate) fn publish_direct_stop(&self, _: Publisher<publisher::Services>, stop: Box<StopAll>) {
        self.0.direct_stop.get_or_init(|| stop);
    }

    pub(crate) async fn stop_services_directly(&self, why: &str) {
        if let Some(stop) = self.0.direct_stop.get() {
            stop(self.clone(), why.to_owned()).await;
        }
    }
}
