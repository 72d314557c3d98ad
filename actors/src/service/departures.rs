//! Takes nodes that left the cluster out of services that have data in common with them: there they would count as down for ever.
//! Every node tells its own services, and whoever is first wins. When so many have left that the rest cannot agree on it, the
//! service begins anew with those that stay.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_policy::{Common, Membership, Policy, RaftPeers, Variables};
use orama_protocol::node_id;
use orama_protocol::peers::VOTERS;
use orama_volume::vault::Vault;
use serde_json::{Value, json};

use super::seat::Seat;
use crate::facts::{Departure, Facts, Member, NodeFacts};

/// Between two attempts: a service may have nobody who decides for a while.
const AGAIN: Duration = Duration::from_secs(15);
/// For one answer.
const PATIENCE: Duration = Duration::from_secs(15);
/// Much longer than a service needs to elect somebody who decides, and than a node needs to restart it.
pub const AGREE_LIMIT: Duration = Duration::from_secs(150);
/// Largest answer, bytes; each of 250 nodes takes some 200.
const ANSWER_LIMIT_BYTES: usize = 256 * 1024;

/// How long a node that leaves waits for that. Two that are left agree only as long as both are there.
const OWN_LIMIT: Duration = Duration::from_secs(10);

/// With whom a service counts, by node id.
pub(super) type Counted = BTreeMap<String, Ipv4Addr>;

/// The services of this node that have data in common with those of others.
#[derive(Clone, Default)]
pub struct CommonServices {
    facts: Facts,
    policies: Vec<Arc<Policy>>,
    volume_root: PathBuf,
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
}

impl CommonServices {
    pub fn new(facts: Facts, policies: &[Arc<Policy>], volume_root: PathBuf) -> Self {
        let has_members = |policy: &&Arc<Policy>| policy.cluster.membership.is_some();
        Self { facts, policies: policies.iter().filter(has_members).cloned().collect(), volume_root }
    }

    fn services(&self) -> Vec<Service> {
        let service = |policy: &Arc<Policy>| Service {
            policy: Arc::clone(policy),
            stuck: None,
            vacant: None,
            seat: Seat::of(&policy.name, &self.volume_root),
            rises: false,
        };
        self.policies.iter().map(service).collect()
    }

    /// Before this node erases itself, while it still has a voice: they count without it then, and without those that left before it, who
    /// would be the majority of those that are left otherwise. A service that does not agree in time has lost its majority already.
    pub async fn let_go_of_this_node(&self) {
        let Some(variables) = self.facts.variables() else { return };
        let before = self.facts.node().departed;
        let own = BTreeMap::from([(variables.node_id.clone(), Departure::Leaving)]);
        let each = self.services().into_iter().map(|mut service| {
            let (variables, departed) = (&variables, [&before, &own]);
            async move {
                let client = client(&self.volume_root, &service.policy.name, PATIENCE);
                for departed in departed {
                    while let Err(why) = service.settle(&client, variables, departed, AGREE_LIMIT).await {
                        tracing::info!(
                            "{} still lists a departing node as a member: {why}",
                            service.policy.name
                        );
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                }
            }
        });
        if tokio::time::timeout(OWN_LIMIT, futures_util::future::join_all(each)).await.is_err() {
            tracing::warn!("this node is leaving, but a replicated service still lists it as a member");
        }
    }
}

/// Goes on for as long as the agent lives. `restart` takes the name of a service.
pub async fn follow(common: CommonServices, agree_limit: Option<Duration>, restart: impl AsyncFn(&str)) {
    let agree_limit = agree_limit.unwrap_or(AGREE_LIMIT);
    let mut services = common.services();
    let CommonServices { facts, volume_root, .. } = common;
    let mut node = facts.watch();
    while !services.is_empty() {
        let has_others = |node: &NodeFacts| !node.members.is_empty() || !node.departed.is_empty();
        if node.wait_for(|node| node.volume_ready && has_others(node)).await.is_err() {
            return;
        }
        let NodeFacts { members, departed, identity, .. } = node.borrow_and_update().clone();
        let first = identity.is_some_and(|identity| identity.first == Some(true));
        let mut settled = true;
        for service in &mut services {
            let Some(variables) = facts.variables() else { continue };
            let client = client(&volume_root, &service.policy.name, PATIENCE);
            let outcome = match departed.is_empty() {
                true => Ok(Outcome::Settled),
                false => service.settle(&client, &variables, &departed, agree_limit).await,
            };
            let outcome = match outcome {
                Ok(Outcome::Settled) => {
                    let stay = members
                        .iter()
                        .filter(|other| other.is_node && !departed.contains_key(&other.node_id));
                    service.decide(&client, &variables, (stay, first), agree_limit).await
                }
                other => other,
            };
            match outcome {
                Ok(Outcome::Settled) => {}
                Ok(Outcome::Later) => settled = false,
                Ok(Outcome::Begins) => {
                    let name = &service.policy.name;
                    tracing::info!("bootstrapping {name} on this node: no other node has its data");
                    restart(name).await;
                    settled = false;
                }
                Ok(Outcome::Decides) => {
                    let name = &service.policy.name;
                    tracing::info!("promoting {name} from replica to voter");
                    restart(name).await;
                    settled = false;
                }
                Ok(Outcome::BeginsAnew(stay)) => {
                    let name = &service.policy.name;
                    facts.raise_alarm(&format!(
                        "{name} lost quorum and was recovered with {stay}: its last writes may be missing"
                    ));
                    restart(name).await;
                    settled = false;
                }
                Err(why) => {
                    tracing::info!("cannot update the members of {}: {why}", service.policy.name);
                    settled = false;
                }
            }
        }
        let changed = node.changed();
        let ended = match settled {
            true => changed.await.is_err(),
            false => tokio::time::timeout(AGAIN, changed).await.is_ok_and(|changed| changed.is_err()),
        };
        if ended {
            return;
        }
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
    async fn settle(
        &mut self,
        client: &awc::Client,
        variables: &Variables,
        departed: &BTreeMap<String, Departure>,
        agree_limit: Duration,
    ) -> Result<Outcome, String> {
        let Some(Membership { members, voters, remove, raft }) = &self.policy.cluster.membership else {
            return Ok(Outcome::Settled);
        };
        let counted = nodes(client, &self.policy.expand(members, variables)).await?;
        let left: Vec<&String> = counted.keys().filter(|node_id| departed.contains_key(*node_id)).collect();
        if left.len() == counted.len() {
            return Ok(Outcome::Settled);
        }
        let remove = self.policy.expand(remove, variables);
        let mut problem = None;
        for node_id in &left {
            match take_out(client, &remove, node_id).await {
                Ok(()) => tracing::info!("removed {node_id} from the members of {}", self.policy.name),
                Err(why) => problem = Some(why),
            }
        }
        let Some(problem) = problem else {
            self.stuck = None;
            return Ok(Outcome::Settled);
        };
        let stuck = self.stuck.get_or_insert_with(Instant::now).elapsed();
        // Who is only on its way out still has a voice.
        let gone = |node_id: &String| departed.get(node_id) == Some(&Departure::Gone);
        let Some(raft) = raft.as_ref().filter(|_| stuck > agree_limit && counted.keys().any(gone)) else {
            return Err(problem);
        };
        let decided = match voters {
            Some(url) => nodes(client, &self.policy.expand(url, variables)).await?,
            None => counted.clone(),
        };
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
            if !first || futures_util::future::join_all(asked).await.contains(&true) {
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
        let vacant = self.vacant.get_or_insert_with(Instant::now).elapsed();
        if vacant < turn * u32::try_from(before).unwrap_or(u32::MAX) {
            return Ok(Outcome::Later);
        }
        // First on the disk: a node that is taken out and does not know it would wait for the others for ever.
        self.seat.join_as_voter().map_err(|error| crate::describe(&error))?;
        let is_again = std::mem::replace(&mut self.rises, true);
        match take_out(client, &self.policy.expand(remove, variables), own).await {
            // An answer that was lost may have been a good one, after which there is nobody to ask here.
            Err(why) if !is_again => Err(why),
            _ => {
                (self.vacant, self.rises) = (None, false);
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

/// As user `agent` with the service's secret, for those that ask who it is.
pub(super) fn client(volume_root: &Path, service: &str, patience: Duration) -> awc::Client {
    let builder = awc::Client::builder().timeout(patience).disable_redirects();
    match Vault::at(volume_root).cluster_secret() {
        Ok(secret) => {
            let password = Common::new(&secret, Vec::new()).secret_of(service);
            builder.basic_auth("agent", Some(&password)).finish()
        }
        Err(error) => {
            tracing::error!("{}", crate::describe(&error));
            builder.finish()
        }
    }
}

pub(super) async fn nodes(client: &awc::Client, url: &str) -> Result<Counted, String> {
    let mut answer = client.get(url).send().await.map_err(|error| format!("{url}: {error}"))?;
    if !answer.status().is_success() {
        return Err(format!("{url} answered {}", answer.status()));
    }
    let body = answer.body().limit(ANSWER_LIMIT_BYTES).await.map_err(|error| format!("{url}: {error}"))?;
    let json = serde_json::from_slice(&body).map_err(|error| format!("{url} returned invalid JSON: {error}"))?;
    let mut counted = Counted::new();
    note_nodes(&json, &mut counted);
    Ok(counted)
}

/// Every text and name in it that is the id of a node.
fn note_nodes(json: &Value, counted: &mut Counted) {
    let mut note = |text: &str| {
        let address = text.strip_prefix("node-").and_then(|address| address.parse().ok());
        if let Some(address) = address.filter(|address| node_id(*address) == text) {
            counted.insert(text.to_owned(), address);
        }
    };
    match json {
        Value::String(text) => note(text),
        Value::Array(values) => values.iter().for_each(|value| note_nodes(value, counted)),
        Value::Object(members) => {
            members.keys().for_each(|name| note(name));
            members.values().for_each(|value| note_nodes(value, counted));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

async fn take_out(client: &awc::Client, url: &str, node_id: &str) -> Result<(), String> {
    match client.delete(url).send_json(&json!({ "id": node_id })).await {
        Ok(answer) if answer.status().is_success() => Ok(()),
        Ok(answer) => Err(format!("{url} answered {} for {node_id}", answer.status())),
        Err(error) => Err(format!("{url}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_found_wherever_an_answer_names_them() {
        let answer = json!({
            "node-10.0.0.2": { "addr": "10.0.0.2:4002", "voter": true },
            "others": [{ "id": "node-10.0.0.3" }, "node-10.0.0.300", "xnode-10.0.0.4", "node-010.0.0.5", 7, null],
        });
        let mut counted = Counted::new();
        note_nodes(&answer, &mut counted);
        assert_eq!(counted.keys().collect::<Vec<_>>(), ["node-10.0.0.2", "node-10.0.0.3"]);
        assert_eq!(counted["node-10.0.0.3"], Ipv4Addr::new(10, 0, 0, 3));
    }
}
