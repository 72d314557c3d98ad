//! Signed invites: reserving the node id that the owner signs for, storing the invite, and countersigning its one use.
//! The gateway never has an invite's private key, so it cannot choose the machine.

use std::net::Ipv4Addr;

use orama_policy::ClusterSecret;
use orama_protocol::enroll::Admission;
use orama_protocol::invite::{InviteTerms, SealedRecovery, SignedInviteRequest};
use orama_protocol::{Redacted, node_id};
use orama_wallet::invite::{InviteSignature, SignedInvite};
use orama_wallet::owner::Owner;
use orama_wallet::{SecretKey, statement};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::Enrollment;
use super::address::{Reuse, address_of};
use super::error::AttemptError;
use super::waiting::HeldAddress;
use crate::authority::Authority;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::invite::Unusable;
use crate::registry::{Node, Role, StoredInvite};
use crate::token;

const COUNTERSIGNER_LABEL: &str = "orama invite countersigner 1 ";

/// An invited machine, with everything but its part of the recovery file.
pub(super) struct Invited {
    pub address: HeldAddress,
    /// Its admission is countersigned.
    pub recovery: SealedRecovery,
}

impl Enrollment {
    /// Reserves a node id that is unused or that a checkpoint has freed, as a dismissal voids every invite for its id. Blocks.
    pub fn invite_terms(&self, certificate: String) -> Result<InviteTerms, AttemptError> {
        let (cluster, owner) = self.owner()?;
        let (own, members) = (self.mesh.as_ref().ok_or(AttemptError::NoMesh)?.show()?, self.members()?);
        let address = self.free_address(&own, &members, Reuse::Never, None)?;
        let node_id = node_id(address.address);
        self.places.keep(&node_id, address, orama_runtime::now());
        let running = members.iter().filter(|node| node.role == Role::Agent && node.confirmed_at.is_some());
        Ok(InviteTerms {
            node_id,
            cluster,
            owner: owner.founder().to_string(),
            countersigner: self.countersigner()?.public_key().address().to_string(),
            certificate,
            gateways: running.map(|node| node.public_ip).collect(),
        })
    }

    /// Returns the invite's token. May be repeated with the same one. Blocks.
    pub(crate) fn store_signed_invite(
        &self,
        signed: &SignedInvite,
        request: SignedInviteRequest,
        token: Redacted,
    ) -> Result<Redacted, AttemptError> {
        let ((cluster, owner), invite) = (self.owner()?, signed.invite());
        if signed.verify(&owner).is_err()
            || invite.cluster.to_string() != cluster
            || invite.countersigner != self.countersigner()?.public_key().address()
        {
            return Err(AttemptError::ForeignInvite);
        }
        let node_id = invite.node.as_str();
        let (digest, now) = (token::digest(&token), now());
        if self
            .registry
            .signed_invites(now)?
            .get(node_id)
            .is_some_and(|stored| token::same_digest(&stored.digest, &digest))
        {
            return Ok(token);
        }
        // Held until the record reserves it. A new leader knows of no reservation.
        let address = match self.places.take(node_id) {
            Some(address) => address,
            None => {
                let own = self.mesh.as_ref().ok_or(AttemptError::NoMesh)?.show()?;
                self.free_address(&own, &self.members()?, Reuse::Never, address_of(node_id))?
            }
        };
        if address_of(node_id) != Some(address.address) {
            return Err(AttemptError::NotReserved(node_id.into()));
        }
        if self.registry.check_invite(&digest, now)? == Err(Unusable::Unknown) {
            let expires_at = invite.valid_until.unix_seconds().cast_signed();
            self.registry.add_invite(&digest, &request.created_by, expires_at, now)?;
        }
        let stored = StoredInvite {
            digest,
            invite: signed.to_string(),
            sealed_operator_key: request.sealed_operator_key,
        };
        self.registry.put_signed_invite(node_id, &stored, now)?;
        Ok(token)
    }

    /// Countersigns the machine that the invite's key chose. The caller holds the reservation of the token with this
    /// digest, which proves that the invite is open, or it was spent on this machine. Blocks.
    pub(super) fn countersign(
        &self,
        (digest, signature): (&str, InviteSignature),
        (public_key, node_ip): (&str, Ipv4Addr),
        members: &[Node],
    ) -> Result<Invited, AttemptError> {
        let ((cluster, owner), node) = (self.owner()?, signature.invite().node.clone());
        let node_id = node.to_string();
        let stored = self.registry.signed_invites(now())?.remove(&node_id).filter(|stored| {
            token::same_digest(&stored.digest, digest)
                && stored.invite == signature.signed_invite().to_string()
        });
        let StoredInvite { sealed_operator_key, .. } = stored.ok_or(AttemptError::ForeignInvite)?;
        // A machine was dismissed under this id since, so every node would reject this one.
        if self.registry.open_dismissals()?.iter().any(|it| it.node_id == node_id) {
            return Err(AttemptError::NotReserved(node_id));
        }
        let (Ok(wireguard), Ok(cluster_key)) = (public_key.parse(), cluster.parse()) else {
            return Err(AttemptError::ForeignInvite);
        };
        let machine = statement::Admission { node, wireguard, cluster: cluster_key };
        let signature = signature.countersign(&self.countersigner()?, &machine);
        if !signature.admits(&machine, &owner) {
            return Err(AttemptError::OtherMachine);
        }
        let address = self.invited_address(&node_id, members)?;
        let recovery = SealedRecovery {
            node_id,
            node_ip,
            public_key: public_key.to_owned(),
            admission: Admission { cluster, signature: signature.to_string() },
            sealed_operator_key,
            answer: String::new(),
        };
        Ok(Invited { address, recovery })
    }

    /// The cluster id and the owner.
    fn owner(&self) -> Result<(String, Owner), AttemptError> {
        match self.registry.authority(self.control_plane)? {
            Authority::Owner { cluster, wallet: Some(wallet) } => Ok((cluster, wallet)),
            Authority::Owner { wallet: None, .. } | Authority::Gateway => Err(AttemptError::NoOwner),
            Authority::Unadopted => Err(AttemptError::NotAdopted),
        }
    }

    /// The same on every gateway of the cluster.
    fn countersigner(&self) -> Result<SecretKey, SqlError> {
        let secret = self.registry.cluster_secret()?;
        let current = ClusterSecret::of(secret.expose()).current();
        let hash = Sha256::new_with_prefix(COUNTERSIGNER_LABEL).chain_update(current);
        let bytes: Zeroizing<[u8; 32]> = Zeroizing::new(hash.finalize().into());
        SecretKey::from_bytes(&bytes)
            .map_err(|error| SqlError::Failed(format!("cannot derive the countersigning key: {error}")))
    }
}
