//! When this node may restart a service for a new profile. Nodes go in the order of their mesh addresses. Each announces
//! its trial and then asks again, so two that reach each other never try at once. A peer that lies can delay or stop a
//! change, or shorten a trial, but each node verifies the profile itself.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::node_id;
use orama_protocol::peers::VOTERS;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::update::RELEASE_PORT;
use serde::{Deserialize, Serialize};

use super::Follower;
use crate::boot::machine::Phase;
use crate::facts::{Active, Facts};
use crate::update::{client, get};

/// On the port of releases, `GET` of this and a service's name returns [`PeerState`].
pub const PEER_PATH: &str = "/profiles";
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
const ANSWER_LIMIT_BYTES: usize = 1024;
/// A node that is silent for this many trial limits is down, and is passed over.
const SILENT_LIMITS: u32 = 3;
/// Pauses between two polls in one trial limit.
pub(super) const PAUSES: u32 = 60;
/// A profile that has passed on another node is watched for only this part of the limit.
const PROVEN_SHARE: u32 = 6;

/// One service on another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerState {
    pub profile: ProfileInUse,
    pub healthy: bool,
}

#[derive(Clone, Debug)]
pub enum Answer {
    Silent,
    /// Its release lacks the service, or revises no profiles.
    Absent,
    At(PeerState),
}

/// The other nodes.
pub trait Peers {
    /// `None` until they are known.
    fn others(&self) -> Option<Vec<Ipv4Addr>>;
    fn ask(&self, node: Ipv4Addr, service: &str) -> impl Future<Output = Answer>;
}

pub struct MeshPeers(pub Facts);

impl Peers for MeshPeers {
    fn others(&self) -> Option<Vec<Ipv4Addr>> {
        // Until custody has read the header, the node knows no others and would take itself for the first.
        self.0.custody()?;
        let node = self.0.node();
        let stay = node.members.iter().filter(|it| it.is_node && !node.departed.contains_key(&it.node_id));
        Some(stay.map(|member| member.wg_ip).collect())
    }

    async fn ask(&self, node: Ipv4Addr, service: &str) -> Answer {
        let Ok(client) = client() else { return Answer::Silent };
        let url = format!("http://{node}:{RELEASE_PORT}{PEER_PATH}/{service}");
        match get(&client, &url, ANSWER_LIMIT, ANSWER_LIMIT_BYTES).await {
            Ok(Some(body)) => serde_json::from_slice(&body).map_or(Answer::Silent, Answer::At),
            Ok(None) => Answer::Absent,
            Err(_) => Answer::Silent,
        }
    }
}

pub fn for_peers(facts: &Facts, service: &str) -> Option<PeerState> {
    // Anyone in the mesh may ask, and a reason can quote the service's log.
    let profile = ProfileInUse { detail: None, ..facts.profiles_in_use().remove(service)? };
    let healthy =
        facts.node().phase == Phase::Running && facts.services().get(service).is_some_and(|it| it.healthy);
    Some(PeerState { profile, healthy })
}

impl Answer {
    fn state(&self) -> Option<&PeerState> {
        match self {
            Self::At(state) => Some(state),
            Self::Silent | Self::Absent => None,
        }
    }

    fn change(&self, sequence: u64) -> Option<ProfileChange> {
        self.state().filter(|it| it.profile.sequence == sequence).map(|it| it.profile.change)
    }
}

impl<P: Peers> Follower<P> {
    /// Returns how long the service must stay healthy here. The error is a node on which these settings failed.
    pub(super) async fn await_turn(&self, sequence: u64, new: &Active) -> Result<Duration, String> {
        let (name, mut heard, mut is_announced) = (self.name(), BTreeMap::new(), false);
        loop {
            let others = self.peers.others();
            let asked =
                others.iter().flatten().map(|node| async move { (*node, self.peers.ask(*node, name).await) });
            let answers: BTreeMap<Ipv4Addr, Answer> = join_all(asked).await.into_iter().collect();
            for failed in [ProfileChange::Reverted, ProfileChange::Stopped] {
                if let Some((node, _)) = answers.iter().find(|(_, it)| it.change(sequence) == Some(failed)) {
                    return Err(node_id(*node));
                }
            }
            let own = self.facts.node().identity.map_or(Ipv4Addr::UNSPECIFIED, |identity| identity.wg_ip);
            let mut ahead = Vec::new();
            for (node, answer) in &answers {
                let is_ahead = match answer {
                    Answer::Absent => false,
                    Answer::Silent => {
                        let silence = heard.entry(*node).or_insert_with(Instant::now).elapsed();
                        *node < own && silence < SILENT_LIMITS * self.limit
                    }
                    Answer::At(state) => {
                        heard.remove(node);
                        let is_past = matches!(
                            answer.change(sequence),
                            Some(ProfileChange::Done | ProfileChange::Refused)
                        );
                        state.profile.change == ProfileChange::Trying || *node < own && !is_past
                    }
                };
                ahead.extend(is_ahead.then_some(*node));
            }
            let obstacle = match (&others, ahead.first()) {
                (None, _) => Some("the other nodes are not known yet".to_owned()),
                (Some(_), Some(node)) => Some(format!("waiting for {}", node_id(*node))),
                (Some(_), None) => self.obstacle(own, &answers),
            };
            if obstacle.is_none() && is_announced {
                let has_passed = |answer: &Answer| {
                    let is_same = |it: &ProfileInUse| it.revision == new.revision && it.mode == new.mode();
                    answer.change(sequence) == Some(ProfileChange::Done)
                        && answer.state().is_some_and(|state| state.healthy && is_same(&state.profile))
                };
                return Ok(if answers.values().any(has_passed) {
                    self.limit / PROVEN_SHARE
                } else {
                    self.limit
                });
            }
            is_announced = obstacle.is_none();
            let change = if is_announced { ProfileChange::Trying } else { ProfileChange::Waiting };
            self.facts.set_progress(name, sequence, change, obstacle);
            if !is_announced {
                // The more nodes are ahead, the less often: all later ones ask them too.
                tokio::time::sleep(self.limit / PAUSES * ahead.len().max(1) as u32).await;
            }
        }
    }

    /// What keeps the service from restarting now, other than the order of the nodes.
    fn obstacle(&self, own: Ipv4Addr, answers: &BTreeMap<Ipv4Addr, Answer>) -> Option<String> {
        let (name, cluster) = (self.name(), &self.shipped.policy.cluster);
        let Some(status) = self.status().filter(|status| !is_stopped(status)) else {
            return Some(format!("{name} is stopped on this node; start it"));
        };
        let phase = self.facts.node().phase;
        if phase != Phase::Running {
            return Some(format!("the node is {}", phase.name()));
        }
        if cluster.join.is_empty() && cluster.membership.is_none() {
            return None;
        }
        let is_healthy = |answer: &Answer| answer.state().is_some_and(|state| state.healthy);
        let others = answers.iter().map(|(node, answer)| (node_id(*node), is_healthy(answer)));
        let others = others.filter(|(node_id, _)| self.facts.runs_on(node_id, name)).collect();
        needed_by_quorum(&node_id(own), &status, &others)
            .map(|missing| format!("{name} would lose quorum, as it is not healthy on {missing}"))
    }
}

/// By an operator, a backup or a shutdown, none of which a trial may undo.
pub(super) fn is_stopped(status: &ServiceStatus) -> bool {
    matches!(status.state, ServiceState::Stopping | ServiceState::Stopped)
}

/// A voter that must be healthy before this node restarts its own. As in the gateway's disruption budget, one or two
/// voters cannot keep a quorum through a restart, and a group that serves nowhere has none to lose.
fn needed_by_quorum(own: &str, status: &ServiceStatus, others: &BTreeMap<String, bool>) -> Option<String> {
    let may_vote = matches!(status.state, ServiceState::Starting | ServiceState::Running);
    // While the voters are unknown, any node that is down may be one.
    let (nodes, voters): (Vec<&String>, usize) = match status.voters.len() {
        0 => (others.keys().collect(), VOTERS.min(others.len() + 1)),
        _ if status.voters.iter().all(|voter| voter != own) => return None,
        voters => (status.voters.iter().filter(|voter| *voter != own).collect(), voters),
    };
    let missing: Vec<&String> =
        nodes.iter().copied().filter(|node| others.get(*node) != Some(&true)).collect();
    let is_serving = status.healthy || missing.len() < nodes.len();
    let left = voters.saturating_sub(missing.len() + 1);
    let is_needed = may_vote && is_serving && voters > 2 && left <= voters / 2;
    missing.first().filter(|_| is_needed).map(|node| (*node).clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_voter_restarts_only_if_a_majority_stays() {
        for (voters, healthy, others, needed) in [
            ("abc", true, "BC", None),
            ("abc", true, "Bc", Some("c")),
            ("abc", false, "Bc", Some("c")),
            ("abc", true, "B", Some("c")),
            ("abc", true, "BcDE", Some("c")),
            ("abc", false, "bc", None),
            ("ab", true, "b", None),
            ("bcd", true, "Bcd", None),
            ("abcd", true, "BCd", Some("d")),
            ("abcde", true, "BCDe", None),
            ("abcde", true, "BCde", Some("d")),
            ("", true, "BCDEFg", None),
            ("", true, "BCDEfg", Some("f")),
        ] {
            let voters: Vec<String> = voters.chars().map(String::from).collect();
            let status = json!({
                "state": "running", "healthy": healthy, "restarts": 0, "reason": "", "seccomp": "", "voters": voters,
            });
            // Capitals are healthy.
            let answers =
                others.chars().map(|it| (it.to_lowercase().to_string(), it.is_uppercase())).collect();
            let found = needed_by_quorum("a", &serde_json::from_value(status).unwrap(), &answers);
            assert_eq!(found.as_deref(), needed, "{voters:?} {others}");
        }
    }
}
