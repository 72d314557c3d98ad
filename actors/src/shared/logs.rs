//! Appends to and rotates service logs; `search` reads them. A log consists of the current file, of at most 1
//! MiB, and the previous one. Service names become file names, so they must come from the roster, never from
//! a request.

pub mod durable;
pub mod mask;
pub(crate) mod output;
pub mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use jiff::{SignedDuration, Timestamp};

use self::durable::{GAP, Marker};
use self::mask::{Mask, Masker};
use self::search::{Filter, Opened, Retained};
use crate::shared::supervise::lock;

/// The size in bytes at which a log is rotated. Two files of this size are kept per service.
pub(crate) const ROTATE_BYTES: u64 = 1 << 20;
/// The most bytes read from a pipe at once. It equals the kernel's pipe buffer.
pub(crate) const READ_BYTES: usize = 64 * 1024;
/// The most bytes that [`tail`] returns, and that are kept of a log written before the unlock.
pub const TAIL_BYTES: usize = 96 * 1024;

/// The byte that introduces a timestamp. Only the first new line of each write is stamped, and the following
/// lines share its time. Stamping every line would let a service that writes empty lines fill the disk 25
/// times as fast.
const STAMP: char = '\x1e';
/// The length of a timestamp with its trailing space, such as `2026-01-01T00:00:00.000Z `.
const TIME_BYTES: usize = 25;

/// A callback that receives the service's name and the bytes of every write. It must not block.
pub type Tap = Box<dyn Fn(&str, &[u8]) + Send + Sync>;

/// Returns `<logs>/<service>.log`.
pub(crate) fn log_path(logs: &Path, service: &str) -> PathBuf {
    logs.join(format!("{service}.log"))
}

fn stamp(time: Timestamp) -> String {
    format!("{STAMP}{time:.3} ")
}

fn rotated(path: &Path) -> PathBuf {
    path.with_extension("log.1")
}

/// The folder of all logs. Concurrent writers to a service's log share one [`LogFile`], since otherwise each
/// would rotate the file that the other has just created. A file is closed when its last writer drops it,
/// because an open file would prevent unmounting the volume.
#[derive(Clone)]
pub struct Logs(Arc<Folder>);

#[derive(Default)]
struct Folder {
    path: PathBuf,
    /// The folder to use until `path` is available, and a function that says whether `path` is available.
    early: Option<(PathBuf, Ready)>,
    open: Mutex<BTreeMap<String, Weak<Mutex<LogFile>>>>,
    tap: OnceLock<Tap>,
    /// The masks of each service's processes. One lasts as long as its process or that one's output.
    masks: Mutex<BTreeMap<String, Vec<Weak<Mask>>>>,
    /// The logs that were written since the last sync.
    unsynced: Mutex<BTreeSet<PathBuf>>,
    has_marked_gaps: OnceLock<()>,
}

type Ready = Box<dyn Fn() -> bool + Send + Sync>;

impl Logs {
    pub fn at(path: &Path) -> Self {
        Self(Arc::new(Folder { path: path.to_owned(), ..Folder::default() }))
    }

    /// Writes logs to `early` until `ready` returns true, and then to `path`. The tail of each early log is
    /// carried over.
    pub fn with_early(path: &Path, early: &Path, ready: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        let early = Some((early.to_owned(), Box::new(ready) as Ready));
        Self(Arc::new(Folder { path: path.to_owned(), early, ..Folder::default() }))
    }

    /// Installs the tap. Calls after the first have no effect.
    pub fn tap(&self, tap: Tap) {
        self.0.tap.get_or_init(|| tap);
    }

    fn add_mask(&self, service: &str, mask: &Arc<Mask>) {
        let mut services = lock(&self.0.masks);
        let masks = services.entry(service.to_owned()).or_default();
        masks.retain(|mask| mask.strong_count() > 0);
        masks.push(Arc::downgrade(mask));
    }

    /// All of these apply to each process of the service: two versions that run at once can read each other's files.
    fn masks(&self, service: &str) -> Vec<Arc<Mask>> {
        lock(&self.0.masks).get(service).into_iter().flatten().filter_map(Weak::upgrade).collect()
    }

    /// Masks a text that a running service has sent by another way than its output. Its end may be cut off.
    pub(crate) fn masked(&self, service: &str, text: &str) -> String {
        let mut masker = Masker::default();
        let mut bytes = masker.push(&self.masks(service), text.as_bytes());
        bytes.extend(masker.flush());
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Appends a service's output to its log, stamped with the current time. This function blocks.
    pub fn write(&self, service: &str, file: &Mutex<LogFile>, bytes: &[u8]) -> io::Result<()> {
        self.0.tap.get().inspect(|tap| tap(service, bytes));
        // Replace the stamp byte, so that a service cannot forge timestamps.
        let bytes = match bytes.contains(&(STAMP as u8)) {
            true => {
                &bytes.iter().map(|byte| if *byte == STAMP as u8 { b'?' } else { *byte }).collect::<Vec<_>>()
            }
            false => bytes,
        };
        let mut file = lock(file);
        let unfinished = bytes.split_inclusive(|byte| *byte == b'\n').next().filter(|_| file.in_line);
        let (rest, lines) = bytes.split_at(unfinished.map_or(0, <[u8]>::len));
        let time = file.date(orama_runtime::timestamp(), bytes.len() + 1 + TIME_BYTES);
        let stamp = if lines.is_empty() { String::new() } else { stamp(time) };
        let appended = file.append(&[rest, stamp.as_bytes(), lines].concat());
        lock(&self.0.unsynced).insert(file.path.clone());
        appended
    }

    /// Returns the logs that were written since the last call, for [`durable::sync`].
    pub fn take_unsynced(&self) -> Vec<PathBuf> {
        Vec::from_iter(std::mem::take(&mut *lock(&self.0.unsynced)))
    }

    /// Marks the gaps that a power cut has left, and sets the marker for this boot. This function blocks.
    pub fn resume(&self) -> io::Result<Marker> {
        self.mark_gaps();
        Marker::set(&self.0.path)
    }

    /// Marks a gap in every log if the last boot ended uncleanly. It runs once, before the first line of this
    /// boot is written to the volume.
    fn mark_gaps(&self) {
        self.0.has_marked_gaps.get_or_init(|| {
            if !Marker::is_left_in(&self.0.path) {
                return;
            }
            let line = format!("{}[agent] {GAP}", stamp(orama_runtime::timestamp()));
            let paths = fs::read_dir(&self.0.path).into_iter().flatten().flatten().map(|entry| entry.path());
            for log in paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
                if let Err(error) = durable::mark_gap(&log, &line) {
                    tracing::warn!("cannot mark the gap in {}: {error}", log.display());
                }
            }
        });
    }

    pub fn path_of(&self, service: &str) -> PathBuf {
        match &self.0.early {
            Some((early, ready)) if !ready() => log_path(early, service),
            Some(_) | None => log_path(&self.0.path, service),
        }
    }

    /// Returns whether `file` is still the right file for the service. An early log is not, once the final
    /// folder is available.
    pub fn is_current(&self, service: &str, file: &Mutex<LogFile>) -> bool {
        self.0.early.is_none() || lock(file).path == self.path_of(service)
    }

    /// Returns the service's log file, opening it unless another writer has it open. This function blocks.
    pub fn open(&self, service: &str) -> io::Result<Arc<Mutex<LogFile>>> {
        let mut open = lock(&self.0.open);
        let path = self.path_of(service);
        if let Some(file) = open.get(service).and_then(Weak::upgrade).filter(|file| lock(file).path == path) {
            return Ok(file);
        }
        if path.parent() == Some(&self.0.path) {
            self.mark_gaps();
        }
        let mut file = LogFile::open(&path)?;
        self.carry_over(service, &mut file)?;
        let file = Arc::new(Mutex::new(file));
        open.insert(service.to_owned(), Arc::downgrade(&file));
        Ok(file)
    }

    /// Appends the tail of the service's early log to `file`, and deletes the early log.
    fn carry_over(&self, service: &str, file: &mut LogFile) -> io::Result<()> {
        let Some((early, _)) = &self.0.early else { return Ok(()) };
        let path = log_path(early, service);
        if file.path == path {
            return Ok(());
        }
        let text = last_bytes(&path, TAIL_BYTES)?;
        if text.is_empty() {
            return Ok(());
        }
        if fs::metadata(&path)?.len() > text.len() as u64 || rotated(&path).exists() {
            file.append(b"[agent] earlier output from before the unlock was dropped\n")?;
        }
        file.append(&text)?;
        for old in [rotated(&path), path] {
            match fs::remove_file(old) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Writes a line from the agent into the service's log. This function blocks.
    pub fn note(&self, service: &str, text: &str) -> io::Result<()> {
        let line = format!("[agent] {text}\n");
        self.write(service, &*self.open(service)?, line.as_bytes())
    }

    /// Runs [`Self::note`] on the blocking thread pool. A line that cannot be written is dropped, as the
    /// service's own output is.
    pub(crate) async fn note_soon(&self, service: &str, text: &str) {
        let (logs, service, text) = (self.clone(), service.to_owned(), text.to_owned());
        let _ = orama_runtime::blocking(move || logs.note(&service, &text)).await;
    }
}

/// An open log file, in append mode.
pub struct LogFile {
    path: PathBuf,
    file: File,
    size_bytes: u64,
    /// Whether the last write ended in the middle of a line.
    in_line: bool,
    /// The time of the last write.
    dated: Timestamp,
}

impl LogFile {
    /// Opens the file, creating it and its folder if they are missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        let size_bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), file, size_bytes, in_line: false, dated: Timestamp::UNIX_EPOCH })
    }

    fn is_too_full_for(&self, bytes: usize) -> bool {
        self.size_bytes > 0 && self.size_bytes + bytes as u64 > ROTATE_BYTES
    }

    /// Returns the time for a write of that size. A new file starts at least a millisecond after the last
    /// one, because only its time tells a cursor apart from the same text at the same offset of another file.
    fn date(&mut self, now: Timestamp, bytes: usize) -> Timestamp {
        let earliest = self.dated + SignedDuration::from_millis(self.is_too_full_for(bytes).into());
        // A larger lead means that the clock was set back, and the log follows it.
        let is_close = earliest.duration_since(now) < SignedDuration::from_secs(1);
        self.dated = if is_close { earliest.max(now) } else { now };
        self.dated
    }

    /// Appends, rotating first when the file would grow beyond [`ROTATE_BYTES`].
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.is_too_full_for(bytes.len()) {
            fs::rename(&self.path, rotated(&self.path))?;
            *self = Self { dated: self.dated, ..Self::open(&self.path)? };
        }
        self.file.write_all(bytes)?;
        self.in_line = !bytes.ends_with(b"\n");
        self.size_bytes += bytes.len() as u64;
        Ok(())
    }
}

/// Reads both files of the log at `path`. A log that does not exist is empty. This function blocks.
pub fn retained(path: &Path) -> io::Result<Retained> {
    Opened::at(&rotated(path), path)?.read()
}

/// Returns the last `lines` lines as plain text, limited to [`TAIL_BYTES`]. With `timestamps`, each line
/// starts with the time it was written, if that is known.
pub fn tail(path: &Path, lines: usize, timestamps: bool) -> io::Result<String> {
    Ok(retained(path)?.tail(&Filter { lines, timestamps, ..Filter::default() }, TAIL_BYTES).0)
}

fn last_bytes(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(limit as u64)))?;
    let mut bytes = Vec::new();
    file.take(limit as u64).read_to_end(&mut bytes)?;
    if size > limit as u64 {
        // Drop the first line, which the limit may have cut in half.
        let whole = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |index| index + 1);
        bytes.drain(..whole);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;
