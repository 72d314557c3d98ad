//! SettingsActor: keeps the node at the owner's settings. It publishes them, owns the list of services, starts
//! and stops these as `placement` says, hands a new network or profile to the trials actor, and stores and
//! reports the outcomes. `machine` makes the decisions. Its state is kept outside the actor and replaced only
//! after a complete step, so a panic loses no outcome.

mod change;
mod keeper;
mod kept;
mod latest;
mod list;
mod machine;
mod placement;
mod profile;
mod store;

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::{Actor, ActorFutureExt, AsyncContext, AtomicResponse, Context, Handler, Message, WrapFuture};
use futures_util::stream::{Stream, StreamExt as _, unfold};
use orama_config::network::UplinkConfig;
use orama_protocol::agent::ServiceState;
use orama_protocol::alarms::{AlarmName, AlarmPrefix};
use orama_protocol::peers::is_heard;
use orama_protocol::profiles::ProfileChange;
use orama_protocol::trials::Trial;
use tokio::sync::watch;

pub(crate) use self::change::{Change, Changes, Kind, Outcome, Run, Runs};
pub use self::keeper::Keeper;
use self::keeper::NetworkReport;
pub use self::kept::Seeded;
use self::latest::Latest;
use self::machine::Machine;
use self::placement::Placer;
pub use self::placement::Shipped;
use self::profile::{Profile, ProfileReport};
use self::store::{Files, KEPT_FILE, profile_file};
use crate::describe;
use crate::services::{RestartServiceBecause, ServicesActor, StartService};
use crate::shared::facts::origin::Origin;
use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, LocalCopies, LocalImages, LocalNode, OwnerDecisions, Secrets,
    ServicePlacement, ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::lifecycle::Load;
use crate::shared::lifecycle::machine::Phase;
use crate::shared::ports::{BootPartition, Console, Uplink};
use crate::shared::refusals::RefusalBook;
use crate::shared::roles::NodeRoles;
use crate::shared::supervise::{Link, lock};
use crate::wg::{GetWireguard, WgActor};

crate::shared::facts::claim_publisher!(Settings);

/// A locked node that hears no peer for this multiple of the trial limit switches to its alternative network.
const LOCKED_LIMITS: u32 = 5;
const RETRY: Duration = Duration::from_secs(60);
/// The interval at which a promoted node checks whether it has received the cluster secret, and at which a removed
/// service is checked for having ended.
const POLL: Duration = Duration::from_secs(1);

/// Applies the latest settings and the outcomes of trials. The reply comes once they are stored and reported.
#[derive(Clone, Message)]
#[rtype(result = "()")]
pub(crate) struct Reconcile;

/// Recomputes which services run here, because the roles of the nodes may have changed.
#[derive(Clone, Message)]
#[rtype(result = "()")]
struct Place;

/// A handle for switching the machine's network. The settings actor switches it before the unlock, and the
/// trials actor afterwards.
#[derive(Clone)]
pub struct Network {
    pub(crate) uplink: Rc<dyn Uplink>,
    console: Arc<dyn Console>,
    wg: Link<WgActor>,
    pub(crate) limit: Duration,
}

/// The subjects that the actor uses. It publishes the settings, the profiles and the placement, tells the statements
/// whether to keep their secrets, and raises alarms.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub node: LocalNode,
    pub alarms: AlarmBook,
    membership: ClusterMembership,
    decisions: OwnerDecisions,
    statements: Statements,
    secrets: Secrets,
    pub profiles: ServiceProfiles,
    pub placement: ServicePlacement,
    pub images: LocalImages,
    pub states: ServiceStates,
    roles: NodeRoles,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        Self {
            node: facts.node.clone(),
            alarms: facts.alarms.clone(),
            membership: facts.membership.clone(),
            decisions: facts.decisions.clone(),
            statements: facts.statements.clone(),
            secrets: facts.secrets.clone(),
            profiles: facts.profiles.clone(),
            placement: facts.placement.clone(),
            images: facts.images.clone(),
            states: facts.states.clone(),
            roles: facts.into(),
        }
    }
}

/// The handles and state from which the actor is built, again after each panic.
pub struct Setup {
    pub(crate) inputs: Inputs,
    /// The further subjects of the trials actor, which is built from this.
    pub(crate) for_trials: (LocalCopies, RefusalBook),
    pub(crate) services: Link<ServicesActor>,
    pub partition: Option<Arc<dyn BootPartition>>,
    pub network: Option<Network>,
    /// The pause before a failed write is retried.
    pub(crate) retry: Duration,
    pub(crate) changes: watch::Sender<Changes>,
    pub(crate) runs: watch::Sender<Runs>,
    pub(crate) state: State,
}

/// The state that survives a restart of the actor.
#[derive(Clone)]
pub(crate) struct State {
    machine: Arc<Mutex<Machine>>,
    files: Arc<Files>,
}

pub struct SettingsActor {
    setup: Rc<Setup>,
    /// Whether a timer is set to retry a write. `is_polling` is the same for [`POLL`].
    is_retrying: bool,
    is_polling: bool,
}

impl State {
    pub fn load(&self, inputs: &Inputs) {
        let (latest, node_id) = latest_of(inputs);
        self.step(|machine| {
            if let Some(keeper) = &mut machine.keeper {
                keeper.load(self.files.load(KEPT_FILE));
                inputs.decisions.publish_settings(PUBLISHER, keeper.resolve(&latest, &node_id));
            }
            for profile in machine.profiles.iter_mut().filter(|it| it.origin == Origin::Release) {
                profile.load(self.files.load(&profile_file(profile.name())));
                profile.take_first_credentials(&latest);
                inputs.profiles.publish_stored_profile(PUBLISHER, profile.active.clone());
            }
        });
        self.follow_declarations(inputs, &latest, &Runs::new()).publish(inputs, &latest);
        // Without readable declarations, no service is known to be removed.
        if let Some(declared) = &latest.declarations {
            let listed = Vec::from_iter(lock(&self.machine).profiles.iter().map(|it| it.name().to_owned()));
            let is_listed = |name: &str| {
                declared.contains_key(name)
                    || latest.awaited.contains(name)
                    || listed.iter().any(|it| it == name)
            };
            if let Err(why) = self.files.clear_removed(is_listed) {
                tracing::error!(
                    "cannot delete a removed service's credentials: {why}; the next boot tries again"
                );
            }
        }
    }

    /// Publishes the list of services if it has changed, and returns those that the settings place.
    fn follow_declarations(&self, inputs: &Inputs, latest: &Latest, runs: &Runs) -> Placer {
        let stored = |name: &str| self.files.load(&profile_file(name));
        let has_ended = |name: &str| {
            inputs.states.is_at_rest(name)
                && !inputs.states.has_running_task(name)
                && !runs.contains_key(&Trial::Profile(name.into()))
        };
        self.step(|machine| {
            let unlisted = machine.unlisted.clone();
            if machine.follow_declarations(latest, stored, has_ended) {
                inputs
                    .profiles
                    .publish_list(PUBLISHER, machine.profiles.iter().map(Profile::listed).collect());
            }
            for name in unlisted.keys().chain(machine.unlisted.keys()) {
                let text =
                    machine.unlisted.get(name).map(|why| format!("{why}; run `orama service remove {name}`"));
                inputs.alarms.raise_or_clear(AlarmPrefix::DECLARATION.of(name), text);
            }
            let placed = machine.profiles.iter().filter(|profile| profile.origin.may_run());
            Placer::new(placed.map(|profile| &profile.shipped), self.files.root())
        })
    }

    fn step<T>(&self, step: impl FnOnce(&mut Machine) -> T) -> T {
        let mut machine = lock(&self.machine).clone();
        let result = step(&mut machine);
        *lock(&self.machine) = machine;
        result
    }
}

/// Returns the latest settings, with any credentials that a worker has fetched, and this node's id.
fn latest_of(Inputs { node, statements, secrets, .. }: &Inputs) -> (Latest, String) {
    let node_id = node.variables().map(|variables| variables.node_id).unwrap_or_default();
    let merged = statements.settings();
    let mut fetched =
        merged.as_ref().map(|it| secrets.fetched_credentials(&it.credentials_sha256)).unwrap_or_default();
    let mut latest = match merged {
        Ok(merged) => Latest::of(&merged),
        Err(why) => Latest::unreadable(statements.statement(Latest::KIND), why),
    };
    for (service, values) in latest.credentials.iter_mut().filter(|(_, values)| values.is_none()) {
        *values = fetched.remove(service);
    }
    (latest, node_id)
}

/// Returns a stream that yields `message` at once and after each change. Each item waits until the volume is
/// ready.
pub(crate) fn on_change<T, M: Clone>(
    node: &LocalNode,
    mut changes: watch::Receiver<T>,
    message: M,
) -> impl Stream<Item = M> + use<T, M> {
    changes.mark_changed();
    unfold((changes, node.watch(), message), async |(mut changes, mut node, message)| {
        changes.changed().await.ok()?;
        node.wait_for(|node| node.volume_ready).await.ok()?;
        Some((message.clone(), (changes, node, message)))
    })
}

impl Network {
    /// `limit` is how long peers may take to answer on a new network.
    pub fn new(
        uplink: Rc<dyn Uplink>,
        console: Arc<dyn Console>,
        wg: Link<WgActor>,
        limit: Duration,
    ) -> Self {
        Self { uplink, console, wg, limit }
    }

    /// Switches to `network`, and prints it on the console after the words in `why`.
    pub(crate) fn switch(&self, why: &str, network: UplinkConfig) {
        let text = kept::describe_network(&network);
        self.uplink.apply(network);
        self.console.line(&format!("settings: {why} {text}"));
    }
}

impl Setup {
    /// Registers the release's profiles. The stored settings take effect only with [`Load`].
    pub fn new(
        facts: &Facts,
        services: &Link<ServicesActor>,
        keeper: Option<Keeper>,
        shipped: &[Shipped],
        volume_root: &Path,
    ) -> Self {
        let pinned = Placer::new(shipped.iter(), volume_root).pinned;
        let profile = |shipped: &Shipped| Profile::new(shipped.clone(), pinned[&shipped.policy.name].clone());
        let profiles = Vec::from_iter(shipped.iter().map(profile));
        facts.profiles.publish_list(PUBLISHER, profiles.iter().map(Profile::listed).collect());
        let machine = Arc::new(Mutex::new(Machine {
            keeper,
            profiles,
            listed_for: Default::default(),
            unlisted: BTreeMap::new(),
        }));
        let state = State { machine, files: Arc::new(Files::new(volume_root)) };
        let (inputs, services, (changes, runs)) = (facts.into(), services.clone(), Default::default());
        let for_trials = (facts.copies.clone(), facts.refusals.clone());
        Self {
            inputs,
            for_trials,
            services,
            partition: None,
            network: None,
            retry: RETRY,
            changes,
            runs,
            state,
        }
    }

    /// Alternates between two networks while the node is locked and hears no peer. Whichever works keeps the
    /// node reachable, for example after it was moved to an address that failed earlier.
    async fn alternate_while_locked(self: Rc<Self>) {
        let has_other =
            lock(&self.state.machine).keeper.as_ref().is_some_and(|keeper| keeper.other.is_some());
        let Some(network) = self.network.as_ref().filter(|_| has_other) else { return };
        let (mut node, pause) = (self.inputs.node.watch(), LOCKED_LIMITS * network.limit);
        while tokio::time::timeout(pause, node.wait_for(|it| it.volume_ready)).await.is_err() {
            let mesh = network.wg.ask(GetWireguard).await;
            let hears = matches!(mesh, Ok(Ok(mesh)) if mesh.peers.iter().any(is_heard));
            // Require an identity: a node that has left still has its files on the boot partition, and may be
            // enrolling again.
            let now = self.inputs.node.get();
            let is_locked = now.identity.is_some() && now.phase != Phase::Provisioning && !now.volume_ready;
            if is_locked
                && !hears
                && let Some(other) = self.state.step(|machine| machine.keeper.as_mut().map(Keeper::alternate))
            {
                self.apply_dhcp_beside();
                network.switch("no peer answers; trying", other);
            }
        }
    }

    fn apply_dhcp_beside(&self) {
        if let Some(network) = &self.network {
            let fixed = lock(&self.state.machine).keeper.as_ref().and_then(Keeper::beside_dhcp);
            network.uplink.set_dhcp_beside(fixed);
        }
    }

    /// Stores and publishes the network state, and returns whether it was stored. The boot partition is
    /// written even if the volume is full, since the next boot needs its network.
    async fn report_network(
        &self,
        NetworkReport { for_volume, for_partition, mut in_use }: NetworkReport,
    ) -> bool {
        let partition = self.partition.clone();
        let written = self.write(move |files| {
            let Some(partition) = partition else { return Ok(()) };
            let in_volume = files.write(KEPT_FILE, &Some(for_volume));
            store::write_partition(&*partition, &for_partition)?;
            in_volume.map_err(|why| format!("cannot store the settings: {why}"))
        });
        let failure = written.await.err();
        in_use.problems.extend(failure.clone());
        let text = in_use.problems.first().map(|problem| format!("{problem}; see `orama config status`"));
        self.inputs.alarms.raise_or_clear(AlarmName::SETTINGS, text);
        self.inputs.decisions.publish_settings_in_use(PUBLISHER, in_use);
        failure.is_none()
    }

    /// Publishes the service's credentials. If they have changed, a failed service is started, since it may
    /// have failed for lack of them. One that runs is restarted if it has inherited a stable secret.
    fn publish_credentials(&self, ProfileReport { service, stored, .. }: &ProfileReport) {
        let state = || self.inputs.states.services().get(service).map(|status| status.state);
        let before =
            self.inputs.profiles.active(service).map_or(0, |active| active.credentials.inherited().count());
        if !self.inputs.profiles.publish_credentials(PUBLISHER, service, &stored.credentials) {
            return;
        }
        let (name, has_inherited) = (service.clone(), stored.credentials.inherited().count() > before);
        match state() {
            // If this message is lost, the service's next try starts it.
            Some(ServiceState::Backoff | ServiceState::Failed) => {
                _ = self.services.tell(StartService { name })
            }
            Some(ServiceState::Preparing | ServiceState::Starting | ServiceState::Running)
                if has_inherited =>
            {
                let why = "it has inherited a stable secret".into();
                if self.services.tell(RestartServiceBecause { name, why }).is_err() {
                    tracing::error!(service, "cannot restart the service with its stable secret; restart it");
                }
            }
            Some(_) | None => {}
        }
    }

    async fn report_profile(
        &self,
        ProfileReport { service, stored, sequence, record, change, detail, is_behind, is_leaving, .. }: ProfileReport,
    ) -> bool {
        let (file, alarm) = (profile_file(&service), AlarmPrefix::PROFILE.of(&service));
        let removed = is_leaving.then(|| service.clone());
        let store = move |files: &Files| {
            if let Some(service) = removed {
                files.forget_job(&service)?;
            }
            files.write(&file, &stored)
        };
        let written = self.write(store).await;
        let failure = written.err().map(|why| format!("{why}, so a reboot would repeat the trial"));
        // `Stopped` raises no alarm, since the node on which the trial failed has already raised one.
        let has_failed = matches!(change, ProfileChange::Reverted | ProfileChange::Refused);
        let text =
            |why| format!("settings of {service} ({}): {why}; see `orama service status`", change.as_str());
        self.inputs
            .alarms
            .raise_or_clear(alarm, detail.as_ref().filter(|_| has_failed).or(failure.as_ref()).map(text));
        self.inputs.profiles.publish_progress(
            PUBLISHER,
            &service,
            [sequence, record],
            change,
            detail.or(failure.clone()),
            is_behind,
        );
        failure.is_none()
    }

    async fn write(
        &self,
        write: impl FnOnce(&Files) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let files = Arc::clone(&self.state.files);
        orama_runtime::blocking(move || write(&files)).await.map_err(|error| describe(&error))?
    }
}

impl SettingsActor {
    pub(crate) fn new(setup: Rc<Setup>) -> Self {
        Self { setup, is_retrying: false, is_polling: false }
    }
}

impl Actor for SettingsActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let inputs = &self.setup.inputs;
        context.add_message_stream(on_change(&inputs.node, inputs.statements.changes(), Reconcile));
        context.add_message_stream(on_change(&inputs.node, inputs.secrets.watch_credentials(), Reconcile));
        context.add_message_stream(on_change(&inputs.node, inputs.membership.watch_machines(), Place));
        // A node learns a service's first home from its peers, and from then on has no trial of it to wait for.
        // A new version is tried once its image is installed and its task has succeeded.
        // A node without a version waits to hear which one the instances run.
        let watched = |Inputs { placement, images, profiles, .. }: &Inputs| {
            (placement.away_from_home(), images.all(), profiles.verdicts(), placement.versions_elsewhere())
        };
        let (known, mut before) = (inputs.clone(), watched(inputs));
        let has_moved = move |_: &Reconcile| {
            let now = watched(&known);
            std::future::ready(std::mem::replace(&mut before, now.clone()) != now)
        };
        context.add_message_stream(
            on_change(&inputs.node, inputs.profiles.watch(), Reconcile).filter(has_moved),
        );
        context.spawn(Rc::clone(&self.setup).alternate_while_locked().into_actor(self));
    }
}

impl Handler<Load> for SettingsActor {
    type Result = ();

    fn handle(&mut self, _: Load, _: &mut Self::Context) {
        self.setup.state.load(&self.setup.inputs);
        self.setup.apply_dhcp_beside();
    }
}

impl Handler<Place> for SettingsActor {
    type Result = ();

    fn handle(&mut self, _: Place, context: &mut Self::Context) {
        let Setup { inputs, services, state, runs, .. } = &*self.setup;
        if inputs.node.get().volume_ready {
            let latest = latest_of(inputs).0;
            let placer = state.follow_declarations(inputs, &latest, &runs.borrow());
            if !placer.apply(inputs, services, &latest) {
                inputs.alarms.raise_until_reboot(
                    "cannot start or stop a service as the settings say; reboot this node",
                );
            }
        }
        let has_leaving = lock(&state.machine).has_leaving();
        if (has_leaving || placement::awaits_secret(&inputs.placement, &inputs.roles))
            && !std::mem::replace(&mut self.is_polling, true)
        {
            context.run_later(POLL, move |actor, context| {
                actor.is_polling = false;
                // Another service may take the place of one that has left, and only `Reconcile` reports on it.
                if has_leaving || lock(&actor.setup.state.machine).has_leaving() {
                    context.notify(Reconcile);
                } else {
                    context.notify(Place);
                }
            });
        }
    }
}

impl Handler<Reconcile> for SettingsActor {
    type Result = AtomicResponse<Self, ()>;

    fn handle(&mut self, _: Reconcile, context: &mut Self::Context) -> Self::Result {
        self.handle(Place, context);
        let (setup, (mut latest, node_id)) = (Rc::clone(&self.setup), latest_of(&self.setup.inputs));
        (latest.away, latest.images) = (setup.inputs.placement.away_from_home(), setup.inputs.images.all());
        latest.verdicts = setup.inputs.profiles.verdicts();
        latest.elsewhere = setup.inputs.placement.versions_elsewhere();
        let is_worker = setup.inputs.placement.is_worker(&node_id);
        let plan =
            setup.state.step(|machine| machine.step(&latest, &node_id, is_worker, &setup.runs.borrow()));
        plan.settings
            .into_iter()
            .for_each(|settings| setup.inputs.decisions.publish_settings(PUBLISHER, settings));
        setup.changes.send_replace(plan.changes);
        for report in &plan.profiles {
            setup.publish_credentials(report);
            setup.inputs.profiles.publish_awaited_version(PUBLISHER, &report.service, report.awaited.clone());
            setup.inputs.profiles.publish_profile_behind(
                PUBLISHER,
                &report.service,
                report.is_profile_behind,
            );
            // A deployed service gets its first version without a trial.
            if report.active.root.is_deployed()
                && setup.inputs.profiles.active(&report.service).is_some_and(|it| !it.is(&report.active))
            {
                setup.inputs.profiles.publish_stored_profile(PUBLISHER, report.active.clone());
            }
        }
        let reported = async move {
            let mut is_stored = true;
            // The volume may have been closed during a trial, and nothing may be written to its empty mount
            // point.
            if setup.inputs.node.get().volume_ready {
                if let Some(report) = plan.network {
                    is_stored &= setup.report_network(report).await;
                }
                for report in plan.profiles {
                    is_stored &= setup.report_profile(report).await;
                }
            }
            is_stored
        };
        AtomicResponse::new(Box::pin(reported.into_actor(self).map(|is_stored, actor, context| {
            if !is_stored && !std::mem::replace(&mut actor.is_retrying, true) {
                context.run_later(actor.setup.retry, |actor, context| {
                    actor.is_retrying = false;
                    context.notify(Reconcile);
                });
            }
        })))
    }
}

#[cfg(test)]
mod compatibility_tests;
#[cfg(test)]
pub(crate) mod tests;
