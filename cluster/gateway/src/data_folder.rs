//! Files beside the store: the admin key, the cluster secret, the self-signed certificate.
//! Every file appears whole or not at all, with its final mode.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use orama_protocol::Redacted;

use crate::token;

pub const ADMIN_KEY: &str = "admin.key";
const CLUSTER_SECRET: &str = "cluster.secret";
/// Room for 64 hex digits in any encoding.
const SECRET_LIMIT_BYTES: u64 = 1024;

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot create the folder {path}")]
    Folder {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot write {path}")]
    Write {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot read {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path} does not hold 64 lowercase hex characters")]
    Malformed { path: PathBuf },
    #[error(transparent)]
    Random(#[from] token::NoRandom),
}

/// Makes the folder, private, when it is not there; an existing one is left as it is.
pub fn ensure(folder: &Path) -> Result<(), FileError> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(|source| FileError::Folder { path: folder.to_owned(), source })
}

pub fn write(path: &Path, content: &[u8], mode: u32) -> Result<(), FileError> {
    orama_files::replace(path, content, mode)
        .map_err(|source| FileError::Write { path: path.to_owned(), source })
}

/// Durably. A file that is not there is no error.
pub fn remove(path: &Path) -> Result<(), FileError> {
    let removed = match std::fs::remove_file(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        removed => removed.and_then(|()| std::fs::File::open(path.parent().unwrap_or(path))?.sync_all()),
    };
    removed.map_err(|source| FileError::Write { path: path.to_owned(), source })
}

/// Reads a file that holds 64 hex digits.
pub fn read_secret(path: &Path) -> Result<Redacted, FileError> {
    let text = orama_files::read_secret(path, SECRET_LIMIT_BYTES)
        .map_err(|source| FileError::Read { path: path.into(), source })?;
    let secret = Redacted::new(text.trim_end().to_owned());
    if token::well_formed(&secret) { Ok(secret) } else { Err(FileError::Malformed { path: path.into() }) }
}

/// The secret that every node of the cluster receives; made at first use.
pub fn cluster_secret(folder: &Path) -> Result<Redacted, FileError> {
    let path = folder.join(CLUSTER_SECRET);
    match read_secret(&path) {
        Err(FileError::Read { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
            let secret = token::generate()?;
            write(&path, secret.expose().as_bytes(), 0o600)?;
            Ok(secret)
        }
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_cluster_secret_is_made_once_and_private() {
        let folder = tempfile::tempdir().unwrap();
        let first = cluster_secret(folder.path()).unwrap();
        let again = cluster_secret(folder.path()).unwrap();
        assert_eq!(first.expose(), again.expose());
        let path = folder.path().join(CLUSTER_SECRET);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::write(&path, "short").unwrap();
        assert!(matches!(cluster_secret(folder.path()), Err(FileError::Malformed { .. })));
    }

    #[test]
    fn a_secret_written_on_windows_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let (path, secret) = (folder.path().join("key"), "0f".repeat(32));
        std::fs::write(&path, format!("\u{feff}{secret}\r\n")).unwrap();
        assert_eq!(read_secret(&path).unwrap().expose(), secret);
    }
}
