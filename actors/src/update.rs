//! UpdateActor: keeps the operating system new. Finds releases at other nodes and at the update server, fetches what the
//! running one does not have, and writes the standby slot. Never reboots by itself: who gives the order knows the cluster.
//! What to do when is decided in `update/machine.rs`, which release in `update/select.rs`.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, SpawnHandle, WrapFuture};
use orama_protocol::agent::ServiceState;
use orama_protocol::states::CustodyState;
use orama_protocol::update::{Progress, UpdateOrder, UpdateState, UpdateStatus};
use orama_protocol::window::Window;
use orama_release::Trust;

use crate::boot::ShutDown;
use crate::boot::machine::{Exit, Phase};
use crate::describe;
use crate::facts::Facts;
use crate::ports::{Console, Slots, StandbySlot};
use crate::supervise::{Link, Outlet};
use crate::wg::WgActor;

#[cfg(test)]
mod actor_tests;
mod install;
mod machine;
#[cfg(test)]
mod machine_tests;
mod memory;
mod select;
mod serve;
mod source;
mod store;
mod swarm;

use install::Job;
use machine::{Action, Denied, Event, Look, Machine, Running};
use memory::Memory;
use select::Chosen;
pub(crate) use serve::MEMBERS_PATH;
pub use serve::serve;
pub(crate) use source::get;
pub use source::{Source, client};
pub use store::Store;

/// How often the machine is asked whether something is due.
const TICK: Duration = Duration::from_secs(2);
const NO_SIGNER: &str =
    "this image trusts no release signer: its agent.toml has neither [update] signers nor an [owner]";
/// Between two looks at the sources.
pub const CHECK_EVERY: Duration = Duration::from_secs(3600);

/// Whom the actor speaks to.
#[derive(Clone)]
pub struct Links {
    pub boot: Outlet<ShutDown>,
    pub wg: Link<WgActor>,
    pub facts: Facts,
}

/// From running to the first look at the sources.
pub const FIRST_CHECK: Duration = machine::FIRST_PAUSE;

pub struct UpdateSettings {
    /// Of a folder of releases.
    pub url: Option<String>,
    /// `None`: nobody signs releases for this image.
    pub trust: Option<Trust>,
    pub arch: String,
    /// Of what runs.
    pub version: String,
    pub root_hash: String,
    /// The kernel's name of this boot.
    pub boot_id: String,
    pub volume_root: PathBuf,
    pub slots: Arc<dyn Slots>,
    pub check_every: Duration,
    /// Of a release that is installed without an order.
    pub minimum_age: Duration,
    /// When the gateway may reboot the node for it.
    pub window: Option<Window>,
}

pub struct UpdateActor {
    links: Links,
    settings: Arc<UpdateSettings>,
    console: Arc<dyn Console>,
    first_check: Duration,
    started: Instant,
    open: Option<Open>,
}

/// While the volume is open.
struct Open {
    machine: Machine,
    store: Store,
    progress: Rc<RefCell<Progress>>,
    fetching_since: Instant,
    chosen: Option<Chosen>,
    /// Complete, and without a boot entry.
    ready: Option<Box<dyn StandbySlot>>,
    job: Option<SpawnHandle>,
}

/// An operator's or the gateway's word.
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

/// The running release has been well for its time, and its boot entry is no longer counted.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct TrialPassed;

/// Services that were not healthy when the running release was installed: it has nothing to prove with them.
#[derive(Debug, Message)]
#[rtype(result = "Vec<String>")]
pub struct GetSickBefore;

/// How the job goes.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct Happened(Event);

impl UpdateActor {
    pub fn new(links: impl Into<Links>, settings: Arc<UpdateSettings>, console: Arc<dyn Console>) -> Self {
        Self {
            links: links.into(),
            settings,
            console,
            first_check: FIRST_CHECK,
            started: Instant::now(),
            open: None,
        }
    }

    /// Sooner than [`FIRST_CHECK`].
    pub fn first_check_after(self, first_check: Duration) -> Self {
        Self { first_check, ..self }
    }

    fn tick(&mut self, context: &mut Context<Self>) {
        let node = self.links.facts.node();
        match &mut self.open {
            // The volume is about to be closed: nothing of ours may be open in it. Services that start again do not close it.
            Some(open) if !node.phase.may_run_services() => {
                if let Some(job) = open.job.take() {
                    context.cancel_future(job);
                }
                self.open = None;
            }
            Some(_) => drop(self.happened(Event::Tick, context)),
            None if node.phase == Phase::Running => self.open(context),
            None => {}
        }
    }

    fn open(&mut self, context: &mut Context<Self>) {
        let store = Store::at(&self.settings.volume_root);
        let memory = store
            .prepare()
            .map_err(|error| error.to_string())
            .and_then(|()| Memory::load(&self.settings.volume_root).map_err(|error| describe(&error)));
        let memory = match memory {
            Ok(memory) => memory,
            Err(why) => {
                return self
                    .links
                    .facts
                    .raise_alarm(&format!("updates are disabled: cannot read the update state: {why}"));
            }
        };
        let running = Running {
            root_hash: self.settings.root_hash.clone(),
            boot_id: self.settings.boot_id.clone(),
            on_trial: self.settings.slots.on_trial(),
            standby_boots: self.settings.slots.standby_boots(),
        };
        let now = self.started.elapsed();
        let (mut machine, actions) = Machine::open(memory, running, self.settings.check_every, now);
        machine.look_by(now + self.first_check);
        self.open = Some(Open {
            machine,
            store,
            progress: Rc::default(),
            fetching_since: Instant::now(),
            chosen: None,
            ready: None,
            job: None,
        });
        drop(self.carry_out(actions, context));
    }

    fn happened(&mut self, event: Event, context: &mut Context<Self>) -> Result<(), String> {
        let now = self.started.elapsed();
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
                Action::Reboot(why) => {
                    let boot = self.links.boot.clone();
                    let _ = boot.tell(ShutDown { exit: Exit::Reboot, why });
                }
                Action::Tell(text) => self.console.line(&text),
                Action::Alarm(text) => self.links.facts.raise_alarm(&text),
            }
        }
        Ok(())
    }

    fn job(&self) -> Job {
        Job { links: self.links.clone(), settings: Arc::clone(&self.settings) }
    }

    fn check(&mut self, look: Look, context: &mut Context<Self>) {
        let job = self.job();
        let Some(memory) = self.open.as_ref().map(|open| open.machine.memory.clone()) else { return };
        let asked = async move { job.check(&memory, &look).await };
        let handle = context.spawn(asked.into_actor(self).map(|outcome, actor, context| {
            let found = outcome.map(|(found, chosen)| {
                if let Some(open) = &mut actor.open {
                    open.chosen = chosen;
                }
                found
            });
            // A full volume, for instance: nothing is being fetched then.
            if let Err(why) = actor.happened(Event::Checked(found), context) {
                drop(actor.happened(Event::Sealed(Err(why)), context));
            }
        }));
        self.remember_job(handle);
    }

    fn remember_job(&mut self, handle: SpawnHandle) {
        if let Some(open) = &mut self.open {
            open.job = Some(handle);
        }
    }

    fn install(&mut self, context: &mut Context<Self>) {
        let job = self.job();
        let Some(open) = &mut self.open else { return };
        let Some(chosen) = open.chosen.take() else { return };
        // Closed before it is opened anew: the kernel gives the slot to one at a time.
        open.ready = None;
        open.progress = Rc::default();
        open.fetching_since = Instant::now();
        let (store, progress, actor) = (open.store.clone(), Rc::clone(&open.progress), context.address());
        let written = move || drop(actor.try_send(Happened(Event::Written)));
        let installed = async move { job.install(chosen, &store, &progress, written).await };
        let handle = context.spawn(installed.into_actor(self).map(|outcome, actor, context| {
            let outcome = outcome.map(|standby| {
                if let Some(open) = &mut actor.open {
                    open.ready = Some(standby);
                }
            });
            drop(actor.happened(Event::Sealed(outcome), context));
        }));
        self.remember_job(handle);
    }

    /// Not to be given up once it began.
    fn arm(&mut self, context: &mut Context<Self>) {
        let ready = self.open.as_mut().and_then(|open| open.ready.take());
        let armed = async move {
            let mut standby = ready.ok_or("the standby slot is not open")?;
            install::blocking(move || standby.install().map_err(|error| error.to_string())).await
        };
        context.spawn(armed.into_actor(self).map(|outcome: Result<(), String>, actor, context| {
            drop(actor.happened(Event::Armed(outcome), context));
        }));
    }

    fn status(&self) -> UpdateStatus {
        let window = self.settings.window.map(|window| window.to_string());
        let Some(open) = &self.open else {
            let why = if self.settings.trust.is_some() { "the volume is not open yet" } else { NO_SIGNER };
            let why = Some(why.to_owned());
            // Known from the first moment, or somebody would take the node for updated.
            let trial = self.settings.slots.on_trial();
            return UpdateStatus {
                why,
                window,
                ..nothing(if trial { UpdateState::Trial } else { UpdateState::Idle })
            };
        };
        let machine = &open.machine;
        let state = machine.state();
        let fetching = state == UpdateState::Fetching;
        let progress = open.progress.borrow();
        let active = fetching || matches!(state, UpdateState::Verifying | UpdateState::Ready);
        UpdateStatus {
            window,
            why: machine.why().map(str::to_owned),
            target: machine.target().cloned(),
            newest: machine.newest().cloned(),
            progress: (active && progress.chunks > 0).then(|| Progress {
                seconds_left: seconds_left(&progress, open.fetching_since.elapsed()).filter(|_| fetching),
                ..progress.clone()
            }),
            rolled_back: machine.memory.given_up.last().cloned(),
            checked_seconds_ago: machine.checked_at().map(|at| (self.started.elapsed() - at).as_secs()),
            ..nothing(state)
        }
    }
}

fn nothing(state: UpdateState) -> UpdateStatus {
    UpdateStatus {
        state,
        why: None,
        target: None,
        newest: None,
        progress: None,
        rolled_back: None,
        window: None,
        checked_seconds_ago: None,
    }
}

/// By the chunks that are written; fetching and writing share the work.
fn seconds_left(progress: &Progress, so_far: Duration) -> Option<u64> {
    let left = progress.chunks.checked_sub(progress.chunks_done)?;
    (progress.chunks_done > 0).then(|| so_far.as_secs() * left / progress.chunks_done)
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
        let (custody, phase) = (self.links.facts.custody(), self.links.facts.node().phase);
        let Some(open) = &mut self.open else { return Err(OrderRefused::NotOpen) };
        // It must be known which services are well without the new release.
        if order == UpdateOrder::Apply && phase != Phase::Running {
            return Err(OrderRefused::NotNow(format!("the node is {}", phase.name())));
        }
        if order == UpdateOrder::Apply
            && let Some((custody, _)) = custody.filter(|(custody, _)| custody.state != CustodyState::Settled)
        {
            return Err(OrderRefused::NotNow(format!(
                "the volume key is being reshared ({})",
                custody.state
            )));
        }
        let actions = open.machine.order(order, version).map_err(OrderRefused::Denied)?;
        if actions.contains(&Action::Arm)
            && let Some(installed) = &mut open.machine.memory.installed
        {
            let services = self.links.facts.services().into_iter();
            // What an operator stopped starts again with the new release, and must be well in it.
            let sick =
                services.filter(|(_, service)| !service.healthy && service.state != ServiceState::Stopped);
            installed.sick = sick.map(|(name, _)| name).collect();
        }
        let done = self.carry_out(actions, context);
        if let Err(why) = &done {
            // Whatever was begun with it.
            drop(self.happened(Event::Armed(Err(why.clone())), context));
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
        drop(self.happened(Event::Good, context));
    }
}

impl Handler<GetSickBefore> for UpdateActor {
    type Result = actix::MessageResult<GetSickBefore>;

    fn handle(&mut self, _: GetSickBefore, _: &mut Self::Context) -> Self::Result {
        let installed = self.open.as_ref().and_then(|open| open.machine.memory.installed.as_ref());
        let runs = installed.filter(|installed| installed.root_hash == self.settings.root_hash);
        actix::MessageResult(runs.map(|installed| installed.sick.clone()).unwrap_or_default())
    }
}

impl Handler<Happened> for UpdateActor {
    type Result = ();

    fn handle(&mut self, Happened(event): Happened, context: &mut Self::Context) {
        drop(self.happened(event, context));
    }
}
