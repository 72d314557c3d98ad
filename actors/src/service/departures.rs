//! Keeps the membership of replicated services in step with the cluster: removes nodes that have left, which would count as down
//! permanently, and promotes replicas to voters. Every node does so for its own services, and the first one wins. Its loop also
//! drives `replicas`, which recovers a group that has lost quorum; a service that does not support that gets a peers file.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, select};
use orama_policy::{Membership, Policy, RaftPeers, Variables};
use orama_protocol::peers::{LEAVE_SERVICES_LIMIT, VOTERS};
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::Survey;
use serde_json::{Value, json};

use super::group::{Counted, PATIENCE, client, nodes, take_out};
use super::replicas::{self, Decisions, EVENT_ALARM, LOOK_EVERY, LOOK_EVERY_LEADERLESS, OwnReplica, Peers};
use super::seat::Seat;
use crate::custody::CustodyActor;
use crate::facts::{Departure, Facts, Member, NodeFacts};
use crate::roles::may_ask;
use crate::supervise::Link;

/// Between two attempts: a service may have nobody who decides for a while.
const AGAIN: Duration = Duration::from_secs(15);
/// Much longer than a service needs to elect somebody who decides, and than a node needs to restart it.
pub const AGREE_LIMIT: Duration = Duration::from_secs(150);
/// Where it is certain that quorum cannot return, a recovery waits only this part of that limit.
const PROVEN_SHARE: u32 = 5;
/// A node that the others have removed since its promotion waits so many times that limit.
const PROMOTION_TURNS: u32 = 4;

/// The services of this node that have data in common with those of others.
#[derive(Clone, Default)]
pub struct CommonServices {
    facts: Facts,
    policies: Vec<Arc<Policy>>,
    volume_root: PathBuf,
    custody: Option<Link<CustodyActor>>,
}

/// How it goes with one service.
struct Service {
    policy: Arc<Policy>,
    /// Since when the others do not agree on a departure.
    stuck: Option<Instant>,
    /// Since when fewer decide than should.
    vacant: Option<Instant>,
    seat: Seat,
    /// This node is taking a place among those that decide.
    rises: bool,
    /// When this node last asked for a vote.
    promoted: Option<Instant>,
    /// When its members are next looked at; none: they are settled.
    due: Option<Instant>,
}

impl CommonServices {
    pub fn new(facts: Facts, policies: &[Arc<Policy>], volume_root: PathBuf) -> Self {
        let has_members = |policy: &&Arc<Policy>| policy.cluster.membership.is_some();
        Self {
            facts,
            policies: policies.iter().filter(has_members).cloned().collect(),
            volume_root,
            custody: None,
        }
    }

    /// So that a recovery also removes the lost nodes from the mesh.
    pub fn with_custody(self, custody: Link<CustodyActor>) -> Self {
        Self { custody: Some(custody), ..self }
    }

    fn raft_groups(&self) -> Vec<Peers> {
        self.own().filter_map(|policy| Peers::new(policy, &self.facts, &self.volume_root)).collect()
    }

    /// A worker runs only some.
    fn own(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.policies.iter().filter(|policy| self.facts.runs_here(&policy.name))
    }

    /// Asks every replica of every Raft service.
    pub async fn survey(&self) -> Survey {
        let polls = join_all(self.raft_groups().iter().map(Peers::all)).await;
        let node_id = self.facts.variables().map(|variables| variables.node_id).unwrap_or_default();
        Survey { node_id, now: replicas::now(), groups: polls.into_iter().map(|poll| poll.group).collect() }
    }

    /// Starts a comparison in every group that has a leader.
    pub async fn compare(&self) -> Result<(), String> {
        for (peers, group) in self.raft_groups().iter().zip(self.survey().await.groups) {
            let Some(leader) = group.leader() else { continue };
            let compared = peers.compare(leader, false).await;
            compared.map_err(|why| format!("cannot compare the replicas of {}: {why}", group.service))?;
        }
        Ok(())
    }

    /// Why this node must not be cut off at once: a quorum that exists needs it.
    pub async fn would_lose_quorum(&self, node_id: &str) -> Option<String> {
        let group = self.survey().await.groups.into_iter().find(|group| group.depends_on(node_id))?;
        Some(format!(
            "{} has quorum, and would lose it without {node_id}, which is running; remove it without --at",
            group.service
        ))
    }

    fn services(&self) -> Vec<Service> {
        let service = |policy: &Arc<Policy>| Service {
            policy: Arc::clone(policy),
            stuck: None,
            vacant: None,
            seat: Seat::of(&policy.name, &self.volume_root),
            rises: false,
            promoted: None,
            due: None,
        };
        self.policies.iter().map(service).collect()
    }

    /// Before this node erases itself, while it still has a voice: they count without it then, and without those that left before it, who
    /// would be the majority of those that are left otherwise. A service that does not agree in time has lost its majority already.
    pub async fn let_go_of_this_node(&self) {
        let Some(variables) = self.facts.variables() else { return };
        let own = BTreeMap::from([(variables.node_id.clone(), Departure::Leaving)]);
        let services = self.services().into_iter().filter(|it| self.facts.runs_here(&it.policy.name));
        let each = services.map(|mut service| {
            let (variables, own) = (&variables, &own);
            async move {
                let client = client(&self.volume_root, &service.policy.name, PATIENCE);
                for is_own_turn in [false, true] {
                    let departed = || if is_own_turn { own.clone() } else { self.facts.node().departed };
                    while let Err(why) = service.settle(&client, variables, &departed(), None).await {
                        tracing::info!(
                            "{} still lists a departing node as a member: {why}",
                            service.policy.name
                        );
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                }
            }
        });
        if tokio::time::timeout(LEAVE_SERVICES_LIMIT, join_all(each)).await.is_err() {
            tracing::warn!("this node is leaving, but a replicated service still lists it as a member");
        }
    }
}

/// Goes on for as long as the agent lives. `restart` takes the name of a service.
pub async fn follow(common: CommonServices, agree_limit: Option<Duration>, restart: impl AsyncFn(&str)) {
    let agree_limit = agree_limit.unwrap_or(AGREE_LIMIT);
    let mut services = common.services();
    let CommonServices { facts, policies, volume_root, custody } = common;
    let own = |policy| OwnReplica::new(policy, &facts, volume_root.clone(), agree_limit / PROVEN_SHARE);
    let mut replicas: Vec<OwnReplica> = policies.iter().filter_map(own).collect();
    let mut decisions = Decisions::new(facts.clone(), custody);
    let (mut node, mut statements) = (facts.watch(), facts.statements().changes());
    let mut known = None;
    while !services.is_empty() {
        if node.wait_for(|node| node.volume_ready && node.identity.is_some()).await.is_err() {
            return;
        }
        replicas.sort_by_cached_key(|replica| !facts.runs_here(replica.name()));
        let running = replicas.iter().take_while(|replica| facts.runs_here(replica.name())).count();
        let (running, elsewhere) = replicas.split_at_mut(running);
        decisions.carry_out(running, &restart).await;
        for replica in running {
            replica.tend(&restart).await;
        }
        elsewhere.iter_mut().for_each(OwnReplica::rest);
        let now = node.borrow_and_update().clone();
        let membership = Some((now.members.clone(), now.departed.clone(), now.identity.clone()));
        let is_new = std::mem::replace(&mut known, membership) != known;
        for service in &mut services {
            // `retire` takes it out, so it must not ask for a vote.
            if now.identity.as_ref().is_some_and(|own| !facts.runs_on(&own.node_id, &service.policy.name)) {
                (service.due, service.vacant, service.rises) = (Some(orama_runtime::now()), None, false);
                continue;
            }
            let mut replica = replicas.iter_mut().find(|replica| replica.name() == service.policy.name);
            if replica.as_mut().is_some_and(|replica| replica.take_changed()) || is_new {
                service.due = Some(orama_runtime::now());
            }
            let is_alone = now.members.is_empty() && now.departed.is_empty();
            let is_due = service.due.is_some_and(|due| due <= orama_runtime::now());
            if is_alone || !is_due || replica.as_ref().is_some_and(|replica| replica.is_rebuilding()) {
                continue;
            }
            let peers_file = replica.is_some_and(|replica| replica.needs_peers_file());
            let client = client(&volume_root, &service.policy.name, PATIENCE);
            let outcome = service.update(&client, &facts, agree_limit, peers_file).await;
            let is_settled = service.conclude(outcome, &facts, &restart).await;
            service.due = (!is_settled).then(|| orama_runtime::now() + AGAIN);
        }
        let hurries = replicas.iter().any(|replica| replica.is_leaderless() || replica.is_rebuilding());
        let pause = if hurries { LOOK_EVERY_LEADERLESS } else { LOOK_EVERY };
        let (node, statements) = (pin!(node.changed()), pin!(statements.changed()));
        let _ = tokio::time::timeout(pause, select(node, statements)).await;
    }
}

enum Outcome {
    /// It counts with nobody who has left.
    Settled,
    /// After a restart, with these.
    BeginsAnew(String),
    /// After a restart, all by itself.
    Begins,
    /// After a restart; until now it had a copy.
    Decides,
    /// It waits for others.
    Later,
}

impl Service {
    async fn update(
        &mut self,
        client: &awc::Client,
        facts: &Facts,
        agree_limit: Duration,
        peers_file: bool,
    ) -> Result<Outcome, String> {
        let Some(variables) = facts.variables() else { return Ok(Outcome::Later) };
        let NodeFacts { departed, identity, .. } = facts.node();
        if !departed.is_empty() {
            match self.settle(client, &variables, &departed, peers_file.then_some(agree_limit)).await? {
                Outcome::Settled => {}
                other => return Ok(other),
            }
        }
        let first = identity.is_some_and(|own| own.first == Some(true) && !facts.is_worker(&own.node_id));
        let others = facts.others_running(&self.policy.name);
        let stay = others.iter().filter(|other| !departed.contains_key(&other.node_id));
        let first = first && stay.clone().all(|other| may_ask(facts, &other.node_id, &self.policy.name));
        self.decide(client, &variables, (stay, first), agree_limit).await
    }

    /// Restarts the service if the outcome needs that, and says whether its members are settled.
    async fn conclude(
        &self,
        outcome: Result<Outcome, String>,
        facts: &Facts,
        restart: &impl AsyncFn(&str),
    ) -> bool {
        let name = &self.policy.name;
        match outcome {
            Ok(Outcome::Settled) => return true,
            Ok(Outcome::Later) => return false,
            Err(why) => {
                tracing::info!("cannot update the members of {name}: {why}");
                return false;
            }
            Ok(Outcome::Begins) => {
                tracing::info!("bootstrapping {name} on this node: no other node has its data")
            }
            Ok(Outcome::Decides) => tracing::info!("promoting {name} from replica to voter"),
            Ok(Outcome::BeginsAnew(stay)) => {
                let text = format!(
                    "{name} lost quorum and was recovered with {stay}: its last writes may be missing"
                );
                facts.set_alarm_for(&format!("recovered-{name}"), &text, EVENT_ALARM);
            }
        }
        restart(name).await;
        false
    }

    /// `peers_file_after`: how long the removal may fail before the service is recovered with a peers file; none: never.
    async fn settle(
        &mut self,
        client: &awc::Client,
        variables: &Variables,
        departed: &BTreeMap<String, Departure>,
        peers_file_after: Option<Duration>,
    ) -> Result<Outcome, String> {
        let Some(Membership { members, voters, remove, raft }) = &self.policy.cluster.membership else {
            return Ok(Outcome::Settled);
        };
        let counted = nodes(client, &self.policy.expand(members, variables)).await?;
        let mut left: Vec<&String> =
            counted.keys().filter(|node_id| departed.contains_key(*node_id)).collect();
        if left.len() == counted.len() {
            return Ok(Outcome::Settled);
        }
        let remove = self.policy.expand(remove, variables);
        if let Some(raft) = raft.as_ref().filter(|_| left.len() > 1) {
            // Dead nodes first: removing them may need the votes of the others.
            let alive =
                left.iter().map(|node_id| replicas::accepts(counted.get(*node_id).copied(), raft.port));
            let alive: BTreeMap<&String, bool> = left.iter().copied().zip(join_all(alive).await).collect();
            left.sort_by_key(|node_id| (alive[node_id], departed[*node_id] == Departure::Leaving));
        }
        let mut problem = None;
        for node_id in &left {
            match take_out(client, &remove, node_id).await {
                Ok(()) => tracing::info!("removed {node_id} from the members of {}", self.policy.name),
                Err(why) => {
                    problem = Some(why);
                    break;
                }
            }
        }
        let Some(problem) = problem else {
            self.stuck = None;
            return Ok(Outcome::Settled);
        };
        let stuck = orama_runtime::elapsed(*self.stuck.get_or_insert_with(orama_runtime::now));
        // Who is only on its way out still has a voice.
        let gone = |node_id: &str| departed.get(node_id) == Some(&Departure::Gone);
        let Some(raft) = raft.as_ref().filter(|_| peers_file_after.is_some_and(|limit| stuck > limit)) else {
            return Err(problem);
        };
        let decided = match voters {
            Some(url) => nodes(client, &self.policy.expand(url, variables)).await?,
            None => counted.clone(),
        };
        // Otherwise quorum returns, without loss, with the voters that are only down.
        if Quorum::new(decided.keys(), |node_id| !gone(node_id)).has_quorum() {
            return Err(problem);
        }
        let stay: Counted = counted.into_iter().filter(|(node_id, _)| !gone(node_id)).collect();
        self.write_peers(raft, variables, &stay, &decided)?;
        self.stuck = None;
        Ok(Outcome::BeginsAnew(stay.into_keys().collect::<Vec<_>>().join(", ")))
    }

    /// When fewer decide than could, the first node that has a copy joins them, or the next when that one does not come. `others` belong
    /// to the cluster. `first`: data that no node has begins here.
    async fn decide(
        &mut self,
        client: &awc::Client,
        variables: &Variables,
        (others, first): (impl Iterator<Item = &Member>, bool),
        turn: Duration,
    ) -> Result<Outcome, String> {
        let Some(Membership { voters, remove, members, .. }) = &self.policy.cluster.membership else {
            return Ok(Outcome::Settled);
        };
        if !self.seat.has_joined() && !self.rises {
            if !self.seat.is_joining() {
                return Ok(Outcome::Settled);
            }
            let is_theirs = async |other: &Member| {
                let there = Variables { wg_ip: other.wg_ip.into(), ..variables.clone() };
                nodes(client, &self.policy.expand(members, &there))
                    .await
                    .map_or(true, |nodes| !nodes.is_empty())
            };
            // It was to join data that began nowhere: the node with which it should have begun came to its end before.
            let asked = others.map(is_theirs).collect::<Vec<_>>();
            if !first || join_all(asked).await.contains(&true) {
                return Ok(Outcome::Later);
            }
            self.seat.begin().map_err(|error| crate::describe(&error))?;
            return Ok(Outcome::Begins);
        }
        let Some(voters) = voters else { return Ok(Outcome::Settled) };
        // It may have been started just now.
        let voters = nodes(client, &self.policy.expand(voters, variables)).await.unwrap_or_default();
        if voters.is_empty() {
            return Ok(Outcome::Later);
        }
        let own = &variables.node_id;
        if voters.len() >= VOTERS || voters.contains_key(own) {
            (self.vacant, self.rises) = (None, false);
            return Ok(Outcome::Settled);
        }
        let before =
            others.filter(|other| other.node_id < *own && !voters.contains_key(&other.node_id)).count();
        let vacant = orama_runtime::elapsed(*self.vacant.get_or_insert_with(orama_runtime::now));
        // A leaving node does not know that it leaves, and the others remove it again each time that it joins.
        let rests = self.promoted.is_some_and(|at| orama_runtime::elapsed(at) < turn * PROMOTION_TURNS)
            && !nodes(client, &self.policy.expand(members, variables)).await?.contains_key(own);
        if rests || vacant < turn * u32::try_from(before).unwrap_or(u32::MAX) {
            return Ok(Outcome::Later);
        }
        // First on the disk: a node that is taken out and does not know it would wait for the others for ever.
        self.seat.join_as_voter().map_err(|error| crate::describe(&error))?;
        let is_again = std::mem::replace(&mut self.rises, true);
        match take_out(client, &self.policy.expand(remove, variables), own).await {
            // An answer that was lost may have been a good one, after which there is nobody to ask here.
            Err(why) if !is_again => Err(why),
            _ => {
                (self.vacant, self.rises, self.promoted) = (None, false, Some(orama_runtime::now()));
                Ok(Outcome::Decides)
            }
        }
    }

    /// Each of those that stay writes the same. None of them decides without a majority of them, so what most of them have is kept.
    /// Those that decided go on, and others fill their places.
    fn write_peers(
        &self,
        raft: &RaftPeers,
        variables: &Variables,
        stay: &Counted,
        decided: &Counted,
    ) -> Result<(), String> {
        let mut stay: Vec<_> = stay.iter().collect();
        stay.sort_by_key(|(node_id, _)| !decided.contains_key(*node_id));
        let limit = if self.policy.cluster.replica.is_empty() { usize::MAX } else { VOTERS };
        let peer = |(place, (node_id, address)): (usize, (&String, &Ipv4Addr))| {
            let address = format!("{address}:{}", raft.port);
            json!({ "id": node_id, "address": address, "non_voter": place >= limit })
        };
        let peers: Value = stay.into_iter().enumerate().map(peer).collect();
        let file = self.policy.expand(&raft.file, variables);
        let owner = (self.policy.uid, self.policy.gid);
        orama_sandbox::write_private(Path::new(&file), owner, peers.to_string().as_bytes())
            .map_err(|error| format!("cannot write {file}: {error}"))
    }
}

#[cfg(test)]
#[path = "departures_tests.rs"]
mod tests;
