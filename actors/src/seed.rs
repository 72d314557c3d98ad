//! Makes the published image one owner's node, from the seed on the boot partition, a provider's config drive, or a claim.
//! Seeds name the network at every boot, but owner, signers and gateway only until enrollment (see `trust`).

mod ownership;
mod trust;

use orama_config::Config;
use orama_config::network::{Mode, UplinkConfig};
use orama_config::seed::Seed;

pub use self::ownership::Ownership;

/// What is absent or unusable is empty.
#[derive(Default)]
#[non_exhaustive]
pub struct Seeds {
    pub flashed: Seed,
    pub user_data: Seed,
    /// The provider's static network.
    pub provided: Option<UplinkConfig>,
    /// Its address is private, the provider names DHCP for another card, and no seed names a network of its own.
    pub has_dhcp_beside: bool,
    /// The provider describes a network without a static address.
    pub is_dhcp: bool,
    /// A disk or file could not be read, so a seed may be missing here.
    pub is_incomplete: bool,
}

impl Seeds {
    /// Puts network and update URL into `config`, and returns the network if a seed names one.
    /// User data comes first, as it is what an operator can change on a machine that is cut off.
    pub fn configure(&self, config: &mut Config) -> Option<UplinkConfig> {
        let seeds = [&self.user_data, &self.flashed];
        if let Some(url) = seeds.iter().find_map(|seed| seed.update.url.clone()) {
            config.update.url = Some(url);
        }
        let network = match (seeds.iter().find_map(|seed| seed.network.clone()), self.provided.clone()) {
            // Resolvers or an MTU alone do not discard the provider's address.
            (Some(UplinkConfig { interface: None, mode: Mode::Dhcp, dns, mtu }), Some(provided))
                if mtu.is_some() || !dns.is_empty() =>
            {
                UplinkConfig { dns, mtu: mtu.or(provided.mtu), ..provided }
            }
            // It leaves an image's own network alone, but a drive that turns to DHCP has changed.
            (None, None) => return self.is_dhcp.then(UplinkConfig::default),
            (own, provided) => own.or(provided)?,
        };
        config.network = network.clone();
        Some(network)
    }
}
