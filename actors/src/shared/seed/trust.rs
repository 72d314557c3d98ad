//! The keys that a node trusts: its owner and its release signers. They are recorded before enrollment, so
//! that no later seed can change them, and a release that names none does not lose them. The record on the
//! boot partition is used only until unlock, and the one in the volume is authoritative. This module does no
//! I/O.

use orama_config::seed::Seed;
use orama_config::{Config, Owner};
use orama_release::Trust;
use orama_wallet::Address;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trusted {
    pub owner: Option<Address>,
    /// The release signers, or `None` if the owner signs releases.
    pub signers: Option<Trust>,
}

impl Trusted {
    pub fn of_image(config: &Config) -> Self {
        let signers = config.trust().filter(|_| !config.update.signers.is_empty());
        Self { owner: config.owner.as_ref().map(|owner| owner.wallet), signers }
    }

    pub fn of_seed(seed: &Seed) -> Self {
        Self { owner: seed.owner.as_ref().map(|owner| owner.wallet), signers: seed.signers() }
    }

    /// Fills the unset fields from `other`. If `self` names an owner, it is complete: the owner is the
    /// default signer.
    pub fn or(self, other: Self) -> Self {
        match self.owner {
            Some(_) => self,
            None => Self { owner: other.owner, signers: self.signers.or(other.signers) },
        }
    }

    pub fn put_into(self, config: &mut Config) {
        config.owner = self.owner.map(|wallet| Owner { wallet });
        if let Some(trust) = self.signers {
            (config.update.signers, config.update.threshold) = (trust.signers, trust.threshold);
        }
    }
}

/// The trusted keys of the last two releases, by root hash, latest first. A rollback therefore also undoes a
/// change that the newer release made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    releases: Vec<(String, Trusted)>,
}

impl Record {
    /// Returns what this release trusts. A release that has not run yet inherits from the latest one.
    pub fn of(&self, root_hash: &str) -> Trusted {
        let own = self.releases.iter().find(|(hash, _)| hash == root_hash);
        own.or(self.releases.first()).map(|(_, trusted)| trusted.clone()).unwrap_or_default()
    }

    pub fn with(self, root_hash: &str, trusted: Trusted) -> Self {
        let before = self.releases.into_iter().find(|(hash, _)| hash != root_hash);
        Self { releases: [(root_hash.to_owned(), trusted)].into_iter().chain(before).collect() }
    }
}
