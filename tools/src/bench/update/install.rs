//! What a node does with a release that it has fetched, against copying as much. The steps are those of
//! actors/src/update/install.rs and src/slots.rs, which cannot be called from here; what they call is the same.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_release::make::{Folder, FolderError, SLOT_BYTES};
use orama_release::stream::{Layout, Part};
use orama_release::{Hash, MakeError, Manifest, PIECE_LIMIT_BYTES, ReadAt, RecipeFile};
use orama_slots::cmdline::VerityRoot;
use orama_slots::disk::BootDisk;
use orama_slots::running::{RunningUki, RunningUkiError};
use orama_slots::standby::{ClearError, SealError, SlotError, Standby, uki_offset};
use orama_slots::{Device, Slot};

use super::super::samples::aim;
use super::{UpdateError, read, run_tool};

/// Installing, against a plain copy that is read back.
const AGAINST_COPY: f64 = 0.9;
/// Seconds of processor time for 100 MiB of a whole release.
const CPU_SECONDS: f64 = 5.0;

/// A node whose partitions are files, and what it has fetched.
pub struct Node {
    pub disk: BootDisk,
    pub running: Manifest,
    pub releases: Folder,
}

#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Running(#[from] RunningUkiError),
    #[error(transparent)]
    Clear(#[from] ClearError),
    #[error(transparent)]
    Fetched(#[from] FolderError),
    #[error(transparent)]
    Make(#[from] MakeError),
    #[error(transparent)]
    Slot(#[from] SlotError),
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// One release as a stream, from where its parts lie.
struct Stream<F>(Layout, F);

impl<F: Fn(Part, &mut [u8], u64) -> io::Result<()>> ReadAt for Stream<F> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read(buffer, offset, &self.1)
    }
}

impl Node {
    /// Brings a release into the standby slot, up to its boot entry.
    fn install(&self, new: &Manifest, file: &RecipeFile) -> Result<(), InstallError> {
        let (running, root) = (verity_root(&self.running), verity_root(new));
        let slot = File::open(&self.disk.rootfs_a)?;
        let uki = RunningUki::find(&self.disk.esp, &running)?;
        let old = Stream(self.running.layout(), |part, buffer: &mut [u8], within| match part {
            Part::Root => slot.read_exact_at(buffer, within),
            Part::Uki => uki.read_at(buffer, within),
        });
        let mut standby = Standby::open(&self.disk, Slot::A)?;
        standby.clear_entries(&running)?;
        let place = |part, within| match part {
            Part::Root => within,
            Part::Uki => uki_offset(&root) + within,
        };
        let (recipe, layout) = (self.releases.recipe(new, file)?, new.layout());
        let written = Stream(layout, |part, buffer: &mut [u8], within| {
            standby.read_at(buffer, place(part, within)).map_err(io::Error::other)
        });
        for (index, step) in recipe.steps.iter().enumerate() {
            let chunk = layout.chunk(index);
            let mut there = vec![0; (chunk.end - chunk.start) as usize];
            written.read_exact_at(&mut there, chunk.start)?;
            if Hash::of(&there) != step.makes {
                let piece = step.piece().map(|(name, _)| self.releases.read(&name, PIECE_LIMIT_BYTES));
                let made = step.make(&old, &written, piece.transpose()?.as_deref())?;
                let (part, within) = layout.locate(chunk.start);
                standby.write_at(&made, place(part, within))?;
            }
        }
        Ok(standby.seal(&root)?)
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

/// Both write over what is on the disk already, and read back from there; both find in memory what they copy.
pub fn measure(
    folder: &Path,
    node: &Node,
    manifest: &Manifest,
    (whole, fix): (&RecipeFile, &RecipeFile),
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    let [source, target] = ["source", "target"].map(|name| folder.join(name));
    fill(&source, node.releases.content(manifest)?.stream())?;
    let bytes = manifest.layout().end() as usize;
    let zeros = vec![0; SLOT_BYTES as usize];
    let (mut ours, mut theirs) = (Duration::MAX, Duration::MAX);
    for _ in 0..3 {
        fill(&node.disk.rootfs_b, &zeros)?;
        let begun = Instant::now();
        node.install(manifest, fix)?;
        ours = ours.min(begun.elapsed());

        fill(&target, &zeros[..bytes])?;
        drop(read(&source)?);
        let begun = Instant::now();
        let (from, to) = (format!("if={}", source.display()), format!("of={}", target.display()));
        run_tool(Command::new("dd").args([&from, &to, "bs=1M", "conv=fsync,notrunc"]))?;
        File::open(&target).and_then(|file| file.sync()).map_err(InstallError::Disk)?;
        run_tool(Command::new("sha256sum").arg(&target))?;
        theirs = theirs.min(begun.elapsed());
    }
    let ratio = theirs.as_secs_f64() / ours.as_secs_f64();
    let words = format!("installing the fix runs at {ratio:.2} of dd and sha256sum (aim {AGAINST_COPY})");
    aim(missed, words, ratio >= AGAINST_COPY);

    fill(&node.disk.rootfs_b, &zeros)?;
    let begun = cpu_seconds();
    node.install(manifest, whole)?;
    let seconds = (cpu_seconds() - begun) / (bytes as f64 / f64::from(100 << 20));
    let words =
        format!("a whole release takes {seconds:.1} s of a processor for 100 MiB (aim {CPU_SECONDS})");
    aim(missed, words, seconds <= CPU_SECONDS);
    Ok(())
}

/// The file begins with these bytes, on the disk and no longer in memory.
fn fill(path: &Path, bytes: &[u8]) -> Result<(), InstallError> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(bytes)?;
    Ok(Device::sync(&file)?)
}

fn cpu_seconds() -> f64 {
    let used = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_SELF);
    let seconds = |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    used.map_or(f64::NAN, |used| seconds(used.user_time()) + seconds(used.system_time()))
}
