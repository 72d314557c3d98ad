//! The summary that a wallet signs in place of a long text: the text's hash, and as much of it as fits.
//! Verifiers derive it from the text, so its format (docs/reference/formats.md) must never change.

use sha2::{Digest as _, Sha256};

use crate::hex;

/// The longest message that a Trezor Model One signs.
const TEXT_LIMIT_BYTES: usize = 1024;
/// Leaves room for the line that counts the omitted ones.
const SHOWN_BYTES: usize = 984;
/// A quoted SHA-256 is shown whole. Longer words are keys and ciphertexts.
const WORD_CHARS: usize = 66;
const WORD_START_CHARS: usize = 16;
/// One long list must not push out the lines after it.
const LINE_CHARS: usize = 160;

/// At most 1,024 bytes. `None` if the text itself is that short.
pub fn summary(text: &str) -> Option<String> {
    if text.len() <= TEXT_LIMIT_BYTES {
        return None;
    }
    let mut summary = format!("OramaOS summary 1\nsha256 {}\n", hex::encode(&Sha256::digest(text)));
    let mut lines = text.split('\n').filter(|line| !line.is_empty()).map(abbreviate).peekable();
    while let Some(line) = lines.next_if(|line| summary.len() + 1 + line.len() <= SHOWN_BYTES) {
        summary.extend(["\n", &line]);
    }
    Some(format!("{summary}\n\nlines omitted {}", lines.count()))
}

fn abbreviate(line: &str) -> String {
    let cut = |text: &str, limit: usize, kept: usize| match text.chars().nth(limit) {
        Some(_) => format!("{text:.kept$}..."),
        None => text.to_owned(),
    };
    let words = Vec::from_iter(line.split(' ').map(|word| cut(word, WORD_CHARS, WORD_START_CHARS)));
    cut(&words.join(" "), LINE_CHARS, LINE_CHARS)
}
