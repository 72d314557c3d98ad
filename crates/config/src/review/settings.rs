//! Reviews the settings, layer by layer. The CLI compares their names with the cluster's nodes and services.

use std::collections::BTreeMap;

use orama_wallet::Signature;

use super::Review;
use crate::network::{UplinkConfig, mac_address};
use crate::settings::quotas::{Amount, Quota, Quotas};
use crate::settings::{Finalize, NetworkKeys, NodeSettings, Settings, Shipping, Update};

/// A smaller quota is more likely a wrong unit than a tiny service.
const USUAL_QUOTA_MIN_BYTES: u64 = 16 << 20;
/// The services of OramaOS whose profiles do not use `${copies}`.
const WITHOUT_COPIES: [&str; 7] =
    ["coredns", "gateway", "ipfs", "olric", "registry", "rqlite", "vault-guardian"];

impl Review {
    pub fn of_settings(settings: &Settings) -> Self {
        let Settings {
            backup,
            quotas,
            services,
            update,
            finalize,
            network,
            time,
            logs,
            guardian,
            label,
            members: _,
            node,
        } = settings.clone();
        let mut review = Self::default();
        backup.iter().for_each(|backup| review.backup(backup));
        if finalize == (Finalize { automatic: true, soak_hours: 0 }) {
            review.warn("finalize.soak_hours", "is 0, which leaves no time to roll a release back; raise it");
        }
        review.layer(&NodeSettings { quotas, services, update, network, time, logs, guardian }, true);
        for (name, tables) in &label {
            review.prefix = format!("label.{name}.");
            review.layer(tables, true);
        }
        let mut addresses = BTreeMap::new();
        for (id, mut tables) in node {
            review.prefix = format!("node.{id:?}.");
            if let Some(address) = tables.network.as_ref().and_then(NetworkKeys::address) {
                // The resolvers of a static address may come from a lower layer.
                tables.network = settings.clone().for_node(&id, Update::default()).network;
                if let Some(other) = addresses.insert(address, id) {
                    review.warn(
                        "network.mode.static.address",
                        &format!("is also that of {other}; change it if they share a network"),
                    );
                }
            }
            review.layer(&tables, false);
        }
        review
    }

    fn layer(&mut self, tables: &NodeSettings, is_shared: bool) {
        let NodeSettings { quotas, services, update, network, time, logs, guardian: _ } = tables;
        let Update { url, window: _, channel: _, minimum_age_hours } = update;
        url.iter().filter(|url| !url.is_empty()).for_each(|url| self.update_url(url));
        minimum_age_hours.iter().for_each(|hours| self.minimum_age(*hours));
        time.iter().for_each(|time| self.time(time));
        if let Some(Shipping(Some(logs))) = logs {
            self.logs(logs);
        }
        if let Some(Ok(network)) = network.as_ref().map(|keys| keys.over(&UplinkConfig::default())) {
            self.network(&network);
            let (key, name) = ("network.interface", network.interface.unwrap_or_default());
            if name.starts_with("en") {
                self.refuse(
                    key,
                    "is a name of systemd's, which only a seed can use; use the card's MAC address",
                );
            } else if is_shared && mac_address(&name).is_some() {
                self.warn(key, "is a MAC address, which only one node has; set it in [node.\"ID\".network]");
            }
        }
        self.quotas(quotas);
        for (name, service) in &services.0 {
            if service.signatures.iter().any(|text| text.parse::<Signature>().is_err()) {
                self.warn(
                    &format!("services.{name}.signatures"),
                    "has a malformed entry, which never counts; remove it",
                );
            }
        }
    }

    fn quotas(&mut self, quotas: &Quotas) {
        let mut disk_percent = 0;
        for (name, Quota { disk, memory, copies }) in &quotas.0 {
            if copies.is_some() && WITHOUT_COPIES.contains(&name.as_str()) {
                self.warn(&format!("quotas.{name}.copies"), "has no effect; it is a key of ipfs-cluster");
            }
            for (key, amount) in [("disk", disk), ("memory", memory)] {
                if matches!(amount, Some(Amount::Bytes(..USUAL_QUOTA_MIN_BYTES))) {
                    self.warn(
                        &format!("quotas.{name}.{key}"),
                        "is below 16 MiB, too little for most services; check the unit",
                    );
                }
            }
            if let Some(Amount::Percent(percent)) = disk {
                disk_percent += percent;
            }
        }
        if disk_percent > 100 {
            self.warn("quotas", &format!("add up to {disk_percent}% of the volume; lower some"));
        }
    }
}
