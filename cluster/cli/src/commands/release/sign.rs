//! `orama release sign`: adds one signature to an unsigned release.

use clap::Args;
use orama_release::JudgeError;
use orama_release::make::{Folder, Published};
use orama_wallet::Signature;
use serde_json::json;

use super::contents::CheckArgs;
use super::{FolderArg, changes, failed, unsigned, verify, warn};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs};

#[derive(Args)]
pub struct SignArgs {
    #[command(flatten)]
    folder: FolderArg,
    /// Version to sign [default: the unsigned release].
    #[arg(long)]
    version: Option<String>,
    /// A signature made elsewhere, such as on a hardware wallet: `personal_sign` of the manifest's SHA-256 as text.
    #[arg(long, value_name = "0x…")]
    signature: Option<Signature>,
    #[command(flatten)]
    wallet: WalletArgs,
    #[command(flatten)]
    checks: CheckArgs,
}

pub fn execute(args: &SignArgs, output: &Output) -> Result<(), Failure> {
    let folder = args.folder.open()?;
    let release = unsigned(&args.folder, args.version.as_deref())?;
    let (published, human) =
        add(&folder, &release, args.signature.as_ref(), &args.wallet, &args.checks, output)?;
    let json = json!({ "version": release.manifest.version, "sha256": release.latest.sha256, "published": published });
    output.answer(&json, &human);
    Ok(())
}

/// Verifies the release, and adds `signature` or else the wallet's. Returns whether that published it, and a sentence that says so.
pub fn add(
    folder: &Folder,
    release: &Published,
    signature: Option<&Signature>,
    wallet: &WalletArgs,
    checks: &CheckArgs,
    output: &Output,
) -> Result<(bool, String), Failure> {
    let (version, sha256) = (&release.manifest.version, release.latest.sha256);
    if let Some(settings) = verify::contents(folder, &release.manifest, checks, output)? {
        // A signer need not be who built it, and must also learn of dropped services.
        changes::since_published(folder, &settings, output)?;
    }
    warn(folder, release, output)?;
    let signature = match signature {
        Some(signature) => signature.to_string(),
        None => {
            if let Some(connection) = crate::shared::connection::Connection::of_this_run() {
                connection.ignore_active_wallet();
            }
            let wallet = Wallet::find(wallet)?;
            let published = folder.releases().map_err(|error| failed(&error))?;
            let newest = published.iter().find(|other| other.manifest.version != *version);
            let signers =
                Vec::from_iter(newest.into_iter().chain([release]).flat_map(|it| &it.manifest.trust.signers));
            if let Some(own) = wallet.known_address()?.filter(|own| !signers.contains(&own)) {
                let what = format!("cannot sign release {version}: the wallet {own} is no signer of it");
                return Err(Failure::new(Exit::Failed, what)
                    .next("give a signer's wallet, such as with --keystore FILE"));
            }
            output.progress(&format!(
                "signing release {version}: the wallet will show the manifest's SHA-256, {sha256}"
            ));
            wallet.sign(&sha256.to_string())?.to_string()
        }
    };
    let missing = folder.sign(version, signature).map_err(|error| failed(&error))?;
    let human = match &missing {
        None => format!(
            "release {version} is signed and published: nodes see it as soon as this directory is served"
        ),
        Some(JudgeError::Trust(why)) => format!("release {version} needs more signatures: {why}"),
        Some(JudgeError::NewTrust(why)) => {
            format!("release {version} changes the signers and needs signatures from the new ones: {why}")
        }
        Some(other) => return Err(Failure::because(Exit::Failed, other)),
    };
    Ok((missing.is_none(), human))
}
