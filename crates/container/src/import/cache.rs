//! Keeps the listings of verified layers on the user's machine, so that the next version of a service does not read them
//! again. It has names and hashes, and no contents. Nothing here fails: a listing that cannot be used is a miss.
//!
//! A later archive is believed when it claims a layer's digest, so it gets the files that this digest names, whatever
//! its own bytes are. Each service has its own listings, so that no archive can name a layer of another service.

use std::cmp::Reverse;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use sha2::{Digest as _, Sha256};

use super::index::Layer;
use super::listing::{FORMAT, LISTING_BYTES_MAX, Listing};
use crate::Hash;

/// The limits for all services together. The listings that were used least recently are deleted first.
const CACHE_BYTES_MAX: u64 = 256 << 20;
const LISTINGS_MAX: usize = 4096;

type Checksum = [u8; 32];

/// The listings of one service. Each file has a checksum and a listing.
pub struct Cache {
    folder: PathBuf,
    service: String,
}

impl Cache {
    /// Returns `None` if the folder cannot be made, or if another user has access to it.
    pub fn open(folder: &Path, service: &str) -> Option<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder).ok()?;
        let status = folder.metadata().ok()?;
        let is_private = status.uid() == nix::unistd::geteuid().as_raw() && status.mode() & 0o077 == 0;
        is_private.then(|| Self { folder: folder.into(), service: service.into() })
    }

    fn key(&self, layer: &Layer) -> Hash {
        let Layer { diff_id, stored_bytes, .. } = layer;
        let release = env!("CARGO_PKG_VERSION");
        let stored = layer.stored_digest().map(|it| it.to_string()).unwrap_or_default();
        Hash::of(format!("{release} {FORMAT} {diff_id} {stored_bytes} {stored} {}", self.service).as_bytes())
    }

    pub(super) fn get(&self, layer: &Layer) -> Option<Listing> {
        let key = self.key(layer);
        let path = self.folder.join(key.to_string());
        let mut file = path.is_file().then(|| File::open(&path))?.ok()?;
        let (mut expected, mut bytes) = (Checksum::default(), Vec::new());
        file.read_exact(&mut expected).ok()?;
        (&file).take(LISTING_BYTES_MAX as u64).read_to_end(&mut bytes).ok()?;
        if checksum(&key, &bytes) != expected {
            return None;
        }
        let _best_effort = file.set_modified(SystemTime::now());
        Listing::parse(bytes)
    }

    /// The layer's digest must have been verified.
    pub(super) fn put(&self, layer: &Layer, listing: &Listing) {
        let _best_effort = self.write(&self.key(layer), listing.as_bytes());
        let _best_effort = trim(&self.folder, CACHE_BYTES_MAX, LISTINGS_MAX);
    }

    /// The file is not synced, since its checksum shows what a power cut has done to it.
    fn write(&self, key: &Hash, bytes: &[u8]) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(&self.folder)?;
        file.write_all(&checksum(key, bytes))?;
        file.write_all(bytes)?;
        file.persist(self.folder.join(key.to_string()))?;
        Ok(())
    }
}

/// It covers the key, so a file under another name is a miss.
fn checksum(key: &Hash, bytes: &[u8]) -> Checksum {
    Sha256::new().chain_update(key.as_bytes()).chain_update(bytes).finalize().into()
}

/// Keeps the latest files within both limits. Another command may be trimming too.
pub(super) fn trim(folder: &Path, bytes_max: u64, files_max: usize) -> io::Result<()> {
    let describe = |entry: fs::DirEntry| {
        let status = entry.metadata().ok()?;
        Some((Reverse(status.modified().ok()?), status.len(), entry.path()))
    };
    let mut files = Vec::from_iter(fs::read_dir(folder)?.flatten().filter_map(describe));
    files.sort();
    let mut bytes = 0_u64;
    for (newer_files, (_, size, path)) in files.into_iter().enumerate() {
        bytes = bytes.saturating_add(size);
        if bytes > bytes_max || newer_files >= files_max {
            let _best_effort = fs::remove_file(path);
        }
    }
    Ok(())
}
