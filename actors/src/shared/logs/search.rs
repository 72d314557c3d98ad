//! Reads a log: filters everything that is retained, pages through the matches, and resumes at a cursor. A
//! cursor is an offset plus a fingerprint of the bytes before it, so it survives rotation and restarts
//! without any state on the node, and a position that is gone is recognised as a gap.

use std::collections::VecDeque;
use std::fmt;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use orama_protocol::logs::{LINE_LIMIT_BYTES, LogExcerpt, plain};

use super::{ROTATE_BYTES, STAMP, TIME_BYTES};

/// The most bytes read of one file. The agent never writes a larger one.
const FILE_LIMIT_BYTES: u64 = 2 * ROTATE_BYTES;
/// How many bytes before a cursor its fingerprint covers.
const FINGERPRINT_BYTES: usize = 256;
/// An unfinished last line is held back for this long, because its end is probably still in the pipe.
const LINE_WAIT: Duration = Duration::from_secs(1);

/// A position in one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    offset: u64,
    fingerprint: u64,
    /// When the line before the cursor was written, or 0 if that is unknown.
    unix_millis: u64,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.offset, self.fingerprint, self.unix_millis)
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split('-').map(|part| u64::from_str_radix(part, 16).ok()).collect::<Vec<_>>()[..] {
            [Some(offset), Some(fingerprint), Some(unix_millis)] => {
                Ok(Self { offset, fingerprint, unix_millis })
            }
            _ => Err(()),
        }
    }
}

/// Which lines are wanted, and how they are shown.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// How many of the last matches to return when there is no cursor.
    pub lines: usize,
    pub grep: Option<String>,
    pub since: Option<Timestamp>,
    pub timestamps: bool,
}

/// The two files of a log, with their sizes at one moment. Later writes and rotations do not affect it.
pub struct Opened {
    older: Option<(File, u64)>,
    newer: Option<(File, u64)>,
}

impl Opened {
    /// Opens both files. A file that does not exist counts as empty.
    pub fn at(older: &Path, newer: &Path) -> io::Result<Self> {
        let open = |path| match File::open(path) {
            Ok(file) => file.metadata().map(|metadata| Some((file, metadata))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        };
        // Open the newer file first. A rotation between the two calls then yields the same file twice, which
        // the inode check detects, and never skips a file.
        let (newer, older) = (open(newer)?, open(older)?);
        let older_inode = older.as_ref().map(|(_, metadata)| metadata.ino());
        let newer = newer.filter(|(_, metadata)| Some(metadata.ino()) != older_inode);
        let [older, newer] = [older, newer].map(|open| open.map(|(file, metadata)| (file, metadata.len())));
        Ok(Self { older, newer })
    }

    pub fn read(self) -> io::Result<Retained> {
        let modified = self.newer.as_ref().and_then(|(file, _)| file.metadata().ok()?.modified().ok());
        let age = modified.and_then(|at| orama_runtime::system_time().duration_since(at).ok());
        let mut log = Retained {
            rotated: self.older.is_some(),
            being_written: age.is_some_and(|age| age < LINE_WAIT),
            ..Retained::default()
        };
        for file in [self.older, self.newer] {
            log.newer_at = log.bytes.len();
            if let Some((mut file, size)) = file {
                let wanted = size.min(FILE_LIMIT_BYTES);
                file.seek(SeekFrom::Start(size - wanted))?;
                log.bytes.reserve_exact(wanted as usize);
                file.take(wanted).read_to_end(&mut log.bytes)?;
            }
        }
        Ok(log)
    }
}

/// Everything that the node still has of one log.
#[derive(Default)]
pub struct Retained {
    bytes: Vec<u8>,
    /// Where the current file starts in `bytes`.
    newer_at: usize,
    /// For a ring in memory: how many bytes it has dropped from its front.
    dropped_bytes: u64,
    rotated: bool,
    being_written: bool,
    /// Whether each line starts with its own timestamp, as in the agent's log.
    self_dated: bool,
}

#[derive(Clone, Copy)]
struct Line<'a> {
    /// The timestamp as written, with its trailing space. It is empty if the time is unknown or part of
    /// `text`.
    stamp: &'a str,
    time: Option<Timestamp>,
    text: &'a [u8],
    end: usize,
}

impl Retained {
    /// Wraps the agent's in-memory ring buffer, for use while that log has no files.
    pub fn ring(text: String, dropped_bytes: u64) -> Self {
        Self { dropped_bytes, rotated: dropped_bytes > 0, ..Self::default() }.followed_by(&text)
    }

    /// Appends the lines of the agent's log that have not been written to its files yet.
    pub fn followed_by(mut self, unwritten: &str) -> Self {
        self.bytes.extend(unwritten.as_bytes());
        Self { self_dated: true, ..self }
    }

    /// Returns the matches after `cursor`, or the last `filter.lines` matches without one, as far as they fit
    /// into `budget_bytes` of JSON. It returns at least one line if there is any, so paging always advances.
    pub fn page(&self, filter: &Filter, cursor: Option<Cursor>, budget_bytes: usize) -> (LogExcerpt, Cursor) {
        let oldest = self.oldest();
        let mut excerpt = LogExcerpt {
            rotated: self.rotated,
            oldest: oldest.map(|time| time.to_string()),
            ..LogExcerpt::default()
        };
        let mut filter = Filter { since: filter.since.filter(|_| oldest.is_some()), ..filter.clone() };
        let Some(cursor) = cursor else {
            let last;
            (last, excerpt.earlier) = self.last_matches(&filter);
            let stopped = fill(&mut excerpt, last.into_iter(), &filter, budget_bytes);
            return (excerpt, self.cursor_at(stopped.unwrap_or(self.bytes.len())));
        };
        let from = self.locate(cursor).unwrap_or_else(|| {
            excerpt.gap = true;
            // The log may have been replaced by one with a longer history, as happens at unlock. Resume at
            // the cursor's time, so that older lines are skipped.
            let seen =
                i64::try_from(cursor.unix_millis).ok().filter(|millis| *millis > 0 && oldest.is_some());
            filter.since = filter.since.max(seen.and_then(|millis| Timestamp::from_millisecond(millis).ok()));
            0
        });
        let until = self.settled().max(from);
        let lines = self.matches(from, &filter).take_while(|line| line.end <= until);
        let stopped = fill(&mut excerpt, lines, &filter, budget_bytes);
        (excerpt, self.cursor_at(stopped.unwrap_or(until)))
    }

    /// Returns as many of the last `filter.lines` matches as fit into `budget_bytes` of JSON, and whether all
    /// of them did.
    pub fn tail(&self, filter: &Filter, budget_bytes: usize) -> (String, bool) {
        let (last, _) = self.last_matches(filter);
        let (mut shown, mut used) = (Vec::new(), 0);
        for line in last.iter().rev() {
            let mut text = line.show(filter.timestamps);
            used += json_bytes(&text);
            if used > budget_bytes && !shown.is_empty() {
                break;
            }
            if line.end == self.bytes.len() && !line.text.ends_with(b"\n") {
                text.pop();
            }
            shown.push(text);
        }
        let complete = shown.len() == last.len();
        (shown.into_iter().rev().collect(), complete)
    }

    /// Returns the last `filter.lines` matches, and the number of matches before them.
    fn last_matches<'a>(&'a self, filter: &'a Filter) -> (VecDeque<Line<'a>>, u64) {
        let (mut last, mut earlier) = (VecDeque::new(), 0);
        for line in self.matches(0, filter) {
            last.push_back(line);
            if last.len() > filter.lines {
                last.pop_front();
                earlier += 1;
            }
        }
        (last, earlier)
    }

    fn matches<'a>(&'a self, from: usize, filter: &'a Filter) -> impl Iterator<Item = Line<'a>> {
        self.lines(from).filter(|line| {
            line.time >= filter.since && filter.grep.as_ref().is_none_or(|text| line.plain().contains(text))
        })
    }

    fn lines(&self, mut at: usize) -> impl Iterator<Item = Line<'_>> {
        let mut stamp = self.stamp_before(0, at);
        std::iter::from_fn(move || {
            if let Some(next) = self.stamp_at(at) {
                stamp = Some(next);
                at += 1 + TIME_BYTES;
            }
            let rest = self.bytes.get(at..).filter(|rest| !rest.is_empty())?;
            // A stamp also ends a line. It appears mid-line if the writer was stopped before the newline.
            let length = (1..rest.len())
                .find(|&length| rest[length - 1] == b'\n' || rest[length] == STAMP as u8)
                .unwrap_or(rest.len());
            at += length;
            let text = &rest[..length];
            Some(match stamp {
                Some((stamp, time)) => Line { stamp, time: Some(time), text, end: at },
                None => Line { stamp: "", time: self.own_time(text), text, end: at },
            })
        })
    }

    fn own_time(&self, line: &[u8]) -> Option<Timestamp> {
        let word = line.split(|byte| *byte == b' ').next().filter(|_| self.self_dated)?;
        str::from_utf8(word).ok()?.parse().ok()
    }

    fn stamp_at(&self, at: usize) -> Option<(&str, Timestamp)> {
        let stamp = self.bytes.get(at..=at + TIME_BYTES)?.strip_prefix(&[STAMP as u8])?;
        let stamp = str::from_utf8(stamp).ok()?;
        Some((stamp, stamp.strip_suffix(' ')?.parse().ok()?))
    }

    fn stamp_before(&self, from: usize, at: usize) -> Option<(&str, Timestamp)> {
        self.stamp_at(from + self.bytes[from..at].iter().rposition(|byte| *byte == STAMP as u8)?)
    }

    fn oldest(&self) -> Option<Timestamp> {
        self.lines(0).find_map(|line| line.time)
    }

    /// Returns the offset of the log's end, excluding a last line that is still being written.
    fn settled(&self) -> usize {
        match self.being_written {
            true => self.bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1),
            false => self.bytes.len(),
        }
    }

    fn cursor_at(&self, at: usize) -> Cursor {
        // The fingerprint covers bytes of one file only, because the next rotation deletes the older file.
        let file_at = if at > self.newer_at { self.newer_at } else { 0 };
        let before = &self.bytes[file_at.max(at.saturating_sub(FINGERPRINT_BYTES))..at];
        let stamped = self.stamp_before(file_at, at).map(|(_, time)| time);
        let mut hasher = DefaultHasher::new();
        (before, stamped).hash(&mut hasher);
        let last_line = || self.bytes[..at].trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
        let time = stamped.or_else(|| self.own_time(last_line()?));
        Cursor {
            offset: self.dropped_bytes + (at - file_at) as u64,
            fingerprint: hasher.finish(),
            unix_millis: time.and_then(|time| time.as_millisecond().try_into().ok()).unwrap_or(0),
        }
    }

    fn locate(&self, cursor: Cursor) -> Option<usize> {
        let offset = usize::try_from(cursor.offset.checked_sub(self.dropped_bytes)?).ok()?;
        // A cursor at offset 0 fingerprints no bytes, so it cannot show how often the log has been rotated
        // since. Treat it as a gap.
        if offset == 0 && self.rotated {
            return None;
        }
        [self.newer_at, 0]
            .into_iter()
            .filter_map(|file_at| file_at.checked_add(offset))
            .find(|&at| at <= self.bytes.len() && self.cursor_at(at) == cursor)
    }
}

/// Adds lines to the excerpt until the budget is used up. Returns the offset at which it stopped, if lines
/// remain.
fn fill<'a>(
    excerpt: &mut LogExcerpt,
    mut lines: impl Iterator<Item = Line<'a>>,
    filter: &Filter,
    budget_bytes: usize,
) -> Option<usize> {
    let (mut used, mut end) = (0, None);
    for line in lines.by_ref() {
        let text = line.show(filter.timestamps);
        used += json_bytes(&text);
        if used > budget_bytes && end.is_some() {
            excerpt.remaining = 1;
            break;
        }
        excerpt.text.push_str(&text);
        end = Some(line.end);
    }
    excerpt.remaining += lines.count() as u64;
    end.filter(|_| excerpt.remaining > 0)
}

impl Line<'_> {
    fn plain(&self) -> String {
        plain(&String::from_utf8_lossy(self.text))
    }

    fn show(&self, timestamps: bool) -> String {
        let (stamp, text) = (if timestamps { self.stamp } else { "" }, self.plain());
        match text.split_at(text.floor_char_boundary(LINE_LIMIT_BYTES)) {
            (whole, "") => format!("{stamp}{whole}\n"),
            (start, cut) => format!("{stamp}{start} [line truncated: {} more bytes]\n", cut.len()),
        }
    }
}

/// Returns the size of plain text once it is escaped for a JSON string.
pub fn json_bytes(text: &str) -> usize {
    text.len() + text.bytes().filter(|byte| b"\"\\\t\n".contains(byte)).count()
}

#[cfg(test)]
#[path = "search_tests.rs"]
mod tests;
