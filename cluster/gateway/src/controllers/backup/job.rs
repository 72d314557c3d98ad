//! What a backup and a restore share: a thread that reports progress and can be cancelled, and scratch files.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Error, Read, Result, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_backup::context;
use orama_backup::frames::Frame;
use orama_backup::pins::{self, Lines, Pin};
use tokio::sync::{mpsc, oneshot};

/// Frames that wait for a slow client: 2 MiB of a download.
const QUEUE: usize = 8;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

pub type Cancel = Arc<AtomicBool>;

#[derive(Clone)]
pub struct Job {
    cancel: Cancel,
    folder: PathBuf,
    frames: mpsc::Sender<Frame>,
}

impl Job {
    /// The job goes on if the receiver is dropped, unless it sends data.
    pub fn new(cancel: Cancel, folder: &Path) -> (Self, mpsc::Receiver<Frame>) {
        let (frames, receiver) = mpsc::channel(QUEUE);
        (Self { cancel, folder: folder.into(), frames }, receiver)
    }

    pub fn check(&self) -> Result<()> {
        match self.cancel.load(Ordering::Relaxed) {
            true => Err(Error::other("it was cancelled, or this gateway lost the leader lease")),
            false => Ok(()),
        }
    }

    pub fn send(&self, frame: Frame) -> Result<()> {
        self.frames.blocking_send(frame).map_err(|_| Error::other("the client has disconnected"))
    }

    pub fn say(&self, text: String) {
        let _unheard = self.frames.try_send(Frame::Progress(text));
    }

    /// Reports `text` if `last` is long enough ago.
    pub fn say_sometimes(&self, last: &mut Instant, text: impl FnOnce() -> String) {
        if orama_runtime::elapsed(*last) >= PROGRESS_EVERY {
            *last = orama_runtime::now();
            self.say(text());
        }
    }

    /// Makes a stream report its progress, and fail when the job is cancelled.
    pub fn watch<'a, R: Read>(&'a self, what: &'a str, input: R) -> Watched<'a, R> {
        Watched { job: self, what, input, bytes: 0, said: orama_runtime::now() }
    }

    /// Runs `work` on a thread of its own; its result is the last frame.
    pub fn spawn<T: serde::Serialize>(
        self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<()> {
        let run = move || {
            let last = match work(&self).and_then(|result| Ok(serde_json::to_vec(&result)?)) {
                Ok(json) => Frame::Done(json),
                Err(error) => Frame::Failed(orama_failure::chain(&error)),
            };
            let _unheard = self.send(last);
        };
        orama_runtime::thread("backup", run)
    }

    /// A file without a name, so that no crash leaves it behind.
    pub fn scratch(&self) -> Result<File> {
        let name = crate::token::generate().map_err(Error::other)?;
        let path = self.folder.join(format!("{}{:.16}", orama_files::TEMPORARY_PREFIX, name.expose()));
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|file| std::fs::remove_file(&path).map(|()| file))
            .map_err(context("cannot create a scratch file"))
    }
}

/// Runs long work outside the blocking pool, whose few threads serve the registry.
pub fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    let (answer, answered) = oneshot::channel();
    let spawned = orama_runtime::thread("backup-step", move || drop(answer.send(work())));
    async move {
        spawned?;
        answered.await.map_err(|_| Error::other("a thread panicked"))?
    }
}

pub struct Watched<'a, R> {
    job: &'a Job,
    what: &'a str,
    input: R,
    bytes: u64,
    said: Instant,
}

impl<R: Read> Read for Watched<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        self.job.check()?;
        let read = self.input.read(into)?;
        self.bytes += read as u64;
        self.job.say_sometimes(&mut self.said, || format!("{}: {} MiB", self.what, self.bytes >> 20));
        Ok(read)
    }
}

/// Pins in a scratch file, as there may be too many for memory.
pub struct Spool(BufWriter<File>);

impl Spool {
    pub fn new(job: &Job) -> Result<Self> {
        job.scratch().map(|file| Self(BufWriter::new(file)))
    }

    pub fn push(&mut self, pin: &Pin) -> Result<()> {
        self.0.write_all(&pins::line(pin)).map_err(context("cannot write to the gateway's disk"))
    }

    /// From the first pin. Push none afterwards.
    pub fn pins(&mut self) -> Result<impl Iterator<Item = Result<Pin>> + Send + use<'_>> {
        self.0.rewind().map_err(context("cannot write to the gateway's disk"))?;
        let mut lines = Lines::new(self.0.get_ref());
        Ok(std::iter::from_fn(move || lines.read().transpose()))
    }
}
