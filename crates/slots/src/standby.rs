//! Writes a release to the slot that does not run. The order is the point: first every boot entry but those of the running
//! system goes, and those lose their counter. Then data comes, is read back from the disk and sealed with its hash tree, and
//! only then there is an entry for it. So whatever is cut, the entries lead to complete root file systems, and one of them
//! runs already and is there to fall back to.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;

use crate::Slot;
use crate::boot_count::{Counter, parse_name, set_in};
use crate::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use crate::device::Device;
use crate::disk::{BOOT_RECORD_BYTES, BootDisk};
use crate::entries::is_bootable;
use crate::esp::{Entry, Esp, EspError};
use crate::{uki, verity};

pub(crate) mod tree;

pub use tree::superblock;

/// Boots that a new release has to prove itself.
pub(crate) const TRIES: u32 = 3;

/// The UKI on its way begins at a multiple of this.
const STAGING_ALIGNMENT_BYTES: u64 = 1 << 20;

/// Longest version in the name of an entry.
const VERSION_LIMIT_BYTES: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum ClearError {
    #[error(transparent)]
    Esp(#[from] EspError),
    #[error("no entry of the boot partition starts the running system")]
    NoEntry,
    #[error("running system is on trial, and {other} is its rollback target")]
    OnTrial { other: String },
    #[error("cannot invalidate the standby slot")]
    Slot(#[source] io::Error),
}

#[derive(Debug, thiserror::Error)]
pub enum SlotError {
    #[error("cannot use the standby slot")]
    Io(#[from] io::Error),
    #[error("standby slot is not open for writing: its boot entries were not cleared")]
    Closed,
    #[error("standby slot has {capacity} bytes, and {end} are needed")]
    TooSmall { end: u64, capacity: u64 },
}

#[derive(Debug, thiserror::Error)]
pub enum SealError {
    #[error(transparent)]
    Slot(#[from] SlotError),
    #[error("cannot read back what was written to the standby slot")]
    ReadBack(#[source] io::Error),
    #[error("standby slot has the root hash {found}, not {wanted}")]
    RootHash { found: String, wanted: String },
    #[error("hash tree on the disk is not the one that was written")]
    Tree,
}

#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error("standby slot is not sealed")]
    NotSealed,
    #[error("version {version:?} cannot be in the name of a boot entry")]
    Version { version: String },
    #[error("cannot read the new kernel image")]
    Uki(#[source] io::Error),
    #[error("new kernel image does not match the standby slot's root file system")]
    OtherRoot,
    #[error(transparent)]
    Esp(#[from] EspError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Stage {
    /// There may be boot entries for the slot.
    Closed,
    Open,
    Sealed(VerityRoot),
}

/// The slot that does not run, and the boot partition.
#[derive(Debug)]
pub struct Standby<D = File> {
    slot: D,
    esp: D,
    stage: Stage,
}

impl Standby {
    pub fn open(disk: &BootDisk, running: Slot) -> io::Result<Standby> {
        // O_EXCL: the kernel refuses a partition that is in use, which the running slot is.
        let exclusive = nix::fcntl::OFlag::O_EXCL.bits();
        let open = |path| File::options().read(true).write(true).custom_flags(exclusive).open(path);
        Ok(Standby::new(open(disk.rootfs(running.standby()))?, open(&disk.esp)?))
    }
}

impl<D: Device> Standby<D> {
    fn new(slot: D, esp: D) -> Self {
        Standby { slot, esp, stage: Stage::Closed }
    }

    /// For root data, hash tree, and the UKI on its way.
    pub fn capacity_bytes(&self) -> io::Result<u64> {
        Ok(self.slot.bytes()?.saturating_sub(BOOT_RECORD_BYTES))
    }

    /// Removes all boot entries but the running system's, which opens the slot for writing. What is in the slot stays, so
    /// that a download goes on after a reboot. The running system counts as good from now on, also when it never got well:
    /// with a counter that ran out, it would be no fallback for the new release.
    pub fn clear_entries(&mut self, running: &VerityRoot) -> Result<(), ClearError> {
        self.stage = Stage::Closed;
        let mut esp = Esp::open(&self.esp)?;
        let (mut ours, mut others) = (Vec::new(), Vec::new());
        for file in esp.files()?.into_iter().filter(is_bootable) {
            let root =
                uki::root_of(|buffer, offset| esp.read_at(&file, buffer, offset)).map_err(EspError::Read)?;
            if root.as_ref() == Some(running) { ours.push(file) } else { others.push((file, root)) }
        }
        if ours.is_empty() {
            return Err(ClearError::NoEntry);
        }
        let is_good = |file: &Entry| parse_name(&file.name).is_none();
        let starts = |root: &Option<VerityRoot>| {
            root.as_ref().is_some_and(|root| verity::holds(&self.slot, root).is_ok())
        };
        let fallback = others.iter().find(|(file, root)| is_good(file) && starts(root));
        if let Some((other, _)) = fallback
            && !ours.iter().any(is_good)
        {
            return Err(ClearError::OnTrial { other: other.name.clone() });
        }
        for (other, _) in &others {
            esp.remove(other)?;
        }
        for counted in ours.iter().filter_map(|file| parse_name(&file.name)) {
            set_in(&mut esp, &counted, Counter::Good)?;
        }
        // With the same root in both slots, the running system's entry leads to either.
        if verity::holds(&self.slot, running).is_ok() {
            let zeros = [0; verity::SUPERBLOCK_BYTES];
            let written = self.slot.write_at(&zeros, running.data_blocks * VERITY_BLOCK_BYTES);
            written.and_then(|()| self.slot.sync()).map_err(ClearError::Slot)?;
        }
        self.stage = Stage::Open;
        Ok(())
    }

    /// The root file system's data begins at 0, the UKI at [`uki_offset`].
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), SlotError> {
        self.check_end(offset.saturating_add(buffer.len() as u64))?;
        Ok(self.slot.read_at(buffer, offset)?)
    }

    pub fn write_at(&self, bytes: &[u8], offset: u64) -> Result<(), SlotError> {
        if self.stage != Stage::Open {
            return Err(SlotError::Closed);
        }
        self.check_end(offset.saturating_add(bytes.len() as u64))?;
        Ok(self.slot.write_at(bytes, offset)?)
    }

    /// What was written survives a power cut.
    pub fn sync(&self) -> Result<(), SlotError> {
        Ok(self.slot.sync()?)
    }

    fn check_end(&self, end: u64) -> Result<(), SlotError> {
        let capacity = self.capacity_bytes()?;
        if end > capacity { Err(SlotError::TooSmall { end, capacity }) } else { Ok(()) }
    }

    /// Reads the root data back from the disk and, when it has this root hash, writes tree and superblock. From then on
    /// nothing can be written before the entries are cleared again.
    pub fn seal(&mut self, root: &VerityRoot) -> Result<(), SealError> {
        if self.stage != Stage::Open {
            return Err(SlotError::Closed.into());
        }
        self.check_end(verity::blocks_with_tree(root.data_blocks) * VERITY_BLOCK_BYTES)?;
        self.sync()?;
        let read = |buffer: &mut [u8], offset| self.slot.read_at(buffer, offset);
        let (found, tree) = tree::build(root, read).map_err(SealError::ReadBack)?;
        if found != root.root_hash {
            return Err(SealError::RootHash { found, wanted: root.root_hash.clone() });
        }
        let superblock_at = root.data_blocks * VERITY_BLOCK_BYTES;
        let tree_at = superblock_at + VERITY_BLOCK_BYTES;
        self.slot.write_at(&tree, tree_at).map_err(SlotError::Io)?;
        self.sync()?;
        let mut written = vec![0; tree.len()];
        self.slot.read_at(&mut written, tree_at).map_err(SealError::ReadBack)?;
        if written != tree {
            return Err(SealError::Tree);
        }
        let mut block = [0; VERITY_BLOCK_BYTES as usize];
        block[..verity::SUPERBLOCK_BYTES].copy_from_slice(&superblock(root));
        self.slot.write_at(&block, superblock_at).map_err(SlotError::Io)?;
        self.sync()?;
        self.stage = Stage::Sealed(root.clone());
        Ok(())
    }

    /// Gives the sealed slot a boot entry with three tries: the UKI that was written to [`uki_offset`]. Returns the entry's
    /// name without counter and `.efi`.
    pub fn install(&mut self, version: &str, bytes: u32, sha256: &[u8; 32]) -> Result<String, InstallError> {
        let Stage::Sealed(root) = &self.stage else { return Err(InstallError::NotSealed) };
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'~' | b'_');
        if !(1..=VERSION_LIMIT_BYTES).contains(&version.len()) || !version.bytes().all(plain) {
            return Err(InstallError::Version { version: version.into() });
        }
        let start = uki_offset(root);
        let staged = |buffer: &mut [u8], offset: u64| {
            let end = offset.saturating_add(buffer.len() as u64);
            if end > bytes.into() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.slot.read_at(buffer, start + offset)
        };
        if uki::root_of(staged).map_err(InstallError::Uki)?.as_ref() != Some(root) {
            return Err(InstallError::OtherRoot);
        }
        let name = format!("oramaos-{version}-{}", &root.root_hash[..8]);
        Esp::open(&self.esp)?.add(&format!("{name}+{TRIES}.efi"), bytes, sha256, staged)?;
        self.stage = Stage::Closed;
        Ok(name)
    }
}

/// Where the UKI of a release waits in the standby slot until it is installed: behind the place of the hash tree.
pub fn uki_offset(root: &VerityRoot) -> u64 {
    (verity::blocks_with_tree(root.data_blocks) * VERITY_BLOCK_BYTES)
        .next_multiple_of(STAGING_ALIGNMENT_BYTES)
}

#[cfg(test)]
pub(crate) mod tests;
