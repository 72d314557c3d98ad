//! This machine's Debian mirror, for the benchmark that installs a Debian. Images get their packages from `debian`.

use std::io;
use std::path::PathBuf;

use super::tool::{ToolError, run, tool};

#[derive(Debug, thiserror::Error)]
pub enum BackportsError {
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    /// No longer returned.
    #[error("cannot find a Debian mirror: run `apt-get update`")]
    NoMirror,
    #[error(transparent)]
    Apt(#[from] ToolError),
}

/// Where this machine gets Debian itself from, or else Debian's default mirror, as on Ubuntu.
pub fn mirror() -> Result<String, BackportsError> {
    let text = run(tool("apt-get").args(["indextargets", "--format", "$(RELEASE) $(REPO_URI)"]).args([
        "Created-By: Packages",
        "Origin: Debian",
        "Component: main",
    ]))?;
    // Updates and security fixes have a hyphen in their names, and the latter a mirror of their own.
    let release = text.lines().filter_map(|line| line.split_once(' ')).find(|(name, _)| !name.contains('-'));
    // Debian's cloud images name a list of mirrors, `mirror+file:`, which only apt can use.
    let own = release.map(|(_, mirror)| mirror).filter(|mirror| mirror.starts_with("http"));
    Ok(own.unwrap_or("https://deb.debian.org/debian/").into())
}
