//! A JSON text as its difference from an earlier one, so that a change of membership costs each node a few hundred bytes.
//! It is only an encoding: the receiver rebuilds the exact text or rejects the delta, and trusts it no more than the text.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::BODY_LIMIT_BYTES;

#[derive(Debug, Serialize, Deserialize)]
pub struct Delta {
    /// Of the new text.
    digest: String,
    parts: Vec<Part>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Part {
    /// Pieces of the earlier text: the first, and the one after the last.
    Copy(usize, usize),
    Text(String),
}

/// What a sender keeps of a text, as 250 whole lists would take 50 MB.
pub struct Outline {
    digest: String,
    /// The position of each piece, by its hash. A collision only makes the receiver reject the delta.
    positions: BTreeMap<u64, usize>,
}

/// SHA-256, in hex.
pub fn digest(text: &str) -> String {
    crate::hex(&Sha256::digest(text))
}

/// About one for each object. Both ends must cut alike.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(['{', ']'])
}

fn hash(piece: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    piece.hash(&mut hasher);
    hasher.finish()
}

impl Outline {
    pub fn of(text: &str) -> Self {
        Self { digest: digest(text), positions: pieces(text).map(hash).zip(0..).collect() }
    }

    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// What turns the outlined text into `text`.
    pub fn delta(&self, text: &str) -> Delta {
        let mut parts = Vec::new();
        for piece in pieces(text) {
            match (self.positions.get(&hash(piece)), parts.last_mut()) {
                (Some(at), Some(Part::Copy(_, end))) if end == at => *end += 1,
                (Some(at), _) => parts.push(Part::Copy(*at, at + 1)),
                (None, Some(Part::Text(new))) => new.push_str(piece),
                (None, _) => parts.push(Part::Text(piece.into())),
            }
        }
        Delta { digest: digest(text), parts }
    }
}

impl Delta {
    /// `None` if `earlier` does not lead to the sender's text, or that is too long for a request.
    pub fn apply(&self, earlier: &str) -> Option<String> {
        let (earlier, mut text) = (Vec::from_iter(pieces(earlier)), String::new());
        for part in &self.parts {
            match part {
                Part::Copy(first, end) => text.extend(earlier.get(*first..*end)?.iter().copied()),
                Part::Text(new) => text.push_str(new),
            }
            if text.len() > BODY_LIMIT_BYTES {
                return None;
            }
        }
        (digest(&text) == self.digest).then_some(text)
    }
}

#[cfg(test)]
#[path = "delta_tests.rs"]
mod tests;
