//! Which slot holds a root file system, told by its verity superblock and the top of its hash tree, and which one runs.
//! The kernel verifies the rest block by block as it is read; [`verify`] does all of it at once.

use std::fs::{self, File};
use std::io;
use std::path::Path;

pub(crate) use base16ct::lower::encode_string as hex;
use sha2::{Digest, Sha256};

use crate::Slot;
use crate::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use crate::device::Device;
use crate::disk::{BOOT_RECORD_BYTES, BootDisk, PARTITION_NAMES, parse_uevent};

/// Name of the device-mapper device with the verified root.
pub const DEVICE_NAME: &str = "orama-root";

pub(crate) const DIGEST_BYTES: usize = 32;
const DIGESTS_PER_BLOCK: u64 = VERITY_BLOCK_BYTES / DIGEST_BYTES as u64;

/// Bytes of the superblock; the rest of its block is zero.
pub(crate) const SUPERBLOCK_BYTES: usize = 512;

/// Why a partition does not hold a root file system.
#[derive(Debug, thiserror::Error)]
pub enum HoldsError {
    #[error("cannot read the partition")]
    Read(#[from] io::Error),
    #[error("partition ends before the hash tree: {have} blocks of {need}")]
    TooShort { have: u64, need: u64 },
    #[error("verity superblock disagrees: {what}")]
    Superblock { what: &'static str },
    #[error("the hash tree has a different root hash")]
    RootHash,
}

/// Why dm-verity would not read all of a partition.
#[derive(Debug, thiserror::Error)]
pub enum DamageError {
    #[error(transparent)]
    Holds(#[from] HoldsError),
    #[error("a data block does not match the root hash")]
    Data,
    #[error("a block of the hash tree is corrupt")]
    Tree,
}

/// Why there is nothing to start.
#[derive(Debug, thiserror::Error)]
#[error(
    "no slot holds the root file system {root_hash}: slot a: {}, slot b: {}",
    orama_failure::chain(a),
    orama_failure::chain(b)
)]
pub struct FindSlotError {
    root_hash: String,
    a: HoldsError,
    b: HoldsError,
}

/// Why it is not known which slot runs.
#[derive(Debug, thiserror::Error)]
pub enum RunningSlotError {
    #[error("cannot read the block devices in sysfs")]
    Sysfs(#[from] io::Error),
    #[error("no device {DEVICE_NAME} on a slot of ours")]
    Unverified,
}

/// The slot with this root file system; A when both hold it.
pub fn find_slot(disk: &BootDisk, root: &VerityRoot) -> Result<Slot, FindSlotError> {
    let holds =
        |slot| File::open(disk.rootfs(slot)).map_err(HoldsError::Read).and_then(|file| holds(&file, root));
    let Err(a) = holds(Slot::A) else { return Ok(Slot::A) };
    let Err(b) = holds(Slot::B) else { return Ok(Slot::B) };
    Err(FindSlotError { root_hash: root.root_hash.clone(), a, b })
}

/// The slot below the verified root of this system. The answer stays right when an update has written the same root
/// to the other slot.
pub fn running_slot() -> Result<Slot, RunningSlotError> {
    running_slot_in(Path::new("/sys/class/block"))
}

fn running_slot_in(block_class: &Path) -> Result<Slot, RunningSlotError> {
    Ok(running_partition(block_class)?.1)
}

/// The device name of the partition below the verified root, and its slot.
pub(crate) fn running_partition(block_class: &Path) -> Result<(String, Slot), RunningSlotError> {
    for entry in fs::read_dir(block_class)? {
        let device = entry?.path();
        let is_root =
            fs::read_to_string(device.join("dm/name")).is_ok_and(|name| name.trim_end() == DEVICE_NAME);
        if !is_root {
            continue;
        }
        for below in fs::read_dir(device.join("slaves"))? {
            let uevent = fs::read_to_string(below?.path().join("uevent"))?;
            match parse_uevent(&uevent) {
                Ok(Some((device, name))) if name == PARTITION_NAMES[1] => return Ok((device, Slot::A)),
                Ok(Some((device, name))) if name == PARTITION_NAMES[2] => return Ok((device, Slot::B)),
                _ => {}
            }
        }
    }
    Err(RunningSlotError::Unverified)
}

/// Whether the partition holds this root file system, as far as superblock and top of the tree tell.
pub fn holds(partition: &impl Device, root: &VerityRoot) -> Result<(), HoldsError> {
    let bytes = partition.bytes()?.saturating_sub(BOOT_RECORD_BYTES);
    let (have, need) = (bytes / VERITY_BLOCK_BYTES, blocks_with_tree(root.data_blocks));
    if have < need {
        return Err(HoldsError::TooShort { have, need });
    }
    let mut found = [0; SUPERBLOCK_BYTES];
    partition.read_at(&mut found, root.data_blocks * VERITY_BLOCK_BYTES)?;
    if let Some(what) = superblock_disagreement(&found, root) {
        return Err(HoldsError::Superblock { what });
    }
    // A single block of data has no tree: the root hash is its own.
    let top = if root.data_blocks == 1 { 0 } else { root.data_blocks + 1 };
    let mut block = [0; VERITY_BLOCK_BYTES as usize];
    partition.read_at(&mut block, top * VERITY_BLOCK_BYTES)?;
    let salt = found[88..][..root.salt.len() / 2].to_vec();
    if hex(&digest(&salt, &block)) == root.root_hash { Ok(()) } else { Err(HoldsError::RootHash) }
}

/// Reads every block of the root file system and of its hash tree.
pub fn verify(partition: &impl Device, root: &VerityRoot) -> Result<(), DamageError> {
    holds(partition, root)?;
    let read = |buffer: &mut [u8], offset| partition.read_at(buffer, offset);
    let (root_hash, tree) = crate::standby::tree::build(root, read).map_err(HoldsError::Read)?;
    if root_hash != root.root_hash {
        return Err(DamageError::Data);
    }
    let mut stored = vec![0; tree.len()];
    read(&mut stored, (root.data_blocks + 1) * VERITY_BLOCK_BYTES).map_err(HoldsError::Read)?;
    if stored == tree { Ok(()) } else { Err(DamageError::Tree) }
}

/// The hash of a block, version 1 of the format: salt first.
pub(crate) fn digest(salt: &[u8], block: &[u8]) -> [u8; 32] {
    Sha256::new_with_prefix(salt).chain_update(block).finalize().into()
}

/// Data, superblock and hash tree.
pub(crate) fn blocks_with_tree(data_blocks: u64) -> u64 {
    data_blocks + 1 + levels(data_blocks).iter().sum::<u64>()
}

/// Blocks of each level of the hash tree, from the top, which is how they lie on the disk.
pub(crate) fn levels(data_blocks: u64) -> Vec<u64> {
    let (mut blocks, mut levels) = (data_blocks, Vec::new());
    while blocks > 1 {
        blocks = blocks.div_ceil(DIGESTS_PER_BLOCK);
        levels.insert(0, blocks);
    }
    levels
}

/// The superblock as veritysetup writes it (cryptsetup, lib/verity/verity.c).
fn superblock_disagreement(superblock: &[u8; SUPERBLOCK_BYTES], root: &VerityRoot) -> Option<&'static str> {
    let word = |at: usize| {
        u32::from_le_bytes([superblock[at], superblock[at + 1], superblock[at + 2], superblock[at + 3]])
    };
    let blocks = u64::from(word(72)) | u64::from(word(76)) << 32;
    let salt_bytes = usize::from(u16::from_le_bytes([superblock[80], superblock[81]]));
    let salt = superblock.get(88..88 + salt_bytes).map(hex);
    let checks = [
        (&superblock[..8] == b"verity\0\0", "no superblock where the data should end"),
        (word(8) == 1 && word(12) == 1, "version"),
        (superblock[32..64].starts_with(b"sha256\0"), "hash algorithm"),
        (
            u64::from(word(64)) == VERITY_BLOCK_BYTES && u64::from(word(68)) == VERITY_BLOCK_BYTES,
            "block size",
        ),
        (blocks == root.data_blocks, "data block count"),
        (salt.as_ref() == Some(&root.salt), "salt"),
    ];
    checks.into_iter().find(|(agrees, _)| !agrees).map(|(_, what)| what)
}

#[cfg(test)]
pub(crate) mod tests;
