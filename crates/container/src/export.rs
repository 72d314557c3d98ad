//! An image as a backup holds it: zstd frames, which together have the manifest and then each distinct file that is not
//! empty. Each follows its size, in eight bytes with the lowest first.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use orama_protocol::images::PACK_BYTES;
use sha2::{Digest as _, Sha256};

use crate::manifest::{Kind, Reader};
use crate::{Hash, Store, invalid, pack};

/// It keeps no file open between frames, so a slow reader does not keep the volume from being closed.
pub struct Export {
    store: Store,
    image: Hash,
    /// The position of the next entry in the manifest.
    cursor: u64,
    /// The object that is being written, how many of its bytes are, and their hash.
    open: Option<(Hash, u64, Sha256)>,
    seen: HashSet<[u8; 16]>,
}

impl Export {
    pub fn new(store: Store, image: Hash) -> Self {
        Self { store, image, cursor: 0, open: Some((image, 0, Sha256::new())), seen: HashSet::new() }
    }

    /// Returns `None` after the last frame. It fails at a file that is missing or damaged.
    pub fn next_frame(&mut self) -> io::Result<Option<Vec<u8>>> {
        let (mut manifest, mut plain) = (Reader::open(&self.store.object(&self.image))?, Vec::new());
        manifest.skip_to(self.cursor)?;
        while plain.len() < PACK_BYTES {
            if self.open.is_some() {
                self.copy(&mut plain)?;
                continue;
            }
            let Some(entry) = manifest.next_entry()? else { break };
            if let Kind::File { size: 1.., sha256 } = entry.kind
                && sha256.first_chunk().is_some_and(|start| self.seen.insert(*start))
            {
                self.open = Some((Hash::from_bytes(sha256), 0, Sha256::new()));
            }
        }
        self.cursor = manifest.position();
        (!plain.is_empty()).then(|| zstd::bulk::compress(&plain, pack::LEVEL)).transpose()
    }

    fn copy(&mut self, plain: &mut Vec<u8>) -> io::Result<()> {
        let Some((object, offset, mut hasher)) = self.open.take() else { return Ok(()) };
        let file = File::open(self.store.object(&object))?;
        let (size, room) = (file.metadata()?.len(), PACK_BYTES - plain.len());
        if offset == 0 {
            plain.extend(size.to_le_bytes());
        }
        let (at, length) = (plain.len(), size.saturating_sub(offset).min(room as u64));
        plain.resize(at + length as usize, 0);
        file.read_exact_at(&mut plain[at..], offset)?;
        hasher.update(&plain[at..]);
        if offset + length < size {
            self.open = Some((object, offset + length, hasher));
        } else if Hash::from_bytes(hasher.finalize().into()) != object {
            // This deletes the damaged object, so that the next deployment sends it again.
            self.store.keep_if_whole(&object, &|_, _| Ok(()))?;
            return Err(invalid(format!("the file {object} is damaged")));
        }
        Ok(())
    }
}
