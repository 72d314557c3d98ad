//! A disk image against a release: a slot must hold exactly its root file system, and the boot partition its UKI.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::Path;
use std::process::Command;

use orama_release::make::Content;
use orama_release::{Hash, Manifest, Root};

use super::tool::{is_installed, run};
use crate::failure::{Exit, Failure};

/// Partitions begin at multiples of this, bytes.
const ALIGNMENT_BYTES: u64 = 1 << 20;
/// The first bytes of SquashFS, and of an image that qemu-img wrote in its own format.
const SQUASHFS: [u8; 4] = *b"hsqs";
const QCOW: [u8; 4] = *b"QFI\xfb";

pub fn check(path: &Path, manifest: &Manifest) -> Result<(), Failure> {
    let shown = path.display();
    let failed = |error: io::Error| Failure::new(Exit::Usage, format!("cannot read {shown}: {error}"));
    let differs = |why: String| {
        Failure::new(Exit::Failed, format!("cannot verify the image: {why}"))
            .next("pass the image from the same build as the release")
    };
    // The tools give `:` and `@@` in a path a meaning, so they get a name of ours.
    let temp = tempfile::tempdir().map_err(failed)?;
    let (given, raw) = (fs::canonicalize(path).map_err(failed)?, temp.path().join("disk"));
    if magic(&File::open(&given).map_err(failed)?, 0).is_ok_and(|magic| magic == QCOW) {
        let mut convert = Command::new("qemu-img");
        convert.args(["convert", "-f", "qcow2", "-O", "raw"]).arg(&given).arg(&raw);
        run(&mut convert, &[0]).map_err(|why| why.next("install qemu-img, or pass a raw image"))?;
    } else {
        symlink(&given, &raw).map_err(failed)?;
    }
    if !has_root(&raw, &manifest.root).map_err(failed)? {
        return Err(differs(format!("no slot of {shown} holds this release's root file system")));
    }
    if !is_installed("mcopy") {
        return Err(Failure::new(
            Exit::Failed,
            "cannot read the image's boot partition: mcopy is not installed",
        )
        .next("install mtools"));
    }
    let mut copy = Command::new("mcopy");
    run(copy.args(["-s", "-i", "disk@@1M", "::/EFI/Linux", "."]).current_dir(temp.path()), &[0])
        .map_err(|why| differs(format!("{shown} has no readable boot partition ({})", why.what())))?;
    for entry in fs::read_dir(temp.path().join("Linux")).map_err(failed)? {
        let file = entry.map_err(failed)?.path();
        let is_entry = file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("efi"));
        if is_entry && fs::read(file).is_ok_and(|uki| Hash::of(&uki) == manifest.uki.sha256) {
            return Ok(());
        }
    }
    Err(differs(format!("the boot partition of {shown} does not hold this release's UKI")))
}

fn magic(file: &File, at: u64) -> io::Result<[u8; 4]> {
    let mut magic = [0; 4];
    file.read_exact_at(&mut magic, at).map(|()| magic)
}

fn has_root(disk: &Path, root: &Root) -> io::Result<bool> {
    let file = File::open(disk)?;
    let data_bytes = root.data_blocks * 4096;
    for at in (0..file.metadata()?.len().saturating_sub(data_bytes)).step_by(ALIGNMENT_BYTES as usize) {
        if magic(&file, at)? == SQUASHFS {
            let mut data = vec![0; data_bytes as usize];
            file.read_exact_at(&mut data, at)?;
            if Content::new(data, b"").has_root(root) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
