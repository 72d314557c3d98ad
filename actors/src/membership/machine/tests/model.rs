//! One Raft group, reduced to its configuration, and a machine on each of its nodes. The model panics when a
//! machine breaks an invariant.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use orama_policy::JoinAs;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Check, Epoch, Position, Rebuild, Recovery, Replica, ReplicaState};

use super::super::{Action, Duty, Replies, Request, SeatMarks, State, View, decide};
use crate::membership::poll::{Poll, Report};
use crate::service::group::{GroupMembers, ListError};
use crate::service::replicas::{Record, address};
use crate::shared::facts::Departure;
use crate::shared::facts::ledger::Accepted;

pub const TIMEOUT: Duration = Duration::from_secs(50);
pub const SERVICE: &str = "registry";
pub const UNIX_SECONDS: u64 = 1_800_000_000;
const TICK: Duration = Duration::from_secs(5);
/// The duties of a round, batched as in the reconciler. A failure skips the rest of its batch.
const ROUND: [&[Duty]; 5] = [
    &[Duty::RemoveWorkers, Duty::LeaveAsWorker, Duty::DeleteRegistry],
    &[Duty::Recover],
    &[Duty::BeginRebuild],
    &[Duty::UndoUnsignedRemoval, Duty::Inspect, Duty::ContinueRebuild, Duty::Poll],
    &[Duty::Configure, Duty::Promote],
];
const JOINED: SeatMarks = SeatMarks { has_joined: true, is_joining: false, may_be_member: true };
const JOINING: SeatMarks = SeatMarks { has_joined: false, is_joining: true, may_be_member: true };

pub fn id(node: usize) -> String {
    format!("node-10.0.0.{node}")
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    PowerCut,
    /// A write or a removal fails without effect, as a write does on a full disk.
    Fails,
    /// A write or a removal takes effect, but reports a failure.
    ReplyLost,
}

#[derive(Default)]
pub struct Node {
    pub state: State,
    pub record: Record,
    pub seat: SeatMarks,
    pub is_up: bool,
    pub has_data: bool,
    pub is_forked: bool,
    pub is_starting: bool,
    pub knows_of_leave: bool,
    /// `marked` is the join mode stored on the volume, and `joins` the one that the process started with.
    marked: Option<JoinAs>,
    joins: Option<JoinAs>,
    directive: Option<String>,
    pub rebuild: Option<Accepted<Rebuild>>,
    /// An epoch that this node falsely reports.
    pub claims: Option<Epoch>,
    /// A pending fault, and the number of writes, removals and restarts that succeed before it.
    pub fault: Option<(u8, Fault)>,
    /// The writes, removals and restarts that this node has performed so far.
    pub changes: Vec<String>,
    pub alarms: BTreeSet<&'static str>,
}

pub struct Cluster {
    pub now: Instant,
    pub nodes: BTreeMap<String, Node>,
    /// The members, and whether each votes.
    pub members: BTreeMap<String, bool>,
    pub departed: BTreeMap<String, Departure>,
    pub workers: BTreeSet<String>,
    pub recovery: Option<Accepted<Recovery>>,
    pub supports_epochs: bool,
}

impl Cluster {
    /// Builds a cluster with one node per word. The first letter is `V` (voter), `N` (non-voter) or `J`
    /// (joining), in lower case if the node is off. An optional second letter is `g` (gone), `l` (leaving) or
    /// `w` (worker).
    pub fn of(words: &str) -> Self {
        let mut cluster = Self {
            now: Instant::now(),
            nodes: BTreeMap::new(),
            members: BTreeMap::new(),
            departed: BTreeMap::new(),
            workers: BTreeSet::new(),
            recovery: None,
            supports_epochs: true,
        };
        for (word, own) in words.split(' ').zip((1..).map(id)) {
            let (is_up, has_data) = (word.starts_with(char::is_uppercase), !word.starts_with(['J', 'j']));
            cluster.members.extend(has_data.then(|| (own.clone(), word.starts_with(['V', 'v']))));
            cluster.departed.extend(word.ends_with('g').then(|| (own.clone(), Departure::Gone)));
            cluster.departed.extend(word.ends_with('l').then(|| (own.clone(), Departure::Leaving)));
            cluster.workers.extend(word.ends_with('w').then(|| own.clone()));
            let seat = if has_data { JOINED } else { JOINING };
            cluster.nodes.insert(own, Node { is_up, has_data, seat, ..Node::default() });
        }
        cluster
    }

    pub fn node(&mut self, own: &str) -> &mut Node {
        self.nodes.get_mut(own).unwrap()
    }

    pub fn voters(&self) -> BTreeSet<String> {
        self.members.iter().filter(|(_, votes)| **votes).map(|(node_id, _)| node_id.clone()).collect()
    }

    fn leader(&self) -> Option<String> {
        let has_quorum = Quorum::new(self.voters(), |voter| self.nodes[voter].is_up).has_quorum();
        self.voters().into_iter().find(|voter| has_quorum && self.nodes[voter].is_up)
    }

    fn is_ready(&self, own: &str) -> bool {
        self.nodes[own].is_up
            && !self.nodes[own].is_forked
            && self.members.contains_key(own)
            && self.leader().is_some()
    }

    fn runs_here(&self, own: &str) -> bool {
        !self.workers.contains(own) || self.nodes[own].seat.may_be_member
    }

    fn is_gone(&self, node_id: &str) -> bool {
        self.departed.get(node_id) == Some(&Departure::Gone)
    }

    pub fn order_rebuild(&mut self, own: &str, sequence: u64, begin_before: u64) {
        let body = Rebuild { node: own.into(), service: SERVICE.into(), trust_leader: false, begin_before };
        self.node(own).rebuild = Some(Accepted { sequence, body, done: false });
    }

    pub fn boot(&mut self, own: &str) {
        (self.node(own).state, self.node(own).is_up) = (State::default(), true);
        self.start_service(own);
    }

    fn start_service(&mut self, own: &str) {
        let (is_voter, runs) = (self.voters().contains(own), self.runs_here(own));
        let node = self.node(own);
        let directive = node.record.directive_id();
        let loses_log = node.directive != directive && node.record.epoch.is_none();
        assert!(!(loses_log && is_voter), "{own} lost its log while it was a voter");
        (node.directive, node.joins) = (directive, node.marked.filter(|_| runs && node.seat.is_joining));
    }

    /// Advances the clock by `seconds`, and runs one round on each of the `agents` at every tick.
    pub fn run(&mut self, agents: &[String], seconds: u64) {
        for _ in 0..=seconds / TICK.as_secs() {
            for own in agents {
                for duties in ROUND {
                    let _ = duties.iter().try_for_each(|duty| self.perform(own, *duty));
                }
                self.join(own);
            }
            self.now += TICK;
        }
    }

    /// Joins the group. As in rqlite, an existing member remains a voter or non-voter when it joins again.
    pub fn join(&mut self, own: &str) {
        if let Some(part) = self.nodes[own].joins.filter(|_| self.nodes[own].is_up && self.leader().is_some())
        {
            self.members.entry(own.into()).or_insert(part == JoinAs::Voter);
            (self.node(own).joins, self.node(own).seat) = (None, JOINED);
        }
    }

    pub fn perform(&mut self, own: &str, duty: Duty) -> Result<(), String> {
        let (mut replies, mut asked) = (Replies::default(), Vec::new());
        let decision = loop {
            if !self.nodes[own].is_up {
                return Err("it is off".into());
            }
            match decide(duty, &self.nodes[own].state, &self.view(own), &replies) {
                Ok(decision) => break decision,
                Err(request) => {
                    assert!(!asked.contains(&request), "{request:?} was sent twice");
                    asked.push(request.clone());
                    self.answer(own, request, &mut replies);
                }
            }
        };
        self.node(own).state = decision.state;
        for action in decision.actions {
            self.execute(own, action).inspect_err(|_| self.node(own).state.action_failed())?;
        }
        decision.obstacle.map_or(Ok(()), Err)
    }

    fn others(&self, own: &str) -> Vec<String> {
        let runs = |other: &&String| {
            *other != own && !self.departed.contains_key(*other) && !self.workers.contains(*other)
        };
        self.nodes.keys().filter(runs).cloned().collect()
    }

    fn view(&self, own: &str) -> View {
        let node = &self.nodes[own];
        View {
            now: self.now,
            unix_seconds: UNIX_SECONDS,
            timeout: TIMEOUT,
            service: SERVICE.into(),
            has_raft: true,
            lists_voters: true,
            rejoins_as: JoinAs::Replica,
            own: own.into(),
            runs_here: self.runs_here(own),
            is_first: own == id(1),
            is_alone: self.nodes.len() == 1,
            is_leaving: node.knows_of_leave,
            others: self.others(own),
            workers: self.workers.clone(),
            unassigned: self.workers.clone(),
            departed: self.departed.clone().into_iter().filter(|(node_id, _)| node_id != own).collect(),
            recovery: self.recovery.clone(),
            rebuild: node.rebuild.clone(),
            record: Ok(node.record.clone()),
            seat: node.seat,
            has_unused_registry: node.has_data && !self.runs_here(own),
        }
    }

    fn report(&self, own: &str) -> Result<Report, Replica> {
        let node = &self.nodes[own];
        match (self.is_gone(own), node.is_up && self.runs_here(own), self.supports_epochs) {
            (true, _, _) => return Err(Replica::Removed),
            (_, false, _) => return Err(Replica::Unreachable),
            (_, _, false) => return Err(Replica::Unsupported),
            (false, true, true) => {}
        }
        let recovery = node.claims.clone().or(node.record.epoch.clone());
        let state = ReplicaState {
            epoch: recovery.as_ref().map_or(0, |epoch| epoch.number),
            position: Position { epoch: 0, term: 1, index: node.has_data.into() },
            leader: self.leader().filter(|_| self.is_ready(own)),
            voters: node.record.epoch.as_ref().map_or_else(|| self.voters(), |epoch| epoch.voters.clone()),
            synced: self.is_ready(own),
            checks: vec![Check { digest: Some("equal".into()), ..Check::default() }],
            ..ReplicaState::default()
        };
        let members = self.members.keys().cloned().collect();
        Ok(Report {
            open: !node.is_starting,
            directive: node.directive.clone(),
            recovery,
            members,
            rewound: false,
            forked: node.is_forked,
            state,
        })
    }

    fn poll(&self, own: &str) -> Option<Poll> {
        let mut poll = Poll::new(SERVICE, self.nodes[own].record.epoch.clone());
        for node_id in [own].into_iter().chain(self.nodes.keys().map(String::as_str)) {
            poll.note(node_id, self.report(node_id), own, UNIX_SECONDS);
        }
        Some(poll)
    }

    fn list(&self, via: &str, only_voters: bool) -> Result<GroupMembers, ListError> {
        let listed =
            self.members.iter().filter(|(_, votes)| self.nodes[via].has_data && (**votes || !only_voters));
        let listed = listed.map(|(node_id, _)| (node_id.clone(), address(node_id).unwrap()));
        self.nodes[via].is_up.then(|| listed.collect()).ok_or(ListError::Failed("it is off".into()))
    }

    fn answer(&mut self, own: &str, request: Request, replies: &mut Replies) {
        let ready = |node_id: &str| self.is_ready(node_id).then_some(()).ok_or("it is not ready".to_owned());
        match request {
            Request::OwnReport => replies.own_report = Some(self.report(own)),
            Request::PollAll => replies.all = self.poll(own),
            Request::PollSample { .. } => replies.sample = self.poll(own),
            Request::Trusted => replies.trusted = Some(self.others(own)),
            Request::Voters => replies.voters = Some(self.list(own, true)),
            Request::Members(nodes) => {
                replies.members.extend(nodes.iter().map(|it| (it.clone(), self.list(it, false))));
            }
            Request::Ready(nodes) => replies.ready.extend(nodes.iter().map(|it| (it.clone(), ready(it)))),
            Request::Listening(nodes) => {
                replies.listening.extend(nodes.iter().map(|it| (it.clone(), self.nodes[it].is_up)));
            }
            Request::Remove { node_id, via } => {
                let outcome = ready(&via).and_then(|()| self.remove(own, &node_id));
                replies.removals.insert((node_id, via), outcome);
            }
        }
    }

    fn remove(&mut self, own: &str, node_id: &str) -> Result<(), String> {
        let node = &self.nodes[node_id];
        let returns = own == node_id && (node.seat.is_joining || node.record.rebuilding.is_some());
        let must_go = self.departed.contains_key(node_id) || self.workers.contains(node_id);
        assert!(returns || must_go, "{own} removes {node_id}, which would never return");
        if self.voters().iter().all(|voter| voter == node_id) {
            return Err("a group needs a voter".into());
        }
        let name = format!("remove {}", node_id.rsplit('.').next().unwrap());
        self.change(own, name, |it| it.members.retain(|member, _| member != node_id))
    }

    fn change(&mut self, own: &str, name: String, apply: impl FnOnce(&mut Self)) -> Result<(), String> {
        let node = self.node(own);
        let fault = node.fault.take_if(|(left, _)| *left == 0).map(|(_, fault)| fault);
        node.fault.iter_mut().for_each(|(left, _)| *left -= 1);
        node.is_up &= fault != Some(Fault::PowerCut);
        if matches!(fault, None | Some(Fault::ReplyLost)) {
            node.changes.push(name);
            apply(self);
        }
        fault.map_or(Ok(()), |fault| Err(format!("{fault:?}")))
    }

    fn execute(&mut self, own: &str, action: Action) -> Result<(), String> {
        let name = match &action {
            Action::Log(_) | Action::Warn(_) | Action::PublishVoters(_) | Action::Compare { .. } => {
                return Ok(());
            }
            Action::Alarm(kind, None) => {
                self.node(own).alarms.remove(kind.as_str());
                return Ok(());
            }
            Action::Alarm(kind, Some(_)) | Action::Event(kind, _) => {
                self.node(own).alarms.insert(kind.as_str());
                return Ok(());
            }
            Action::Restart => {
                // A restart cannot fail in this model, so any due fault other than a power cut is dropped.
                self.node(own).fault.take_if(|(left, fault)| *left == 0 && *fault != Fault::PowerCut);
                "Restart".into()
            }
            Action::Store(record) if record.forked => "store forked".into(),
            Action::Store(record) if record.removed => "store removed".into(),
            Action::Store(record) if record.epoch.is_some() => "store epoch".into(),
            Action::Store(record) if record.rebuilding.is_some() => "store rebuilding".into(),
            Action::Store(record) => format!("store rebuilt {}", record.rebuilt),
            Action::WritePeersFile(peers) => format!("{} peers", peers.len()),
            other => format!("{other:?}"),
        };
        self.change(own, name, |it| it.apply(own, action))
    }

    fn apply(&mut self, own: &str, action: Action) {
        let (now, is_needed) = (self.now, self.members.contains_key(own) || self.leader().is_none());
        let node = self.node(own);
        match action {
            Action::MarkJoining(part) => (node.seat, node.marked) = (JOINING, Some(part)),
            Action::MarkLeft(_) => {
                (node.seat, node.joins) = (SeatMarks { may_be_member: false, ..JOINING }, None)
            }
            Action::MarkBootstrap => node.seat = SeatMarks::default(),
            Action::Store(record) => node.record = record,
            Action::RestoreRecord => node.record = Record::default(),
            Action::MarkRebuildDone(sequence) => {
                node.rebuild.iter_mut().for_each(|it| it.done |= it.sequence == sequence);
            }
            Action::DeleteRegistry => {
                assert!(!is_needed, "{own} deleted a copy that may be needed");
                node.has_data = false;
            }
            Action::WritePeersFile(peers) => {
                self.members = peers.into_iter().map(|peer| (peer.node_id, peer.is_voter)).collect();
            }
            Action::Restart => {
                node.state.restarted(now);
                self.start_service(own);
            }
            other => unreachable!("{other:?} changes nothing"),
        }
    }
}
