//! The cluster's settings: the file that the owner applies with `orama config apply`, stored outside the root slots.
//! Layers, lowest first: the image and the seed, what a node kept of those, the cluster's tables, `[label.NAME]` and
//! `[node."ID"]`. This is the one parser for the CLI, the gateway and the agent; `document` handles secrets and diffs.

pub mod backup;
pub mod credentials;
pub mod declarations;
pub mod deployers;
pub mod deployments;
mod document;
mod edit;
pub mod extension;
pub mod homes;
mod loki;
mod machine;
pub mod quotas;
pub mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

pub use document::{Change, Document, HIDDEN, Scope, SettingsError, merged, records};
pub use loki::LokiLogin;
pub use machine::{Guardian, NetworkKeys, Shipping};
use orama_protocol::window::Window;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::Time;
use crate::root::is_release_directory;

const URL_LIMIT_BYTES: usize = 512;
const LABEL_LIMIT_BYTES: usize = 32;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Where and when the cluster backs itself up. Default: no scheduled backups.
    pub backup: Option<backup::Backup>,
    pub quotas: quotas::Quotas,
    pub services: services::Services,
    pub update: Update,
    pub finalize: Finalize,
    /// Keys of `[network]` in `agent.toml`, except a static address.
    #[serde(deserialize_with = "shared_network")]
    pub network: Option<NetworkKeys>,
    #[serde(deserialize_with = "machine::time")]
    pub time: Option<Time>,
    pub logs: Option<Shipping>,
    pub guardian: Guardian,
    /// Overrides, by label.
    #[serde(deserialize_with = "labels")]
    pub label: BTreeMap<String, NodeSettings>,
    /// The nodes that had each of those labels when the owner signed. The gateway's own list is not signed.
    pub members: BTreeMap<String, BTreeSet<String>>,
    /// Overrides, by node id.
    #[serde(deserialize_with = "nodes")]
    pub node: BTreeMap<String, NodeSettings>,
}

/// A key that is absent leaves the value of the layer below.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Update {
    /// A release directory on any web server, or `""` to ask only peers.
    #[serde(deserialize_with = "url")]
    pub url: Option<String>,
    /// When a node may reboot for an update, in UTC, or `""` for always.
    #[serde(deserialize_with = "window")]
    pub window: Option<String>,
    /// The node installs only releases built for this channel.
    #[serde(deserialize_with = "channel")]
    pub channel: Option<String>,
    /// How old a release must be before it is installed automatically.
    pub minimum_age_hours: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Finalize {
    /// Finalize a release when its soak period ends. Default: true.
    pub automatic: bool,
    /// How long every node must have run a release. Default: 168, one week.
    pub soak_hours: u16,
}

impl Default for Finalize {
    fn default() -> Self {
        Self { automatic: true, soak_hours: 7 * 24 }
    }
}

/// The tables that a label or a node can override.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeSettings {
    pub quotas: quotas::Quotas,
    pub services: services::Services,
    pub update: Update,
    pub network: Option<NetworkKeys>,
    #[serde(deserialize_with = "machine::time")]
    pub time: Option<Time>,
    pub logs: Option<Shipping>,
    pub guardian: Guardian,
}

impl Settings {
    /// Reads a file without reviewing it, because a restore must accept the file of an earlier release.
    pub fn parse(text: &str) -> Result<Self, SettingsError> {
        Document::parse_unreviewed(text, &Document::default(), &Scope::Cluster)?.strict()
    }

    /// What [`Self::for_node`] would leave of one service.
    pub fn service_on(&self, node_id: &str, name: &str) -> services::Service {
        let layers = self.services.0.get(name).into_iter().chain(self.overrides(node_id, name));
        layers.fold(services::Service::default(), |lower, upper| upper.clone().over(lower))
    }

    /// Whether the node's own tables or its labels' turn the service on, as a worker needs. The cluster's do not count.
    pub fn assigns(&self, node_id: &str, name: &str) -> bool {
        self.overrides(node_id, name).filter_map(|service| service.run).last() == Some(true)
    }

    /// Lowest first.
    fn overrides<'a>(
        &'a self,
        node_id: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a services::Service> {
        let has = move |label: &String| self.members.get(label).is_some_and(|nodes| nodes.contains(node_id));
        let labels = self.label.iter().filter(move |(label, _)| has(label)).map(|(_, tables)| tables);
        labels.chain(self.node.get(node_id)).filter_map(move |tables| tables.services.0.get(name))
    }

    /// Folds the tables of one node's labels, in alphabetical order, and then its own into the cluster's.
    pub fn for_node(mut self, node_id: &str, kept: Update) -> Self {
        let (mut labels, members) = (std::mem::take(&mut self.label), std::mem::take(&mut self.members));
        labels.retain(|name, _| members.get(name).is_some_and(|nodes| nodes.contains(node_id)));
        let own = std::mem::take(&mut self.node).remove(node_id);
        self.update = self.update.over(kept);
        for upper in labels.into_values().chain(own) {
            self.quotas = upper.quotas.over(self.quotas);
            self.services = upper.services.over(self.services);
            self.update = upper.update.over(self.update);
            self.network = self.network.into_iter().chain(upper.network).reduce(NetworkKeys::then);
            self.time = upper.time.or(self.time);
            self.logs = upper.logs.or(self.logs);
            self.guardian.hold_down = upper.guardian.hold_down.or(self.guardian.hold_down);
            self.guardian.committee = upper.guardian.committee.or(self.guardian.committee);
        }
        self
    }
}

/// Each reader takes the value that applies if no layer sets one.
impl Update {
    pub fn url(&self, default: Option<String>) -> Option<String> {
        self.url.clone().or(default).filter(|url| !url.is_empty())
    }

    pub fn window(&self, default: Option<Window>) -> Option<Window> {
        self.window.as_ref().map_or(default, |text| text.parse().ok())
    }

    pub fn channel(&self, default: &str) -> String {
        self.channel.as_deref().unwrap_or(default).to_owned()
    }

    pub fn minimum_age(&self, default: Duration) -> Duration {
        self.minimum_age_hours.map_or(default, |hours| Duration::from_secs(3600 * u64::from(hours)))
    }

    fn over(self, lower: Self) -> Self {
        Self {
            url: self.url.or(lower.url),
            window: self.window.or(lower.window),
            channel: self.channel.or(lower.channel),
            minimum_age_hours: self.minimum_age_hours.or(lower.minimum_age_hours),
        }
    }
}

fn checked<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
    check: impl FnOnce(&T) -> Result<(), String>,
) -> Result<T, D::Error> {
    let value = T::deserialize(input)?;
    check(&value).map_err(D::Error::custom)?;
    Ok(value)
}

fn url<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    let check = |url: &String| {
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
        let host = rest.and_then(|rest| rest.split('/').next()).unwrap_or_default();
        let is_directory = url.len() <= URL_LIMIT_BYTES && !host.is_empty() && is_release_directory(url);
        if host.contains('@') {
            Err("the update URL takes no password: releases are not secret".into())
        } else if url.is_empty() || is_directory {
            Ok(())
        } else {
            Err(format!(
                "expected a release directory, http(s)://HOST/PATH without /v1/latest, in at most {URL_LIMIT_BYTES} characters, or \"\""
            ))
        }
    };
    checked(input, check).map(Some)
}

fn window<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    let check = |text: &String| if text.is_empty() { Ok(()) } else { text.parse::<Window>().map(drop) };
    checked(input, check).map(Some)
}

fn channel<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    checked(input, |name: &String| orama_release::check_channel(name).map_err(|error| error.to_string()))
        .map(Some)
}

fn shared_network<'de, D: Deserializer<'de>>(input: D) -> Result<Option<NetworkKeys>, D::Error> {
    checked(input, NetworkKeys::check_shared).map(Some)
}

fn labels<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, NodeSettings>, D::Error> {
    checked(input, |labels: &BTreeMap<String, NodeSettings>| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_@".contains(&byte);
        for (name, tables) in labels {
            if !(1..=LABEL_LIMIT_BYTES).contains(&name.len()) || !name.bytes().all(allowed) {
                return Err(format!("{name:.70?} is not a label; see `orama node label --all`"));
            }
            tables.network.as_ref().map_or(Ok(()), NetworkKeys::check_shared)?;
        }
        Ok(())
    })
}

fn nodes<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, NodeSettings>, D::Error> {
    checked(input, |nodes: &BTreeMap<String, NodeSettings>| {
        let mut addresses = BTreeMap::new();
        for (id, node) in nodes {
            if id.strip_prefix("node-").is_none_or(|address| address.parse::<Ipv4Addr>().is_err()) {
                return Err(format!("{id:?} is not a node id; write [node.\"node-10.0.0.2\".update]"));
            }
            let Some(address) = node.network.as_ref().and_then(NetworkKeys::address) else { continue };
            // Private addresses repeat from one site to the next.
            if let Some(other) = addresses.insert(address, id).filter(|_| !address.is_private()) {
                return Err(format!("{other} and {id} both have the address {address}"));
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod compatibility_tests;
#[cfg(test)]
#[path = "settings/settings_tests.rs"]
mod tests;
