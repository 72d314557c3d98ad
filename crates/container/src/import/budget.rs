//! Bounds the time and memory that an archive can cost. Each budget has a fixed part and a part that grows with the
//! archive's size, so a small archive is read or refused quickly, and a large one is not refused for being large.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};

use crate::manifest::MANIFEST_BYTES_MAX;
use crate::{BYTES_MAX, ENTRIES_MAX, invalid};

/// Layers may replace each other's files, so an archive can be larger than its image.
pub(super) const UNPACKED_BYTES_MAX: u64 = 2 * BYTES_MAX;
/// A layer that changes the owner of all files has them once more.
const WORK_ENTRIES_MAX: u64 = 2 * ENTRIES_MAX;
/// Ordinary images unpack to less than ten times their size.
const UNPACKED_RATIO: u64 = 100;
const UNPACKED_BYTES: u64 = 2 << 30;
/// Compressed layers hardly shrink in a compressed archive, but an image may name one several times.
const COMPRESSED_RATIO: u64 = 10;
const COMPRESSED_BYTES: u64 = 64 << 20;
const LONG_HEADER_BYTES: u64 = 64 << 20;
const NAME_BYTES: u64 = 64 << 20;
const STEPS: u64 = 10_000_000;

/// An amount that the work uses up.
pub(super) struct Budget {
    left: Cell<u64>,
    refusal: String,
}

impl Budget {
    pub fn new(limit: u64, refusal: String) -> Self {
        Self { left: Cell::new(limit), refusal }
    }

    /// For the bytes that come out of an archive of that size.
    pub fn unpacked(archive_bytes: u64) -> Self {
        let limit = format!("{} GiB plus {UNPACKED_RATIO} times the archive's size", UNPACKED_BYTES >> 30);
        Self::new(
            archive_bytes.saturating_mul(UNPACKED_RATIO).saturating_add(UNPACKED_BYTES),
            format!("it unpacks to more than {limit}; save it without compression"),
        )
    }

    /// For the stored bytes of compressed layers, which take time even if they unpack to nothing.
    pub fn compressed(archive_bytes: u64) -> Self {
        let limit =
            format!("{} MiB plus {COMPRESSED_RATIO} times the archive's size", COMPRESSED_BYTES >> 20);
        Self::new(
            archive_bytes.saturating_mul(COMPRESSED_RATIO).saturating_add(COMPRESSED_BYTES),
            format!("its compressed layers together are over {limit}"),
        )
    }

    pub fn left(&self) -> u64 {
        self.left.get()
    }

    pub fn spend(&self, amount: u64) -> io::Result<()> {
        self.left.set(self.left.get().checked_sub(amount).ok_or_else(|| invalid(&self.refusal))?);
        Ok(())
    }
}

/// What all layers of an image may cost together.
pub(super) struct Budgets {
    /// The entries, with the folders that paths only imply.
    pub entries: Budget,
    /// The sizes of the files, against a limit that no archive's size raises.
    pub bytes: Budget,
    /// The bytes of the uncompressed layers, with all that follows their last entries.
    pub layers: Budget,
    /// The sizes of the files, with the holes of sparse ones.
    pub contents: Budget,
    /// The bytes by which headers are longer than usual.
    pub long_headers: Budget,
    /// The bytes of names and link targets, which stay in memory.
    pub names: Budget,
    /// A step is a pax record, or a name or 32 bytes in a path or in the target of a link that is followed.
    pub steps: Budget,
}

impl Budgets {
    pub fn new(archive_bytes: u64) -> Self {
        let long_headers = archive_bytes.saturating_add(LONG_HEADER_BYTES);
        let names = archive_bytes.saturating_add(NAME_BYTES).min(MANIFEST_BYTES_MAX);
        let steps = archive_bytes.saturating_add(STEPS);
        let over = |what, limit: u64| Budget::new(limit, format!("the {what} are over {} MiB", limit >> 20));
        let together = |limit: String| format!("the layers together have more than {limit}");
        Self {
            entries: Budget::new(WORK_ENTRIES_MAX, together(format!("{WORK_ENTRIES_MAX} files"))),
            bytes: Budget::new(UNPACKED_BYTES_MAX, together(format!("{} GiB", UNPACKED_BYTES_MAX >> 30))),
            layers: Budget::unpacked(archive_bytes),
            contents: Budget::unpacked(archive_bytes),
            long_headers: over("long headers of all layers", long_headers),
            names: over("names and link targets of all layers", names),
            steps: Budget::new(
                steps,
                format!("its paths, links and pax records take more than {steps} steps"),
            ),
        }
    }
}

/// Gives the length of each read to a function, whose error fails the read.
pub(super) struct Metered<R, F>(pub R, pub F);

impl<R: Read, F: FnMut(u64) -> io::Result<()>> Read for Metered<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        (self.1)(length as u64)?;
        Ok(length)
    }
}

impl<R: Seek, F> Seek for Metered<R, F> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.0.seek(position)
    }
}
