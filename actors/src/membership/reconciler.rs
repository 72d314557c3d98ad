//! Runs the machine: reads its view from the facts and the volume, sends its requests, and carries out its
//! actions in order. It makes no decision about a group.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use orama_policy::JoinAs;
use orama_protocol::alarms::{AlarmName, AlarmPrefix};
use orama_protocol::replicas::{Rebuild, Recovery};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::client::{GroupClient, unix_seconds};
use super::machine::{self, Action, Duty, Peer, Replies, RoleSchedule, SeatMarks, State, View};
use super::{CommonServices, PUBLISHER, wipe};
use crate::custody::Expel;
use crate::describe;
use crate::service::replicas::Record;
use crate::service::seat::Seat;
use crate::services::{RestartServiceBecause, ServicesActor};
use crate::shared::facts::REGISTRY;
use crate::shared::facts::{Departure, Identity, Member, NodeFacts, Profiles};
use crate::shared::supervise::Link;

/// How long the alarm about a recovery or a refused statement stays raised.
const EVENT_ALARM: Duration = Duration::from_secs(3600);

/// A callback that restarts the service with the given name.
pub(crate) trait Restart: AsyncFn(&str) {}
impl<T: AsyncFn(&str)> Restart for T {}

/// Returns a [`Restart`] callback that asks the services actor.
pub(crate) fn restart_through(services: Link<ServicesActor>) -> impl Restart {
    async move |name: &str| {
        let (name, why) = (name.to_owned(), "its Raft membership changed".into());
        if let Ok(Err(error)) = services.ask(RestartServiceBecause { name, why }).await {
            tracing::error!("{error}");
        }
    }
}

/// The [`Restart`] for duties that restart nothing.
pub(super) async fn never_restart(_service: &str) {}

/// The facts whose change makes every group review its configuration.
type Roster = (Vec<Member>, BTreeMap<String, Departure>, Option<Identity>);

pub(crate) struct Reconciler {
    common: CommonServices,
    groups: Vec<Group>,
    roles: RoleSchedule,
    roster: Option<Roster>,
    node: watch::Receiver<NodeFacts>,
    placement: watch::Receiver<Profiles>,
    statements: watch::Receiver<u64>,
}

impl Reconciler {
    pub fn new(common: CommonServices, timeout: Duration, services: Link<ServicesActor>) -> Self {
        let mut node = common.inputs.node.watch();
        // The first round does not wait for a change.
        node.mark_changed();
        Self {
            groups: common.clients().map(|it| Group::new(it, &common, timeout, services.clone())).collect(),
            roles: RoleSchedule::new(timeout),
            roster: None,
            node,
            placement: common.inputs.profiles.watch(),
            statements: common.inputs.statements.changes(),
            common,
        }
    }

    pub fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Waits until the next round is due and the volume is ready.
    pub async fn wait(&mut self) {
        let pause = machine::pause(self.groups.iter().map(|group| &group.state), &self.roles);
        tokio::select! {
            biased;
            _ = self.placement.changed() => self.roles.placement_changed(),
            _ = self.node.changed() => {}
            _ = self.statements.changed() => {}
            () = tokio::time::sleep(pause) => {}
        }
        // The channel cannot close, since `self.common` holds its sender.
        let _ = self.node.wait_for(|node| node.volume_ready && node.identity.is_some()).await;
    }

    /// Removes workers, this node included, from the groups of services that they no longer run.
    pub async fn reconcile_roles(&mut self, restart: &impl Restart) {
        if !self.roles.is_due(orama_runtime::now()) {
            return;
        }
        let inputs = &self.common.inputs;
        let mut outcome = Ok(());
        if inputs.node.variables().is_some_and(|own| inputs.placement.is_worker(&own.node_id)) {
            outcome = inputs.statements.drop_secrets().await.map_err(|error| describe(&error));
        }
        for group in &mut self.groups {
            let duties = [Duty::RemoveWorkers, Duty::LeaveAsWorker, Duty::DeleteRegistry];
            outcome = outcome.and(group.run(&duties, restart).await);
        }
        let groups = self.groups.iter().map(|group| &group.state);
        inputs
            .alarms
            .raise_or_clear(AlarmName::ROLE, self.roles.finish(outcome, groups, orama_runtime::now()));
    }

    pub async fn reconcile_groups(&mut self, restart: &impl Restart) {
        self.obey_owner(restart).await;
        for group in &mut self.groups {
            let duties = [Duty::UndoUnsignedRemoval, Duty::Inspect, Duty::ContinueRebuild, Duty::Poll];
            let (outcome, name) = (group.run(&duties, restart).await, group.client.service());
            let problem = outcome.err().map(|why| format!("cannot recover or rebuild {name}: {why}"));
            self.common.inputs.alarms.raise_or_clear(AlarmPrefix::RECORD.of(name), problem);
        }
        let NodeFacts { members, departed, identity, .. } = self.node.borrow_and_update().clone();
        let is_new = self.roster.replace((members, departed, identity)) != self.roster;
        for group in &mut self.groups {
            if is_new {
                group.state.review_configuration();
            }
            if let Err(why) = group.run(&[Duty::Configure, Duty::Promote], restart).await {
                tracing::info!("cannot update the members of {}: {why}", group.client.service());
            }
        }
    }

    /// Carries out the owner's pending `recover` and `rebuild` statements. The next round retries a failure.
    async fn obey_owner(&mut self, restart: &impl Restart) {
        let statements = self.common.inputs.statements.clone();
        if let Some(recovery) = statements.latest::<Recovery>().filter(|it| !it.done && self.has_groups())
            && let Err(why) = self.recover(recovery.sequence, &recovery.body, restart).await
        {
            tracing::error!("cannot recover yet: {why}");
        }
        if let Some(rebuild) = statements.latest::<Rebuild>().filter(|it| !it.done && self.has_groups()) {
            let outcome = match self.groups.iter_mut().find(|it| it.client.service() == rebuild.body.service)
            {
                Some(group) => group.run(&[Duty::BeginRebuild], restart).await,
                None => {
                    statements.mark_done::<Rebuild>(rebuild.sequence).await.map_err(|error| describe(&error))
                }
            };
            if let Err(why) = outcome {
                tracing::error!("cannot rebuild yet: {why}");
            }
        }
    }

    async fn recover(
        &mut self,
        sequence: u64,
        recovery: &Recovery,
        restart: &impl Restart,
    ) -> Result<(), String> {
        let began = orama_runtime::now();
        for group in &mut self.groups {
            group.run(&[Duty::Recover], restart).await?;
        }
        let groups = self.groups.iter().map(|group| &group.state);
        let (lost, is_done) = machine::conclude_recovery(sequence, groups, began);
        if let Some((lost, custody)) = lost.zip(self.common.custody.as_ref()) {
            let with_key =
                |node_id: &String| Some((node_id.clone(), recovery.remove.get(node_id)?.parse().ok()?));
            let expelled = custody.ask(Expel(lost.iter().filter_map(with_key).collect())).await;
            expelled.map_err(|error| describe(&error))?.map_err(|error| describe(&error))?;
        }
        if is_done {
            let marked = self.common.inputs.statements.mark_done::<Recovery>(sequence).await;
            marked.map_err(|error| describe(&error))?;
        }
        Ok(())
    }
}

/// The state machine of one service, and the handles that its requests and actions need.
pub(super) struct Group {
    state: State,
    client: GroupClient,
    seat: Seat,
    common: CommonServices,
    timeout: Duration,
    services: Link<ServicesActor>,
}

impl Group {
    pub fn new(
        client: GroupClient,
        common: &CommonServices,
        timeout: Duration,
        services: Link<ServicesActor>,
    ) -> Self {
        let seat = Seat::of(client.service(), &common.volume_root);
        Self { state: State::default(), client, seat, common: common.clone(), timeout, services }
    }

    /// Performs the duties in order, up to the first that fails.
    pub async fn run(&mut self, duties: &[Duty], restart: &impl Restart) -> Result<(), String> {
        let mut view = self.view();
        for duty in duties {
            let mut replies = Replies::default();
            let decision = loop {
                match machine::decide(*duty, &self.state, &view, &replies) {
                    Ok(decision) => break decision,
                    Err(request) => self.client.send(request, &mut replies).await,
                }
                // The facts may have changed during the request.
                view = self.view();
            };
            self.state = decision.state;
            for action in &decision.actions {
                self.execute(action, restart).await.inspect_err(|_| self.state.action_failed())?;
            }
            if let Some(why) = decision.obstacle {
                return Err(why);
            }
            if !decision.actions.is_empty() {
                view = self.view();
            }
        }
        Ok(())
    }

    fn view(&self) -> View {
        let CommonServices { inputs, volume_root, .. } = &self.common;
        let GroupClient { policy, membership, .. } = &self.client;
        let (service, own, node) = (&policy.name, self.client.node_id(), inputs.node.get());
        let (workers, runs_here) = (inputs.placement.workers(), inputs.placement.runs_here(service));
        let nodes = node.members.iter().map(|member| &member.node_id).chain(&workers).chain([&own]);
        View {
            now: orama_runtime::now(),
            unix_seconds: unix_seconds(),
            timeout: self.timeout,
            service: service.clone(),
            has_raft: membership.raft.is_some(),
            lists_voters: membership.voters.is_some(),
            rejoins_as: if policy.cluster.replica.is_empty() { JoinAs::Voter } else { JoinAs::Replica },
            runs_here,
            is_first: node.identity.is_some_and(|identity| identity.first == Some(true)),
            is_alone: node.members.is_empty() && node.departed.is_empty(),
            is_leaving: inputs.intentions.is_leaving(),
            others: self.client.others(),
            unassigned: nodes
                .filter(|node_id| !inputs.placement.runs_on(node_id, service))
                .cloned()
                .collect(),
            departed: node.departed,
            recovery: inputs.statements.latest(),
            rebuild: inputs.statements.latest(),
            record: Record::load(service, volume_root).map_err(|error| describe(&error)),
            seat: SeatMarks {
                has_joined: self.seat.has_joined(),
                is_joining: self.seat.is_joining(),
                may_be_member: self.seat.may_be_member(),
            },
            has_unused_registry: service == REGISTRY
                && !runs_here
                && policy.data_dir().is_some_and(|data| wipe::is_left(data)),
            workers,
            own,
        }
    }

    async fn execute(&mut self, action: &Action, restart: &impl Restart) -> Result<(), String> {
        let (inputs, policy, name) = (&self.common.inputs, &self.client.policy, self.client.service());
        match action {
            Action::Log(text) => tracing::info!("{text}"),
            Action::Warn(text) => tracing::warn!("{text}"),
            Action::Alarm(kind, text) => inputs.alarms.raise_or_clear(kind.of(name), text.clone()),
            Action::Event(kind, text) => inputs.alarms.raise_for(kind.of(name), text, EVENT_ALARM),
            Action::PublishVoters(voters) => inputs.states.publish_voters(PUBLISHER, name, voters.clone()),
            Action::Compare { leader } => {
                if let Err(why) = self.client.compare(leader, true).await {
                    tracing::debug!("cannot compare the replicas of {name}: {why}");
                }
            }
            Action::MarkJoining(part) => self.seat.join_as(*part).map_err(|error| describe(&error))?,
            Action::MarkBootstrap => self.seat.begin().map_err(|error| describe(&error))?,
            Action::MarkLeft(part) => {
                self.seat.set_left(*part).map_err(|error| describe(&error))?;
                inputs.membership.request_placement();
            }
            Action::Store(record) => self.store(record)?,
            Action::RestoreRecord => {
                self.store(&Record::last_handed_over(policy).map_err(|error| describe(&error))?)?;
            }
            Action::WritePeersFile(peers) => self.write_peers(peers)?,
            Action::MarkRebuildDone(sequence) => {
                inputs.statements.mark_done::<Rebuild>(*sequence).await.map_err(|error| describe(&error))?;
            }
            Action::DeleteRegistry => {
                let wiped = wipe::control_plane(&self.common, &self.services).await;
                wiped.map_err(|why| format!("cannot delete this node's registry: {why}"))?;
            }
            Action::Restart => {
                restart(name).await;
                self.state.restarted(orama_runtime::now());
            }
        }
        Ok(())
    }

    fn store(&self, record: &Record) -> Result<(), String> {
        record.store(&self.common.volume_root).map_err(|error| describe(&error))?;
        // The error can be ignored: every start of the service repeats this call, and reports a failure.
        let _ = record.hand_over(&self.client.policy, &self.client.node_id());
        Ok(())
    }

    /// Writes the peers file from which the service recovers, in the format of HashiCorp's Raft.
    fn write_peers(&self, peers: &[Peer]) -> Result<(), String> {
        let GroupClient { policy, membership, .. } = &self.client;
        let raft = membership.raft.as_ref().ok_or("its profile names no peers file")?;
        let entry = |Peer { node_id, address, is_voter }: &Peer| json!({ "id": node_id, "address": format!("{address}:{}", raft.port), "non_voter": !is_voter });
        let text = peers.iter().map(entry).collect::<Value>().to_string();
        let file = self.client.expand_at(&raft.file, &self.client.node_id())?;
        orama_sandbox::write_private(Path::new(&file), (policy.uid, policy.gid), text.as_bytes())
            .map_err(|error| format!("cannot write {file}: {error}"))
    }
}
