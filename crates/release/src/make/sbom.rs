//! A release's SBOM. The manifest's member `sbom` has its SHA-256, so the signatures cover it. Nodes ignore that member
//! and never fetch the file. Releases that 0.3 or older built or renewed have only the file, which nobody signed.

use std::io;

use serde::{Deserialize, Serialize};

use super::folder::{Folder, FolderError, json, read, write};
use crate::{Hash, Latest, MANIFEST_LIMIT_BYTES, Manifest, ManifestError};

/// Many times a real one.
pub const SBOM_LIMIT_BYTES: usize = 16 << 20;

/// The bytes that are signed.
pub(super) fn manifest_bytes(manifest: &Manifest, sbom: Option<Hash>) -> Vec<u8> {
    #[derive(Serialize)]
    struct WithSbom<'a> {
        #[serde(flatten)]
        manifest: &'a Manifest,
        #[serde(skip_serializing_if = "Option::is_none")]
        sbom: Option<Hash>,
    }
    json(&WithSbom { manifest, sbom })
}

impl Folder {
    /// Only writes the file; [`build_with_sbom`](super::build_with_sbom) also names it in the manifest.
    pub fn add_sbom(&self, version: &str, bytes: &[u8]) -> Result<(), FolderError> {
        let path = self.path().join(name(version));
        write(&path, bytes).map_err(|source| FolderError::Write { path, source })
    }

    /// The name of a release's SBOM in this folder.
    pub fn sbom(&self, version: &str) -> Option<String> {
        Some(name(version)).filter(|name| self.path().join(name).is_file())
    }

    /// The SHA-256 of the SBOM, if the release's manifest names one.
    pub fn sbom_hash(&self, release: &Latest) -> Result<Option<Hash>, FolderError> {
        #[derive(Deserialize)]
        struct Named {
            sbom: Option<Hash>,
        }
        let named = serde_json::from_slice::<Named>(&self.read(&release.sha256, MANIFEST_LIMIT_BYTES)?);
        named.map(|named| named.sbom).map_err(|source| FolderError::Manifest {
            version: release.version.clone(),
            source: ManifestError::Field { name: "sbom", source },
        })
    }

    /// A release's SBOM, signed or not; a mirror need not have it. One that the manifest names must match.
    pub fn read_sbom(&self, release: &Latest) -> Result<Option<Vec<u8>>, FolderError> {
        let Some(name) = self.sbom(&release.version) else { return Ok(None) };
        let bytes = read(&self.path().join(name), SBOM_LIMIT_BYTES)?;
        if self.sbom_hash(release)?.is_some_and(|named| named != Hash::of(&bytes)) {
            return Err(self.unusable(release, "it is not the SBOM that the manifest names"));
        }
        Ok(Some(bytes))
    }

    /// Nobody signs or verifies the hash of a file that they cannot read.
    pub(super) fn check_sbom(&self, release: &Latest) -> Result<(), FolderError> {
        if self.sbom_hash(release)?.is_some() && self.read_sbom(release)?.is_none() {
            return Err(self.unusable(release, "it is missing, and the manifest names it"));
        }
        Ok(())
    }

    fn unusable(&self, release: &Latest, why: &str) -> FolderError {
        let next = "restore it from a copy of the release directory, or renew the release without the file";
        let source = io::Error::other(format!("{why}; {next}"));
        FolderError::Read { path: self.path().join(name(&release.version)), source }
    }
}

fn name(version: &str) -> String {
    format!("sbom/{version}.cdx.json")
}
