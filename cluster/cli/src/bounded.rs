//! Reads the files that users write, with a size limit. Adds `-` for stdin to the readers of `orama_files`.

use std::io;
use std::path::Path;

pub use orama_files::{read_secret, read_secret_from, read_text};
use zeroize::Zeroizing;

pub fn read_secret_or_stdin(path: &Path, limit_bytes: u64) -> io::Result<Zeroizing<String>> {
    if path == Path::new("-") {
        read_secret_from(io::stdin().lock(), limit_bytes)
    } else {
        read_secret(path, limit_bytes)
    }
}

/// Reads a service's credential, with LF for CRLF and without the white space at its end.
pub fn read_credential(path: &Path) -> Result<Zeroizing<String>, String> {
    let read = read_secret_or_stdin(path, orama_protocol::statement::SECRET_LIMIT_BYTES as u64);
    let text = read.map_err(|error| format!("cannot read a credential from {}: {error}", path.display()))?;
    let mut value = Zeroizing::new(String::with_capacity(text.len()));
    value.extend(text.trim_end().chars().filter(|symbol| *symbol != '\r'));
    if value.is_empty() {
        Err(format!("cannot read a credential from {}: it is empty", path.display()))
    } else {
        Ok(value)
    }
}
