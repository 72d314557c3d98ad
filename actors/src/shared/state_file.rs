//! A JSON file in the volume's `agent/` directory, replaced atomically. Each file declares how damaged
//! content is handled. A read error is always returned, since a file mistaken for missing would be
//! overwritten.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use orama_volume::vault::{AGENT_DIRECTORY, VaultError, read_bounded, write_atomically};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

pub(crate) struct StateFile<T, Name = &'static str> {
    pub name: Name,
    pub limit_bytes: usize,
    /// Builds the replacement for content that cannot be parsed. With `None`, such content is an error.
    pub if_damaged: Option<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned, Name: AsRef<str>> StateFile<T, Name> {
    /// Reads the file. Returns `None` if it is missing, and an error if the volume is closed.
    pub fn read(&self, volume_root: &Path) -> Result<Option<T>, VaultError> {
        let path = path(volume_root, self.name.as_ref());
        // The parser's error message is discarded, because it can quote a secret.
        let parsed = match read_bounded(&path, self.limit_bytes) {
            Ok(bytes) => serde_json::from_slice(&bytes).ok(),
            Err(VaultError::Content { .. }) => None,
            Err(error) if is_missing(&error) && volume_root.join(AGENT_DIRECTORY).is_dir() => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let value = parsed.or_else(|| {
            tracing::warn!("{} is damaged", path.display());
            self.if_damaged.map(|replacement| replacement())
        });
        value.map(Some).ok_or_else(|| damaged(&path, "valid state"))
    }

    pub fn write(&self, volume_root: &Path, value: &T) -> Result<(), VaultError> {
        let text = zeroize::Zeroizing::new(serde_json::to_vec(value).expect("plain data is JSON"));
        write_atomically(&path(volume_root, self.name.as_ref()), &text, 0o600)
    }
}

/// The name of the file with a job's last run. The service writes it, and the settings actor deletes it.
pub(crate) fn job_file(service: &str) -> String {
    format!("job-{service}.json")
}

pub(crate) fn path(volume_root: &Path, name: &str) -> PathBuf {
    volume_root.join(AGENT_DIRECTORY).join(name)
}

/// Reads a file, or returns `None` if it is missing. Use this for a file that is not JSON, or that is also
/// read while the volume is closed.
pub(crate) fn read_if_present(path: &Path, limit: usize) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
    read_bounded(path, limit)
        .map(Some)
        .or_else(|error| if is_missing(&error) { Ok(None) } else { Err(error) })
}

pub(crate) fn damaged(path: &Path, expected: &'static str) -> VaultError {
    VaultError::Content { path: path.display().to_string(), expected }
}

fn is_missing(error: &VaultError) -> bool {
    matches!(error, VaultError::Read { source, .. } if source.kind() == ErrorKind::NotFound)
}

#[cfg(test)]
#[path = "state_file_tests.rs"]
mod tests;
