//! What the replicas of one service report about themselves. The reports are unsigned, so what this node
//! knows itself takes precedence. This module does no I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, Fork, Group, Replica, ReplicaState};
use serde::Deserialize;

/// The answer to `GET /replica`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Report {
    /// Whether the service has finished starting.
    pub open: bool,
    pub directive: Option<String>,
    pub recovery: Option<Epoch>,
    #[serde(default)]
    pub members: BTreeSet<String>,
    /// The replica started with fewer committed entries than a peer had seen it save.
    #[serde(default)]
    pub rewound: bool,
    /// Whether the replica has no leader because its committed entries conflict with a peer's.
    #[serde(default)]
    pub forked: bool,
    #[serde(flatten)]
    pub state: ReplicaState,
}

impl Report {
    pub fn state(&self) -> Option<&ReplicaState> {
        self.open.then_some(&self.state)
    }

    pub fn leader(&self) -> Option<&String> {
        self.state()?.leader.as_ref()
    }

    pub fn is_forked(&self) -> bool {
        self.forked
    }
}

pub(super) struct Poll {
    /// The group, in the epoch of this node's record.
    pub group: Group,
    reports: BTreeMap<String, Report>,
}

impl Poll {
    pub fn new(service: &str, epoch: Option<Epoch>) -> Self {
        Self {
            group: Group { service: service.to_owned(), epoch, ..Group::default() },
            reports: BTreeMap::new(),
        }
    }

    /// Adds a node's answer. The answer of this node, `own`, must come first.
    pub fn note(&mut self, node_id: &str, answer: Result<Report, Replica>, own: &str, unix_seconds: u64) {
        let replica = match answer {
            Ok(report) if !self.group.is_plausible(report.state.epoch, unix_seconds) => Replica::Down,
            Ok(mut report) => {
                let other = &mut report.state;
                if let Some(own) = self.group.state(own).filter(|own| own.synced && own.epoch == other.epoch)
                {
                    other.leader = other.leader.take().and(own.leader.clone());
                    if !other.voters.is_empty() {
                        other.voters.clone_from(&own.voters);
                    }
                }
                let state = report.state().filter(|_| !report.is_forked());
                let replica = state.cloned().map_or(Replica::Down, Replica::Running);
                self.reports.insert(node_id.to_owned(), report);
                replica
            }
            Err(replica) => replica,
        };
        self.group.replicas.insert(node_id.to_owned(), replica);
    }

    pub fn fork(&self) -> Option<Fork> {
        let mut fork = Fork::default();
        for (node_id, report) in &self.reports {
            let Some(state) = report.state().filter(|state| state.epoch == self.group.epoch_number()) else {
                continue;
            };
            fork.replicas.extend(report.is_forked().then(|| (node_id.clone(), state.clone())));
        }
        (!fork.replicas.is_empty()).then_some(fork)
    }

    pub fn is_forked(&self, node_id: &str) -> bool {
        self.reports.get(node_id).is_some_and(Report::is_forked)
    }

    /// Returns whether that replica is running with data, on either side of a fork.
    pub fn has_data(&self, node_id: &str) -> bool {
        self.reports.get(node_id).and_then(Report::state).is_some_and(|state| state.position.index > 0)
    }

    /// Returns the reported epochs that are later than this node's, the latest first, each with the node that
    /// reported it.
    pub fn later_epochs(&self) -> Vec<(&String, &Epoch)> {
        let reported = self.reports.iter().filter_map(|(node_id, it)| Some((node_id, it.recovery.as_ref()?)));
        let own = self.group.epoch.as_ref().map(Epoch::key);
        let mut later: Vec<_> = reported.filter(|(_, epoch)| Some(epoch.key()) > own).collect();
        later.sort_by_key(|&(_, epoch)| Reverse(epoch.key()));
        later
    }

    /// Finds a member that has not been removed and does not answer. The member list comes from the reports
    /// of the two nodes in `logs`, or from the epoch if those list none.
    pub fn absent_member(&self, logs: [&String; 2]) -> Option<&String> {
        let members = logs.into_iter().filter_map(|node_id| self.reports.get(node_id));
        let members: BTreeSet<&String> = members.flat_map(|report| &report.members).collect();
        let is_member = |node_id: &String| match &self.group.epoch {
            Some(epoch) if members.is_empty() => epoch.has(node_id),
            _ => members.contains(node_id),
        };
        let is_absent = |replica: &Replica| !matches!(replica, Replica::Running(_) | Replica::Removed);
        let mut replicas = self.group.replicas.iter();
        replicas
            .find(|(node_id, replica)| is_member(node_id) && is_absent(replica))
            .map(|(node_id, _)| node_id)
    }

    /// Returns whether a majority of `others` is in this epoch. Nodes without data are not counted. If the
    /// owner has signed the epoch, nodes that are down are not counted either.
    pub fn agrees_on(&self, epoch: &Epoch, others: &[String], is_signed: bool) -> bool {
        let is_in =
            |node_id: &str| self.reports.get(node_id).is_some_and(|it| it.recovery.as_ref() == Some(epoch));
        let counts = |node_id: &&String| {
            is_in(node_id) || self.group.state(node_id).map_or(!is_signed, |state| !state.voters.is_empty())
        };
        Quorum::new(others.iter().filter(counts), is_in).has_quorum()
    }
}
