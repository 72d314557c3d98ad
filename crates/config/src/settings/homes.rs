//! `[home.SERVICE]`: the owner's record of the machine that has a service's data. It is part of the signed settings,
//! so that it changes together with the placement. Only commands write it, and no file of settings replaces it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(super) const TABLE: &str = "home";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub node: String,
    /// The machine's WireGuard key, which tells it from a later one with the same id.
    pub key: String,
    /// The sequence number of the settings that chose this machine's data, or 0 if it has been the home from the
    /// start. The service waits until its folder has this generation, by a move, a restore, `accept_loss` or `is_first`.
    pub generation: u64,
    /// The owner takes the folder as it is, even if it is empty or old, and gives up all writes that it lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
    /// The service is new, and starts with an empty folder. That gives up no writes, so the node first has other nodes
    /// confirm that its disk is current.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_first: bool,
    /// The former home, which sets its copy aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_from: Option<String>,
    /// The service stays stopped, so that this node can get its last changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<String>,
}

impl Home {
    pub fn new(node: String, key: String, generation: u64) -> Self {
        Self { node, key, generation, accept_loss: false, is_first: false, moved_from: None, moving_to: None }
    }

    /// The name under which the former home keeps its copy.
    pub fn former_copy(&self) -> String {
        format!("aside-moved-{}", self.generation)
    }
}

pub(super) fn read(settings: &toml::Table) -> Result<BTreeMap<String, Home>, toml::de::Error> {
    settings.get(TABLE).map_or(Ok(BTreeMap::new()), |homes| homes.clone().try_into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Document, Scope};

    #[test]
    fn no_file_of_settings_shows_sets_or_removes_a_home() {
        let home = Home::new("node-10.0.0.2".into(), "key".into(), 7);
        let stored = Document::default().with_home("db", &home);
        assert_eq!(stored.part(&Scope::Cluster).to_string(), "");
        assert!(stored.strict().is_ok() && stored.lenient().1.is_empty());
        for scope in [Scope::Cluster, Scope::Node("node-10.0.0.1".into())] {
            let applied = Document::parse_part("update.channel = 'beta'", &stored, &scope).unwrap();
            assert_eq!(applied.homes(), [("db".to_owned(), home.clone())].into());
        }
        let refused = Document::parse(&stored.to_string(), &stored).unwrap_err();
        assert!(refused.to_string().contains("orama service move"), "{refused}");
    }
}
