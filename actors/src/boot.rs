//! The boot actor carries out the decisions of `shared/lifecycle/machine.rs`, mostly by sending messages to
//! other actors, and publishes the phase and its reason to the console, the log and the facts. Its only own
//! I/O on the disk is to read, mark and erase the LUKS2 header.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::{
    Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture, fut,
};
use orama_protocol::agent::{ServiceStatus, UnlockStatus, WireguardStatus};
use orama_volume::{DataVolume, EarlyState, SealedRecord};

use crate::custody::{CustodyActor, OPEN_LIMIT, UntilOpen};
use crate::enroll::{EnrollActor, OpenEnrollment};
use crate::services::{ServicesActor, StartAll, StartEarly, StopAll};
use crate::shared::facts::{AlarmBook, Facts, KeyReports, LocalNode, ServiceStates};
use crate::shared::lifecycle::BootEvent;
use crate::shared::lifecycle::machine::{Action, Event, Phase, RETRY, State, Verdict, step};
use crate::shared::lifecycle::{Denied, ShutDown};
use crate::shared::ports::{Console, Power};
use crate::shared::supervise::{Link, RestartBook, until_answered};
use crate::unlock::UnlockActor;
use crate::wg::{GetWireguard, WgActor};

pub mod close;
pub(crate) mod execute;

use execute::withdraw_shares;

crate::shared::facts::claim_publisher!(Boot);

/// How long the volume may take to close, once the services have stopped, before the node goes down anyway.
pub(crate) const CLOSE_DOWN_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Clone)]
pub struct Links {
    pub enroll: Link<EnrollActor>,
    pub wg: Link<WgActor>,
    pub unlock: Link<UnlockActor>,
    pub custody: Link<CustodyActor>,
    pub services: Link<ServicesActor>,
    pub facts: Facts,
    pub restarts: RestartBook,
}

/// What the actor keeps of its [`Links`]. It publishes the phase and the header's identity, and raises alarms.
#[derive(Clone)]
struct Inputs {
    enroll: Link<EnrollActor>,
    wg: Link<WgActor>,
    unlock: Link<UnlockActor>,
    custody: Link<CustodyActor>,
    services: Link<ServicesActor>,
    restarts: RestartBook,
    node: LocalNode,
    alarms: AlarmBook,
    keys: KeyReports,
    states: ServiceStates,
}

impl From<Links> for Inputs {
    fn from(Links { enroll, wg, unlock, custody, services, restarts, facts }: Links) -> Self {
        let Facts { node, alarms, keys, states, .. } = facts;
        Self { enroll, wg, unlock, custody, services, restarts, node, alarms, keys, states }
    }
}

pub struct BootActor {
    inputs: Inputs,
    volume: Arc<dyn DataVolume>,
    console: Arc<dyn Console>,
    power: Arc<dyn Power>,
    state: State,
    enrolled: Option<Enrolled>,
}

/// The early state from the LUKS2 header, shared with the actors that need it.
#[derive(Clone)]
pub struct Enrolled {
    pub state: Arc<EarlyState>,
    pub sealed: Arc<SealedRecord>,
}

/// Makes the node leave its cluster: it marks the header, stops everything, erases the key slots and the
/// header, and reboots blank. The reply comes once the mark is durable and the guardians have deleted the
/// node's shares or timed out, because the gateway then removes the node from WireGuard.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), LeaveRefused>")]
pub struct Leave {
    pub why: String,
}

#[derive(Debug, thiserror::Error)]
pub enum LeaveRefused {
    #[error("the node is {}, not running", .0.name())]
    NotNow(Phase),
    #[error("cannot mark the header: {0}")]
    Mark(String),
}

/// Asks for the part of `GET /v1/agent/status` that is not a property of the machine or the image.
#[derive(Debug, Message)]
#[rtype(result = "NodeStatus")]
pub struct GetStatus;

#[derive(Clone, Debug)]
pub struct NodeStatus {
    pub node_id: Option<String>,
    pub phase: Phase,
    pub reason: String,
    pub healthy: bool,
    pub wireguard: Option<WireguardStatus>,
    pub unlock: Option<UnlockStatus>,
    pub alarms: Vec<String>,
    pub services: BTreeMap<String, ServiceStatus>,
    pub actor_restarts: BTreeMap<String, u32>,
}

impl BootActor {
    pub fn new(
        links: impl Into<Links>,
        volume: Arc<dyn DataVolume>,
        console: Arc<dyn Console>,
        power: Arc<dyn Power>,
    ) -> Self {
        Self {
            inputs: Inputs::from(links.into()),
            volume,
            console,
            power,
            state: State::default(),
            enrolled: None,
        }
    }

    fn apply(&mut self, event: Event, context: &mut Context<Self>) -> Verdict {
        let step = step(&self.state, event.clone());
        if let Verdict::Denied(why) = &step.verdict {
            tracing::info!("boot: {event:?} denied: {why}");
        }
        let changed = (step.state.phase, &step.state.reason) != (self.state.phase, &self.state.reason);
        self.state = step.state;
        if changed {
            self.publish();
        }
        for action in step.actions {
            self.execute(action, context);
        }
        step.verdict
    }

    fn publish(&self) {
        let (phase, reason) = (self.state.phase, self.state.reason.as_str());
        self.inputs.node.publish_phase(PUBLISHER, phase, reason);
        // Console lines also go to the agent's log, so this needs no separate log call. Later boots, also of
        // other releases, read the phase from the boot record, so the start of this line is a stored format.
        self.console.line(&format!("phase {}: {reason}", phase.name()));
    }

    fn deliver<A, M>(&self, to: &Link<A>, message: M, context: &mut Context<Self>)
    where
        A: Actor<Context = Context<A>> + Handler<M>,
        M: Message<Result = ()> + Clone + Send + 'static,
    {
        let to = to.clone();
        context.spawn(async move { until_answered(|| to.ask(message.clone())).await }.into_actor(self));
    }

    fn execute(&mut self, action: Action, context: &mut Context<Self>) {
        match action {
            Action::Probe => self.probe(context),
            Action::Retry => {
                context.notify_later(BootEvent(Event::RetryDue), RETRY);
            }
            Action::OpenEnrollment => self.deliver(&self.inputs.enroll, OpenEnrollment, context),
            Action::BringUpMesh => self.bring_up_mesh(context),
            Action::StartEarly => self.deliver(&self.inputs.services, StartEarly, context),
            Action::StopEarly { why } => self.deliver(&self.inputs.services, StopAll { why }, context),
            Action::Unlock => self.unlock(context),
            Action::Mount => self.mount(context),
            Action::StartServices => self.deliver(&self.inputs.services, StartAll, context),
            Action::CloseDown => self.close_down(context),
            Action::Erase => self.erase(context),
            Action::Exit { exit, why } => self.exit(exit, &why),
            Action::Alarm(text) => self.inputs.alarms.raise_until_reboot(&text),
            Action::AnnounceSpawned => self.console.line("all services spawned"),
        }
    }
}

impl Actor for BootActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        if let Some(event) = self.resumed() {
            self.apply(event, context);
            return;
        }
        self.publish();
        self.apply(Event::Started, context);
    }
}

impl Handler<BootEvent> for BootActor {
    type Result = actix::MessageResult<BootEvent>;

    fn handle(&mut self, BootEvent(event): BootEvent, context: &mut Self::Context) -> Self::Result {
        actix::MessageResult(self.apply(event, context))
    }
}

impl Handler<ShutDown> for BootActor {
    type Result = Result<(), Denied>;

    fn handle(&mut self, message: ShutDown, context: &mut Self::Context) -> Self::Result {
        match self.apply(Event::ShutDown { exit: message.exit, why: message.why }, context) {
            Verdict::Accepted | Verdict::Ignored => Ok(()),
            Verdict::Denied(why) => Err(Denied(why)),
        }
    }
}

impl Handler<Leave> for BootActor {
    type Result = ResponseActFuture<Self, Result<(), LeaveRefused>>;

    fn handle(&mut self, Leave { why }: Leave, _: &mut Self::Context) -> Self::Result {
        match self.state.phase {
            Phase::Leaving => {
                return Box::pin(withdraw_shares(self.inputs.clone()).into_actor(self).map(|_, _, _| Ok(())));
            }
            phase if !phase.may_run_services() => {
                return Box::pin(fut::ready(Err(LeaveRefused::NotNow(phase))));
            }
            _ => {}
        }
        let volume = Arc::clone(&self.volume);
        let custody = self.inputs.custody.clone();
        let mark = async move {
            // Let the custody actor read the header first, so that it knows which guardians have shares. If
            // that times out, the node still leaves, and warns that shares may be left behind.
            let _ = tokio::time::timeout(OPEN_LIMIT, until_answered(|| custody.ask(UntilOpen))).await;
            orama_runtime::blocking(move || volume.mark_leaving()).await
        };
        let marked = mark.into_actor(self).map(|marked, actor, context| {
            let problem = match marked {
                Ok(Ok(())) => {
                    actor.console.line("this node leaves its cluster: its data and its identity are erased");
                    actor.apply(Event::Leave { why }, context);
                    return Ok(());
                }
                Ok(Err(error)) => crate::describe(&error),
                Err(_) => "a blocking volume call panicked".to_owned(),
            };
            Err(LeaveRefused::Mark(problem))
        });
        Box::pin(marked.then(|marked, actor, _| {
            let inputs = actor.inputs.clone();
            fut::wrap_future::<_, Self>(async move {
                if marked.is_ok() {
                    withdraw_shares(inputs).await;
                }
                marked
            })
        }))
    }
}

impl Handler<GetStatus> for BootActor {
    type Result = ResponseActFuture<Self, NodeStatus>;

    fn handle(&mut self, _: GetStatus, _: &mut Self::Context) -> Self::Result {
        let inputs = self.inputs.clone();
        Box::pin(fut::wrap_future(async move {
            let wireguard = match inputs.node.get().identity {
                Some(_) => inputs.wg.ask(GetWireguard).await.ok().and_then(Result::ok),
                None => None,
            };
            status(&inputs, wireguard)
        }))
    }
}

fn status(inputs: &Inputs, wireguard: Option<WireguardStatus>) -> NodeStatus {
    let node = inputs.node.get();
    let services = inputs.states.services();
    let panics = inputs.restarts.read();
    NodeStatus {
        node_id: node.identity.map(|identity| identity.node_id),
        healthy: node.phase == Phase::Running && services.values().all(|service| service.healthy),
        phase: node.phase,
        reason: node.reason,
        wireguard,
        unlock: inputs.keys.unlock(),
        alarms: node.alarms,
        services,
        actor_restarts: panics.into_iter().map(|(actor, panics)| (actor, panics.count)).collect(),
    }
}
