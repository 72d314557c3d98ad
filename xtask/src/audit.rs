//! `cargo xtask audit`: is the package lock stale, and does an advisory name a crate, a Go package or Go's standard library
//! that we compile? The scanners report everything, and only advisories.toml excuses a finding.
//! Knows no advisories for Debian's packages: an upload that fixes one makes the lock stale.

mod crates;
mod go;
pub mod pinned;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use orama_failure::chain;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use xtask::workspace::Workspace;

const EXCEPTIONS: &str = "advisories.toml";

#[derive(clap::Args)]
pub struct Arguments {
    /// The RustSec database: a git repository, or a clone of it.
    #[arg(long, value_name = "URL|DIR", default_value = "https://github.com/RustSec/advisory-db")]
    rust_db: String,
    /// The Go database: a server, or the unpacked https://vuln.go.dev/vulndb.zip.
    #[arg(long, value_name = "URL|DIR", default_value = "https://vuln.go.dev")]
    go_db: String,
}

/// Descriptions, by crate or service and advisory id.
type Findings = BTreeMap<(String, String), String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exceptions {
    #[serde(default)]
    exception: Vec<Exception>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exception {
    component: String,
    ids: Vec<String>,
    reason: String,
    /// The last day on which it holds.
    expires: toml::value::Date,
}

/// True when there is nothing to do.
pub fn run(arguments: &Arguments) -> Result<bool, String> {
    let workspace = Workspace::find().map_err(|error| chain(&error))?;
    let exceptions: Exceptions = read_toml(&workspace.root.join(EXCEPTIONS))?;
    let scratch = workspace.target.join("audit");
    fs::create_dir_all(&scratch).map_err(cannot("create", &scratch))?;
    let bump = std::env::current_exe().and_then(|own| Command::new(own).args(["bump", "--check"]).status());
    let is_current = bump.map_err(|error| format!("cannot start `cargo xtask bump`: {error}"))?.success();

    let mut findings = crates::scan(&workspace, &arguments.rust_db, &scratch)?;
    findings.extend(go::scan(&workspace, &arguments.go_db, &scratch)?);
    let today = output(Command::new("date").args(["-u", "+%F"]))?;
    let mut problems = problems(&findings, &exceptions.exception, today.trim());
    if !is_current {
        problems.push("the package lock is stale or cannot be checked: run `cargo xtask bump`".into());
    }
    for problem in &problems {
        println!("!! {problem}");
    }
    println!("{} findings, {} problems", findings.len(), problems.len());
    Ok(problems.is_empty())
}

/// Findings without an exception, and exceptions that do not hold. `today` is YYYY-MM-DD.
fn problems(findings: &Findings, exceptions: &[Exception], today: &str) -> Vec<String> {
    let (mut open, mut problems) = (findings.clone(), Vec::new());
    for Exception { component, ids, reason, expires } in exceptions {
        for id in ids {
            let fault = if open.remove(&(component.clone(), id.clone())).is_none() {
                "is not needed: remove it from".to_owned()
            } else if expires.to_string().as_str() < today {
                format!("expired on {expires}: fix the finding, or review it in")
            } else if reason.trim().is_empty() {
                "has no reason: give one in".to_owned()
            } else {
                continue;
            };
            problems.push(format!("{component}: the exception for {id} {fault} {EXCEPTIONS}"));
        }
    }
    for ((component, id), description) in open {
        problems
            .push(format!("{component}: {id}: {description}: fix it, or add an exception to {EXCEPTIONS}"));
    }
    problems
}

fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = fs::read_to_string(path).map_err(cannot("read", path))?;
    toml::from_str(&text).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

pub fn cannot(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> String + use<> {
    let start = format!("cannot {verb} {}", path.display());
    move |error| format!("{start}: {error}")
}

/// What a command that must succeed prints. Its errors go to the terminal.
fn output(command: &mut Command) -> Result<String, String> {
    let program = command.get_program().display().to_string();
    match command.stdin(Stdio::null()).stderr(Stdio::inherit()).output() {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => Err(format!("{program} failed ({})", output.status)),
        Err(error) => Err(format!("cannot start {program}: {error}")),
    }
}

#[cfg(test)]
mod tests;
