//! The owner of a cluster: m of n wallets. It begins as the one wallet that an image names, the founder, and changes by
//! successions. Every check that "the owner signed this" goes through [`Owner`]. The owner's signature is the
//! signatures of m wallets over the same text, joined by commas. Formats: docs/reference/formats.md.

mod succession;

use std::fmt;
use std::sync::Arc;

use self::succession::Chain;
pub use self::succession::{Holder, OwnerError, SUCCESSIONS_LIMIT_BYTES, Succession, WALLETS_MAX};
use crate::{Address, Signature, VerifyError};

/// The kind of the statement whose body is [`Owner::successions`].
pub const KIND: &str = "owner";
/// Between the wallets' signatures.
pub const SEPARATOR: &str = ",";
/// Most signatures over one text: those of the old and the new wallets of a succession.
pub(crate) const SIGNATURES_MAX: usize = 2 * WALLETS_MAX;

/// Exists only for a chain of successions that has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    founder: Address,
    /// The founder first and the current owner last.
    quorums: Vec<Quorum>,
    chain: Option<Arc<Chain>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Quorum {
    threshold: usize,
    wallets: Vec<Address>,
}

impl Quorum {
    fn check(&self, signers: &[Address]) -> Result<(), VerifyError> {
        match (signers.iter().find(|signer| !self.wallets.contains(signer)), &self.wallets[..]) {
            (Some(&found), &[expected]) => Err(VerifyError::Signer { expected, found }),
            (Some(&found), _) => Err(VerifyError::Stranger(found)),
            (None, _) if signers.len() < self.threshold => {
                Err(VerifyError::TooFew { found: signers.len(), needed: self.threshold })
            }
            (None, _) => Ok(()),
        }
    }
}

impl Owner {
    /// The owner for someone who trusts `anchor`: the founder, or any wallet that a succession has added.
    pub fn of(anchor: Address, successions: Option<&str>) -> Result<Self, OwnerError> {
        let Some(text) = successions else { return Ok(anchor.into()) };
        let owner = Self::read(text)?;
        if owner.ever_had(&anchor) { Ok(owner) } else { Err(OwnerError::Unrelated(anchor)) }
    }

    /// Verifies a chain from the founder that it names itself. Anyone can make one: see [`Self::of`].
    pub fn read(successions: &str) -> Result<Self, OwnerError> {
        succession::verify(successions)
    }

    /// Whether `newer` may replace this owner: `false` if it is the same one.
    pub fn is_succeeded_by(&self, newer: &Self) -> Result<bool, OwnerError> {
        let (held, found) = (self.number(), newer.number());
        if found < held {
            return Err(OwnerError::Replay { found, held });
        }
        match (&self.chain, &newer.chain) {
            (Some(own), Some(other)) if !other.continues(own) => Err(OwnerError::Fork(held)),
            (None, _) if !newer.ever_had(&self.founder) => Err(OwnerError::Unrelated(self.founder)),
            _ => Ok(found > held),
        }
    }

    pub fn founder(&self) -> Address {
        self.founder
    }

    /// How many successions there have been.
    pub fn number(&self) -> u64 {
        self.quorums.len() as u64 - 1
    }

    /// The whole chain, which proves itself to anyone who knows the founder.
    pub fn successions(&self) -> Option<&str> {
        self.chain.as_deref().map(Chain::text)
    }

    /// The cluster that the successions are for.
    pub fn cluster(&self) -> Option<&str> {
        self.chain.as_deref().map(Chain::cluster)
    }

    pub fn threshold(&self) -> usize {
        self.current().threshold
    }

    pub fn wallets(&self) -> &[Address] {
        &self.current().wallets
    }

    /// The current wallets with their sealing keys. Empty before the first succession.
    pub fn holders(&self) -> &[Holder] {
        self.chain.as_deref().map_or(&[], Chain::holders)
    }

    pub fn has(&self, wallet: &Address) -> bool {
        self.wallets().contains(wallet)
    }

    pub fn ever_had(&self, wallet: &Address) -> bool {
        self.quorums.iter().any(|quorum| quorum.wallets.contains(wallet))
    }

    /// Wallets that were part of the owner and no longer are.
    pub fn former(&self) -> Vec<Address> {
        let mut former = Vec::new();
        for wallet in self.quorums.iter().flat_map(|quorum| &quorum.wallets) {
            if !self.has(wallet) && !former.contains(wallet) {
                former.push(*wallet);
            }
        }
        former
    }

    /// That the current owner signed the text, or an earlier one did and the last succession keeps it.
    pub fn verify(&self, text: &str, signature: &str) -> Result<(), VerifyError> {
        self.check(text, &signers(text, signature)?)
    }

    /// That any owner, current or former, signed the text. A former owner can still make such signatures.
    pub fn verify_ever(&self, text: &str, signature: &str) -> Result<(), VerifyError> {
        self.check_ever(&signers(text, signature)?)
    }

    pub(crate) fn check(&self, text: &str, signers: &[Address]) -> Result<(), VerifyError> {
        match &self.chain {
            Some(chain) if chain.keeps(text) => self.check_ever(signers),
            Some(_) | None => self.current().check(signers),
        }
    }

    fn check_ever(&self, signers: &[Address]) -> Result<(), VerifyError> {
        if self.quorums.iter().any(|quorum| quorum.check(signers).is_ok()) {
            return Ok(());
        }
        self.current().check(signers)
    }

    fn current(&self) -> &Quorum {
        self.quorums.last().expect("the founder is always there")
    }
}

impl From<Address> for Owner {
    fn from(founder: Address) -> Self {
        Self { founder, quorums: vec![Quorum { threshold: 1, wallets: vec![founder] }], chain: None }
    }
}

impl From<&Address> for Owner {
    fn from(founder: &Address) -> Self {
        (*founder).into()
    }
}

impl From<&Owner> for Owner {
    fn from(owner: &Owner) -> Self {
        owner.clone()
    }
}

/// Part of how an owner is displayed after a succession, and only then.
const OF_THE_WALLETS: &str = " of the wallets ";

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.chain.is_none() {
            return fmt::Display::fmt(&self.founder, f);
        }
        let wallets: Vec<String> = self.wallets().iter().map(Address::to_string).collect();
        write!(f, "{}{OF_THE_WALLETS}{}", self.threshold(), wallets.join(", "))
    }
}

/// The wallets' signatures in an owner's signature.
pub fn split(signature: &str) -> Result<Vec<Signature>, VerifyError> {
    let parts = signature.split_terminator(SEPARATOR);
    if parts.clone().count() > SIGNATURES_MAX {
        return Err(VerifyError::TooMany);
    }
    parts.map(|part| part.parse().map_err(VerifyError::Malformed)).collect()
}

/// Undoes [`split`].
pub fn join(signatures: &[Signature]) -> String {
    signatures.iter().map(Signature::to_string).collect::<Vec<_>>().join(SEPARATOR)
}

fn signers(text: &str, signature: &str) -> Result<Vec<Address>, VerifyError> {
    recover(text, &split(signature)?)
}

pub(crate) fn recover(text: &str, signatures: &[Signature]) -> Result<Vec<Address>, VerifyError> {
    let mut signers = Vec::new();
    for signature in signatures {
        let signer = signature.recover(text)?.address();
        if signers.contains(&signer) {
            return Err(VerifyError::Twice(signer));
        }
        signers.push(signer);
    }
    Ok(signers)
}

#[cfg(test)]
mod tests;
