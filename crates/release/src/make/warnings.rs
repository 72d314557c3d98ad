//! What is valid in a release, but keeps some or all nodes from installing it. Each case can be intended, or
//! depends on the server, so `check` refuses none of them.

use super::folder::{Folder, FolderError, Published};

const HOUR_SECONDS: u64 = 3600;
/// Programs that read JSON numbers as doubles lose digits beyond this.
const USUAL_SEQUENCE_MAX: u64 = 1 << 53;

impl Folder {
    /// What the publisher of a release in this folder should know. `now` is in Unix seconds.
    pub fn warnings(&self, release: &Published, now: u64) -> Result<Vec<String>, FolderError> {
        let (Published { latest, manifest }, releases) = (release, self.releases()?);
        let others =
            Vec::from_iter(releases.iter().filter(|other| other.manifest.version != manifest.version));
        let reached = others.iter().map(|other| other.manifest.sequence).max();
        let is_announced = self.latest().is_ok_and(|newest| newest.latest == *latest);
        let by_version = self.published(&self.signed().join(&manifest.version)).ok();
        let sbom = self.read_sbom(latest).ok().flatten();
        let cases = [
            (
                latest.url.contains("://"),
                "has an absolute url, which works only on the server of update.url; write pieces/HASH",
            ),
            (
                latest.all_signatures()[0] != latest.signature,
                "has a `signature` that is not the first of its `signatures`; renew and sign it",
            ),
            (
                is_announced && by_version.is_none_or(|copy| copy.latest != *latest),
                "has no equal copy of v1/latest in v1/VERSION; copy that file",
            ),
            (
                reached >= Some(manifest.sequence),
                "does not have the directory's highest sequence; copy the newest file of v1 to v1/latest",
            ),
            (
                manifest.sequence > USUAL_SEQUENCE_MAX,
                "has a huge sequence, and every later release needs a higher one; check --sequence",
            ),
            (
                reached.is_some_and(|reached| manifest.minimum > reached),
                "has a minimum above every earlier sequence, so no node can update to it; lower --minimum",
            ),
            (
                manifest.published > now.saturating_add(HOUR_SECONDS),
                "is dated in the future, so nodes may wait for it; set the clock and renew it",
            ),
            (
                manifest.expires < now.saturating_add(24 * HOUR_SECONDS),
                "expires within a day, perhaps before all nodes have it; renew it with a longer --expires-in",
            ),
            (manifest.arch != "amd64", "is not for amd64, the only architecture of nodes; check --arch"),
            (
                manifest.trust.signers.iter().any(|signer| signer.as_bytes().starts_with(&[0; 16])),
                "names a signer whose key nobody has; check --signer",
            ),
            (
                sbom.is_some_and(|bytes| !has_components(&bytes)),
                "has an SBOM that is not CycloneDX JSON; build the image again",
            ),
        ];
        let found = cases.iter().filter(|(applies, _)| *applies);
        Ok(found.map(|(_, text)| format!("release {} {text}", manifest.version)).collect())
    }
}

fn has_components(sbom: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(sbom).is_ok_and(|document| document["components"].is_array())
}
