//! The replicas of a service that uses Raft: what a node reports of them, and the owner's statements that recover a group or
//! rebuild one replica. The CLI and the agents judge a report with the same pure functions, in `recovery` and `comparison`.

mod comparison;
mod recovery;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::comparison::{NoRebuild, Verdict};
pub use self::recovery::NoRecovery;
use crate::statement::{Body, OwnerStatement};

/// `GET` returns a [`ReplicaSurvey`], for which the node asks all others.
pub const AGENT_REPLICAS_PATH: &str = "/v1/agent/replicas";
/// `POST` starts a comparison in every group.
pub const AGENT_COMPARE_PATH: &str = "/v1/agent/replicas/compare";
/// The same two, through a gateway.
pub const NODE_REPLICAS_PATH: &str = "/v1/node/replicas";
pub const NODE_COMPARE_PATH: &str = "/v1/node/replicas/compare";
/// `POST` takes a [`RebuildRequest`].
pub const REBUILD_PATH: &str = "/v1/node/rebuild";

/// 68 years, so that a wrong clock does not matter and the numbers never run out.
const EPOCH_STEP_MAX: u64 = 1 << 31;

/// All replicated services, as one node sees them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaSurvey {
    pub node_id: String,
    /// The node's clock, in Unix seconds.
    pub now: u64,
    pub groups: Vec<Group>,
    /// The groups that have forked, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub forks: BTreeMap<String, Fork>,
}

/// Replicas of one service have committed writes that conflict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fork {
    /// The replicas that have no leader for that reason, by node id. They neither vote nor take part in
    /// comparisons, so their group lists them as down.
    pub replicas: BTreeMap<String, ReplicaState>,
    /// The running replicas whose release does not know forks.
    pub unaware: BTreeSet<String>,
}

/// The replicas of one service.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Group {
    pub service: String,
    /// The latest recovery, if there was one.
    pub epoch: Option<Epoch>,
    /// By node id.
    pub replicas: BTreeMap<String, Replica>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum Replica {
    Running(ReplicaState),
    /// The node is up, but it is locked, or the service is not running.
    Down,
    /// The service's answer is no report on its replica.
    Unsupported,
    Unreachable,
    /// It has left the cluster, and was not asked.
    Removed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReplicaState {
    /// The number of the epoch that it runs in; 0 before any recovery.
    pub epoch: u64,
    /// The sequence of the statement by which it was last rebuilt in this epoch, or 0.
    pub rebuilt: u64,
    pub position: Position,
    /// When its last log entry was written, in Unix seconds. Only without a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_entry_at: Option<u64>,
    pub leader: Option<String>,
    /// According to its own log; empty if it has no data.
    pub voters: BTreeSet<String>,
    /// It has applied what the leader has committed.
    pub synced: bool,
    /// Its disk has no room for the reserve.
    pub low_space: bool,
    /// Its latest comparisons, oldest first.
    pub checks: Vec<Check>,
}

/// The end of a replica's log. A greater one is more advanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Position {
    pub epoch: u64,
    pub term: u64,
    pub index: u64,
}

/// A replica's content at one log index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Check {
    pub index: u64,
    /// Of the schema and all rows; absent if the database is damaged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
    pub age_seconds: u64,
}

/// A group's life after a recovery. It has a Raft certificate of its own, so nodes of different epochs cannot connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Epoch {
    pub number: u64,
    /// The survivor whose data all others receive.
    pub source: String,
    pub voters: BTreeSet<String>,
    /// The other survivors.
    pub replicas: BTreeSet<String>,
}

impl Epoch {
    /// The later of two epochs has the greater key, and equal keys mean the same epoch.
    pub fn key(&self) -> (u64, &str) {
        (self.number, &self.source)
    }

    pub fn has(&self, node_id: &str) -> bool {
        self.voters.contains(node_id) || self.replicas.contains(node_id)
    }
}

/// The owner's decision to continue without nodes that are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The WireGuard key of each lost node, by node id; empty for a node that is no longer a peer.
    pub remove: BTreeMap<String, String>,
    /// By service; only those that have lost quorum.
    pub restart: BTreeMap<String, Epoch>,
}

impl Body for Recovery {
    const KIND: &'static str = "recover";
}

/// The owner's decision to replace one replica with a copy of the leader's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebuild {
    pub node: String,
    pub service: String,
    /// Also if no majority confirms the leader's copy.
    pub trust_leader: bool,
    /// By the node's clock, in Unix seconds: a statement can reach a node long after it was signed.
    pub begin_before: u64,
}

impl Body for Rebuild {
    const KIND: &'static str = "rebuild";
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RebuildRequest {
    /// Of the kind `rebuild`.
    pub statement: OwnerStatement,
    /// Exceed the disruption budget. The node still refuses to endanger quorum.
    #[serde(default)]
    pub force: bool,
}

impl Replica {
    pub fn state(&self) -> Option<&ReplicaState> {
        match self {
            Self::Running(state) => Some(state),
            Self::Down | Self::Unsupported | Self::Unreachable | Self::Removed => None,
        }
    }
}

impl Group {
    pub fn epoch_number(&self) -> u64 {
        self.epoch.as_ref().map_or(0, |epoch| epoch.number)
    }

    pub fn state(&self, node_id: &str) -> Option<&ReplicaState> {
        self.replicas.get(node_id)?.state()
    }

    pub fn running(&self) -> impl Iterator<Item = (&String, &ReplicaState)> {
        self.replicas.iter().filter_map(|(node_id, replica)| Some((node_id, replica.state()?)))
    }

    /// Without those that have not heard of the latest recovery.
    fn current(&self) -> impl Iterator<Item = (&String, &ReplicaState)> {
        self.running().filter(|(_, state)| state.epoch == self.epoch_number())
    }

    /// Whether a group in this epoch can reach that number. It is the Unix time of a plan, or one more than the last.
    pub fn is_plausible(&self, number: u64, now: u64) -> bool {
        number <= now.max(self.epoch_number()).saturating_add(EPOCH_STEP_MAX)
    }

    /// A replica forgets its leader within seconds of the last heartbeat.
    pub fn leader(&self) -> Option<&String> {
        let led = self.current().filter(|(_, state)| state.leader.is_some());
        led.max_by_key(|(_, state)| state.position)?.1.leader.as_ref()
    }

    /// According to the most advanced replica that could be elected, or else to the most advanced one.
    pub fn voters(&self) -> BTreeSet<String> {
        self.voters_doubting(|_| false)
    }

    /// A node whose removal is being decided is believed only if no other knows the voters.
    fn voters_doubting(&self, is_doubted: impl Fn(&String) -> bool) -> BTreeSet<String> {
        let knowing = self.current().filter(|(_, state)| !state.voters.is_empty());
        match knowing.max_by_key(|(id, state)| (!is_doubted(id), state.voters.contains(*id), state.position))
        {
            Some((_, state)) => state.voters.clone(),
            None => self.epoch.as_ref().map(|epoch| epoch.voters.clone()).unwrap_or_default(),
        }
    }
}

fn listed<'a>(node_ids: impl IntoIterator<Item = &'a String>) -> String {
    node_ids.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
