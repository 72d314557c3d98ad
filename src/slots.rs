//! Implements the update actor's [`Slots`] port on the boot disk. The running release and the standby slot
//! each appear as one stream of a release's content. `orama_slots` owns the on-disk format.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use orama_actors::shared::ports::{SlotFailure, Slots, StandbySlot};
use orama_failure::chain as describe;
use orama_protocol::states::NodePhase;
use orama_protocol::update::FailedBoot;
use orama_release::stream::{Layout, Part};
use orama_release::{Manifest, ReadAt};
use orama_slots::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use orama_slots::disk::{BOOT_RECORD_BYTES, BootDisk};
use orama_slots::previous::{list_root_folder, read_root_file};
use orama_slots::rollback::Rollback;
use orama_slots::running::RunningUki;
use orama_slots::standby::{Standby, uki_offset};
use orama_slots::{Device, Slot, bios, boot_count, damage, record, secure_boot, verity};

/// How many console lines of a failed boot are reported.
const LAST_LINES: usize = 20;
const PROFILES: &str = "/etc/orama/policies";

/// Makes sure that this boot counts as a try if its release is on trial. Call it before anything that a bad release
/// could make fail.
pub fn count_boot(disk: &BootDisk, root: &VerityRoot) {
    crate::trial::booted(&disk.esp, &root.root_hash);
}

pub struct DiskSlots {
    disk: BootDisk,
    slot: Slot,
    root: VerityRoot,
    /// Whether the running release has been seen to pass its trial in this boot, which saves rereading the
    /// ESP.
    passed: AtomicBool,
}

impl DiskSlots {
    pub fn new(disk: BootDisk, slot: Slot, root: VerityRoot) -> Self {
        Self { disk, slot, root, passed: AtomicBool::new(false) }
    }

    fn rollback(&self) -> Result<Rollback, SlotFailure> {
        let is_older = |one: &str, other: &str| orama_release::version::compare(one, other).is_lt();
        Rollback::open(&self.disk, self.slot.standby(), &self.root, is_older).map_err(failure)
    }
}

impl Slots for DiskSlots {
    fn slot_bytes(&self) -> u64 {
        // Open the device directly: `Standby` opens it exclusively, and a staged release keeps it open.
        let standby = File::open(self.disk.rootfs(self.slot.standby())).and_then(|slot| slot.bytes());
        standby.map_or(0, |bytes| bytes.saturating_sub(BOOT_RECORD_BYTES))
    }

    fn on_trial(&self) -> bool {
        if self.passed.load(Ordering::Relaxed) {
            return false;
        }
        let Some(trial) = crate::trial::booted(&self.disk.esp, &self.root.root_hash) else { return false };
        let counted = boot_count::is_counted(&self.disk.esp, &trial).unwrap_or(true);
        self.passed.store(!counted, Ordering::Relaxed);
        counted
    }

    fn standby_boots(&self) -> Vec<FailedBoot> {
        let recorded = record::read(self.disk.rootfs(self.slot.standby())).unwrap_or_default();
        let recorded = recorded
            .into_iter()
            .map(|boot| FailedBoot { phase: phase_in(&boot.lines), last_lines: last(boot.lines) });
        // The boot loader also counted the boots that failed before they could write a record.
        let counted = boot_count::tried_others(&self.disk.esp, &self.root).unwrap_or_else(|error| {
            tracing::warn!("cannot count the boots of the standby slot: {}", describe(&error));
            0
        });
        let silent = (counted as usize).saturating_sub(recorded.len());
        let silent = std::iter::repeat_n(FailedBoot { phase: NodePhase::Kernel, last_lines: vec![] }, silent);
        silent.chain(recorded).collect()
    }

    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure> {
        let slot = File::open(self.disk.rootfs(self.slot)).map_err(failure)?;
        let uki = RunningUki::find(&self.disk.esp, &self.root).map_err(failure)?;
        let layout =
            Layout { root_bytes: self.root.data_blocks * VERITY_BLOCK_BYTES, uki_bytes: uki.bytes() };
        Ok(Box::new(Content { slot, layout, uki: Uki::Running(uki) }))
    }

    fn standby(&self, manifest: &Manifest) -> Result<Box<dyn StandbySlot>, SlotFailure> {
        let mut standby = Standby::open(&self.disk, self.slot).map_err(failure)?;
        standby.clear_entries(&self.root).map_err(failure)?;
        // The slot's boot record describes the release that is about to be overwritten.
        record::forget(self.disk.rootfs(self.slot.standby())).map_err(failure)?;
        Ok(Box::new(Writing { standby, manifest: manifest.clone(), root: verity_root(manifest) }))
    }

    fn can_roll_back(&self) -> Result<bool, SlotFailure> {
        self.rollback()?.has_older().map_err(failure)
    }

    fn disarm_older(&self) -> Result<(), SlotFailure> {
        self.rollback()?.disarm().map_err(failure)
    }

    fn rollback_target(&self) -> Result<String, SlotFailure> {
        self.rollback()?.verify().map_err(failure)
    }

    fn roll_back(&self) -> Result<(), SlotFailure> {
        self.rollback()?.switch().map_err(failure)
    }

    fn content(&self, manifest: &Manifest) -> Option<Box<dyn ReadAt>> {
        let root = verity_root(manifest);
        if root == self.root {
            return self.running().ok();
        }
        let slot = File::open(self.disk.rootfs(self.slot.standby())).ok()?;
        // The verity superblock is written last, so it shows that the slot is complete.
        verity::holds(&slot, &root).ok()?;
        Some(Box::new(Content { slot, layout: manifest.layout(), uki: Uki::Staged(uki_offset(&root)) }))
    }

    fn is_damaged(&self) -> bool {
        record::read(self.disk.rootfs(self.slot))
            .is_ok_and(|boots| boots.last().is_some_and(damage::was_found))
    }
}

/// The content of the running release, or of a complete one in the standby slot.
struct Content {
    slot: File,
    layout: Layout,
    uki: Uki,
}

enum Uki {
    Running(RunningUki),
    /// The UKI is staged in the slot, at this offset.
    Staged(u64),
}

impl ReadAt for Content {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.layout.read(buffer, offset, |part, buffer, within| match (part, &self.uki) {
            (Part::Root, _) => self.slot.read_exact_at(buffer, within),
            (Part::Uki, Uki::Running(uki)) => uki.read_at(buffer, within),
            (Part::Uki, Uki::Staged(at)) => self.slot.read_exact_at(buffer, at + within),
        })
    }
}

/// Returns the last phase that a boot reached, from its console lines. The kernel and the initramfs print no
/// phase.
fn phase_in(lines: &[String]) -> NodePhase {
    let phase = |line: &String| Some(NodePhase::from(line.split_once("orama: phase ")?.1.split_once(':')?.0));
    // Skip `Rebooting`, which shows how the boot ended and not how far it got.
    let mut phases = lines.iter().rev().filter_map(phase).filter(|phase| NodePhase::Rebooting != *phase);
    phases.next().unwrap_or(NodePhase::Kernel)
}

fn last(mut lines: Vec<String>) -> Vec<String> {
    lines.split_off(lines.len().saturating_sub(LAST_LINES))
}

/// The standby slot while a release is being written to it.
struct Writing {
    standby: Standby,
    manifest: Manifest,
    root: VerityRoot,
}

impl Writing {
    /// Maps an offset in a part of the release to an offset in the slot. The root image is at the start, and
    /// the UKI in the area where it is staged until it is installed.
    fn place(&self, part: Part, within: u64) -> u64 {
        match part {
            Part::Root => within,
            Part::Uki => uki_offset(&self.root) + within,
        }
    }
}

impl ReadAt for Writing {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.manifest.layout().read(buffer, offset, |part, buffer, within| {
            self.standby.read_at(buffer, self.place(part, within)).map_err(io::Error::other)
        })
    }
}

impl StandbySlot for Writing {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (part, within) = self.manifest.layout().locate(offset);
        self.standby.write_at(bytes, self.place(part, within)).map_err(io::Error::other)
    }

    fn seal(&mut self) -> Result<(), SlotFailure> {
        let read = |buffer: &mut [u8], within| {
            self.standby.read_at(buffer, self.place(Part::Uki, within)).map_err(io::Error::other)
        };
        bios::check_release(read).map_err(failure)?;
        secure_boot::check_signer(self.manifest.layout().uki_bytes, read).map_err(failure)?;
        self.standby.seal(&self.root).map_err(failure)
    }

    fn services(&self) -> Option<Vec<String>> {
        let read = |buffer: &mut [u8], offset| self.read_exact_at(buffer, offset);
        let service = |file: &String| {
            let stem = file.strip_suffix(".toml")?;
            let text = read_root_file(&read, &format!("{PROFILES}/{file}")).unwrap_or_default();
            // If the profile's name cannot be read, use the file's stem. The new release will report the
            // invalid profile under that name when it boots, and will then fail its trial.
            Some(orama_policy::declared_name(&String::from_utf8_lossy(&text)).unwrap_or_else(|| stem.into()))
        };
        Some(list_root_folder(&read, PROFILES).ok()?.iter().filter_map(service).collect())
    }

    fn install(&mut self) -> Result<(), SlotFailure> {
        let uki = &self.manifest.uki;
        let bytes = u32::try_from(uki.bytes).map_err(failure)?;
        let installed = self.standby.install(&self.manifest.version, bytes, uki.sha256.as_bytes());
        installed.map(drop).map_err(failure)
    }
}

fn verity_root(manifest: &Manifest) -> VerityRoot {
    let root = &manifest.root;
    VerityRoot {
        root_hash: root.root_hash.to_string(),
        salt: root.salt.clone(),
        data_blocks: root.data_blocks,
    }
}

fn failure(error: impl std::error::Error) -> SlotFailure {
    SlotFailure(describe(&error))
}
