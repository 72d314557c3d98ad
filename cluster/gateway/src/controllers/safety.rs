//! The safety check before a node goes down or leaves: would any key be left with too few guardians?
//! The rule is `orama_keyshare::lifecycle::guard`. This gathers its input from the nodes, or from their last reports.

use std::collections::{BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_keyshare::lifecycle::guard::{Endangered, Going, SplitKey, endangered};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::states::Keeper;

use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::registry::{Blocking as _, Custodies, Node, Registry, Role};

/// How long one node may take: whoever is slower now does not count as reachable. All are asked at once.
const LOOK_LIMIT: Duration = Duration::from_secs(3);
/// A node that was told to go counts as gone for so long, although it may still answer.
const GOING: Duration = Duration::from_secs(60);

/// Nodes that were let go a moment ago: two that may go one by one may not go together.
#[derive(Default)]
pub struct Departures(Mutex<HashMap<Ipv4Addr, Instant>>);

impl Departures {
    /// Decides and remembers in one step.
    fn let_go(
        &self,
        keys: &[SplitKey],
        node: Ipv4Addr,
        going: Going,
        mut reachable: BTreeSet<Ipv4Addr>,
        now: Instant,
    ) -> Vec<Endangered> {
        let mut gone = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        gone.retain(|_, at| now.duration_since(*at) < GOING);
        reachable.retain(|address| !gone.contains_key(address));
        let found = endangered(keys, node, going, &reachable);
        if found.is_empty() {
            gone.insert(node, now);
        }
        found
    }

    /// It stays after all.
    pub fn stays(&self, node: Ipv4Addr) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&node);
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SafetyError {
    #[error("{}", refusal(.0))]
    Endangered(Vec<Endangered>),
    #[error(transparent)]
    Store(#[from] SqlError),
}

/// Owners named in one refusal; the rest are counted.
const NAMED: usize = 8;

fn refusal(endangered: &[Endangered]) -> String {
    let named: Vec<String> = endangered.iter().take(NAMED).map(ToString::to_string).collect();
    let more = match endangered.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!("; and {more} more keys"),
    };
    format!("without this node {}{more}; bring missing guardians back first", named.join("; "))
}

pub struct SafetyCheck {
    registry: Arc<Registry>,
    departures: Departures,
}

impl SafetyCheck {
    pub fn new(registry: Arc<Registry>) -> Self {
        Self { registry, departures: Departures::default() }
    }

    pub fn departures(&self) -> &Departures {
        &self.departures
    }

    /// Allows the node to go, or names the keys that would be at risk.
    pub async fn check(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
        going: Going,
    ) -> Result<(), SafetyError> {
        // Of a node that leaves neither its key nor its share counts.
        let without = (going == Going::Away).then_some(node.node_id.as_str());
        let survey = self.survey(agents, without).await?;
        survey.let_go(&self.departures, node.wg_ip, going, Instant::now())
    }

    /// `without`: this node is not asked.
    pub async fn survey(
        self: &Arc<Self>,
        agents: &Agents,
        without: Option<&str>,
    ) -> Result<Survey, SqlError> {
        let read = self.store(|this| {
            let registry = &this.registry;
            Ok((registry.nodes()?, registry.custody_seen()?, registry.down_for_update()?))
        });
        let (nodes, last, down) = read.await?;
        let asked = nodes.iter().filter(|node| Some(node.node_id.as_str()) != without);
        let looks = asked.map(|other| async move {
            let found = match other.role {
                Role::Agent => status::agent(agents, other, LOOK_LIMIT).await.map(|status| Look {
                    gives_shares: status::own_guardian(&status) != Some(false),
                    locked: status.is_locked(),
                    custody: status.custody,
                }),
                Role::Peer => {
                    let there = status::guardian(other.wg_ip, LOOK_LIMIT).await;
                    there.map(|()| Look { gives_shares: true, locked: false, custody: None })
                }
            };
            (other, found)
        });
        let looks: Vec<_> = join_all(looks).await;
        let those = |wanted: fn(&Look) -> bool| {
            let those = looks.iter().filter(move |(_, found)| found.as_ref().is_ok_and(wanted));
            those.map(|(node, _)| node.wg_ip)
        };
        Ok(Survey {
            reachable: those(|look| look.gives_shares).filter(|address| !down.contains(address)).collect(),
            locked: those(|look| look.locked).collect(),
            keys: looks
                .into_iter()
                .filter_map(|(node, found)| split_key(node, found.ok().and_then(|look| look.custody), &last))
                .collect(),
        })
    }
}

/// One poll of all members, for any number of decisions.
pub struct Survey {
    pub keys: Vec<SplitKey>,
    /// Who gives out shares. Without those that are down for an update or on trial: they may go down again by themselves.
    pub reachable: BTreeSet<Ipv4Addr>,
    /// They wait for their keys.
    pub locked: BTreeSet<Ipv4Addr>,
}

impl Survey {
    pub fn let_go(
        &self,
        departures: &Departures,
        node: Ipv4Addr,
        going: Going,
        now: Instant,
    ) -> Result<(), SafetyError> {
        // A locked node has nothing of its own to lose.
        let counts = |key: &&SplitKey| key.owner != node || !self.locked.contains(&node);
        let keys: Vec<SplitKey> = self.keys.iter().filter(counts).cloned().collect();
        let found = departures.let_go(&keys, node, going, self.reachable.clone(), now);
        if found.is_empty() { Ok(()) } else { Err(SafetyError::Endangered(found)) }
    }
}

/// What a node or host that answers shows.
struct Look {
    gives_shares: bool,
    locked: bool,
    custody: Option<CustodyStatus>,
}

/// A locked node tells nothing, and needs its holders most: then what it told last counts.
fn split_key(owner: &Node, fresh: Option<CustodyStatus>, last: &Custodies) -> Option<SplitKey> {
    let custody = fresh.or_else(|| last.get(&owner.node_id).map(|(_, custody)| custody.clone()))?;
    (custody.keeper == Keeper::Guardians).then(|| SplitKey {
        owner_id: owner.node_id.clone(),
        owner: owner.wg_ip,
        k: custody.k,
        holders: status::holders(&custody).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_that_may_go_one_by_one_do_not_go_together() {
        let ip = |last: u8| Ipv4Addr::new(10, 0, 0, last);
        let all: BTreeSet<Ipv4Addr> = (1..=5).map(ip).collect();
        let key = SplitKey {
            owner_id: "node-10.0.0.1".into(),
            owner: ip(1),
            k: 3,
            holders: (2..=5).map(ip).collect(),
        };
        let (departures, start) = (Departures::default(), Instant::now());
        let let_go = |last: u8, now: Instant| {
            departures.let_go(std::slice::from_ref(&key), ip(last), Going::Down, all.clone(), now)
        };
        assert!(let_go(2, start).is_empty());
        assert_eq!(let_go(3, start)[0].left, 2, "the first is on its way down, although it answers");
        assert!(let_go(2, start).is_empty(), "the same order again is no second node");
        assert!(let_go(3, start + GOING).is_empty());
        departures.stays(ip(3));
        assert!(let_go(4, start + GOING).is_empty(), "it stayed after all");
    }

    #[test]
    fn a_refusal_names_a_few_owners_and_counts_the_rest() {
        let found = |number: usize| Endangered { owner_id: format!("n{number}"), left: 2, needed: 3 };
        let text = refusal(&[found(1)]);
        assert!(
            text.contains("the key of n1 would be left with 2 of the 3 guardians it needs; bring"),
            "{text}"
        );
        let text = refusal(&(0..20).map(found).collect::<Vec<_>>());
        assert!(text.contains("n7") && !text.contains("n8 ") && text.contains("12 more keys"), "{text}");
    }
}
