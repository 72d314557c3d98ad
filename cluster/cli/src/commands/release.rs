//! `orama release`: publishes OramaOS releases. A release is built into a directory, signed there, and served by any web
//! server. This file owns the subcommands; crates/release builds and verifies releases.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use orama_release::make::{Folder, FolderError, Published};
use orama_release::{Latest, Trust};
use orama_wallet::Address;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::suggest::{self, operand};

mod build;
mod changes;
mod contents;
mod diff;
mod image;
mod inside;
mod inspect;
mod renew;
mod sbom;
mod sign;
mod tool;
mod uki;
mod verify;

#[derive(Subcommand)]
pub enum ReleaseCommand {
    /// Builds a release from an image, with deltas from earlier releases.
    Build(build::BuildArgs),
    /// Signs a release; it is published once it has enough signatures.
    Sign(sign::SignArgs),
    /// Gives the newest release a new expiry date; it must then be signed again.
    Renew(renew::RenewArgs),
    /// Verifies a release as a node would, and that every delta reproduces it.
    Verify(verify::VerifyArgs),
    /// Lists the releases in a directory.
    Inspect(inspect::InspectArgs),
    /// Shows the download size and the changed components, settings and files between two releases.
    Diff(diff::DiffArgs),
    /// Makes the release that the cluster runs final: no rollback, and irreversible migrations may run.
    Finalize(crate::commands::finalize::FinalizeArgs),
}

pub fn run(command: ReleaseCommand, output: &Output) -> Result<(), Failure> {
    match command {
        ReleaseCommand::Build(args) => build::execute(args, output),
        ReleaseCommand::Sign(args) => sign::execute(&args, output),
        ReleaseCommand::Renew(args) => renew::execute(&args, output),
        ReleaseCommand::Verify(args) => verify::execute(&args, output),
        ReleaseCommand::Inspect(args) => inspect::execute(&args, output),
        ReleaseCommand::Diff(args) => diff::execute(&args, output),
        ReleaseCommand::Finalize(args) => crate::commands::finalize::run(&args, output),
    }
}

#[derive(Args)]
pub struct FolderArg {
    /// The release directory.
    #[arg(value_name = "FOLDER")]
    folder: PathBuf,
}

impl FolderArg {
    /// Fails if the directory does not exist.
    fn open(&self) -> Result<Folder, Failure> {
        if self.folder.is_dir() {
            return Ok(Folder::new(&self.folder));
        }
        Err(Failure::new(Exit::Usage, format!("cannot open {}: no such directory", self.folder.display()))
            .next("check the path, or create it with `orama release build --from DIR --to FOLDER`"))
    }

    fn not_found(&self, release: &str) -> Failure {
        let inspect = suggest::local_command(&["release", "inspect", &operand(&self.folder)]);
        Failure::new(Exit::NotFound, format!("cannot find {release} in {}", self.folder.display()))
            .next(format!("run `{inspect}` to list its releases"))
    }
}

#[derive(Args)]
pub struct TrustArgs {
    /// Wallet address of a release signer. Repeatable.
    #[arg(long = "signer", value_name = "0x…")]
    signers: Vec<Address>,
    /// Number of signatures required [default: 1].
    #[arg(long, value_name = "N", requires = "signers")]
    threshold: Option<u8>,
}

impl TrustArgs {
    fn trust(&self) -> Result<Trust, Failure> {
        let trust = Trust { threshold: self.threshold.unwrap_or(1), signers: self.signers.clone() };
        trust.check_rules().map_err(|error| Failure::because(Exit::Usage, &error))?;
        Ok(trust)
    }
}

/// The unsigned release with this version, or the only unsigned one.
fn unsigned(arg: &FolderArg, version: Option<&str>) -> Result<Published, Failure> {
    let mut waiting = arg.open()?.unsigned().map_err(|error| failed(&error))?;
    waiting.retain(|release| version.is_none_or(|version| version == release.manifest.version));
    waiting.pop().ok_or_else(|| {
        arg.not_found(
            &version.map_or("an unsigned release".into(), |version| format!("unsigned release {version}")),
        )
    })
}

fn warn(folder: &Folder, release: &Published, output: &Output) -> Result<(), Failure> {
    let warnings = folder.warnings(release, now()).map_err(|error| failed(&error))?;
    warnings.iter().for_each(|warning| output.warning(warning));
    Ok(())
}

fn how_to_sign(folder: &Path, latest: &Latest) -> String {
    let sign = suggest::local_command(&["release", "sign", &operand(folder), "--version", &latest.version]);
    format!("manifest {}\nSign it to publish it: {sign}", latest.sha256)
}

/// Unix seconds.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}

fn failed(error: &FolderError) -> Failure {
    Failure::because(Exit::Failed, error)
}
