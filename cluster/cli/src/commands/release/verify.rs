//! `orama release verify`: runs a node's checks offline, and applies every delta.

use std::io::ErrorKind;
use std::path::PathBuf;

use clap::Args;
use orama_release::Manifest;
use orama_release::make::{Folder, FolderError};
use serde_json::json;

use super::contents::{CheckArgs, Settings};
use super::tool::temporary;
use super::{FolderArg, TrustArgs, failed, image, inside, now, unsigned, warn};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

#[derive(Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    folder: FolderArg,
    #[command(flatten)]
    trust: TrustArgs,
    /// Verify the unsigned release: everything except the signatures.
    #[arg(long, conflicts_with_all = ["signers", "threshold"])]
    unsigned: bool,
    /// Also verify that this disk image (raw or qcow2) holds the release's root file system and UKI.
    #[arg(long, value_name = "FILE")]
    image: Option<PathBuf>,
    #[command(flatten)]
    checks: CheckArgs,
}

/// Everything but the signatures: each download leads to an image that matches the manifest and would run, and
/// the SBOM matches too. Returns the image's settings, if they were read.
pub fn contents(
    folder: &Folder,
    manifest: &Manifest,
    checks: &CheckArgs,
    output: &Output,
) -> Result<Option<Settings>, Failure> {
    let content = folder
        .check(manifest, now(), &|step| output.progress(step))
        .map_err(|error| Failure::because(Exit::Failed, &error))?;
    let root = temporary(content.root())?;
    inside::check_version(root.path(), content.uki(), &manifest.version)?;
    inside::trust(root.path(), Some(manifest.trust.clone()), output)?;
    let settings = checks.check(content.root(), content.uki(), &manifest.arch, output)?;
    let age_hours = settings.as_ref().and_then(|it| it.get("update.minimum_age_hours")?.parse::<u64>().ok());
    if age_hours.is_some_and(|hours| hours * 3600 >= manifest.expires - manifest.published) {
        output.warning(
            "the release expires before update.minimum_age_hours; renew it with a longer --expires-in",
        );
    }
    Ok(settings)
}

pub fn execute(args: &VerifyArgs, output: &Output) -> Result<(), Failure> {
    let folder = args.folder.open()?;
    let release = match args.unsigned {
        true => unsigned(&args.folder, None)?,
        false => folder.judge(&args.trust.trust()?).map_err(|error| match &error {
            FolderError::Read { source, .. } if source.kind() == ErrorKind::NotFound => {
                failed(&error).next("check the folder; a release that is not signed yet needs --unsigned")
            }
            _ => failed(&error),
        })?,
    };
    let manifest = &release.manifest;
    contents(&folder, manifest, &args.checks, output)?;
    warn(&folder, &release, output)?;
    if let Some(path) = &args.image {
        image::check(path, manifest)?;
    }
    let signed = if args.unsigned { "is unsigned" } else { "is signed" };
    let sbom = folder.sbom_hash(&release.latest).map_err(|error| failed(&error))?;
    let human = format!(
        "release {} {signed}, and {} it\nmanifest {}, {} in a slot\n{}",
        manifest.version,
        match manifest.recipes.len() {
            1 => "its full download reproduces".to_owned(),
            count => format!("all {count} downloads (full and deltas) reproduce"),
        },
        release.latest.sha256,
        text::size(manifest.root.slot_bytes()),
        if sbom.is_some() { "the SBOM matches the manifest" } else { "the manifest names no SBOM" }
    );
    output.answer(
        &json!({
            "version": manifest.version, "sha256": release.latest.sha256, "signed": !args.unsigned, "sbom": sbom,
        }),
        &human,
    );
    Ok(())
}
