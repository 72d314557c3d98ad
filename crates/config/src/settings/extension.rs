//! A revision of a record, or of the settings, that deployers have made. It is the owner's last revision, the base, with the owner's
//! signatures, and one more line with the versions that deployers have signed since. It has a sequence number of its own, so
//! it spreads and rolls out like any revision. The owner's next one takes those versions over. Pure.

use std::collections::BTreeMap;

use orama_protocol::statement::{Body as _, OwnerStatement, record_name};
use orama_wallet::Signature;
use serde::{Deserialize, Serialize};

use super::Document;
use super::deployers::{Deployer, Key};
use super::deployments::{self, Version};
use crate::statement::Refusal;

/// The line is a comment, so the body stays the TOML of the base.
const MARK: &str = "\n# deployed ";
/// The most revisions on one base. A stolen key can therefore not use up the sequence numbers.
const REVISIONS_MAX: u64 = 100_000;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    /// The sequence number of the base.
    base: u64,
    services: BTreeMap<String, Entry>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// The revision that added this entry.
    sequence: u64,
    versions: Vec<Version>,
    signature: String,
}

/// A statement as its base and its entries. Any other statement is its own base.
pub struct Parts {
    /// What the owner has signed, without the secret.
    pub base: OwnerStatement,
    entries: BTreeMap<String, Entry>,
}

impl Parts {
    /// This verifies nothing.
    pub fn of(statement: &OwnerStatement) -> Self {
        let mut base = OwnerStatement { secret: None, ..statement.clone() };
        let has_versions = statement.kind == Document::KIND || record_name(&statement.kind).is_some();
        let split = statement.body.rsplit_once(MARK).filter(|_| has_versions);
        let split = split.filter(|(_, line)| !line.contains('\n'));
        let read = split.and_then(|(body, line)| Some((body, serde_json::from_str::<Line>(line).ok()?)));
        let Some((body, line)) = read.filter(|(_, line)| !line.services.is_empty()) else {
            return Self { base, entries: BTreeMap::new() };
        };
        (base.body, base.sequence) = (body.into(), line.base);
        Self { base, entries: line.services }
    }

    pub fn is_extended(&self) -> bool {
        !self.entries.is_empty()
    }

    pub(super) fn versions(self) -> impl Iterator<Item = (String, Vec<Version>)> {
        self.entries.into_iter().map(|(service, entry)| (service, entry.versions))
    }

    /// Returns what a deployer signs. The hash of the base binds it to the cluster, the profile and the list of deployers.
    fn text(&self, service: &str, sequence: u64, versions: &[Version]) -> String {
        let (base, versions) = (self.base.sha256(), serde_json::json!(versions));
        format!(
            "OramaOS versions 1\nsettings sha256 {base}\nservice {service}\nsequence {sequence}\n\n{versions}"
        )
    }

    /// Verifies the entries of a statement with this sequence number. The caller verifies the base.
    pub fn verify(&self, sequence: u64) -> Result<(), Refusal> {
        let Some(last) = self.entries.values().map(|entry| entry.sequence).max() else { return Ok(()) };
        let settings = Document::of(&self.base).map_err(|_| Refusal::Malformed("its base cannot be read"))?;
        let (deployers, first) = (settings.deployers().unwrap_or_default(), self.base.sequence);
        let earlier = settings.deployments().unwrap_or_default();
        // The two revisions of a move must follow each other.
        if settings.homes().values().any(|home| home.moving_to.is_some()) {
            return Err(Refusal::Malformed("a service is moving, and no deployer can deploy meanwhile"));
        }
        for (service, Entry { sequence: own, versions, signature }) in &self.entries {
            if last != sequence || !own.checked_sub(first).is_some_and(|it| (1..=REVISIONS_MAX).contains(&it))
            {
                return Err(Refusal::Malformed("a deployer's sequence number is out of range"));
            }
            let continues = |earlier: &Vec<Version>| deployments::continues(versions, earlier, own - first);
            if !earlier.get(service).is_some_and(continues) {
                return Err(Refusal::Malformed("a deployer's list of versions is invalid"));
            }
            let text = self.text(service, *own, versions);
            let signer = signature.parse::<Signature>().ok().and_then(|it| it.recover(&text).ok());
            let is_signer = |it: &Deployer| signer.is_some_and(|key| it.wallet.parse() == Ok(key.address()));
            if !deployers.get(service).is_some_and(|all| all.values().any(is_signer)) {
                return Err(Refusal::ForeignSignature);
            }
        }
        Ok(())
    }

    /// Refuses to undo anything of `held`. A withdrawn key could otherwise bring back the settings that had it, and one
    /// deployer the old version of another.
    pub(crate) fn follows(&self, held: &Self) -> Result<(), Refusal> {
        let (found, before) = (self.base.sequence, held.base.sequence);
        if found < before {
            return Err(Refusal::Replay { found, held: before });
        }
        let is_kept = |(service, old): (&String, &Entry)| {
            self.entries.get(service).is_some_and(|new| new == old || new.sequence > old.sequence)
        };
        let is_same = self.base.text() == held.base.text() && held.entries.iter().all(is_kept);
        if found > before || is_same { Ok(()) } else { Err(Refusal::Fork(before)) }
    }

    /// Returns whether this differs from `held` in nothing but that service's entry.
    pub fn changes_only(&self, held: &Self, service: &str) -> bool {
        let is_other = |(name, _): &(&String, &Entry)| *name != service;
        self.base.text() == held.base.text()
            && self.entries.iter().filter(is_other).eq(held.entries.iter().filter(is_other))
    }
}

/// Returns the revision after `latest` that gives the service these versions. The gateway adds the secret.
pub fn extend(latest: &OwnerStatement, service: &str, versions: &[Version], key: &Key) -> OwnerStatement {
    signed(Parts::of(latest), latest.sequence.saturating_add(1), (service, versions), key)
}

fn signed(
    mut parts: Parts,
    sequence: u64,
    (service, versions): (&str, &[Version]),
    key: &Key,
) -> OwnerStatement {
    let signature = key.sign(&parts.text(service, sequence, versions));
    parts.entries.insert(service.into(), Entry { sequence, versions: versions.into(), signature });
    joined(parts, sequence)
}

fn joined(Parts { base, entries }: Parts, sequence: u64) -> OwnerStatement {
    let line = serde_json::json!(Line { base: base.sequence, services: entries });
    OwnerStatement { sequence, body: format!("{}{MARK}{line}", base.body), ..base }
}

#[cfg(test)]
mod tests;
