//! The whole content of a release in memory, as its stream: for who makes or checks releases.

use sha2::{Digest, Sha256};

use crate::stream::Layout;
use crate::{Hash, ReadAt, Root};

const BLOCK_BYTES: usize = 4096;
/// What the kernel's command line in a UKI names the verified root with.
const VERITY_WORD: &[u8] = b"orama.verity=";

pub struct Content {
    pub layout: Layout,
    /// Zeros between the root and the UKI.
    stream: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub enum VerityError {
    #[error("the UKI names no verified root (orama.verity=) on its command line")]
    Missing,
    #[error("the UKI names {0:?} as its verified root, which is not <root hash>:<salt>:<data blocks>")]
    Malformed(String),
}

impl Content {
    /// `root` is the file system's data without the verity tree.
    pub fn new(root: Vec<u8>, uki: &[u8]) -> Self {
        let layout = Layout { root_bytes: root.len() as u64, uki_bytes: uki.len() as u64 };
        let mut stream = root;
        stream.reserve_exact(layout.end() as usize - stream.len());
        stream.resize(layout.uki_at() as usize, 0);
        stream.extend_from_slice(uki);
        Self { layout, stream }
    }

    /// A stream that a recipe made.
    pub(crate) fn from_stream(layout: Layout, stream: Vec<u8>) -> Self {
        debug_assert_eq!(stream.len() as u64, layout.end());
        Self { layout, stream }
    }

    pub fn stream(&self) -> &[u8] {
        &self.stream
    }

    pub fn chunk(&self, index: usize) -> &[u8] {
        let chunk = self.layout.chunk(index);
        &self.stream[chunk.start as usize..chunk.end as usize]
    }

    pub fn root(&self) -> &[u8] {
        &self.stream[..self.layout.root_bytes as usize]
    }

    pub fn uki(&self) -> &[u8] {
        &self.stream[self.layout.uki_at() as usize..]
    }

    /// The root hash that dm-verity will compute with this salt (format 1: it comes first).
    pub fn root_hash(&self, salt: &[u8]) -> Hash {
        let level = |blocks: &[u8]| -> Vec<u8> {
            let hash = |block| Sha256::new().chain_update(salt).chain_update(block).finalize();
            blocks.as_chunks::<BLOCK_BYTES>().0.iter().flat_map(hash).collect()
        };
        let mut hashes = level(self.root());
        while hashes.len() > 32 {
            hashes.resize(hashes.len().next_multiple_of(BLOCK_BYTES), 0);
            hashes = level(&hashes);
        }
        Hash::from_bytes(hashes.try_into().unwrap_or_default())
    }

    /// That this is the data which a verified root stands for.
    pub fn has_root(&self, root: &Root) -> bool {
        self.root_hash(&salt_bytes(&root.salt)) == root.root_hash
    }
}

impl ReadAt for Content {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> std::io::Result<()> {
        self.stream.read_exact_at(buffer, offset)
    }
}

/// The verified root that a UKI boots. Programs in it may have the word too, without a value.
pub fn verity_of(uki: &[u8]) -> Result<Root, VerityError> {
    let mut malformed = None;
    let places = uki.windows(VERITY_WORD.len()).enumerate().filter(|(_, word)| *word == VERITY_WORD);
    for (at, word) in places {
        let value = &uki[at + word.len()..];
        let end = value.iter().take(256).take_while(|byte| byte.is_ascii_graphic()).count();
        let text = String::from_utf8_lossy(&value[..end]).into_owned();
        match parse_verity(&text) {
            Some(root) => return Ok(root),
            None => malformed = malformed.or(Some(text)),
        }
    }
    Err(malformed.map_or(VerityError::Missing, VerityError::Malformed))
}

fn parse_verity(text: &str) -> Option<Root> {
    let mut parts = text.split(':');
    let root_hash = parts.next()?.parse().ok()?;
    let salt = parts.next()?.to_owned();
    let data_blocks = parts.next()?.parse().ok()?;
    parts.next().is_none().then_some(Root { root_hash, salt, data_blocks })
}

/// Bytes of a salt that a manifest has checked.
fn salt_bytes(salt: &str) -> Vec<u8> {
    base16ct::mixed::decode_vec(salt).unwrap_or_default()
}
