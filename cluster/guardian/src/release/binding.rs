//! Binds each identity with shares of a disk key to the mesh address that stored them, and limits what one address stores.
//!
//! A node shows the same identity to all its guardians, and can unlock with no other. So the identity
//! alone proves nothing: from any other address it stands for a scoped identity, which has its own secrets. Refusing
//! such requests instead would let a peer keep a node out of a new guardian, by storing under its identity first.

use std::net::IpAddr;

use zeroize::Zeroizing;

use super::machine::{Crowded, Machine, Sign};
use super::owner::Owner;
use super::{Watch, lock};
use crate::names::{Identity, SecretName};
use crate::store::{DeleteError, PutError};

/// Largest share of a disk key, bytes. An envelope has under 300. Concurrent stores exceed the quota by at most this each.
const DISK_SHARE_LIMIT_BYTES: usize = 1024;
/// Shares of disk keys from one mesh address, bytes: about 70 generations, and an eighth of a node's store.
const PEER_QUOTA_BYTES: usize = 16 * 1024;
/// What a secret takes beside its name and share, bytes.
const OVERHEAD_BYTES: usize = 64;

impl Machine {
    fn resolve(&self, presented: &Identity, source: IpAddr) -> Identity {
        let scoped = Identity::scoped(&presented.digest(), source);
        let is_own = match self.home(presented) {
            Some(home) => home == source,
            // Secrets that were stored under the scoped identity stay reachable after the other peer has gone.
            None => !self.knows(&scoped) && !self.is_revoked(&scoped),
        };
        if is_own && !presented.is_scoped() { presented.clone() } else { scoped }
    }

    fn home(&self, identity: &Identity) -> Option<IpAddr> {
        self.owners.get(identity).and_then(Owner::home)
    }
}

impl Watch {
    /// The identity whose secrets a client at this address reaches.
    pub fn resolve(&self, presented: &Identity, source: IpAddr) -> Identity {
        if self.places.is_own_host(source) {
            return presented.clone();
        }
        self.machine().resolve(presented, source)
    }

    /// The digest of the owner that an operator means, who names a digest and a node's mesh address. A peer can show the
    /// gateway another node's digest as its own, and a decision about it must not reach that node. The gateway may also
    /// know the node by the scoped identity that it has at other guardians.
    pub fn digest_at(&self, digest: String, wg_ip: IpAddr) -> String {
        let (machine, scoped) = (self.machine(), Identity::scoped(&digest, wg_ip));
        let mut here = machine.in_the_way(Crowded::Peer(wg_ip)).into_iter().map(|owner| owner.digest());
        if let Some(own) = here.find(|own| Identity::scoped(own, wg_ip).digest() == digest) {
            return own;
        }
        let is_own = match machine.whereabouts(&digest).1 {
            Some(home) => home == wg_ip,
            None => !machine.knows(&scoped),
        };
        if is_own { digest } else { scoped.digest() }
    }

    /// The binding of a share is on the disk before the client is answered.
    pub fn put(
        &self,
        (presented, source): (&Identity, IpAddr),
        name: &SecretName,
        version: u64,
        share: Zeroizing<Vec<u8>>,
    ) -> Result<(), PutError> {
        let now_ns = self.clock.wall_ns();
        if !name.is_of_disk_key() || self.places.is_own_host(source) {
            return self.store.put(&self.resolve(presented, source), name, version, share, now_ns);
        }
        if share.len() > DISK_SHARE_LIMIT_BYTES {
            return Err(PutError::Full(format!(
                "a share of a disk key has at most {DISK_SHARE_LIMIT_BYTES} bytes"
            )));
        }
        let identity =
            self.claim(presented, source).map_err(|crowded| PutError::Full(crowded.to_string()))?;
        self.check_quota((&identity, name), share.len(), source)
            .and_then(|()| self.store.put(&identity, name, version, share, now_ns))
            .inspect_err(|_| self.unbind_if_empty(&identity))?;
        self.locate(source, |machine, place, now| machine.show(&identity, place, Sign::Stored(name), now));
        self.save();
        self.bind(&identity, source);
        Ok(())
    }

    pub fn delete(&self, presented: &Identity, name: &SecretName, source: IpAddr) -> Result<(), DeleteError> {
        let identity = self.resolve(presented, source);
        self.store.delete(&identity, name)?;
        if name.is_of_disk_key() {
            self.unbind_if_empty(&identity);
        }
        Ok(())
    }

    /// Resolves and binds under one lock, so that two addresses never get the same identity. Owners whose last share
    /// went without this guardian noticing make room.
    fn claim(&self, presented: &Identity, source: IpAddr) -> Result<Identity, Crowded> {
        let now = self.now();
        let attempt = || {
            let mut machine = self.machine();
            let identity = machine.resolve(presented, source);
            machine.admit(&identity, source)?;
            machine.owner(&identity, now).claimed_by = Some(source);
            Ok(identity)
        };
        attempt().or_else(|crowded: Crowded| {
            let owners = self.machine().in_the_way(crowded);
            for owner in owners.iter().filter(|owner| self.keeps_no_disk_key(owner)) {
                self.machine().forget_idle(owner, now);
            }
            attempt()
        })
    }

    fn check_quota(
        &self,
        new: (&Identity, &SecretName),
        bytes: usize,
        source: IpAddr,
    ) -> Result<(), PutError> {
        let mut total = OVERHEAD_BYTES + new.1.as_str().len() + bytes;
        let owners = self.machine().in_the_way(Crowded::Peer(source));
        for owner in owners {
            for secret in self.store.list(&owner).unwrap_or_default() {
                let name = SecretName::parse(&secret.name).filter(SecretName::is_of_disk_key);
                if name.is_some_and(|name| (&owner, &name) != new) {
                    total += OVERHEAD_BYTES + secret.name.len() + secret.size as usize;
                }
            }
        }
        if total > PEER_QUOTA_BYTES {
            return Err(PutError::Full(format!(
                "the shares from {source} would exceed {PEER_QUOTA_BYTES} bytes; delete old ones first"
            )));
        }
        Ok(())
    }

    fn keeps_no_disk_key(&self, identity: &Identity) -> bool {
        let of_disk_key = |name: &str| SecretName::parse(name).is_some_and(|name| name.is_of_disk_key());
        let secrets = self.store.list(identity);
        secrets.is_ok_and(|secrets| !secrets.iter().any(|secret| of_disk_key(&secret.name)))
    }

    fn unbind_if_empty(&self, identity: &Identity) {
        if self.keeps_no_disk_key(identity) {
            self.machine().forget(identity);
            lock(&self.bound).remove(identity);
        }
    }

    /// Has the store note which machine this is, so that only its own dismissal deletes its secrets. After a failure
    /// the next heartbeat tries again.
    pub(super) fn bind(&self, identity: &Identity, source: IpAddr) {
        let IpAddr::V4(wg_ip) = source else { return };
        let is_at_home = self.machine().home(identity) == Some(source);
        let is_bound = lock(&self.bound).contains(identity);
        if is_at_home && !is_bound && self.store.bind(identity, wg_ip).is_ok() {
            let mut bound = lock(&self.bound);
            bound.retain(|identity| self.machine().knows(identity));
            bound.insert(identity.clone());
        }
    }
}
