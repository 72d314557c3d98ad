//! Limits how much log output a power cut loses, and detects the power cut at the next boot. A marker file
//! exists from the first write of a boot until its last sync. The functions here block.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between two syncs. [`GAP`] promises a loss of at most 5 s, which leaves 2 s for the sync itself.
pub const SYNC_EVERY: Duration = Duration::from_secs(3);
/// The line that marks the place of a power cut in a log.
pub const GAP: &str = "the node lost power or crashed here; up to 5 s of this log may be missing";
const MARKER: &str = "logs-open";

/// The marker file of one log folder. Holding it open keeps the volume busy, so the unmount waits for the
/// last sync.
pub struct Marker {
    path: PathBuf,
    _open: File,
}

impl Marker {
    /// Returns whether the last boot ended without removing its marker. Ask this before [`Self::set`].
    pub fn is_left_in(folder: &Path) -> bool {
        folder.join(MARKER).exists()
    }

    pub fn set(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let path = folder.join(MARKER);
        let open = File::create(&path)?;
        File::open(folder)?.sync_all()?;
        Ok(Self { path, _open: open })
    }

    /// Removes the marker, which records a clean shutdown. Call this after the last sync.
    pub fn remove(self) -> io::Result<()> {
        fs::remove_file(&self.path)
    }
}

/// Syncs a log, its rotated predecessor, and their directory.
pub fn sync(log: &Path) -> io::Result<()> {
    for path in [&super::rotated(log), log].into_iter().chain(log.parent()) {
        match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => file?.sync_all()?,
        }
    }
    Ok(())
}

/// Removes the zeros that a power cut leaves in place of lost lines, and appends `line`.
pub fn mark_gap(log: &Path, line: &str) -> io::Result<()> {
    let bytes = fs::read(log)?;
    let kept = &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)];
    let mut file = File::options().append(true).open(log)?;
    file.set_len(kept.len() as u64)?;
    let line_end = if kept.is_empty() || kept.ends_with(b"\n") { "" } else { "\n" };
    file.write_all(format!("{line_end}{line}\n").as_bytes())
}

/// Runs one of this module's functions on the blocking thread pool. A failure is only logged, since a log
/// must never stop a node.
pub async fn attempt<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Option<T> {
    let done = orama_runtime::blocking(work).await.ok()?;
    done.inspect_err(|error| tracing::debug!("cannot sync a log: {error}")).ok()
}
