//! A service's log on disk: one file of at most 1 MiB and the one before it. Owns appending and rotation; `search` reads.
//! Names come from the roster, never from a request.

pub mod durable;
pub mod output;
pub mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use self::durable::{GAP, Marker};
use self::search::{Filter, Opened, Retained};
use crate::supervise::lock;

/// Size at which a log is rotated, bytes. Two of these per service are kept.
pub const ROTATE_BYTES: u64 = 1 << 20;
/// Most that is read from a pipe at once, bytes: the kernel's own pipe buffer.
pub const READ_BYTES: usize = 64 * 1024;
/// Most text that [`tail`] returns, and that is kept of a log from before the unlock, bytes.
pub const TAIL_BYTES: usize = 96 * 1024;

/// Before a time and a space, at the first line of each write; the lines behind it have the same time. One for each line would let a
/// service that writes empty lines fill the disk 25 times as fast.
const STAMP: char = '\x1e';
/// `2026-01-01T00:00:00.000Z `
const TIME_BYTES: usize = 25;

/// Hears all that is written, with the service's name. Must not block.
pub type Tap = Box<dyn Fn(&str, &[u8]) + Send + Sync>;

/// `<logs>/<service>.log`.
pub fn log_path(logs: &Path, service: &str) -> PathBuf {
    logs.join(format!("{service}.log"))
}

fn stamp() -> String {
    format!("{STAMP}{:.3} ", orama_runtime::timestamp())
}

fn rotated(path: &Path) -> PathBuf {
    path.with_extension("log.1")
}

/// The folder of all logs. Whoever writes to a service's log at the same time shares one [`LogFile`], or each would
/// rotate what the other has just made. A file that nobody holds is closed: an open one would keep the volume mounted.
#[derive(Clone)]
pub struct Logs(Arc<Folder>);

#[derive(Default)]
struct Folder {
    path: PathBuf,
    /// Where logs go while `path` is not there yet, and whether it is.
    early: Option<(PathBuf, Ready)>,
    open: Mutex<BTreeMap<String, Weak<Mutex<LogFile>>>>,
    tap: OnceLock<Tap>,
    /// The logs that were written since the last sync.
    unsynced: Mutex<BTreeSet<PathBuf>>,
    has_marked_gaps: OnceLock<()>,
}

type Ready = Box<dyn Fn() -> bool + Send + Sync>;

impl Logs {
    pub fn at(path: &Path) -> Self {
        Self(Arc::new(Folder { path: path.to_owned(), ..Folder::default() }))
    }

    /// Logs go to `early` until `ready` says that `path` is there; what was written until then follows them.
    pub fn with_early(path: &Path, early: &Path, ready: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        let early = Some((early.to_owned(), Box::new(ready) as Ready));
        Self(Arc::new(Folder { path: path.to_owned(), early, ..Folder::default() }))
    }

    /// Only the first one counts.
    pub fn tap(&self, tap: Tap) {
        self.0.tap.get_or_init(|| tap);
    }

    /// Appends what a service says now. Blocks.
    pub fn write(&self, service: &str, file: &Mutex<LogFile>, bytes: &[u8]) -> io::Result<()> {
        self.0.tap.get().inspect(|tap| tap(service, bytes));
        // No service dates its own lines.
        let bytes = match bytes.contains(&(STAMP as u8)) {
            true => {
                &bytes.iter().map(|byte| if *byte == STAMP as u8 { b'?' } else { *byte }).collect::<Vec<_>>()
            }
            false => bytes,
        };
        let mut file = lock(file);
        let unfinished = bytes.split_inclusive(|byte| *byte == b'\n').next().filter(|_| file.in_line);
        let (rest, lines) = bytes.split_at(unfinished.map_or(0, <[u8]>::len));
        let stamp = if lines.is_empty() { String::new() } else { stamp() };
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

    /// Does its work once, before the first line of this boot reaches the volume.
    fn mark_gaps(&self) {
        self.0.has_marked_gaps.get_or_init(|| {
            if !Marker::is_left_in(&self.0.path) {
                return;
            }
            let paths = fs::read_dir(&self.0.path).into_iter().flatten().flatten().map(|entry| entry.path());
            for log in paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
                if let Err(error) = durable::mark_gap(&log, &format!("{}[agent] {GAP}", stamp())) {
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

    /// Whether a file that was opened is still where the log belongs.
    pub fn is_current(&self, service: &str, file: &Mutex<LogFile>) -> bool {
        self.0.early.is_none() || lock(file).path == self.path_of(service)
    }

    /// The service's log, open or opened now. Blocks.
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

    /// What the early log has last goes into the one that takes its place.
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

    /// A line of the agent's in the service's log. Blocks.
    pub fn note(&self, service: &str, text: &str) -> io::Result<()> {
        let line = format!("[agent] {text}\n");
        self.write(service, &*self.open(service)?, line.as_bytes())
    }

    /// The same on a thread that may block. A line that cannot be written is dropped, as the service's own output is.
    pub async fn note_soon(&self, service: &str, text: &'static str) {
        let (logs, service) = (self.clone(), service.to_owned());
        let _ = orama_runtime::blocking(move || logs.note(&service, text)).await;
    }
}

/// An open log; all writes go to its end.
pub struct LogFile {
    path: PathBuf,
    file: File,
    size_bytes: u64,
    /// The last line has no end yet.
    in_line: bool,
}

impl LogFile {
    /// Opens or makes the file. Its folder is made when it is missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        let size_bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), file, size_bytes, in_line: false })
    }

    /// Appends, rotating first when the file would grow beyond [`ROTATE_BYTES`].
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.size_bytes > 0 && self.size_bytes + bytes.len() as u64 > ROTATE_BYTES {
            fs::rename(&self.path, rotated(&self.path))?;
            *self = Self::open(&self.path)?;
        }
        self.file.write_all(bytes)?;
        self.in_line = !bytes.ends_with(b"\n");
        self.size_bytes += bytes.len() as u64;
        Ok(())
    }
}

/// Everything that is kept of the log at `path`. A log that does not exist is empty. Blocks.
pub fn retained(path: &Path) -> io::Result<Retained> {
    Opened::at(&rotated(path), path)?.read()
}

/// The last `lines` lines as plain text, at most [`TAIL_BYTES`] of them.
/// `timestamps`: each line starts with the time it was written, if that is known.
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
        // A first line that was cut in half is no line.
        let whole = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |index| index + 1);
        bytes.drain(..whole);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;
