//! manifest.json beside an image: name, size and SHA-256 of everything in it, and the table of sizes that
//! a builder sees.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::Serialize;
use sha2::{Digest, Sha256};

use super::Image;

pub const FILE: &str = "manifest.json";

#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// One file of an image.
#[derive(Debug, Clone, Serialize, PartialEq, Eq)]
pub struct Artifact {
    pub name: String,
    pub bytes: u64,
    pub sha256: String,
}

#[derive(Serialize)]
struct Manifest<'a> {
    version: &'a str,
    root_hash: &'a str,
    cmdline: &'a str,
    rootfs_bytes_without_services: u64,
    artifacts: &'a [Artifact],
    notes: &'a [String],
}

/// Writes manifest.json and gives its entries: the disk and what is in it, then the programs.
pub fn write(
    image: &Image,
    services: &[PathBuf],
    agent: &Path,
    bytes_without_services: u64,
) -> Result<Vec<Artifact>, ManifestError> {
    let parts = [&image.disk, &image.rootfs, &image.uki, &image.kernel, &image.initrd];
    let artifacts = parts
        .into_iter()
        .map(PathBuf::as_path)
        .chain([agent])
        .chain(services.iter().map(PathBuf::as_path))
        .map(artifact)
        .collect::<Result<Vec<_>, _>>()?;
    let manifest = Manifest {
        version: &image.version,
        root_hash: &image.root_hash,
        cmdline: &image.cmdline,
        rootfs_bytes_without_services: bytes_without_services,
        artifacts: &artifacts,
        notes: &image.notes,
    };
    save(&manifest, &image.folder)?;
    Ok(artifacts)
}

/// For an image that extends a published one, of which only these files are known.
pub fn write_short(
    version: &str,
    root_hash: &str,
    files: [&Path; 2],
    folder: &Path,
) -> Result<(), ManifestError> {
    let artifacts = files.into_iter().map(artifact).collect::<Result<Vec<_>, _>>()?;
    save(&serde_json::json!({ "version": version, "root_hash": root_hash, "artifacts": artifacts }), folder)
}

fn save(manifest: &impl Serialize, folder: &Path) -> Result<(), ManifestError> {
    let path = folder.join(FILE);
    let written = serde_json::to_vec_pretty(manifest).map_err(io::Error::from).and_then(|mut text| {
        text.push(b'\n');
        fs::write(&path, text)
    });
    written.map_err(|source| ManifestError::Write { path, source })
}

fn artifact(path: &Path) -> Result<Artifact, ManifestError> {
    let read = |source| ManifestError::Read { path: path.into(), source };
    let bytes = fs::metadata(path).map_err(read)?.len();
    let sha256 = base16ct::lower::encode_string(&sha256(path).map_err(read)?);
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Artifact { name, bytes, sha256 })
}

/// Of a file that may be too large for memory.
pub fn sha256(path: &Path) -> io::Result<[u8; 32]> {
    let mut file = File::open(path)?;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hash.finalize().into()),
            count => hash.update(&buffer[..count]),
        }
    }
}

/// The sizes of an image, for people.
pub fn table(artifacts: &[Artifact]) -> String {
    let width = artifacts.iter().map(|artifact| artifact.name.len()).max().unwrap_or(0);
    let line = |artifact: &Artifact| {
        let mib = artifact.bytes as f64 / f64::from(1 << 20);
        format!("{:width$}  {mib:8.2} MiB  {}\n", artifact.name, &artifact.sha256[..16])
    };
    artifacts.iter().map(line).collect()
}
