//! The contents of an image's files, which wait in one temporary file until a node wants them. A layer whose listing came
//! from the cache is read, and verified, only when a node wants a file of it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};

use orama_protocol::images::Wanted;

use super::archive::Archive;
use super::budget::Budgets;
use super::index::Layer;
use super::{listing, no_room};
use crate::pack::{self, Source};
use crate::store::short;
use crate::{BYTES_MAX, ENTRIES_MAX, Hash, hash_blocks, invalid, manifest};

/// The objects of an image.
pub struct Files {
    spool: RefCell<Spool>,
    unread: Option<Unread>,
}

/// The layers that have not been read.
pub(super) struct Unread {
    pub archive: Archive,
    /// The replays have used up others. These bound layers that are not what their digests claim.
    pub budgets: Budgets,
    /// Each has the [`short`] names of its objects.
    pub layers: RefCell<Vec<(Layer, Vec<u64>)>>,
}

/// The temporary file with the contents.
pub(super) struct Spool {
    file: BufWriter<File>,
    length: u64,
    /// The offset and the size of each object in `file`.
    objects: BTreeMap<Hash, (u64, u64)>,
}

impl Spool {
    pub fn new() -> io::Result<Self> {
        let file = BufWriter::with_capacity(1 << 20, tempfile::tempfile().map_err(no_room)?);
        Ok(Self { file, length: 0, objects: BTreeMap::new() })
    }

    pub fn add(&mut self, content: impl Read) -> io::Result<(Hash, u64)> {
        let start = self.length;
        let object = hash_blocks(content, |block| {
            self.length += block.len() as u64;
            self.file.write_all(block).map_err(no_room)
        })?;
        self.objects.insert(object, (start, self.length - start));
        Ok((object, self.length - start))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush().map_err(no_room)
    }

    pub fn finish(mut self, unread: Option<Unread>) -> io::Result<Files> {
        self.flush()?;
        Ok(Files { spool: RefCell::new(self), unread })
    }
}

impl Unread {
    /// Reads the highest layer that may have the object. Returns false if there is none.
    fn read_layer_with(&self, object: &Hash, spool: &mut Spool) -> io::Result<bool> {
        let (mut layers, name) = (self.layers.borrow_mut(), short(object));
        let Some(index) = layers.iter().rposition(|(_, objects)| objects.contains(&name)) else {
            return Ok(false);
        };
        let Self { archive, budgets, .. } = self;
        let (layer, _) = &layers[index];
        let read =
            layer.read(archive, &budgets.layers, |input| listing::read(input, budgets, spool, |_| Ok(())));
        read.and(spool.flush())?;
        layers.remove(index);
        Ok(true)
    }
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
        if spool.objects.contains_key(&image) {
            spool.finish(None)
        } else {
            Err(invalid("it is another image"))
        }
    }

    /// Returns a pack with as much as fits of the wanted objects.
    pub fn send(&self, wanted: &[Wanted]) -> io::Result<Vec<u8>> {
        pack::write(wanted, |object| self.find(object).map(Some))
    }

    fn find(&self, object: &Hash) -> io::Result<Source> {
        let mut spool = self.spool.borrow_mut();
        loop {
            if let Some(&(start, size)) = spool.objects.get(object) {
                return Ok(Source { file: spool.file.get_ref().try_clone()?, start, size });
            }
            let has_read = match &self.unread {
                Some(unread) => unread.read_layer_with(object, &mut spool)?,
                None => false,
            };
            if !has_read {
                return Err(invalid(format!("the image has no file {object}")));
            }
        }
    }
}
