//! The agent's own log: a bounded ring buffer in memory, which `logs?service=agent` reads before and after
//! the unlock. Warnings and errors also go to the console. While the volume is open, `kept` stores the log on
//! it.

pub mod kept;

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use orama_actors::shared::logs::search::Retained;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::console::{Terminal, uptime_seconds};

/// The number of lines kept, which is twice what one request may ask for.
const LINES: usize = 2 * orama_protocol::agent::LOG_LINES_MAX;
/// The length in bytes at which a line is cut. Together with [`LINES`] this bounds the ring to 1 MiB.
const LINE_BYTES: usize = 512;

/// A handle to the log; all clones share the same ring.
#[derive(Clone, Default)]
pub struct AgentLog {
    lines: Arc<Mutex<Ring>>,
    /// The log's files while the volume is open. Take this lock before `lines`, to avoid a deadlock.
    files: Arc<Mutex<Option<kept::Files>>>,
}

#[derive(Default)]
struct Ring {
    lines: VecDeque<String>,
    /// The number of lines logged in this boot, including those that the ring has dropped.
    pushed: u64,
    /// The total size of the dropped lines, including their newlines.
    dropped_bytes: u64,
}

impl AgentLog {
    /// Adds a line. One that is too long is cut at a character boundary, and ends with an ellipsis.
    pub fn push(&self, mut line: String) {
        if line.len() > LINE_BYTES {
            line.truncate(line.floor_char_boundary(LINE_BYTES));
            line.push('…');
        }
        let mut ring = self.lock();
        if ring.lines.len() == LINES {
            ring.dropped_bytes += ring.lines.pop_front().map_or(0, |line| line.len() as u64 + 1);
        }
        ring.lines.push_back(line);
        ring.pushed += 1;
    }

    fn lock(&self) -> MutexGuard<'_, Ring> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Inserts the latest lines of earlier boots before those of this boot, until the ring is half full.
    pub(crate) fn precede<'a>(&self, earlier: impl DoubleEndedIterator<Item = &'a str>) {
        let mut ring = self.lock();
        let room = LINES / 2 - ring.lines.len().min(LINES / 2);
        for line in earlier.rev().take(room) {
            ring.lines.push_front(line.to_owned());
        }
    }

    /// Returns the lines of this boot after the first `known`, and the total number of lines so far.
    pub fn since(&self, known: u64) -> (String, u64) {
        let ring = self.lock();
        let fresh = (ring.pushed - known).min(ring.lines.len() as u64) as usize;
        let mut lines = text(ring.lines.iter().skip(ring.lines.len() - fresh));
        if let lost @ 1.. = ring.pushed - known - fresh as u64 {
            lines.insert_str(0, &format!("[agent] {lost} lines were dropped from the log in memory\n"));
        }
        (lines, ring.pushed)
    }

    fn files(&self) -> MutexGuard<'_, Option<kept::Files>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns all that the node has of this log: the files on the volume while it is open, otherwise the
    /// ring. This function blocks.
    pub fn retained(&self) -> io::Result<Retained> {
        let files = self.files();
        let Some(kept) = &*files else {
            let ring = self.lock();
            return Ok(Retained::ring(text(ring.lines.iter()), ring.dropped_bytes));
        };
        let (opened, (unwritten, _)) = (kept.open()?, self.since(kept.written));
        // Release the lock before reading: the writer runs on the actors' thread, and must not block on it.
        drop(files);
        Ok(opened.read()?.followed_by(&unwritten))
    }

    /// Returns the last `count` lines, oldest first, each ending with a newline.
    pub fn tail(&self, count: usize) -> String {
        let ring = self.lock();
        text(ring.lines.iter().skip(ring.lines.len().saturating_sub(count)))
    }
}

fn text<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// A tracing layer that writes every event to [`AgentLog`], and warnings and errors also to the console.
pub struct LogLayer {
    pub log: AgentLog,
    pub terminal: Arc<Terminal>,
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut text = Text::default();
        event.record(&mut text);
        let level = *event.metadata().level();
        let target = event.metadata().target();
        let stamp = orama_runtime::timestamp().strftime("%Y-%m-%dT%H:%M:%SZ");
        let message = text.finish();
        self.log.push(format!("{stamp} [{:.3}] {level} {target}: {message}", uptime_seconds()));
        if level <= Level::WARN {
            self.terminal.print(&format!("{} {message}", level.as_str().to_lowercase()));
        }
    }
}

/// Returns the log filter: `info` and above for our own crates, and `warn` and above for dependencies, whose
/// verbose output about buffers and headers is of no use here.
pub fn filter() -> tracing_subscriber::filter::Targets {
    let ours = [
        "orama_agent",
        "orama_actors",
        "orama_mesh",
        "orama_sandbox",
        "orama_slots",
        "orama_uplink",
        "orama_volume",
    ];
    tracing_subscriber::filter::Targets::new()
        .with_default(tracing_subscriber::filter::LevelFilter::WARN)
        .with_targets(ours.map(|target| (target, Level::INFO)))
        // actix_http logs every malformed request to port 9999 as an error, so anyone could flood the ring.
        .with_target("actix_http", tracing_subscriber::filter::LevelFilter::OFF)
}

/// Collects an event's message and then its fields as `name=value`.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Text {
    fn finish(mut self) -> String {
        self.message.push_str(&self.fields);
        self.message.retain(|c| !c.is_control());
        self.message
    }
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Writing to a String cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ring_forgets_the_oldest_and_bounds_a_line() {
        let log = AgentLog::default();
        for n in 0..LINES + 3 {
            log.push(format!("line {n}"));
        }
        log.push("é".repeat(LINE_BYTES));
        assert_eq!(log.tail(2).lines().next().unwrap(), format!("line {}", LINES + 2));
        assert!(log.tail(1).len() <= LINE_BYTES + '…'.len_utf8() + 1);
        assert_eq!(log.tail(usize::MAX).lines().count(), LINES);
        assert!(log.since(1).0.starts_with("[agent] 3 lines were dropped from the log in memory\nline 4\n"));
    }
}
