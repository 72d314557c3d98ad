//! Reads what Docker, Podman, buildah and skopeo write, and flattens it. It needs no root: the files' contents go into
//! one temporary file, and their names and modes only into the manifest.

mod archive;
mod budget;
mod index;
mod layers;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};
use std::path::Path;

use orama_policy::Entrypoint;
use orama_protocol::images::Wanted;

use self::archive::Archive;
use self::budget::Budgets;
use self::layers::Flattened;
use crate::pack::{self, Source};
use crate::{BYTES_MAX, ENTRIES_MAX, Hash, Permit, Store, hash_blocks, invalid, manifest};

/// A flattened image.
pub struct Image {
    id: Hash,
    entrypoint: Entrypoint,
    hints: Hints,
    bytes: u64,
    entries: usize,
    files: Files,
}

/// The objects of an image, in a temporary file.
pub struct Files {
    contents: File,
    /// The offset and the size of each object in `contents`.
    objects: BTreeMap<Hash, (u64, u64)>,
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
}

/// Gets the number of the layer that is read next, from 1, and the number of layers.
pub type Progress<'a> = &'a dyn Fn(usize, usize);

/// The temporary file with the contents, while it is written.
struct Spool {
    file: BufWriter<File>,
    length: u64,
    objects: BTreeMap<Hash, (u64, u64)>,
}

impl Spool {
    fn new() -> io::Result<Self> {
        let file = BufWriter::with_capacity(1 << 20, tempfile::tempfile().map_err(no_room)?);
        Ok(Self { file, length: 0, objects: BTreeMap::new() })
    }

    fn finish(self) -> io::Result<Files> {
        let contents = self.file.into_inner().map_err(|error| no_room(error.into_error()))?;
        Ok(Files { contents, objects: self.objects })
    }

    fn add(&mut self, content: impl Read) -> io::Result<(Hash, u64)> {
        let start = self.length;
        let object = hash_blocks(content, |block| {
            self.length += block.len() as u64;
            self.file.write_all(block).map_err(no_room)
        })?;
        self.objects.insert(object, (start, self.length - start));
        Ok((object, self.length - start))
    }
}

fn no_room(error: io::Error) -> io::Error {
    let folder = std::env::temp_dir();
    io::Error::other(format!("cannot write to {}: {error}; set TMPDIR to another folder", folder.display()))
}

impl Files {
    /// Reads the frames of an [`Export`](crate::Export) of that image, to their end.
    pub fn of_export(input: impl Read, image: Hash) -> io::Result<Self> {
        let (mut input, mut spool) = (BufReader::new(zstd::Decoder::new(input)?), Spool::new()?);
        for count in 0.. {
            if input.fill_buf()?.is_empty() {
                break;
            }
            let mut size = [0; 8];
            input.read_exact(&mut size)?;
            let size = u64::from_le_bytes(size);
            if count > ENTRIES_MAX
                || spool.length.saturating_add(size) > BYTES_MAX + manifest::MANIFEST_BYTES_MAX
            {
                return Err(invalid("it is larger than any image"));
            }
            if spool.add((&mut input).take(size))?.1 != size {
                return Err(invalid("it is truncated"));
            }
        }
        if spool.objects.contains_key(&image) { spool.finish() } else { Err(invalid("it is another image")) }
    }

    /// Returns a pack with as much as fits of the wanted objects.
    pub fn send(&self, wanted: &[Wanted]) -> io::Result<Vec<u8>> {
        pack::write(wanted, |object| {
            let lacking = || invalid(format!("the image has no file {object}"));
            let (start, size) = *self.objects.get(object).ok_or_else(lacking)?;
            Ok(Some(Source { file: self.contents.try_clone()?, start, size }))
        })
    }
}

impl Image {
    /// Reads a folder or an archive.
    pub fn open(path: &Path, progress: Progress<'_>) -> io::Result<Self> {
        Self::flatten(&Archive::open(path)?, progress)
    }

    /// Reads an archive from a stream.
    pub fn read(input: impl Read, progress: Progress<'_>) -> io::Result<Self> {
        Self::flatten(&Archive::read(input)?, progress)
    }

    fn flatten(archive: &Archive, progress: Progress<'_>) -> io::Result<Self> {
        let index::Listing { layers, archive_bytes, entrypoint, mut hints } = index::read(archive)?;
        // A command or environment that is too long is refused before the layers are read.
        manifest::write(&entrypoint, &[])?;
        let budgets = Budgets::new(archive_bytes);
        let (mut spool, mut tree) = (Spool::new()?, Flattened::new(&budgets));
        for (number, layer) in (1..).zip(&layers) {
            progress(number, layers.len());
            let named = |error: io::Error| io::Error::new(error.kind(), format!("layer {number}: {error}"));
            layer.read(archive, &budgets.layers, |input| tree.apply(input, &mut spool)).map_err(named)?;
        }
        let volumes = hints.volumes.iter().filter_map(|path| tree.real_path(path).transpose());
        hints.volumes = volumes.collect::<io::Result<_>>()?;
        let (entries, bytes) = tree.entries()?;
        let (id, _) = spool.add(&manifest::write(&entrypoint, &entries)?[..])?;
        Ok(Self { id, entrypoint, hints, bytes, entries: entries.len(), files: spool.finish()? })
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
        (self.bytes, self.entries)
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
