//! The cache of release pieces in the node's volume. Each piece is a file named after its SHA-256, so a
//! download resumes after a power cut, and peers can fetch pieces from here. Every read is verified against
//! the file name, so nothing needs to be synced.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use orama_release::{Hash, Latest, PIECE_LIMIT_BYTES};
use orama_volume::vault::AGENT_DIRECTORY;

const LATEST: &str = "latest.json";
/// Largest `latest.json`, bytes.
const LATEST_LIMIT_BYTES: u64 = 64 * 1024;

#[derive(Clone, Debug)]
pub struct Store(PathBuf);

impl Store {
    /// Returns the store under the root of a mounted volume, without accessing the disk.
    pub fn at(volume_root: &Path) -> Self {
        Self(volume_root.join(AGENT_DIRECTORY).join("release"))
    }

    /// Creates the store's folder if it does not exist.
    pub fn prepare(&self) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)
    }

    /// Reads a piece. Returns `None` if it is missing or does not match its hash.
    pub fn get(&self, hash: &Hash) -> Option<Vec<u8>> {
        let path = self.piece(hash);
        let mut bytes = Vec::new();
        File::open(&path).ok()?.take(PIECE_LIMIT_BYTES as u64 + 1).read_to_end(&mut bytes).ok()?;
        if Hash::of(&bytes) == *hash {
            return Some(bytes);
        }
        // A power cut can persist the file name without the contents. Delete such a piece.
        let _ = fs::remove_file(path);
        None
    }

    /// Returns whether the piece exists with the expected size. A power cut may have left it truncated.
    pub fn has(&self, hash: &Hash, bytes: u64) -> bool {
        fs::metadata(self.piece(hash)).is_ok_and(|piece| piece.len() == bytes)
    }

    /// Stores a piece. The caller must have verified `bytes` against `hash`.
    pub fn put(&self, hash: &Hash, bytes: &[u8]) -> io::Result<()> {
        self.write(&hash.to_string(), bytes)
    }

    /// Lists the stored pieces by file name, without verifying their contents.
    pub fn held(&self) -> Vec<Hash> {
        let Ok(entries) = fs::read_dir(&self.0) else { return vec![] };
        entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect()
    }

    /// Deletes every piece that is not in `wanted`.
    pub fn keep_only(&self, wanted: &BTreeSet<Hash>) -> io::Result<()> {
        for hash in self.held().iter().filter(|hash| !wanted.contains(hash)) {
            fs::remove_file(self.piece(hash))?;
        }
        Ok(())
    }

    /// The release whose pieces these are, as its source announced it.
    pub fn latest(&self) -> Option<Latest> {
        let mut bytes = Vec::new();
        let file = File::open(self.0.join(LATEST)).ok()?;
        file.take(LATEST_LIMIT_BYTES).read_to_end(&mut bytes).ok()?;
        serde_json::from_slice(&bytes).ok()
    }

    pub(crate) fn set_latest(&self, latest: &Latest) -> io::Result<()> {
        self.write(LATEST, &serde_json::to_vec(latest)?)
    }

    /// Writes a file without syncing it. This deliberately avoids `orama_files::replace`: the store is a
    /// cache that is verified on each read, and two syncs per piece would slow the services that share the
    /// disk.
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let fresh = self.0.join(format!(".{name}.new"));
        fs::write(&fresh, bytes)?;
        fs::rename(&fresh, self.0.join(name))
    }

    fn piece(&self, hash: &Hash) -> PathBuf {
        self.0.join(hash.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_read_is_what_its_name_says() {
        let volume = tempfile::tempdir().unwrap();
        let store = Store::at(volume.path());
        store.prepare().unwrap();
        let (one, two) = (Hash::of(b"one"), Hash::of(b"two"));
        store.put(&one, b"one").unwrap();
        store.put(&two, b"tw").unwrap();
        assert_eq!(store.get(&one).as_deref(), Some(&b"one"[..]));
        assert!(store.has(&one, 3) && !store.has(&two, 3), "cut off by a power failure");
        assert_eq!(store.get(&two), None);
        assert_eq!(store.held(), [one], "nor is it offered to others");
        store.put(&two, b"two").unwrap();
        store.keep_only(&[two].into()).unwrap();
        assert_eq!(store.held(), [two]);
        assert_eq!(store.latest(), None);
    }
}
