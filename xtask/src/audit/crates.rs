//! Runs cargo-deny with deny.toml on the whole workspace. Besides advisories, a yanked or banned crate and a refused licence
//! or source are findings, with the name of cargo-deny's lint as their id.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde::Deserialize;
use xtask::workspace::{Workspace, cargo};

use super::{Findings, cannot, output, pinned, read_toml};

/// Where the pinned cargo-deny looks for its default database, below `db-path`.
const CLONE: &str = "advisory-db-3157b0e258782691";

#[derive(Deserialize)]
struct Line {
    r#type: String,
    fields: Fields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    severity: String,
    code: String,
    message: String,
    advisory: Option<Advisory>,
    graphs: Vec<Graph>,
}

#[derive(Deserialize)]
struct Advisory {
    id: String,
}

#[derive(Deserialize)]
struct Graph {
    #[serde(rename = "Krate")]
    package: Option<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
}

pub(super) fn scan(workspace: &Workspace, database: &str, scratch: &Path) -> Result<Findings, String> {
    let clone = scratch.join(CLONE);
    if clone.exists() {
        fs::remove_dir_all(&clone).map_err(cannot("remove", &clone))?;
    }
    let mut git = Command::new("git");
    git.args(["clone", "--quiet", "--no-local", "--depth=1", "--", database]).arg(&clone);
    let date = output(&mut git)
        .and_then(|_| output(Command::new("git").current_dir(&clone).args(["log", "-1", "--format=%cs"])))
        .and_then(|date| clone.join("crates").is_dir().then_some(date).ok_or("it has no advisories".into()))
        .map_err(|error| {
            format!(
                "cannot read the RustSec database at {database}: {error}: name a clone of it with --rust-db"
            )
        })?;
    println!("crates: database of {}", date.trim());

    let mut config: toml::Table = read_toml(&workspace.root.join("deny.toml"))?;
    let advisories = config.get_mut("advisories").and_then(toml::Value::as_table_mut);
    let advisories = advisories.ok_or("cannot use deny.toml: it has no [advisories]: restore that table")?;
    advisories.insert("db-path".into(), scratch.display().to_string().into());
    let path = scratch.join("deny.toml");
    fs::write(&path, config.to_string()).map_err(cannot("write", &path))?;

    let program = pinned::CARGO_DENY.ensure(workspace)?;
    // cargo-deny needs `--offline` to leave our clone of the database alone. That flag also stops it from downloading
    // crates, so cargo fetches them first.
    output(cargo().current_dir(&workspace.root).args(["fetch", "--locked"]))?;
    let mut deny = Command::new(&program);
    deny.current_dir(&workspace.root).args(["--workspace", "--all-features", "--locked", "--format=json"]);
    deny.args(["--offline", "--config"]).arg(path).arg("check");
    // Its exit code is the same for a finding and for a failure.
    findings(&String::from_utf8_lossy(&deny.output().map_err(cannot("start", &program))?.stderr))
}

pub(super) fn findings(report: &str) -> Result<Findings, String> {
    let unfinished = || format!("cannot check the crates: cargo-deny did not finish:\n{report}");
    let (mut findings, mut is_complete) = (Findings::new(), false);
    // The other lines are cargo's.
    for line in report.lines().filter(|line| line.starts_with('{')) {
        let Line { r#type: kind, fields } = serde_json::from_str(line).map_err(|_| unfinished())?;
        is_complete |= kind == "summary";
        // Without the registry's index, cargo-deny skips the check for yanked crates with a warning for each.
        let is_skipped = fields.code == "index-failure";
        if fields.severity == "error" || is_skipped {
            let package = fields.graphs.into_iter().find_map(|graph| graph.package).filter(|_| !is_skipped);
            let name = package.map_or("deny.toml".into(), |package| package.name);
            findings
                .insert((name, fields.advisory.map_or(fields.code, |advisory| advisory.id)), fields.message);
        }
    }
    is_complete.then_some(findings).ok_or_else(unfinished)
}
