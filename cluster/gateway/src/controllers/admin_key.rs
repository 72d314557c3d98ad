//! The first API key: generated once, written to a file, and stored as a digest.

use std::path::{Path, PathBuf};

use crate::clients::sql::SqlError;
use crate::data_folder::{self, FileError};
use crate::registry::{Has, Registry, subject};
use crate::token;

#[derive(Debug, thiserror::Error)]
pub enum AdminKeyError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Store(#[from] SqlError),
    #[error(transparent)]
    Random(#[from] token::NoRandom),
}

/// Makes the key when there is none, unless `first` has it; tells where it was written.
pub(crate) fn ensure(
    registry: &Registry<impl Has<subject::Operators>>,
    folder: &Path,
    first: Option<&Path>,
) -> Result<Option<PathBuf>, AdminKeyError> {
    if registry.first_key()?.is_some() {
        return Ok(None);
    }
    let Some(first) = first else { return rotate(registry, folder).map(Some) };
    registry.set_first_key(&token::digest(&data_folder::read_secret(first)?))?;
    Ok(None)
}

/// Replaces the key; the old one stops working at once, also in a gateway that runs.
pub fn rotate(
    registry: &Registry<impl Has<subject::Operators>>,
    folder: &Path,
) -> Result<PathBuf, AdminKeyError> {
    let key = token::generate()?;
    let path = folder.join(data_folder::ADMIN_KEY);
    // The file first: a crash in between leaves a file that does not work, not a key that nobody knows.
    data_folder::write(&path, format!("{}\n", key.expose()).as_bytes(), 0o600)?;
    registry.set_first_key(&token::digest(&key))?;
    Ok(path)
}
