//! A disk image against a release: one of its slots must have exactly its root.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use orama_release::Root;
use orama_release::make::Content;

use super::tool::{run, temporary};
use crate::failure::{Exit, Failure};

/// Partitions begin at multiples of this, bytes.
const ALIGNMENT_BYTES: u64 = 1 << 20;
/// The first bytes of SquashFS, and of an image that qemu-img wrote in its own format.
const SQUASHFS: [u8; 4] = *b"hsqs";
const QCOW: [u8; 4] = *b"QFI\xfb";

pub fn check(path: &Path, root: &Root) -> Result<(), Failure> {
    let shown = path.display();
    let failed = |error: io::Error| Failure::new(Exit::Usage, format!("cannot read {shown}: {error}"));
    let begins = |file: &File, at: u64| -> io::Result<[u8; 4]> {
        let mut magic = [0; 4];
        file.read_exact_at(&mut magic, at).map(|()| magic)
    };
    let mut file = File::open(path).map_err(failed)?;
    if begins(&file, 0).is_ok_and(|magic| magic == QCOW) {
        // With its whole path: qemu-img takes what stands before a colon for a protocol.
        file = raw(&fs::canonicalize(path).map_err(failed)?)?;
    }
    let bytes = file.metadata().map_err(failed)?.len();
    let data_bytes = root.data_blocks * 4096;
    for at in (0..bytes.saturating_sub(data_bytes)).step_by(ALIGNMENT_BYTES as usize) {
        if begins(&file, at).map_err(failed)? != SQUASHFS {
            continue;
        }
        let mut data = vec![0; data_bytes as usize];
        file.read_exact_at(&mut data, at).map_err(failed)?;
        if Content::new(data, b"").has_root(root) {
            return Ok(());
        }
    }
    Err(Failure::new(
        Exit::Failed,
        format!("cannot verify the image: no slot of {shown} holds this release's root file system"),
    )
    .next("pass the image from the same build as the release"))
}

/// The disk that a qcow2 stands for, in a file that is gone when it is closed.
fn raw(qcow: &Path) -> Result<File, Failure> {
    let raw = temporary(b"")?;
    let mut convert = Command::new("qemu-img");
    convert.args(["convert", "-f", "qcow2", "-O", "raw"]).arg(qcow).arg(raw.path());
    run(&mut convert, &[0]).map_err(|why| why.next("install qemu-img, or pass a raw image"))?;
    Ok(raw.into_file())
}
