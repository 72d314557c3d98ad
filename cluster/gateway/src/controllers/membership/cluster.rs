//! A snapshot of the registry for one round of visits.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_protocol::peers::{CustodyHolder, Dismissal, PEERS_MAX, PeerList};
use orama_protocol::sites::Placement;

use super::Tables;
use super::list::{Everybody, OwnHost, TooMany};
use crate::authority::Authority;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::config::ControlPlane;
use crate::registry::{Admissions, Custodies, Leave, Leaving, Node, Registry, Role};

pub struct Cluster {
    /// Read before the nodes: these are at least as new as it says.
    pub revision: u64,
    /// Without those that were revoked: they belong to the cluster no more.
    pub nodes: Vec<Node>,
    pub leaving: BTreeMap<String, Leaving>,
    /// Keys of revoked nodes.
    pub expelled: Vec<String>,
    /// Ids of nodes that have left.
    pub gone: Vec<String>,
    /// The node with which the common data of the nodes' services begins.
    pub begins: Option<String>,
    pub authority: Authority,
    pub admissions: Admissions,
    pub dismissals: Vec<Dismissal>,
    pub last: Custodies,
    pub placements: BTreeMap<String, Placement>,
    /// Read before the nodes as well: a node is being enrolled that may not be among them.
    pub enrolling: bool,
}

impl Cluster {
    pub fn read(registry: &Registry<Tables>, control_plane: ControlPlane) -> Result<Self, SqlError> {
        let authority = registry.authority(control_plane)?;
        let (revision, enrolling) = (registry.peers_revision()?, registry.is_enrolling(now())?);
        let leaving = registry.leaving()?;
        let revoked = |node: &Node| leaving.get(&node.node_id).is_some_and(|it| it.how == Leave::Revoked);
        let mut nodes = registry.nodes()?;
        let mut gone = registry.gone()?;
        gone.extend(nodes.iter().filter(|node| revoked(node)).map(|node| node.node_id.clone()));
        gone.truncate(PEERS_MAX);
        nodes.retain(|node| !revoked(node));
        let mut expelled = registry.expelled()?;
        // A machine that was enrolled anew belongs to the cluster.
        expelled.retain(|key| nodes.iter().all(|node| node.public_key != *key));
        let (begins, last) = (registry.begins_on_control_plane()?, registry.custody_seen()?);
        let (admissions, mut dismissals) = (registry.admissions()?, registry.dismissals()?);
        // Not before its leave is recorded: any node could show it to the others, which would drop the node at once.
        let stays =
            |key: &String| nodes.iter().any(|it| it.public_key == *key && !leaving.contains_key(&it.node_id));
        dismissals.retain(|dismissal| !stays(&dismissal.public_key));
        Ok(Self {
            revision,
            nodes,
            leaving,
            expelled,
            gone,
            begins,
            authority,
            admissions,
            dismissals,
            last,
            placements: registry.placements()?,
            enrolling,
        })
    }

    pub fn agents(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.role == Role::Agent)
    }

    /// `None` if this gateway's own node is not in the registry yet.
    pub fn everybody(&self, control_plane: ControlPlane, address: Ipv4Addr, key: &str) -> Option<Everybody> {
        let own = match control_plane.endpoint(address, &self.nodes) {
            Some(endpoint) => {
                Some(OwnHost { address, public_key: key.into(), endpoint: endpoint.to_string() })
            }
            // The leader's own node was revoked. The others must hear of it, which also ends its lease.
            None if self.gone.contains(&orama_protocol::node_id(address)) => None,
            None => return None,
        };
        Some(Everybody::new(&self.nodes, &self.leaving.keys().cloned().collect(), own.as_ref()))
    }

    /// What this node is told.
    pub fn list_for(&self, node_id: &str, everybody: &Everybody) -> Result<PeerList, TooMany> {
        let mut peers = everybody.but(node_id)?;
        for peer in &mut peers {
            peer.admission = self.admissions.signature(&peer.public_key);
        }
        let node = self.nodes.iter().find(|node| node.node_id == node_id);
        let admission = node.and_then(|node| self.admissions.of(&node.public_key));
        let (expelled, gone, begins) = (self.expelled.clone(), self.gone.clone(), self.begins.clone());
        let dismissals = self.dismissals.clone();
        let placements = self.placements.clone();
        Ok(PeerList {
            revision: self.revision,
            peers,
            expelled,
            begins,
            gone,
            admission,
            dismissals,
            successions: self.authority.successions(),
            placements,
        })
    }

    /// Whether a key names a guardian that is no part of the cluster any more: until then its owner keeps it as a peer, and
    /// leaves out who has its address now.
    pub fn misses_guardians(&self) -> bool {
        let known = |holder: &CustodyHolder| {
            let is = |node: &Node| node.node_id == holder.node_id && holder.wg_ip.parse() == Ok(node.wg_ip);
            self.nodes.iter().any(is)
        };
        self.last.values().any(|(_, custody)| !custody.holders.iter().all(known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::prefetch::ReadSet;
    use crate::registry::prefetch::tests::counted;

    #[test]
    fn a_snapshot_takes_one_request_whatever_the_time() {
        let ((registry, requests), expected) = (counted(), ReadSet::default());
        let counts = [0, 1].map(|later| {
            let read = |registry: &Registry| {
                registry.is_enrolling(now() + later)?;
                Cluster::read(registry, ControlPlane::SelfHosted)
            };
            registry.read_together(&expected, read).map(|_| requests()).unwrap()
        });
        assert!(counts[0] > 10 && counts[1] == 1, "{counts:?}");
    }
}
