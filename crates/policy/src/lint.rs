//! Checks profile files: errors, for which a node would refuse the service, and lints, which are warnings and notes.
//! Reads only the texts; whether a path exists is known only where the service runs.

mod across;
mod needs;
mod profile;
mod seccomp;
mod sockets;

use std::ops::Range;

use crate::error::{PolicyError, deserialize, position, width};
use crate::load::{Undecodable, decode};
use crate::{Policy, Sets, raw, sets};

/// How serious a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A node refuses the service.
    Error,
    /// It works, and is probably not what was meant.
    Warning,
    /// Worth knowing.
    Note,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

/// One thing found in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Stable, for machines: `unused-set`. All errors that a node would refuse are `invalid`.
    pub code: &'static str,
    pub severity: Severity,
    pub file: String,
    /// 1-based, as is the column, in characters.
    pub line: u32,
    pub column: u32,
    /// How many characters of the line are meant.
    pub width: u32,
    pub message: String,
    pub suggestion: Option<String>,
}

/// One file to be looked at.
pub struct Source {
    /// Only used in messages.
    pub file: String,
    pub bytes: Vec<u8>,
    /// The sets that its names refer to.
    pub sets: Sets,
    /// It is a set, of this name, and not a profile.
    pub set: Option<String>,
}

/// Checks each file, and the files against each other. Findings are ordered by file, then by position.
pub fn lint(sources: &[Source]) -> Vec<Finding> {
    findings(sources, false)
}

/// Like [`lint`], for all the profiles of a node: whatever [`crate::load_dir`] refuses is an error.
pub fn lint_directory(sources: &[Source]) -> Vec<Finding> {
    findings(sources, true)
}

fn findings(sources: &[Source], complete: bool) -> Vec<Finding> {
    let texts: Vec<_> = sources.iter().map(text).collect();
    let mut findings = Vec::new();
    let mut good = Vec::new();
    for (source, text) in sources.iter().zip(&texts) {
        let mut list = Findings::new(&source.file, "");
        match text {
            Err(error) => list.found.push(of_error(error.clone())),
            Ok(text) => {
                list.text = text;
                if let Some(stem) = &source.set {
                    let errors = sets::check(stem, &source.file, text).err().unwrap_or_default();
                    list.found.extend(errors.into_iter().map(of_error));
                } else if let Some(profile) = one(&mut list, source, text) {
                    good.push(profile);
                }
            }
        }
        findings.push(list.found);
    }
    let places: Vec<&str> = sources.iter().map(|source| source.file.as_str()).collect();
    // A profile with errors may be the one that `after` names.
    let all_parsed = good.len() == sources.iter().filter(|source| source.set.is_none()).count();
    for finding in across::lint(&good, complete && all_parsed) {
        if let Some(at) = places.iter().position(|file| *file == finding.file) {
            findings[at].push(finding);
        }
    }
    for list in &mut findings {
        list.sort_by_key(|finding| (finding.line, finding.column, finding.severity));
    }
    findings.concat()
}

/// A profile that parses, with what its text and spans are needed for.
struct Profile<'a> {
    file: &'a str,
    text: &'a str,
    raw: raw::File,
    policy: Policy,
}

fn one<'a>(list: &mut Findings<'a>, source: &'a Source, text: &'a str) -> Option<Profile<'a>> {
    let policy = match Policy::check(&source.file, text, &source.sets) {
        Ok(policy) => policy,
        Err(errors) => {
            list.found.extend(errors.into_iter().map(of_error));
            return None;
        }
    };
    let raw = deserialize(&source.file, text).ok()?;
    let profile = Profile { file: &source.file, text, raw, policy };
    profile::lint(list, &profile);
    needs::lint(list, &profile);
    seccomp::lint(list, &profile);
    sockets::lint(list, &profile);
    Some(profile)
}

fn text(source: &Source) -> Result<String, PolicyError> {
    decode(&source.bytes).map_err(|error| {
        let ((line, column), what, suggestion) = match error {
            Undecodable::TooLarge => ((1, 1), format!("larger than {} bytes", crate::MAX_FILE_BYTES), None),
            Undecodable::NotText { offset, at } => {
                let what = format!("byte {:#04x} is not UTF-8", source.bytes[offset]);
                (at, what, Some("save the file as UTF-8".to_owned()))
            }
        };
        PolicyError { file: source.file.clone(), line, column, width: 1, what, suggestion }
    })
}

fn of_error(error: PolicyError) -> Finding {
    Finding {
        code: "invalid",
        severity: Severity::Error,
        file: error.file,
        line: error.line,
        column: error.column,
        width: error.width,
        message: error.what,
        suggestion: error.suggestion,
    }
}

/// Collects what is found in one file.
struct Findings<'a> {
    file: &'a str,
    text: &'a str,
    found: Vec<Finding>,
}

impl<'a> Findings<'a> {
    fn new(file: &'a str, text: &'a str) -> Self {
        Findings { file, text, found: Vec::new() }
    }

    fn add(
        &mut self,
        (severity, code): (Severity, &'static str),
        span: Range<usize>,
        message: impl Into<String>,
        suggestion: impl Into<String>,
    ) {
        let (line, column) = position(self.text, span.start);
        let suggestion = suggestion.into();
        self.found.push(Finding {
            code,
            severity,
            file: self.file.to_owned(),
            line,
            column,
            width: width(self.text, &span),
            message: message.into(),
            suggestion: (!suggestion.is_empty()).then_some(suggestion),
        });
    }

    fn warn(
        &mut self,
        code: &'static str,
        span: Range<usize>,
        message: impl Into<String>,
        suggestion: impl Into<String>,
    ) {
        self.add((Severity::Warning, code), span, message, suggestion);
    }
}
