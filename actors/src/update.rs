//! UpdateActor keeps the operating system up to date. It finds releases on peers and on the update server,
//! downloads what the running release lacks, and writes the standby slot. It reboots only on command, because
//! the gateway or the operator knows whether the cluster can spare the node.
//!
//! `update/machine.rs` decides what to do when, and `update/select.rs` decides which release to install.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, SpawnHandle, WrapFuture};
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::alarms::AlarmName;
use orama_protocol::states::CustodyState;
use orama_protocol::update::{Progress, UpdateOrder, UpdateStatus};
use orama_protocol::window::Window;
use orama_release::{DEFAULT_CHANNEL, Trust};

use crate::describe;
use crate::shared::facts::{
    AlarmBook, Facts, KeyReports, LocalNode, NodeIntentions, OwnerDecisions, ServicePlacement,
    ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::lifecycle::ShutDown;
use crate::shared::lifecycle::machine::{Exit, Phase};
use crate::shared::ports::{Console, Slots, StandbySlot};
use crate::shared::supervise::{Link, Outlet};
use crate::wg::WgActor;

#[cfg(test)]
mod actor_tests;
mod check;
mod chunks;
mod dropped;
mod install;
mod machine;
#[cfg(test)]
mod machine_tests;
mod memory;
pub(crate) mod readiness;
mod redirect;
mod rollback;
mod select;
mod serve;
mod signers;
mod source;
mod status;
mod store;
mod swarm;

use dropped::Dropped;
use install::Job;
pub use machine::Excused;
use machine::{Action, CheckRequest, Denied, Event, Machine, Running};
use memory::UpdateRecord;
pub use rollback::{RollBack, RollbackRefused};
use select::Chosen;
pub use serve::{serve, serve_node};
pub use source::{Source, client, get};
pub use store::Store;

/// How often the state machine gets a tick, on which it starts a check that is due.
const TICK: Duration = Duration::from_secs(2);
const NO_SIGNER: &str =
    "this image trusts no release signer: its agent.toml has neither [update] signers nor an [owner]";
const ROOT_DAMAGED: &str = "the root file system has corrupt blocks, and no other release can boot; reading them fails. \
                            Install a newer release with `orama node update`, or replace the node";
/// The default interval between two checks for a new release.
pub const CHECK_EVERY: Duration = Duration::from_secs(3600);

/// How long the alarm about a failed release stays raised. The update status reports the failure for longer.
const ALARM_STANDS: Duration = Duration::from_secs(24 * 3600);
/// The uptime after which a service is assumed not to be in a crash loop.
const STEADY_SECONDS: u64 = 600;

/// The actors that this one sends messages to, and the node's shared facts.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<ShutDown>,
    pub wg: Link<WgActor>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes the age that a release waits for and that the node is going
/// down, and raises alarms.
#[derive(Clone)]
struct Inputs {
    boot: Outlet<ShutDown>,
    wg: Link<WgActor>,
    node: LocalNode,
    alarms: AlarmBook,
    keys: KeyReports,
    decisions: OwnerDecisions,
    statements: Statements,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    states: ServiceStates,
}

impl From<Links> for Inputs {
    fn from(Links { boot, wg, facts }: Links) -> Self {
        Self {
            boot,
            wg,
            node: facts.node,
            alarms: facts.alarms,
            keys: facts.keys,
            decisions: facts.decisions,
            statements: facts.statements,
            intentions: facts.intentions,
            profiles: facts.profiles,
            placement: facts.placement,
            states: facts.states,
        }
    }
}

/// The delay between the node reaching the phase `Running` and its first check for a new release.
pub const FIRST_CHECK: Duration = machine::FIRST_PAUSE;

pub struct UpdateSettings {
    /// The update server: the URL of a folder of releases. The cluster's settings can override it.
    pub url: Option<String>,
    /// Who must sign a release. `None` means that the image trusts no signer, which disables updates.
    pub trust: Option<Trust>,
    pub arch: String,
    /// The version of the running release.
    pub version: String,
    pub root_hash: String,
    /// The kernel's ID of the current boot.
    pub boot_id: String,
    pub volume_root: PathBuf,
    pub slots: Arc<dyn Slots>,
    pub check_every: Duration,
    /// How old a release must be before the node installs it without being asked to.
    pub minimum_age: Duration,
    /// The maintenance window, in which the gateway may reboot the node into a new release.
    pub window: Option<Window>,
}

/// What decides whether a release is meant for this node: its channel, flavour and signers.
#[derive(Clone)]
struct Track {
    /// The release channel to follow, unless the cluster's settings name another.
    channel: String,
    flavour: Option<String>,
    /// The owner wallet that the image names.
    owner: Option<orama_wallet::Address>,
    /// Whether the owner signs releases, which is the case when the image names no release signers.
    owner_signs: bool,
}

pub struct UpdateActor {
    inputs: Inputs,
    track: Track,
    settings: Arc<UpdateSettings>,
    console: Arc<dyn Console>,
    first_check: Duration,
    started: Instant,
    open: Option<Unlocked>,
}

/// The state that exists only while the data volume is unlocked.
struct Unlocked {
    machine: Machine,
    store: Store,
    progress: Rc<RefCell<Progress>>,
    fetching_since: Instant,
    chosen: Option<Chosen>,
    /// The standby slot, once it holds a complete release that has no boot entry yet.
    ready: Option<Box<dyn StandbySlot>>,
    dropped: Dropped,
    job: Option<SpawnHandle>,
    /// The update server and channel from the cluster's settings. A change to either triggers a check at
    /// once.
    source: (Option<String>, String),
}

impl Unlocked {
    /// Returns a message that lists the services which the release in the standby slot would remove.
    fn loss(&self, placement: &ServicePlacement) -> Option<String> {
        self.dropped.describe(&self.machine.target()?.version, placement)
    }
}

/// An update command (check, apply, pause or resume) from an operator or the gateway.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), OrderRefused>")]
pub struct Order {
    pub order: UpdateOrder,
    /// See [`orama_protocol::update::UpdateRequest`].
    pub version: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderRefused {
    #[error("the node is not running yet; try again when its volume is open")]
    NotOpen,
    #[error("{NO_SIGNER}")]
    NoSigner,
    #[error(transparent)]
    Denied(Denied),
    #[error("cannot reboot into the new release now: {0}")]
    NotNow(String),
}

#[derive(Debug, Message)]
#[rtype(result = "UpdateStatus")]
pub struct GetUpdate;

/// Sent when the running release has passed its trial and its boot counter has been removed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct TrialPassed;

/// Asks which services were already unhealthy when the running release was installed. The release's trial
/// does not require them to become healthy.
#[derive(Debug, Message)]
#[rtype(result = "Vec<String>")]
pub struct GetSickBefore;

/// Like [`GetSickBefore`], but also returns which of those services must at least be running.
#[derive(Debug, Message)]
#[rtype(result = "Excused")]
pub struct GetExcused;

/// A progress event that the running install job sends to its actor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct MachineEvent(Event);

impl UpdateActor {
    pub fn new(links: impl Into<Links>, settings: Arc<UpdateSettings>, console: Arc<dyn Console>) -> Self {
        Self {
            inputs: Inputs::from(links.into()),
            track: Track { channel: DEFAULT_CHANNEL.into(), flavour: None, owner: None, owner_signs: false },
            settings,
            console,
            first_check: FIRST_CHECK,
            started: orama_runtime::now(),
            open: None,
        }
    }

    /// Sets a shorter delay than [`FIRST_CHECK`] before the first check.
    pub fn first_check_after(self, first_check: Duration) -> Self {
        Self { first_check, ..self }
    }

    pub fn on_channel(mut self, channel: String) -> Self {
        self.track.channel = channel;
        self
    }

    pub fn of_flavour(mut self, flavour: Option<String>) -> Self {
        self.track.flavour = flavour;
        self
    }

    /// Makes this wallet, or its successors, the signer of releases in place of [`UpdateSettings::trust`].
    pub fn signed_by_owner(mut self, wallet: Option<orama_wallet::Address>) -> Self {
        self.track.owner_signs = wallet.is_some();
        self.owned_by(wallet)
    }

    /// Sets the owner wallet. A wallet that a succession removes from the owner can no longer sign releases,
    /// even if [`UpdateSettings::trust`] names it.
    pub fn owned_by(mut self, wallet: Option<orama_wallet::Address>) -> Self {
        self.track.owner = wallet.or(self.track.owner);
        self
    }

    fn tick(&mut self, context: &mut Context<Self>) {
        let node = self.inputs.node.get();
        match &mut self.open {
            // The volume is about to be closed, so this actor must have no file open in it. A restart of the
            // services does not close the volume and does not match this arm.
            Some(open) if !node.phase.may_run_services() => {
                if let Some(job) = open.job.take() {
                    context.cancel_future(job);
                }
                self.open = None;
            }
            Some(open) => {
                let services = self.inputs.states.services();
                if services.values().any(is_failing) {
                    open.machine.hurry();
                }
                let source = source_of(&self.inputs.decisions);
                if std::mem::replace(&mut open.source, source) != open.source {
                    open.machine.schedule_check_by(Duration::ZERO);
                }
                let is_recovered =
                    |name: &str| services.get(name).is_none_or(|it| it.healthy && is_steady(it));
                let actions = open.machine.recovered(is_recovered);
                drop(self.carry_out(actions, context));
                drop(self.apply_event(Event::Tick, context));
            }
            None if node.phase == Phase::Running => self.open(context),
            None => {}
        }
    }

    fn open(&mut self, context: &mut Context<Self>) {
        let store = Store::at(&self.settings.volume_root);
        let prepared = store.prepare().map_err(|error| error.to_string());
        let memory = prepared
            .and_then(|()| UpdateRecord::load(&self.settings.volume_root).map_err(|it| describe(&it)));
        let memory = match memory {
            Ok(memory) => memory,
            Err(why) => {
                let text = format!("updates are disabled: cannot read the update state: {why}");
                return self.inputs.alarms.raise(AlarmName::UPDATE_STATE, &text);
            }
        };
        self.inputs.alarms.clear(AlarmName::UPDATE_STATE);
        if self.settings.slots.is_damaged() {
            self.inputs.alarms.raise(AlarmName::ROOT_DAMAGED, ROOT_DAMAGED);
        }
        let running = Running {
            version: self.settings.version.clone(),
            root_hash: self.settings.root_hash.clone(),
            boot_id: self.settings.boot_id.clone(),
            on_trial: self.settings.slots.on_trial(),
            standby_boots: self.settings.slots.standby_boots(),
        };
        let now = orama_runtime::elapsed(self.started);
        let (mut machine, actions) = Machine::open(memory, running, self.settings.check_every, now);
        machine.schedule_check_by(now + self.first_check);
        self.open = Some(Unlocked {
            machine,
            store,
            progress: Rc::default(),
            fetching_since: orama_runtime::now(),
            chosen: None,
            ready: None,
            dropped: Dropped::default(),
            job: None,
            source: source_of(&self.inputs.decisions),
        });
        drop(self.carry_out(actions, context));
    }

    fn apply_event(&mut self, event: Event, context: &mut Context<Self>) -> Result<(), String> {
        let now = orama_runtime::elapsed(self.started);
        let Some(open) = &mut self.open else { return Err("the volume is closed".into()) };
        let actions = open.machine.step(event, now);
        self.carry_out(actions, context)
    }

    fn carry_out(&mut self, actions: Vec<Action>, context: &mut Context<Self>) -> Result<(), String> {
        for action in actions {
            let Some(open) = &mut self.open else { return Err("the volume is closed".into()) };
            match action {
                Action::Remember => {
                    let stored = open.machine.memory.store(&self.settings.volume_root);
                    stored.map_err(|error| describe(&error))?;
                }
                Action::Check(look) => self.check(look, context),
                Action::Install(_) => self.install(context),
                Action::Arm => self.arm(context),
                Action::Abandon => {
                    if let Some(job) = open.job.take() {
                        context.cancel_future(job);
                    }
                }
                Action::Reboot(why) => _ = self.inputs.boot.tell(ShutDown { exit: Exit::Reboot, why }),
                Action::Tell(text) => self.console.line(&text),
                Action::Alarm(text) => {
                    self.inputs.alarms.raise_for(AlarmName::UPDATE_FAILED, &text, ALARM_STANDS)
                }
            }
        }
        Ok(())
    }

    fn job(&self) -> Job {
        Job { inputs: self.inputs.clone(), settings: Arc::clone(&self.settings), track: self.track.clone() }
    }

    fn check(&mut self, look: CheckRequest, context: &mut Context<Self>) {
        let job = self.job();
        let Some(open) = &mut self.open else { return };
        open.machine.follow(&self.inputs.decisions.settings().update.channel(&self.track.channel));
        let memory = open.machine.memory.clone();
        let asked = async move { job.check(&memory, &look).await };
        open.job = Some(context.spawn(wrap_future::<_, Self>(asked).map(|outcome, actor, context| {
            let Some(open) = &mut actor.open else { return };
            let found = match outcome {
                Ok((found, chosen)) => {
                    open.chosen = chosen;
                    Ok(found)
                }
                Err(failed) => {
                    let server = failed.is_server.then(|| Err(failed.why.clone()));
                    open.machine.note_server(server, orama_runtime::elapsed(actor.started));
                    Err(failed.why)
                }
            };
            // Storing the state failed, for example on a full volume. No download has started, so the machine
            // is told that the installation failed.
            if let Err(why) = actor.apply_event(Event::Checked(found), context) {
                drop(actor.apply_event(Event::Sealed(Err(why)), context));
            }
        })));
    }

    fn install(&mut self, context: &mut Context<Self>) {
        let job = self.job();
        let Some(open) = &mut self.open else { return };
        let Some(chosen) = open.chosen.take() else { return };
        // The standby slot is opened exclusively, so the old handle must be closed before the job opens it.
        (open.ready, open.dropped) = (None, Dropped::default());
        open.progress = Rc::default();
        open.fetching_since = orama_runtime::now();
        let (store, progress, actor) = (open.store.clone(), Rc::clone(&open.progress), context.address());
        let written = move || drop(actor.try_send(MachineEvent(Event::Written)));
        let installed = async move {
            let (standby, inputs) = (job.install(chosen, &store, &progress, written).await?, job.inputs);
            blocking(move || Ok((Dropped::find(&*standby, &inputs.profiles, &inputs.states), standby))).await
        };
        open.job = Some(context.spawn(wrap_future::<_, Self>(installed).map(|outcome, actor, context| {
            let outcome = outcome.map(|(dropped, standby)| {
                if let Some(open) = &mut actor.open {
                    (open.ready, open.dropped) = (Some(standby), dropped);
                }
            });
            drop(actor.apply_event(Event::Sealed(outcome), context));
        })));
    }

    /// Creates the boot entry for the ready release. This must not be interrupted, so it is not stored as the
    /// cancellable `job`.
    fn arm(&mut self, context: &mut Context<Self>) {
        let ready = self.open.as_mut().and_then(|open| open.ready.take());
        let going_down = self.inputs.intentions.going_down();
        let armed = async move {
            let _going_down = going_down;
            let mut standby = ready.ok_or("the standby slot is not open")?;
            blocking(move || standby.install().map_err(|error| error.to_string())).await
        };
        context.spawn(armed.into_actor(self).map(|outcome: Result<(), String>, actor, context| {
            drop(actor.apply_event(Event::Armed(outcome), context));
        }));
    }

    fn excused(&self) -> Excused {
        self.open.as_ref().map(|open| open.machine.excused(&self.settings.root_hash)).unwrap_or_default()
    }
}

fn is_failing(service: &ServiceStatus) -> bool {
    !service.healthy && service.state != ServiceState::Stopped
}

fn is_steady(service: &ServiceStatus) -> bool {
    let is_idle_job = service.healthy && service.pid.is_none() && !service.message.is_empty();
    is_idle_job || service.uptime_seconds.is_some_and(|seconds| seconds >= STEADY_SECONDS)
}

fn ran_steadily(service: &ServiceStatus) -> bool {
    (service.is_unready() || service.state == ServiceState::Stopping) && is_steady(service)
}

/// Returns whether the service has not crashed: it is still starting, or its last restart was requested, for
/// example to give it a new secret.
fn has_not_failed(service: &ServiceStatus) -> bool {
    !matches!(service.state, ServiceState::Backoff | ServiceState::Failed | ServiceState::Refused)
        && service.last_restart.as_ref().is_none_or(|restart| restart.requested)
}

/// Returns whether a reshare is in progress. A reshare or sweep that only waits for guardians does not count:
/// the wait can last for ever, and a bug in the running release may be its cause.
fn is_resharing(keys: &KeyReports) -> bool {
    use CustodyState::{Settled, Sweeping, Waiting};
    keys.custody().is_some_and(|(custody, _)| !matches!(custody.state, Settled | Sweeping | Waiting))
}

fn source_of(decisions: &OwnerDecisions) -> (Option<String>, String) {
    let update = &decisions.settings().update;
    (update.url(None), update.channel(""))
}

impl Actor for UpdateActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        if self.settings.trust.is_some() {
            context.run_interval(TICK, Self::tick);
        }
    }
}

impl Handler<Order> for UpdateActor {
    type Result = Result<(), OrderRefused>;

    fn handle(&mut self, Order { order, version }: Order, context: &mut Self::Context) -> Self::Result {
        if self.settings.trust.is_none() {
            return Err(OrderRefused::NoSigner);
        }
        let phase = self.inputs.node.get().phase;
        let Some(open) = &mut self.open else { return Err(OrderRefused::NotOpen) };
        // The new release's trial needs to know which services were healthy before it, and that is known only
        // in the phase `Running`.
        if order == UpdateOrder::Apply && phase != Phase::Running {
            return Err(OrderRefused::NotNow(format!("the node is {}", phase.name())));
        }
        if order == UpdateOrder::Apply && is_resharing(&self.inputs.keys) {
            return Err(OrderRefused::NotNow("the volume key is being reshared".into()));
        }
        // With a forked replica the trial could not judge the release, and a broken release could be neither
        // rolled back nor replaced.
        if order == UpdateOrder::Apply && crate::service::replicas::has_fork_alarm(&self.inputs.alarms) {
            let why = "a replica has forked; end the fork first (see docs/runbooks/restored-disk.md)";
            return Err(OrderRefused::NotNow(why.into()));
        }
        if order == UpdateOrder::Apply
            && !open.dropped.is_accepted
            && let Some(loss) = open.loss(&self.inputs.placement)
        {
            return Err(OrderRefused::NotNow(loss));
        }
        let is_named = open.machine.target().is_some_and(|it| Some(&it.version) == version.as_ref());
        let actions = open.machine.order(order, version).map_err(OrderRefused::Denied)?;
        open.dropped.is_accepted |= order == UpdateOrder::Check && is_named;
        if actions.contains(&Action::Arm)
            && let Some(installed) = &mut open.machine.memory.installed
        {
            let mut sick = self.inputs.states.services();
            // A stopped service counts as unhealthy here. The operator may have stopped it because it
            // crashes, and its crashes after the reboot must not be blamed on the release.
            let is_given_up = |name: &str| crate::service::is_given_up(&self.inputs.alarms, name);
            sick.retain(|name, service| !service.healthy || is_given_up(name));
            installed.sick = sick.keys().cloned().chain(self.inputs.profiles.displaced()).collect();
            sick.retain(|name, it| {
                !is_given_up(name) && is_failing(it) && (ran_steadily(it) || has_not_failed(it))
            });
            installed.unready = sick.into_keys().collect();
        }
        let done = self.carry_out(actions, context);
        if let Err(why) = &done {
            // If the command started an apply, tell the machine that it failed. Other phases ignore this
            // event.
            drop(self.apply_event(Event::Armed(Err(why.clone())), context));
        }
        done.map_err(OrderRefused::NotNow)
    }
}

impl Handler<GetUpdate> for UpdateActor {
    type Result = actix::MessageResult<GetUpdate>;

    fn handle(&mut self, _: GetUpdate, _: &mut Self::Context) -> Self::Result {
        actix::MessageResult(self.status())
    }
}

impl Handler<TrialPassed> for UpdateActor {
    type Result = ();

    fn handle(&mut self, _: TrialPassed, context: &mut Self::Context) {
        drop(self.apply_event(Event::Good, context));
    }
}

impl Handler<GetSickBefore> for UpdateActor {
    type Result = actix::MessageResult<GetSickBefore>;

    fn handle(&mut self, _: GetSickBefore, _: &mut Self::Context) -> Self::Result {
        actix::MessageResult(self.excused().sick)
    }
}

impl Handler<GetExcused> for UpdateActor {
    type Result = actix::MessageResult<GetExcused>;

    fn handle(&mut self, _: GetExcused, _: &mut Self::Context) -> Self::Result {
        actix::MessageResult(self.excused())
    }
}

impl Handler<MachineEvent> for UpdateActor {
    type Result = ();

    fn handle(&mut self, MachineEvent(event): MachineEvent, context: &mut Self::Context) {
        drop(self.apply_event(event, context));
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    orama_runtime::blocking(work).await.unwrap_or_else(|_| Err("the update's thread panicked".into()))
}
