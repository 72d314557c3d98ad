//! `orama policy`: tools for service profiles, from the first draft to enforcement. This file owns the subcommands and
//! finds and reads profile files; each command has its own file.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use orama_policy::{Policy, Sets};

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::suggest;

mod check;
mod diff;
mod draft;
mod explain;
#[cfg(all(feature = "sandbox", target_os = "linux", target_arch = "x86_64"))]
mod sandbox;
#[cfg(not(all(feature = "sandbox", target_os = "linux", target_arch = "x86_64")))]
#[path = "policy/no_sandbox.rs"]
mod sandbox;
mod schema;
mod score;

#[derive(Subcommand)]
pub enum PolicyCommand {
    /// Converts a systemd unit or a container image into a first profile.
    Draft(draft::DraftArgs),
    /// Validates and lints profiles, and suggests a fix for each finding.
    Check(check::CheckArgs),
    /// Describes what a profile allows, and why.
    Explain(explain::ExplainArgs),
    /// Compares two profiles; exits 1 if the second allows more.
    Diff(diff::DiffArgs),
    /// Rates a service's exposure from 0.0 (tight) to 10.0 (open), and lists ways to lower it.
    Score(score::ScoreArgs),
    /// Prints the JSON Schema of profiles, for editors.
    Schema,
    /// Runs a service, or any command, in the sandbox that a node would give it (x86-64 Linux, root).
    Run(sandbox::RunArgs),
    /// Records a service's system calls and prints the rules that its profile lacks (x86-64 Linux).
    Learn(sandbox::LearnArgs),
    /// Tests the compiled seccomp filter against this machine's kernel (x86-64 Linux).
    Test(sandbox::TestArgs),
    /// Empties a cgroup after `run` or `learn` has exited.
    #[command(hide = true)]
    Reap { cgroup: PathBuf },
}

/// Where the named sets come from.
#[derive(Args)]
pub struct SetsFrom {
    /// Directory of syscall sets [default: `sets` next to the profile, otherwise the built-in sets].
    #[arg(long = "sets", value_name = "DIR")]
    folder: Option<PathBuf>,
}

impl SetsFrom {
    /// The sets for one profile file.
    fn for_file(&self, file: &Path) -> Result<Sets, Failure> {
        if let Some(folder) = &self.folder {
            if !folder.is_dir() {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("cannot read sets from {}: no such directory", folder.display()),
                )
                .next("pass --sets a directory of set files, such as base.toml"));
            }
            return Ok(Sets::load(folder));
        }
        Ok(beside(file).map_or_else(Sets::builtin, |folder| Sets::load(&folder)))
    }

    /// If only one of two files has a `sets` directory, both use it, and it is returned too. Otherwise one of them would be
    /// read with the built-in sets.
    fn for_both(&self, one: &Path, other: &Path) -> (SetsFrom, Option<PathBuf>) {
        let found = match (beside(one), beside(other)) {
            (Some(folder), None) | (None, Some(folder)) if self.folder.is_none() => Some(folder),
            _ => None,
        };
        (SetsFrom { folder: found.clone().or_else(|| self.folder.clone()) }, found)
    }
}

fn beside(file: &Path) -> Option<PathBuf> {
    Some(file.parent().unwrap_or(Path::new("")).join("sets")).filter(|folder| folder.is_dir())
}

/// Reads a profile that must be valid.
pub fn read(file: &Path, sets: &SetsFrom) -> Result<Policy, Failure> {
    let shown = file.display();
    let text = orama_policy::read_bounded(file)
        .map_err(|reason| Failure::new(Exit::Usage, format!("cannot read {shown}: {reason}")))?;
    Policy::parse(&shown.to_string(), &text, &sets.for_file(file)?).map_err(|error| {
        let folder = sets.folder.as_deref().map(suggest::operand);
        let file = suggest::operand(file);
        let mut check = vec!["policy", "check", &file];
        check.extend(folder.iter().flat_map(|folder| ["--sets", folder]));
        Failure::new(Exit::Usage, error.to_string())
            .next(format!("run `{}` to list all errors", suggest::local_command(&check)))
    })
}

pub fn run(command: PolicyCommand, connection: &Connection, output: &Output) -> Result<ExitCode, Failure> {
    match command {
        PolicyCommand::Draft(args) => draft::execute(&args, output),
        PolicyCommand::Check(args) => check::execute(&args, output),
        PolicyCommand::Explain(args) => explain::execute(&args, output),
        PolicyCommand::Diff(args) => diff::execute(&args, output),
        PolicyCommand::Score(args) => score::execute(&args, output),
        PolicyCommand::Schema => Ok(schema::execute(output)),
        PolicyCommand::Run(args) => sandbox::run(&args, output),
        PolicyCommand::Learn(args) => sandbox::learn(&args, connection, output),
        PolicyCommand::Test(args) => sandbox::test(&args, output),
        PolicyCommand::Reap { cgroup } => Ok(sandbox::reap(&cgroup)),
    }
}
