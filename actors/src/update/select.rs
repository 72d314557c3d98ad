//! Decides which of the offered releases a node installs. A release must be signed, built for this machine,
//! newer than every release that has run successfully here, and not expired, and it must not have failed here
//! before. This module does no I/O.

use std::cmp::Ordering;
use std::time::Duration;

use orama_protocol::update::Release;
use orama_release::version::compare;
use orama_release::{JudgeError, Manifest, Trust, judge};

use super::machine::{Candidate, CheckRequest, Found};
use super::memory::UpdateRecord;
use super::source::Offer;

/// The properties of this node against which offers are judged.
pub struct ThisNode<'a> {
    pub arch: &'a str,
    pub channel: &'a str,
    pub flavour: Option<&'a str>,
    pub version: &'a str,
    pub root_hash: &'a str,
    pub trust: &'a Trust,
    pub slot_bytes: u64,
    /// The node's clock in Unix seconds. It may be wrong.
    pub clock: u64,
    /// How old a release must be before it is installed without a command.
    pub minimum_age: Duration,
}

/// The newest correctly signed release, and every source's offer of it.
pub struct Chosen {
    pub manifest: Manifest,
    pub offers: Vec<Offer>,
}

/// Returns the manifest of an offer that is signed, and built for this node's channel and flavour. Any other
/// offer must not take part in the choice, because its sequence number belongs to another series.
pub fn accept(here: &ThisNode<'_>, offer: &Offer) -> Result<Manifest, String> {
    let refused =
        |error: &dyn std::error::Error| format!("{}: {}", offer.pieces.from, orama_failure::chain(error));
    let manifest = judge(here.trust, &offer.latest, &offer.manifest).map_err(|error| refused(&error))?;
    manifest.is_for(here.channel, here.flavour).map_err(|error| refused(&error))?;
    Ok(manifest)
}

/// Chooses the newest acceptable release. The third value lists why offers were rejected, for the log.
pub fn choose(
    here: &ThisNode<'_>,
    memory: &UpdateRecord,
    look: &CheckRequest,
    offers: Vec<Offer>,
) -> (Found, Option<Chosen>, Vec<String>) {
    let mut problems = vec![];
    let mut chosen: Option<Chosen> = None;
    for offer in offers {
        let manifest = match accept(here, &offer) {
            Ok(manifest) => manifest,
            Err(problem) => {
                problems.push(problem);
                continue;
            }
        };
        if let Some(wanted) = look.version.as_ref().filter(|wanted| **wanted != manifest.version) {
            problems.push(format!("{} has {} instead of {wanted}", offer.pieces.from, manifest.version));
            continue;
        }
        match &mut chosen {
            Some(best) if best.offers[0].latest.sha256 == offer.latest.sha256 => best.offers.push(offer),
            Some(best) if manifest.sequence == best.manifest.sequence => problems.push(format!(
                "{} and {} offer different signed releases with sequence number {}; notify the release signers",
                best.offers[0].pieces.from, offer.pieces.from, manifest.sequence
            )),
            Some(best) if manifest.sequence < best.manifest.sequence => {}
            _ => chosen = Some(Chosen { manifest, offers: vec![offer] }),
        }
    }
    let Some(Chosen { manifest, offers }) = &chosen else { return (Found::default(), None, problems) };
    let newest = Candidate {
        release: Release {
            version: manifest.version.clone(),
            sequence: manifest.sequence,
            sha256: offers[0].latest.sha256.to_string(),
        },
        root_hash: manifest.root.root_hash.to_string(),
        published: manifest.published,
    };
    let passed_over = why_not(here, memory, look.ordered, manifest, &newest);
    (Found { newest: Some(newest), passed_over, ..Found::default() }, chosen, problems)
}

/// Returns whether the offer's predecessor is worth trying. It is if the offer needs an intermediate release
/// first, or has signers whom the running release does not trust.
pub fn needs_predecessor(here: &ThisNode<'_>, memory: &UpdateRecord, offer: &Offer) -> bool {
    match judge(here.trust, &offer.latest, &offer.manifest) {
        Ok(manifest) => {
            manifest.is_for(here.channel, here.flavour).is_ok() && needs_another(memory, &manifest)
        }
        Err(error) => matches!(error, JudgeError::Trust(_)),
    }
}

pub fn needs_another(memory: &UpdateRecord, manifest: &Manifest) -> bool {
    manifest.minimum > memory.floor && memory.floor > 0
}

/// Returns the running release's sequence number, taken from the signed manifests that have its root hash.
pub fn sequence_of(here: &ThisNode<'_>, offers: impl IntoIterator<Item = Offer>) -> Option<u64> {
    let manifests = offers.into_iter().filter_map(|offer| accept(here, &offer).ok());
    let ours = manifests.filter(|manifest| manifest.root.root_hash.to_string() == here.root_hash);
    ours.map(|manifest| manifest.sequence).max()
}

/// Returns the minimum age, if the release is younger than that.
pub(super) fn awaited_age_hours(
    here: &ThisNode<'_>,
    memory: &UpdateRecord,
    manifest: &Manifest,
) -> Option<u64> {
    let seconds = here.minimum_age.as_secs();
    // Without a minimum age the clock is not consulted, because it may still be at 1970.
    let is_young =
        seconds > 0 && time_for(here, memory, manifest) < manifest.published.saturating_add(seconds);
    is_young.then_some(seconds / 3600)
}

/// The remembered time is a lower bound on the clock, but it is not applied to a newer release: either that
/// release was signed after it, or the remembered time was wrong.
fn time_for(here: &ThisNode<'_>, memory: &UpdateRecord, manifest: &Manifest) -> u64 {
    here.clock.max(if manifest.sequence > memory.clock_sequence { 0 } else { memory.clock })
}

fn why_not(
    here: &ThisNode<'_>,
    memory: &UpdateRecord,
    by_order: bool,
    manifest: &Manifest,
    newest: &Candidate,
) -> Option<String> {
    let version = &manifest.version;
    let now = time_for(here, memory, manifest);
    if newest.root_hash == here.root_hash {
        return Some(format!("{version} is the newest release, and runs"));
    }
    if let Some(hours) = awaited_age_hours(here, memory, manifest).filter(|_| !by_order) {
        return Some(format!(
            "{version} is not {hours} hours old yet by this node's clock ([update] minimum_age_hours)"
        ));
    }
    if let Err(error) = manifest.fits(here.arch, here.slot_bytes) {
        return Some(error.to_string());
    }
    // The boot loader picks the highest version, so an older release would never boot.
    if manifest.sequence < memory.floor || compare(version, here.version) != Ordering::Greater {
        return Some(format!("{version} is older than {}, which runs", here.version));
    }
    if needs_another(memory, manifest) {
        return Some(format!(
            "{version} needs a release between it and {} to be installed first",
            here.version
        ));
    }
    if manifest.minimum > 0 && memory.floor == 0 && !by_order {
        let running = here.version;
        return Some(format!(
            "{version} may need another release first, and no source has the manifest of the running release {running}"
        ));
    }
    if now > manifest.expires && !by_order {
        return Some(format!("{version} has expired; sign it again or publish a newer release"));
    }
    // Failed releases are matched by version, because signing a release again gives it another manifest.
    let given_up = memory.given_up.iter().rfind(|failed| failed.release.version == *version)?;
    Some(match given_up.is_by_owner() {
        true => format!("{version} was rolled back by the owner"),
        false => format!("{version} failed on this node before"),
    })
}

#[cfg(test)]
mod tests {
    use orama_protocol::update::{FailedBoot, RolledBack};
    use orama_release::{Hash, RecipeFile, Root, Uki};
    use orama_wallet::Address;

    use super::*;

    fn manifest() -> Manifest {
        let hash = Hash::of(b"x");
        Manifest {
            format: 1,
            version: "1.1.0".into(),
            sequence: 7,
            arch: "amd64".into(),
            published: 1_000_000,
            expires: 2_000_000,
            previous: None,
            minimum: 0,
            root: Root { root_hash: Hash::of(b"new root"), salt: "ab".into(), data_blocks: 100 },
            uki: Uki { sha256: hash, bytes: 1 },
            trust: Trust { threshold: 1, signers: vec![signer()] },
            recipes: vec![RecipeFile { base: None, sha256: hash, bytes: 1, fetched_bytes: 1 }],
            notes: String::new(),
            channel: None,
            flavour: None,
        }
    }

    fn signer() -> Address {
        "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A".parse().unwrap()
    }

    /// Returns why a node that runs 1.0.0 skips the release: in a periodic check, and in a requested one.
    fn why(memory: &UpdateRecord, clock: u64, change: impl FnOnce(&mut Manifest)) -> [Option<String>; 2] {
        let mut manifest = manifest();
        change(&mut manifest);
        let trust = manifest.trust.clone();
        let here = ThisNode {
            arch: "amd64",
            channel: "stable",
            flavour: None,
            version: "1.0.0",
            root_hash: "old root",
            trust: &trust,
            slot_bytes: 1 << 20,
            clock,
            minimum_age: Duration::from_secs(7200),
        };
        let newest = Candidate {
            release: release(&manifest),
            root_hash: manifest.root.root_hash.to_string(),
            published: manifest.published,
        };
        [false, true].map(|by_order| why_not(&here, memory, by_order, &manifest, &newest))
    }

    fn release(manifest: &Manifest) -> Release {
        let (version, sequence) = (manifest.version.clone(), manifest.sequence);
        Release { version, sequence, sha256: "this manifest".into() }
    }

    #[test]
    fn a_release_is_passed_over_for_one_reason_that_is_told() {
        let (fresh, now) = (UpdateRecord::default(), 1_500_000);
        assert_eq!(why(&fresh, now, |_| ()), [None, None]);
        let says = |answers: [Option<String>; 2], by_itself: &str, by_order: &str| {
            for (answer, expected) in answers.iter().zip([by_itself, by_order]) {
                let told = answer.as_deref().unwrap_or_default();
                assert!(told.contains(expected) && told.is_empty() == expected.is_empty(), "{answers:?}");
            }
        };
        says(why(&fresh, 2_000_001, |_| ()), "has expired", "");
        says(why(&fresh, 1_007_000, |_| ()), "not 2 hours old yet", "");
        let older = "older than 1.0.0, which runs";
        says(why(&fresh, now, |manifest| manifest.version = "1.0.0~rc1".into()), older, older);
        let arch = "for arm64";
        says(why(&fresh, now, |manifest| manifest.arch = "arm64".into()), arch, arch);
        let room = "bytes of a slot";
        says(why(&fresh, now, |manifest| manifest.root.data_blocks = 1000), room, room);

        let known = UpdateRecord { floor: 8, ..UpdateRecord::default() };
        says(why(&known, now, |_| ()), older, older);
        let known = UpdateRecord { floor: 3, ..UpdateRecord::default() };
        let between = "needs a release between";
        says(why(&known, now, |manifest| manifest.minimum = 5), between, between);
        let unknown = "may need another release first";
        says(why(&fresh, now, |manifest| manifest.minimum = 5), unknown, "");
        // A clock that is reset to 1970 does not make an expired release valid again.
        let known = UpdateRecord { clock: 3_000_000, clock_sequence: 7, ..UpdateRecord::default() };
        says(why(&known, 0, |_| ()), "has expired", "");
        // An earlier release that was signed with a clock far ahead makes this one neither expired nor old
        // enough.
        let known = UpdateRecord { clock: 3_000_000, clock_sequence: 6, ..UpdateRecord::default() };
        assert_eq!(why(&known, now, |_| ()), [None, None]);
        says(why(&known, 1_007_000, |_| ()), "not 2 hours old yet", "");
        let boot = FailedBoot { phase: "kernel".into(), last_lines: vec![] };
        for (boots, told) in
            [(vec![boot], "failed on this node before"), (vec![], "rolled back by the owner")]
        {
            let release = Release { sha256: "before it was renewed".into(), ..release(&manifest()) };
            let known =
                UpdateRecord { given_up: vec![RolledBack { release, boots }], ..UpdateRecord::default() };
            says(why(&known, now, |_| ()), told, told);
        }
    }
}
