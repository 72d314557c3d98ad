//! `orama release renew`: gives the newest release a new expiry date, without the image.

use clap::Args;
use serde_json::json;

use super::{FolderArg, how_to_sign, now};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

#[derive(Args)]
pub struct RenewArgs {
    #[command(flatten)]
    folder: FolderArg,
    /// How long from now nodes will install it automatically.
    #[arg(long, value_name = "TIME", default_value = "180d", value_parser = text::parse_span)]
    expires_in: u64,
}

pub fn execute(args: &RenewArgs, output: &Output) -> Result<(), Failure> {
    let published = now();
    let (latest, manifest) = orama_release::make::renew(
        &args.folder.open()?,
        published,
        published.saturating_add(args.expires_in),
    )
    .map_err(|error| Failure::because(Exit::Failed, &error))?;
    let human = format!(
        "release {} is renewed as sequence {}\n{}",
        manifest.version,
        manifest.sequence,
        how_to_sign(&args.folder.folder, &latest)
    );
    output.answer(&json!({ "sha256": latest.sha256, "manifest": manifest }), &human);
    Ok(())
}
