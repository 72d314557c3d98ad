//! Chooses the mesh address of a new node, and reserves it while the owner signs the admission.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_protocol::{enroll, node_id};

use super::Enrollment;
use super::error::AttemptError;
use super::waiting::HeldAddress;
use crate::authority::Authority;
use crate::clients::mesh::OwnInterface;
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::clock::now;
use crate::node::Node;
use crate::token;

/// How long the address of a guardian that left is given to nobody, seconds: a node that was off meanwhile has time to
/// come back, hear of it and move its shares.
const FORMER_SECONDS: i64 = 24 * 3600;

/// Whether a new node may get the address of one that has left.
#[derive(Clone, Copy)]
pub(super) enum Reuse {
    AsLastResort,
    Never,
}

fn address_of(node_id: &str) -> Option<Ipv4Addr> {
    node_id.strip_prefix("node-")?.parse().ok()
}

impl Enrollment {
    /// Reserves an address for this invite and returns what the owner must sign. `None` if the gateway is the authority.
    pub fn place(&self, invite: &str) -> Result<Option<enroll::Place>, AttemptError> {
        let cluster = match self.registry.authority(self.control_plane)? {
            Authority::Owner { cluster, .. } => cluster,
            Authority::Gateway => return Ok(None),
            Authority::Unadopted => return Err(AttemptError::NotAdopted),
        };
        // One at a time, also when the owner is asked again.
        drop(self.places.take(invite));
        let own = self.mesh.as_ref().ok_or(AttemptError::NoMesh)?.show()?;
        let (members, mut signed) = (self.members()?, self.registry.signed_invites(now())?.into_iter());
        let address = match signed.find(|(_, stored)| token::same_digest(&stored.digest, invite)) {
            Some((node_id, _)) => self.invited_address(&node_id, &members)?,
            None => self.free_address(&own, &members, Reuse::AsLastResort)?,
        };
        let node_id = node_id(address.address);
        self.places.keep(invite, address, std::time::Instant::now());
        Ok(Some(enroll::Place { node_id, cluster }))
    }

    /// Reserves the address that a signed invite names.
    pub(super) fn invited_address(&self, node_id: &str, nodes: &[Node]) -> Result<HeldAddress, AttemptError> {
        let wanted = address_of(node_id).filter(|ip| nodes.iter().all(|node| node.wg_ip != *ip));
        let address = self.waiting.hold_address(|held| wanted.filter(|ip| !held.contains(ip)));
        address.ok_or_else(|| AttemptError::NotReserved(node_id.into()))
    }

    /// Reserves the lowest free address.
    pub(super) fn free_address(
        &self,
        own: &OwnInterface,
        nodes: &[Node],
        reuse: Reuse,
    ) -> Result<HeldAddress, AttemptError> {
        let (overlay, (mut taken, claims)) = (self.overlay, self.promised_addresses()?);
        taken.extend(nodes.iter().map(|node| node.wg_ip));
        taken.extend([overlay.address, overlay.network.operators()]);
        taken.extend(own.taken());
        let claims_ignored = match reuse {
            Reuse::AsLastResort => nodes.len(),
            Reuse::Never => 0,
        };
        let address = self.waiting.hold_address(|held| {
            // One of them may lie, and claim holders everywhere: where fewer say so comes next, not never.
            (1..=claims_ignored + 1).find_map(|many| {
                let claimed = claims.iter().filter(|(_, count)| **count >= many).map(|(address, _)| address);
                overlay.network.lowest_free(&taken.iter().chain(held).chain(claimed).copied().collect())
            })
        });
        address.ok_or_else(|| AttemptError::Exhausted(overlay.network.to_string()))
    }

    /// Addresses that no row has and no new node may get: operators' own, invited nodes', and for a day those of guardians
    /// that left. Beside them those where nodes say that shares of their keys are, and how many say so: a new node there
    /// would be taken for the holder that it is not.
    fn promised_addresses(&self) -> Result<(BTreeSet<Ipv4Addr>, BTreeMap<Ipv4Addr, usize>), SqlError> {
        let mut promised: BTreeSet<Ipv4Addr> = self.registry.operator_addresses()?.into_iter().collect();
        promised.extend(self.registry.former_guardians(now() - FORMER_SECONDS)?);
        promised.extend(self.registry.signed_invites(now())?.keys().filter_map(|id| address_of(id)));
        let mut claims = BTreeMap::new();
        for (_, custody) in self.registry.custody_seen()?.values() {
            for address in status::holders(custody).collect::<BTreeSet<_>>() {
                *claims.entry(address).or_default() += 1;
            }
        }
        // A node that was off during a leave later removes that address from its services.
        for address in self.registry.retired_ids(now())?.iter().filter_map(|node_id| address_of(node_id)) {
            *claims.entry(address).or_default() += 1;
        }
        Ok((promised, claims))
    }
}
