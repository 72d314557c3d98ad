//! Whom a node obeys: its owner and its release signers. They are recorded before enrollment, so that no later seed changes
//! them and no release that names nobody loses them. The record on the boot partition only serves to unlock; the one in the
//! volume decides. Pure.

use orama_config::seed::Seed;
use orama_config::{Config, Owner};
use orama_release::Trust;
use orama_wallet::Address;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trusted {
    pub owner: Option<Address>,
    /// `None`: the owner signs releases.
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

    /// Fills in what `self` leaves open. Naming an owner leaves nothing open, as the owner is the default signer.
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

/// By root hash, for the last two releases, latest first: a rollback also undoes what the newer release changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    releases: Vec<(String, Trusted)>,
}

impl Record {
    /// A release that has not run yet inherits from the latest.
    pub fn of(&self, root_hash: &str) -> Trusted {
        let own = self.releases.iter().find(|(hash, _)| hash == root_hash);
        own.or(self.releases.first()).map(|(_, trusted)| trusted.clone()).unwrap_or_default()
    }

    pub fn with(self, root_hash: &str, trusted: Trusted) -> Self {
        let before = self.releases.into_iter().find(|(hash, _)| hash != root_hash);
        Self { releases: [(root_hash.to_owned(), trusted)].into_iter().chain(before).collect() }
    }
}
