//! What a release holds, read as a node reads it: whether it would boot and load, and the settings that it carries.
//! `build`, `sign` and `verify` refuse a release that fails here; `build` and `diff` compare the settings.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use clap::Args;
use orama_config::review::Review;
use orama_config::root::{self, below};
use orama_release::make::Content;
use orama_release::{FLAVOUR_KEY, os_release_value};

use super::tool::{is_installed, run, temporary};
use super::uki;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

const SQUASHFS: &[u8] = b"hsqs";
/// Without these a node does not start or cannot open its volume.
const PROGRAMS: [&str; 2] = ["/sbin/orama-agent", "/usr/sbin/cryptsetup"];
const FILE_LIMIT_BYTES: u64 = 1 << 20;
/// The value of `service.NAME` for a profile whose program is not in the image.
pub const NO_PROGRAM: &str = "no program";

/// By dotted name: the keys of agent.toml, and `flavour`, `secure_boot` and `service.NAME`.
pub type Settings = BTreeMap<String, String>;

#[derive(Args)]
pub struct CheckArgs {
    /// Do not check that a node could boot and load the image, as when the image is newer than this CLI.
    #[arg(long)]
    skip_checks: bool,
}

impl CheckArgs {
    /// The settings of a sound release; `None` if they were not read.
    pub fn check(
        &self,
        root: &[u8],
        uki: &[u8],
        arch: &str,
        output: &Output,
    ) -> Result<Option<Settings>, Failure> {
        if self.skip_checks {
            output.progress("warning: the image is not checked (--skip-checks)");
            return Ok(None);
        }
        let refused = |why: Failure| {
            Failure::new(Exit::Failed, format!("cannot release this image: {}", why.what()))
                .next("fix and rebuild the image; if it is newer than this CLI, update the CLI or pass --skip-checks")
        };
        uki::check(uki, arch).map_err(|why| refused(broken(why)))?;
        if root.starts_with(SQUASHFS) && !is_installed("unsquashfs") {
            output.progress("warning: the image's files are not checked; install squashfs-tools");
            return Ok(None);
        }
        let (settings, review) = read(root, uki).map_err(refused)?;
        for warning in review.verdict().map_err(|why| refused(broken(format!("agent.toml: {why}"))))? {
            output.warning(&format!("agent.toml: {warning}"));
        }
        if !settings.contains_key("update.url") {
            output.progress(
                "warning: agent.toml has no [update] url, so new nodes get releases only from their peers",
            );
        }
        for (name, _) in settings.iter().filter(|(_, value)| *value == NO_PROGRAM) {
            output.progress(&format!("warning: {name} has a profile, but its program is not in the image"));
        }
        Ok(Some(settings))
    }
}

/// The settings of a release, if a node would load it.
pub fn of(content: &Content) -> Result<Settings, Failure> {
    read(content.root(), content.uki()).map(|(settings, _)| settings)
}

fn broken(why: impl Into<String>) -> Failure {
    Failure::new(Exit::Failed, text::printable(&why.into(), 2000))
}

fn read(packed: &[u8], uki: &[u8]) -> Result<(Settings, Review), Failure> {
    if !packed.starts_with(SQUASHFS) {
        return Err(broken("its root file system is not SquashFS"));
    }
    let packed = temporary(packed)?;
    let modes = modes(&run(Command::new("unsquashfs").arg("-lln").arg(packed.path()), &[0])?);
    let is_program =
        |path: &str| modes.get(path).is_some_and(|mode| mode.starts_with('-') && mode.ends_with('x'));
    if let Some(missing) = PROGRAMS.into_iter().find(|path| !is_program(path)) {
        return Err(broken(format!("{missing} is missing or not executable")));
    }
    // A link would be followed on this machine.
    let is_read = |path: &str| matches!(path, "/etc" | "/etc/os-release") || path.starts_with("/etc/orama");
    if let Some((path, _)) = modes.iter().find(|(path, mode)| is_read(path) && !mode.starts_with(['-', 'd']))
    {
        return Err(broken(format!("{path} is not a regular file or directory")));
    }
    let temp = tempfile::tempdir()
        .map_err(|error| broken(format!("cannot create a temporary directory: {error}")))?;
    let tree = temp.path().join("root");
    run(Command::new("unsquashfs").arg("-d").arg(&tree).arg(packed.path()).arg("etc"), &[0])?;
    let in_image = |why: String| broken(why.replace(&tree.display().to_string(), ""));
    let loaded = root::load(&tree).map_err(|error| in_image(orama_failure::chain(&error)))?;
    let text = |path: &str| {
        orama_files::read_text(&below(&tree, Path::new(path)), FILE_LIMIT_BYTES)
            .map_err(|error| broken(format!("cannot read {path}: {error}")))
    };
    let os_release = text("/etc/os-release")?;
    os_release_value(&os_release, "IMAGE_VERSION")
        .ok_or_else(|| broken("/etc/os-release has no IMAGE_VERSION"))?;

    let mut settings = Settings::new();
    let agent_toml = text(orama_config::PATH)?.parse().map_err(|_| broken("agent.toml is not TOML"))?;
    flatten("", agent_toml, &mut settings);
    // Spelling out a default, or an address in another case, is no change.
    settings.insert("update.channel".into(), loaded.config.update.channel.clone());
    settings
        .extend(loaded.config.owner.as_ref().map(|owner| ("owner.wallet".into(), owner.wallet.to_string())));
    settings.extend(os_release_value(&os_release, FLAVOUR_KEY).map(|name| ("flavour".into(), name.into())));
    settings.extend(uki::is_signed(uki).then(|| ("secure_boot".into(), "signed".into())));
    for profile in &loaded.profiles {
        let mode = format!("{:?}", profile.seccomp.mode).to_lowercase();
        // The binary of an own root may be behind links, which the image builder has followed.
        let has_program = match profile.own_root() {
            Some(_) => modes.contains_key(&format!("{}/{}", orama_policy::ROOTS, profile.name)),
            None => is_program(&profile.binary.to_string_lossy()),
        };
        let state = if has_program { mode } else { NO_PROGRAM.into() };
        settings.insert(format!("service.{}", profile.name), state);
    }
    Ok((settings, Review::of_image(&loaded.config, &loaded.profiles)))
}

/// The mode of each path that `unsquashfs -lln` lists.
fn modes(listing: &str) -> BTreeMap<String, String> {
    let entry = |line: &str| {
        let (attributes, path) = line.split_once(" squashfs-root")?;
        Some((path.split(" -> ").next()?.to_owned(), attributes.split(' ').next()?.to_owned()))
    };
    listing.lines().filter_map(entry).collect()
}

fn flatten(prefix: &str, table: toml::Table, settings: &mut Settings) {
    for (key, value) in table {
        match value {
            toml::Value::Table(inner) => flatten(&format!("{prefix}{key}."), inner, settings),
            toml::Value::String(text) => drop(settings.insert(format!("{prefix}{key}"), text)),
            other => drop(settings.insert(format!("{prefix}{key}"), other.to_string())),
        }
    }
}
