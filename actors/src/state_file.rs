//! A JSON file in the volume's `agent/` directory, replaced atomically. Each file declares what damage means. A file that
//! cannot be read is always an error: taken for a missing one, it would be overwritten.

use std::io::ErrorKind;
use std::path::Path;

use orama_volume::vault::{AGENT_DIRECTORY, VaultError, read_bounded, write_atomically};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) struct StateFile<T> {
    pub name: &'static str,
    pub limit_bytes: usize,
    /// What replaces content that cannot be parsed. `None`: that is an error.
    pub if_damaged: Option<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> StateFile<T> {
    /// `None` if the open volume has no such file.
    pub fn read(&self, volume_root: &Path) -> Result<Option<T>, VaultError> {
        let directory = volume_root.join(AGENT_DIRECTORY);
        let path = directory.join(self.name);
        // Not the parser's message, which can quote a secret.
        let parsed = match read_bounded(&path, self.limit_bytes) {
            Ok(bytes) => serde_json::from_slice(&bytes).ok(),
            Err(VaultError::Content { .. }) => None,
            Err(VaultError::Read { source, .. })
                if source.kind() == ErrorKind::NotFound && directory.is_dir() =>
            {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let value = parsed.or_else(|| {
            tracing::warn!("{} is damaged", path.display());
            self.if_damaged.map(|replacement| replacement())
        });
        value
            .map(Some)
            .ok_or_else(|| VaultError::Content { path: path.display().to_string(), expected: "valid state" })
    }

    pub fn write(&self, volume_root: &Path, value: &T) -> Result<(), VaultError> {
        let text = serde_json::to_vec(value).expect("plain data is JSON");
        write_atomically(&volume_root.join(AGENT_DIRECTORY).join(self.name), &text, 0o600)
    }
}

#[cfg(test)]
#[path = "state_file_tests.rs"]
mod tests;
