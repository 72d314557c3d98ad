//! Sends the state machine's requests to the replicas of one service, directly and with the service's
//! password. It needs no gateway, and works across epochs. A node that must not see the password is never
//! asked.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use orama_policy::{Membership, Policy, Probe, Readiness, Template, Variables};
use orama_protocol::AGENT_PORT;
use orama_protocol::replicas::Replica;

use super::Inputs;
use super::machine::{Replies, Request};
use super::poll::{Poll, Report};
use crate::describe;
use crate::service::group::{self, GroupMembers, ListError, REQUEST_TIMEOUT};
use crate::service::probe::{self, Target};
use crate::service::replicas::{Record, address, rebuilt_by};
use crate::shared::facts::Departure;

/// The timeout of a request that a replica can answer without contacting other nodes.
const ASK_LIMIT: Duration = Duration::from_secs(3);
const READY_LIMIT: Duration = Duration::from_secs(10);
/// The size limit of a report, which names each of up to 250 nodes at most twice.
const ANSWER_LIMIT_BYTES: usize = 64 * 1024;
/// How many nodes a routine poll asks besides the voters. A recovery may have removed every known voter.
const POLLED_OTHERS: usize = 4;

pub(super) fn unix_seconds() -> u64 {
    u64::try_from(orama_runtime::timestamp().as_second()).unwrap_or_default()
}

pub(super) struct GroupClient {
    pub policy: Arc<Policy>,
    pub membership: Membership,
    inputs: Inputs,
    volume_root: PathBuf,
}

impl GroupClient {
    /// Returns `None` if the service's profile has no `membership` section.
    pub fn new(policy: &Arc<Policy>, inputs: &Inputs, volume_root: &Path) -> Option<Self> {
        Some(Self {
            policy: Arc::clone(policy),
            membership: policy.cluster.membership.clone()?,
            inputs: inputs.clone(),
            volume_root: volume_root.into(),
        })
    }

    pub fn service(&self) -> &str {
        &self.policy.name
    }

    pub fn node_id(&self) -> String {
        self.inputs.node.variables().map(|variables| variables.node_id).unwrap_or_default()
    }

    /// Returns the ids of the other nodes that run the service.
    pub fn others(&self) -> Vec<String> {
        self.inputs
            .placement
            .others_running(self.service())
            .into_iter()
            .map(|member| member.node_id)
            .collect()
    }

    /// Sends the request, and adds its outcome to `replies`.
    pub async fn send(&self, request: Request, replies: &mut Replies) {
        let Membership { members, voters, raft, .. } = &self.membership;
        match request {
            Request::OwnReport => {
                replies.own_report = Some(self.ask(&self.client(ASK_LIMIT), &self.node_id()).await);
            }
            Request::PollAll => replies.all = Some(self.poll_all().await),
            Request::PollSample { round } => replies.sample = Some(self.poll_sample(round).await),
            Request::Trusted => {
                let is_trusted = |other: &String| self.inputs.roles.may_ask(other, self.service());
                replies.trusted = Some(self.others().into_iter().filter(is_trusted).collect());
            }
            Request::Voters => {
                replies.voters = Some(self.list(voters.as_ref().unwrap_or(members), &self.node_id()).await);
            }
            Request::Members(nodes) => {
                replies.members.extend(each(nodes, async |node_id| self.list(members, node_id).await).await);
            }
            Request::Ready(nodes) => {
                replies.ready.extend(each(nodes, async |node_id| self.is_ready(node_id).await).await);
            }
            Request::Listening(nodes) => {
                let port = raft.as_ref().map_or(0, |raft| raft.port);
                replies
                    .listening
                    .extend(each(nodes, async |node_id| accepts(address(node_id), port).await).await);
            }
            Request::Remove { node_id, via } => {
                let outcome = self.remove(&node_id, &via).await;
                replies.removals.insert((node_id, via), outcome);
            }
        }
    }

    fn client(&self, limit: Duration) -> awc::Client {
        group::client(&self.volume_root, self.service(), limit)
    }

    /// Expands a template of the profile with another node's address. It fails for a node that must not see
    /// the password, such as a demoted voter.
    pub fn expand_at(&self, template: &Template, node_id: &str) -> Result<String, String> {
        let there = self.inputs.node.variables().and_then(|own| match own.node_id == node_id {
            true => Some(own),
            false => Some(Variables { node_id: node_id.to_owned(), wg_ip: address(node_id)?.into(), ..own }),
        });
        let there = there.filter(|_| self.inputs.roles.may_ask(node_id, self.service()));
        Ok(self.policy.expand(template, &there.ok_or_else(|| format!("{node_id} is not a member"))?))
    }

    /// Returns a URL for `path` with the host and port of the profile's `members` URL on that node.
    fn url(&self, node_id: &str, path: &str) -> Option<String> {
        let members = self.expand_at(&self.membership.members, node_id).ok()?;
        let origin = members.strip_prefix("http://")?.split(['/', '?']).next()?;
        Some(format!("http://{origin}{path}"))
    }

    async fn list(&self, url: &Template, via: &str) -> Result<GroupMembers, ListError> {
        group::nodes(&self.client(REQUEST_TIMEOUT), &self.expand_at(url, via).map_err(ListError::Failed)?)
            .await
    }

    async fn remove(&self, node_id: &str, via: &str) -> Result<(), String> {
        group::remove_member(
            &self.client(REQUEST_TIMEOUT),
            &self.expand_at(&self.membership.remove, via)?,
            node_id,
        )
        .await
    }

    async fn is_ready(&self, node_id: &str) -> Result<(), String> {
        let target = match &self.policy.readiness {
            Readiness::Probe { probe: Probe::Http(url), .. } => Target::Http(self.expand_at(url, node_id)?),
            Readiness::Probe { probe: Probe::Tcp(address), .. } => {
                Target::Tcp(self.expand_at(address, node_id)?)
            }
            Readiness::None | Readiness::Notify { .. } => return Ok(()),
        };
        probe::check(&target, READY_LIMIT).await.map_err(|error| describe(&error))
    }

    async fn ask(&self, client: &awc::Client, node_id: &str) -> Result<Report, Replica> {
        let url = self.url(node_id, "/replica").ok_or(Replica::Unreachable)?;
        let mut answer = client.get(url).force_close().send().await.map_err(|_| Replica::Unreachable)?;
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

    /// Polls every node that runs the service, and every voter. A node whose agent is up counts as down, not
    /// as unreachable.
    pub async fn poll_all(&self) -> Poll {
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

    /// Polls the voters and a few other nodes, which differ from one `round` to the next.
    async fn poll_sample(&self, round: usize) -> Poll {
        let others = self.others();
        let first = round.wrapping_mul(POLLED_OTHERS).checked_rem(others.len()).unwrap_or_default();
        self.poll(others.iter().cycle().skip(first).take(POLLED_OTHERS).cloned().collect()).await
    }

    /// Polls this node, `others`, and the voters that their reports list. Removed nodes are not asked.
    async fn poll(&self, others: Vec<String>) -> Poll {
        let (name, own, node) = (&self.policy.name, self.node_id(), self.inputs.node.get());
        let (client, departed) = (self.client(ASK_LIMIT), &node.departed);
        let epoch = Record::load(name, &self.volume_root).ok().and_then(|record| record.epoch);
        let mut poll = Poll::new(name, epoch);
        // This node is asked first, so that the voters that it knows are asked together with the others.
        for (round, wanted) in [vec![own.clone()], others, Vec::new()].into_iter().enumerate() {
            let mut wanted: BTreeSet<String> = wanted.into_iter().chain(poll.group.voters()).collect();
            // Skip a worker that only another node lists as a voter. It would count as unreachable, and a
            // recovery removes unreachable nodes.
            let idle = node
                .members
                .iter()
                .filter(|it| round > 1 && !self.inputs.placement.runs_on(&it.node_id, name));
            let idle: BTreeSet<&String> = idle.map(|member| &member.node_id).collect();
            wanted.retain(|node_id| !poll.group.replicas.contains_key(node_id) && !idle.contains(node_id));
            let ask = async |node_id: &String| match departed.get(node_id) {
                Some(Departure::Gone) => Err(Replica::Removed),
                Some(Departure::Leaving) | None => self.ask(&client, node_id).await,
            };
            for (node_id, answer) in wanted.iter().zip(join_all(wanted.iter().map(ask)).await) {
                poll.note(node_id, answer, &own, unix_seconds());
            }
        }
        poll
    }

    /// Asks the leader to compare the replicas. The leader may ignore a `routine` request.
    pub async fn compare(&self, leader: &str, routine: bool) -> Result<(), String> {
        let path = if routine { "/replica/check?routine" } else { "/replica/check" };
        let url = self.url(leader, path).ok_or_else(|| format!("the leader {leader} is not a member"))?;
        match self.client(REQUEST_TIMEOUT).post(&url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(format!("{url} answered {}", answer.status())),
            Err(error) => Err(format!("{url}: {error}")),
        }
    }
}

/// Asks all these nodes at once.
async fn each<T>(nodes: Vec<String>, ask: impl AsyncFn(&str) -> T) -> Vec<(String, T)> {
    let answers = join_all(nodes.iter().map(|node_id| ask(node_id))).await;
    nodes.into_iter().zip(answers).collect()
}

/// Returns whether a TCP connection to this address and port succeeds in time.
async fn accepts(address: Option<Ipv4Addr>, port: u16) -> bool {
    let Some(address) = address else { return false };
    matches!(tokio::time::timeout(ASK_LIMIT, orama_runtime::connect((address, port))).await, Ok(Ok(_)))
}
