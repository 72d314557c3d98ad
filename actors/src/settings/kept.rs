//! The values that belong to the node rather than to a release, and the owner's settings that the node needs
//! before the unlock. This module does no I/O.

use std::time::Duration;

use orama_config::network::{Mode, UplinkConfig};
use orama_config::settings::{Guardian, Settings, Update};
use orama_config::{Config, Time};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The last network that is known to work.
    pub network: UplinkConfig,
    /// The node's own network, saved while the owner's settings override it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<UplinkConfig>,
    /// The seed's network as of its last change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<UplinkConfig>,
    /// The last seed that was read completely. A file of release 0.3 lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seeded>,
    /// A static network from the provider. While its address is in use, the node also runs DHCP on its other
    /// interfaces. The value is kept even after the config drive that named it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside_dhcp: Option<UplinkConfig>,
    pub update_url: Option<String>,
    pub update_window: Option<String>,
    pub update_channel: Option<String>,
    /// A network that has failed or awaits a trial at boot. This field and those below are stored only on the
    /// boot partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Next>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_down_seconds: Option<u32>,
    /// Releases 0.4 to 0.6 may have stored the real values here, and stand-ins in the other fields. The boot takes them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actual: Option<Box<Kept>>,
}

/// What the seeds say about the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Seeded {
    pub network: Option<UplinkConfig>,
    /// Whether `network` is a private static address, and another interface uses DHCP.
    pub has_dhcp_beside: bool,
    /// Whether a seed could not be read, in which case it may only seem changed or removed.
    #[serde(skip)]
    pub is_incomplete: bool,
}

impl Seeded {
    pub(super) fn beside_dhcp(&self) -> Option<UplinkConfig> {
        self.network.clone().filter(|_| self.has_dhcp_beside)
    }
}

/// A network from the settings that has failed, or that the next boot tries because no peer could confirm it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    pub network: UplinkConfig,
    /// The sequence number of the settings that named it. Newer settings are tried again.
    #[serde(default)]
    pub sequence: u64,
    /// The number of boots since this network became pending.
    pub boots: u32,
    pub failed: bool,
    /// Why its trial failed. This is `None` if it failed at a boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl Kept {
    pub fn of_image(config: &Config) -> Self {
        Self {
            network: config.network.clone(),
            update_url: config.update.url.clone(),
            update_window: config.update.window.map(|window| window.to_string()),
            update_channel: Some(config.update.channel.clone()),
            ..Self::default()
        }
    }

    /// Fills in the image's values where the node has none. The network is never taken from a later image,
    /// since a release built from one node's image must not give that node's address to the others.
    pub fn or_image(self, image: &Self) -> Self {
        Self {
            update_url: self.update_url.or_else(|| image.update_url.clone()),
            update_window: self.update_window.or_else(|| image.update_window.clone()),
            update_channel: self.update_channel.or_else(|| image.update_channel.clone()),
            ..self
        }
    }

    pub fn update(&self) -> Update {
        Update {
            url: self.update_url.clone(),
            window: self.update_window.clone(),
            channel: self.update_channel.clone(),
            minimum_age_hours: None,
        }
    }

    /// Counts a boot, and returns the pending network on every other one. Alternating keeps the node
    /// reachable whichever of the two networks works.
    pub fn count_boot(&mut self) -> Option<UplinkConfig> {
        let next = self.next.as_mut().filter(|next| !next.failed)?;
        next.boots = next.boots.wrapping_add(1);
        (next.boots % 2 == 1).then(|| next.network.clone())
    }

    /// Returns the settings that apply until the unlock. If the image requires NTS, the stored time servers
    /// are ignored, because the boot partition is not authenticated.
    pub fn before_unlock(&self, image: &Config) -> Settings {
        let hold_down = self.hold_down_seconds.map(|seconds| Duration::from_secs(seconds.into()));
        Settings {
            update: self.update(),
            time: self.time.clone().filter(|time| time.is_valid() && !image.time.nts),
            guardian: Guardian { hold_down, committee: None },
            ..Settings::default()
        }
    }

    /// Returns the copy for the boot partition: these values, plus what the next boot needs before its
    /// unlock.
    pub fn for_next_boot(&self, running: &UplinkConfig, next: Option<Next>, settings: &Settings) -> Self {
        Self {
            network: running.clone(),
            next,
            time: settings.time.clone(),
            hold_down_seconds: settings.guardian.hold_down.and_then(|span| span.as_secs().try_into().ok()),
            ..self.clone()
        }
    }

    /// Returns the network that the node uses when the owner's settings name none.
    pub fn own_network(&self) -> &UplinkConfig {
        self.original.as_ref().unwrap_or(&self.network)
    }

    /// Records that `network` works, and saves the node's own network if it differs.
    pub fn confirm(&mut self, network: &UplinkConfig) {
        self.original = Some(self.own_network().clone()).filter(|own| own != network);
        self.network = network.clone();
    }

    /// Returns the seed's network if the operator has changed the seed since it was last read.
    pub fn changed_seed(&self, seed: &Seeded) -> Option<UplinkConfig> {
        let is_changed = !seed.is_incomplete && self.seen.as_ref().is_some_and(|seen| seen != seed);
        seed.network.clone().filter(|_| is_changed)
    }

    /// Returns the seed's network if it differs from the stored one, but the seed may be unchanged: this read
    /// was incomplete, or no complete read is on record.
    pub fn doubtful_seed(&self, seed: &Seeded) -> Option<UplinkConfig> {
        let is_doubtful = seed.is_incomplete || self.seen.is_none();
        seed.network.clone().filter(|network| is_doubtful && self.seed.as_ref() != Some(network))
    }
}

/// Formats a network, for example as `dhcp` or
/// `203.0.113.7/24 via 203.0.113.1 on eth1, MTU 1400, DNS 9.9.9.9`.
pub fn describe_network(network: &UplinkConfig) -> String {
    let address = match &network.mode {
        Mode::Dhcp => "dhcp".into(),
        Mode::Static(fixed) => match fixed.gateway {
            Some(gateway) => format!("{} via {gateway}", fixed.address),
            None => fixed.address.to_string(),
        },
    };
    let text = network.interface.iter().fold(address, |text, interface| format!("{text} on {interface}"));
    let text = network.mtu.iter().fold(text, |text, mtu| format!("{text}, MTU {mtu}"));
    network.dns.iter().fold(text, |text, resolver| format!("{text}, DNS {resolver}"))
}
