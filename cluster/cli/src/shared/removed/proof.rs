//! Recognizes removed nodes that this machine has no record of, by the owner's signatures that unlocked nodes
//! store: on a dismissal, a recovery that has begun, or a checkpoint. An unsigned report does not count,
//! since a lying node could otherwise have all honest ones ignored.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::thread;

use orama_config::statement::{Authority, body};
use orama_mesh::PublicKey;
use orama_protocol::checkpoint::Checkpoint;
use orama_protocol::replicas::{AGENT_REPLICAS_PATH, Recovery, ReplicaSurvey};
use orama_protocol::routes::MEMBERS;
use orama_protocol::statement::{Body, NodeStatements, OwnerStatement};
use orama_wallet::owner::{self, Owner};
use orama_wallet::statement::{Admission, Dismissal};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::clients::agent::{NodeAgent, TunnelMode};
use crate::clients::gateway::CallError;
use crate::clients::node_file::NodeFile;

/// An entry of a node's member list.
#[derive(Deserialize)]
struct Listed {
    node_id: String,
    public_key: String,
    /// The owner's signature, if this machine was dismissed.
    dismissal: Option<String>,
}

/// What one node stores about removals. None of it has been verified.
#[derive(Default)]
struct Evidence {
    cluster: Option<String>,
    listed: Vec<Listed>,
    /// The latest recovery, if the node has begun it and it removes one of the nodes in question.
    recovery: Option<(Recovery, OwnerStatement)>,
    checkpoint: Option<(Checkpoint, OwnerStatement)>,
    successions: Option<String>,
    /// The node has answered every request.
    is_complete: bool,
}

/// The result of [`removed_among`], by the nodes' WireGuard keys.
#[derive(Default)]
pub struct Removals {
    pub removed: BTreeSet<PublicKey>,
    /// The nodes to which a request has failed. They may know of further removals.
    pub unread: BTreeSet<PublicKey>,
}

/// Asks all these nodes at once which of them the owner has removed. It opens a tunnel to each, so the caller
/// must have none open.
pub fn removed_among(files: &[&NodeFile], tunnel: TunnelMode) -> Removals {
    // A node does not store its own removal.
    if files.len() < 2 {
        return Removals::default();
    }
    let all: Vec<Evidence> = thread::scope(|scope| {
        let ask = |file| scope.spawn(move || Evidence::fetch(file, files, tunnel));
        let asked = Vec::from_iter(files.iter().copied().map(ask));
        asked.into_iter().map(|asked| asked.join().ok().flatten().unwrap_or_default()).collect()
    });
    let mut removals = Removals::default();
    for (file, own) in files.iter().zip(&all) {
        if is_proven(file, own, &all) {
            removals.removed.insert(file.wireguard_public_key);
        }
        if !own.is_complete {
            removals.unread.insert(file.wireguard_public_key);
        }
    }
    removals
}

/// The line of progress for a node that answers, and that a command does not use.
pub fn ignoring(file: &NodeFile) -> String {
    format!("ignoring {} at {}, which is removed or given up", file.node_id, file.node_ip)
}

/// Whether a surveyed group is in an epoch of this recovery. A signed plan is dropped if quorum returns first.
pub fn has_begun(recovery: &Recovery, survey: &ReplicaSurvey) -> bool {
    survey
        .groups
        .iter()
        .any(|group| group.epoch.is_some() && group.epoch.as_ref() == recovery.restart.get(&group.service))
}

/// `own` is the evidence of the node in question, and `all` that of every node. Each kind of removal names
/// the WireGuard key, so it does not apply to a later machine with the same id.
fn is_proven(file: &NodeFile, own: &Evidence, all: &[Evidence]) -> bool {
    // Verifying the successions is slow, and most nodes are named in no removal.
    let owner = LazyCell::new(|| latest_owner(file, own, all));
    let key = file.wireguard_public_key.to_string();
    all.iter().any(|evidence| {
        let is_signed = |statement| Authority::of(Some(owner.clone()), None).verify(statement).is_ok();
        let (recovery, checkpoint) = (evidence.recovery.as_ref(), evidence.checkpoint.as_ref());
        evidence
            .dismissal_of(&file.node_id, &key)
            .is_some_and(|(it, signature)| it.is_signed(signature, &*owner))
            || recovery.is_some_and(|(it, statement)| is_named(file, it) && is_signed(statement))
            || checkpoint
                .is_some_and(|(it, statement)| it.covers(&file.node_id, &key) && is_signed(statement))
    })
}

/// Starts from the successions of the node in question, and accepts only those that continue them. So a
/// former owner cannot have a node ignored that is unlocked and knows of the succession.
fn latest_owner(file: &NodeFile, own: &Evidence, all: &[Evidence]) -> Owner {
    let chains = [own].into_iter().chain(all).filter_map(|evidence| evidence.successions.as_deref());
    chains.fold(Owner::from(file.owner), |known, chain| match Owner::of(file.owner, Some(chain)) {
        Ok(newer) if known.is_succeeded_by(&newer) == Ok(true) => newer,
        Ok(_) | Err(_) => known,
    })
}

fn decoded<T: DeserializeOwned>(answer: Result<Vec<u8>, CallError>) -> Option<T> {
    serde_json::from_slice(&answer.ok()?).ok()
}

fn read<B: Body>(held: &NodeStatements) -> Option<(B, OwnerStatement)> {
    let statement = held.statements.iter().find(|statement| statement.kind == B::KIND)?;
    Some((body(statement).ok()?, statement.clone()))
}

fn is_named(file: &NodeFile, recovery: &Recovery) -> bool {
    recovery.remove.get(&file.node_id) == Some(&file.wireguard_public_key.to_string())
}

impl Evidence {
    /// Asks the node of `file`. Returns `None` if it is locked or does not answer.
    fn fetch(file: &NodeFile, suspects: &[&NodeFile], tunnel: TunnelMode) -> Option<Self> {
        let agent = NodeAgent::of(file, tunnel).ok()?;
        let held = agent.statements().ok()?;
        let successions = held.statements.iter().find(|statement| statement.kind == owner::KIND);
        // A survey waits for the unreachable nodes, so it is requested only if the recovery matters.
        let recovery =
            read::<Recovery>(&held).filter(|(it, _)| suspects.iter().any(|file| is_named(file, it)));
        let survey: Option<ReplicaSurvey> =
            recovery.as_ref().and_then(|_| decoded(agent.get(AGENT_REPLICAS_PATH)));
        let listed: Option<Vec<Listed>> = match agent.get_as_peer(MEMBERS.path) {
            // The node has never received a list.
            Err(CallError::Status { status: 404, .. }) => Some(Vec::new()),
            answer => decoded(answer),
        };
        Some(Self {
            is_complete: listed.is_some() && (recovery.is_none() || survey.is_some()),
            listed: listed.unwrap_or_default(),
            recovery: recovery.filter(|(it, _)| survey.is_some_and(|survey| has_begun(it, &survey))),
            checkpoint: read(&held),
            successions: successions.map(|statement| statement.body.clone()),
            cluster: held.cluster,
        })
    }

    /// Returns the dismissal of this machine, and its alleged signature.
    fn dismissal_of(&self, node_id: &str, key: &str) -> Option<(Dismissal, &str)> {
        let mut entries = self.listed.iter().filter(|it| it.node_id == node_id && it.public_key == key);
        let signature = entries.find_map(|entry| entry.dismissal.as_deref())?;
        let machine = Admission {
            node: node_id.parse().ok()?,
            wireguard: key.parse().ok()?,
            cluster: self.cluster.as_ref()?.parse().ok()?,
        };
        Some((Dismissal(machine), signature))
    }
}
