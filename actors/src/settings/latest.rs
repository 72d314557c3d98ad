//! The owner's latest settings, as far as this release understands them.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::credentials::Values;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::deployments::Version;
use orama_config::settings::homes::Home;
use orama_config::settings::merged::{Merged, Parsed};
use orama_config::settings::{Document, Settings};
use orama_protocol::statement::{Body as _, OwnerStatement};
use orama_release::Hash;

use crate::shared::facts::allocations::VersionElsewhere;
use crate::shared::facts::images::{ImageState, Images};
use crate::shared::facts::task_runs::Verdicts;

#[derive(Default)]
pub(super) struct Latest {
    /// The statement's sequence number, or 0 if there are no settings or they cannot be read.
    pub sequence: u64,
    /// The sequence number of each application's record.
    pub records: BTreeMap<String, u64>,
    /// The applications whose record this node cannot use yet. They stay as they are.
    pub awaited: BTreeSet<String>,
    pub cluster: String,
    pub settings: Settings,
    /// Descriptions of the parts that this release does not understand.
    pub problems: Vec<String>,
    /// The credentials of each service. On a worker an entry is `None` until its values have been fetched.
    pub credentials: BTreeMap<String, Option<Values>>,
    pub homes: BTreeMap<String, Home>,
    /// It is `None` if the settings are missing, or this release cannot read their declarations.
    pub declarations: Option<BTreeMap<String, Declaration>>,
    /// The versions of each deployed service, oldest first. It is `None` in the same cases.
    pub deployed: Option<BTreeMap<String, Vec<Version>>>,
    /// The images that this node has.
    pub images: Images,
    /// The last result that the gateway has sent of each service's task before a version.
    pub verdicts: Verdicts,
    /// The services that run only at their home, which is another node.
    pub away: BTreeSet<String>,
    /// The version that the other nodes use, for each service with a number of instances.
    pub elsewhere: BTreeMap<String, VersionElsewhere>,
}

impl Latest {
    pub const KIND: &str = Document::KIND;

    pub fn image_state(&self, service: &str, image: Hash) -> Option<&ImageState> {
        self.images.get(&(service.into(), image))
    }

    /// Returns the version that the service is to run.
    pub fn version(&self, service: &str) -> Option<&Version> {
        self.deployed.as_ref()?.get(service)?.last()
    }

    /// Returns whether the service goes back from the image `current`: by a rollback, or because that is withdrawn.
    pub fn is_rollback(&self, service: &str, current: Option<Hash>) -> bool {
        let Some(versions) = self.deployed.as_ref().and_then(|all| all.get(service)) else { return false };
        let is_current = |version: &Version| Some(version.image) == current;
        versions.last().is_some_and(|last| last.returned && !is_current(last))
            || !versions.iter().any(is_current)
    }

    pub fn deployed_images(&self) -> Option<BTreeMap<String, Vec<Hash>>> {
        let images = |(name, versions): (&String, &Vec<Version>)| {
            (name.clone(), versions.iter().map(|version| version.image).collect())
        };
        Some(self.deployed.as_ref()?.iter().map(images).collect())
    }

    pub fn record(&self, service: &str) -> u64 {
        self.records.get(service).copied().unwrap_or(0)
    }

    /// Returns a number that rises with each revision of the settings and of that service's record, and with no other.
    pub fn revision_sum(&self, service: &str) -> u64 {
        self.sequence.saturating_add(self.record(service))
    }

    pub fn of(merged: &Merged) -> Self {
        let Merged { cluster, sequence, records, awaited, .. } = merged;
        if cluster.is_empty() {
            return Self::default();
        }
        let Parsed { settings, problems, credentials, homes, declarations, deployed } =
            merged.parsed().clone();
        Self {
            sequence: *sequence,
            records: records.clone(),
            awaited: awaited.clone(),
            cluster: cluster.clone(),
            settings,
            problems,
            credentials,
            homes,
            declarations,
            deployed,
            ..Self::default()
        }
    }

    pub fn unreadable(settings: Option<OwnerStatement>, why: String) -> Self {
        let (sequence, cluster) = settings.map(|it| (it.sequence, it.cluster)).unwrap_or_default();
        Self { sequence, cluster, problems: vec![why], ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_and_a_withdrawal_go_back_but_a_new_version_or_profile_does_not() {
        let [a, b] = ["a", "b"].map(|it| Hash::of(it.as_bytes()));
        for (versions, current, expected) in [
            (&[(a, false), (b, false)][..], a, false),
            (&[(a, false)], b, true),
            (&[(b, false), (a, true)], b, true),
            (&[(b, false), (a, true)], a, false),
        ] {
            let version =
                |&(image, returned)| Version { number: 1, image, time: 0, label: String::new(), returned };
            let deployed = Some([("shop".into(), versions.iter().map(version).collect())].into());
            let latest = Latest { deployed, ..Latest::default() };
            assert_eq!(latest.is_rollback("shop", Some(current)), expected, "{versions:?}");
        }
    }
}
