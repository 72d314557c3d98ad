//! `orama release inspect`: what is in a release folder.

use clap::Args;
use orama_release::make::Published;
use serde_json::json;

use super::{FolderArg, failed};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

#[derive(Args)]
pub struct InspectArgs {
    #[command(flatten)]
    folder: FolderArg,
}

pub fn execute(args: &InspectArgs, output: &Output) -> Result<(), Failure> {
    let folder = args.folder.open()?;
    let unsigned = folder.unsigned().map_err(|error| failed(&error))?;
    let signed = folder.releases().map_err(|error| failed(&error))?;
    let version_of = |root| {
        let base = signed.iter().find(|release| release.manifest.root.root_hash == root);
        base.map_or_else(|| root.to_string()[..12].to_owned(), |base| base.manifest.version.clone())
    };
    let row = |release: &Published, state: &str| {
        let manifest = &release.manifest;
        let ways = manifest.recipes.iter().map(|recipe| {
            let from = recipe.base.map_or_else(|| "scratch".to_owned(), version_of);
            format!("{} from {from}", text::size(recipe.fetched_bytes + recipe.bytes))
        });
        let trust = format!("{} of {}", manifest.trust.threshold, manifest.trust.signers.len());
        let until = format_date(manifest.expires);
        let ways = ways.collect::<Vec<_>>().join(", ");
        let sbom = folder.sbom(&manifest.version).unwrap_or_default();
        let (sequence, channel) = (manifest.sequence.to_string(), manifest.channel().to_owned());
        vec![manifest.version.clone(), sequence, state.into(), channel, trust, until, ways, sbom]
    };
    let rows: Vec<Vec<String>> = unsigned
        .iter()
        .map(|release| row(release, "unsigned"))
        .chain(
            signed
                .iter()
                .enumerate()
                .map(|(index, release)| row(release, if index == 0 { "latest" } else { "" })),
        )
        .collect();
    let as_json = |releases: &[Published]| {
        let each = releases.iter().map(|one| {
            let sbom = folder.sbom(&one.manifest.version);
            json!({ "latest": one.latest, "manifest": one.manifest, "sbom": sbom })
        });
        each.collect::<Vec<_>>()
    };
    let human = match rows.is_empty() {
        true => "no releases".to_owned(),
        false => text::table(
            &["VERSION", "SEQUENCE", "STATE", "CHANNEL", "SIGNERS", "EXPIRES", "DOWNLOAD", "SBOM"],
            &rows,
        ),
    };
    output.answer(&json!({ "releases": as_json(&signed), "unsigned": as_json(&unsigned) }), &human);
    Ok(())
}

fn format_date(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    time.map_or_else(|| "never".into(), |time| time.strftime("%Y-%m-%d").to_string())
}
