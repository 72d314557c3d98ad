//! The file that holds a WireGuard private key: created once with mode 0600, and refused if other users can access it.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{fs, io};

use orama_mesh::PrivateKey;
use zeroize::Zeroizing;

use crate::failure::{Exit, Failure};

/// A key is 44 characters; this leaves room for UTF-16 and blank lines.
const FILE_LIMIT_BYTES: u64 = 1024;

pub fn load_or_make(path: &Path) -> Result<PrivateKey, Failure> {
    match fs::metadata(path) {
        Ok(found) => load(path, found.permissions().mode()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => make(path).map_err(|error| {
            Failure::new(Exit::Failed, format!("cannot create {}: {error}", path.display()))
        }),
        Err(error) => Err(unreadable(path, &error)),
    }
}

fn load(path: &Path, mode: u32) -> Result<PrivateKey, Failure> {
    if mode & 0o077 != 0 {
        let what =
            format!("cannot use {}: it may be read by others (mode {:04o})", path.display(), mode & 0o7777);
        return Err(Failure::new(Exit::Usage, what)
            .next(format!("chmod 600 {}", crate::suggest::quote(&crate::suggest::operand(path)))));
    }
    let text = orama_files::read_secret(path, FILE_LIMIT_BYTES).map_err(|error| unreadable(path, &error))?;
    PrivateKey::from_base64(text.trim()).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read a WireGuard key from {}: {error}", path.display()))
            .next("use a key from `wg genkey`, or a new path to have one generated")
    })
}

fn make(path: &Path) -> io::Result<PrivateKey> {
    let key = PrivateKey::generate();
    let line = Zeroizing::new([key.to_base64().as_str(), "\n"].concat());
    orama_files::create(path, line.as_bytes(), 0o600).map(|()| key)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display()))
}
