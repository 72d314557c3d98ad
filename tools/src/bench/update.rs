//! `cargo xtask bench update`: what a node downloads for a fix of three lines in the largest service, or for the step between
//! two given images, beside zstd and bsdiff; and what it costs to install the fix. All in one run.

mod beside;
mod install;
mod others;
mod service;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{SystemTime, UNIX_EPOCH};

use orama_release::make::{BuildError, Effort, Folder, FolderError, Plan, build};
use orama_release::{Manifest, RecipeFile, Trust};
use orama_wallet::SecretKey;

use super::as_shipped;
use super::samples::{aim, busy};
use crate::image::{self, ExtendError, Image, ImageError, ImageOptions};
use crate::images::{self, ImagesError};
use crate::setup::{self, For, SetupError};
use crate::workspace::{Workspace, WorkspaceError};

/// Of the compressed release, for a small fix.
const OF_RELEASE: f64 = 0.005;
/// What a fix of three lines does to the agent: a file, a place in it, and what comes before that.
const FIX: [&str; 3] = [
    "src/names.rs",
    "    let mut text = String::from(",
    "    if services.len() > 1 << 20 {\n        return String::new();\n    }\n",
];

#[derive(clap::Args)]
pub struct Arguments {
    /// Measure only the download from this image: a folder with one *.squashfs and one *.efi.
    #[arg(requires = "new")]
    old: Option<PathBuf>,
    /// The image to update to.
    new: Option<PathBuf>,
    /// How hard releases are compressed, 1 to 19; 19 is what `orama release build` does.
    #[arg(long, value_name = "LEVEL", default_value_t = 19, value_parser = clap::value_parser!(i32).range(1..=19))]
    level: i32,
}

#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    #[error("cannot set up this machine")]
    Setup(#[from] SetupError),
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
    #[error("cannot prepare the image")]
    Images(#[from] ImagesError),
    #[error("cannot build an image")]
    Image(#[from] ImageError),
    #[error("cannot add a service")]
    Extend(#[from] ExtendError),
    #[error("cannot build a release")]
    Build(#[from] BuildError),
    #[error("cannot use a release")]
    Folder(#[from] FolderError),
    #[error("cannot use {}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("cannot run {0}")]
    Run(String, #[source] io::Error),
    #[error("{0} failed: {1}")]
    Failed(String, String),
    #[error("cannot install a release")]
    Install(#[from] install::InstallError),
    #[error("the release has no recipe {0}")]
    NoRecipe(&'static str),
    #[error("the measurement ended with {0}")]
    Ended(ExitStatus),
    #[error("missed: {0}")]
    Missed(String),
}

pub fn run(arguments: &Arguments) -> Result<(), UpdateError> {
    let workspace = Workspace::find()?;
    let folder = workspace.target.join("bench-update");
    let mut missed = vec![];
    if let (Some(old), Some(new)) = (&arguments.old, &arguments.new) {
        step([old, new], &folder, arguments.level, &mut missed)?;
    } else if cfg!(debug_assertions) {
        let again = ["update", "--level", &arguments.level.to_string()];
        let status =
            as_shipped(&workspace, &again).map_err(|error| UpdateError::Run("cargo".into(), error))?;
        return if status.success() { Ok(()) } else { Err(UpdateError::Ended(status)) };
    } else {
        small_fix(&workspace, &folder, arguments.level, &mut missed)?;
    }
    if missed.is_empty() { Ok(()) } else { Err(UpdateError::Missed(missed.join("; "))) }
}

/// Measures only sizes, so any build will do.
fn step(
    [old, new]: [&Path; 2],
    folder: &Path,
    level: i32,
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    let parts = |image: &Path| Ok::<_, UpdateError>([only(image, "squashfs")?, only(image, "efi")?]);
    let ([old_root, old_uki], [new_root, new_uki]) = (parts(old)?, parts(new)?);
    setup::ensure(For::Bench)?;
    // Not all of `folder`: the images may be those that `small_fix` left there.
    let folder = folder.join("step");
    remove(&folder)?;
    let releases = Folder::new(&folder.join("releases"));
    // A delta does not depend on how its base is compressed.
    let old = publish(&releases, [&old_root, &old_uki], "1.0.0", 1)?;
    let new = publish(&releases, [&new_root, &new_uki], "1.0.1", level)?;
    println!("the whole release: {} bytes", cost(&releases, whole(&new)?)?);
    others::compare((&folder, level), &releases, [&old, &new], missed)
}

fn small_fix(
    workspace: &Workspace,
    folder: &Path,
    level: i32,
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    setup::ensure(For::Bench)?;
    busy();
    let options = images::for_bench(workspace, qemu_tests::artifacts::Image::Node)?.options;
    let [before, after] = image::fix_for_bench(&workspace.root, &workspace.target)?;
    remove(folder)?;
    let old = image_with(&options, before, "1.0.0", &folder.join("old"))?;
    let new = image_with(&options, after.clone(), "1.0.1", &folder.join("new"))?;
    let fixed =
        ImageOptions { workspace: fixed_agent(workspace, &folder.join("workspace"))?, ..options.clone() };
    let third = image_with(&fixed, after, "1.0.2", &folder.join("third"));
    image::forget_agent(&options)?;
    let third = third?;

    let releases = Folder::new(&folder.join("releases"));
    let running = publish(&releases, [&old.rootfs, &old.uki], "1.0.0", 1)?;
    let manifest = publish(&releases, [&new.rootfs, &new.uki], "1.0.1", level)?;
    let (whole, fix) = (whole(&manifest)?, delta(&manifest)?);
    let (whole_bytes, fix_bytes) = (cost(&releases, whole)?, cost(&releases, fix)?);
    others::compare((folder, level), &releases, [&running, &manifest], missed)?;
    let share = fix_bytes as f64 / whole_bytes as f64;
    let [percent, at_most] = [share, OF_RELEASE].map(|share| 100.0 * share);
    let words =
        format!("the fix in ipfs is {percent:.2} % of the release's {whole_bytes} bytes (aim {at_most} %)");
    aim(missed, words, share <= OF_RELEASE);
    let later = publish(&releases, [&third.rootfs, &third.uki], "1.0.2", level)?;
    println!("a fix of three lines in the agent: {} bytes", cost(&releases, delta(&later)?)?);

    let disk = image::partitions_for_bench(&old, folder)?;
    let node = install::Node { disk, running, releases };
    install::measure(folder, &node, &manifest, (whole, fix), missed)?;
    service::measure(workspace, (&node.releases, &third), (folder, level), missed)?;
    let rqlited = image::service_for_bench(&workspace.root, &workspace.target, "rqlited")?;
    beside::measure(workspace, &rqlited, folder, missed)
}

/// The only file with this extension in an image's folder.
fn only(image: &Path, extension: &str) -> Result<PathBuf, UpdateError> {
    let failed = |source: io::Error| UpdateError::File { path: image.to_owned(), source };
    let paths = fs::read_dir(image).map_err(failed)?.flatten().map(|entry| entry.path());
    match &Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|found| found == extension)))[..] {
        [path] => Ok(path.clone()),
        _ => Err(failed(io::Error::other(format!("it must have exactly one *.{extension} file")))),
    }
}

fn image_with(
    options: &ImageOptions,
    ipfs: PathBuf,
    version: &str,
    out: &Path,
) -> Result<Image, UpdateError> {
    let options = ImageOptions {
        instead: Some(ipfs),
        version: version.into(),
        out: Some(out.to_owned()),
        ..options.clone()
    };
    Ok(image::build(&options)?)
}

/// A copy of this workspace whose agent has a fix of three lines.
fn fixed_agent(workspace: &Workspace, to: &Path) -> Result<PathBuf, UpdateError> {
    make(to)?;
    let of_root = |source| UpdateError::File { path: workspace.root.clone(), source };
    for entry in fs::read_dir(&workspace.root).map_err(of_root)? {
        let entry = entry.map_err(of_root)?;
        if entry.file_name() != "target" && entry.file_name() != ".git" {
            run_tool(Command::new("cp").arg("--recursive").arg(entry.path()).arg(to))?;
        }
    }
    let [file, place, more] = FIX;
    let path = to.join(file);
    let text = String::from_utf8_lossy(&read(&path)?).into_owned();
    let fixed = text.replacen(place, &format!("{more}{place}"), 1);
    if fixed == text {
        return Err(UpdateError::Failed(format!("fixing {file}"), format!("it has no {place:?}")));
    }
    fs::write(&path, fixed).map_err(|source| UpdateError::File { path, source })?;
    Ok(to.to_owned())
}

/// Signed by nobody in particular: only published releases are compared with.
fn publish(
    folder: &Folder,
    [rootfs, uki]: [&Path; 2],
    version: &str,
    level: i32,
) -> Result<Manifest, UpdateError> {
    let signer = SecretKey::from_bytes(&[7; 32])
        .map_err(|error| UpdateError::Failed("a wallet".into(), error.to_string()))?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let plan = Plan {
        version: version.into(),
        sequence: None,
        arch: "amd64".into(),
        published: now,
        expires: now + 3600,
        minimum: 0,
        trust: Trust { threshold: 1, signers: vec![signer.public_key().address()] },
        notes: String::new(),
        bases: 1,
        effort: Effort { level, ..Effort::default() },
    };
    let say = |step: &str| println!("{version}: {step}");
    let (latest, manifest) = build(folder, read(rootfs)?, &read(uki)?, plan, &say)?;
    folder.sign(version, signer.sign(&latest.sha256.to_string()).to_string())?;
    Ok(manifest)
}

fn whole(manifest: &Manifest) -> Result<&RecipeFile, UpdateError> {
    let found = manifest.recipes.iter().find(|recipe| recipe.base.is_none());
    found.ok_or(UpdateError::NoRecipe("from nothing"))
}

fn delta(manifest: &Manifest) -> Result<&RecipeFile, UpdateError> {
    let found = manifest.recipes.iter().find(|recipe| recipe.base.is_some());
    found.ok_or(UpdateError::NoRecipe("from the release before"))
}

/// Bytes that a node fetches by a recipe of the newest release: pieces, recipe and manifest.
fn cost(releases: &Folder, recipe: &RecipeFile) -> Result<u64, UpdateError> {
    Ok(recipe.fetched_bytes + recipe.bytes + releases.latest()?.latest.size)
}

fn run_tool(command: &mut Command) -> Result<String, UpdateError> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| UpdateError::Run(name.clone(), error))?;
    if !output.status.success() {
        return Err(UpdateError::Failed(name, String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn read(path: &Path) -> Result<Vec<u8>, UpdateError> {
    fs::read(path).map_err(|source| UpdateError::File { path: path.to_owned(), source })
}

fn make(folder: &Path) -> Result<(), UpdateError> {
    fs::create_dir_all(folder).map_err(|source| UpdateError::File { path: folder.to_owned(), source })
}

fn remove(folder: &Path) -> Result<(), UpdateError> {
    match fs::remove_dir_all(folder) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(UpdateError::File { path: folder.to_owned(), source })
        }
        _ => Ok(()),
    }
}
