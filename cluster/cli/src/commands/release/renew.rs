//! `orama release renew`: gives the newest release a new expiry date, without the image.

use clap::Args;
use orama_release::make::Published;
use serde_json::json;

use super::{FolderArg, how_to_sign, now, warn};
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
    let (folder, published) = (args.folder.open()?, now());
    let (latest, manifest) =
        orama_release::make::renew(&folder, published, published.saturating_add(args.expires_in))
            .map_err(|error| Failure::because(Exit::Failed, &error))?;
    if folder.sbom(&manifest.version).is_none() {
        output.warning(&format!("release {} is renewed without an SBOM", manifest.version));
    }
    warn(&folder, &Published { latest: latest.clone(), manifest: manifest.clone() }, output)?;
    let human = format!(
        "release {} is renewed as sequence {}\n{}",
        manifest.version,
        manifest.sequence,
        how_to_sign(&args.folder.folder, &latest)
    );
    output.answer(&json!({ "sha256": latest.sha256, "manifest": manifest }), &human);
    Ok(())
}
