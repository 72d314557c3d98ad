//! Reads what Docker, Podman, buildah and skopeo write, and flattens it. It needs no root: the files' contents go into
//! one temporary file, and their names and modes only into the manifest. With a `cache`, it reads only the new layers.

mod archive;
mod budget;
mod cache;
#[cfg(test)]
mod cache_tests;
mod files;
mod index;
mod layers;
mod listing;
#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use orama_policy::Entrypoint;

use self::archive::Archive;
use self::budget::Budgets;
pub use self::cache::Cache;
pub use self::files::Files;
use self::files::{Spool, Unread};
use self::index::Layer;
use self::layers::Flattened;
use self::listing::{Content, Listing, Recording};
use crate::manifest::{Entry, Kind};
use crate::store::short;
use crate::{Hash, Permit, Store, invalid, manifest};

/// A flattened image.
pub struct Image {
    id: Hash,
    entrypoint: Entrypoint,
    hints: Hints,
    bytes: u64,
    entries: Vec<Entry>,
    files: Files,
}

/// What an image says about itself that only a first profile takes over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hints {
    /// The name under which it was saved, such as `shop:1.2`.
    pub name: Option<String>,
    pub tcp_ports: Vec<u16>,
    /// Their paths have no links.
    pub volumes: Vec<String>,
    pub stop_signal: Option<String>,
    pub health_check: Option<HealthCheck>,
}

/// An image's `HEALTHCHECK`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The program and its arguments. In the shell form, that program is the image's shell.
    pub command: Vec<String>,
    pub timeout: Duration,
    /// Failures do not count for this long after the start.
    pub start_period: Duration,
}

/// Gets the number of the layer that is read next, from 1, and the number of layers.
pub type Progress<'a> = &'a dyn Fn(usize, usize);

fn no_room(error: io::Error) -> io::Error {
    let folder = std::env::temp_dir();
    io::Error::other(format!("cannot write to {}: {error}; set TMPDIR to another folder", folder.display()))
}

fn refused(path: &[u8], why: &str) -> io::Error {
    invalid(format!("the path {:.200} {why}", path.escape_ascii().to_string()))
}

/// Applies a layer to the tree and verifies it. Returns its listing, unless that is too large.
fn read_layer(
    layer: &Layer,
    archive: &Archive,
    budgets: &Budgets,
    tree: &mut Flattened<'_>,
    spool: &mut Spool,
) -> io::Result<Option<Listing>> {
    let mut recording = Recording::new();
    let layer_bytes = layer.read(archive, &budgets.layers, |input| {
        listing::read(input, budgets, spool, |item| {
            recording.add(item);
            tree.add(item)
        })
    })?;
    Ok(recording.finish(layer_bytes))
}

/// Applies a layer's listing to the tree. Returns the short names of its objects.
fn replay_layer(listing: &Listing, budgets: &Budgets, tree: &mut Flattened<'_>) -> io::Result<Vec<u64>> {
    let mut objects = Vec::new();
    listing.replay(budgets, |item| {
        if let Content::File { sha256, .. } = item.content {
            objects.push(short(&Hash::from_bytes(sha256)));
        }
        tree.add(item)
    })?;
    Ok(objects)
}

impl Image {
    /// Reads a folder or an archive.
    pub fn open(path: &Path, progress: Progress<'_>) -> io::Result<Self> {
        Self::open_with(path, None, progress)
    }

    /// Reads an archive from a stream.
    pub fn read(input: impl Read, progress: Progress<'_>) -> io::Result<Self> {
        Self::read_with(input, None, progress)
    }

    /// Like [`Self::open`]. The layers that the cache knows are read only if [`Files::send`] needs them.
    pub fn open_with(path: &Path, cache: Option<&Cache>, progress: Progress<'_>) -> io::Result<Self> {
        Self::flatten(Archive::open(path)?, cache, progress)
    }

    /// Like [`Self::read`], with a cache as for [`Self::open_with`]. All of the stream is still copied.
    pub fn read_with(input: impl Read, cache: Option<&Cache>, progress: Progress<'_>) -> io::Result<Self> {
        Self::flatten(Archive::read(input)?, cache, progress)
    }

    fn flatten(archive: Archive, cache: Option<&Cache>, progress: Progress<'_>) -> io::Result<Self> {
        let index::Description { layers, archive_bytes, entrypoint, mut hints } = index::read(&archive)?;
        // A command or environment that is too long is refused before the layers are read.
        manifest::write(&entrypoint, &[])?;
        let (budgets, count) = (Budgets::new(archive_bytes), layers.len());
        let (mut spool, mut tree, mut unread) = (Spool::new()?, Flattened::new(&budgets), Vec::new());
        for layer in layers {
            progress(layer.number, count);
            tree.begin_layer();
            if let Some(listing) = cache.and_then(|cache| cache.get(&layer)) {
                let objects = replay_layer(&listing, &budgets, &mut tree).map_err(|it| layer.named(&it))?;
                unread.push((layer, objects));
            } else if let Some(listing) = read_layer(&layer, &archive, &budgets, &mut tree, &mut spool)?
                && let Some(cache) = cache
            {
                cache.put(&layer, &listing);
            }
        }
        let volumes = hints.volumes.iter().filter_map(|path| tree.real_path(path).transpose());
        hints.volumes = volumes.collect::<io::Result<_>>()?;
        let (entries, bytes) = tree.entries()?;
        let (id, _) = spool.add(&manifest::write(&entrypoint, &entries)?[..])?;
        let unread = (!unread.is_empty()).then(|| Unread {
            archive,
            budgets: Budgets::new(archive_bytes),
            layers: unread.into(),
        });
        Ok(Self { id, entrypoint, hints, bytes, entries, files: spool.finish(unread)? })
    }

    /// Returns the SHA-256 of its manifest. It does not depend on the archive's format or on how layers divide the files.
    pub fn id(&self) -> Hash {
        self.id
    }

    pub fn entrypoint(&self) -> &Entrypoint {
        &self.entrypoint
    }

    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    /// Returns the size of its files, and the number of its files, folders and links.
    pub fn size(&self) -> (u64, usize) {
        (self.bytes, self.entries.len())
    }

    /// Returns whether this absolute path, or a folder above it, is a symbolic link.
    pub fn has_link_in(&self, path: &Path) -> bool {
        // The entries are in depth-first order, so the search for each name continues after its parent folder.
        let mut entries = self.entries.iter();
        for (depth, name) in path.iter().skip(1).enumerate() {
            let mut inside = entries.by_ref().take_while(|it| usize::from(it.depth) >= depth);
            let found =
                inside.find(|it| usize::from(it.depth) == depth && it.name == name.as_encoded_bytes());
            match found.map(|it| &it.kind) {
                Some(Kind::Folder) => {}
                Some(Kind::Link(_)) => return true,
                Some(Kind::File { .. }) | None => return false,
            }
        }
        false
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Installs it in a store on this machine, as a node would.
    pub fn install(&self, store: &Store, permit: Permit<'_>) -> io::Result<()> {
        let mut needs = store.receive(&self.id, 0, &[], permit)?;
        while !needs.wanted.is_empty() {
            needs = store.receive(&self.id, needs.cursor, &self.files.send(&needs.wanted)?, permit)?;
        }
        store
            .install(&self.id, permit)?
            .map(drop)
            .ok_or_else(|| invalid("its files were damaged on this disk"))
    }
}
