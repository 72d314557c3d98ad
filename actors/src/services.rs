//! The services actor manages all services together. It keeps one actor for each service on the node's list,
//! starts them in dependency order, stops them in reverse, forwards commands to them, and reports rejected
//! profiles. It spawns no process itself.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use actix::{
    Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture, fut,
};
use futures_util::stream::unfold;
use orama_config::settings::Document;
use orama_protocol::agent::{LOG_LINES_MAX, ServiceState, ServiceStatus};
use orama_protocol::statement::Body as _;

use crate::service::launch::LaunchThread;
use crate::service::tasks::{self, OrderTask};
use crate::service::{self, ServiceActor, ServiceChanged, ServicePlan};
use crate::shared::facts::copies::Hold;
use crate::shared::facts::placement::Placement;
use crate::shared::facts::{
    Active, Facts, GATEWAY, LocalCopies, LocalImages, LocalNode, NodeIntentions, REGISTRY, ServicePlacement,
    ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::lifecycle::BootEvent;
use crate::shared::lifecycle::machine::{Event, Phase};
use crate::shared::logs;
use crate::shared::ports::Console;
use crate::shared::supervise::{Link, Outlet, RestartBook};
use orama_runtime::GaveUp;

mod aside;
pub(crate) mod order;
mod stop;
mod supervised;
mod table;

pub use aside::follow_data_commands;
pub(crate) use stop::{drain, stop_all};
pub use supervised::Supervised;
#[cfg(test)]
pub(crate) use table::Table;

crate::shared::facts::claim_publisher!(Services);

/// The only service that runs before the volume is open. Other nodes wait for the shares that it keeps, and
/// those are in the header, not on the volume.
pub const EARLY_SERVICE: &str = "vault-guardian";

/// All services of this image: those with a valid profile, and those whose profile was rejected.
#[derive(Default)]
pub struct Roster {
    pub plans: Vec<Arc<ServicePlan>>,
    pub refused: Vec<RefusedService>,
}

/// A service whose profile failed to load. It stays down, and its status gives the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedService {
    pub name: String,
    pub reason: String,
}

/// The links to the service actors, by name. They survive a restart of the services actor.
pub type ServiceLinks = Arc<BTreeMap<String, Link<ServiceActor>>>;

/// The actors that this one sends messages to, apart from those of the services.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<BootEvent>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes the rejected services, and that the node drains or is going
/// down.
#[derive(Clone)]
struct Inputs {
    boot: Outlet<BootEvent>,
    node: LocalNode,
    statements: Statements,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
    images: LocalImages,
    states: ServiceStates,
}

impl From<Links> for Inputs {
    fn from(Links { boot, facts }: Links) -> Self {
        let Facts { node, statements, intentions, profiles, placement, copies, images, states, .. } = facts;
        Self { boot, node, statements, intentions, profiles, placement, copies, images, states }
    }
}

pub struct ServicesActor {
    inputs: Inputs,
    services: Supervised,
    launch: LaunchThread,
    /// The progress of starting all services, or `None` if no start is under way.
    starting: Option<Starting>,
    /// The number of `StartAll` messages so far. A `StopAll` that is under way is cancelled when it changes.
    starts: Rc<Cell<u32>>,
    /// The services with unshared data that were not allowed to run when this actor last looked.
    barred: RefCell<BTreeSet<String>>,
}

#[derive(Default)]
struct Starting {
    /// The services whose actors have been sent `Start`.
    requested: BTreeSet<String>,
    /// The services whose actors have acknowledged `Start`. Until then, a service's state (such as `Stopped`)
    /// dates from before this start and must be ignored.
    acknowledged: BTreeSet<String>,
}

/// Starts every service in dependency order, and notifies the boot actor once each has been spawned or has
/// failed. Running services are left alone.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct StartAll;

#[derive(Message)]
#[rtype(result = "()")]
struct PlacementChanged;

/// Starts [`EARLY_SERVICE`], if the image has it and it is not running yet.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct StartEarly;

/// Stops every service in reverse order, and independent ones in parallel. The reply comes when each has
/// exited, or has outlived both its grace period and the kill.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub struct StopAll {
    pub why: String,
}

#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct StartService {
    pub name: String,
}

#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct RestartService {
    pub name: String,
}

/// Like [`RestartService`], with a reason to show on the console and in the status.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct RestartServiceBecause {
    pub name: String,
    pub why: String,
}

/// Stops one service. The reply comes when it has stopped.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct StopService {
    pub name: String,
}

/// Reloads one service. The reply comes when the signal is sent, not when the service has read its
/// configuration.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct ReloadService {
    pub name: String,
}

/// Returns the last lines of a service's log, including its rotated file, up to a limit of 1000 lines.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<String, TailError>")]
pub struct TailLog {
    pub name: String,
    pub lines: usize,
    pub timestamps: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    #[error("there is no service {0} on this node")]
    Unknown(String),
    #[error("service {name} cannot start: its profile is invalid: {reason}")]
    Refused { name: String, reason: String },
    #[error("service {name} cannot run while the node is {phase}: {reason}")]
    NotNow { name: String, phase: &'static str, reason: String },
    #[error("service {0} cannot start: it is not placed on this node; see `orama service status`")]
    TurnedOff(String),
    #[error("service {name} cannot be reloaded: {why}")]
    NotReloaded { name: String, why: service::CannotReload },
    #[error("cannot reach the supervisor of service {0}: it is restarting; try again")]
    Unavailable(String),
}

#[derive(Debug, thiserror::Error)]
pub enum TailError {
    #[error("there is no service {0} on this node")]
    Unknown(String),
    #[error("cannot read the log: the data volume is locked")]
    Locked,
    #[error("cannot read the log of {name}")]
    Read { name: String, source: std::io::Error },
}

/// Starts one supervised actor per service and returns the links to them. Unlike with [`Supervised`], no service can
/// be added later.
pub fn supervise_services(
    restarts: &RestartBook,
    links: impl Into<service::Links>,
    roster: &Roster,
    launch: &LaunchThread,
    console: &Arc<dyn Console>,
    escalate: impl Fn(GaveUp) + Clone + 'static,
) -> ServiceLinks {
    let entries = Supervised::start(restarts, links, roster, launch, console, escalate).table.entries();
    Arc::new(entries.into_iter().map(|entry| (entry.plan.name.clone(), entry.link)).collect())
}

/// Returns whether a new node knows too little to start the service. Its first peer list tells it whether to
/// join a Raft group. The gateway sends that list after the settings, which may place the service elsewhere.
fn waits(plan: &ServicePlan, inputs: &Inputs) -> bool {
    let (name, node) = (plan.name.as_str(), inputs.node.get());
    let awaits_list = !node.listed && node.identity.is_some_and(|identity| identity.first == Some(false));
    let may_be_elsewhere =
        !Placement::ON_EVERY_NODE.contains(&name) && !inputs.placement.assignment_of(name).is_pinned;
    let is_placement_old = || {
        let settings = inputs.statements.statement(Document::KIND);
        // Settings that cannot be read are never applied.
        settings.is_some_and(|it| it.sequence > inputs.placement.revision() && Document::of(&it).is_ok())
    };
    (awaits_list && (plan.joins || may_be_elsewhere)) || (may_be_elsewhere && is_placement_old())
}

impl ServicesActor {
    /// `links` must come from [`supervise_services`] with the same roster.
    pub fn new(to: impl Into<Links>, roster: &Roster, launch: LaunchThread, links: &ServiceLinks) -> Self {
        Self::of(to, Supervised::fixed(roster, links), launch)
    }

    pub fn of(to: impl Into<Links>, services: Supervised, launch: LaunchThread) -> Self {
        let (starts, barred) = Default::default();
        Self { inputs: Inputs::from(to.into()), services, launch, starting: None, starts, barred }
    }

    /// Returns whether `StartAll` is about to start all services in order.
    fn is_early(&self) -> bool {
        self.starts.get() == 0 && self.inputs.node.get().phase == Phase::StartingServices
    }

    /// Gives each newly declared service its actor. Unless all services are being started, it also starts that service.
    fn follow_list(&mut self) {
        for name in self.services.follow_list(&self.inputs.profiles, &self.inputs.states) {
            self.barred.borrow_mut().remove(&name);
            self.start_late(&name);
        }
    }

    /// Starts a service that could not start with the others.
    fn start_late(&mut self, name: &str) {
        let is_early = self.is_early();
        match &mut self.starting {
            Some(starting) => _ = (starting.requested.remove(name), starting.acknowledged.remove(name)),
            None if is_early => {}
            None => _ = self.startable(name).map(|link| link.tell(service::Start)),
        }
    }

    /// Stops the services that their data, their image or the scheduler keeps from running, and starts those that now may.
    fn follow_holds(&mut self) {
        let inputs = self.inputs.clone();
        for entry in self.services.table.entries() {
            let name = &entry.plan.name;
            let can_be_held = |active: Active| active.policy.has_unshared_data() || active.root.is_deployed();
            if !inputs.profiles.active(name).is_some_and(can_be_held) {
                continue;
            }
            if !inputs.states.may_start(name) {
                self.barred.borrow_mut().insert(name.clone());
                // A service that waits for the boot's check or for its image is not counted as stopped on purpose.
                let (is_due, why) = if inputs.placement.is_standby(name) {
                    (!inputs.states.is_at_rest(name), "other nodes have its instances")
                } else if inputs.copies.may_run(name) {
                    (!inputs.states.is_at_rest(name), "it has no image here")
                } else {
                    (inputs.copies.held_by(name) != Some(Hold::Checking), "its data is not current here")
                };
                if is_due
                    || inputs.states.run(name).is_some()
                    || !inputs.copies.may_run(name) && inputs.states.has_running_task(name)
                {
                    let _ = entry.link.tell(service::Stop { why: why.into() });
                }
            } else if self.barred.get_mut().remove(name) {
                self.start_late(name);
            }
        }
    }

    /// Starts every service whose dependencies have settled, and notifies the boot actor once all have been
    /// spawned or have failed.
    fn advance(&mut self, context: &mut Context<Self>) {
        let mut order = self.services.table.order();
        let inputs = &self.inputs;
        // The boot waits for the checks of a disk, a version and an image, but not for what they find missing.
        order.retain(|node| {
            let name = &node.name;
            let is_checked = inputs.copies.held_by(name) == Some(Hold::Checking)
                || inputs.placement.is_asking_for_version(name);
            (inputs.copies.may_run(name) || is_checked)
                && (inputs.images.image_of(name).is_ok() || inputs.images.is_verifying(name))
        });
        let Some(Starting { requested, acknowledged }) = &mut self.starting else { return };
        let services = self.inputs.states.services();
        let settled: BTreeMap<String, bool> = order
            .iter()
            .map(|node| {
                let state = services.get(&node.name).map_or(ServiceState::Waiting, |status| status.state);
                // A job is `Starting` while it runs again after a failure, and nothing waits for its result.
                let is_retried_job = state == ServiceState::Starting
                    && self.inputs.profiles.policy(&node.name).is_some_and(|policy| policy.job().is_some());
                (
                    node.name.clone(),
                    acknowledged.contains(&node.name) && (state.is_settled() || is_retried_job),
                )
            })
            .collect();
        let is_spawned = |name: &str| {
            services
                .get(name)
                .is_some_and(|status| status.state != ServiceState::Preparing && status.pid.is_some())
        };
        // The gateway serves visitors and status without a registry, so it does not wait for a quorum. Its
        // profile names the registry so that it stops first, and can release the leader lease.
        if acknowledged.contains(REGISTRY) && is_spawned(REGISTRY) {
            let gateway = order.iter_mut().filter(|node| node.name == GATEWAY);
            gateway.for_each(|gateway| gateway.after.retain(|name| name != REGISTRY));
        }
        for name in order::may_start(&order, requested, &settled) {
            let Some(table::Entry { plan, link, .. }) = self.services.table.get(&name) else { continue };
            if waits(&plan, inputs) || !inputs.states.may_start(&name) {
                continue;
            }
            requested.insert(name.clone());
            let start = async move { link.ask(service::Start).await.is_ok() };
            context.spawn(
                fut::wrap_future::<_, Self>(start).map(|is_acknowledged, actor, context| {
                    actor.start_answered(name, is_acknowledged, context)
                }),
            );
        }
        let all_requested = order.iter().all(|node| requested.contains(&node.name));
        // The boot does not wait for readiness: a running main process is enough. The status shows the rest.
        let is_spawned_or_settled =
            |name: &str| settled.get(name).is_some_and(|settled| *settled) || is_spawned(name);
        if all_requested && order.iter().all(|node| is_spawned_or_settled(&node.name)) {
            self.starting = None;
            let _ = self.inputs.boot.tell(BootEvent(Event::AllSpawned));
        }
    }

    fn start_answered(&mut self, name: String, is_acknowledged: bool, context: &mut Context<Self>) {
        let Some(starting) = &mut self.starting else { return };
        if is_acknowledged {
            starting.acknowledged.insert(name);
            self.advance(context);
        } else {
            // The service's actor is restarting. The next call of `advance` sends `Start` again.
            starting.requested.remove(&name);
        }
    }

    fn start_early(&self) {
        let Some(entry) = self.services.table.get(EARLY_SERVICE) else { return };
        if entry.link.tell(service::Start).is_err() {
            tracing::warn!("cannot start {EARLY_SERVICE} before the unlock: its supervisor is restarting");
        }
    }

    fn link(&self, name: &str) -> Result<Link<ServiceActor>, OrderError> {
        if let Some(refused) = self.services.refused.iter().find(|refused| refused.name == name) {
            return Err(OrderError::Refused { name: name.into(), reason: refused.reason.clone() });
        }
        self.services.table.get(name).map(|entry| entry.link).ok_or_else(|| OrderError::Unknown(name.into()))
    }

    /// Returns the link to a service if it may start now. Only the guardian may start before the volume is
    /// mounted and verified.
    fn startable(&self, name: &str) -> Result<Link<ServiceActor>, OrderError> {
        let link = self.link(name)?;
        if self.inputs.placement.is_standby(name) {
            self.barred.borrow_mut().insert(name.into());
            let reason = "other nodes have its instances; see `orama ps`".into();
            return Err(OrderError::NotNow { name: name.into(), phase: "a standby", reason });
        }
        if !self.inputs.placement.runs_here(name) {
            return Err(OrderError::TurnedOff(name.into()));
        }
        if let Some(reason) = self.inputs.states.why_waiting(name) {
            self.barred.borrow_mut().insert(name.into());
            return Err(OrderError::NotNow { name: name.into(), phase: "holding it", reason });
        }
        let node = self.inputs.node.get();
        let early = name == EARLY_SERVICE && node.phase.serves_early();
        if early || node.volume_ready && node.phase.may_run_services() {
            return Ok(link);
        }
        Err(OrderError::NotNow { name: name.into(), phase: node.phase.name(), reason: node.reason })
    }
}

impl Actor for ServicesActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        for refused in &self.services.refused {
            let status = ServiceStatus {
                state: ServiceState::Refused,
                healthy: false,
                pid: None,
                restarts: 0,
                uptime_seconds: None,
                reason: refused.reason.clone(),
                seccomp: String::new(),
                revision: None,
                refusals: 0,
                message: String::new(),
                last_restart: None,
                voters: Vec::new(),
                backup: None,
            };
            self.inputs.states.publish_rejected(PUBLISHER, &refused.name, status);
        }
        let mut node = self.inputs.node.watch();
        let listed = async move { node.wait_for(|node| node.listed).await.is_ok() };
        context.spawn(listed.into_actor(self).map(|_, actor, context| actor.advance(context)));
        context.add_message_stream(unfold(self.inputs.profiles.watch(), async |mut profiles| {
            profiles.changed().await.ok().map(|()| (PlacementChanged, profiles))
        }));
        self.follow_list();
        self.follow_holds();
        // If a panic restarted this actor halfway through a start, it resumes that. Once the start is over,
        // a service that is down may have been stopped on purpose, and is left alone.
        let node = self.inputs.node.get();
        if node.volume_ready && node.phase == Phase::StartingServices {
            self.starting = Some(Starting::default());
            self.advance(context);
        } else if node.phase.serves_early() {
            self.start_early();
        }
    }
}

impl Handler<StartEarly> for ServicesActor {
    type Result = ();

    fn handle(&mut self, _: StartEarly, _: &mut Self::Context) {
        self.start_early();
    }
}

impl Handler<StartAll> for ServicesActor {
    type Result = ();

    fn handle(&mut self, _: StartAll, context: &mut Self::Context) {
        let node = self.inputs.node.get();
        if !node.volume_ready {
            tracing::error!("cannot start services: the volume is not ready");
            return;
        }
        if self.services.table.get(EARLY_SERVICE).is_some() {
            // Writing a line moves the guardian's early log to the volume, whose log still ends with the
            // previous boot.
            let logs = self.launch.logs().clone();
            orama_runtime::spawn("log-note", async move {
                logs.note_soon(EARLY_SERVICE, "the volume is open").await
            });
        }
        self.starts.set(self.starts.get().wrapping_add(1));
        self.starting = Some(Starting::default());
        self.follow_list();
        self.advance(context);
    }
}

impl Handler<ServiceChanged> for ServicesActor {
    type Result = ();

    fn handle(&mut self, _: ServiceChanged, context: &mut Self::Context) {
        self.follow_list();
        self.advance(context);
    }
}

impl Handler<PlacementChanged> for ServicesActor {
    type Result = ();

    fn handle(&mut self, _: PlacementChanged, context: &mut Self::Context) {
        self.follow_list();
        self.follow_holds();
        self.advance(context);
    }
}

impl Handler<StopAll> for ServicesActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, message: StopAll, _: &mut Self::Context) -> Self::Result {
        self.starting = None;
        // The boot actor ignores this event during a shutdown.
        let _ = self.inputs.boot.tell(BootEvent(Event::ServicesStopped { why: message.why.clone() }));
        let (table, inputs) = (self.services.table.clone(), self.inputs.clone());
        let (starts, before) = (Rc::clone(&self.starts), self.starts.get());
        let stop = async move {
            let is_cancelled = || starts.get() != before;
            stop::hand_over(&inputs.placement, is_cancelled).await;
            let _draining = drain(&inputs.intentions, &inputs.profiles, &inputs.states, is_cancelled).await;
            stop_all(&table, &inputs.profiles, &inputs.states, &message.why, is_cancelled).await;
        };
        let going_down = self.inputs.intentions.going_down();
        Box::pin(stop.into_actor(self).map(|(), _, _| drop(going_down)))
    }
}

impl Handler<StartService> for ServicesActor {
    type Result = Result<(), OrderError>;

    fn handle(&mut self, message: StartService, _: &mut Self::Context) -> Self::Result {
        let link = self.startable(&message.name)?;
        link.tell(service::Start).map_err(|_| OrderError::Unavailable(message.name))
    }
}

impl Handler<RestartService> for ServicesActor {
    type Result = Result<(), OrderError>;

    fn handle(&mut self, message: RestartService, context: &mut Self::Context) -> Self::Result {
        let name = message.name;
        Handler::handle(self, RestartServiceBecause { name, why: "restart requested".into() }, context)
    }
}

impl Handler<RestartServiceBecause> for ServicesActor {
    type Result = Result<(), OrderError>;

    fn handle(&mut self, message: RestartServiceBecause, _: &mut Self::Context) -> Self::Result {
        let link = self.startable(&message.name)?;
        let restart = service::Restart { why: message.why };
        link.tell(restart).map_err(|_| OrderError::Unavailable(message.name))
    }
}

impl Handler<ReloadService> for ServicesActor {
    type Result = ResponseActFuture<Self, Result<(), OrderError>>;

    fn handle(&mut self, message: ReloadService, _: &mut Self::Context) -> Self::Result {
        let link = self.startable(&message.name);
        let reload = async move {
            let name = message.name;
            match link?.ask(service::Reload).await {
                Ok(done) => done.map_err(|why| OrderError::NotReloaded { name, why }),
                Err(_) => Err(OrderError::Unavailable(name)),
            }
        };
        Box::pin(reload.into_actor(self))
    }
}

impl Handler<StopService> for ServicesActor {
    type Result = ResponseActFuture<Self, Result<(), OrderError>>;

    fn handle(&mut self, message: StopService, _: &mut Self::Context) -> Self::Result {
        let link = self.link(&message.name);
        let stop = async move {
            let stop = service::Stop { why: "stop requested".into() };
            link?.ask(stop).await.map_err(|_| OrderError::Unavailable(message.name))
        };
        Box::pin(stop.into_actor(self))
    }
}

impl Handler<OrderTask> for ServicesActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, message: OrderTask, _: &mut Self::Context) -> Self::Result {
        let link =
            self.link(&message.0.service).inspect_err(|_| tasks::refuse(&self.inputs.states, &message.0));
        let ordered = async move {
            if let Ok(link) = link {
                // The gateway repeats an order that is lost.
                let _restarting = link.ask(message).await;
            }
        };
        Box::pin(ordered.into_actor(self))
    }
}

impl Handler<TailLog> for ServicesActor {
    type Result = ResponseActFuture<Self, Result<String, TailError>>;

    fn handle(&mut self, message: TailLog, _: &mut Self::Context) -> Self::Result {
        let known = self.services.table.get(&message.name).is_some()
            || self.services.refused.iter().any(|refused| refused.name == message.name);
        let ready = self.inputs.node.get().volume_ready;
        let path = self.launch.logs().path_of(&message.name);
        let lines = message.lines.min(LOG_LINES_MAX);
        let read = async move {
            // Reject an unknown name before the path that was built from it is opened.
            if !known {
                return Err(TailError::Unknown(message.name));
            }
            if !ready && message.name != EARLY_SERVICE {
                return Err(TailError::Locked);
            }
            let read = orama_runtime::blocking(move || logs::tail(&path, lines, message.timestamps)).await;
            read.unwrap_or_else(|_| Err(std::io::Error::other("the reader panicked")))
                .map_err(|source| TailError::Read { name: message.name, source })
        };
        Box::pin(read.into_actor(self))
    }
}
