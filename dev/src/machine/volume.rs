//! The data volume without device-mapper: the real LUKS2 header, and behind it an ext4 that is not encrypted. It is mounted
//! only after cryptsetup has accepted the key. It has no quotas, which many host kernels lack.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::mount::umount;
use orama_keyshare::VolumeKey;
use orama_volume::{
    CloseError, DataVolume, EarlyState, FilesystemError, FormatError, Held, KeySlotError, LeaveError,
    LuksVolume, MacKey, MountError, OpenError, Probe, ProbeError, Programs, SealedRecord, WriteStateError,
};

pub struct PlainVolume {
    header: LuksVolume,
    device: PathBuf,
    is_open: AtomicBool,
}

impl PlainVolume {
    pub fn new(header: LuksVolume, device: PathBuf) -> Self {
        Self { header, device, is_open: AtomicBool::new(false) }
    }

    fn is_mounted(&self) -> io::Result<bool> {
        Ok(self.root().metadata()?.dev() == self.device.metadata()?.rdev())
    }

    fn names(&self) -> (String, String) {
        (self.device.display().to_string(), self.root().display().to_string())
    }
}

impl DataVolume for PlainVolume {
    fn open(&self, key: &VolumeKey) -> Result<(), OpenError> {
        self.header.test_key(key)?;
        self.is_open.store(true, Ordering::SeqCst);
        Ok(())
    }

    fn make_filesystem(&self) -> Result<(), FilesystemError> {
        let (device, _) = self.names();
        if !self.is_open.load(Ordering::SeqCst) {
            return Err(FilesystemError::NotOpen { device });
        }
        let mut mkfs = Command::new(Programs::default().mkfs_ext4);
        super::output(mkfs.args(["-F", "-q", "-t", "ext4", "-b", "4096", "-m", "1", &device]))
            .map(drop)
            .map_err(|error| FilesystemError::Write { device, source: io::Error::other(error.to_string()) })
    }

    fn mount(&self) -> Result<(), MountError> {
        let (device, root) = self.names();
        if !self.is_open.load(Ordering::SeqCst) {
            return Err(MountError::NotOpen { device });
        }
        if self.is_mounted().map_err(MountError::MountTable)? {
            return Ok(());
        }
        orama_volume::mount_checked(&self.device, self.root(), "").map_err(|source| MountError::Mount {
            device,
            root,
            source,
        })
    }

    fn scrub(&self) -> io::Result<Vec<String>> {
        let (header, superblock) =
            (self.header.scrub_header(), orama_volume::scrub_superblock(&self.device, self.root()));
        Ok(header?.into_iter().chain(superblock?).collect())
    }

    fn unmount_and_close(&self) -> Result<(), CloseError> {
        if self.is_mounted().map_err(CloseError::MountTable)? {
            umount(self.root())
                .map_err(|errno| CloseError::Unmount { root: self.names().1, source: errno.into() })?;
        }
        self.is_open.store(false, Ordering::SeqCst);
        Ok(())
    }

    fn probe(&self) -> Result<Probe, ProbeError> {
        self.header.probe()
    }

    fn format(&self, key: &VolumeKey) -> Result<[u8; 16], FormatError> {
        self.header.format(key)
    }

    fn test_key(&self, key: &VolumeKey) -> Result<(), OpenError> {
        self.header.test_key(key)
    }

    fn add_key(&self, current: &VolumeKey, new: &VolumeKey) -> Result<(), KeySlotError> {
        self.header.add_key(current, new)
    }

    fn retire_other_keys(&self, key: &VolumeKey, tolerated: usize) -> Result<(), KeySlotError> {
        self.header.retire_other_keys(key, tolerated)
    }

    fn bind_to(&self, key: &VolumeKey) {
        self.header.bind_to(key);
    }

    fn write_early_state(&self, state: &EarlyState, mac_key: &MacKey) -> Result<(), WriteStateError> {
        self.header.write_early_state(state, mac_key)
    }

    fn read_held(&self) -> Result<Option<(Held, SealedRecord)>, ProbeError> {
        self.header.read_held()
    }

    fn write_held(&self, held: &Held, mac_key: &MacKey) -> Result<(), WriteStateError> {
        self.header.write_held(held, mac_key)
    }

    fn mark_leaving(&self) -> Result<(), LeaveError> {
        self.header.mark_leaving()
    }

    fn erase(&self) -> Result<(), LeaveError> {
        self.header.erase()
    }

    fn root(&self) -> &Path {
        self.header.root()
    }
}
