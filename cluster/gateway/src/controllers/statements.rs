//! Stores the owner's statements and brings every node up to date with them, also one that was off or joins later.
//! It also learns those that the nodes got while no gateway ran. Nodes verify for themselves; verifying here keeps the
//! registry from recording what they would refuse.

pub(super) mod call;
mod finalize;
mod homes;
mod precedence;
mod records;
pub mod succession;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use orama_config::settings::Document;
use orama_config::statement::{Authority, Refusal, Taken};
use orama_protocol::statement::{
    AGENT_STATEMENT_PATH, AGENT_STATEMENTS_PATH, Body as _, ClusterStatements, Delivery, KINDS_MAX,
    NodeStatements, OwnerStatement, Receipt, StatementHead, record_name,
};
use orama_wallet::{Address, PublicKey};
use tokio::sync::Notify;

use self::call::{post, report};
use self::homes::{PendingLeave, PendingLeaves};
use crate::authority::Authority as Admitter;
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::config::ControlPlane;
use crate::registry::{Blocking as _, Node, Registry, grant};

grant!(Tables: Admissions, Cluster, Membership, Nodes, Operators, Owner, PreviousRelease, Records, Roles, Rotation, Statements);

/// Between two rounds: a node that comes back has its settings within this time.
const AGAIN: Duration = Duration::from_secs(15);
/// From one node at a time.
const FETCHED_RECORDS_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    #[error("cannot accept the statement")]
    Refused(#[from] Refusal),
    #[error("cannot accept the settings: {0}")]
    Settings(String),
    #[error("cannot accept the settings: the owner is changing them; deploy again once that is done")]
    OwnerFirst,
    #[error("cannot accept the statement: {0}")]
    Overtaken(String),
    #[error("{node_id} {why}, so it cannot become the home of {service}")]
    Home { service: String, node_id: String, why: &'static str },
    #[error("cannot change the owner now: {0}")]
    Succession(String),
    #[error(transparent)]
    Store(#[from] SqlError),
}

pub struct Statements {
    registry: Arc<Registry<Tables>>,
    control_plane: ControlPlane,
    configured_owner: Option<PublicKey>,
    /// From the last survey that any node answered.
    reported: Mutex<Option<Reported>>,
    verified: Mutex<Option<Verified>>,
    submitted: Notify,
    pending_leaves: PendingLeaves,
}

/// The hash and signatures of the last statement of each kind that this authority has accepted.
type Verified = (Authority, BTreeMap<String, (String, Vec<String>)>);

/// What most nodes say. An external gateway has no other way to know whether their images name an owner.
#[derive(Clone, Default)]
struct Reported {
    owner: Option<Address>,
    cluster: Option<String>,
}

/// The verified statements, and by what they were verified.
struct Ledger {
    authority: Authority,
    cluster: String,
    held: BTreeMap<String, OwnerStatement>,
    /// Whether `held` has only one of the applications' records.
    is_partial: bool,
}

impl Statements {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        control_plane: ControlPlane,
        owner: Option<PublicKey>,
    ) -> Self {
        Self {
            registry,
            control_plane,
            configured_owner: owner,
            reported: Mutex::default(),
            verified: Mutex::default(),
            submitted: Notify::new(),
            pending_leaves: PendingLeaves::default(),
        }
    }

    /// Refuses new homes on the node while its leave is checked, so that the check still holds when the leave begins.
    pub(crate) fn expect_leave(&self, node: &Node) -> PendingLeave {
        self.pending_leaves.add(&node.node_id)
    }

    /// Whose signature a statement needs. Blocks.
    pub fn authority(&self) -> Result<Authority, SqlError> {
        Ok(match self.registry.authority(self.control_plane)? {
            Admitter::Owner { cluster, wallet } => Authority::of(wallet, Some(&cluster)),
            Admitter::Unadopted => Authority::Nobody,
            Admitter::Gateway => match self.reported() {
                Some(reported) => Authority::of_node(reported.owner, None),
                None => Authority::of_node(self.registry.owner(None)?.map(|key| key.address()), None),
            },
        })
    }

    /// Verifies and stores the statement, and sends it to every node that answers.
    pub async fn submit(
        self: &Arc<Self>,
        agents: &Agents,
        statement: OwnerStatement,
    ) -> Result<Delivery, SubmitError> {
        let (nodes, mut state) = self.survey(agents, Some(statement.kind.clone())).await?;
        if record_name(&statement.kind).is_some() && !state.has_finalized_records() {
            return Err(SubmitError::Settings(
                "an application gets a record only once the release is finalized".into(),
            ));
        }
        let offered = statement.clone();
        self.blocking(move |this| this.store_statement(&offered, true)).await?;
        let mut delivery = state.delivery(&statement);
        state.statements = vec![statement];
        for (node_id, problem) in self.push(agents, &nodes, &state).await? {
            delivery.nodes.insert(node_id, Receipt { has: problem.is_none(), done: false, problem });
        }
        self.submitted.notify_one();
        Ok(delivery)
    }

    /// With secrets. If `only` is the kind of a stored record, the other records are left out.
    pub async fn state(
        self: &Arc<Self>,
        agents: &Agents,
        only: Option<String>,
    ) -> Result<ClusterStatements, SqlError> {
        Ok(self.survey(agents, only).await?.1)
    }

    pub async fn run(self: Arc<Self>, agents: Agents) {
        let mut logged = BTreeMap::new();
        loop {
            if let Ok((nodes, state)) = self.survey(&agents, None).await {
                for (node_id, problem) in self.push(&agents, &nodes, &state).await.unwrap_or_default() {
                    if logged.insert(node_id.clone(), problem.clone()).as_ref() != Some(&problem)
                        && let Some(problem) = problem
                    {
                        tracing::warn!("cannot send a statement to {node_id}: {problem}");
                    }
                }
                if let Err(error) = finalize::advance(&self.registry, &agents, &nodes, state).await {
                    tracing::warn!("cannot record whether the release is final: {error}");
                }
            }
            let _ = tokio::time::timeout(AGAIN, self.submitted.notified()).await;
        }
    }

    /// Sends each node that answered what it lacks, a worker without secrets. Returns those nodes, each with its last refusal.
    async fn push(
        &self,
        agents: &Agents,
        nodes: &[Node],
        state: &ClusterStatements,
    ) -> Result<Vec<(String, Option<String>)>, SqlError> {
        let has_secrets = state.statements.iter().any(|statement| statement.secret.is_some());
        let workers =
            if has_secrets { self.registry.store(Registry::workers).await? } else { Default::default() };
        // A record needs the settings that it follows, so those go first.
        let mut statements = Vec::from_iter(&state.statements);
        statements.sort_by_key(|statement| record_name(&statement.kind).is_some());
        let send = async |node: &Node| {
            let theirs = &state.nodes.get(&node.node_id)?.held;
            let mut outcome = None;
            for &statement in &statements {
                if theirs.get(&statement.kind).is_none_or(|head| head.sha256 != statement.sha256()) {
                    let mut statement = statement.clone();
                    statement.secret.take_if(|_| workers.contains(&node.node_id));
                    let problem = post(agents, node, AGENT_STATEMENT_PATH, &statement).await.err();
                    outcome = Some(problem.map(|why| why.to_string()).or(outcome.flatten()));
                }
            }
            Some((node.node_id.clone(), outcome?))
        };
        Ok(join_all(nodes.iter().map(send)).await.into_iter().flatten().collect())
    }

    /// Asks every node what it has, and fetches what is newer than the registry's.
    async fn survey(
        self: &Arc<Self>,
        agents: &Agents,
        only: Option<String>,
    ) -> Result<(Vec<Node>, ClusterStatements), SqlError> {
        let mut nodes = self.registry.store(Registry::staying).await?;
        nodes.retain(|node| node.confirmed_at.is_some());
        let answers = join_all(nodes.iter().map(|node| report(agents, node, AGENT_STATEMENTS_PATH))).await;
        let (mut answered, mut silent) = (BTreeMap::new(), BTreeMap::new());
        for (node, answer) in nodes.iter().zip(answers) {
            match answer {
                Ok(report) => drop(answered.insert(node.node_id.clone(), report)),
                Err(why) => drop(silent.insert(node.node_id.clone(), why.to_string())),
            }
        }
        if !answered.is_empty() {
            let owner = most_common(answered.values().map(|node| node.owner.clone())).flatten();
            let cluster = most_common(answered.values().filter_map(|node| node.cluster.clone()));
            let reported = Reported { owner: owner.and_then(|owner| owner.parse().ok()), cluster };
            *self.reported.lock().unwrap_or_else(PoisonError::into_inner) = Some(reported);
        }
        let mut ledger = self.store(move |this| this.ledger(only.as_deref())).await?;
        for node in &nodes {
            let Some(theirs) = answered.get(&node.node_id) else { continue };
            // Each round fetches some records, and a node whose claims bring nothing gets no further round.
            let mut ahead = kinds_ahead(theirs, &ledger);
            while !ahead.is_empty() && ledger.authority.wallet().is_some() {
                let offered = fetch(agents, node, &ahead).await;
                ledger = self.store(move |this| this.learn(&offered)).await?;
                let before = std::mem::replace(&mut ahead, kinds_ahead(theirs, &ledger));
                if ahead == before {
                    break;
                }
            }
        }
        answered.values_mut().for_each(|node| node.statements.clear());
        let state = ClusterStatements {
            cluster: ledger.cluster,
            owner: ledger.authority.wallet().map(|wallet| wallet.to_string()),
            statements: ledger.held.into_values().collect(),
            nodes: answered,
            silent,
            finalization: self.registry.store(Registry::finalization).await?,
        };
        Ok((nodes, state))
    }

    fn reported(&self) -> Option<Reported> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// If `only` is the kind of a stored record, the other records are not read.
    fn ledger(&self, only: Option<&str>) -> Result<Ledger, SqlError> {
        let authority = self.authority()?;
        let mut partial = None;
        if let Some(kind) = only.filter(|kind| record_name(kind).is_some()) {
            partial = Some(self.registry.statements_for(kind)?).filter(|held| held.contains_key(kind));
        }
        let is_partial = partial.is_some();
        let mut held = partial.map_or_else(|| self.registry.statements(), Ok)?;
        self.retain_verified(&authority, &mut held);
        let known = authority.cluster().map(str::to_owned).or_else(|| self.reported()?.cluster);
        let cluster = match known.or_else(|| held.values().next().map(|first| first.cluster.clone())) {
            Some(cluster) => cluster,
            None => self.registry.cluster()?.id,
        };
        held.retain(|_, statement| statement.cluster == cluster);
        Ok(Ledger { authority, cluster, held, is_partial })
    }

    /// Verifies only the statements that have changed since the last call, as there may be hundreds.
    fn retain_verified(&self, authority: &Authority, held: &mut BTreeMap<String, OwnerStatement>) {
        let mut verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        verified.take_if(|(by, _)| by != authority);
        let (_, known) = verified.get_or_insert_with(|| (authority.clone(), BTreeMap::new()));
        held.retain(|kind, statement| {
            let identity = (statement.sha256(), statement.signatures.clone());
            let is_known = known.get(kind) == Some(&identity) && statement.secret_matches();
            let is_valid = is_known || authority.verify(statement).is_ok();
            known.extend(is_valid.then(|| (kind.clone(), identity)));
            is_valid
        });
    }

    /// A node's word counts only with the signature of a wallet that the gateway knows from elsewhere than the nodes.
    fn learn(&self, offered: &[OwnerStatement]) -> Result<Ledger, SqlError> {
        let known = self.registry.owner(self.configured_owner)?.map(|key| key.address());
        if known.is_some() && known == self.authority()?.wallet() {
            for statement in offered {
                if let Err(SubmitError::Store(error)) = self.store_statement(statement, false) {
                    return Err(error);
                }
            }
        }
        self.ledger(None)
    }

    fn store_statement(&self, statement: &OwnerStatement, is_submitted: bool) -> Result<(), SubmitError> {
        let _alone = self.registry.deciding();
        let Ledger { authority, cluster, held, .. } = self.ledger(Some(&statement.kind))?;
        let verdict = authority.admit(&held, statement);
        let has_deployers = statement.kind == Document::KIND || record_name(&statement.kind).is_some();
        if let Some(current) = held.get(&statement.kind).filter(|_| is_submitted && has_deployers) {
            precedence::check(&self.registry, [current, statement], &verdict, crate::clock::now())?;
        }
        let taken = verdict?;
        if statement.cluster != cluster {
            return Err(Refusal::OtherCluster { found: statement.cluster.clone(), expected: cluster }.into());
        }
        if taken == Taken::New {
            if is_submitted {
                check_body(statement)?;
                let checked = records::check(&held, statement);
                // A deployer that extends the settings without pause must not prevent the first record, which may withdraw it.
                if let (Err(SubmitError::Overtaken(_)), Some(settings)) = (&checked, held.get(Document::KIND))
                    && record_name(&statement.kind).is_some()
                {
                    precedence::hold_back(&self.registry, settings, crate::clock::now())?;
                }
                checked?;
                if statement.kind == Document::KIND {
                    homes::check(&self.registry, &self.pending_leaves, held.get(Document::KIND), statement)?;
                }
                succession::check(&self.registry, &authority, statement)?;
            }
            self.registry.put_statement(statement)?;
        }
        Ok(())
    }
}

/// Returns the kinds of which the node claims to have a later statement.
fn kinds_ahead<'a>(node: &'a NodeStatements, ledger: &Ledger) -> Vec<&'a str> {
    let is_ahead = |(kind, head): &(&String, &StatementHead)| match ledger.held.get(*kind) {
        Some(held) => head.sequence > held.sequence,
        None => !ledger.is_partial || record_name(kind).is_none(),
    };
    node.held.iter().filter(is_ahead).map(|(kind, _)| kind.as_str()).collect()
}

/// Returns the node's statements other than records, and some of the records among `kinds`.
async fn fetch(agents: &Agents, node: &Node, kinds: &[&str]) -> Vec<OwnerStatement> {
    let ask = async |query: String| {
        let reply = report(agents, node, &format!("{AGENT_STATEMENTS_PATH}?{query}")).await;
        reply.map(|it| it.statements).unwrap_or_default()
    };
    let mut offered = ask("full=true".into()).await;
    offered.truncate(KINDS_MAX);
    // The kinds are the node's claims, and become part of a URL.
    let is_plain = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let records =
        kinds.iter().filter(|kind| record_name(kind).is_some_and(is_plain)).take(FETCHED_RECORDS_MAX);
    let replies = join_all(records.map(|kind| ask(format!("kind={kind}")))).await;
    offered.extend(replies.into_iter().filter_map(|statements| statements.into_iter().next()));
    offered
}

/// A newer CLI may know settings that this release would ignore.
fn check_body(statement: &OwnerStatement) -> Result<(), SubmitError> {
    if statement.kind != Document::KIND {
        return Ok(());
    }
    let document = Document::of(statement).map_err(|error| SubmitError::Settings(error.to_string()))?;
    document.strict().map(drop).map_err(|error| SubmitError::Settings(error.to_string()))
}

/// Of equally common ones the greatest, so an owner wins against none.
fn most_common<T: Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    values.for_each(|value| *counts.entry(value).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(value, _)| value)
}
