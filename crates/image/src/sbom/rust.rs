//! What our own programs are made of: the crates that cargo names, and Rust's standard library.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Component, Contents, SbomError};
use crate::tool::{run, tool};
use crate::workspace::cargo;

pub fn components(contents: &Contents<'_>) -> Result<BTreeSet<Component>, SbomError> {
    let mut command = cargo();
    command.current_dir(contents.workspace);
    command.args(["metadata", "--format-version", "1", "--locked"]);
    command.args(["--filter-platform", "x86_64-unknown-linux-gnu"]);
    let metadata: Value = serde_json::from_str(&run(&mut command)?).map_err(|_| SbomError::Metadata)?;
    let mut all = linked(&metadata, contents.packages).ok_or(SbomError::Metadata)?;
    // The compiler that cargo runs there. Buildroot strips its version from the programs.
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let printed = run(tool(rustc).current_dir(contents.workspace).arg("--version"))?;
    let version = printed.split_whitespace().nth(1).ok_or(SbomError::Metadata)?;
    all.insert(Component::new("generic", "rust-std", version));
    Ok(all)
}

pub(super) fn linked(metadata: &Value, roots: &[&str]) -> Option<BTreeSet<Component>> {
    let packages: BTreeMap<&str, &Value> = metadata["packages"]
        .as_array()?
        .iter()
        .filter_map(|package| Some((package["id"].as_str()?, package)))
        .collect();
    let needs: BTreeMap<&str, &Value> = metadata["resolve"]["nodes"]
        .as_array()?
        .iter()
        .filter_map(|node| Some((node["id"].as_str()?, node)))
        .collect();
    let is_root = |id: &&str| packages[id]["name"].as_str().is_some_and(|name| roots.contains(&name));
    let mut open: Vec<&str> = packages.keys().copied().filter(is_root).collect();
    let mut seen = BTreeSet::new();
    while let Some(id) = open.pop() {
        if !seen.insert(id) {
            continue;
        }
        for dependency in needs.get(id)?["deps"].as_array()? {
            // Normal ones have no kind; what builds or tests a crate is not in the image.
            if dependency["dep_kinds"].as_array()?.iter().any(|kind| kind["kind"].is_null()) {
                open.push(dependency["pkg"].as_str()?);
            }
        }
    }
    let component = |id: &str| {
        let package = packages.get(id)?;
        let (name, version) = (package["name"].as_str()?, package["version"].as_str()?);
        let license = package["license"].as_str().map(|license| license.replace('/', " OR "));
        Some(Component { license, ..Component::new("cargo", name, version) })
    };
    seen.into_iter().map(component).collect()
}
