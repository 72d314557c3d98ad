//! `orama policy check`: reports errors and lints in profiles, each with its source line.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use orama_policy::{Finding, MAX_FILE_BYTES, Sets, Severity, Source, lint, lint_directory, toml_files};
use serde_json::json;

use super::SetsFrom;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::printable;

#[cfg(all(test, feature = "sandbox", target_os = "linux", target_arch = "x86_64"))]
mod tests;

/// Longest source line shown, in characters.
const SHOWN_LINE: usize = 160;

#[derive(Args)]
#[command(after_help = "\
Examples:
  orama policy check policies                 check every profile and set in a directory
  orama policy check ledger.toml --strict     fail on warnings too, for CI
  orama policy check --json policies          print each finding with its file, line, column, severity, code

A directory is read as a node reads it: its sets come only from its own `sets` directory or --sets, and `after` must
name one of the checked profiles.

Also reports where a profile may rely on a default that has since been tightened: [firewall], execve, nofile and
rqlite's password. Notes never fail the check.

Exit codes: 0 no errors (with --strict, no warnings either), 1 errors, 2 a file or directory cannot be read.")]
pub struct CheckArgs {
    /// Profiles, or directories of profiles with their `sets`. Names, uids, paths and dependencies are also checked
    /// across profiles.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Fail on warnings too.
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    sets: SetsFrom,
}

pub fn execute(args: &CheckArgs, output: &Output) -> Result<ExitCode, Failure> {
    let (sources, findings) = check(&args.files, &args.sets)?;
    let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
    let (errors, warnings) = (count(Severity::Error), count(Severity::Warning));
    let good = errors == 0 && (warnings == 0 || !args.strict);
    let profiles = sources.iter().filter(|source| source.set.is_none()).count();
    let summary = summary(profiles, sources.len() - profiles, errors, warnings);
    let answer = json!({
        "ok": good,
        "profiles": profiles,
        "errors": errors,
        "warnings": warnings,
        "findings": findings.iter().map(to_json).collect::<Vec<_>>(),
    });
    let texts: BTreeMap<&str, String> = sources.iter().map(|source| (&*source.file, text(source))).collect();
    let mut human: String = findings.iter().map(|finding| shown(finding, &texts)).collect();
    human.push_str(&summary);
    output.answer(&answer, &human);
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::from(Exit::Failed as u8) })
}

fn check(paths: &[PathBuf], from: &SetsFrom) -> Result<(Vec<Source>, Vec<Finding>), Failure> {
    let mut sources = Vec::new();
    for path in paths {
        let files = files_of(path)?;
        // A node has no built-in sets to fall back on.
        let sets = match from.folder {
            None if path.is_dir() => Sets::load(&path.join("sets")),
            _ => from.for_file(path)?,
        };
        for file in files {
            sources.push(source(&file, sets.clone())?);
        }
    }
    let is_directory = paths.iter().any(|path| path.is_dir());
    let findings = if is_directory { lint_directory(&sources) } else { lint(&sources) };
    Ok((sources, findings))
}

/// Expands a directory to its profiles, followed by its sets.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    let unreadable = |path: &Path, error: &dyn std::fmt::Display| {
        Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display()))
            .next("pass profile files, or directories that contain them")
    };
    if !fs::metadata(path).map_err(|error| unreadable(path, &error))?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = toml_files(path).map_err(|error| unreadable(path, &error))?;
    let sets = path.join("sets");
    if sets.is_dir() {
        files.extend(toml_files(&sets).map_err(|error| unreadable(&sets, &error))?);
    }
    if files.is_empty() {
        return Err(unreadable(path, &"it contains no *.toml files"));
    }
    Ok(files)
}

fn source(file: &Path, sets: Sets) -> Result<Source, Failure> {
    let unreadable = |error: std::io::Error| {
        Failure::new(Exit::Usage, format!("cannot read {}: {error}", file.display()))
            .next("check the path and its permissions")
    };
    let is_file = fs::metadata(file).map_err(unreadable)?.is_file();
    if !is_file {
        return Err(unreadable(std::io::Error::other("not a regular file")));
    }
    let mut bytes = Vec::new();
    let limit = MAX_FILE_BYTES as u64 + 1;
    File::open(file).map_err(unreadable)?.take(limit).read_to_end(&mut bytes).map_err(unreadable)?;
    let in_sets = file.parent().and_then(Path::file_name).is_some_and(|name| name == "sets");
    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    Ok(Source { file: file.display().to_string(), bytes, sets, set: stem.filter(|_| in_sets) })
}

fn text(source: &Source) -> String {
    let decoded = orama_files::read_secret_from(source.bytes.as_slice(), MAX_FILE_BYTES as u64);
    decoded.as_deref().map_or_else(|_| String::from_utf8_lossy(&source.bytes), Into::into).into_owned()
}

/// Renders the finding, its marked source line and the suggested fix.
fn shown(finding: &Finding, texts: &BTreeMap<&str, String>) -> String {
    let Finding { file, line, column, message, .. } = finding;
    let mut text = format!(
        "{}:{line}:{column}: {}: {} [{}]\n",
        printable(file, 400),
        finding.severity.name(),
        printable(message, 1000),
        finding.code
    );
    let written = texts.get(file.as_str()).and_then(|text| text.lines().nth(*line as usize - 1));
    if let Some(written) = written.filter(|written| !written.trim().is_empty()) {
        text.push_str(&marked(written, *line, *column, finding.width));
    }
    if let Some(suggestion) = &finding.suggestion {
        text.push_str(&format!("   = {}\n", printable(suggestion, 1000)));
    }
    text.push('\n');
    text
}

/// The source line with its number, and carets under what is meant; a long line is cut around them.
fn marked(written: &str, line: u32, column: u32, width: u32) -> String {
    // The line may be a megabyte long.
    let needed = written.chars().take(column as usize + SHOWN_LINE);
    let characters: Vec<char> = needed.map(|c| if c.is_control() { ' ' } else { c }).collect();
    let at = (column as usize - 1).min(characters.len());
    let from = at.saturating_sub(SHOWN_LINE / 2);
    let to = characters.len().min(from + SHOWN_LINE);
    let lead = if from > 0 { "…" } else { "" };
    let tail = if to < characters.len() { "…" } else { "" };
    let shown: String = characters[from..to].iter().collect();
    let number = line.to_string();
    let pad = " ".repeat(number.len());
    let gap = " ".repeat(at - from + lead.chars().count());
    let carets = "^".repeat((width as usize).min(to.saturating_sub(at)).max(1));
    format!(" {pad} |\n {number} | {lead}{shown}{tail}\n {pad} | {gap}{carets}\n")
}

fn to_json(finding: &Finding) -> serde_json::Value {
    json!({
        "file": finding.file,
        "line": finding.line,
        "column": finding.column,
        "width": finding.width,
        "severity": finding.severity.name(),
        "code": finding.code,
        "message": finding.message,
        "suggestion": finding.suggestion,
    })
}

fn summary(profiles: usize, sets: usize, errors: usize, warnings: usize) -> String {
    let count = |number: usize, what: &str| match number {
        0 => format!("no {what}s"),
        1 => format!("1 {what}"),
        _ => format!("{number} {what}s"),
    };
    let mut looked_at = count(profiles, "profile");
    if sets > 0 {
        looked_at.push_str(&format!(" and {}", count(sets, "set")));
    }
    format!("{looked_at}: {}, {}", count(errors, "error"), count(warnings, "warning"))
}
