//! ServicesActor: the set of services as one thing. Starts them in dependency order, stops them in reverse, hands
//! orders on to the one actor that each service has, and keeps refused policies visible. Spawns no process.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use actix::{
    Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture, fut,
};
use orama_protocol::agent::{LOG_LINES_MAX, ServiceState, ServiceStatus};

use crate::facts::Facts;
use crate::lifecycle::BootEvent;
use crate::lifecycle::machine::Event;
use crate::ports::Console;
use crate::service::launch::LaunchThread;
use crate::service::{self, ServiceActor, ServiceChanged, ServicePlan, log};
use crate::supervise::{GaveUp, INTENSITY, Link, Outlet, RestartBook, supervise};

mod aside;
pub mod order;
mod stop;

pub use aside::follow_data_commands;
use order::Node;
pub(crate) use stop::stop_all;

/// The one service that runs before the volume is open: other nodes wait for the shares that it keeps, which are in the
/// header and not on the volume.
pub const EARLY_SERVICE: &str = "vault-guardian";

/// Every service of this image: those with a valid policy, and those whose policy was refused.
#[derive(Default)]
pub struct Roster {
    pub plans: Vec<Arc<ServicePlan>>,
    pub refused: Vec<RefusedService>,
}

/// A policy that did not load: the service stays down and says why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedService {
    pub name: String,
    pub reason: String,
}

/// The addresses of the service actors, by name. They outlive a generation of the services actor.
pub type ServiceLinks = Arc<BTreeMap<String, Link<ServiceActor>>>;

/// Whom the actor speaks to, beside the services.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<BootEvent>,
    pub facts: Facts,
}

pub struct ServicesActor {
    to: Links,
    roster: Arc<Roster>,
    launch: LaunchThread,
    links: ServiceLinks,
    /// The start that is under way; none is: `None`.
    starting: Option<Starting>,
    /// How often all were told to start: the next time ends a stop that still goes on.
    starts: Rc<Cell<u32>>,
}

#[derive(Default)]
struct Starting {
    told: BTreeSet<String>,
    /// Those that have heard it: what a service was before, stopped for example, says nothing about this start.
    heard: BTreeSet<String>,
}

/// Starts every service in dependency order and tells the boot actor when each had its chance. Those that run are
/// left alone.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct StartAll;

/// Starts [`EARLY_SERVICE`], where the image has it. It is left alone if it runs.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct StartEarly;

/// Stops every service in reverse order, and independent ones in parallel. It is answered when each has stopped,
/// or has outlived its grace and the kill.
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

/// As [`RestartService`], with the cause for the console and for status.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct RestartServiceBecause {
    pub name: String,
    pub why: String,
}

/// Answered when the service has stopped.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct StopService {
    pub name: String,
}

/// Answered when the signal is sent, not when the service has read its configuration.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderError>")]
pub struct ReloadService {
    pub name: String,
}

/// The last lines of a service's log, its rotated file included; more than 1000 lines are cut to 1000.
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
    #[error("service {0} cannot start: the settings turn it off on this node; see `orama service status`")]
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

/// Starts one supervised actor per service and gives back their addresses.
pub fn supervise_services(
    restarts: &RestartBook,
    links: impl Into<service::Links>,
    roster: &Roster,
    launch: &LaunchThread,
    console: &Arc<dyn Console>,
    escalate: impl Fn(GaveUp) + Clone + 'static,
) -> ServiceLinks {
    let of_service = links.into();
    let links = roster.plans.iter().map(|plan| {
        let link = Link::default();
        let (plan, links, launch) = (Arc::clone(plan), of_service.clone(), launch.clone());
        let (console, name) = (Arc::clone(console), plan.name.clone());
        supervise(format!("service-{name}"), &link, restarts, INTENSITY, escalate.clone(), move |_| {
            ServiceActor::new(Arc::clone(&plan), links.clone(), launch.clone(), Arc::clone(&console))
        });
        (name, link)
    });
    let links: ServiceLinks = Arc::new(links.collect());
    stop::offer_direct_stop(roster, &links, &of_service.facts);
    links
}

impl Roster {
    fn order(&self) -> Vec<Node> {
        let node = |plan: &Arc<ServicePlan>| Node { name: plan.name.clone(), after: plan.after.clone() };
        self.plans.iter().map(node).collect()
    }
}

impl ServicesActor {
    /// `links` come from [`supervise_services`] with the same roster.
    pub fn new(to: impl Into<Links>, roster: Arc<Roster>, launch: LaunchThread, links: ServiceLinks) -> Self {
        Self { to: to.into(), roster, launch, links, starting: None, starts: Rc::default() }
    }

    /// Tells every service whose turn has come, and the boot actor when all had their chance.
    fn advance(&mut self, context: &mut Context<Self>) {
        let mut order = self.roster.order();
        order.retain(|node| self.to.facts.runs_here(&node.name));
        let Some(Starting { told, heard }) = &mut self.starting else { return };
        let services = self.to.facts.services();
        let settled: BTreeMap<String, bool> = order
            .iter()
            .map(|node| {
                let state = services.get(&node.name).map_or(ServiceState::Waiting, |status| status.state);
                // A job is `Starting` while it runs again after a failure, and nothing waits for its result.
                let is_retried_job = state == ServiceState::Starting
                    && self.to.facts.policy(&node.name).is_some_and(|policy| policy.job().is_some());
                (node.name.clone(), heard.contains(&node.name) && (state.is_settled() || is_retried_job))
            })
            .collect();
        // Whether it joins others or begins, a new node hears with its first list of peers.
        let node = self.to.facts.node();
        let unheard = !node.listed && node.identity.is_some_and(|identity| identity.first == Some(false));
        let waits =
            |name: &String| unheard && self.roster.plans.iter().any(|plan| plan.joins && plan.name == *name);
        for name in order::may_start(&order, told, &settled) {
            if waits(&name) {
                continue;
            }
            let Some(link) = self.links.get(&name).cloned() else { continue };
            told.insert(name.clone());
            let start = async move { link.ask(service::Start).await.is_ok() };
            context.spawn(
                fut::wrap_future::<_, Self>(start)
                    .map(|heard, actor, context| actor.heard(name, heard, context)),
            );
        }
        let all_told = order.iter().all(|node| told.contains(&node.name));
        // Readiness is each service's own matter from here on, and its status tells.
        let had_its_chance = |name: &str| {
            settled.get(name).is_some_and(|settled| *settled)
                || services
                    .get(name)
                    .is_some_and(|status| status.state != ServiceState::Preparing && status.pid.is_some())
        };
        if all_told && order.iter().all(|node| had_its_chance(&node.name)) {
            self.starting = None;
            let _ = self.to.boot.tell(BootEvent(Event::AllSpawned));
        }
    }

    fn heard(&mut self, name: String, heard: bool, context: &mut Context<Self>) {
        let Some(starting) = &mut self.starting else { return };
        if heard {
            starting.heard.insert(name);
            self.advance(context);
        } else {
            // An actor between two generations: told again at its next change.
            starting.told.remove(&name);
        }
    }

    fn start_early(&self) {
        let Some(link) = self.links.get(EARLY_SERVICE) else { return };
        if link.tell(service::Start).is_err() {
            tracing::warn!("cannot start {EARLY_SERVICE} before the unlock: its supervisor is restarting");
        }
    }

    fn link(&self, name: &str) -> Result<Link<ServiceActor>, OrderError> {
        if let Some(refused) = self.roster.refused.iter().find(|refused| refused.name == name) {
            return Err(OrderError::Refused { name: name.into(), reason: refused.reason.clone() });
        }
        self.links.get(name).cloned().ok_or_else(|| OrderError::Unknown(name.into()))
    }

    /// The link, when services may run at all: never before the volume is mounted and found genuine, but for the one.
    fn startable(&self, name: &str) -> Result<Link<ServiceActor>, OrderError> {
        let link = self.link(name)?;
        if !self.to.facts.runs_here(name) {
            return Err(OrderError::TurnedOff(name.into()));
        }
        let node = self.to.facts.node();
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
        for refused in &self.roster.refused {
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
            self.to.facts.set_service(&refused.name, status);
        }
        let mut facts = self.to.facts.watch();
        let listed = async move { facts.wait_for(|node| node.listed).await.is_ok() };
        context.spawn(listed.into_actor(self).map(|_, actor, context| actor.advance(context)));
        // A generation that replaces one that panicked half-way through a start goes on with it.
        let node = self.to.facts.node();
        if node.volume_ready && node.phase.may_run_services() {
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
        let node = self.to.facts.node();
        if !node.volume_ready {
            tracing::error!("cannot start services: the volume is not ready");
            return;
        }
        if self.links.contains_key(EARLY_SERVICE) {
            // Brings its early log to the volume, where the last line is one of the boot before.
            let logs = self.launch.logs().clone();
            orama_runtime::spawn("log-note", async move {
                logs.note_soon(EARLY_SERVICE, "the volume is open").await
            });
        }
        self.starts.set(self.starts.get().wrapping_add(1));
        self.starting = Some(Starting::default());
        self.advance(context);
    }
}

impl Handler<ServiceChanged> for ServicesActor {
    type Result = ();

    fn handle(&mut self, _: ServiceChanged, context: &mut Self::Context) {
        self.advance(context);
    }
}

impl Handler<StopAll> for ServicesActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, message: StopAll, _: &mut Self::Context) -> Self::Result {
        self.starting = None;
        // Ignored while the node goes down.
        let _ = self.to.boot.tell(BootEvent(Event::ServicesStopped { why: message.why.clone() }));
        let (roster, links, facts) =
            (Arc::clone(&self.roster), Arc::clone(&self.links), self.to.facts.clone());
        let (starts, before) = (Rc::clone(&self.starts), self.starts.get());
        let stop =
            async move { stop_all(&roster, &links, &facts, &message.why, || starts.get() != before).await };
        let going_down = self.to.facts.going_down();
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

impl Handler<TailLog> for ServicesActor {
    type Result = ResponseActFuture<Self, Result<String, TailError>>;

    fn handle(&mut self, message: TailLog, _: &mut Self::Context) -> Self::Result {
        let known = self.links.contains_key(&message.name)
            || self.roster.refused.iter().any(|refused| refused.name == message.name);
        let ready = self.to.facts.node().volume_ready;
        let path = self.launch.logs().path_of(&message.name);
        let lines = message.lines.min(LOG_LINES_MAX);
        let read = async move {
            // The name is looked up before it becomes part of a path.
            if !known {
                return Err(TailError::Unknown(message.name));
            }
            if !ready && message.name != EARLY_SERVICE {
                return Err(TailError::Locked);
            }
            let read = orama_runtime::blocking(move || log::tail(&path, lines, message.timestamps)).await;
            read.unwrap_or_else(|_| Err(std::io::Error::other("the reader panicked")))
                .map_err(|source| TailError::Read { name: message.name, source })
        };
        Box::pin(read.into_actor(self))
    }
}
