//! Decides what this node does about the Raft group of one service. It reads no clock and does no I/O.
//!
//! A round consists of [`Duty`]s. For each, [`decide`] returns either a [`Request`] whose reply it lacks, or
//! the next state with the [`Action`]s to carry out. After a request it is called again, with the same state
//! and one more reply. Whatever must survive a power cut is in the [`View`], not in the [`State`].

mod configuration;
mod demotion;
mod epoch;
mod rebuild;
mod recovery;
mod replica;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use orama_policy::JoinAs;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::replicas::{Rebuild, Recovery};

pub(super) use self::demotion::RoleSchedule;
pub(super) use self::recovery::conclude_recovery;
pub(super) use self::requests::{Replies, Request};
use crate::service::replicas::Record;
use crate::shared::facts::Departure;
use crate::shared::facts::ledger::Accepted;

/// The pause between two rounds. The shorter pause below applies while a group has no leader or a change is
/// under way.
const ROUND_EVERY: Duration = Duration::from_secs(5);
const URGENT_ROUND_EVERY: Duration = Duration::from_secs(1);

/// What this node knows without asking anyone.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub now: Instant,
    pub unix_seconds: u64,
    /// The duration from which the machine's longer timeouts are derived.
    pub timeout: Duration,

    pub service: String,
    /// Whether the profile names a Raft port. A service without one only has a list of members.
    pub has_raft: bool,
    /// Whether the profile has a URL that lists only the voters.
    pub lists_voters: bool,
    /// How a replica without data joins: as a non-voter, if the profile allows that.
    pub rejoins_as: JoinAs,

    /// This node's id.
    pub own: String,
    /// Whether the service runs here. On a demoted node it does so until the node has left its group.
    pub runs_here: bool,
    /// The gateway has named this node as the one that bootstraps new groups.
    pub is_first: bool,
    /// This node knows no other machine, present or departed.
    pub is_alone: bool,
    /// This node knows that it is leaving the cluster. It is never in its own `departed`.
    pub is_leaving: bool,
    /// The other nodes that run the service.
    pub others: Vec<String>,
    pub workers: BTreeSet<String>,
    /// The nodes that are not meant to run the service.
    pub unassigned: BTreeSet<String>,
    pub departed: BTreeMap<String, Departure>,

    pub recovery: Option<Accepted<Recovery>>,
    pub rebuild: Option<Accepted<Rebuild>>,
    pub record: Result<Record, String>,
    pub seat: SeatMarks,
    /// Whether this service is the registry, no longer runs here, and still has its data on the volume.
    pub has_unused_registry: bool,
}

/// The flags that `service::seat` stores on the volume about this node's membership in the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SeatMarks {
    pub has_joined: bool,
    pub is_joining: bool,
    pub may_be_member: bool,
}

impl View {
    fn has_passed(&self, since: Instant, wait: Duration) -> bool {
        self.now.saturating_duration_since(since) >= wait
    }

    fn is_due(&self, last: Option<Instant>, every: Duration) -> bool {
        last.is_none_or(|last| self.has_passed(last, every))
    }

    /// Returns whether the node has been removed from the cluster. A node that is only leaving can still
    /// vote.
    fn is_gone(&self, node_id: &str) -> bool {
        self.departed.get(node_id) == Some(&Departure::Gone)
    }

    fn has_replica(&self) -> bool {
        self.has_raft && self.runs_here
    }

    fn is_rebuilding(&self) -> bool {
        self.record.as_ref().is_ok_and(|record| record.rebuilding.is_some())
    }

    fn is_forked(&self) -> bool {
        self.record.as_ref().is_ok_and(|record| record.forked)
    }
}

/// The timers and last observations of one group. This node's place in it changes as follows:
///
/// ```text
///                  ready              a vote is free: leave, rejoin
///   joining ─────────────► non-voter ───────────────────────────────► voter
///    ▲  ▲ │                    │                                       │ ▲
///    │  │ └────────────────────┼── no node has data: bootstrap ────────┼─┘
///    │  └── rebuild, new epoch ┴───────────────────────────────────────┤
///    └───── promotion ───────── left ◄──────────── demotion ───────────┘
/// ```
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    replica: replica::Observed,
    configuration: configuration::Progress,
    recovery: Option<recovery::Attempt>,
    workers: demotion::Workers,
    /// How often this node, as a worker, has failed to leave. Each attempt begins with another node.
    failed_leaves: usize,
}

impl State {
    /// Makes the next round review the group's members.
    pub(crate) fn review_configuration(&mut self) {
        self.configuration.review = configuration::Review::Now;
    }

    /// Notes that [`Action::Restart`] has ended. The service then needs time to find its leader.
    pub fn restarted(&mut self, now: Instant) {
        (self.replica.restarted_at, self.replica.leaderless_since) = (Some(now), Some(now));
    }

    /// Notes that an action failed, so that no later step assumes that its write is on the disk.
    pub(crate) fn action_failed(&mut self) {
        self.recovery = None;
        self.configuration.withdraw_mark();
    }
}

/// Returns the longest pause before the next round.
pub(super) fn pause<'a>(mut groups: impl Iterator<Item = &'a State>, roles: &RoleSchedule) -> Duration {
    match roles.is_retrying() || groups.any(|group| group.replica.is_urgent()) {
        true => URGENT_ROUND_EVERY,
        false => ROUND_EVERY,
    }
}

/// The steps of a round, in order. Actions run only when a duty ends, so a write that must precede a request
/// belongs to an earlier duty than that request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    RemoveWorkers,
    LeaveAsWorker,
    DeleteRegistry,
    Recover,
    BeginRebuild,
    UndoUnsignedRemoval,
    Inspect,
    ContinueRebuild,
    Poll,
    Configure,
    Promote,
    /// This duty and the next are performed only by a node that is leaving the cluster.
    RemoveDeparted,
    RemoveSelf,
}

/// Actions are carried out in order, up to the first that fails. Each write is synced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Log(String),
    Warn(String),
    /// Raises or clears the alarm `KIND-SERVICE`.
    Alarm(AlarmPrefix, Option<String>),
    /// Raises the alarm `KIND-SERVICE` for a limited time.
    Event(AlarmPrefix, String),
    PublishVoters(Vec<String>),
    Compare {
        leader: String,
    },
    MarkJoining(JoinAs),
    MarkBootstrap,
    MarkLeft(JoinAs),
    Store(Record),
    /// Stores the record with which the service last ran.
    RestoreRecord,
    WritePeersFile(Vec<Peer>),
    MarkRebuildDone(u64),
    DeleteRegistry,
    Restart,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub node_id: String,
    pub address: Ipv4Addr,
    pub is_voter: bool,
}

pub(super) struct Decision {
    pub state: State,
    pub actions: Vec<Action>,
    /// Why the duty could not be completed in this round.
    pub obstacle: Option<String>,
}

pub(super) fn decide(duty: Duty, state: &State, view: &View, replies: &Replies) -> Result<Decision, Request> {
    let mut step = Step { state: state.clone(), actions: Vec::new(), view, replies };
    let outcome = match duty {
        Duty::RemoveWorkers => step.remove_workers(),
        Duty::LeaveAsWorker => step.leave_as_worker(),
        Duty::DeleteRegistry => step.delete_registry(),
        Duty::Recover => step.recover(),
        Duty::BeginRebuild => step.begin_rebuild(),
        Duty::UndoUnsignedRemoval => step.undo_unsigned_removal(),
        Duty::Inspect => step.inspect(),
        Duty::ContinueRebuild => step.continue_rebuild(),
        Duty::Poll => step.poll(),
        Duty::Configure => step.configure(),
        Duty::Promote => step.promote(),
        Duty::RemoveDeparted => step.remove_all(&view.departed),
        Duty::RemoveSelf => step.remove_self(),
    };
    let obstacle = match outcome {
        Ok(()) => None,
        Err(Halt::Obstacle(why)) => Some(why),
        Err(Halt::Ask(request)) => return Err(request),
    };
    Ok(Decision { state: step.state, actions: step.actions, obstacle })
}

/// Why a duty ends early.
enum Halt {
    Ask(Request),
    Obstacle(String),
}

fn obstacle(why: impl ToString) -> Halt {
    Halt::Obstacle(why.to_string())
}

/// The working state of one call to [`decide`]. It is discarded if a reply is missing.
struct Step<'a> {
    state: State,
    actions: Vec<Action>,
    view: &'a View,
    replies: &'a Replies,
}

impl<'a> Step<'a> {
    fn record(&self) -> Result<&'a Record, Halt> {
        self.view.record.as_ref().map_err(obstacle)
    }

    fn log(&mut self, text: String) {
        self.actions.push(Action::Log(text));
    }

    fn alarm(&mut self, kind: AlarmPrefix, text: Option<String>) {
        self.actions.push(Action::Alarm(kind, text));
    }

    /// Restarts the service, which then applies the recovery or rebuild in its [`Record`].
    fn apply_record(&mut self) {
        self.actions.push(Action::Restart);
        self.state.review_configuration();
    }

    fn report_recovery<'b>(&mut self, survivors: impl IntoIterator<Item = &'b String>) {
        let survivors = Vec::from_iter(survivors.into_iter().map(String::as_str)).join(", ");
        let name = &self.view.service;
        let text =
            format!("{name} lost quorum and was recovered with {survivors}: its last writes may be missing");
        self.actions.push(Action::Event(AlarmPrefix::RECOVERED, text));
    }
}
