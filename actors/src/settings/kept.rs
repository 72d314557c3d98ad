//! The values that belong to the node and not to a release, and those of the owner's that it needs before unlock. Pure.

use std::time::Duration;

use orama_config::network::{Mode, UplinkConfig};
use orama_config::settings::{Guardian, Settings, Update};
use orama_config::{Config, Time};
use serde::{Deserialize, Serialize};

const ETHERNET_MTU: u16 = 1500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The last one that is known to work.
    pub network: UplinkConfig,
    /// The node's own network, while the owner's settings replace it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<UplinkConfig>,
    /// The network of the last changed seed. Earlier releases compare their own reading of the seed with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<UplinkConfig>,
    /// The last seed that this release read in full. Absent after an earlier one, which understood less of a config drive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seeded>,
    /// The static network beside which the other cards use DHCP. It outlives the drive that named it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside_dhcp: Option<UplinkConfig>,
    pub update_url: Option<String>,
    pub update_window: Option<String>,
    pub update_channel: Option<String>,
    /// This and the following are only on the boot partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Next>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_down_seconds: Option<u32>,
    /// Replaces all other members, which are then meant for release 0.3. That drops it when it changes any of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actual: Option<Box<Kept>>,
}

/// What the seeds say about the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Seeded {
    pub network: Option<UplinkConfig>,
    /// `network` is a private static address, and another card has DHCP.
    pub has_dhcp_beside: bool,
    /// A read failed, so a seed that seems changed or gone may be neither.
    #[serde(skip)]
    pub is_incomplete: bool,
}

impl Seeded {
    pub(super) fn beside_dhcp(&self) -> Option<UplinkConfig> {
        self.network.clone().filter(|_| self.has_dhcp_beside)
    }
}

/// A network of the settings that has failed, or that no peer could confirm and the next boot tries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    pub network: UplinkConfig,
    /// Of the settings. Another revision tries again.
    #[serde(default)]
    pub sequence: u64,
    /// Since it was set.
    pub boots: u32,
    pub failed: bool,
    /// Why it failed, if that was not at a boot.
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

    /// A later image supplies only what the node has no value for. That never includes the network: a release built from
    /// one node's image must not give the others its address.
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

    /// Counts a boot, and returns the network to try in it. Alternating leaves a way in whichever of the two works.
    pub fn count_boot(&mut self) -> Option<UplinkConfig> {
        let next = self.next.as_mut().filter(|next| !next.failed)?;
        next.boots = next.boots.wrapping_add(1);
        (next.boots % 2 == 1).then(|| next.network.clone())
    }

    /// What applies until unlock. An image that asks for NTS is not overruled by a file that anyone can edit.
    pub fn before_unlock(&self, image: &Config) -> Settings {
        let hold_down = self.hold_down_seconds.map(|seconds| Duration::from_secs(seconds.into()));
        Settings {
            update: self.update(),
            time: self.time.clone().filter(|time| time.is_valid() && !image.time.nts),
            guardian: Guardian { hold_down, committee: None },
            ..Settings::default()
        }
    }

    /// The volume's copy, with what the next boot needs.
    pub fn for_next_boot(&self, running: &UplinkConfig, next: Option<Next>, settings: &Settings) -> Self {
        Self {
            network: running.clone(),
            next,
            time: settings.time.clone(),
            hold_down_seconds: settings.guardian.hold_down.and_then(|span| span.as_secs().try_into().ok()),
            ..self.clone()
        }
    }

    /// The boot partition's copy as it is written. After a rollback, release 0.3 would bring up only the private one of
    /// two addresses, so it is given DHCP, and the static network as one that failed in this revision of the settings: it
    /// then tries that only if no peer answers.
    pub fn for_rollback(self, sequence: u64) -> Self {
        let fixed = self.network.clone();
        if !self.beside_dhcp.as_ref().is_some_and(|it| it.has_address_of(&fixed)) {
            return self;
        }
        let (dns, mtu) = (fixed.dns.clone(), fixed.mtu.filter(|mtu| *mtu < ETHERNET_MTU));
        let why = Some("this release has no DHCP on the other cards".into());
        Self {
            network: UplinkConfig { dns, mtu, ..UplinkConfig::default() },
            next: Some(Next { network: fixed, sequence, boots: 0, failed: true, why }),
            actual: Some(Box::new(self.clone())),
            ..self
        }
    }

    /// The layer below the owner's settings.
    pub fn own_network(&self) -> &UplinkConfig {
        self.original.as_ref().unwrap_or(&self.network)
    }

    /// The network that the settings ask for works.
    pub fn confirm(&mut self, network: &UplinkConfig) {
        self.original = Some(self.own_network().clone()).filter(|own| own != network);
        self.network = network.clone();
    }

    /// The seed's network if somebody has changed the seed.
    pub fn changed_seed(&self, seed: &Seeded) -> Option<UplinkConfig> {
        let is_changed = !seed.is_incomplete && self.seen.as_ref().is_some_and(|seen| seen != seed);
        seed.network.clone().filter(|_| is_changed)
    }

    /// The seed's network if it differs, but perhaps only because this reading or the last understood less.
    pub fn doubtful_seed(&self, seed: &Seeded) -> Option<UplinkConfig> {
        let is_doubtful = seed.is_incomplete || self.seen.is_none();
        seed.network.clone().filter(|network| is_doubtful && self.seed.as_ref() != Some(network))
    }
}

/// `dhcp`, or `203.0.113.7/24 via 203.0.113.1 on eth1, MTU 1400, DNS 9.9.9.9`.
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
