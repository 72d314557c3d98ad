//! Chooses for each chunk of a release the cheapest way to make it, on all processors.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};

use zstd::zstd_safe::CParameter;

use super::content::Content;
use super::matching;
use super::similar::Similar;
use crate::difference::{self, Run};
use crate::{CHUNK_BYTES, Hash, How, Piece, Recipe, Span, Step, WINDOW_LIMIT_BYTES};

/// Holds the longest window and a chunk.
const WINDOW_LOG: u32 = 24;
/// A patch this small is not worth looking for something better.
const SMALL_BYTES: usize = CHUNK_BYTES / 32;

/// How long to look for small pieces.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// Of zstd, 1 to 22.
    pub level: i32,
    /// At most [`WINDOW_LIMIT_BYTES`]: what a chunk may lean on. Most of the time goes into it: with 8 MiB a release
    /// gets 2 % smaller, and takes twice as long.
    pub window_bytes: usize,
}

impl Default for Effort {
    fn default() -> Self {
        Self { level: 19, window_bytes: 2 << 20 }
    }
}

/// Keeps a piece.
pub(crate) type Put<'a> = &'a (dyn Fn(&[u8]) -> io::Result<()> + Sync);

/// Receives the percentage of the chunks that are done, in steps of ten.
pub(crate) type Progress<'a> = &'a dyn Fn(usize);

/// The release before, and the recipe from nothing of the new one, whose pieces are there anyway.
pub(crate) struct Base<'a> {
    pub old: &'a Content,
    pub full: &'a Recipe,
}

struct Maker<'a> {
    new: &'a Content,
    effort: Effort,
    put: Put<'a>,
}

/// The recipe from nothing.
pub(crate) fn full(
    new: &Content,
    effort: Effort,
    put: Put<'_>,
    progress: Progress<'_>,
) -> io::Result<Recipe> {
    let similar = Similar::new(new.stream());
    let maker = Maker { new, effort, put };
    each_chunk(new, progress, |index| {
        let (chunk, written) = (new.chunk(index), new.layout.chunk(index).start as usize);
        let areas = similar.areas(chunk, written, effort.window_bytes);
        let mut window = Vec::new();
        areas.iter().for_each(|area| window.extend_from_slice(&new.stream()[area.clone()]));
        let span =
            |area: &std::ops::Range<usize>| Span::New { at: area.start as u64, bytes: area.len() as u64 };
        let piece = maker.keep(&maker.pack(chunk, &window)?)?;
        Ok(How::Expand { piece, window: areas.iter().map(span).collect() })
    })
}

/// The recipe from a release before.
pub(crate) fn from_base(
    new: &Content,
    base: &Base<'_>,
    effort: Effort,
    put: Put<'_>,
    progress: Progress<'_>,
) -> io::Result<Recipe> {
    let similar = Similar::new(base.old.stream());
    let maker = Maker { new, effort, put };
    each_chunk(new, progress, |index| maker.step_from(index, base, &similar))
}

impl Maker<'_> {
    fn step_from(&self, index: usize, base: &Base<'_>, similar: &Similar<'_>) -> io::Result<How> {
        let (chunk, old) = (self.new.chunk(index), base.old.stream());
        let at = self.new.layout.chunk(index).start as usize;
        let copy = |at: usize| How::Copy(Span::Old { at: at as u64, bytes: chunk.len() as u64 });
        if old.get(at..at + chunk.len()) == Some(chunk) {
            return Ok(copy(at));
        }
        let areas = similar.areas(chunk, old.len(), WINDOW_LIMIT_BYTES);
        let runs = matching::runs(old, &areas, chunk, at);
        if let [Run { old: from, taken, .. }] = runs[..]
            && old.get(from..from + taken) == Some(chunk)
        {
            return Ok(copy(from));
        }
        let whole = &base.full.steps[index];
        let whole_bytes = whole.piece().map_or(0, |(_, bytes)| bytes as usize);
        let mut patch = Vec::new();
        for stream in difference::encode(chunk, old, &runs) {
            if stream.len() <= difference::LIMIT_BYTES {
                let packed = self.pack(&stream, &[])?;
                if patch.is_empty() || packed.len() < patch.len() {
                    patch = packed;
                }
            }
        }
        if !patch.is_empty() && patch.len() < SMALL_BYTES.min(whole_bytes) {
            return Ok(How::Patch { piece: self.keep(&patch)? });
        }
        // The best are the last.
        let mut left = self.effort.window_bytes;
        let worth = areas.iter().rev().take_while(|area| match left.checked_sub(area.len()) {
            Some(rest) => {
                left = rest;
                true
            }
            None => false,
        });
        let areas = &areas[areas.len() - worth.count()..];
        let mut window = Vec::new();
        areas.iter().for_each(|area| window.extend_from_slice(&old[area.clone()]));
        let leaning = self.pack(chunk, &window)?;
        if !patch.is_empty() && patch.len() < leaning.len().min(whole_bytes) {
            Ok(How::Patch { piece: self.keep(&patch)? })
        } else if leaning.len() < whole_bytes {
            let span =
                |area: &std::ops::Range<usize>| Span::Old { at: area.start as u64, bytes: area.len() as u64 };
            Ok(How::Expand { piece: self.keep(&leaning)?, window: areas.iter().map(span).collect() })
        } else {
            Ok(whole.how.clone())
        }
    }

    fn pack(&self, bytes: &[u8], before: &[u8]) -> io::Result<Vec<u8>> {
        let mut compressor = zstd::bulk::Compressor::new(self.effort.level)?;
        if !before.is_empty() {
            compressor.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        }
        compressor.compress_with_prefix(bytes, before)
    }

    fn keep(&self, bytes: &[u8]) -> io::Result<Piece> {
        (self.put)(bytes)?;
        Ok(Piece { sha256: Hash::of(bytes), bytes: bytes.len() as u64 })
    }
}

/// Asks for each chunk how it is made; the order of the answers is that of the chunks.
fn each_chunk(
    new: &Content,
    progress: Progress<'_>,
    how: impl Fn(usize) -> io::Result<How> + Sync,
) -> io::Result<Recipe> {
    let next = AtomicUsize::new(0);
    let steps: Vec<Mutex<Option<Step>>> = (0..new.layout.chunks()).map(|_| Mutex::new(None)).collect();
    let work = |done: mpsc::SyncSender<()>| -> io::Result<()> {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(step) = steps.get(index) else { return Ok(()) };
            let made = Step { makes: Hash::of(new.chunk(index)), how: how(index)? };
            *step.lock().expect("nobody panics with it") = Some(made);
            done.send(()).map_err(io::Error::other)?;
        }
    };
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(8);
    std::thread::scope(|scope| {
        // The channel has room for every chunk, and closes when the last worker ends.
        let (done, finished) = mpsc::sync_channel(steps.len());
        let senders = std::iter::repeat_n(done, workers);
        let workers: Vec<_> = senders.map(|done| scope.spawn(move || work(done))).collect();
        let tenths = |count: usize| 10 * count / steps.len();
        for (before, ()) in finished.iter().enumerate() {
            if tenths(before + 1) > tenths(before) {
                progress(10 * tenths(before + 1));
            }
        }
        workers.into_iter().try_for_each(|worker| {
            worker.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked")))
        })
    })?;
    let take = |step: Mutex<Option<Step>>| step.into_inner().ok().flatten().expect("each chunk was answered");
    Ok(Recipe { steps: steps.into_iter().map(take).collect() })
}
