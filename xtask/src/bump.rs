//! `cargo xtask bump`: rewrites image/debian.lock with the newest packages of Debian's signed indexes. Buildroot's recipes
//! read the same file. Does not touch crates, Go modules or compilers.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::PathBuf;

use crate::debian::{Debian, DebianError, Entry, LOCK, Part, index, series};
use crate::images;
use crate::workspace::Workspace;

const HEADER: &str =
    "# The Debian packages of an image. `cargo xtask bump` writes this file from Debian's signed indexes.\n";

#[derive(clap::Args)]
pub struct Arguments {
    /// Change nothing; list the stale entries, and exit 1 if there are any.
    #[arg(long)]
    pub check: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum BumpError {
    #[error(transparent)]
    Debian(#[from] DebianError),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error(
        "cannot go back from {0}: the mirror may be behind, so try again later; if Debian withdrew it, delete its table from {LOCK}"
    )]
    Older(String),
}

/// Prints the changes. False if the lock is stale and stays so.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, BumpError> {
    let debian = Debian::open(&workspace.root, &images::cache(workspace))?;
    let _writing = debian.exclusive()?;
    let (text, changes) = bumped(&debian.locked, debian.offered()?)?;
    changes.iter().for_each(|change| println!("{change}"));
    if changes.is_empty() {
        println!("{LOCK} is current");
    } else if arguments.check {
        println!("{LOCK} is stale: run `cargo xtask bump`");
        return Ok(false);
    } else {
        let path = workspace.root.join(LOCK);
        let fresh = path.with_extension("new");
        let written = fs::write(&fresh, text).and_then(|()| fs::rename(&fresh, &path));
        written.map_err(|source| BumpError::Write { path, source })?;
        println!("{LOCK} is updated: run `cargo xtask test`, and commit it");
    }
    Ok(true)
}

/// The text of the new lock, and a line for each change.
fn bumped(locked: &[Entry], offered: &[Entry]) -> Result<(String, Vec<String>), BumpError> {
    let wanted: BTreeSet<&str> = Part::ALL.into_iter().flat_map(Part::series).copied().collect();
    let (mut text, mut changes) = (HEADER.to_owned(), Vec::new());
    for &name in &wanted {
        let new = index::newest(offered, name)?;
        let version = &new.package.version;
        match locked.iter().find(|old| series(&old.package.name) == name) {
            None => changes.push(format!("{name}: added, {version}")),
            Some(old) if old == new => {}
            Some(old) if old.package == new.package => changes.push(format!("{name}: moved to {}", new.url)),
            Some(old) if index::is_newer(old, new)? => return Err(BumpError::Older(old.file_name().into())),
            Some(old) => changes.push(format!("{name}: {} -> {version}", old.package.version)),
        }
        text += &new.table();
    }
    let unwanted = locked.iter().filter(|old| !wanted.contains(series(&old.package.name)));
    changes.extend(unwanted.map(|old| format!("{}: removed", old.package.name)));
    Ok((text, changes))
}

#[cfg(test)]
mod tests;
