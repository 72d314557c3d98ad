//! `[declaration.SERVICE]`: a service that the release does not have. Its profile takes the place of the release's, so
//! placement, revisions and credentials work as for any other. The release signers approve it for one cluster. Only
//! commands write this table, and no file of settings replaces it. Nodes and the CLI both judge by this module. Pure.

use std::collections::{BTreeMap, BTreeSet};

use orama_policy::{BackupFormat, Policy, data_folder};
use orama_protocol::profiles::ReleaseProfile;
use orama_release::Hash;
use serde::{Deserialize, Serialize};

use super::services::{self, Resolved, Service};

pub(super) const TABLE: &str = "declaration";
/// In the settings and all records together.
pub(super) const DECLARATIONS_MAX: usize = 250;
/// No process ever has it.
const PLACEHOLDER_UID: u32 = 59_999;
/// The names that requests use for the agent and for all services, and those of the services of OramaOS, which an
/// image may lack.
const RESERVED: [&str; 10] = [
    "agent",
    "all",
    "coredns",
    "gateway",
    "ipfs",
    "ipfs-cluster",
    "olric",
    "registry",
    "rqlite",
    "vault-guardian",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Declaration {
    /// The text of the service's profile.
    pub profile: String,
    /// The release signers' signatures over its [`approval`].
    pub signatures: Vec<String>,
}

impl Declaration {
    pub fn new(profile: String, signatures: Vec<String>) -> Self {
        Self { profile, signatures }
    }

    /// Returns whether the profile's root is a deployed image.
    pub(super) fn is_deployed(&self) -> bool {
        self.value("root", "image").and_then(|image| image.as_bool()) == Some(true)
    }

    pub fn uid(&self) -> Option<u32> {
        self.value("user", "uid")?.as_integer()?.try_into().ok()
    }

    /// Reads one key of the profile. Parsing it whole would need the release's sets.
    fn value(&self, table: &str, key: &str) -> Option<toml::Value> {
        self.profile.parse::<toml::Table>().ok()?.get(table)?.get(key).cloned()
    }

    /// Returns it as a profile of the running release, whose sets and signers `release` has.
    pub fn within(&self, name: &str, release: &ReleaseProfile) -> ReleaseProfile {
        ReleaseProfile { service: name.into(), text: self.profile.clone(), ..release.clone() }
    }
}

/// Returns the profile that `declared` has. It may run only after [`Resolved::check_signatures`] and [`check_beside`].
pub fn resolve(declared: &ReleaseProfile, cluster: &str) -> Result<Resolved, String> {
    let (name, resolved) = (&declared.service, Service::default().resolve(declared, cluster)?);
    let (policy, folder) = (&resolved.policy, data_folder(name));
    let rules = [
        (policy.name != *name, format!("its profile has the name {}", policy.name)),
        (RESERVED.contains(&name.as_str()), "that name belongs to OramaOS".into()),
        (
            policy.own_root().is_some_and(|root| root.source.folder().is_some()),
            "only a service of the release can have [root] as a folder; deploy an image".into(),
        ),
        (policy.is_replicated(), "only a service of the release can have [cluster]".into()),
        (
            policy.backup.as_ref().is_some_and(|backup| backup.format != BackupFormat::Files),
            "only a service of the release can be backed up over HTTP".into(),
        ),
        (
            policy.filesystem.writable.iter().any(|path| *path != folder),
            format!("it can write only to {}", folder.display()),
        ),
    ];
    if let Some((_, why)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
        return Err(format!("cannot declare {name}: {why}"));
    }
    Ok(resolved.declared(approval(declared, cluster)))
}

/// Returns what the release signers sign. It names no sets: the same signers sign those with each release, and an update
/// must not stop the service.
pub fn approval(declared: &ReleaseProfile, cluster: &str) -> Hash {
    let (name, profile) = (&declared.service, declared.sha256());
    Hash::of(
        format!("OramaOS declaration 1\ncluster {cluster}\nservice {name}\nprofile {profile}").as_bytes(),
    )
}

/// Returns a profile that only says where the service's data is, in place of one that this release cannot read.
pub fn placeholder(declared: &ReleaseProfile) -> ReleaseProfile {
    let (name, folder) = (&declared.service, data_folder(&declared.service));
    let text = format!(
        "# This release cannot read the declared profile.\nversion = 1\nname = '{name}'\nbinary = '/none'\n\
         user.uid = {PLACEHOLDER_UID}\nstate = 'one-copy'\nfilesystem.writable = ['{}']\nseccomp.mode = 'enforce'\n",
        folder.display()
    );
    ReleaseProfile { text, ..declared.clone() }
}

/// Returns whether `other` writes in or above the folder of the declared service `name`.
pub fn shares_folder(other: &Policy, name: &str) -> bool {
    let own = data_folder(name);
    other.filesystem.writable.iter().any(|its| own.starts_with(its) || its.starts_with(&own))
}

/// Refuses a declared service that would share a user or a folder with one of `others`, or wait for itself.
pub fn check_beside(policy: &Policy, others: &[&Policy]) -> Result<(), String> {
    let failed = |why: String| Err(format!("cannot declare {}: {why}", policy.name));
    if let Some(other) = others.iter().find(|other| other.uid == policy.uid) {
        return failed(format!("{} has the uid {}", other.name, policy.uid));
    }
    if let Some(other) = others.iter().find(|other| shares_folder(other, &policy.name)) {
        return failed(format!("{} writes to its folder", other.name));
    }
    let (mut waiting, mut seen) = (Vec::from_iter(&policy.after), BTreeSet::new());
    while let Some(name) = waiting.pop() {
        if *name == policy.name {
            return failed("`after` leads back to it".into());
        }
        let other = others.iter().find(|other| other.name == *name).filter(|_| seen.insert(name));
        waiting.extend(other.into_iter().flat_map(|other| &other.after));
    }
    Ok(())
}

pub(super) fn read(settings: &toml::Table) -> Result<BTreeMap<String, Declaration>, String> {
    let Some(table) = settings.get(TABLE) else { return Ok(BTreeMap::new()) };
    let all: BTreeMap<String, Declaration> =
        table.clone().try_into().map_err(|it| it.message().to_owned())?;
    if all.len() > DECLARATIONS_MAX {
        return Err(format!("more than {DECLARATIONS_MAX} services are declared"));
    }
    all.iter().try_for_each(|(name, it)| services::check_entry(name, &it.signatures))?;
    Ok(all)
}

#[cfg(test)]
#[path = "declarations_tests.rs"]
mod tests;
