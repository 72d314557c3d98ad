//! CustodyActor runs the volume key's life-cycle state machine (`orama_keyshare::lifecycle`) while the volume
//! is unlocked, and applies the gateway's peer lists. During that time it is the only writer of the header's
//! early state. It makes no decisions about reshares: it carries out the machine's actions and reports their
//! results.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Actor, ActorFutureExt, AsyncContext, Context, Message, SpawnHandle, WrapFuture};
use orama_keyshare::lifecycle::{Action, Event, Lifecycle, Note, SWEEP_PAUSE, Seat};
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::agent::ClusterSecret;
use orama_protocol::guardian::PRESENCE_SECONDS;
use orama_protocol::peers::{CustodyHolder, CustodyStatus, Dismissal, Peer, PeerList};
use orama_protocol::states::Keeper;
use tokio::sync::{Mutex, Notify, watch};

use crate::describe;
use crate::shared::facts::{
    AlarmBook, ClusterMembership, CustodyFact, Facts, KeyReports, LocalNode, NodeIntentions, OwnerDecisions,
    ServicePlacement,
};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::ports::Console;
use crate::shared::roles::NodeRoles;
use crate::shared::shares::{GuardianClient, spare};
use crate::shared::supervise::Link;
use crate::wg::{GetWireguard, WgActor};

mod addresses;
mod admissions;
mod ask;
mod check;
pub mod checkpoint;
mod committee;
mod former;
mod hand;
mod heartbeats;
pub(crate) mod machines;
pub mod newcomers;
mod peers;
mod presence;
mod record;
mod rekey;
mod renewal;
mod set_peers;
mod verify;
mod wallet;
mod withdraw;
mod witness;

pub use admissions::publish_machines;
use ask::GuardianRequests;
pub use check::CheckKey;
use check::KeySource;
use hand::{Owner, ReshareSecrets};
pub use heartbeats::AnnounceReboot;
use heartbeats::Heartbeats;
pub use peers::ListProblem;
pub(crate) use presence::heard;
use presence::{Candidates, LastHeard};
pub use record::Record;

use crate::shared::record_problem::RecordProblem;
pub use renewal::{RenewRecovery, RenewalProblem};
pub use verify::VerifyShares;
pub use wallet::{ProofProblem, ProveWallet};
use withdraw::Withdrawal;
pub(crate) use withdraw::{MAY_BE_LEFT, OPEN_LIMIT, UntilOpen, WITHDRAW_LIMIT, WithdrawShares};
pub use witness::{Witness, WitnessProblem};

crate::shared::facts::claim_publisher!(Custody);

/// The pause before retrying after the header could not be read.
const READ_AGAIN: Duration = Duration::from_secs(5);
/// The longest time for which the reshare after a boot waits for the services to be spawned.
const SERVICES_FIRST_LIMIT: Duration = Duration::from_secs(5);
/// A sweep of obsolete shares waits for a quiet period, which never comes in a boot loop or while reshares
/// keep failing. So each reshare whose generation is a multiple of this also deletes the obsolete shares at
/// its guardians.
const PRUNE_EVERY: u64 = 8;

#[derive(Clone, Copy, Debug)]
pub struct CustodySettings {
    /// TCP port on which every guardian listens, on its mesh address.
    pub guardian_port: u16,
    /// How often WireGuard is polled for the peers' handshakes and endpoints.
    pub look_every: Duration,
    /// How often a heartbeat is sent to the guardians that hold shares of the key.
    pub show_every: Duration,
    /// How often those guardians are asked whether they still have their shares.
    pub verify_every: Duration,
}

impl CustodySettings {
    pub fn new(guardian_port: u16) -> Self {
        let show_every = Duration::from_secs(PRESENCE_SECONDS);
        let (look_every, verify_every) = (Duration::from_secs(15), Duration::from_secs(45));
        Self { guardian_port, look_every, show_every, verify_every }
    }
}

/// The actors that this one sends messages to, and the node's shared facts.
#[derive(Clone)]
pub struct Links {
    pub wg: Link<WgActor>,
    pub facts: Facts,
}

/// What the actor keeps of its [`Links`]. It publishes the members, the workers, the key's custody, the first node and
/// a dismissal, and raises alarms.
#[derive(Clone)]
struct Inputs {
    wg: Link<WgActor>,
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    keys: KeyReports,
    decisions: OwnerDecisions,
    intentions: NodeIntentions,
    placement: ServicePlacement,
    roles: NodeRoles,
}

impl From<Links> for Inputs {
    fn from(Links { wg, facts }: Links) -> Self {
        let roles = NodeRoles::from(&facts);
        let Facts { node, alarms, membership, keys, decisions, intentions, placement, .. } = facts;
        Self { wg, node, alarms, membership, keys, decisions, intentions, placement, roles }
    }
}

/// The handles for the background loops that send messages to the custody actor.
pub struct Feed {
    pub facts: Facts,
    pub custody: Link<CustodyActor>,
}

pub struct CustodyActor {
    inputs: Inputs,
    record: Record,
    console: Arc<dyn Console>,
    settings: CustodySettings,
    has_port_fallback: bool,
    sweep_pause: Duration,
    started: Instant,
    open: Option<Open>,
    /// Notified whenever `open` becomes `Some`.
    opened: Arc<Notify>,
    /// How many rounds of asking peers for the endpoints of unreachable peers have run.
    address_rounds: usize,
    /// While this is set, the state machine learns of no reachable guardian, and so begins no reshare.
    awaits_services: bool,
}

/// The state that exists while the volume is unlocked and the header's MAC has been verified.
struct Open {
    record: Record,
    owner: Rc<Owner>,
    asker: GuardianRequests,
    /// The state machine. It is `None` during a step, and permanently once the node is leaving its cluster.
    lifecycle: Option<Lifecycle>,
    hand: ReshareSecrets,
    candidates: Candidates,
    /// The candidate guardians with their sites and operators, from which the committee is chosen.
    seats: Vec<Seat>,
    last_heard: LastHeard,
    peers_revision: u64,
    /// Serializes peer changes, from the header write until WireGuard has them. The value is true while
    /// WireGuard is behind the header.
    peers_lock: Arc<Mutex<bool>>,
    alarm: Option<SpawnHandle>,
    gathering: Option<SpawnHandle>,
    why: Option<String>,
    heartbeats: Heartbeats,
    verified: verify::Verified,
    /// The generation of shares that the node booted with, or `None` if it enrolled in this boot. A share
    /// check requires a guardian's copy under both the plain and the signed identity. For this generation one
    /// is enough, since release 0.4 may have stored only the plain copy.
    inherited: Option<u64>,
    withdrawal: Option<Withdrawal>,
    /// Held during a step of a key replacement.
    rekey: Arc<Mutex<rekey::Progress>>,
    /// The fingerprint of the key that was last verified to unlock the volume.
    fingerprint: Option<String>,
    /// Set once the owner has proven, since this boot, that their wallet unlocks the node.
    wallet: Option<wallet::Proof>,
    /// Signals that the key has returned to the wallet.
    returned: watch::Sender<()>,
}

/// Applies the gateway's list of the cluster's peers. The reply is the list's revision.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<u64, PeersProblem>")]
pub struct SetPeers(pub PeerList);

/// Adds cluster members that an untrusted source names. Each must come with the owner's signature.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub struct Meet(pub Vec<Peer>);

/// Asks for the cluster secret. The CLI reads it from the genesis node, so that later nodes can share it.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "Result<ClusterSecret, PeersProblem>")]
pub struct GetClusterSecret;

/// Asks whether this node may leave its cluster. The value is the owner's signature of its dismissal, if any.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<bool, PeersProblem>")]
pub struct MayLeave(pub Option<String>);

/// Applies the owner's dismissal of another machine, sent by the owner directly. This is needed when the
/// gateways have lost their quorum along with that machine.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub struct Dismiss(pub Dismissal);

/// Removes these nodes, given by ID and WireGuard key, as if they were dismissed. The sender must have
/// verified the owner's decision.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<(), PeersProblem>")]
pub struct Expel(pub Vec<(String, PublicKey)>);

#[derive(Debug, thiserror::Error)]
pub enum PeersProblem {
    #[error("the volume is not open yet; try again when the node is running")]
    NotOpen,
    #[error("revision {revision} is older than {known}, which this node has")]
    Older { revision: u64, known: u64 },
    #[error(
        "revision {revision} is more than a day ahead of this node's clock: later lists would be rejected; check the hardware clock"
    )]
    Future { revision: u64 },
    #[error("the dismissal is not signed by the owner of this node's cluster")]
    NotDismissed,
    #[error(transparent)]
    List(ListProblem),
    #[error("cannot record the peer list")]
    Record(#[source] RecordProblem),
    #[error("cannot apply the recorded peer list to WireGuard: {0}; send it again")]
    WireGuard(String),
}

impl CustodyActor {
    pub fn new(
        links: impl Into<Links>,
        record: Record,
        console: Arc<dyn Console>,
        settings: CustodySettings,
    ) -> Self {
        Self {
            inputs: Inputs::from(links.into()),
            record,
            console,
            settings,
            has_port_fallback: false,
            sweep_pause: SWEEP_PAUSE,
            started: orama_runtime::now(),
            open: None,
            opened: Arc::default(),
            address_rounds: 0,
            awaits_services: false,
        }
    }

    /// Sets another pause before a sweep than [`SWEEP_PAUSE`].
    pub fn sweeping_after(self, sweep_pause: Duration) -> Self {
        Self { sweep_pause, ..self }
    }

    /// See [`GuardianClient::with_port_fallback`].
    #[must_use]
    pub fn with_port_fallback(self, has_port_fallback: bool) -> Self {
        Self { has_port_fallback, ..self }
    }

    fn now(&self) -> Duration {
        orama_runtime::elapsed(self.started)
    }

    /// Waits until the volume is unlocked (`ready`) or closed, and then loads or drops the actor's state.
    fn await_volume(&self, ready: bool, context: &mut Context<Self>) {
        let mut node = self.inputs.node.watch();
        let wait = async move { node.wait_for(|node| node.volume_ready == ready).await.is_ok() };
        context.spawn(wait.into_actor(self).map(move |changed, actor, context| match (changed, ready) {
            (true, true) => actor.read_record(context),
            (true, false) => {
                actor.close(context);
                actor.await_volume(true, context);
            }
            (false, _) => {}
        }));
    }

    fn read_record(&self, context: &mut Context<Self>) {
        let (record, inputs) = (self.record.clone(), self.inputs.clone());
        let read = async move {
            // Drop the cached header, since the volume may have been closed or reformatted since it was read.
            record.forget().await;
            let look = record.with_state(|volume, state| {
                let private_key = PrivateKey::from_base64(state.wireguard.private_key.expose());
                let owner = private_key.map(|private_key| Owner {
                    volume: state.volume_uuid,
                    node_id: state.node_id.clone(),
                    private_key,
                });
                let members = (presence::members(state), presence::departed(state));
                let candidates = (presence::candidates(state), committee::seats(volume.root(), state));
                (owner, state.custody.clone(), candidates, members, state.peers_revision)
            });
            let roles =
                admissions::publish_peers(&inputs.membership, &inputs.placement, &inputs.roles, &record)
                    .await;
            (roles.and(look.await), record)
        };
        context.spawn(read.into_actor(self).map(|(read, record), actor, context| {
            let problem = match read {
                Ok((Ok(owner), custody, (candidates, seats), (members, departed), peers_revision)) => {
                    actor.inputs.membership.publish_members(PUBLISHER, members, departed);
                    if peers_revision > 0 {
                        actor.inputs.membership.publish_listed(PUBLISHER);
                    }
                    let inherited = (!actor.inputs.node.enrolled_now()).then(|| custody.generation());
                    let lifecycle = if inherited.is_none() {
                        Lifecycle::enrolled(custody, actor.now())
                    } else {
                        Lifecycle::start(custody, actor.now())
                    };
                    let client = GuardianClient::for_node(&owner.private_key, actor.settings.guardian_port)
                        .with_port_fallback(actor.has_port_fallback);
                    actor.open = Some(Open {
                        record,
                        asker: GuardianRequests::new(client, owner.volume),
                        owner: Rc::new(owner),
                        lifecycle: Some(lifecycle.sweeping_after(actor.sweep_pause, actor.now())),
                        hand: ReshareSecrets::default(),
                        candidates,
                        seats,
                        last_heard: LastHeard::default(),
                        peers_revision,
                        peers_lock: Arc::default(),
                        alarm: None,
                        gathering: None,
                        why: None,
                        heartbeats: Heartbeats::default(),
                        verified: Default::default(),
                        inherited,
                        withdrawal: None,
                        rekey: Arc::default(),
                        fingerprint: None,
                        wallet: None,
                        returned: watch::Sender::default(),
                    });
                    actor.opened.notify_waiters();
                    actor.await_volume(false, context);
                    actor.look_after_services(context);
                    actor.feed(Event::Clock, context);
                    actor.send_heartbeat(context);
                    return;
                }
                Ok((Err(error), ..)) => error.to_string(),
                Err(error) => describe(&error),
            };
            tracing::error!("cannot read the early state: {problem}; next try in {} s", READ_AGAIN.as_secs());
            context.run_later(READ_AGAIN, |actor, context| actor.await_volume(true, context));
        }));
    }

    fn close(&mut self, context: &mut Context<Self>) {
        if let Some(open) = self.open.take() {
            for handle in [open.alarm, open.gathering].into_iter().flatten() {
                context.cancel_future(handle);
            }
        }
        self.inputs.keys.publish_custody(PUBLISHER, None);
    }

    fn look_after_services(&mut self, context: &mut Context<Self>) {
        self.awaits_services = true;
        let spawned = services_spawned(self.inputs.node.clone(), SERVICES_FIRST_LIMIT);
        context.spawn(spawned.into_actor(self).map(|(), actor, context| {
            actor.awaits_services = false;
            actor.look(context);
        }));
    }

    /// Asks WireGuard which guardians are reachable, and passes that to the state machine.
    fn look(&self, context: &mut Context<Self>) {
        if self.awaits_services {
            return;
        }
        let wg = self.inputs.wg.clone();
        let read = async move { wg.ask(GetWireguard).await };
        context.spawn(read.into_actor(self).map(|status, actor, context| {
            let now = actor.now();
            let (Some(open), Ok(Ok(status))) = (actor.open.as_mut(), status) else { return };
            open.seat_committee(actor.inputs.decisions.settings().guardian.committee);
            let mut heard = presence::heard(&status);
            open.heartbeats.remove_unresponsive(&mut heard, orama_runtime::now());
            let members = open.last_heard.members(&open.candidates, &heard, now);
            actor.feed(Event::Members(members), context);
        }));
    }

    /// Records the new endpoints of peers that have moved, if the volume is unlocked, and asks other peers
    /// for the endpoints of unreachable ones.
    fn follow_addresses(&mut self, context: &mut Context<Self>) {
        self.address_rounds = self.address_rounds.wrapping_add(1);
        let (wg, port, round) = (self.inputs.wg.clone(), self.settings.guardian_port, self.address_rounds);
        let open = self.open.as_ref().filter(|open| open.withdrawal.is_none());
        let open = open.map(|open| (open.record.clone(), Arc::clone(&open.peers_lock)));
        let follow = async move {
            if let Some((record, peers_lock)) = open {
                addresses::record_moves(&wg, &record, &peers_lock).await;
            }
            addresses::ask_around(&wg, port, round).await;
        };
        context.spawn(follow.into_actor(self));
    }

    /// Feeds an event to the state machine and carries out its actions. Actions that complete at once produce
    /// further events, which are fed in the same call.
    fn feed(&mut self, event: Event, context: &mut Context<Self>) {
        let now = self.now();
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let Some(lifecycle) = self.open.as_mut().and_then(|open| open.lifecycle.take()) else { return };
            let was_shared = lifecycle.custody().shares().is_some();
            let (lifecycle, actions) = lifecycle.step(event, now);
            if let Some(open) = self.open.as_mut() {
                if was_shared && lifecycle.custody().shares().is_none() {
                    open.why = None;
                    open.returned.send_replace(());
                    self.console.line(wallet::RETURNED);
                    tracing::info!("custody: {}", wallet::RETURNED);
                }
                open.lifecycle = Some(lifecycle);
            }
            events.extend(actions.into_iter().filter_map(|action| self.carry_out(action, context)));
        }
        self.set_timer(now, context);
        self.publish(now);
    }

    fn set_timer(&mut self, now: Duration, context: &mut Context<Self>) {
        let Some(open) = self.open.as_mut() else { return };
        if let Some(alarm) = open.alarm.take() {
            context.cancel_future(alarm);
        }
        let wake = open.lifecycle.as_ref().and_then(|lifecycle| lifecycle.wake(now));
        open.alarm = wake.map(|at| {
            // Wake slightly late, because a timer that fires early would find nothing due.
            let pause = at.saturating_sub(now) + Duration::from_millis(5);
            context.run_later(pause, |actor, context| {
                if let Some(open) = actor.open.as_mut() {
                    open.alarm = None;
                }
                actor.feed(Event::Clock, context);
            })
        });
    }

    fn carry_out(&mut self, action: Action, context: &mut Context<Self>) -> Option<Event> {
        let open = self.open.as_mut()?;
        match action {
            Action::Gather => {
                let gather = open.key_source().for_reshare();
                let done = gather.into_actor(self).map(|key, actor, context| {
                    let Some(open) = actor.open.as_mut() else { return };
                    let got = key.is_some();
                    open.fingerprint = key.as_ref().map(check::fingerprint).or(open.fingerprint.take());
                    (open.hand.key, open.gathering) = (key, None);
                    open.drop_outdated_proof();
                    actor.feed(Event::Gathered(got), context);
                });
                let handle = context.spawn(done);
                self.open.as_mut()?.gathering = Some(handle);
            }
            Action::WriteRecord(custody) if custody.shares().is_none() && open.is_shared() => {
                return self.write_return(custody, context);
            }
            Action::WriteRecord(custody) => {
                let record = open.record.clone();
                self.answered(context, async move {
                    let written = record.write_custody(custody).await;
                    let failed = |error: &RecordProblem| tracing::error!("custody: {}", describe(error));
                    Event::Recorded(written.inspect_err(failed).is_ok())
                });
            }
            Action::ReadRecord => {
                let record = open.record.clone();
                self.answered(context, async move {
                    let read = record.reread().await;
                    let failed = |error: &RecordProblem| tracing::error!("custody: {}", describe(error));
                    Event::Record(read.inspect_err(failed).ok())
                });
            }
            Action::Deal { generation, guardians } => {
                let set = open.hand.deal(&open.owner, generation, &guardians);
                if let Some(set) = &set {
                    let (record, lines) = (open.record.clone(), open.hand.spare(set.k()));
                    // An error reading the header is ignored here, since the commit reports it.
                    let keep = async move {
                        drop(record.with_state(move |volume, _| spare::keep(volume.root(), &lines)).await)
                    };
                    context.spawn(keep.into_actor(self));
                }
                return Some(Event::Dealt { generation, set });
            }
            Action::Put { generation, guardian } => {
                let (asker, envelope) = (open.asker.clone(), open.hand.envelope(&guardian));
                if let Some(custody) = open.lifecycle.as_ref().map(|lifecycle| lifecycle.custody().clone())
                    && generation % PRUNE_EVERY == 0
                {
                    orama_runtime::spawn("prune-shares", asker.clone().prune(guardian.clone(), custody));
                }
                self.answered(context, async move {
                    let answer = match envelope {
                        Some(envelope) => asker.put(generation, &guardian, &envelope).await,
                        None => orama_keyshare::lifecycle::Answer::Silent,
                    };
                    Event::Put { generation, guardian, answer }
                });
            }
            Action::Get { generation, guardian } => {
                let asker = open.asker.clone();
                let get = async move { (asker.get(generation, &guardian).await, guardian) };
                context.spawn(get.into_actor(self).map(move |(given, guardian), actor, context| {
                    let Some(open) = actor.open.as_mut() else { return };
                    let answer = open.hand.judge(generation, &guardian, given);
                    actor.feed(Event::Got { generation, guardian, answer }, context);
                }));
            }
            Action::Compare { generation } => {
                return Some(Event::Compared { generation, same: open.hand.same_key(generation) });
            }
            Action::Sweep { guardian, custody } => {
                let asker = open.asker.clone();
                self.answered(context, async move {
                    let answer = asker.sweep(&guardian, &custody).await;
                    Event::Swept { guardian, answer }
                });
            }
            Action::Forget => {
                if let Some(handle) = open.gathering.take() {
                    context.cancel_future(handle);
                }
                open.hand = ReshareSecrets::default();
            }
            Action::Tell(note) => {
                self.tell(&note);
                if matches!(note, Note::Committed { .. }) {
                    self.rekey(context);
                }
            }
        }
        None
    }

    fn answered(&self, context: &mut Context<Self>, work: impl Future<Output = Event> + 'static) {
        context.spawn(work.into_actor(self).map(|event, actor, context| actor.feed(event, context)));
    }

    fn tell(&mut self, note: &Note) {
        let Some(open) = self.open.as_mut() else { return };
        match note {
            Note::Committed { .. } => {
                open.why = None;
                self.console.line(&note.to_string());
            }
            Note::Failed { why, .. } => {
                open.why = Some(why.to_string());
                self.console.line(&note.to_string());
            }
            Note::NoRecord | Note::Missing { .. } => self.console.line(&note.to_string()),
            Note::Attempt { .. } | Note::LeftBehind { .. } => {}
        }
        tracing::info!("custody: {note}");
    }

    fn publish(&self, now: Duration) {
        let Some(open) = &self.open else { return };
        let Some(lifecycle) = &open.lifecycle else { return };
        let custody = lifecycle.custody();
        let (k, n) = custody.shares().map_or((0, 0), |set| (set.k(), set.n()));
        let holder = |guardian: orama_keyshare::lifecycle::Guardian| CustodyHolder {
            lost: lifecycle.lost().contains(&guardian),
            node_id: guardian.node_id,
            wg_ip: guardian.wg_ip.to_string(),
        };
        let status = CustodyStatus {
            keeper: if custody.shares().is_some() { Keeper::Guardians } else { Keeper::Wallet },
            generation: custody.generation(),
            begun: custody.begun(),
            k,
            n,
            holders: custody.guardians().into_iter().map(holder).collect(),
            state: lifecycle.state().into(),
            why: open.why.clone(),
            next_try_seconds: None,
            stale: custody.stale().len() as u64,
        };
        let next_try = lifecycle.next_attempt(now).map(|at| self.started + at);
        let fact = CustodyFact { status, next_try, peers_revision: open.peers_revision };
        self.inputs.keys.publish_custody(PUBLISHER, Some(fact));
    }
}

/// Waits until the boot has spawned the services. A reshare that began earlier would compete with them for
/// the processor and the disk. A node that has just enrolled has no reshare due, and does not wait.
async fn services_spawned(node: LocalNode, limit: Duration) {
    let is_booting =
        |phase| !node.enrolled_now() && matches!(phase, Phase::Mounting | Phase::StartingServices);
    let mut changes = node.watch();
    let _late = tokio::time::timeout(limit, changes.wait_for(|node| !is_booting(node.phase))).await;
}

impl Actor for CustodyActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.await_volume(true, context);
        context.run_interval(self.settings.look_every, |actor, context| {
            if actor.open.is_some() {
                actor.look(context);
            }
            actor.follow_addresses(context);
            actor.rekey(context);
        });
        context.run_interval(self.settings.show_every, |actor, context| actor.send_heartbeat(context));
        context.run_interval(self.settings.verify_every, |_, context| context.notify(VerifyShares));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_reshare_lets_the_services_start_first_but_does_not_depend_on_them() {
        let facts = Facts::default();
        facts.set_phase(Phase::StartingServices, "");
        services_spawned(facts.node.clone(), Duration::ZERO).await;

        let mut spawned = Box::pin(services_spawned(facts.node.clone(), Duration::from_secs(3600)));
        assert!((&mut spawned).now_or_never().is_none());
        facts.set_phase(Phase::Running, "");
        assert!(spawned.now_or_never().is_some());
    }
}
