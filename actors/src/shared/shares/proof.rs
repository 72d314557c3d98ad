//! The Ed25519 ownership proof that upstream's current guardian requires with each request for a secret.
//! The keys are derived from the WireGuard key, so nothing new is stored. Changing the derivation would hide
//! every stored share from its node. This module does no I/O.

use std::net::Ipv4Addr;

use base16ct::lower::encode_string as hex;
use hkdf::Hkdf;
use orama_mesh::PrivateKey;
use ring::signature::{Ed25519KeyPair, KeyPair};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

/// The HKDF info begins with this text, and ends with the guardian's mesh address.
const INFO: &str = "orama guardian proof v1 ";

/// A request of the secrets API, with the values that its signature covers.
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    Put { name: &'a str, version: u64 },
    Get { name: &'a str },
    Delete { name: &'a str },
    List,
}

/// A node's signing key for one guardian. A signature does not name its recipient, so with a common key one
/// guardian could replay it at the others.
pub(super) struct ProofKey(Ed25519KeyPair);

impl ProofKey {
    pub fn derive(wireguard: &PrivateKey, guardian: Ipv4Addr) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        Hkdf::<Sha256>::new(None, wireguard.expose())
            .expand(format!("{INFO}{guardian}").as_bytes(), &mut *seed)
            .expect("HKDF-SHA256 yields up to 8160 bytes");
        Self(Ed25519KeyPair::from_seed_unchecked(&*seed).expect("any 32 bytes are an Ed25519 seed"))
    }

    /// Returns the identity that belongs to this key. The guardian accepts the key for no other.
    pub fn identity(&self) -> String {
        hex(&Sha256::digest(self.0.public_key()))
    }

    /// Returns the proof's headers, which the guardian accepts while its clock is within 120 s of
    /// `unix_seconds`.
    pub fn headers(&self, operation: Operation<'_>, unix_seconds: i128) -> [(&'static str, String); 3] {
        let identity = self.identity();
        let message = match operation {
            Operation::Put { name, version } => format!("vault-secret-put-v1:{identity}:{name}:{version}"),
            Operation::Get { name } => format!("vault-secret-get-v1:{identity}:{name}:{unix_seconds}"),
            Operation::Delete { name } => format!("vault-secret-delete-v1:{identity}:{name}:{unix_seconds}"),
            Operation::List => format!("vault-secret-list-v1:{identity}:{unix_seconds}"),
        };
        [
            ("X-Vault-Pubkey", hex(self.0.public_key().as_ref())),
            ("X-Vault-Signature", hex(self.0.sign(message.as_bytes()).as_ref())),
            ("X-Vault-Timestamp", unix_seconds.to_string()),
        ]
    }
}
