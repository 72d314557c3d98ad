//! A machine's data partition as the driver reads it, whether the machine is on or off.

use orama_keyshare::VolumeKey;
use orama_volume::{DataVolume as _, DirectoryVolume, EarlyState, Held, Probe};

use super::{Machine, VOLUME};
use crate::image::{DATA, SEALED};
use crate::raft::{Logs, Raft};

pub enum Header {
    Blank,
    Unfinished,
    Leaving,
    Damaged(String),
    Enrolled(Box<EarlyState>),
}

/// Writes of the header's two tokens, since the machine was made.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeaderWrites {
    pub count: u64,
    pub bytes: u64,
}

/// A provider's copy of the whole disk.
pub struct Snapshot {
    files: orama_sim_kernel::Snapshot,
    logs: Logs,
    is_mounted: bool,
}

impl Machine {
    pub fn snapshot(&self, raft: &Raft) -> Snapshot {
        let host = &self.0.host;
        Snapshot { files: host.snapshot(), logs: raft.snapshot(host), is_mounted: self.0.is_mounted.get() }
    }

    /// Restores the disk from the snapshot, and leaves the machine off.
    pub fn restore(&self, snapshot: Snapshot, raft: &Raft) {
        self.0.host.restore(snapshot.files);
        raft.restore(snapshot.logs);
        self.0.is_mounted.set(snapshot.is_mounted);
    }

    pub fn header(&self) -> Header {
        self.probe(false)
    }

    /// What a power cut is sure to leave.
    pub fn synced_header(&self) -> Header {
        self.probe(true)
    }

    /// The shares that it holds for others.
    pub fn held(&self) -> Option<Held> {
        self.read_header(&["held.json"], false, |volume| Some(volume.read_held().ok()??.0))
    }

    pub fn synced_held(&self) -> Option<Held> {
        self.read_header(&["held.json"], true, |volume| Some(volume.read_held().ok()??.0))
    }

    pub fn opens_with(&self, key: &VolumeKey) -> bool {
        self.read_header(&["header.json"], false, |volume| volume.test_key(key).is_ok())
    }

    pub fn is_unlocked(&self) -> bool {
        self.is_on() && self.0.is_mounted.get()
    }

    /// Where the volume's files are at this moment.
    pub fn volume_root(&self) -> &'static str {
        if self.0.is_mounted.get() { VOLUME } else { SEALED }
    }

    pub fn volume_file(&self, relative: &str) -> Option<Vec<u8>> {
        self.0.host.read(&format!("{}/{relative}", self.volume_root()))
    }

    pub fn volume_list(&self, relative: &str) -> Vec<String> {
        self.0.host.list(&format!("{}/{relative}", self.volume_root()))
    }

    pub fn header_writes(&self) -> HeaderWrites {
        self.0.header_writes.get()
    }

    fn probe(&self, synced: bool) -> Header {
        match self.read_header(&["header.json", "token.json", "leaving"], synced, DirectoryVolume::probe) {
            Ok(Probe::Blank) => Header::Blank,
            Ok(Probe::Unfinished { .. }) => Header::Unfinished,
            Ok(Probe::Leaving) => Header::Leaving,
            Ok(Probe::Enrolled { state, .. }) => Header::Enrolled(Box::new(state)),
            Err(error) => Header::Damaged(orama_failure::chain(&error)),
        }
    }

    /// The volume's own code reads a copy of these files.
    fn read_header<T>(&self, files: &[&str], synced: bool, read: impl FnOnce(&DirectoryVolume) -> T) -> T {
        let copy = tempfile::tempdir().expect("a temporary folder");
        for name in files {
            let (host, path) = (&self.0.host, format!("{DATA}/{name}"));
            if let Some(bytes) = if synced { host.read_synced(&path) } else { host.read(&path) } {
                std::fs::write(copy.path().join(name), bytes).expect("room in the temporary folder");
            }
        }
        read(&DirectoryVolume::power_on(copy.path()).expect("nothing is mounted there"))
    }
}
