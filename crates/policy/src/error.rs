//! Where a policy is wrong and what would mend it: byte spans to lines, nearest names for suggestions.

use std::fmt;
use std::ops::Range;

use crate::{MAX_FILE_BYTES, outline, schema};

/// Most errors that are reported for one file. Each costs a search for its line and for what was meant.
const MAX_ERRORS: usize = 100;

/// One thing that is wrong with a policy or set file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyError {
    pub file: String,
    /// 1-based; 1 when the whole file is meant.
    pub line: u32,
    /// 1-based, in characters.
    pub column: u32,
    /// How many characters of that line are meant; at least 1.
    pub width: u32,
    pub what: String,
    pub suggestion: Option<String>,
}

impl fmt::Display for PolicyError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}:{}: {}", self.file, self.line, self.column, self.what)?;
        match &self.suggestion {
            Some(suggestion) => write!(out, " ({suggestion})"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for PolicyError {}

/// Collects the errors of one file.
pub(crate) struct Report<'a> {
    file: &'a str,
    text: &'a str,
    errors: Vec<(usize, PolicyError)>,
}

impl<'a> Report<'a> {
    pub(crate) fn new(file: &'a str, text: &'a str) -> Self {
        Report { file, text, errors: Vec::new() }
    }

    pub(crate) fn file(&self) -> &'a str {
        self.file
    }

    pub(crate) fn count(&self) -> usize {
        self.errors.len()
    }

    /// Further errors would be dropped, so there is no point in looking for them.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.len() >= MAX_ERRORS
    }

    pub(crate) fn line(&self, at: usize) -> u32 {
        position(self.text, at).0
    }

    pub(crate) fn add(&mut self, span: Range<usize>, what: impl Into<String>) {
        self.push(span, what.into(), None);
    }

    pub(crate) fn add_with(&mut self, span: Range<usize>, what: impl Into<String>, hint: String) {
        self.push(span, what.into(), Some(hint));
    }

    fn push(&mut self, span: Range<usize>, what: String, suggestion: Option<String>) {
        if self.is_full() {
            return;
        }
        let (line, column) = position(self.text, span.start);
        let width = width(self.text, &span);
        let error = PolicyError { file: self.file.to_owned(), line, column, width, what, suggestion };
        self.errors.push((span.start, error));
    }

    /// `Ok` when there are none.
    pub(crate) fn finish(self) -> Result<(), Vec<PolicyError>> {
        if self.errors.is_empty() { Ok(()) } else { Err(self.errors_in_order()) }
    }

    /// In the order of the text.
    fn errors_in_order(mut self) -> Vec<PolicyError> {
        self.errors.sort_by_key(|(start, _)| *start);
        self.errors.into_iter().map(|(_, error)| error).collect()
    }
}

/// Parses a whole file into `T`, or says everything that keeps it from being one.
pub(crate) fn deserialize<T: serde::de::DeserializeOwned + schemars::JsonSchema>(
    file: &str,
    text: &str,
) -> Result<T, Vec<PolicyError>> {
    let mut report = Report::new(file, text);
    if text.len() > MAX_FILE_BYTES {
        report.add(0..0, format!("{} bytes, at most {MAX_FILE_BYTES} are read", text.len()));
    } else if text.trim().is_empty() {
        report.add(0..0, "the file is empty");
    } else {
        match toml::from_str(text) {
            Ok(parsed) => return Ok(parsed),
            Err(error) => {
                outline::errors(&mut report, &schema::of::<T>(), text);
                if report.errors.is_empty() {
                    report.add(error.span().unwrap_or(0..0), error.message().replace('\n', ", "));
                }
            }
        }
    }
    Err(report.errors_in_order())
}

/// How many characters of its first line a span has.
pub(crate) fn width(text: &str, span: &Range<usize>) -> u32 {
    let inside = text.get(span.start..span.end.min(text.len())).unwrap_or("");
    let count = inside.lines().next().unwrap_or("").chars().count();
    u32::try_from(count).unwrap_or(1).max(1)
}

/// 1-based line and column (in characters) of a byte offset.
pub(crate) fn position(text: &str, offset: usize) -> (u32, u32) {
    let mut end = offset.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let before = &text[..end];
    let line = before.bytes().filter(|byte| *byte == b'\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
    (u32::try_from(line).unwrap_or(u32::MAX), u32::try_from(column).unwrap_or(u32::MAX))
}

/// `did you mean …?` when a known name is near enough to be a slip.
pub(crate) fn did_you_mean<'n>(wrong: &str, known: impl Iterator<Item = &'n str>) -> Option<String> {
    // The cut bounds the work for a name from an author's file.
    let wrong = &wrong[..wrong.floor_char_boundary(64)];
    let (distance, best) = known.map(|name| (strsim::levenshtein(wrong, name), name)).min()?;
    (distance <= 1 + best.len() / 4).then(|| format!("did you mean `{best}`?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_count_characters_from_one() {
        assert_eq!(position("ab\ncäd", 0), (1, 1));
        assert_eq!(position("ab\ncäd", 6), (2, 3));
        assert_eq!(position("ab", 99), (1, 3));
    }

    #[test]
    fn a_slip_gets_its_nearest_name_and_nonsense_gets_none() {
        let known = ["fsync", "fdatasync", "socket"];
        let hint = |wrong| did_you_mean(wrong, known.iter().copied());
        assert_eq!(hint("fsycn").as_deref(), Some("did you mean `fsync`?"));
        assert_eq!(hint("zzzzzzzz"), None);
    }
}
