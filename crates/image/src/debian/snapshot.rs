//! Debian's snapshot service, which keeps every package that the mirrors have dropped. It limits its clients,
//! so only a locked build asks it. Nothing that it says is trusted: the lock's SHA-256 decides.

use std::fs::File;
use std::io::{BufReader, Read as _};

use serde::Deserialize;

use super::{Debian, Entry, Package, get};

const SERVICE: &str = "https://snapshot.debian.org";
/// Names another server with the same API. An empty value turns the service off.
const VARIABLE: &str = "ORAMA_DEBIAN_SNAPSHOT";
const LISTING_LIMIT_BYTES: u64 = 1 << 20;
/// Debian's archives can each have their own build of one version.
const FILES_MAX: usize = 4;

#[derive(Deserialize)]
struct Listing {
    result: Vec<ListedFile>,
}

#[derive(Deserialize)]
struct ListedFile {
    architecture: String,
    /// The service's name for the file, a SHA-1.
    hash: String,
}

/// Unit tests get none, whatever their environment says.
pub(super) fn service() -> Option<String> {
    let url = std::env::var(VARIABLE).unwrap_or_else(|_| SERVICE.into());
    (!cfg!(test) && !url.is_empty()).then(|| url.trim_end_matches('/').into())
}

/// Puts the locked file into the cache, or says why it cannot.
pub(super) fn fetch(debian: &Debian, entry: &Entry) -> Result<(), String> {
    let service = debian.snapshot.as_ref().ok_or(format!("{VARIABLE} turns the snapshot service off"))?;
    let (Package { name, version, .. }, path) = (&entry.package, debian.folder.join("snapshot.json"));
    eprintln!("image: asking {service} for the locked {}", entry.file_name());
    get(&format!("{service}/mr/binary/{name}/{version}/binfiles"), &path)
        .map_err(|error| orama_failure::chain(&error))?;
    let listing: Listing = File::open(&path)
        .and_then(|file| Ok(serde_json::from_reader(BufReader::new(file.take(LISTING_LIMIT_BYTES)))?))
        .map_err(|error| format!("cannot read the answer of {service}: {error}"))?;
    let fits = |file: &&ListedFile| {
        matches!(file.architecture.as_str(), "amd64" | "all")
            && file.hash.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let mut why = format!("{service} does not list it");
    for file in listing.result.iter().filter(fits).take(FILES_MAX) {
        match debian.download(&format!("{service}/file/{}", file.hash), entry) {
            Ok(()) => return Ok(()),
            Err(error) => why = orama_failure::chain(&error),
        }
    }
    Err(why)
}
