//! Configures the generic published image for one owner, from the seed on the boot partition, a provider's
//! config drive, or a claim. Seeds set the network at every boot, but the owner, signers and gateway only
//! until enrollment (see `trust`).

mod ownership;
mod trust;

use orama_config::Config;
use orama_config::network::{Mode, UplinkConfig};
use orama_config::seed::Seed;

pub use self::ownership::Ownership;

/// The seeds found at boot. A seed that is missing or unusable is empty.
#[derive(Default)]
pub struct Seeds {
    pub flashed: Seed,
    pub user_data: Seed,
    /// The provider's static network.
    pub provided: Option<UplinkConfig>,
    /// Whether to run DHCP beside the provider's static network. This is so if its address is private, the
    /// provider names DHCP for another card, and no seed names a network of its own.
    pub has_dhcp_beside: bool,
    /// Whether the provider describes a network without a static address.
    pub is_dhcp: bool,
    /// Whether a disk or file could not be read, in which case a seed may be missing here.
    pub is_incomplete: bool,
}

impl Seeds {
    /// Applies the seeds' network and update URL to `config`, and returns the network if a seed names one.
    /// User data takes precedence, since an operator can change it even when the machine is unreachable.
    pub fn configure(&self, config: &mut Config) -> Option<UplinkConfig> {
        let seeds = [&self.user_data, &self.flashed];
        if let Some(url) = seeds.iter().find_map(|seed| seed.update.url.clone()) {
            config.update.url = Some(url);
        }
        let network = match (seeds.iter().find_map(|seed| seed.network.clone()), self.provided.clone()) {
            // A seed that sets only resolvers or an MTU keeps the provider's address.
            (Some(UplinkConfig { interface: None, mode: Mode::Dhcp, dns, mtu }), Some(provided))
                if mtu.is_some() || !dns.is_empty() =>
            {
                UplinkConfig { dns, mtu: mtu.or(provided.mtu), ..provided }
            }
            // Leave the image's own network in `config`. A config drive without a static address is still
            // returned as DHCP, so that a change from static to DHCP is noticed.
            (None, None) => return self.is_dhcp.then(UplinkConfig::default),
            (own, provided) => own.or(provided)?,
        };
        config.network = network.clone();
        Some(network)
    }
}
