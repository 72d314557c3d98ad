//! A chunk as differences from other bytes, in the manner of bsdiff: where code moved, its addresses change, and most
//! bytes stay. Bounded by what a chunk can have, whatever the stream says. Byte for byte in docs/reference/formats.md.

mod moves;

use std::io;

use moves::Moves;

use crate::{CHUNK_BYTES, ReadAt};

/// Longest difference stream, bytes; a longer one is no gain.
pub(crate) const LIMIT_BYTES: usize = 2 * CHUNK_BYTES;

#[derive(Debug, thiserror::Error)]
pub enum DifferenceError {
    #[error("the difference stream is cut off")]
    Short,
    #[error("the difference stream has changes left over")]
    Long,
    #[error("the difference stream makes more than a chunk")]
    Chunk,
    #[error("the difference stream has moves that are too many or not in order")]
    Moves,
    #[error("the difference stream leads out of the old release")]
    Range,
    #[error("cannot read the old release")]
    Old(#[source] io::Error),
}

/// Takes numbers and bytes off the front of a stream.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], DifferenceError> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(DifferenceError::Short)?;
        self.0 = rest;
        Ok(taken)
    }

    /// LEB128 of at most 63 bits.
    fn number(&mut self) -> Result<u64, DifferenceError> {
        let mut value = 0;
        for shift in (0..63).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DifferenceError::Range)
    }

    /// Zigzag: small numbers of either sign are short.
    fn signed(&mut self) -> Result<i64, DifferenceError> {
        let value = self.number()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    fn length(&mut self) -> Result<usize, DifferenceError> {
        let length = self.number()?;
        if length > LIMIT_BYTES as u64 { Err(DifferenceError::Chunk) } else { Ok(length as usize) }
    }

    /// As many bytes as the number before them says.
    fn part(&mut self) -> Result<Self, DifferenceError> {
        let length = self.length()?;
        self.take(length).map(Self)
    }
}

/// Adds a change to the next four bytes as one number, or to a single one near the end. Gives how many it were.
fn change(bytes: &mut [u8], by: i64) -> usize {
    if let Some(word) = bytes.first_chunk_mut::<4>() {
        *word = i32::from_le_bytes(*word).wrapping_add(by as i32).to_le_bytes();
        return 4;
    }
    bytes[0] = bytes[0].wrapping_add(by as u8);
    1
}

/// The chunk that `stream` makes of `old`.
pub(crate) fn apply(stream: &[u8], old: &dyn ReadAt) -> Result<Vec<u8>, DifferenceError> {
    let mut fresh = Reader(stream);
    let moves = Moves::read(fresh.part()?)?;
    let (mut runs, mut changes) = (fresh.part()?, fresh.part()?);
    let next_change = |changes: &mut Reader<'_>| match changes.0 {
        [] => Ok(u64::MAX),
        _ => changes.number(),
    };
    // Bytes that stay before the next change.
    let mut same = next_change(&mut changes)?;
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    let mut at: u64 = 0;
    while !runs.0.is_empty() {
        at = at.checked_add_signed(runs.signed()?).ok_or(DifferenceError::Range)?;
        let (taken, added) = (runs.length()?, runs.length()?);
        let start = chunk.len();
        if start + taken + added > CHUNK_BYTES {
            return Err(DifferenceError::Chunk);
        }
        chunk.resize(start + taken, 0);
        old.read_exact_at(&mut chunk[start..], at).map_err(DifferenceError::Old)?;
        moves.follow(&mut chunk[start..], at, (start as i64).wrapping_sub(at as i64));
        at = at.checked_add(taken as u64).ok_or(DifferenceError::Range)?;
        let mut left = &mut chunk[start..];
        while same < left.len() as u64 {
            left = &mut left[same as usize..];
            let changed = change(left, changes.signed()?);
            left = &mut left[changed..];
            same = next_change(&mut changes)?;
        }
        same -= left.len() as u64;
        chunk.extend_from_slice(fresh.take(added)?);
    }
    if fresh.0.is_empty() && changes.0.is_empty() { Ok(chunk) } else { Err(DifferenceError::Long) }
}

/// `taken` bytes of the old stream at `old`, with changes, then `added` new ones.
#[cfg(feature = "make")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub old: usize,
    pub taken: usize,
    pub added: usize,
}

/// Streams of which [`apply`] makes `chunk`: as it is, and with what has moved. In what is no code that finds moves that are none,
/// so the one that is smaller when it is packed is the better one.
#[cfg(feature = "make")]
pub(crate) fn encode(chunk: &[u8], old: &[u8], runs: &[Run]) -> Vec<Vec<u8>> {
    // Where nothing is taken, the place does not count, and may be none.
    let mut expected = 0;
    let runs: Vec<Run> = runs
        .iter()
        .map(|run| {
            let old = if run.taken == 0 { expected } else { run.old };
            expected = old + run.taken;
            Run { old, ..*run }
        })
        .collect();
    let moves = Moves::learn(chunk, old, &runs);
    let mut streams = vec![encode_with(&Moves::default(), chunk, old, &runs)];
    if moves != Moves::default() {
        streams.push(encode_with(&moves, chunk, old, &runs));
    }
    streams
}

#[cfg(feature = "make")]
fn encode_with(moves: &Moves, chunk: &[u8], old: &[u8], runs: &[Run]) -> Vec<u8> {
    let (mut control, mut changes, mut fresh) = (Vec::new(), Vec::new(), Vec::new());
    let (mut start, mut expected, mut same) = (0, 0, 0);
    for run in runs {
        push_signed(&mut control, run.old as i64 - expected as i64);
        push(&mut control, run.taken as u64);
        push(&mut control, run.added as u64);
        let (new, added) = chunk[start..][..run.taken + run.added].split_at(run.taken);
        let mut taken = old[run.old..][..run.taken].to_vec();
        moves.follow(&mut taken, run.old as u64, start as i64 - run.old as i64);
        let mut at = 0;
        while at < run.taken {
            if new[at] == taken[at] {
                (at, same) = (at + 1, same + 1);
                continue;
            }
            let word = |bytes: &[u8]| bytes[at..].first_chunk().map(|word| i32::from_le_bytes(*word));
            let by = match (word(new), word(&taken)) {
                (Some(new), Some(old)) => i64::from(new.wrapping_sub(old)),
                _ => i64::from(new[at].wrapping_sub(taken[at])),
            };
            push(&mut changes, same);
            push_signed(&mut changes, by);
            (at, same) = (at + change(&mut taken[at..], by), 0);
        }
        fresh.extend_from_slice(added);
        start += run.taken + run.added;
        expected = run.old + run.taken;
    }
    let mut stream = Vec::new();
    for part in [moves.write(), control, changes] {
        push(&mut stream, part.len() as u64);
        stream.extend(part);
    }
    stream.extend(fresh);
    stream
}

#[cfg(feature = "make")]
fn push(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

#[cfg(feature = "make")]
fn push_signed(bytes: &mut Vec<u8>, number: i64) {
    push(bytes, ((number << 1) ^ (number >> 63)) as u64);
}

#[cfg(test)]
mod tests;
