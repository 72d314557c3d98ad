//! The data volume: a `DirectoryVolume` on the simulated disk, which takes time as cryptsetup does, and whose files the
//! driver moves to the image's mount point.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use orama_keyshare::VolumeKey;
use orama_sim::calls::{Request, call};
use orama_sim::image::{DATA, SEALED};
use orama_sim::machine::VOLUME;
use orama_volume::{
    CloseError, DataVolume, DirectoryVolume, EarlyState, FilesystemError, FormatError, Held, KeySlotError,
    LeaveError, MacKey, MountError, OpenError, Probe, ProbeError, SealedRecord, WriteStateError,
};

/// Before and after the effect of each run of cryptsetup, so that others can come between.
const PAUSE: Duration = Duration::from_millis(15);

pub struct Partition {
    header: DirectoryVolume,
    is_open: AtomicBool,
}

impl Partition {
    pub fn at(folder: &Path) -> io::Result<Self> {
        Ok(Self { header: DirectoryVolume::power_on(folder)?, is_open: AtomicBool::new(false) })
    }
}

fn slowly<T>(work: impl FnOnce() -> T) -> T {
    std::thread::sleep(PAUSE);
    let done = work();
    std::thread::sleep(PAUSE);
    done
}

fn count_write(token: &Path) {
    call(&Request::HeaderWritten { bytes: token.metadata().map_or(0, |file| file.len()) })
}

/// A `DirectoryVolume` does not sync what it removes, nor its new file system.
fn sync_partition() {
    std::fs::File::open(DATA).and_then(|folder| folder.sync_all()).expect("the partition exists");
}

impl DataVolume for Partition {
    fn probe(&self) -> Result<Probe, ProbeError> {
        self.header.probe()
    }

    fn format(&self, key: &VolumeKey) -> Result<[u8; 16], FormatError> {
        slowly(|| self.header.format(key))
    }

    fn test_key(&self, key: &VolumeKey) -> Result<(), OpenError> {
        slowly(|| self.header.test_key(key))
    }

    fn open(&self, key: &VolumeKey) -> Result<(), OpenError> {
        slowly(|| self.header.open(key)).map(|()| self.is_open.store(true, Ordering::Relaxed))
    }

    fn add_key(&self, current: &VolumeKey, new: &VolumeKey) -> Result<(), KeySlotError> {
        slowly(|| self.header.add_key(current, new))
    }

    fn retire_other_keys(&self, key: &VolumeKey, tolerated: usize) -> Result<(), KeySlotError> {
        slowly(|| self.header.retire_other_keys(key, tolerated))
    }

    fn make_filesystem(&self) -> Result<(), FilesystemError> {
        slowly(|| self.header.make_filesystem().map(|()| sync_partition()))
    }

    fn mount(&self) -> Result<(), MountError> {
        if !self.is_open.load(Ordering::Relaxed) {
            return Err(MountError::NotOpen { device: SEALED.into() });
        }
        slowly(|| call::<()>(&Request::Mount));
        Ok(())
    }

    fn unmount_and_close(&self) -> Result<(), CloseError> {
        slowly(|| {
            nix::unistd::sync();
            call::<()>(&Request::Unmount);
            self.is_open.store(false, Ordering::Relaxed);
            self.header.unmount_and_close()
        })
    }

    fn write_early_state(&self, state: &EarlyState, mac_key: &MacKey) -> Result<(), WriteStateError> {
        slowly(|| {
            self.header.write_early_state(state, mac_key).map(|()| count_write(&self.header.token_path()))
        })
    }

    fn read_held(&self) -> Result<Option<(Held, SealedRecord)>, ProbeError> {
        self.header.read_held()
    }

    fn write_held(&self, held: &Held, mac_key: &MacKey) -> Result<(), WriteStateError> {
        slowly(|| self.header.write_held(held, mac_key).map(|()| count_write(&self.header.held_path())))
    }

    fn mark_leaving(&self) -> Result<(), LeaveError> {
        slowly(|| self.header.mark_leaving())
    }

    fn erase(&self) -> Result<(), LeaveError> {
        slowly(|| self.header.erase().map(|()| sync_partition()))
    }

    fn root(&self) -> &Path {
        Path::new(VOLUME)
    }
}
