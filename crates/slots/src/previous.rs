//! Lists a folder of the release that ran before this one, from the standby slot and without mounting it.
//! Every block is verified against the root hash in that release's boot entry before it is parsed.

mod squashfs;

use std::fs::File;
use std::io;

pub use self::squashfs::{list_folder as list_root_folder, read_file as read_root_file};
use crate::boot_count::parse_name;
use crate::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use crate::device::Device;
use crate::disk::BootDisk;
use crate::esp::{Esp, EspError};
use crate::verity::{DIGEST_BYTES, digest, hex, levels};
use crate::{Slot, uki};

const BLOCK: usize = VERITY_BLOCK_BYTES as usize;
const DIGESTS_PER_BLOCK: u64 = (BLOCK / DIGEST_BYTES) as u64;

#[derive(Debug, thiserror::Error)]
pub enum PreviousError {
    #[error("cannot open a partition of the boot disk")]
    Open(#[source] io::Error),
    #[error(transparent)]
    Esp(#[from] EspError),
    #[error("cannot read {path} in slot {slot}")]
    Read {
        path: String,
        slot: Slot,
        #[source]
        source: io::Error,
    },
}

/// The names in a folder. `None` if no other release has passed its trial. `running` is this release's slot and root hash.
pub fn list_folder(
    disk: &BootDisk,
    running: (Slot, &str),
    path: &str,
) -> Result<Option<Vec<String>>, PreviousError> {
    look_up(disk, running, path, squashfs::list_folder)
}

fn look_up<T>(
    disk: &BootDisk,
    running: (Slot, &str),
    path: &str,
    parse: fn(squashfs::Read<'_>, &str) -> io::Result<T>,
) -> Result<Option<T>, PreviousError> {
    let esp = File::open(&disk.esp).map_err(PreviousError::Open)?;
    let Some(root) = other_root(&esp, running.1)? else { return Ok(None) };
    let slot = running.0.standby();
    let partition = File::open(disk.rootfs(slot)).map_err(PreviousError::Open)?;
    let read = |buffer: &mut [u8], offset| read_verified(&partition, &root, buffer, offset);
    let content = parse(&read, path);
    content.map(Some).map_err(|source| PreviousError::Read { path: path.into(), slot, source })
}

fn other_root(device: &impl Device, running_hash: &str) -> Result<Option<VerityRoot>, EspError> {
    let esp = Esp::open(device)?;
    for file in esp.files()? {
        if !file.name.ends_with(".efi") || parse_name(&file.name).is_some() {
            continue;
        }
        let root = uki::root_of(|buffer, offset| esp.read_at(&file, buffer, offset));
        if let Some(root) = root.map_err(EspError::Read)?.filter(|root| root.root_hash != running_hash) {
            return Ok(Some(root));
        }
    }
    Ok(None)
}

fn read_verified(slot: &impl Device, root: &VerityRoot, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let (mut rest, mut at) = (buffer, offset);
    while !rest.is_empty() {
        let (block, inside) = (verified_block(slot, root, at / VERITY_BLOCK_BYTES)?, at as usize % BLOCK);
        let (part, behind) = rest.split_at_mut(rest.len().min(BLOCK - inside));
        part.copy_from_slice(&block[inside..][..part.len()]);
        (at, rest) = (at + part.len() as u64, behind);
    }
    Ok(())
}

/// Follows the hash tree from a data block up to the root hash, as dm-verity does.
fn verified_block(slot: &impl Device, root: &VerityRoot, number: u64) -> io::Result<Vec<u8>> {
    if number >= root.data_blocks {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let read = |number: u64| {
        let mut block = vec![0; BLOCK];
        slot.read_at(&mut block, number * VERITY_BLOCK_BYTES).map(|()| block)
    };
    let mismatch = || io::Error::other(format!("block {number} does not match the root hash"));
    let salt = base16ct::mixed::decode_vec(&root.salt).map_err(|_| mismatch())?;
    let (data, levels) = (read(number)?, levels(root.data_blocks));
    let (mut hash, mut index) = (digest(&salt, &data), number);
    // The levels follow the superblock, top first.
    let mut level_start = root.data_blocks + 1 + levels.iter().sum::<u64>();
    for blocks in levels.iter().rev() {
        level_start -= blocks;
        let hashes = read(level_start + index / DIGESTS_PER_BLOCK)?;
        if hashes[(index % DIGESTS_PER_BLOCK) as usize * DIGEST_BYTES..][..DIGEST_BYTES] != hash {
            return Err(mismatch());
        }
        (hash, index) = (digest(&salt, &hashes), index / DIGESTS_PER_BLOCK);
    }
    if hex(&hash) == root.root_hash { Ok(data) } else { Err(mismatch()) }
}

#[cfg(test)]
mod tests;
