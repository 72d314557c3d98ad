//! Decides which nodes are workers, and which secrets each node may hold. A node has the role of its
//! admission until the owner's `roles` statement gives it another. `settings::placement` derives from this
//! which services run where, and `membership` removes a node from the Raft groups of services that it no
//! longer runs.

use std::collections::BTreeSet;
use std::path::Path;

use orama_config::grant::{Credentials, Entitlement};
use orama_config::settings::Document;
use orama_config::settings::credentials::{INHERITED, Values};
use orama_config::settings::extension::Parts;
use orama_policy::{Common, OtherNode, Policy};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::Body as _;

use crate::describe;
use crate::shared::facts::{
    ClusterMembership, Facts, LocalNode, Secrets, ServicePlacement, ServiceProfiles, Statements,
};
use crate::shared::keyring::credentials;
use crate::shared::ports::LaunchFailure;

/// The subjects from which roles are derived. It only reads them.
#[derive(Clone)]
pub(crate) struct NodeRoles {
    node: LocalNode,
    membership: ClusterMembership,
    statements: Statements,
    secrets: Secrets,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
}

impl From<&Facts> for NodeRoles {
    fn from(facts: &Facts) -> Self {
        let Facts { node, membership, statements, secrets, profiles, placement, .. } = facts.clone();
        Self { node, membership, statements, secrets, profiles, placement }
    }
}

impl NodeRoles {
    /// Returns the workers among the published machines. This node keeps the role that it has.
    pub fn workers_among_machines(&self) -> BTreeSet<String> {
        let own = self.node.variables().map(|own| own.node_id).filter(|own| self.placement.is_worker(own));
        self.other_workers().into_iter().chain(own).collect()
    }

    /// See [`may_ask`].
    pub fn may_ask(&self, node_id: &str, service: &str) -> bool {
        if self.node.variables().is_some_and(|own| own.node_id == node_id) {
            return true;
        }
        let is_admitted = {
            let machines = self.membership.machines();
            let admits = |door| machines.others.get(node_id).is_some_and(|it| it.is_admitted(node_id, door));
            machines.door.as_ref().is_none_or(admits)
        };
        is_admitted && self.placement.runs_on(node_id, service) && self.is_recipient(node_id)
    }

    /// Returns whether that node may be sent this node's secrets. After a rotation it must be listed in the
    /// rotation, or have proven that it holds the new secrets, because an admission alone does not distinguish a
    /// node that joined since from a revoked one.
    fn is_recipient(&self, node_id: &str) -> bool {
        let epoch = self.secrets.epoch();
        let Some(rotation) = self.rotation() else { return epoch == 0 };
        // A node enrolled after a rotation gets the secrets before the statements, and must wait for those.
        let knows_roles = epoch == 0 || rotation.epoch >= epoch && self.awaited(&rotation).is_none();
        knows_roles && self.stays(&rotation, node_id)
    }

    pub fn stays(&self, rotation: &Rotation, node_id: &str) -> bool {
        let Some(key) = self.membership.machines().key_of(node_id) else { return false };
        let proven = self.secrets.proven_issuer(&key);
        rotation.nodes.get(node_id) == Some(&key)
            || proven.is_some_and(|it| rotation.issuer.parse().ok() == Some(it))
    }

    pub fn rotation(&self) -> Option<Rotation> {
        self.statements.latest::<Rotation>().map(|accepted| accepted.body)
    }

    /// Returns the kind of a statement that precedes this rotation but has not reached this node yet, if any.
    pub fn awaited<'a>(&self, rotation: &'a Rotation) -> Option<&'a String> {
        // A deployer chooses its own number, so only the owner's counts.
        let held =
            |kind: &str| self.statements.statement(kind).map_or(0, |held| Parts::of(&held).base.sequence);
        rotation.after.iter().find_map(|(kind, sequence)| (held(kind) < *sequence).then_some(kind))
    }

    /// See [`of_service`].
    pub fn of_service(
        &self,
        volume_root: &Path,
        policy: &Policy,
        others: Vec<OtherNode>,
    ) -> Result<Common, LaunchFailure> {
        let values = self.profiles.active(&policy.name).map(|active| active.credentials).unwrap_or_default();
        self.with_credentials(volume_root, (policy, &values), others)
    }

    /// Like [`Self::of_service`], with credentials that need not be the service's current ones.
    pub fn with_credentials(
        &self,
        volume_root: &Path,
        (policy, values): (&Policy, &Values),
        others: Vec<OtherNode>,
    ) -> Result<Common, LaunchFailure> {
        if self.placement.forwards_only(&policy.name) {
            return Ok(Common::withholding(others));
        }
        let common =
            credentials(volume_root).map_err(|error| LaunchFailure(describe(&error)))?.common(others);
        match common.lacks(policy) {
            Some(name) => {
                Err(LaunchFailure(format!("it waits for the secret of {name} from a control-plane node")))
            }
            None => {
                if let Some(name) = self.awaited_inheritance(policy, values) {
                    return Err(LaunchFailure(format!("it waits for the inherited stable secret of {name}")));
                }
                let common =
                    values.inherited().fold(common, |common, (name, value)| common.inheriting(name, value));
                let common = common.with_credentials(policy, |name| values.get(name));
                common.map_err(|why| LaunchFailure(format!("{why}; see `orama service credential --help`")))
            }
        }
    }

    /// Returns a service whose stable secret the settings replace, and `values` still lack. The derived one would not
    /// open the restored data.
    fn awaited_inheritance<'a>(&self, policy: &'a Policy, values: &Values) -> Option<&'a str> {
        let mut lacking = policy.stable_secrets();
        lacking.retain(|name| values.inherited().all(|(held, _)| held != *name));
        lacking.first()?;
        let settings = Document::of(&self.statements.statement(Document::KIND)?).ok()?;
        lacking.into_iter().find(|name| settings.has_credential(INHERITED, name))
    }

    fn decided(&self) -> Roles {
        self.statements.latest::<Roles>().map(|accepted| accepted.body).unwrap_or_default()
    }

    /// Returns the role that the owner has assigned to this node since its admission, if any.
    pub fn own_appointment(&self) -> Option<NodeRole> {
        let (node_id, key) = (self.node.variables()?.node_id, self.membership.machines().own_key.clone()?);
        self.decided().of(&node_id, &key)
    }

    /// Returns the IDs of all workers, including this node if it is one. A promoted node still counts itself as a
    /// worker until it has the cluster secret.
    pub fn workers(&self, volume_root: &Path) -> BTreeSet<String> {
        let lacks_secret = || credentials(volume_root).is_ok_and(|it| it.cluster_secret().is_none());
        let is_worker = self.own_appointment() == Some(NodeRole::Worker) || lacks_secret();
        let own = self.node.variables().filter(|_| is_worker).map(|variables| variables.node_id);
        self.other_workers().into_iter().chain(own).collect()
    }

    fn other_workers(&self) -> Vec<String> {
        let (roles, machines) = (self.decided(), self.membership.machines());
        let others = machines.others.iter().filter(|(node_id, it)| it.role(node_id, &roles).is_worker());
        others.map(|(node_id, _)| node_id.clone()).collect()
    }

    /// See [`entitlement`].
    pub fn entitlement(&self, node_id: &str) -> Option<Entitlement> {
        self.node.variables().filter(|own| own.node_id == node_id && !self.placement.is_retiring())?;
        let role =
            self.own_appointment().unwrap_or_else(|| NodeRole::worker_if(self.placement.is_worker(node_id)));
        Some(self.for_role(node_id, role))
    }

    /// Returns the secrets that another node may be granted. Returns `None` unless `wireguard` is that node's
    /// key, the node is not leaving, and its admission is valid where the owner admits nodes.
    pub fn entitlement_of(&self, node_id: &str, wireguard: &str) -> Option<Entitlement> {
        let roles = self.decided();
        let role = {
            let machines = self.membership.machines();
            let machine =
                machines.others.get(node_id).filter(|it| it.public_key == wireguard && !it.is_leaving)?;
            let is_proven = |door| machine.is_admitted(node_id, door);
            machines.door.as_ref().is_none_or(is_proven).then(|| machine.role(node_id, &roles))?
        };
        Some(self.for_role(node_id, role))
    }

    fn for_role(&self, node_id: &str, role: NodeRole) -> Entitlement {
        match role {
            NodeRole::ControlPlane => Entitlement::ControlPlane,
            NodeRole::Worker => Entitlement::Worker(self.placement.assigned_secrets(node_id)),
        }
    }
}

/// Returns whether the agent may send this service's password to that node. The member list alone is not
/// enough, since this node may have missed a revocation or a demotion.
pub fn may_ask(facts: &Facts, node_id: &str, service: &str) -> bool {
    NodeRoles::from(facts).may_ask(node_id, service)
}

/// Returns the secrets and peers that fill the private files of a service that is about to start.
pub fn of_service(
    facts: &Facts,
    volume_root: &Path,
    policy: &Policy,
    others: Vec<OtherNode>,
) -> Result<Common, LaunchFailure> {
    NodeRoles::from(facts).of_service(volume_root, policy, others)
}

/// Returns the secrets that this node should hold. Returns `None` for any other `node_id`, and while the node
/// still needs its current secrets to leave a Raft group.
pub fn entitlement(facts: &Facts, node_id: &str) -> Option<Entitlement> {
    NodeRoles::from(facts).entitlement(node_id)
}

/// Parses the credentials that a worker gets at enrollment in place of the cluster secret.
pub(crate) fn worker_credentials(text: &str) -> Option<Credentials> {
    Credentials::from_text(text).ok().filter(|credentials| credentials.cluster_secret().is_none())
}

#[cfg(test)]
mod tests;
