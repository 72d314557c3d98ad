//! `orama release diff`: the download size and the changed components, settings and files between two releases.

use std::collections::BTreeSet;
use std::process::Command;

use clap::Args;
use orama_release::How;
use orama_release::make::{Content, Folder, Published};
use serde_json::json;

use super::changes::{self, Change};
use super::tool::{run, temporary};
use super::{FolderArg, contents, failed, sbom, uki};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

/// Longest line about one file, whose name is untrusted.
const LINE_LIMIT_CHARS: usize = 1000;

#[derive(Args)]
pub struct DiffArgs {
    #[command(flatten)]
    folder: FolderArg,
    /// Version to update from.
    old: String,
    /// Version to update to.
    new: String,
}

pub fn execute(args: &DiffArgs, output: &Output) -> Result<(), Failure> {
    let folder = args.folder.open()?;
    let (old, new) = (find(&args.folder, &args.old)?, find(&args.folder, &args.new)?);
    let file = new.manifest.recipe_for(&old.manifest.root.root_hash);
    let recipe = folder.recipe(&new.manifest, file).map_err(|error| failed(&error))?;
    let copied = recipe.steps.iter().filter(|step| matches!(step.how, How::Copy(_))).count();
    let bytes = new.latest.size + file.bytes + file.fetched_bytes;
    let chunks = recipe.steps.len();
    let mut human =
        format!("{} ({bytes} bytes) to download; {copied} of {chunks} MiB are unchanged", text::size(bytes));
    if file.base.is_none() {
        human.push_str(&format!(
            "\n{} has no delta from {}: nodes download the full release",
            args.new, args.old
        ));
    }
    let list = |names: &[String], between: &str| match names.is_empty() {
        true => "none".to_owned(),
        false => names.join(between),
    };
    let shown = |changes: &Result<Vec<Change>, Failure>| match changes {
        Ok(changes) => list(&changes.iter().map(ToString::to_string).collect::<Vec<_>>(), "\n  "),
        Err(why) => format!("unknown: {}", why.what()),
    };
    let components = sbom::changes(&folder, &old.latest, &new.latest);
    human.push_str(&format!("\nchanged components:\n  {}", shown(&components)));
    for release in [&old.latest, &new.latest] {
        if components.is_ok() && matches!(folder.sbom_hash(release), Ok(None)) {
            output.warning(&format!("the SBOM of {} is not signed, and may be incomplete", release.version));
        }
    }
    let differences = compare(&folder, &old, &new);
    match &differences {
        Ok(Differences { uki, files, settings }) => human.push_str(&format!(
            "\nchanged settings:\n  {}\nchanged UKI sections: {}\nchanged files:\n  {}",
            shown(settings),
            list(uki, ", "),
            list(files, "\n  ")
        )),
        Err(why) => human.push_str(&format!("\ncannot compare the contents: {}", why.what())),
    }
    let known = differences.as_ref().ok();
    let json = json!({
        "bytes": bytes, "chunks": chunks, "copied": copied, "recipe": file.base.is_some(),
        "uki": known.map(|known| &known.uki), "files": known.map(|known| &known.files),
        "settings": known.and_then(|known| known.settings.as_ref().ok()), "components": components.ok(),
    });
    output.answer(&json, &human);
    Ok(())
}

fn find(arg: &FolderArg, version: &str) -> Result<Published, Failure> {
    let folder = arg.open()?;
    let mut all = folder.releases().map_err(|error| failed(&error))?;
    all.extend(folder.unsigned().map_err(|error| failed(&error))?);
    let found = all.into_iter().find(|release| release.manifest.version == version);
    found.ok_or_else(|| arg.not_found(&format!("release {version}")))
}

struct Differences {
    /// Names of the UKI's sections.
    uki: Vec<String>,
    /// Lines about files of the root.
    files: Vec<String>,
    /// An error if a node could not load one of the two.
    settings: Result<Vec<Change>, Failure>,
}

/// Unpacks both and compares them, with the programs that are made for it.
fn compare(folder: &Folder, old: &Published, new: &Published) -> Result<Differences, Failure> {
    let cannot = |error| Failure::new(Exit::Failed, format!("cannot create a temporary directory: {error}"));
    // Private to this user, because the images may contain setuid programs.
    let temp = tempfile::tempdir().map_err(cannot)?;
    let unpack = |release: &Published, name: &str| -> Result<(Content, BTreeSet<String>), Failure> {
        let content = folder.content(&release.manifest).map_err(|error| failed(&error))?;
        let packed = temporary(content.root())?;
        run(Command::new("unsquashfs").arg("-d").arg(temp.path().join(name)).arg(packed.path()), &[0])?;
        let listing = run(Command::new("unsquashfs").arg("-lln").arg(packed.path()), &[0])?;
        Ok((content, modes(&listing)))
    };
    let ((old, old_modes), (new, new_modes)) = (unpack(old, "old")?, unpack(new, "new")?);
    // It exits with 1 when it found something.
    let mut diff = Command::new("diff");
    let found = run(diff.args(["-rq", "--no-dereference", "old", "new"]).current_dir(temp.path()), &[0, 1])?;
    // Added and removed files are reported below, with their modes.
    let mut files: Vec<String> =
        found.lines().filter(|line| !line.starts_with("Only in ")).map(str::to_owned).collect();
    files.extend(old_modes.difference(&new_modes).map(|line| format!("old: {line}")));
    files.extend(new_modes.difference(&old_modes).map(|line| format!("new: {line}")));
    let files = files.iter().map(|line| text::printable(line, LINE_LIMIT_CHARS)).collect();
    let settings = contents::of(&old).and_then(|old| Ok(changes::between(&old, &contents::of(&new)?)));
    Ok(Differences { uki: uki::differences(old.uki(), new.uki()), files, settings })
}

/// Mode, owner and path of each file that `unsquashfs -lln` lists, without size and time.
fn modes(listing: &str) -> BTreeSet<String> {
    let line = |line: &str| {
        let (attributes, path) = line.split_once(" squashfs-root")?;
        let mut attributes = attributes.split_whitespace();
        Some(format!("{} {} {path}", attributes.next()?, attributes.next()?))
    };
    listing.lines().filter_map(line).collect()
}
