//! Replaces a service's secrets in its output, whether plain or URL-encoded, and however the reads divide them. It guards
//! against accidents: a service can always print a secret in another encoding.
//!
//! The search is a walk over a sorted list. An automaton from a library would keep copies of the secrets that we cannot
//! zeroize, and would need a pattern for each choice of encoded characters.

use std::ops::Range;
use std::sync::Arc;

use orama_policy::{Common, Policy, Variables};
use zeroize::Zeroizing;

const MASKED: &[u8] = b"[masked]";
/// A shorter line of a value is not masked, since it would match ordinary text. Passwords are rarely shorter.
const MIN_BYTES: usize = 8;
/// The same for a line of only lower-case letters. Settings such as `production` and `localhost` are stored as
/// credentials too.
const MIN_WORD_BYTES: usize = 12;
/// A longer line is searched for in pieces of this size, which bounds the work per byte and what is held back.
const PIECE_BYTES: usize = 64;
/// If output pauses or ends in what may be the start of a secret, that is shown if it has at most so many bytes.
const SHOWN_START_BYTES: usize = 4;

/// The secrets that one process was given.
pub struct Mask {
    /// Sorted, distinct and folded. None has a line break.
    pieces: Vec<Zeroizing<Vec<u8>>>,
    /// Bit `b` of row `a` is set if a piece starts with `a` and `b`, both modulo 128. It rules out most positions.
    starts: Zeroizing<[u128; 128]>,
}

/// What starts at one position of the output.
#[derive(Default)]
struct Found {
    /// The length of the longest piece that is there in full, or 0.
    bytes: usize,
    /// Whether the output ends within what may be a piece.
    is_open: bool,
}

/// Reads a byte, and says how many it took. Returns `None` if the text ends too early.
type Reader = fn(&[u8]) -> Option<(u8, usize)>;

impl Mask {
    pub fn of(policy: &Policy, variables: &Variables, common: &Common) -> Arc<Self> {
        Self::new(policy.secret_values(variables, common).iter().map(|value| value.as_slice()))
    }

    pub(crate) fn new<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Arc<Self> {
        let lines = values.into_iter().flat_map(|value| value.split(|byte| matches!(byte, b'\n' | b'\r')));
        let mut mask = Self { pieces: Vec::new(), starts: Zeroizing::new([0; 128]) };
        for line in lines.map(<[u8]>::trim_ascii).filter(|line| is_long_enough(line)) {
            let length = line.len().min(PIECE_BYTES);
            for start in (0..line.len()).step_by(length) {
                // The last piece overlaps the one before it.
                let piece = &line[start.min(line.len() - length)..][..length];
                mask.starts[index(piece[0])] |= 1 << index(piece[1]);
                mask.pieces.push(Zeroizing::new(piece.iter().copied().map(fold).collect()));
            }
        }
        mask.pieces.sort_unstable_by(|one, other| Ord::cmp(one.as_slice(), other.as_slice()));
        mask.pieces.dedup();
        Arc::new(mask)
    }

    fn may_start(&self, text: &[u8]) -> bool {
        match *text {
            [first, second, ..] if first != b'%' && second != b'%' => {
                self.starts[index(first)] & (1 << index(second)) != 0
            }
            _ => true,
        }
    }

    /// Adds to `found` what starts at the beginning of `text`.
    fn walk(&self, text: &[u8], read: Reader, found: &mut Found) {
        let mut pieces = self.pieces.as_slice();
        let (mut depth, mut at) = (0, 0);
        while !pieces.is_empty() {
            let Some((byte, length)) = read(&text[at..]) else {
                found.is_open = true;
                return;
            };
            pieces = &pieces[pieces.partition_point(|piece| piece[depth] < fold(byte))..];
            pieces = &pieces[..pieces.partition_point(|piece| piece[depth] == fold(byte))];
            depth += 1;
            at += length;
            if pieces.first().is_some_and(|piece| piece.len() == depth) {
                found.bytes = found.bytes.max(at);
                pieces = &pieces[1..];
            }
        }
    }
}

fn is_long_enough(line: &[u8]) -> bool {
    let is_word = line.iter().all(u8::is_ascii_lowercase);
    line.len() >= if is_word { MIN_WORD_BYTES } else { MIN_BYTES }
}

/// A space and `+` count as the same, since a query string has one for the other.
fn fold(byte: u8) -> u8 {
    if byte == b' ' { b'+' } else { byte }
}

fn index(byte: u8) -> usize {
    usize::from(fold(byte) % 128)
}

fn literal(text: &[u8]) -> Option<(u8, usize)> {
    Some((*text.first()?, 1))
}

fn url_decoded(text: &[u8]) -> Option<(u8, usize)> {
    let mut byte = [0];
    match *text {
        [b'%'] => None,
        [b'%', high] if high.is_ascii_hexdigit() => None,
        [b'%', high, low, ..] if base16ct::mixed::decode([high, low], &mut byte).is_ok() => {
            Some((byte[0], 3))
        }
        _ => literal(text),
    }
}

/// Masks one stream of output.
#[derive(Default)]
pub(super) struct Masker {
    /// The end of the output so far, if a secret may start with it. It never has a line break.
    held: Zeroizing<Vec<u8>>,
    /// How many bytes of `held` were already shown or masked.
    done: usize,
    /// Whether the last of what was returned is a mask. Adjacent secrets share one.
    ends_masked: bool,
}

impl Masker {
    /// Returns what can be shown after these further bytes.
    pub fn push(&mut self, masks: &[Arc<Mask>], bytes: &[u8]) -> Vec<u8> {
        self.held = Zeroizing::new([self.held.as_slice(), bytes].concat());
        let mut out = Vec::with_capacity(self.held.len());
        let mut settled = if masks.is_empty() { self.held.len() } else { 0 };
        while settled < self.held.len() {
            let (text, mut found) = (&self.held[settled..], Found::default());
            for mask in masks {
                if mask.may_start(text) {
                    mask.walk(text, literal, &mut found);
                    if text[..text.len().min(PIECE_BYTES)].contains(&b'%') {
                        mask.walk(text, url_decoded, &mut found);
                    }
                }
            }
            if found.bytes > 0 {
                self.hide(settled..settled + found.bytes, &mut out);
            }
            if found.is_open {
                break;
            }
            settled += 1;
        }
        self.show(settled, &mut out);
        self.held = Zeroizing::new(self.held[settled..].to_vec());
        self.done -= settled;
        out
    }

    pub fn is_holding_back(&self) -> bool {
        self.done < self.held.len()
    }

    /// Returns what was held back, for output that has paused or ended. The rest of a secret is still masked if it follows.
    pub fn flush(&mut self) -> Vec<u8> {
        let (mut out, end) = (Vec::new(), self.held.len());
        if end <= SHOWN_START_BYTES {
            self.show(end, &mut out);
        } else {
            self.hide(0..end, &mut out);
        }
        out
    }

    fn show(&mut self, end: usize, out: &mut Vec<u8>) {
        if end > self.done {
            out.extend_from_slice(&self.held[self.done..end]);
            self.done = end;
            self.ends_masked = false;
        }
    }

    fn hide(&mut self, range: Range<usize>, out: &mut Vec<u8>) {
        if range.end > self.done {
            self.show(range.start, out);
            if !self.ends_masked {
                out.extend_from_slice(MASKED);
            }
            self.done = range.end;
            self.ends_masked = true;
        }
    }
}

#[cfg(test)]
#[path = "mask_tests.rs"]
mod tests;
