//! What the CLI reads and keeps on the operator's machine: variables, the configuration folder and private files.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use orama_protocol::Redacted;

use crate::failure::{Exit, Failure};

const KEY_LIMIT_BYTES: u64 = 4 * 1024;
const CA_LIMIT_BYTES: u64 = 256 * 1024;

/// An empty variable counts as unset.
pub fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

pub fn path_variable(name: &str) -> Option<PathBuf> {
    variable(name).map(PathBuf::from)
}

/// `orama` in the user's configuration folder.
pub fn config_folder() -> Result<PathBuf, Failure> {
    let config = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let config = config.or_else(|| Some(Path::new(&variable("HOME")?).join(".config")));
    config.map(|config| config.join("orama")).ok_or_else(|| {
        Failure::new(Exit::Usage, "cannot find the configuration folder").next("set HOME or XDG_CONFIG_HOME")
    })
}

/// `orama` in the user's cache folder, if there is one.
pub fn cache_folder() -> Option<PathBuf> {
    let cache = path_variable("XDG_CACHE_HOME").or_else(|| Some(path_variable("HOME")?.join(".cache")));
    cache.map(|cache| cache.join("orama"))
}

pub fn read_ca(path: &Path) -> Result<String, Failure> {
    orama_files::read_text(path, CA_LIMIT_BYTES).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read the CA file {}: {error}", path.display()))
    })
}

pub fn read_key(path: &Path) -> Result<Redacted, Failure> {
    let unreadable = |why: &dyn std::fmt::Display| {
        Failure::new(Exit::Usage, format!("cannot read the API key file {}: {why}", path.display()))
    };
    let text = orama_files::read_secret(path, KEY_LIMIT_BYTES).map_err(|error| unreadable(&error))?;
    bearer(&text).ok_or_else(|| unreadable(&"it does not hold one line of printable characters"))
}

/// A credential that is safe to put in an HTTP header.
pub fn bearer(text: &str) -> Option<Redacted> {
    let text = text.trim();
    let fits = (1..=1024).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    fits.then(|| Redacted::new(text.to_owned()))
}

/// The files in a folder whose extension is `wanted`, in order of name. Hidden files are left out.
pub fn list_where(folder: &Path, wanted: impl Fn(&OsStr) -> bool) -> Vec<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let visible = entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let mut paths: Vec<PathBuf> = visible.map(|entry| entry.path()).collect();
    paths.retain(|path| path.is_file() && wanted(path.extension().unwrap_or_default()));
    paths.sort();
    paths
}

/// Atomically writes a file that only this user can read, creating its folder if necessary.
pub fn write_private(path: &Path, content: &[u8]) -> Result<(), Failure> {
    let folder = path.parent().unwrap_or(Path::new("."));
    let made = orama_files::create_directory(folder, 0o700);
    made.and_then(|()| orama_files::replace(path, content, 0o600))
        .map_err(|error| io_failure(path, "cannot write", &error))
}

pub fn io_failure(path: &Path, doing: &str, error: &io::Error) -> Failure {
    Failure::new(Exit::Usage, format!("{doing} {}: {error}", path.display()))
}
