//! What a node knows about the disk it booted from: its four partitions, the verity root named on the kernel command
//! line and the slot that holds it, and the boot counter in the name of the booted UKI.
//! It does not open dm-verity and does not touch the data volume.
#![forbid(unsafe_code)]

pub mod bios;
pub mod boot_count;
pub mod cmdline;
pub mod damage;
mod device;
pub mod disk;
pub mod drive;
mod efivar;
mod entries;
pub mod esp;
pub mod kept;
pub mod previous;
pub mod record;
pub mod rollback;
pub mod running;
pub mod secure_boot;
pub mod standby;
pub mod terminal;
pub mod uki;
pub mod verity;

pub use device::Device;
pub use efivar::EfiVarError;

/// One of the two root file system partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Slot {
    A,
    B,
}

impl Slot {
    /// The letter in the partition name.
    pub fn letter(self) -> char {
        match self {
            Slot::A => 'a',
            Slot::B => 'b',
        }
    }

    /// The slot an update is written to while this one runs.
    pub fn standby(self) -> Slot {
        match self {
            Slot::A => Slot::B,
            Slot::B => Slot::A,
        }
    }
}

impl std::fmt::Display for Slot {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}", self.letter())
    }
}
