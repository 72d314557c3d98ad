//! `v1/latest`: which release is the newest, who signed it, and where its manifest is. Nothing in it is believed
//! before [`judge`] has compared it with the manifest.

use orama_wallet::Address;
use serde::{Deserialize, Serialize};

use crate::{Hash, MANIFEST_LIMIT_BYTES, Manifest, ManifestError, Trust, TrustError, check_version};

pub const LATEST_LIMIT_BYTES: usize = 16 << 10;
/// Longest address of a manifest.
const URL_LIMIT: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latest {
    pub version: String,
    pub arch: String,
    /// Of the manifest's bytes.
    pub sha256: Hash,
    /// The first of `signatures`, for programs that know one.
    pub signature: String,
    /// Where the manifest is: relative to the folder that has `v1`, or absolute. Pieces lie beside it.
    pub url: String,
    /// Bytes of the manifest.
    pub size: u64,
    #[serde(default)]
    pub signatures: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum LatestError {
    #[error("the name of the newest release has at most {LATEST_LIMIT_BYTES} bytes, not {0}")]
    TooLarge(usize),
    #[error("cannot read the name of the newest release")]
    Json(#[source] serde_json::Error),
    #[error(transparent)]
    Version(ManifestError),
    #[error("{0:?} is not a valid manifest location: neither https://… nor a path below the release folder")]
    Url(String),
    #[error("a manifest has 1 to {MANIFEST_LIMIT_BYTES} bytes, not {0}")]
    Size(u64),
}

impl Latest {
    pub fn parse(bytes: &[u8]) -> Result<Self, LatestError> {
        if bytes.len() > LATEST_LIMIT_BYTES {
            return Err(LatestError::TooLarge(bytes.len()));
        }
        let latest: Self = serde_json::from_slice(bytes).map_err(LatestError::Json)?;
        check_version(&latest.version).map_err(LatestError::Version)?;
        if !is_place(&latest.url) {
            return Err(LatestError::Url(latest.url.chars().take(100).collect()));
        }
        if !(1..=MANIFEST_LIMIT_BYTES as u64).contains(&latest.size) {
            return Err(LatestError::Size(latest.size));
        }
        Ok(latest)
    }

    /// Where a piece of this release is, in the same way as `url` says where its manifest is.
    pub fn place_of(&self, piece: &Hash) -> String {
        let folder = self.url.rfind('/').map_or("", |end| &self.url[..=end]);
        format!("{folder}{piece}")
    }

    /// All signatures, also when only the field for one is there.
    pub(crate) fn all_signatures(&self) -> &[String] {
        if self.signatures.is_empty() { std::slice::from_ref(&self.signature) } else { &self.signatures }
    }

    /// That these are the bytes of the announced manifest.
    pub(crate) fn check_bytes(&self, bytes: &[u8]) -> Result<(), JudgeError> {
        if bytes.len() as u64 != self.size {
            return Err(JudgeError::Size { expected: self.size, found: bytes.len() });
        }
        let found = Hash::of(bytes);
        if found == self.sha256 { Ok(()) } else { Err(JudgeError::Hash { expected: self.sha256, found }) }
    }

    /// That the manifest has the announced version and architecture.
    pub(crate) fn check_names(&self, manifest: &Manifest) -> Result<(), JudgeError> {
        for (announced, found) in [(&self.version, &manifest.version), (&self.arch, &manifest.arch)] {
            if announced != found {
                return Err(JudgeError::Differs { announced: announced.clone(), found: found.clone() });
            }
        }
        Ok(())
    }
}

/// Plain characters, and no way out of the folder.
fn is_place(url: &str) -> bool {
    let path = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or(url);
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._~/:[]".contains(c);
    let absolute = path.len() < url.len();
    url.len() <= URL_LIMIT
        && path.chars().all(plain)
        && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
        && if absolute { path.contains('/') } else { !path.contains(':') }
}

/// Why a release is not installed, whoever offers it.
#[derive(Debug, thiserror::Error)]
pub enum JudgeError {
    #[error("the manifest has {found} bytes, not the {expected} that were announced")]
    Size { expected: u64, found: usize },
    #[error("the manifest has SHA-256 {found}, not the announced {expected}")]
    Hash { expected: Hash, found: Hash },
    #[error("this node does not trust the release")]
    Trust(#[source] TrustError),
    #[error("the release changes the signers, and the new signers have not signed it")]
    NewTrust(#[source] TrustError),
    #[error(transparent)]
    Manifest(ManifestError),
    #[error("{announced:?} was announced, and the manifest says {found:?}")]
    Differs { announced: String, found: String },
}

/// Who signed, and the manifest, when the running release's signers have agreed to it, and the new ones too when
/// they change. Does not look at sequence, times and architecture.
pub fn judge(trust: &Trust, latest: &Latest, manifest: &[u8]) -> Result<Manifest, JudgeError> {
    check(trust, latest, manifest).map(|(manifest, _)| manifest)
}

pub(crate) fn check(
    trust: &Trust,
    latest: &Latest,
    bytes: &[u8],
) -> Result<(Manifest, Vec<Address>), JudgeError> {
    latest.check_bytes(bytes)?;
    let signers = trust.check(&latest.sha256, latest.all_signatures()).map_err(JudgeError::Trust)?;
    let manifest = Manifest::parse(bytes).map_err(JudgeError::Manifest)?;
    manifest.trust.check(&latest.sha256, latest.all_signatures()).map_err(JudgeError::NewTrust)?;
    latest.check_names(&manifest)?;
    Ok((manifest, signers))
}

#[cfg(test)]
mod tests;
