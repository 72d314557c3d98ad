//! TrialsActor: tries a new network, profile or release, and reverts it if it fails. `machine` runs a network
//! or profile trial, `turn` orders these among the nodes, and `release` judges a release. The settings actor
//! stores the outcomes. If a panic interrupts a trial, the restarted actor reverts it and then repeats it.

mod machine;
mod peers;
mod release;
mod turn;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, Message, WrapFuture};
use orama_protocol::trials::{Trial, Turn};
use tokio::sync::watch;
use tokio::time::sleep;

use self::machine::{Action, Checked, Event, Machine};
pub use self::peers::{Answer, MeshPeers, Peers};
pub use self::release::{BootEntry, Count, RELEASE_CHECK, ReleaseTrial};
use self::turn::{Stage, Survey, is_stopped};
use crate::services::{RestartServiceBecause, ServicesActor};
use crate::settings::{
    self, Change, Changes, Kind, Network, Outcome, Reconcile, Run, Runs, SettingsActor, on_change,
};
use crate::shared::facts::{
    Active, AlarmBook, LocalCopies, LocalImages, LocalNode, ServicePlacement, ServiceProfiles, ServiceStates,
};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::refusals::RefusalBook;
use crate::shared::supervise::{Link, RestartBook, supervise_forever, until_answered};

crate::shared::facts::claim_publisher!(Trials);

/// How long peers have to answer on a new network before the node reverts to the old one.
pub const NETWORK_TRIAL: Duration = Duration::from_secs(60);
/// How long a service must stay healthy with a new profile on the first nodes. The other timeouts of a
/// profile trial are multiples or fractions of this trial limit.
pub const PROFILE_TRIAL: Duration = Duration::from_secs(60);

const _: () = {
    let least = orama_protocol::trials::TRIAL_NOTICE.as_secs() * turn::NOTICE_DIVISOR as u64;
    assert!(NETWORK_TRIAL.as_secs() >= least && PROFILE_TRIAL.as_secs() >= least);
};

/// Sent when the settings actor has updated the changes that need a trial.
#[derive(Clone, Message)]
#[rtype(result = "()")]
struct ChangesUpdated;

/// The subjects that the actor uses. It publishes the turns and the profile on trial, and clears refusals that a
/// new profile allows.
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
    images: LocalImages,
    states: ServiceStates,
    refusals: RefusalBook,
}

impl From<&settings::Setup> for Inputs {
    fn from(of: &settings::Setup) -> Self {
        let settings::Inputs { node, alarms, profiles, placement, images, states, .. } = of.inputs.clone();
        let (copies, refusals) = of.for_trials.clone();
        Self { node, alarms, profiles, placement, copies, images, states, refusals }
    }
}

/// The handles and state from which the actor is built, again after each panic.
pub(crate) struct Setup<P> {
    inputs: Inputs,
    services: Link<ServicesActor>,
    settings: Link<SettingsActor>,
    peers: P,
    network: Option<Network>,
    profile_limit: Duration,
    /// The release trial, if the running release is on trial.
    release: Option<ReleaseTrial>,
    changes: watch::Receiver<Changes>,
    runs: watch::Sender<Runs>,
}

pub struct TrialsActor<P> {
    setup: Rc<Setup<P>>,
    /// The machine of each trial, with a unique number so that events for a cancelled machine can be dropped.
    machines: BTreeMap<Trial, (u64, Machine)>,
    started: u64,
}

/// Starts the settings actor, which reads the volume on `Load`, and the trials actor for its changes.
/// `profile_limit` is [`PROFILE_TRIAL`] on a real node.
pub fn start<P: Peers + 'static>(
    (settings_link, trials_link): (&Link<SettingsActor>, &Link<TrialsActor<P>>),
    settings: settings::Setup,
    peers: P,
    profile_limit: Duration,
    release: Option<ReleaseTrial>,
    book: &RestartBook,
) {
    let trials =
        Setup { settings: settings_link.clone(), ..Setup::new(&settings, peers, profile_limit, release) };
    let (settings, trials) = (Rc::new(settings), Rc::new(trials));
    supervise_forever("settings", settings_link, book, move || SettingsActor::new(Rc::clone(&settings)));
    supervise_forever("trials", trials_link, book, move || TrialsActor::new(Rc::clone(&trials)));
}

impl<P: Peers + 'static> TrialsActor<P> {
    fn new(setup: Rc<Setup<P>>) -> Self {
        Self { setup, machines: BTreeMap::new(), started: 0 }
    }

    /// Cancels waiting trials whose change is no longer wanted, and starts a machine for each new change.
    fn follow_changes(&mut self, context: &mut Context<Self>) {
        let setup = Rc::clone(&self.setup);
        let changes = setup.changes.borrow().clone();
        self.machines.retain(|trial, (_, machine)| {
            let is_wanted =
                changes.get(trial).is_some_and(|change| change.sequence == machine.change.sequence);
            is_wanted || setup.runs.borrow().contains_key(trial)
        });
        setup
            .inputs
            .profiles
            .edit_turns(PUBLISHER, |turns| turns.retain(|trial, _| self.machines.contains_key(trial)));
        for (trial, change) in changes {
            if let Some(limit) = setup.limit(&trial).filter(|_| !self.machines.contains_key(&trial)) {
                self.add(Machine::start(change, limit), context);
            }
        }
    }

    fn add(&mut self, (machine, actions): (Machine, Vec<Action>), context: &mut Context<Self>) {
        let change = machine.change.clone();
        self.started += 1;
        self.machines.insert(change.trial(), (self.started, machine));
        actions.into_iter().for_each(|action| self.execute(self.started, &change, action, context));
    }

    fn execute(&self, number: u64, change: &Change, action: Action, context: &mut Context<Self>) {
        let (setup, trial) = (Rc::clone(&self.setup), change.trial());
        let record = |outcome| {
            setup.runs.send_modify(|runs| {
                drop(runs.insert(change.trial(), Run { change: change.clone(), outcome }))
            });
        };
        match action {
            Action::Show(turn) => setup.show(trial, turn),
            Action::Begin => record(None),
            Action::Apply => setup.switch(&change.kind, None),
            Action::Revert(why) => setup.switch(&change.kind, Some(&why)),
            Action::Poll(pause, stage) => {
                self.observe(number, trial, pause, context, async move |setup, trial| {
                    setup.poll(trial, stage).await
                });
            }
            Action::Ping(pause) => {
                self.observe(number, trial, pause, context, async |setup, _| setup.ping().await)
            }
            Action::Check(pause) => {
                self.observe(number, trial, pause, context, async |setup, it| setup.check(it))
            }
            Action::End(outcome) => {
                if let Some(service) = trial.service() {
                    setup.inputs.profiles.publish_on_trial(PUBLISHER, service, false);
                }
                if let (Outcome::Confirmed, Kind::Profile { new, .. }) = (&outcome, &change.kind) {
                    setup.inputs.refusals.forget_allowed(&new.policy);
                }
                record(Some(outcome));
                // Other nodes must keep waiting until the outcome is reported. The request is repeated, as
                // the settings actor may be restarting.
                let reported = async move { until_answered(|| setup.settings.ask(Reconcile)).await };
                context.spawn(reported.into_actor(self).map(move |(), actor, context| {
                    actor.setup.runs.send_modify(|runs| drop(runs.remove(&trial)));
                    actor.setup.inputs.profiles.edit_turns(PUBLISHER, |turns| drop(turns.remove(&trial)));
                    actor.machines.remove(&trial);
                    actor.follow_changes(context);
                }));
            }
        }
    }

    /// Runs `observe` after `pause`, and feeds its event to the machine with this number.
    fn observe(
        &self,
        number: u64,
        trial: Trial,
        pause: Duration,
        context: &mut Context<Self>,
        observe: impl AsyncFnOnce(&Setup<P>, &Trial) -> Event + 'static,
    ) {
        let setup = Rc::clone(&self.setup);
        let observed = async move {
            sleep(pause).await;
            (observe(&setup, &trial).await, trial)
        };
        context.spawn(observed.into_actor(self).map(move |(event, trial), actor, context| {
            // Apply the latest changes first, so that a trial that has just been withdrawn does not begin.
            actor.follow_changes(context);
            if let Some((_, machine)) =
                actor.machines.get_mut(&trial).filter(|(current, _)| *current == number)
            {
                let (actions, change) = (machine.step(event, orama_runtime::now()), machine.change.clone());
                actions.into_iter().for_each(|action| actor.execute(number, &change, action, context));
            }
        }));
    }
}

impl<P: Peers> Setup<P> {
    fn new(of: &settings::Setup, peers: P, profile_limit: Duration, release: Option<ReleaseTrial>) -> Self {
        let (inputs, services, network) = (of.into(), of.services.clone(), of.network.clone());
        let (settings, changes, runs) = (Link::default(), of.changes.subscribe(), of.runs.clone());
        Self { inputs, services, settings, peers, network, profile_limit, release, changes, runs }
    }

    /// Returns the trial's time limit, or `None` if this node cannot run such a trial.
    fn limit(&self, trial: &Trial) -> Option<Duration> {
        trial
            .service()
            .map_or(self.network.as_ref().map(|network| network.limit), |_| Some(self.profile_limit))
    }

    fn show(&self, trial: Trial, turn: Turn) {
        self.inputs.profiles.edit_turns(PUBLISHER, |turns| {
            if let (Trial::Network, Turn::Waiting(why)) = (&trial, &turn)
                && turns.get(&trial) != Some(&turn)
            {
                tracing::info!("the new network is not tried yet: {why}");
            }
            turns.insert(trial, turn);
        });
    }

    /// Switches to the new network or profile, or back to the old one if `failure` is given.
    fn switch(&self, kind: &Kind, failure: Option<&str>) {
        match (kind, failure) {
            (Kind::Network { old, new, .. }, _) => {
                let to = if failure.is_some() { old } else { new };
                self.network.iter().for_each(|network| network.switch("switching to network", to.clone()));
            }
            (Kind::Profile { old, .. }, Some(why)) => {
                self.inputs.profiles.publish_on_trial(PUBLISHER, &old.policy.name, false);
                self.restart(old, format!("reverting its profile: {why}"));
            }
            (Kind::Profile { new, .. }, None) => {
                let revision = new.revision.as_deref().unwrap_or("of the release");
                let why = match new.root.image() {
                    Some(image) => format!("trying image {:.12}", image.to_string()),
                    None => format!("trying profile {revision} in {} mode", new.mode()),
                };
                self.inputs.profiles.publish_on_trial(PUBLISHER, &new.policy.name, true);
                self.restart(new, why);
            }
        }
    }

    /// Activates the profile and restarts the service. A stopped service stays stopped, and gets the profile
    /// at its next start.
    fn restart(&self, active: &Active, why: String) {
        let name = &active.policy.name;
        self.inputs.profiles.publish_trial_profile(PUBLISHER, active.clone());
        if self.inputs.states.services().get(name).is_some_and(|status| !is_stopped(status))
            && let Err(error) = self.services.tell(RestartServiceBecause { name: name.clone(), why })
        {
            tracing::warn!(service = name, "cannot restart the service with another profile: {error}");
        }
    }

    fn own(&self) -> Ipv4Addr {
        self.inputs.node.get().identity.map_or(Ipv4Addr::UNSPECIFIED, |identity| identity.wg_ip)
    }

    async fn poll(&self, trial: &Trial, stage: Stage) -> Event {
        let inputs = &self.inputs;
        // A profile trial asks about its own service. A network trial asks about all services, but only once
        // this node is next in line.
        let is_asked = |name: &String| trial.service().map_or(stage != Stage::Queued, |own| own == name);
        let asked: Vec<String> = inputs.profiles.in_use().into_keys().filter(is_asked).collect();
        let peers = peers::poll(&self.peers, &asked).await;
        let group = |name: String| {
            let cluster = &inputs.profiles.policy(&name)?.cluster;
            let nodes = peers.iter().flat_map(BTreeMap::keys).copied();
            let nodes = nodes
                .filter(|node| inputs.placement.runs_on(&orama_protocol::node_id(*node), &name))
                .collect();
            (!cluster.join.is_empty() || cluster.membership.is_some()).then_some((name, nodes))
        };
        let groups = asked.into_iter().filter_map(group).collect();
        let (phase, trials, services) =
            (inputs.node.get().phase, inputs.profiles.trials(), inputs.states.services());
        let sites = inputs.placement.shared_sites().into_keys().filter(|it| {
            inputs.profiles.policy(it).is_some_and(|it| it.public_port().is_some() && !it.overlaps())
        });
        let is_placed = |node: &Ipv4Addr| {
            trial.service().is_some_and(|it| inputs.placement.runs_on(&orama_protocol::node_id(*node), it))
        };
        let placed = peers.iter().flat_map(BTreeMap::keys).copied().filter(is_placed).collect();
        Event::Polled(Survey {
            own: self.own(),
            peers,
            phase,
            trials,
            services,
            groups,
            sites: sites.collect(),
            is_standby: trial.service().is_some_and(|service| inputs.placement.is_standby(service)),
            placed,
        })
    }

    async fn ping(&self) -> Event {
        let Some(network) = self.network.as_ref().filter(|it| it.uplink.is_up()) else {
            return Event::Pinged(None);
        };
        let members = self.inputs.node.get().members.iter().map(|member| member.wg_ip).collect();
        Event::Pinged(Some(network.uplink.ping(self.own(), members).await))
    }

    fn check(&self, trial: &Trial) -> Event {
        let name = trial.service().unwrap_or_default();
        let status = self
            .inputs
            .states
            .services()
            .remove(name)
            .filter(|_| self.inputs.node.get().phase == Phase::Running);
        let failing = self.inputs.profiles.failing(name);
        Event::Checked(Box::new(Checked {
            status,
            blocked: self.inputs.refusals.first_blocked(name),
            failing,
        }))
    }
}

impl<P: Peers + 'static> Actor for TrialsActor<P> {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let setup = Rc::clone(&self.setup);
        let runs = setup.runs.borrow().clone();
        setup
            .inputs
            .profiles
            .edit_turns(PUBLISHER, |turns| turns.retain(|trial, _| runs.contains_key(trial)));
        for (trial, Run { change, outcome }) in runs {
            let limit = setup.limit(&trial).unwrap_or_default();
            self.add(Machine::resume(change, outcome, limit, orama_runtime::now()), context);
        }
        context.add_message_stream(on_change(&setup.inputs.node, setup.changes.clone(), ChangesUpdated));
        let release = async move {
            if let Some(release) = &setup.release {
                release.run(&setup.inputs).await;
            }
        };
        context.spawn(release.into_actor(self));
    }
}

impl<P: Peers + 'static> Handler<ChangesUpdated> for TrialsActor<P> {
    type Result = ();

    fn handle(&mut self, _: ChangesUpdated, context: &mut Self::Context) {
        self.follow_changes(context);
    }
}

#[cfg(test)]
mod machine_tests;
#[cfg(test)]
pub(crate) mod tests;
