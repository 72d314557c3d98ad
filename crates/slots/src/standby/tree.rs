//! The verity superblock and hash tree, byte for byte as `veritysetup format` writes them.

use std::io;

use sha2::{Digest, Sha256};

use crate::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use crate::verity::{DIGEST_BYTES, SUPERBLOCK_BYTES, digest, hex};

const BLOCK: usize = VERITY_BLOCK_BYTES as usize;

/// How much is read at a time: 1 MiB.
const BLOCKS_AT_ONCE: u64 = 256;

/// The root hash, and the tree from its top: a hundredth of the data in size.
pub(crate) fn build(
    root: &VerityRoot,
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
) -> io::Result<(String, Vec<u8>)> {
    let salt = bytes_of(&root.salt);
    let mut digests = Vec::new();
    let mut buffer = vec![0; BLOCK * BLOCKS_AT_ONCE as usize];
    for first in (0..root.data_blocks).step_by(BLOCKS_AT_ONCE as usize) {
        let part = &mut buffer[..BLOCK * BLOCKS_AT_ONCE.min(root.data_blocks - first) as usize];
        read(part, first * VERITY_BLOCK_BYTES)?;
        part.chunks(BLOCK).for_each(|block| digests.extend(digest(&salt, block)));
    }
    let mut tree = Vec::new();
    while digests.len() > DIGEST_BYTES {
        digests.resize(digests.len().next_multiple_of(BLOCK), 0);
        let above = digests.chunks(BLOCK).flat_map(|block| digest(&salt, block)).collect();
        tree.splice(0..0, std::mem::replace(&mut digests, above));
    }
    Ok((hex(&digests), tree))
}

/// The 512 bytes behind the data. See `struct verity_sb` in cryptsetup, lib/verity/verity.c.
pub fn superblock(root: &VerityRoot) -> [u8; SUPERBLOCK_BYTES] {
    let salt = bytes_of(&root.salt);
    let mut block = [0; SUPERBLOCK_BYTES];
    block[..6].copy_from_slice(b"verity");
    block[8] = 1;
    block[12] = 1;
    block[16..32].copy_from_slice(&uuid(&root.salt));
    block[32..38].copy_from_slice(b"sha256");
    block[64..68].copy_from_slice(&(BLOCK as u32).to_le_bytes());
    block[68..72].copy_from_slice(&(BLOCK as u32).to_le_bytes());
    block[72..80].copy_from_slice(&root.data_blocks.to_le_bytes());
    block[80..82].copy_from_slice(&(salt.len() as u16).to_le_bytes());
    block[88..88 + salt.len()].copy_from_slice(&salt);
    block
}

/// What the image builder gives: nobody reads it, but so a slot is the same however it was written.
fn uuid(salt: &str) -> [u8; 16] {
    let mut uuid = [0; 16];
    uuid.copy_from_slice(&Sha256::digest(format!("verity:{salt}"))[..16]);
    uuid[6] = uuid[6] & 0x0f | 0x40;
    uuid[8] = uuid[8] & 0x3f | 0x80;
    uuid
}

/// A salt that the command line's parser has passed.
fn bytes_of(hex: &str) -> Vec<u8> {
    base16ct::mixed::decode_vec(hex).unwrap_or_default()
}
