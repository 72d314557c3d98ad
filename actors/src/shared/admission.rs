//! The admission rules of a cluster in which the owner signs each node's admission and dismissal. Under them
//! neither a gateway nor an attacker who controls one can add a machine or have one erased.

use orama_config::statement::Authority;
use orama_mesh::{PeerConfig, PublicKey};
use orama_protocol::checkpoint::{Checkpoint, INVITE_SECONDS_MAX, REMEMBERED_MAX};
use orama_protocol::node_id;
use orama_protocol::peers::PEERS_MAX;
use orama_volume::{Dismissed, EarlyState};
use orama_wallet::Address;
use orama_wallet::invite::InviteSignature;
use orama_wallet::owner::Owner;
use orama_wallet::statement::{Admission, Dismissal, WireguardKey};

/// The admission rules of one cluster. If the image names no owner, they admit nobody.
pub struct Door {
    authority: Authority,
    /// The dismissed machines, which are never admitted again.
    dismissed: Vec<Dismissed>,
    /// The machines that a checkpoint lists as removed, which are never admitted again either.
    removed: Checkpoint,
}

/// Supplies the current admission rules, so that `wg` need not import `custody`, which stores them.
pub trait DoorSource {
    /// `None` if this cluster admits peers without the owner's signature.
    fn read_door(&self) -> impl Future<Output = Result<Option<Door>, String>>;
}

/// Whether an admission rests on an invite, and not on the owner's own signature. It verifies nothing.
pub(crate) fn is_by_invite(signature: &str) -> bool {
    signature.parse::<InviteSignature>().is_ok()
}

/// Returns the current owner of a node whose image names `wallet`. Successions are ignored if that wallet was
/// never part of them.
pub fn following(wallet: Address, successions: Option<&str>) -> Owner {
    Owner::of(wallet, successions).unwrap_or_else(|_| wallet.into())
}

/// Returns the current owner of the node with this header.
pub fn owner_of(wallet: Option<Address>, state: &EarlyState) -> Option<Owner> {
    wallet.map(|wallet| following(wallet, state.successions.as_deref()))
}

impl Door {
    /// Returns the header's admission rules, or `None` if it names no cluster whose owner admits each node.
    pub fn of(wallet: Option<Address>, state: &EarlyState) -> Option<Self> {
        Some(Self::new(wallet, state.cluster.as_ref()?, state.dismissed.clone()).remembering(state))
    }

    #[must_use]
    pub(crate) fn owned_by(self, owner: Option<Owner>) -> Self {
        Self { authority: Authority::of(owner, self.authority.cluster()), ..self }
    }

    /// `cluster` is the cluster's ID, which is the WireGuard key of its genesis node.
    pub fn new(owner: Option<Address>, cluster: &str, dismissed: Vec<Dismissed>) -> Self {
        Self {
            authority: Authority::of_node(owner, Some(cluster)),
            dismissed,
            removed: Checkpoint::default(),
        }
    }

    /// Adds the header's successions and its checkpoint of removed machines to the rules.
    #[must_use]
    pub(crate) fn remembering(self, state: &EarlyState) -> Self {
        let owner = owner_of(self.authority.wallet(), state);
        Self { removed: Checkpoint { removed: state.removed.clone() }, ..self }.owned_by(owner)
    }

    pub fn removed(&self) -> &Checkpoint {
        &self.removed
    }

    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Bans these machines permanently. If the header has no room for all dismissals, the oldest move to the
    /// checkpoint, which keeps only a key prefix and voids the invites that may exist for their IDs.
    pub(crate) fn shut_for(&mut self, machines: Vec<Dismissed>) {
        self.dismissed.extend(machines);
        let now = orama_runtime::unix_seconds();
        let excess = self.dismissed.len().saturating_sub(PEERS_MAX);
        for Dismissed { node_id, public_key, .. } in self.dismissed.drain(..excess) {
            if self.removed.machines() < REMEMBERED_MAX && !self.removed.covers(&node_id, &public_key) {
                self.removed.add(&node_id, &public_key, now + INVITE_SECONDS_MAX);
            }
        }
    }

    pub fn dismissed(self) -> Vec<Dismissed> {
        self.dismissed
    }

    pub(crate) fn dismissals(&self) -> &[Dismissed] {
        &self.dismissed
    }

    /// Returns whether the owner admitted this node with this key, directly or through an invite.
    ///
    /// A dismissal voids every invite for its node ID, because the invite's holder has learned the cluster
    /// secret and could countersign another machine. Once a checkpoint covers the dismissal, invites that
    /// expire later than all the voided ones are accepted again.
    pub fn admits(&self, node_id: &str, key: PublicKey, signature: Option<&str>) -> bool {
        let is_removed = self.has_dismissed(node_id, key) || self.removed.covers(node_id, &key.to_string());
        let machine = self.machine(node_id, key).filter(|_| !is_removed).zip(signature);
        machine.is_some_and(|((machine, owner), signature)| {
            if self.voids_invite(node_id, signature) {
                machine.is_signed(signature, owner)
            } else {
                machine.is_authorized(signature, owner)
            }
        })
    }

    fn voids_invite(&self, node_id: &str, signature: &str) -> bool {
        let Ok(chain) = signature.parse::<InviteSignature>() else { return false };
        let is_open =
            |gone: &Dismissed| gone.node_id == node_id && !self.removed.covers(node_id, &gone.public_key);
        self.dismissed.iter().any(is_open)
            || self.removed.voids_invite(node_id, chain.invite().valid_until.unix_seconds())
    }

    /// Returns whether the peer has exactly one address, and is admitted as the node of that address.
    pub(crate) fn admits_peer(&self, peer: &PeerConfig, signature: Option<&str>) -> bool {
        match peer.allowed_ips[..] {
            [address] if address.prefix_len() == 32 => {
                self.admits(&node_id(address.addr()), peer.public_key, signature)
            }
            _ => false,
        }
    }

    /// Returns whether `signature` is the owner's dismissal of this node ID with this key.
    pub(crate) fn dismisses(&self, node_id: &str, key: PublicKey, signature: Option<&str>) -> bool {
        let machine = self.machine(node_id, key).zip(signature);
        machine.is_some_and(|((machine, owner), signature)| Dismissal(machine).is_signed(signature, owner))
    }

    /// Returns whether this pair of node ID and key is dismissed. Another machine may take over the ID, and
    /// the same machine may join under another ID.
    pub(crate) fn has_dismissed(&self, node_id: &str, key: PublicKey) -> bool {
        let key = key.to_string();
        self.dismissed.iter().any(|machine| machine.node_id == node_id && machine.public_key == key)
    }

    /// Returns the admission statement for this machine, and the owner who must have signed it.
    fn machine(&self, node_id: &str, key: PublicKey) -> Option<(Admission, &Owner)> {
        let (owner, cluster) = (self.authority.current()?, self.authority.cluster()?.parse().ok()?);
        let wireguard = WireguardKey::from_bytes(*key.as_bytes());
        Some((Admission { node: node_id.parse().ok()?, wireguard, cluster }, owner))
    }
}

/// Invites for tests.
#[cfg(test)]
pub(crate) mod invited {
    use orama_wallet::SecretKey;
    use orama_wallet::invite::{Invite, SignedInvite};
    use orama_wallet::statement::UtcSeconds;

    use super::*;

    pub const OWNER: u8 = 7;
    pub const HOLDER: u8 = 2;
    pub const GATEWAY: u8 = 3;
    pub const SEALING: u8 = 4;
    pub const VALID_UNTIL: u64 = 1_800_000_000;

    pub fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap()
    }

    pub fn operator() -> orama_mesh::PrivateKey {
        orama_mesh::PrivateKey::from_bytes([77; 32].into())
    }

    pub fn invite(node_id: &str, cluster: PublicKey, by: u8) -> SignedInvite {
        let invite = Invite {
            node: node_id.parse().unwrap(),
            cluster: WireguardKey::from_bytes(*cluster.as_bytes()),
            key: key(HOLDER).public_key().address(),
            countersigner: key(GATEWAY).public_key().address(),
            certificate: [6; 32],
            operator: WireguardKey::from_bytes(*operator().public().as_bytes()),
            seal_to: key(SEALING).public_key(),
            valid_until: UtcSeconds::from_unix_seconds(VALID_UNTIL).unwrap(),
            worker: false,
        };
        SignedInvite::new(invite.clone(), key(by).sign(&invite.to_string())).unwrap()
    }

    /// The owner's invite, signed by `holder` and countersigned by `gateway`.
    pub fn admission(node_id: &str, machine: &str, cluster: &str, [holder, gateway]: [u8; 2]) -> String {
        let signed = invite(node_id, cluster.parse().unwrap(), OWNER);
        let (wireguard, cluster) = (machine.parse().unwrap(), cluster.parse().unwrap());
        let machine = Admission { node: node_id.parse().unwrap(), wireguard, cluster };
        signed.sign(&key(holder), &machine.to_string()).countersign(&key(gateway), &machine).to_string()
    }
}
