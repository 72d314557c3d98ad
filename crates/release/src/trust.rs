//! Who may sign releases: m of n wallets. A signature is personal_sign over the manifest's SHA-256 in lowercase hex.

use std::fmt;

use orama_wallet::{Address, RecoverError, Signature, SignatureError};
use serde::{Deserialize, Serialize};

use crate::Hash;

/// Most signers of a release, and most signatures that are looked at.
const SIGNERS_LIMIT: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    pub threshold: u8,
    pub signers: Vec<Address>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    #[error("there must be 1 to {SIGNERS_LIMIT} signers, not {0}")]
    Signers(usize),
    #[error("{0} is named twice as a signer")]
    Twice(Address),
    #[error("a threshold of {threshold} is not possible with {signers} signers")]
    Threshold { threshold: u8, signers: usize },
    #[error("{0} signatures exceed the limit of {SIGNERS_LIMIT}")]
    TooMany(usize),
    #[error("{found} of {needed} needed signatures{}", list(.uncounted))]
    TooFew { needed: u8, found: usize, uncounted: Vec<(usize, Uncounted)> },
}

/// Why a signature does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Uncounted {
    #[error(transparent)]
    Malformed(SignatureError),
    #[error(transparent)]
    NoKey(RecoverError),
    /// Also what a signature of another text looks like.
    #[error("it is of {0}, which is no signer, or of another manifest")]
    Unknown(Address),
    #[error("{0} signed already")]
    Again(Address),
}

fn list(uncounted: &[(usize, Uncounted)]) -> impl fmt::Display {
    let each =
        uncounted.iter().map(|(index, why)| format!("; signature {} does not count: {why}", index + 1));
    each.collect::<String>()
}

impl Trust {
    /// That a release can be signed at all under these rules, and not by nobody.
    pub fn check_rules(&self) -> Result<(), TrustError> {
        let signers = self.signers.len();
        if !(1..=SIGNERS_LIMIT).contains(&signers) {
            return Err(TrustError::Signers(signers));
        }
        let again = self.signers.iter().enumerate().find(|(index, who)| self.signers[..*index].contains(who));
        if let Some((_, who)) = again {
            return Err(TrustError::Twice(*who));
        }
        if !(1..=signers).contains(&usize::from(self.threshold)) {
            return Err(TrustError::Threshold { threshold: self.threshold, signers });
        }
        Ok(())
    }

    /// Who signed, when these are enough. What does not count does not harm.
    pub fn check(&self, manifest: &Hash, signatures: &[String]) -> Result<Vec<Address>, TrustError> {
        self.check_rules()?;
        if signatures.len() > SIGNERS_LIMIT {
            return Err(TrustError::TooMany(signatures.len()));
        }
        let text = manifest.to_string();
        let (mut found, mut uncounted) = (Vec::new(), Vec::new());
        for (index, signature) in signatures.iter().enumerate() {
            match self.signer(&text, signature, &found) {
                Ok(who) => found.push(who),
                Err(why) => uncounted.push((index, why)),
            }
        }
        if found.len() < usize::from(self.threshold) {
            return Err(TrustError::TooFew { needed: self.threshold, found: found.len(), uncounted });
        }
        Ok(found)
    }

    fn signer(&self, text: &str, signature: &str, before: &[Address]) -> Result<Address, Uncounted> {
        let signature: Signature = signature.parse().map_err(Uncounted::Malformed)?;
        let who = signature.recover(text).map_err(Uncounted::NoKey)?.address();
        if !self.signers.contains(&who) {
            return Err(Uncounted::Unknown(who));
        }
        if before.contains(&who) { Err(Uncounted::Again(who)) } else { Ok(who) }
    }
}

#[cfg(test)]
mod tests;
