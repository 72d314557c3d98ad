//! sbom.cdx.json beside a release's image: what is in it, as CycloneDX has it. Asked from who knows: cargo for our programs,
//! the Go toolchain's own notes inside each service, Debian's package database or the other build system for the rest. The same bytes for the same
//! inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::inputs::Prebuilt;
use super::ship::Shipment;
use super::tool::{ToolError, run, tool};
use crate::workspace::cargo;

pub const FILE: &str = "sbom.cdx.json";

#[derive(Debug, thiserror::Error)]
pub enum SbomError {
    #[error("cannot list the image's components")]
    Ask(#[from] ToolError),
    #[error("cannot parse the output of cargo metadata")]
    Metadata,
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// One thing that the image has.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Component {
    /// A package URL, which names and tells it apart everywhere.
    purl: String,
    name: String,
    version: String,
    license: Option<String>,
}

impl Component {
    /// A program or library that nothing but its SHA-256 identifies.
    pub fn file(name: &str, sha256: &[u8; 32]) -> Self {
        let digest = base16ct::lower::encode_string(sha256);
        let purl = format!("pkg:generic/{}?checksum=sha256:{digest}", name.replace('+', "%2B"));
        Self { purl, name: name.into(), version: format!("sha256:{digest}"), license: None }
    }
}

/// What is asked.
pub struct Contents<'a> {
    pub version: &'a str,
    pub workspace: &'a Path,
    /// Packages of ours that are in the image.
    pub packages: &'a [&'static str],
    /// Programs of services; those that Go made say what they are made of.
    pub services: &'a [PathBuf],
    /// The laid out root file system.
    pub root: &'a Path,
    /// Debian's name and version of the kernel's package.
    pub kernel: Option<&'a (String, String)>,
    pub prebuilt: &'a Prebuilt,
    pub shipment: &'a Shipment,
}

/// Writes the file into the image's folder.
pub fn write(contents: &Contents<'_>, folder: &Path) -> Result<(), SbomError> {
    let mut all = match &contents.prebuilt.parts {
        Some(parts) => inherited(&parts.join(FILE), !contents.services.is_empty())?,
        None => compiled(contents)?,
    };
    if contents.prebuilt.system_root.is_none() {
        all.extend(debian(contents.root, &contents.shipment.paths)?);
    }
    all.extend(contents.shipment.components.iter().cloned());
    all.extend(contents.kernel.map(|(name, version)| debian_package(name, version)));
    if let Some(path) = &contents.prebuilt.packages {
        let text =
            fs::read_to_string(path).map_err(|source| SbomError::Read { path: path.clone(), source })?;
        all.extend(text.lines().filter_map(|line| line.split_once(' ')).map(|(name, version)| Component {
            purl: format!("pkg:generic/{name}@{version}"),
            name: name.into(),
            version: version.into(),
            license: None,
        }));
    }
    save(contents.version, &all, folder)
}

/// Writes the file of an image that adds components to a published one.
pub fn extend(
    published: Option<&Value>,
    version: &str,
    added: &BTreeSet<Component>,
    folder: &Path,
) -> Result<(), SbomError> {
    save(version, &published.into_iter().flat_map(components).chain(added.iter().cloned()).collect(), folder)
}

fn save(version: &str, components: &BTreeSet<Component>, folder: &Path) -> Result<(), SbomError> {
    let (path, text) = (folder.join(FILE), format!("{:#}\n", document(version, components)));
    fs::write(&path, text).map_err(|source| SbomError::Write { path, source })
}

fn compiled(contents: &Contents<'_>) -> Result<BTreeSet<Component>, SbomError> {
    let mut all = crates(contents)?;
    for service in contents.services {
        all.extend(modules(&run(tool("go").args(["version", "-m"]).arg(service))?));
    }
    Ok(all)
}

/// The components of the image that parts were exported from, except its kernel, which depends on the flavour.
fn inherited(path: &Path, with_services: bool) -> Result<BTreeSet<Component>, SbomError> {
    let read = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice::<Value>(&bytes)?));
    let document = read.map_err(|source| SbomError::Read { path: path.into(), source })?;
    let all = components(&document).filter(|component| !component.name.starts_with("linux-image-"));
    Ok(all.filter(|component| with_services || !component.purl.starts_with("pkg:golang/")).collect())
}

fn components(document: &Value) -> impl Iterator<Item = Component> {
    let component = |value: &Value| {
        let text = |pointer| value.pointer(pointer)?.as_str().map(str::to_owned);
        let license = text("/licenses/0/expression");
        Some(Component { purl: text("/purl")?, name: text("/name")?, version: text("/version")?, license })
    };
    document["components"].as_array().into_iter().flatten().filter_map(component)
}

fn document(version: &str, components: &BTreeSet<Component>) -> Value {
    let component = |component: &Component| {
        let mut value = json!({
            "type": "library",
            "bom-ref": component.purl,
            "name": component.name,
            "version": component.version,
            "purl": component.purl,
        });
        if let Some(license) = &component.license {
            value["licenses"] = json!([{ "expression": license }]);
        }
        value
    };
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": { "component": { "type": "operating-system", "name": "oramaos", "version": version } },
        "components": components.iter().map(component).collect::<Vec<_>>(),
    })
}

/// Our programs and all crates that are linked into them.
fn crates(contents: &Contents<'_>) -> Result<BTreeSet<Component>, SbomError> {
    let mut command = cargo();
    command.current_dir(contents.workspace);
    command.args(["metadata", "--format-version", "1", "--locked"]);
    command.args(["--filter-platform", "x86_64-unknown-linux-gnu"]);
    let metadata: Value = serde_json::from_str(&run(&mut command)?).map_err(|_| SbomError::Metadata)?;
    linked(&metadata, contents.packages).ok_or(SbomError::Metadata)
}

fn linked(metadata: &Value, roots: &[&str]) -> Option<BTreeSet<Component>> {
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
        Some(Component {
            purl: format!("pkg:cargo/{name}@{version}"),
            name: name.into(),
            version: version.into(),
            license: package["license"].as_str().map(|license| license.replace('/', " OR ")),
        })
    };
    seen.into_iter().map(component).collect()
}

/// What `go version -m` says of a program: `dep`, module, version, hash.
fn modules(text: &str) -> BTreeSet<Component> {
    let module = |line: &str| {
        let mut words = line.split_whitespace();
        let (kind, name, version) = (words.next()?, words.next()?, words.next()?);
        matches!(kind, "dep" | "mod").then(|| Component {
            purl: format!("pkg:golang/{name}@{version}"),
            name: name.into(),
            version: version.into(),
            license: None,
        })
    };
    text.lines().filter_map(module).collect()
}

/// The packages that libraries and programs of the root come from, except those of `services`.
fn debian(root: &Path, services: &BTreeSet<PathBuf>) -> Result<BTreeSet<Component>, SbomError> {
    let mut found = BTreeSet::new();
    for folder in ["usr/sbin", super::listing::LIBRARY_FOLDER] {
        let path = root.join(folder);
        let read = |source| SbomError::Read { path: path.clone(), source };
        for entry in fs::read_dir(&path).map_err(read)? {
            let name = entry.map_err(read)?.file_name();
            if services.contains(&Path::new("/").join(folder).join(&name)) {
                continue;
            }
            let name = name.to_string_lossy().replace("mkfs.ext4", "mke2fs");
            let owner = run(tool("dpkg-query").args(["--search", &format!("*/{name}")]))?;
            let package = owner.lines().next().and_then(|line| line.split(": ").next()).unwrap_or_default();
            let asked = ["--show", "--showformat", "${Package} ${Version}\n", package];
            let shown = run(tool("dpkg-query").args(asked))?;
            found.extend(
                shown
                    .lines()
                    .filter_map(|line| line.split_once(' '))
                    .map(|(name, version)| debian_package(name, version)),
            );
        }
    }
    Ok(found)
}

pub fn debian_package(name: &str, version: &str) -> Component {
    let purl = format!("pkg:deb/debian/{name}@{}", version.replace('+', "%2B").replace(':', "%3A"));
    Component { purl, name: name.into(), version: version.into(), license: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_linked_is_in_it() {
        let package =
            |name: &str| json!({ "id": name, "name": name, "version": "1.0.0", "license": "MIT/Apache-2.0" });
        let needs = |name: &str, kind: Value| json!({ "pkg": name, "dep_kinds": [{ "kind": kind }] });
        let metadata = json!({
            "packages": [package("agent"), package("used"), package("tested"), package("other")],
            "resolve": { "nodes": [
                { "id": "agent", "deps": [needs("used", Value::Null), needs("tested", json!("dev"))] },
                { "id": "used", "deps": [] }, { "id": "tested", "deps": [] }, { "id": "other", "deps": [] },
            ] },
        });
        let found = linked(&metadata, &["agent"]).unwrap();
        let names: Vec<&str> = found.iter().map(|component| component.name.as_str()).collect();
        assert_eq!(names, ["agent", "used"]);
        assert_eq!(found.iter().next().unwrap().license.as_deref(), Some("MIT OR Apache-2.0"));
        assert_eq!(document("1.0.0", &found)["components"][1]["purl"], "pkg:cargo/used@1.0.0");
    }

    #[test]
    fn an_image_from_parts_inherits_only_what_it_contains() {
        let library = Component { license: Some("MIT".into()), ..debian_package("libc6", "2.36") };
        let mut all = modules("\tdep\tgithub.com/a/b\tv1.2.3\n");
        all.extend([library, debian_package("linux-image-6.12-cloud-amd64", "6.12")]);
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, document("1.0.0", &all).to_string()).unwrap();
        all.retain(|component| component.version != "6.12");
        assert_eq!(inherited(file.path(), true).unwrap(), all);
        all.retain(|component| component.name == "libc6");
        assert_eq!(inherited(file.path(), false).unwrap(), all);
    }

    #[test]
    fn a_program_of_go_names_its_modules() {
        let text = "x: go1.26\n\tpath\tcmd\n\tmod\tservice\t(devel)\n\tdep\tgithub.com/a/b\tv1.2.3\th1:x=\n\tbuild\t-trimpath=true\n";
        let names: Vec<String> = modules(text).into_iter().map(|module| module.purl).collect();
        assert_eq!(names, ["pkg:golang/github.com/a/b@v1.2.3", "pkg:golang/service@(devel)"]);
    }
}
