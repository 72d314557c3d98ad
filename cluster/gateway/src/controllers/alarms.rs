//! Polls the guardians for held key requests, raises alarms about them, and forwards operators' decisions.
//! Revocations are stored, and repeated until every guardian has confirmed them durably.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use orama_protocol::Redacted;
use orama_protocol::gateway::{Alarm, GuardianAnswer};
use orama_protocol::guardian::{HoldDecision, HoldList};
use orama_protocol::states::HoldState;

use super::Wake;
use crate::clients::guardians::{self, GuardianError, Guardians};
use crate::clients::mesh::{MeshControl, MeshError};
use crate::clients::sql::SqlError;
use crate::registry::prefetch::ReadSet;
use crate::registry::{Blocking as _, Custodies, Leave, Node, Owners, Registry, Revocation, grant};

mod board;
mod revoke;

pub use board::OwnerProblem;

grant!(Tables: Admissions, Membership, Nodes, Revocations, Rotation);

/// How often the guardians are asked: an operator must hear of a hold of ten minutes while it lasts.
const INTERVAL: Duration = Duration::from_secs(15);
/// Guardians asked at once.
const AT_ONCE: usize = 32;

/// What each guardian said last. In memory: after a restart they are polled again.
#[derive(Default)]
struct Watch(Mutex<Heard>);

#[derive(Default)]
struct Heard {
    /// When the look began that brought the lists.
    since: Option<Instant>,
    lists: BTreeMap<String, HoldList>,
}

impl Watch {
    fn lists(&self) -> BTreeMap<String, HoldList> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).lists.clone()
    }

    /// Operators' decisions look as well as the rounds: one that began earlier and ends later says nothing new.
    fn replace(&self, since: Instant, lists: BTreeMap<String, HoldList>) {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if heard.since <= Some(since) {
            *heard = Heard { since: Some(since), lists };
        }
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
    fn read(registry: &Registry<Tables>) -> Result<Self, SqlError> {
        let leaving = registry.leaving()?;
        let (mut nodes, mut revoked) = (vec![], vec![]);
        for node in registry.nodes()? {
            match leaving.get(&node.node_id).filter(|leaving| leaving.how == Leave::Revoked) {
                Some(leaving) => revoked.push((node, leaving.since)),
                None => nodes.push(node),
            }
        }
        Ok(Self {
            nodes,
            revoked,
            tokens: registry.guardian_tokens()?,
            revocations: registry.revocations()?,
            owners: registry.owners()?,
            custodies: registry.custody_seen()?,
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

pub struct Alarms {
    registry: Arc<Registry<Tables>>,
    /// None on a detached gateway.
    mesh: Option<Arc<dyn MeshControl>>,
    own: Ipv4Addr,
    /// Wakes this controller after a decision or a removal.
    recheck: Wake,
    /// Wakes the notifier.
    raised: Wake,
    membership_changed: Wake,
    watch: Watch,
    reads: ReadSet,
}

impl Alarms {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        mesh: Option<Arc<dyn MeshControl>>,
        own: Ipv4Addr,
        recheck: Wake,
        raised: Wake,
        membership_changed: Wake,
    ) -> Self {
        Self {
            registry,
            mesh,
            own,
            recheck,
            raised,
            membership_changed,
            watch: Watch::default(),
            reads: ReadSet::default(),
        }
    }

    fn known(&self) -> Result<Known, SqlError> {
        self.registry.read_together(&self.reads, Known::read)
    }

    /// The alarms that the guardians' last answers give rise to.
    pub fn current(&self, nodes: &[Node]) -> Vec<Alarm> {
        board::alarms(&self.watch.lists(), nodes)
    }

    /// Runs as long as the gateway does, where there is a mesh.
    pub async fn run(self: Arc<Self>) {
        let guardians = Guardians::new(self.own);
        let mut raised = BTreeMap::new();
        loop {
            if let Err(error) = self.round(&guardians, &mut raised).await {
                tracing::warn!(%error, "cannot poll the guardians for held key requests");
            }
            // A decision ends the pause: what it changed is seen at once.
            let _ = tokio::time::timeout(INTERVAL, self.recheck.notified()).await;
        }
    }

    async fn round(
        self: &Arc<Self>,
        guardians: &Guardians,
        raised: &mut BTreeMap<String, String>,
    ) -> Result<(), SqlError> {
        let known = self.store(Self::known).await?;
        self.look(guardians, &known).await;
        self.remember_owners(&known).await?;
        let alarms = self.current(&known.nodes);
        let now: BTreeMap<String, String> =
            alarms.iter().map(|alarm| (board::key(alarm), alarm.text.clone())).collect();
        for (key, text) in &now {
            if !raised.contains_key(key) {
                tracing::error!("ALARM: {text}");
                self.raised.notify_one();
            }
        }
        for (key, text) in raised.iter() {
            if !now.contains_key(key) {
                tracing::info!("resolved: {text}");
            }
        }
        *raised = now;
        for (node, _) in &known.revoked {
            if let Err(error) = self.carry_on(guardians, node).await {
                tracing::warn!(node_id = node.node_id, %error, "cannot finish a revocation yet");
            }
        }
        self.tell_open_revocations(guardians, &known).await
    }

    /// Has the guardians delete the shares of this removed node now. The rounds repeat it for those that do not confirm.
    pub async fn deliver_revocation(self: &Arc<Self>, node_id: &str) -> Result<(), SqlError> {
        let mut known = self.store(Self::known).await?;
        known.revocations.retain(|revocation| revocation.node_id == node_id);
        self.tell_open_revocations(&Guardians::new(self.own), &known).await
    }

    async fn tell_open_revocations(
        self: &Arc<Self>,
        guardians: &Guardians,
        known: &Known,
    ) -> Result<(), SqlError> {
        let mut everybody = known.guardians();
        for revocation in &known.revocations {
            let open = everybody.iter().filter(|(node, _)| !revocation.told.contains(&node.node_id));
            let open: Vec<(Node, Redacted)> =
                open.filter(|(node, _)| node.node_id != revocation.node_id).cloned().collect();
            let Decided { unreachable, .. } =
                self.tell_revoked(guardians, &revocation.node_id, &revocation.owner, open).await?;
            // Waiting for a dead guardian once for each revocation would delay the next look for held keys.
            everybody.retain(|(node, _)| !unreachable.contains(&node.node_id));
        }
        Ok(())
    }

    /// Guardians identify a node while it is healthy. An attacker with its WireGuard key also appears at its address.
    async fn remember_owners(self: &Arc<Self>, known: &Known) -> Result<(), SqlError> {
        let lists = self.watch.lists();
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
        let stored = self.store(move |this| {
            told.iter().try_for_each(|(public_key, owner)| this.registry.remember_owner(public_key, owner))
        });
        stored.await
    }

    async fn look(&self, guardians: &Guardians, known: &Known) {
        let since = orama_runtime::now();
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
                Err(why) => tracing::debug!(node_id, %why, "cannot list a guardian's held key requests"),
            }
        }
        self.watch.replace(since, lists);
    }

    /// Lets the guardians give this node its shares, at this public address or at the only one that asks.
    pub async fn approve(
        self: &Arc<Self>,
        node: &Node,
        address: Option<String>,
    ) -> Result<Vec<GuardianAnswer>, DecisionError> {
        let guardians = Guardians::new(self.own);
        let known = self.store(Self::known).await?;
        self.look(&guardians, &known).await;
        let lists = self.watch.lists();
        let owner = board::owner_of(&lists, node, &known.owners)?;
        let address = board::address_to_approve(&lists, &owner, address)?;
        // Who holds nothing of it has nothing to decide, unless the operator speaks ahead of a move.
        let holding = |node: &Node| {
            lists.get(&node.node_id).is_some_and(|list| {
                list.holds.iter().any(|hold| hold.owner == owner && hold.state == HoldState::Held)
                    || list.owners.iter().any(|entry| entry.owner == owner) && address.is_some()
                    || board::has_old_header(list, &owner)
            })
        };
        let asked: Vec<_> = known.guardians().into_iter().filter(|(node, _)| holding(node)).collect();
        let decision = |guardian: &Node| HoldDecision {
            owner: owner.clone(),
            decision: "approve".into(),
            address: board::address_at(&lists, &guardian.node_id, &owner, address.as_deref()),
        };
        let answers = decide(&guardians, &node.node_id, &decision, asked).await.answers;
        self.recheck.notify_one();
        Ok(answers)
    }

    async fn tell_revoked(
        self: &Arc<Self>,
        guardians: &Guardians,
        node_id: &str,
        owner: &str,
        asked: Vec<(Node, Redacted)>,
    ) -> Result<Decided, SqlError> {
        let decision =
            |_: &Node| HoldDecision { owner: owner.to_owned(), decision: "revoke".into(), address: None };
        let decided = decide(guardians, node_id, &decision, asked).await;
        let done = decided.answers.iter().filter(|answer| answer.done).map(|answer| answer.node_id.clone());
        let (owner, done): (String, Vec<String>) = (owner.to_owned(), done.collect());
        if !done.is_empty() {
            self.store(move |this| this.registry.revocation_told(&owner, &done)).await?;
        }
        Ok(decided)
    }
}

/// Why a decision was not passed on.
#[derive(Debug, thiserror::Error)]
pub enum DecisionError {
    #[error(transparent)]
    Owner(#[from] OwnerProblem),
    #[error(transparent)]
    Mesh(#[from] MeshError),
    #[error(transparent)]
    Store(#[from] SqlError),
}

/// What the guardians answered to a decision.
struct Decided {
    answers: Vec<GuardianAnswer>,
    /// The node ids of the guardians that did not answer at all.
    unreachable: Vec<String>,
}

async fn decide(
    guardians: &Guardians,
    about: &str,
    decision_for: &impl Fn(&Node) -> HoldDecision,
    asked: Vec<(Node, Redacted)>,
) -> Decided {
    let asked = asked.into_iter().map(|(node, token)| async move {
        let decision = decision_for(&node);
        let reply = guardians.decide(&node, &token, about, &decision).await;
        let unreachable = matches!(reply, Err(GuardianError::Unreachable(_))).then(|| node.node_id.clone());
        let (done, answer) = match reply {
            Ok(decided) if decided.durable => (true, decided.status),
            Ok(decided) => {
                (decision.decision == "approve", format!("{}, not on its disk yet", decided.status))
            }
            Err(why) => (false, why.to_string()),
        };
        (GuardianAnswer { node_id: node.node_id, done, answer }, unreachable)
    });
    let (mut answers, unreachable): (Vec<_>, Vec<_>) =
        stream::iter(asked).buffer_unordered(AT_ONCE).unzip().await;
    answers.sort_by(|left: &GuardianAnswer, right| left.node_id.cmp(&right.node_id));
    Decided { answers, unreachable: unreachable.into_iter().flatten().collect() }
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

    #[test]
    fn every_round_after_the_first_reads_the_registry_once() {
        let (registry, requests) = crate::registry::prefetch::tests::counted();
        let [recheck, raised, changed] = Default::default();
        let alarms = Alarms::new(Arc::new(registry), None, Ipv4Addr::LOCALHOST, recheck, raised, changed);
        let counts = [(); 2].map(|()| alarms.known().map(|_| requests()).unwrap());
        assert!(counts[0] > 5 && counts[1] == 1, "{counts:?}");
    }
}
