//! `orama release sign`: adds one signature to an unsigned release.

use clap::Args;
use orama_release::JudgeError;
use serde_json::json;

use super::{FolderArg, failed, unsigned};
use crate::failure::Failure;
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};

#[derive(Args)]
pub struct SignArgs {
    #[command(flatten)]
    folder: FolderArg,
    /// Version to sign [default: the unsigned release].
    #[arg(long)]
    version: Option<String>,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn execute(args: &SignArgs, output: &Output) -> Result<(), Failure> {
    let folder = args.folder.open()?;
    let release = unsigned(&args.folder, args.version.as_deref())?;
    let (version, sha256) = (&release.manifest.version, release.latest.sha256);
    let wallet = Wallet::find(&args.wallet)?;
    output.progress(&format!(
        "signing release {version}: the wallet will show the manifest's SHA-256, {sha256}"
    ));
    let signature = wallet.sign(&sha256.to_string())?;
    let missing = folder.sign(version, signature.to_string()).map_err(|error| failed(&error))?;
    let human = match &missing {
        None => format!(
            "release {version} is signed and published: nodes see it as soon as this directory is served"
        ),
        Some(JudgeError::Trust(why)) => format!("release {version} needs more signatures: {why}"),
        Some(JudgeError::NewTrust(why)) => {
            format!("release {version} changes the signers and needs signatures from the new ones: {why}")
        }
        Some(other) => return Err(Failure::because(crate::failure::Exit::Failed, other)),
    };
    output.answer(&json!({ "version": version, "sha256": sha256, "published": missing.is_none() }), &human);
    Ok(())
}
