//! Which nodes are workers, and which secrets each node may hold. A node has the role of its admission until the owner's
//! `roles` statement gives it another. What runs where follows from that in `revisions::placement`, and
//! `service::retire` takes a node out of what it no longer runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use orama_config::grant::{Credentials, Entitlement};
use orama_protocol::roles::{NodeRole, Roles};
use orama_volume::EarlyState;
use orama_wallet::invite::is_for_worker;

use crate::admission::Door;
use crate::custody::{Record, RecordProblem, newcomers};
use crate::facts::Facts;

/// On a worker it only forwards connections.
pub const GATEWAY: &str = "gateway";
pub const REGISTRY: &str = "registry";

/// The machines of the cluster, as far as roles depend on them.
#[derive(Default)]
pub struct Machines {
    /// This node's WireGuard key.
    pub(crate) own_key: Option<String>,
    /// `None` in a cluster that the owner does not admit to: it has no workers.
    door: Option<Door>,
    /// The other nodes, by id.
    others: BTreeMap<String, Machine>,
}

struct Machine {
    public_key: String,
    admission: Option<String>,
    is_leaving: bool,
}

impl Machines {
    /// The WireGuard key of another node.
    pub(crate) fn key_of(&self, node_id: &str) -> Option<String> {
        self.others.get(node_id).map(|machine| machine.public_key.clone())
    }
}

impl Machine {
    /// A list may replace the admission of a known peer with any text.
    fn is_admitted(&self, node_id: &str, door: &Door) -> bool {
        self.public_key.parse().is_ok_and(|key| door.admits(node_id, key, self.admission.as_deref()))
    }

    fn role(&self, node_id: &str, roles: &Roles) -> NodeRole {
        let admitted = NodeRole::worker_if(self.admission.as_deref().is_some_and(is_for_worker));
        roles.of(node_id, &self.public_key).unwrap_or(admitted)
    }
}

/// Before WireGuard or anything else learns of new members, so that a worker never passes for a control-plane node.
pub async fn reread(facts: &Facts, record: &Record) -> Result<(), RecordProblem> {
    let others = record.with_state(|volume, state| others(volume.root(), state)).await?;
    let door = record.door().await?;
    facts.edit_machines(|it| (it.others, it.door) = (others, door));
    let own = facts.variables().map(|own| own.node_id).filter(|own| facts.is_worker(own));
    facts.set_workers(other_workers(facts).into_iter().chain(own).collect());
    Ok(())
}

/// Whether the agent may send this service's password to that node. The member list alone does not decide, as this node
/// may have missed a revocation or a demotion.
pub fn may_ask(facts: &Facts, node_id: &str, service: &str) -> bool {
    if facts.variables().is_some_and(|own| own.node_id == node_id) {
        return true;
    }
    let is_admitted = {
        let machines = facts.machines();
        let admits = |door| machines.others.get(node_id).is_some_and(|it| it.is_admitted(node_id, door));
        machines.door.as_ref().is_none_or(admits)
    };
    is_admitted && facts.runs_on(node_id, service) && crate::secrets::is_recipient(facts, node_id)
}

fn others(volume_root: &Path, state: &EarlyState) -> BTreeMap<String, Machine> {
    let admitted = newcomers::admitted(volume_root).into_iter();
    let mut admissions: BTreeMap<_, _> = admitted.map(|peer| (peer.public_key, peer.admission)).collect();
    let nodes = state.wireguard.peers.iter().filter(|peer| peer.node).filter_map(|peer| {
        let (public_key, admission) =
            (peer.public_key.clone(), admissions.remove(&peer.public_key).flatten());
        Some((peer.node_id.clone()?, Machine { public_key, admission, is_leaving: peer.leaving }))
    });
    nodes.collect()
}

/// What a worker is enrolled with in place of the cluster secret.
pub(crate) fn worker_credentials(text: &str) -> Option<Credentials> {
    Credentials::from_text(text).ok().filter(|credentials| credentials.cluster_secret().is_none())
}

fn decided(facts: &Facts) -> Roles {
    facts.statements().latest::<Roles>().map(|accepted| accepted.body).unwrap_or_default()
}

/// What the owner has made this node since its admission.
pub(crate) fn own_appointment(facts: &Facts) -> Option<NodeRole> {
    let (node_id, key) = (facts.variables()?.node_id, facts.machines().own_key.clone()?);
    decided(facts).of(&node_id, &key)
}

/// Node ids, with this one's if it is a worker. A promoted node stays one for itself until it has the cluster secret.
pub(crate) fn workers(facts: &Facts, volume_root: &Path) -> BTreeSet<String> {
    let lacks_secret =
        || crate::secrets::credentials(volume_root).is_ok_and(|it| it.cluster_secret().is_none());
    let is_worker = own_appointment(facts) == Some(NodeRole::Worker) || lacks_secret();
    let own = facts.variables().filter(|_| is_worker).map(|variables| variables.node_id);
    other_workers(facts).into_iter().chain(own).collect()
}

fn other_workers(facts: &Facts) -> Vec<String> {
    let (roles, machines) = (decided(facts), facts.machines());
    let others = machines.others.iter().filter(|(node_id, it)| it.role(node_id, &roles).is_worker());
    others.map(|(node_id, _)| node_id.clone()).collect()
}

/// What this node should hold. `None` for any other id, and while it needs its secrets to leave a Raft group.
pub fn entitlement(facts: &Facts, node_id: &str) -> Option<Entitlement> {
    facts.variables().filter(|own| own.node_id == node_id && !facts.is_retiring())?;
    let role = own_appointment(facts).unwrap_or_else(|| NodeRole::worker_if(facts.is_worker(node_id)));
    Some(for_role(facts, node_id, role))
}

/// What another node may be granted. `None` unless this machine is that node, stays, and has its role from the owner.
pub fn entitlement_of(facts: &Facts, node_id: &str, wireguard: &str) -> Option<Entitlement> {
    let roles = decided(facts);
    let role = {
        let machines = facts.machines();
        let machine =
            machines.others.get(node_id).filter(|it| it.public_key == wireguard && !it.is_leaving)?;
        let is_proven = |door| machine.is_admitted(node_id, door);
        machines.door.as_ref().is_none_or(is_proven).then(|| machine.role(node_id, &roles))?
    };
    Some(for_role(facts, node_id, role))
}

fn for_role(facts: &Facts, node_id: &str, role: NodeRole) -> Entitlement {
    match role {
        NodeRole::ControlPlane => Entitlement::ControlPlane,
        NodeRole::Worker => Entitlement::Worker(facts.assigned_secrets(node_id)),
    }
}

#[cfg(test)]
mod tests;
