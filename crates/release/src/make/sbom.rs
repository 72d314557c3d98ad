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

    /// A release's SBOM, signed or not. One that the manifest names must be there and match.
    pub fn read_sbom(&self, release: &Latest) -> Result<Option<Vec<u8>>, FolderError> {
        let path = self.path().join(name(&release.version));
        let bytes = path.is_file().then(|| read(&path, SBOM_LIMIT_BYTES)).transpose()?;
        let why = match (self.sbom_hash(release)?, bytes.as_deref()) {
            (Some(_), None) => "it is missing, and the manifest names it",
            (Some(named), Some(found)) if Hash::of(found) != named => {
                "it is not the SBOM that the manifest names"
            }
            (None, _) | (Some(_), Some(_)) => return Ok(bytes),
        };
        let source = io::Error::other(format!("{why}; restore it from a copy of the release directory"));
        Err(FolderError::Read { path, source })
    }
}

fn name(version: &str) -> String {
    format!("sbom/{version}.cdx.json")
}
