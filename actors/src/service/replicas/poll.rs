//! Asks a service's replicas about themselves, directly and with the service's password, at the origin of the profile's `members`
//! URL. It needs no leader and no gateway, and it works across epochs. The answers are unsigned, so what this node knows
//! itself takes precedence.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use orama_policy::{Membership, Policy, Variables};
use orama_protocol::AGENT_PORT;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, Group, Replica, ReplicaState};
use serde::Deserialize;

use super::now;
use super::record::{Record, address, rebuilt_by};
use crate::facts::{Departure, Facts};
use crate::roles::may_ask;
use crate::service::group;

/// For one answer, which needs nothing from other nodes.
const ASK_LIMIT: Duration = Duration::from_secs(3);
/// For a request that goes through the log.
const CHANGE_LIMIT: Duration = Duration::from_secs(15);
/// It names each of 250 nodes twice at most.
const ANSWER_LIMIT_BYTES: usize = 64 * 1024;

/// The answer to `GET /replica`.
#[derive(Clone, Deserialize)]
pub(super) struct Report {
    /// False while it starts.
    open: bool,
    pub directive: Option<String>,
    recovery: Option<Epoch>,
    #[serde(default)]
    members: BTreeSet<String>,
    #[serde(flatten)]
    state: ReplicaState,
}

impl Report {
    pub fn state(&self) -> Option<&ReplicaState> {
        self.open.then_some(&self.state)
    }

    pub fn leader(&self) -> Option<&String> {
        self.state()?.leader.as_ref()
    }
}

pub(in crate::service) struct Poll {
    /// In the epoch of this node's record.
    pub group: Group,
    reports: BTreeMap<String, Report>,
}

impl Poll {
    /// The epochs after this node's that replicas report, the latest first.
    pub(super) fn later_epochs(&self) -> Vec<(&String, &Epoch)> {
        let reported = self.reports.iter().filter_map(|(node_id, it)| Some((node_id, it.recovery.as_ref()?)));
        let own = self.group.epoch.as_ref().map(Epoch::key);
        let mut later: Vec<_> = reported.filter(|(_, epoch)| Some(epoch.key()) > own).collect();
        later.sort_by_key(|&(_, epoch)| Reverse(epoch.key()));
        later
    }

    /// A member that has not been removed and does not answer, by the log of one of these nodes or else by the epoch.
    pub(super) fn absent_member(&self, logs: [&String; 2]) -> Option<&String> {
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
}

/// The replicas of one service.
pub(in crate::service) struct Peers {
    policy: Arc<Policy>,
    membership: Membership,
    facts: Facts,
    volume_root: PathBuf,
}

impl Peers {
    /// `None` for a service without Raft.
    pub fn new(policy: &Arc<Policy>, facts: &Facts, volume_root: &Path) -> Option<Self> {
        let membership = policy.cluster.membership.clone().filter(|membership| membership.raft.is_some())?;
        Some(Self {
            policy: Arc::clone(policy),
            membership,
            facts: facts.clone(),
            volume_root: volume_root.into(),
        })
    }

    pub fn node_id(&self) -> String {
        self.facts.variables().map(|variables| variables.node_id).unwrap_or_default()
    }

    fn client(&self, limit: Duration) -> awc::Client {
        group::client(&self.volume_root, &self.policy.name, limit)
    }

    /// `None` for a node that must not see the password, such as a demoted voter.
    fn variables_at(&self, node_id: &str) -> Option<Variables> {
        let address = address(node_id).filter(|_| may_ask(&self.facts, node_id, &self.policy.name))?;
        Some(Variables { node_id: node_id.to_owned(), wg_ip: address.into(), joins: None })
    }

    fn url(&self, node_id: &str, path: &str) -> Option<String> {
        let members = self.policy.expand(&self.membership.members, &self.variables_at(node_id)?);
        let origin = members.strip_prefix("http://")?.split(['/', '?']).next()?;
        Some(format!("http://{origin}{path}"))
    }

    async fn ask(&self, client: &awc::Client, node_id: &str) -> Result<Report, Replica> {
        let url = self.url(node_id, "/replica").ok_or(Replica::Unreachable)?;
        // Lets the service write what an older release could not apply.
        let is_finalized = self.facts.finalized() && node_id == self.node_id();
        let request = client.get(url).insert_header(("Orama-Finalized", is_finalized.to_string()));
        let mut answer = request.force_close().send().await.map_err(|_| Replica::Unreachable)?;
        if answer.status().is_server_error() || answer.status() == 429 {
            return Err(Replica::Down);
        }
        let body = tokio::time::timeout(ASK_LIMIT, answer.body().limit(ANSWER_LIMIT_BYTES)).await;
        let body = body.ok().and_then(Result::ok).ok_or(Replica::Down)?;
        let mut report: Report = serde_json::from_slice(&body).map_err(|_| Replica::Unsupported)?;
        report.state.epoch = report.recovery.as_ref().map_or(0, |epoch| epoch.number);
        report.state.rebuilt = report.directive.as_deref().and_then(rebuilt_by).unwrap_or_default();
        Ok(report)
    }

    pub(super) async fn own(&self) -> Result<Report, Replica> {
        self.ask(&self.client(ASK_LIMIT), &self.node_id()).await
    }

    fn others(&self) -> Vec<String> {
        self.facts.others_running(&self.policy.name).into_iter().map(|member| member.node_id).collect()
    }

    /// Every node that runs the service, and every voter. A node whose agent is up counts as down, not as unreachable.
    pub async fn all(&self) -> Poll {
        let others = self.others();
        let agents =
            others.iter().map(async |node_id| (node_id, accepts(address(node_id), AGENT_PORT).await));
        let (mut poll, agents) = join(self.poll(others.clone()), join_all(agents)).await;
        let own = self.node_id();
        for node_id in
            agents.into_iter().filter(|(_, is_up)| *is_up).map(|(node_id, _)| node_id).chain([&own])
        {
            if let Some(replica @ Replica::Unreachable) = poll.group.replicas.get_mut(node_id) {
                *replica = Replica::Down;
            }
        }
        poll
    }

    /// Whether most other nodes that run the service are in this epoch. Those without data have no say, and for an epoch
    /// that the owner has signed neither have those that are down.
    pub(super) fn agree(&self, all: &Poll, epoch: &Epoch, is_signed: bool) -> bool {
        let is_in =
            |node_id: &str| all.reports.get(node_id).is_some_and(|it| it.recovery.as_ref() == Some(epoch));
        let counts = |node_id: &String| {
            is_in(node_id) || all.group.state(node_id).map_or(!is_signed, |state| !state.voters.is_empty())
        };
        Quorum::new(self.others().into_iter().filter(counts), is_in).has_quorum()
    }

    /// The voters, and so many other nodes, which are different ones in the next `round`.
    pub(super) async fn voters_and(&self, count: usize, round: usize) -> Poll {
        let others = self.others();
        let first = round.wrapping_mul(count).checked_rem(others.len()).unwrap_or_default();
        self.poll(others.iter().cycle().skip(first).take(count).cloned().collect()).await
    }

    /// This node, `others`, and the voters that they name. Removed nodes are not believed, and so not asked.
    async fn poll(&self, others: Vec<String>) -> Poll {
        let (name, own, node) = (&self.policy.name, self.node_id(), self.facts.node());
        let (client, departed) = (self.client(ASK_LIMIT), &node.departed);
        let epoch = Record::load(name, &self.volume_root).ok().and_then(|record| record.epoch);
        let group = Group { service: name.clone(), epoch, ..Group::default() };
        let mut poll = Poll { group, reports: BTreeMap::new() };
        // First this node alone, so that the voters that it knows are asked together with the others.
        for (round, wanted) in [vec![own.clone()], others, Vec::new()].into_iter().enumerate() {
            let mut wanted: BTreeSet<String> = wanted.into_iter().chain(poll.group.voters()).collect();
            // A worker that only another node calls a voter would be unreachable, and a recovery removes such nodes.
            let idle = node.members.iter().filter(|it| round > 1 && !self.facts.runs_on(&it.node_id, name));
            let idle: BTreeSet<&String> = idle.map(|member| &member.node_id).collect();
            wanted.retain(|node_id| !poll.group.replicas.contains_key(node_id) && !idle.contains(node_id));
            let ask = async |node_id: &String| match departed.get(node_id) {
                Some(Departure::Gone) => Err(Replica::Removed),
                Some(Departure::Leaving) | None => self.ask(&client, node_id).await,
            };
            for (node_id, answer) in wanted.iter().zip(join_all(wanted.iter().map(ask)).await) {
                poll.note(node_id, answer, &own);
            }
        }
        poll
    }

    /// Has the leader start a comparison. It may ignore a `routine` request.
    pub async fn compare(&self, leader: &str, routine: bool) -> Result<(), String> {
        let path = if routine { "/replica/check?routine" } else { "/replica/check" };
        let url = self.url(leader, path).ok_or_else(|| format!("the leader {leader} is not a member"))?;
        match self.client(CHANGE_LIMIT).post(&url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(format!("{url} answered {}", answer.status())),
            Err(error) => Err(format!("{url}: {error}")),
        }
    }

    /// Removes this node from the group. Its own service need not be running.
    pub(super) async fn leave(&self, leader: &str) -> Result<(), String> {
        let variables =
            self.variables_at(leader).ok_or_else(|| format!("the leader {leader} is not a member"))?;
        let url = self.policy.expand(&self.membership.remove, &variables);
        group::take_out(&self.client(CHANGE_LIMIT), &url, &self.node_id()).await
    }
}

impl Poll {
    fn note(&mut self, node_id: &str, answer: Result<Report, Replica>, own: &str) {
        let replica = match answer {
            Ok(report) if !self.group.is_plausible(report.state.epoch, now()) => Replica::Down,
            Ok(mut report) => {
                let other = &mut report.state;
                if let Some(own) = self.group.state(own).filter(|own| own.synced && own.epoch == other.epoch)
                {
                    other.leader = other.leader.take().and(own.leader.clone());
                    if !other.voters.is_empty() {
                        other.voters.clone_from(&own.voters);
                    }
                }
                let replica = report.state().cloned().map_or(Replica::Down, Replica::Running);
                self.reports.insert(node_id.to_owned(), report);
                replica
            }
            Err(replica) => replica,
        };
        self.group.replicas.insert(node_id.to_owned(), replica);
    }
}

/// Whether something listens there.
pub(in crate::service) async fn accepts(address: Option<Ipv4Addr>, port: u16) -> bool {
    let Some(address) = address else { return false };
    matches!(tokio::time::timeout(ASK_LIMIT, orama_runtime::connect((address, port))).await, Ok(Ok(_)))
}
