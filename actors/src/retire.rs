//! Takes a worker out of what it no longer runs, after a demotion or when a service is no longer assigned. It leaves
//! each Raft group while it still has a vote, and deletes the registry only while most other nodes serve it. The members
//! remove a worker that does not leave by itself. Each step is read from the volume again, so a power cut repeats it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_policy::{JoinAs, Membership, Policy, Probe, Readiness, Variables};
use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::roles::NodeRole;

use crate::describe;
use crate::facts::Facts;
use crate::roles::{GATEWAY, REGISTRY, may_ask};
use crate::service::group::{client, nodes, take_out};
use crate::service::probe::{self, Target};
use crate::service::replicas::Record;
use crate::service::seat::Seat;
use crate::services::{ServicesActor, StartService, StopService};
use crate::supervise::Link;

const ALARM: &str = "role";
/// Between two rounds while something is left to do.
const AGAIN: Duration = Duration::from_secs(2);
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Retirement {
    pub facts: Facts,
    pub policies: Vec<Arc<Policy>>,
    pub volume_root: PathBuf,
    pub services: Link<ServicesActor>,
    /// How long a worker has to leave. By then a node that was off knows if it has been promoted meanwhile.
    pub patience: Duration,
}

impl Retirement {
    /// Goes on for as long as the agent lives.
    pub async fn follow(self) {
        let (mut node, mut placed) = (self.facts.watch(), self.facts.watch_profiles());
        let (mut strays, mut stuck) = (BTreeMap::new(), None);
        while node.wait_for(|node| node.volume_ready && node.identity.is_some()).await.is_ok() {
            placed.mark_unchanged();
            let Some(own) = self.facts.variables() else { return };
            let problem = self.retire(&own).await.err();
            stuck = problem.as_ref().map(|_| stuck.unwrap_or_else(orama_runtime::now));
            let is_late = stuck.is_some_and(|since| orama_runtime::elapsed(since) >= self.patience);
            let text =
                problem.filter(|_| is_late).map(|why| format!("{why}; bring back the nodes that run it"));
            self.facts.report_alarm(ALARM, text);
            let is_settled = self.remove_strays(&own, &mut strays).await && stuck.is_none();
            tokio::select! {
                _ = placed.changed() => {}
                () = tokio::time::sleep(AGAIN), if !is_settled => {}
            }
        }
    }

    fn groups(&self) -> impl Iterator<Item = (&Policy, &Membership)> {
        self.policies.iter().filter_map(|policy| Some((&**policy, policy.cluster.membership.as_ref()?)))
    }

    /// The other nodes that run the service.
    fn others(&self, policy: &Policy, own: &Variables) -> Vec<Variables> {
        let others = self.facts.others_running(&policy.name).into_iter();
        let others = others.filter(|other| may_ask(&self.facts, &other.node_id, &policy.name));
        others.map(|other| Variables { wg_ip: other.wg_ip.into(), ..own.clone() }).collect()
    }

    async fn retire(&self, own: &Variables) -> Result<(), String> {
        if !self.facts.is_own_role(NodeRole::Worker) {
            return Ok(());
        }
        let mut outcome = self.facts.statements().drop_secrets().await.map_err(|error| describe(&error));
        for (policy, membership) in self.groups() {
            let (name, seat) = (&policy.name, Seat::of(&policy.name, &self.volume_root));
            if self.facts.runs_on(&own.node_id, name) || !seat.may_be_member() {
                continue;
            }
            let part = if policy.cluster.replica.is_empty() { JoinAs::Voter } else { JoinAs::Replica };
            let left = self.leave(policy, membership, own).await;
            match left.and_then(|()| seat.set_left(part).map_err(|error| describe(&error))) {
                Ok(()) => {
                    tracing::info!("left the members of {name}");
                    self.facts.edit_machines(|_| ());
                }
                Err(why) => outcome = Err(format!("cannot leave {name}, which keeps running here: {why}")),
            }
        }
        let wiped = self.wipe(own).await.map_err(|why| format!("cannot delete this node's registry: {why}"));
        outcome.and(wiped)
    }

    /// Asks the others: a removed member may never hear of its removal.
    async fn leave(&self, policy: &Policy, membership: &Membership, own: &Variables) -> Result<(), String> {
        let client = client(&self.volume_root, &policy.name, ANSWER_LIMIT);
        let mut problem = "no other node runs it".to_owned();
        for other in self.others(policy, own) {
            let url = policy.expand(&membership.members, &other);
            let left = match nodes(&client, &url).await {
                Ok(members) if members.is_empty() => Err(format!("{url} names no members")),
                Ok(members) if !members.contains_key(&own.node_id) => Ok(()),
                Ok(_) => take_out(&client, &policy.expand(&membership.remove, &other), &own.node_id).await,
                // After a rotation the group runs without this node.
                Err(why) if why.ends_with("401 Unauthorized") => serves(policy, &other).await,
                Err(why) => Err(why),
            };
            match left {
                Ok(()) => return Ok(()),
                Err(why) => problem = why,
            }
        }
        Err(problem)
    }

    /// The registry's directory goes last, as it shows that the rest is still to do.
    async fn wipe(&self, own: &Variables) -> Result<(), String> {
        let policy = |name: &str| self.policies.iter().find(|policy| policy.name == name);
        let Some((registry, data)) = policy(REGISTRY).and_then(|it| Some((it, it.data_dir()?))) else {
            return Ok(());
        };
        if self.facts.runs_here(REGISTRY) || !data.exists() && !aside(data).exists() {
            return Ok(());
        }
        is_served(registry, &self.others(registry, own)).await?;
        for name in [REGISTRY, GATEWAY] {
            let stopped = self.services.ask(StopService { name: name.into() }).await;
            stopped.map_err(|error| describe(&error))?.map_err(|error| describe(&error))?;
        }
        // Without a pause from here on, so that no promotion starts a service in between.
        let is_promoted = self.facts.runs_here(REGISTRY);
        let gateway = policy(GATEWAY).and_then(|gateway| gateway.data_dir());
        let mut directories = gateway.into_iter().chain([data]).filter(|_| !is_promoted);
        let wiped = directories.try_for_each(|directory| {
            Record::remove(REGISTRY, &self.volume_root)?;
            remove(directory)
        });
        for name in [REGISTRY, GATEWAY].into_iter().filter(|name| self.facts.runs_here(name)) {
            self.services.tell(StartService { name: name.into() }).map_err(|error| describe(&error))?;
        }
        wiped.map_err(|error| describe(&error))
    }

    /// Returns whether no group counts a worker that should not run it. `since` is by service and node id.
    async fn remove_strays(&self, own: &Variables, since: &mut BTreeMap<(String, String), Instant>) -> bool {
        let (before, mut is_settled) = (std::mem::take(since), true);
        for (policy, membership) in self.groups() {
            let name = &policy.name;
            if self.facts.workers().is_empty() || !self.facts.runs_on(&own.node_id, name) {
                continue;
            }
            let client = client(&self.volume_root, name, ANSWER_LIMIT);
            let members = nodes(&client, &policy.expand(&membership.members, own)).await.unwrap_or_default();
            is_settled &= !members.is_empty();
            for node_id in members.into_keys().filter(|node_id| !self.facts.runs_on(node_id, name)) {
                let key = (name.clone(), node_id);
                let first_seen = before.get(&key).copied().unwrap_or_else(orama_runtime::now);
                if orama_runtime::elapsed(first_seen) >= self.patience {
                    match take_out(&client, &policy.expand(&membership.remove, own), &key.1).await {
                        Ok(()) => tracing::info!("removed the worker {} from the members of {name}", key.1),
                        Err(why) => tracing::info!("cannot remove a worker from {name}: {why}"),
                    }
                }
                since.insert(key, first_seen);
            }
        }
        is_settled && since.is_empty()
    }
}

/// Whether it is ready on as many nodes as a quorum takes, so that one false answer deletes no needed copy.
async fn is_served(policy: &Policy, others: &[Variables]) -> Result<(), String> {
    let answers = join_all(others.iter().map(|other| serves(policy, other))).await;
    if answers.iter().flatten().count() >= Quorum::majority_of(others.len().min(VOTERS)) {
        return Ok(());
    }
    Err(answers.into_iter().find_map(Result::err).unwrap_or_else(|| "no other node runs it".to_owned()))
}

/// Whether the service is ready on another node.
async fn serves(policy: &Policy, there: &Variables) -> Result<(), String> {
    let target = match &policy.readiness {
        Readiness::Probe { probe: Probe::Http(url), .. } => Target::Http(policy.expand(url, there)),
        Readiness::Probe { probe: Probe::Tcp(address), .. } => Target::Tcp(policy.expand(address, there)),
        Readiness::None | Readiness::Notify { .. } => return Ok(()),
    };
    probe::check(&target, ANSWER_LIMIT).await.map_err(|error| describe(&error))
}

fn aside(directory: &Path) -> PathBuf {
    directory.with_extension("removed")
}

/// Renames it first, so that a power cut leaves the service all of its data or none. Follows no link.
fn remove(directory: &Path) -> io::Result<()> {
    let unless_absent = |outcome: io::Result<()>| match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    };
    let aside = aside(directory);
    unless_absent(std::fs::remove_dir_all(&aside))?;
    unless_absent(std::fs::rename(directory, &aside))?;
    directory.parent().map_or(Ok(()), |parent| std::fs::File::open(parent)?.sync_all())?;
    unless_absent(std::fs::remove_dir_all(&aside))
}

#[cfg(test)]
#[path = "retire_tests.rs"]
mod tests;
