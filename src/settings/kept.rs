//! The values of `agent.toml` that belong to the node and not to a release, and the trial of a new network. Pure.
//!
//! ```text
//! owner sets another network ─► next ─► odd boots use it ──unlock──► it is the network
//!                                       even boots use the old one ──unlock──► failed, until the setting changes
//! ```

use orama_config::Config;
use orama_config::network::{Mode, UplinkConfig};
use orama_config::settings::Update;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The last one with which the node unlocked.
    pub network: UplinkConfig,
    pub update_url: Option<String>,
    pub update_window: Option<String>,
    pub update_channel: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Next>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    pub network: UplinkConfig,
    /// Since it was set.
    pub boots: u32,
    pub failed: bool,
}

impl Kept {
    pub fn of_image(config: &Config) -> Self {
        Self {
            network: config.network.clone(),
            update_url: config.update.url.clone(),
            update_window: config.update.window.map(|window| window.to_string()),
            update_channel: Some(config.update.channel.clone()),
            next: None,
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

    /// The node has unlocked with `running`. Returns what to store on the boot partition, which had `next` before.
    /// `self` is the volume's copy: it decides, because anyone with the disk can edit the other.
    pub fn unlocked(
        &mut self,
        running: &UplinkConfig,
        set: Option<&UplinkConfig>,
        next: Option<&Next>,
    ) -> Self {
        let wanted = set.unwrap_or(&self.network).clone();
        if wanted == *running {
            self.network = wanted;
            return self.clone();
        }
        let failed = next.is_some_and(|next| next.network == wanted && (next.failed || next.boots > 0));
        Self {
            network: running.clone(),
            next: Some(Next { network: wanted, boots: 0, failed }),
            ..self.clone()
        }
    }
}

/// `dhcp`, or `203.0.113.7/24 via 203.0.113.1 on eth1`.
pub fn describe_network(network: &UplinkConfig) -> String {
    let address = match &network.mode {
        Mode::Dhcp => "dhcp".into(),
        Mode::Static(fixed) => match fixed.gateway {
            Some(gateway) => format!("{} via {gateway}", fixed.address),
            None => fixed.address.to_string(),
        },
    };
    network.interface.iter().fold(address, |text, interface| format!("{text} on {interface}"))
}
