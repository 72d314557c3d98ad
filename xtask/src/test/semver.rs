//! The row `semver`: cargo-semver-checks compares each library of the previous release with today's, as for a minor release.
//! By default it would skip unpublished crates, and resolve and compile the dependencies again for each of the others. So it
//! gets rustdoc's JSON from one locked build of each tree. Before that, `extensible` checks the new types.

mod extensible;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use xtask::workspace::{Workspace, cargo};

use crate::audit::{cannot, pinned};

/// The commit of release 0.5.
pub(super) const BASELINE: &str = "e0ec6ca5";
/// The scenarios' harness and the simulation's driver, whose libraries may change freely.
const TEST_CODE: [&str; 2] = ["qemu-tests", "orama-sim"];
/// Released items that have moved to another crate, by the path of their former definition. cargo-semver-checks
/// sees one crate at a time: it calls them missing at first, and ignores them once the baseline re-exports them
/// too. So they are only required to be re-exported.
const MOVED: [&str; 5] = [
    "orama_actors::revisions::turn::PeerState",
    "orama_actors::supervise::GaveUp",
    "orama_actors::supervise::Intensity",
    "orama_actors::supervise::RESTART_PAUSE",
    "orama_actors::supervise::install_panic_hook",
];
/// Those that cargo-semver-checks uses itself.
const RUSTDOC_FLAGS: &str = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// Runs a command to its end.
type Run<'a> = dyn FnMut(Command) -> Result<(), String> + 'a;

pub fn check(workspace: &Workspace, run: &mut Run<'_>) -> Result<(), String> {
    extensible::check(&workspace.root, &TEST_CODE)?;
    let folder = workspace.target.join("semver");
    let source = folder.join(BASELINE).join("source");
    workspace.export(BASELINE, &source).map_err(|error| {
        format!("cannot export {BASELINE}: {error}; in a shallow clone, run `git fetch --unshallow`")
    })?;
    let program = pinned::SEMVER_CHECKS.ensure(workspace)?;
    let old = document(&source, &folder, BASELINE, run)?;
    let new = document(&workspace.root, &folder, "current", run)?;
    let mut results = Vec::new();
    for entry in fs::read_dir(&old).map_err(cannot("read", &old))? {
        let file = entry.map_err(cannot("read", &old))?.file_name();
        let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".json")) else { continue };
        let (old, new) = (old.join(&file), new.join(&file));
        let (mut baseline, current) = (read(&old)?, read(&new)?);
        hide_moved(&mut baseline, &current);
        results.extend(lost_reexports(name, &current).into_iter().map(|path| Err(path.to_owned())));
        fs::write(&old, baseline.to_string()).map_err(cannot("write", &old))?;
        let mut compare = Command::new(&program);
        compare.args(["semver-checks", "--release-type=minor", "--package", name]);
        compare.arg("--baseline-rustdoc").arg(old).arg("--current-rustdoc").arg(new);
        results.push(run(compare).map_err(|_| name.to_owned()));
    }
    if results.is_empty() {
        return Err(format!("rustdoc wrote nothing to {}", old.display()));
    }
    let failed = Vec::from_iter(results.into_iter().filter_map(Result::err));
    failed
        .is_empty()
        .then_some(())
        .ok_or_else(|| format!("incompatible with {BASELINE}: {}", failed.join(", ")))
}

/// Gives the folder with a JSON file for each library. Both trees share their dependencies, but not with other builds, where
/// RUSTC_BOOTSTRAP would make cargo compile them again.
fn document(source: &Path, folder: &Path, tree: &str, run: &mut Run<'_>) -> Result<PathBuf, String> {
    let target = folder.join(tree);
    let (doc, wrapper) = (target.join("doc"), target.join("env"));
    if doc.exists() {
        fs::remove_dir_all(&doc).map_err(cannot("remove", &doc))?;
    }
    // Cargo keeps the two trees' own crates apart by the path of the compiler's wrapper.
    if !wrapper.is_symlink() {
        let link = |()| std::os::unix::fs::symlink("/usr/bin/env", &wrapper);
        fs::create_dir_all(&target).and_then(link).map_err(cannot("create", &wrapper))?;
    }
    let mut command = cargo();
    command.current_dir(source).args([
        "doc",
        "--locked",
        "--workspace",
        "--lib",
        "--no-deps",
        "--all-features",
    ]);
    command.args(TEST_CODE.iter().flat_map(|name| ["--exclude", name]));
    // The trees' profiles differ least for releases.
    command.args(["--release", "--config=profile.release.opt-level=0"]);
    command.arg("--config=profile.release.package.zstd-sys.opt-level=0");
    command
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTDOCFLAGS", RUSTDOC_FLAGS)
        .env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    command.env("CARGO_BUILD_BUILD_DIR", folder.join("build")).env("CARGO_TARGET_DIR", target);
    run(command).map(|()| doc)
}

fn read(path: &Path) -> Result<Value, String> {
    let parsed =
        fs::read(path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(std::io::Error::other));
    parsed.map_err(cannot("read", path))
}

fn is_reexported(current: &Value, name: &str) -> bool {
    let mut items = current["index"].as_object().into_iter().flatten();
    items.any(|(_, item)| item["visibility"] == "public" && item["inner"]["use"]["name"] == name)
}

/// The items of [`MOVED`] that this library no longer re-exports.
fn lost_reexports(library: &str, current: &Value) -> Vec<&'static str> {
    let own = MOVED.into_iter().filter(|path| path.split("::").next() == Some(library));
    own.filter(|path| path.rsplit("::").next().is_some_and(|name| !is_reexported(current, name))).collect()
}

/// Makes private each item of [`MOVED`] that today's crate re-exports.
fn hide_moved(baseline: &mut Value, current: &Value) {
    let mut hidden = Vec::new();
    for (id, item) in baseline["paths"].as_object().into_iter().flatten() {
        let path = Vec::from_iter(item["path"].as_array().into_iter().flatten().filter_map(Value::as_str));
        if MOVED.contains(&path.join("::").as_str())
            && path.last().is_some_and(|name| is_reexported(current, name))
        {
            hidden.push(format!("/index/{id}/visibility"));
        }
    }
    for pointer in hidden {
        if let Some(visibility) = baseline.pointer_mut(&pointer) {
            *visibility = "crate".into();
        }
    }
}

#[cfg(test)]
mod tests;
