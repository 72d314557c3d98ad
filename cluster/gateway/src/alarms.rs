//! Asks all guardians what they hold down, raises alarms about it, and passes operators' decisions on. Revocations are
//! in the store and told again until every guardian has confirmed them for good.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use orama_protocol::Redacted;
use orama_protocol::gateway::{Alarm, GuardianAnswer};
use orama_protocol::guardian::{HoldDecision, HoldList};

use crate::mesh::MeshError;
use crate::registry::{Custodies, Leave, Node, Owners, Revocation};
use crate::state::State;
use crate::store::SqlError;

mod board;
mod guardians;
pub mod mail;
mod revoke;
pub mod tell;

pub use board::OwnerProblem;
pub use guardians::Guardians;
pub use revoke::revoke;

/// How often the guardians are asked: an operator must hear of a hold of ten minutes while it lasts.
const INTERVAL: Duration = Duration::from_secs(15);
/// Guardians asked at once.
const AT_ONCE: usize = 32;

/// What each guardian said last. In memory: after a restart they are asked anew.
#[derive(Default)]
pub struct Watch(Mutex<Heard>);

#[derive(Default)]
struct Heard {
    /// When the look began that brought the lists.
    since: Option<Instant>,
    lists: BTreeMap<String, HoldList>,
}

impl Watch {
    pub fn lists(&self) -> BTreeMap<String, HoldList> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).lists.clone()
    }

    /// Operators' decisions look as well as the rounds: one that began earlier and ends later says nothing new.
    fn replace(&self, since: Instant, lists: BTreeMap<String, HoldList>) {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if heard.since <= Some(since) {
            *heard = Heard { since: Some(since), lists };
        }
    }

    pub fn alarms(&self, nodes: &[Node]) -> Vec<Alarm> {
        board::alarms(&self.lists(), nodes)
    }
}

/// One reading of the store.
struct Known {
    /// Without those that are being revoked.
    nodes: Vec<Node>,
    /// These, and since when.
    revoked: Vec<(Node, i64)>,
    tokens: BTreeMap<String, Redacted>,
    revocations: Vec<Revocation>,
    owners: Owners,
    custodies: Custodies,
}

impl Known {
    fn read(state: &State) -> Result<Self, SqlError> {
        let leaving = state.registry.leaving()?;
        let (mut nodes, mut revoked) = (vec![], vec![]);
        for node in state.registry.nodes()? {
            match leaving.get(&node.node_id).filter(|leaving| leaving.how == Leave::Revoked) {
                Some(leaving) => revoked.push((node, leaving.since)),
                None => nodes.push(node),
            }
        }
        Ok(Self {
            nodes,
            revoked,
            tokens: state.registry.guardian_tokens()?,
            revocations: state.registry.revocations()?,
            owners: state.registry.owners()?,
            custodies: state.registry.custody_seen()?,
        })
    }

    /// Guardians that this gateway may ask, with the token for each.
    fn guardians(&self) -> Vec<(Node, Redacted)> {
        let guardians = self.nodes.iter().filter(|node| node.guardian);
        let token = |node: &Node| match &node.agent_token {
            Some(agent_token) => Some(guardians::operator_token(agent_token)),
            None => self.tokens.get(&node.node_id).cloned(),
        };
        guardians.filter_map(|node| token(node).map(|token| (node.clone(), token))).collect()
    }
}

/// Runs as long as the gateway does, where there is a mesh.
pub async fn run(state: Arc<State>) {
    let guardians = Guardians::new(&state.config);
    let mut raised = BTreeMap::new();
    loop {
        if let Err(why) = round(&state, &guardians, &mut raised).await {
            tracing::warn!(why, "cannot ask the guardians what they hold");
        }
        // A decision ends the pause: what it changed is seen at once.
        let _ = tokio::time::timeout(INTERVAL, state.decided.notified()).await;
    }
}

async fn round(
    state: &Arc<State>,
    guardians: &Guardians,
    raised: &mut BTreeMap<String, String>,
) -> Result<(), String> {
    let known = read(state).await?;
    look(state, guardians, &known).await;
    remember_owners(state, &known).await?;
    let alarms = state.watch.alarms(&known.nodes);
    let now: BTreeMap<String, String> =
        alarms.iter().map(|alarm| (board::key(alarm), alarm.text.clone())).collect();
    for (key, text) in &now {
        if !raised.contains_key(key) {
            tracing::error!("ALARM: {text}");
            state.alarmed.notify_one();
        }
    }
    for (key, text) in raised.iter() {
        if !now.contains_key(key) {
            tracing::info!("over: {text}");
        }
    }
    *raised = now;
    for (node, _) in &known.revoked {
        if let Err(error) = revoke::carry_on(state, guardians, node).await {
            tracing::warn!(node_id = node.node_id, %error, "cannot finish a revocation yet");
        }
    }
    let everybody = known.guardians();
    for revocation in &known.revocations {
        let open = everybody.iter().filter(|(node, _)| !revocation.told.contains(&node.node_id));
        let open: Vec<(Node, Redacted)> =
            open.filter(|(node, _)| node.node_id != revocation.node_id).cloned().collect();
        tell_revoked(state, guardians, &revocation.owner, open).await?;
    }
    Ok(())
}

async fn read(state: &Arc<State>) -> Result<Known, String> {
    let read = state.blocking(Known::read).await.map_err(|error| error.to_string())?;
    read.map_err(|error| error.to_string())
}

/// While a node is well, its guardians say who it is. Whoever steals its WireGuard key can be seen at its address, too.
async fn remember_owners(state: &Arc<State>, known: &Known) -> Result<(), String> {
    let lists = state.watch.lists();
    let unknown = known.nodes.iter().filter(|node| !known.owners.contains_key(&node.public_key));
    let told: Vec<(String, String)> = unknown
        .filter_map(|node| {
            let (_, custody) = known.custodies.get(&node.node_id)?;
            let owner = board::owner_by_holders(&lists, node, custody, &known.owners)?;
            Some((node.public_key.clone(), owner))
        })
        .collect();
    if told.is_empty() {
        return Ok(());
    }
    let stored = state.blocking(move |state| {
        told.iter().try_for_each(|(public_key, owner)| state.registry.remember_owner(public_key, owner))
    });
    stored.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

async fn look(state: &State, guardians: &Guardians, known: &Known) {
    let since = Instant::now();
    let asked = known
        .guardians()
        .into_iter()
        .map(|(node, token)| async move { (guardians.list(&node, &token).await, node.node_id) });
    let answers: Vec<_> = stream::iter(asked).buffer_unordered(AT_ONCE).collect().await;
    let mut lists = BTreeMap::new();
    for (answer, node_id) in answers {
        match answer {
            Ok(Some(list)) => {
                lists.insert(node_id, list);
            }
            Ok(None) => {}
            Err(why) => tracing::debug!(node_id, why, "a guardian does not tell what it holds down"),
        }
    }
    state.watch.replace(since, lists);
}

/// Why a decision was not passed on.
#[derive(Debug, thiserror::Error)]
pub enum DecisionError {
    #[error(transparent)]
    Owner(#[from] OwnerProblem),
    #[error(transparent)]
    Mesh(MeshError),
    #[error("the gateway failed: {0}")]
    Failed(String),
}

/// Lets the guardians give this node its shares, at this public address or at the only one that asks.
pub async fn approve(
    state: &Arc<State>,
    node: &Node,
    address: Option<String>,
) -> Result<Vec<GuardianAnswer>, DecisionError> {
    let guardians = Guardians::new(&state.config);
    let known = read(state).await.map_err(DecisionError::Failed)?;
    look(state, &guardians, &known).await;
    let lists = state.watch.lists();
    let owner = board::owner_of(&lists, node, &known.owners)?;
    let address = board::address_to_approve(&lists, &owner, address)?;
    // Who holds nothing of it has nothing to decide, unless the operator speaks ahead of a move.
    let holding = |node: &Node| {
        lists.get(&node.node_id).is_some_and(|list| {
            list.holds.iter().any(|hold| hold.owner == owner && hold.state == "held")
                || list.owners.iter().any(|entry| entry.owner == owner) && address.is_some()
        })
    };
    let asked: Vec<_> = known.guardians().into_iter().filter(|(node, _)| holding(node)).collect();
    let decision = HoldDecision { owner, decision: "approve".into(), address };
    let answers = decide(&guardians, &decision, asked).await;
    state.decided.notify_one();
    Ok(answers)
}

async fn tell_revoked(
    state: &Arc<State>,
    guardians: &Guardians,
    owner: &str,
    asked: Vec<(Node, Redacted)>,
) -> Result<Vec<GuardianAnswer>, String> {
    let decision = HoldDecision { owner: owner.to_owned(), decision: "revoke".into(), address: None };
    let answers = decide(guardians, &decision, asked).await;
    let done = answers.iter().filter(|answer| answer.done).map(|answer| answer.node_id.clone());
    let (owner, done): (String, Vec<String>) = (owner.to_owned(), done.collect());
    if !done.is_empty() {
        let stored = state.blocking(move |state| state.registry.revocation_told(&owner, &done)).await;
        stored.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    }
    Ok(answers)
}

async fn decide(
    guardians: &Guardians,
    decision: &HoldDecision,
    asked: Vec<(Node, Redacted)>,
) -> Vec<GuardianAnswer> {
    let asked = asked.into_iter().map(|(node, token)| async move {
        let (done, answer) = match guardians.decide(&node, &token, decision).await {
            Ok(decided) if decided.durable => (true, decided.status),
            Ok(decided) => {
                (decision.decision == "approve", format!("{}, not on its disk yet", decided.status))
            }
            Err(why) => (false, why),
        };
        GuardianAnswer { node_id: node.node_id, done, answer }
    });
    let mut answers: Vec<_> = stream::iter(asked).buffer_unordered(AT_ONCE).collect().await;
    answers.sort_by(|left, right| left.node_id.cmp(&right.node_id));
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_that_began_earlier_brings_no_old_alarm_back() {
        let (watch, earlier) = (Watch::default(), Instant::now());
        let held = BTreeMap::from([(
            "a guardian".to_owned(),
            HoldList { holds: vec![], old_headers: vec![], owners: vec![] },
        )]);
        watch.replace(earlier + Duration::from_secs(1), BTreeMap::new());
        watch.replace(earlier, held.clone());
        assert!(watch.lists().is_empty());
        watch.replace(earlier + Duration::from_secs(2), held);
        assert_eq!(watch.lists().len(), 1);
    }
}
