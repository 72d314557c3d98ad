//! Log search: `GET /v1/agent/logs/search` and, through the gateway, `GET /v1/node/logs/search`.
//! The node filters everything it retains and answers in pages; a cursor leads to the next page and to later output.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::agent::LogLines;
use crate::empty_is_absent;

pub const AGENT_SEARCH_PATH: &str = "/v1/agent/logs/search";
pub const NODE_SEARCH_PATH: &str = "/v1/node/logs/search";
/// Longest search text, bytes.
pub const GREP_LIMIT_BYTES: usize = 256;
/// Longest cursor, bytes: about 80 for each service.
pub const CURSOR_LIMIT_BYTES: usize = 4096;
/// Longest line in a response, bytes. A longer one is searched whole, and ends with how much was cut.
pub const LINE_LIMIT_BYTES: usize = 16 * 1024;
/// Longest service name or time, bytes.
const WORD_LIMIT_BYTES: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogQuery {
    /// A service or `agent`. Absent or `all`: every log.
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub service: Option<String>,
    /// Start this many matching lines before the end of each log. Ignored for logs that `cursor` covers.
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub lines: Option<LogLines>,
    /// Only lines that contain this text.
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub grep: Option<String>,
    /// Only lines written at or after this RFC 3339 time.
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub since: Option<String>,
    /// Continue after the response that returned this cursor.
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub cursor: Option<String>,
    /// Start each line with the time it was written.
    #[serde(default)]
    pub timestamps: bool,
}

impl LogQuery {
    fn texts(&self) -> impl Iterator<Item = (&'static str, &str, usize)> {
        [
            ("service", &self.service, WORD_LIMIT_BYTES),
            ("grep", &self.grep, GREP_LIMIT_BYTES),
            ("since", &self.since, WORD_LIMIT_BYTES),
            ("cursor", &self.cursor, CURSOR_LIMIT_BYTES),
        ]
        .into_iter()
        .filter_map(|(name, text, limit)| Some((name, text.as_deref()?, limit)))
    }

    /// Checks the size limits.
    pub fn check(&self) -> Result<(), String> {
        match self.texts().find(|(_, text, limit)| text.len() > *limit) {
            Some((name, _, limit)) => Err(format!("{name} is longer than {limit} bytes")),
            None => Ok(()),
        }
    }

    /// The query string, percent-encoded, without a leading `?`.
    pub fn encode(&self) -> String {
        let mut query = format!("lines={}", self.lines.unwrap_or_default().get());
        for (name, text, _) in self.texts() {
            // Writing to a String cannot fail.
            let _ = write!(query, "&{name}=");
            for byte in text.bytes() {
                let _ = match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                    true => write!(query, "{}", char::from(byte)),
                    false => write!(query, "%{byte:02X}"),
                };
            }
        }
        if self.timestamps {
            query.push_str("&timestamps=true");
        }
        query
    }
}

/// One page of a log search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogPage {
    /// By service.
    pub logs: BTreeMap<String, LogExcerpt>,
    /// Opaque. Send it with the same filters to get the lines that follow.
    pub cursor: String,
}

/// Consecutive matching lines of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogExcerpt {
    /// Oldest first, each ended by a line feed, without colour codes or control characters.
    pub text: String,
    /// Matching lines before `text` that were left out because of `lines`.
    pub earlier: u64,
    /// Matching lines after `text` that did not fit this page.
    pub remaining: u64,
    /// The node no longer has the cursor's position: lines before `text` may be missing.
    pub gap: bool,
    /// The log has been rotated, so lines before `oldest` may have been discarded.
    pub rotated: bool,
    /// When the oldest retained line was written, RFC 3339.
    pub oldest: Option<String>,
    /// Why this log cannot be read now.
    pub error: Option<String>,
}

/// One line as plain text. Terminal escape sequences and a final carriage return are dropped; other control characters,
/// except tabs, become `?`.
pub fn plain(line: &str) -> String {
    let mut rest = line.trim_end_matches(['\r', '\n']);
    let mut text = String::with_capacity(rest.len());
    while let Some((at, control)) = rest.char_indices().find(|(_, c)| c.is_control() && *c != '\t') {
        text.push_str(&rest[..at]);
        rest = &rest[at + control.len_utf8()..];
        match escape_length(rest.as_bytes()).filter(|_| control == '\x1b') {
            Some(length) => rest = &rest[length..],
            None => text.push('?'),
        }
    }
    text + rest
}

/// Length of the complete ECMA-48 sequence that follows an ESC. An incomplete one has none, so it hides no text.
fn escape_length(after: &[u8]) -> Option<usize> {
    let ended = |from: usize, inner: std::ops::RangeInclusive<u8>| {
        let at = from + after[from..].iter().position(|byte| !inner.contains(byte))?;
        (0x30..=0x7e).contains(&after[at]).then_some(at + 1)
    };
    match after.first()? {
        b'[' => ended(1, 0x20..=0x3f),
        // A title or a link, ended by BEL or ESC \.
        b']' => {
            let at = after.iter().position(u8::is_ascii_control)?;
            match after[at..] {
                [0x07, ..] => Some(at + 1),
                [0x1b, b'\\', ..] => Some(at + 2),
                _ => None,
            }
        }
        _ => ended(0, 0x20..=0x2f),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_are_dropped_and_broken_ones_hide_nothing() {
        for (written, shown) in [
            ("\x1b[31mERROR\x1b[0m disk\r\n", "ERROR disk"),
            ("\x1b[1;38;2;255;0;0mé\x1b(B\x1b[m\x1b[2K\x1b[?25l\tx", "é\tx"),
            ("\x1b]8;;http://a\x1b\\link\x1b]8;;\x07", "link"),
            ("\x1b]0;never ended", "?]0;never ended"),
            ("cut \x1b[3", "cut ?[3"),
            ("\x1bé\x00a\rb\u{9b}\x1b", "?é?a?b??"),
        ] {
            assert_eq!(plain(written), shown, "{written:?}");
        }
    }

    #[test]
    fn search_text_cannot_add_parameters_and_has_a_limit() {
        let mut query = LogQuery { grep: Some("a&b=é +#".into()), timestamps: true, ..LogQuery::default() };
        assert_eq!(query.encode(), "lines=100&grep=a%26b%3D%C3%A9%20%2B%23&timestamps=true");
        assert_eq!(query.check(), Ok(()));
        query.grep = Some("x".repeat(GREP_LIMIT_BYTES + 1));
        assert_eq!(query.check().unwrap_err(), "grep is longer than 256 bytes");
    }
}
