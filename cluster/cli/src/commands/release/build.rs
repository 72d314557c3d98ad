//! `orama release build`: turns the output directory of an image build into a release, and signs it if asked.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_release::make::{Effort, Folder, Plan, Published, build_with_sbom};
use serde_json::json;

use super::contents::{CheckArgs, Settings};
use super::{TrustArgs, changes, how_to_sign, inside, now, sbom, sign, warn};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::WalletArgs;
use crate::text;

/// Largest input that is read, in bytes. No slot is this large.
const INPUT_LIMIT_BYTES: u64 = 2 << 30;

#[derive(Args)]
pub struct BuildArgs {
    /// Output directory of the image build, with one root file system (*.squashfs) and one UKI (*.efi).
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Release directory. Deltas are built from the releases already in it.
    #[arg(long, value_name = "FOLDER")]
    to: PathBuf,
    /// Version; must match the image's [default: from the UKI's file name, oramaos-VERSION.efi].
    #[arg(long)]
    version: Option<String>,
    /// Sequence number; must increase with each release [default: the newest in the directory, plus one].
    #[arg(long, value_name = "N")]
    sequence: Option<u64>,
    /// Lowest sequence number that may update directly to this release.
    #[arg(long, value_name = "N", default_value_t = 0)]
    minimum: u64,
    /// CPU architecture of the image.
    #[arg(long, default_value = "amd64")]
    arch: String,
    /// How long nodes will install it automatically.
    #[arg(long, value_name = "TIME", default_value = "180d", value_parser = text::parse_span)]
    expires_in: u64,
    /// Release notes for operators.
    #[arg(long, default_value = "")]
    notes: String,
    /// Number of earlier releases that get a delta. Nodes on older ones download the full release.
    #[arg(long, value_name = "N", default_value_t = 3)]
    bases: usize,
    // Needed only for a generic image, or if the image's own /etc/orama/agent.toml cannot be read.
    #[command(flatten)]
    trust: TrustArgs,
    /// zstd compression level, 1 to 19.
    #[arg(long, value_name = "LEVEL", default_value_t = 19, value_parser = clap::value_parser!(i32).range(1..=19))]
    level: i32,
    /// Accept another owner, channel or flavour than the previous release has, or the loss of its update URL, its Secure
    /// Boot signature or a service.
    #[arg(long)]
    allow_changes: bool,
    #[command(flatten)]
    checks: CheckArgs,
    /// Also verify and sign it, as `orama release sign` does, with the wallet that the next options choose.
    #[arg(long)]
    sign: bool,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn execute(args: BuildArgs, output: &Output) -> Result<(), Failure> {
    check_destination(&args.to)?;
    let (root, uki) = (only(&args.from, "squashfs")?, only(&args.from, "efi")?);
    let version = args.version.map_or_else(|| version_of(&uki), Ok)?;
    let uki = read(&uki)?;
    inside::check_version(&root, &uki, &version)?;
    let named = if args.trust.signers.is_empty() { None } else { Some(args.trust.trust()?) };
    let trust = inside::trust(&root, named, output)?;
    let sbom = sbom::of_image(&args.from, &version)?;
    let (folder, root) = (Folder::new(&args.to), read(&root)?);
    if let Some(settings) = args.checks.check(&root, &uki, &args.arch, output)? {
        compare(&folder, &settings, args.allow_changes, output)?;
    }
    let published = now();
    let plan = Plan {
        version,
        sequence: args.sequence,
        arch: args.arch,
        published,
        expires: published.saturating_add(args.expires_in),
        minimum: args.minimum,
        trust,
        notes: args.notes,
        bases: args.bases,
        effort: Effort { level: args.level, ..Effort::default() },
    };
    let progress = |step: &str| output.progress(step);
    let (latest, manifest) =
        build_with_sbom(&folder, root, &uki, sbom.as_deref().map(str::as_bytes), plan, &progress)
            .map_err(|error| Failure::because(Exit::Failed, &error))?;
    let sizes: Vec<String> = manifest.recipes.iter().map(|recipe| text::size(recipe.fetched_bytes)).collect();
    let mut human = format!(
        "release {} (sequence {}) is built: {} as a full download",
        manifest.version, manifest.sequence, sizes[0]
    );
    if sizes.len() > 1 {
        human.push_str(&format!(", {} as a delta from earlier releases", sizes[1..].join(", ")));
    }
    let (later, release) = (how_to_sign(&args.to, &latest), Published { latest, manifest });
    let (published, next) = match args.sign {
        true => sign::add(&folder, &release, None, &args.wallet, &args.checks, output)
            .inspect_err(|_| output.progress(&format!("{human}\n{later}")))?,
        false => warn(&folder, &release, output).map(|()| (false, later))?,
    };
    let json =
        json!({ "sha256": release.latest.sha256, "manifest": release.manifest, "published": published });
    output.answer(&json, &format!("{human}\n{next}"));
    Ok(())
}

fn check_destination(to: &Path) -> Result<(), Failure> {
    let checked = match to.is_dir() {
        true if to.ends_with("v1") && to.join("latest").is_file() => {
            Err("it is inside a release directory".into())
        }
        true => Ok(()),
        false => orama_files::check_output_name(to, &[]),
    };
    checked.map_err(|why| {
        Failure::new(Exit::Usage, format!("cannot build into {}: {why}", to.display()))
            .next("name the local release directory with --to, and upload it afterwards")
    })
}

/// Reports the settings that differ from the newest published release that a node could load, and refuses dangerous ones.
fn compare(folder: &Folder, new: &Settings, allow_changes: bool, output: &Output) -> Result<(), Failure> {
    let Some((version, changes)) = changes::since_published(folder, new, output)? else {
        let services = Vec::from_iter(new.keys().filter_map(|key| key.strip_prefix("service.")));
        output.progress(&format!(
            "no earlier release to compare with; check that your nodes run only these services: {}",
            if services.is_empty() { "none".into() } else { services.join(", ") }
        ));
        return Ok(());
    };
    changes.iter().for_each(|change| output.progress(&format!("changed since {version}: {change}")));
    let dangerous: Vec<String> =
        changes.iter().filter(|change| change.is_dangerous()).map(ToString::to_string).collect();
    if dangerous.is_empty() || allow_changes {
        return Ok(());
    }
    let what = format!("cannot release this image after {version}: it changes {}", dangerous.join("; "));
    Err(Failure::new(Exit::Failed, what).next(
        "rebuild it with the options, services and agent.toml of that release, or pass --allow-changes",
    ))
}

/// The only file with this extension. macOS writes a hidden `._NAME` next to each file that it copies to a foreign disk.
fn only(folder: &Path, ending: &str) -> Result<PathBuf, Failure> {
    let entries = fs::read_dir(folder)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", folder.display())))?;
    let paths = entries.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    let paths =
        paths.filter(|path| !path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"._")));
    let found: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|found| found == ending)).collect();
    match <[PathBuf; 1]>::try_from(found) {
        Ok([path]) => Ok(path),
        Err(found) => {
            let what = format!(
                "cannot build from {}: expected one *.{ending} file, found {}",
                folder.display(),
                found.len()
            );
            Err(Failure::new(Exit::Usage, what)
                .next("pass the output directory of the image build as --from"))
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display()))
    };
    let bytes = fs::metadata(path).map_err(|error| failed(&error))?.len();
    if bytes > INPUT_LIMIT_BYTES {
        return Err(failed(&format!("it is too large ({})", text::size(bytes))));
    }
    fs::read(path).map_err(|error| failed(&error))
}

fn version_of(uki: &Path) -> Result<String, Failure> {
    let name = uki.file_stem().unwrap_or_default().to_string_lossy();
    let version = name.strip_prefix("oramaos-").map(str::to_owned);
    version.ok_or_else(|| {
        Failure::new(Exit::Usage, format!("cannot derive the version from the name {name}.efi"))
            .next("pass --version")
    })
}
