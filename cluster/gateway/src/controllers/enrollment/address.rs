//! Chooses the mesh address of a new node, and reserves it while the owner signs the admission.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_protocol::peers::PEERS_MAX;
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

pub(super) fn address_of(node_id: &str) -> Option<Ipv4Addr> {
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
        if let Some((_, Some(node))) = self.registry.spent_invite(invite)? {
            return Ok(Some(enroll::Place { node_id: node.node_id, cluster }));
        }
        // One at a time, also when the owner is asked again.
        drop(self.places.take(invite));
        let own = self.mesh.as_ref().ok_or(AttemptError::NoMesh)?.show()?;
        let address = self.address_for(invite, (&own, &self.members()?), None)?;
        let node_id = node_id(address.address);
        self.places.keep(invite, address, orama_runtime::now());
        Ok(Some(enroll::Place { node_id, cluster }))
    }

    /// Reserves the address that the invite names, or else a free one.
    pub(super) fn address_for(
        &self,
        invite: &str,
        (own, nodes): (&OwnInterface, &[Node]),
        preferred: Option<Ipv4Addr>,
    ) -> Result<HeldAddress, AttemptError> {
        let mut signed = self.registry.signed_invites(now())?.into_iter();
        match signed.find(|(_, stored)| token::same_digest(&stored.digest, invite)) {
            Some((node_id, _)) => self.invited_address(&node_id, nodes),
            None => self.free_address(own, nodes, Reuse::AsLastResort, preferred),
        }
    }

    /// The address that the owner has signed for. Its reservation is lost when the leader changes or an attempt fails.
    pub(super) fn admitted_address(
        &self,
        authority: &Authority,
        key: &str,
        given: Option<&enroll::Admission>,
    ) -> Option<Ipv4Addr> {
        let first = self.overlay.network.lowest_free(&BTreeSet::new())?;
        let mut candidates = (first..=self.overlay.network.operators()).take(PEERS_MAX);
        candidates.find(|address| authority.admit(&node_id(*address), key, given).is_ok())
    }

    /// Reserves the address that a signed invite names.
    pub(super) fn invited_address(&self, node_id: &str, nodes: &[Node]) -> Result<HeldAddress, AttemptError> {
        let wanted = address_of(node_id).filter(|ip| nodes.iter().all(|node| node.wg_ip != *ip));
        let address = self.waiting.hold_address(|held| wanted.filter(|ip| !held.contains(ip)));
        address.ok_or_else(|| AttemptError::NotReserved(node_id.into()))
    }

    /// Reserves the preferred address if it is free, or else the lowest that is.
    pub(super) fn free_address(
        &self,
        own: &OwnInterface,
        nodes: &[Node],
        reuse: Reuse,
        preferred: Option<Ipv4Addr>,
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
                let taken: BTreeSet<_> = taken.iter().chain(held).chain(claimed).copied().collect();
                let preferred = preferred.filter(|ip| overlay.network.has_host(*ip) && !taken.contains(ip));
                preferred.or_else(|| overlay.network.lowest_free(&taken))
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
