//! sbom.cdx.json beside a release's image: its software bill of materials, in CycloneDX 1.6. The components come from
//! cargo, from the Go programs themselves, and from Debian's lock or the other build system's list of packages.
//! It has no date and no path of this machine, so the same inputs give the same bytes.

mod debian;
mod go;
mod rust;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use orama_release::Hash;
use serde_json::{Value, json};

use super::debian::{Package, Part};
use super::inputs::Prebuilt;
use super::listing::LIBRARY_FOLDER;
use super::tool::ToolError;
pub use debian::{debian_package, line};
pub use go::go_modules;

pub const FILE: &str = "sbom.cdx.json";

/// A module or crate that has a copy of SQLite, its version, and `SQLITE_VERSION` in its sources.
const SQLITE: [[&str; 3]; 2] =
    [["github.com/rqlite/go-sqlite3", "v1.36.0", "3.46.1"], ["libsqlite3-sys", "0.41.0", "3.55.0"]];

#[derive(Debug, thiserror::Error)]
pub enum SbomError {
    #[error("cannot list the image's components")]
    Ask(#[from] ToolError),
    #[error("cannot parse the output of cargo metadata or rustc --version")]
    Metadata,
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Component {
    /// Its package URL, which identifies it.
    purl: String,
    name: String,
    version: String,
    license: Option<String>,
    /// The name and version of a Debian package's source package.
    source: Option<(String, String)>,
    /// Of its file or Debian package.
    sha256: Option<String>,
    /// The Go module that it replaces.
    notes: Option<String>,
    /// Ours, each as its path in the workspace with its SHA-256.
    patches: BTreeSet<String>,
}

impl Component {
    fn new(kind: &str, name: &str, version: &str) -> Self {
        let purl = format!("pkg:{kind}/{}@{}", encoded(name), encoded(version));
        Self { purl, name: name.into(), version: version.into(), ..Self::default() }
    }

    /// A program or library that nothing but its SHA-256 identifies.
    pub fn file(name: &str, sha256: &[u8; 32]) -> Self {
        let digest = Hash::from_bytes(*sha256).to_string();
        let purl = format!("pkg:generic/{}?checksum=sha256:{digest}", encoded(name));
        let version = format!("sha256:{digest}");
        Self { purl, name: name.into(), version, sha256: Some(digest), ..Self::default() }
    }

    fn locked(name: &str, version: &str, source: &str, sha256: &str) -> Self {
        Self { sha256: Some(sha256.into()), ..debian_package(name, version).with_source(source) }
    }

    /// A line of `--packages`: a name and a version, and for a Debian package also its source package and SHA-256.
    fn listed(line: &str) -> Option<Self> {
        match Vec::from_iter(line.split(' '))[..] {
            [name, version, source, sha256] if sha256.parse::<Hash>().is_ok() => {
                Some(Self::locked(name, version, source, sha256))
            }
            _ => line.split_once(' ').map(|(name, version)| Self::new("generic", name, version)),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.name == other.name && self.version == other.version
    }

    fn from_json(value: &Value) -> Option<Self> {
        let text = |pointer: &str| value.pointer(pointer)?.as_str().map(str::to_owned);
        let patches = value["pedigree"]["patches"].as_array().into_iter().flatten();
        let component = Self {
            source: None,
            purl: text("/purl")?,
            name: text("/name")?,
            version: text("/version")?,
            license: text("/licenses/0/expression"),
            sha256: text("/hashes/0/content").filter(|digest| digest.parse::<Hash>().is_ok()),
            notes: text("/pedigree/notes"),
            patches: patches.filter_map(|patch| patch["diff"]["url"].as_str().map(str::to_owned)).collect(),
        };
        Some(component.with_source_of_purl())
    }

    fn to_json(&self) -> Value {
        let mut value = json!({
            "type": "library", "bom-ref": self.purl, "name": self.name, "version": self.version, "purl": self.purl,
        });
        if let Some(license) = &self.license {
            value["licenses"] = json!([{ "expression": license }]);
        }
        if let Some(digest) = &self.sha256 {
            value["hashes"] = json!([{ "alg": "SHA-256", "content": digest }]);
        }
        if let Some(source) = &self.source {
            value["properties"] = debian::properties(source);
        }
        if let Some(notes) = &self.notes {
            value["pedigree"]["notes"] = json!(notes);
        }
        if !self.patches.is_empty() {
            let patches =
                self.patches.iter().map(|url| json!({ "type": "unofficial", "diff": { "url": url } }));
            value["pedigree"]["patches"] = patches.collect();
        }
        value
    }
}

/// Percent-encoded for a package URL.
fn encoded(text: &str) -> String {
    let one = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(one).collect()
}

pub struct Contents<'a> {
    pub version: &'a str,
    pub workspace: &'a Path,
    /// Packages of ours that are in the image.
    pub packages: &'a [&'static str],
    /// The programs of the Go services of OramaOS.
    pub services: &'a [PathBuf],
    /// The laid out root file system.
    pub root: &'a Path,
    /// The locked Debian packages that are in the image.
    pub debian: &'a [Package],
    pub prebuilt: &'a Prebuilt,
    /// The components of the added services.
    pub shipped: &'a BTreeSet<Component>,
}

/// Writes the file into the image's folder.
pub fn write(contents: &Contents<'_>, folder: &Path) -> Result<(), SbomError> {
    let mut all = go::services(contents.workspace, contents.services)?;
    let mut listed: Vec<Component> = Vec::new();
    if let Some(path) = &contents.prebuilt.packages {
        listed.extend(
            fs::read_to_string(path).map_err(unreadable(path))?.lines().filter_map(Component::listed),
        );
    }
    let rest = match &contents.prebuilt.parts {
        Some(parts) => inherited(parts, contents.prebuilt, &Vec::from_iter(all.iter().chain(&listed)))?,
        None => rust::components(contents)?,
    };
    all.extend(rest);
    if is_foreign(&contents.prebuilt.system_root, contents.prebuilt) {
        all.extend(glibc(&contents.root.join(LIBRARY_FOLDER).join("libc.so.6"))?);
    }
    all.extend(contents.debian.iter().filter_map(|package| Component::listed(&line(package))));
    all.extend(contents.shipped.iter().cloned());
    // The parts' own SBOM knows more about their kernel than their list does.
    listed.retain(|it| !all.iter().any(|known| known.is_same(it)));
    all.extend(listed);
    for [name, version, sqlite] in SQLITE {
        if all.iter().any(|it| it.name == name && it.version == version) {
            all.insert(Component::new("generic", "sqlite", sqlite));
        }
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
    // A module that several programs have is listed once, with the patches of all.
    let mut merged: BTreeMap<&str, Component> = BTreeMap::new();
    for component in components {
        // They are sorted, so one with more details comes later.
        let before = merged.remove(component.purl.as_str()).unwrap_or_default();
        let patches = &before.patches | &component.patches;
        merged.insert(&component.purl, Component { patches, ..component.clone() });
    }
    let distribution = merged.values().any(|it| it.source.is_some()).then(debian::distribution);
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": { "component": { "type": "application", "name": "oramaos", "version": version } },
        "components": Vec::from_iter(merged.values().map(Component::to_json).chain(distribution)),
    });
    let path = folder.join(FILE);
    fs::write(&path, format!("{document:#}\n")).map_err(|source| SbomError::Write { path, source })
}

/// Whether it was given, and is not one of the exported parts.
fn is_foreign(given: &Option<PathBuf>, prebuilt: &Prebuilt) -> bool {
    given.as_ref().is_some_and(|path| prebuilt.parts.as_ref().is_none_or(|parts| !path.starts_with(parts)))
}

/// The components of the image that parts were exported from, except those of a part that is overridden. Go modules count
/// only if they are `present`, as this image may have fewer services, and a kernel unless another flavour's is.
fn inherited(
    parts: &Path,
    prebuilt: &Prebuilt,
    present: &[&Component],
) -> Result<BTreeSet<Component>, SbomError> {
    let path = parts.join(FILE);
    let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Value>(&bytes)?));
    let document = read.map_err(unreadable(&path))?;
    let is_kernel = |it: &Component| {
        it.name == "linux" || ["linux-image-", "linux-source-"].iter().any(|start| it.name.starts_with(start))
    };
    let is_here = |it: &Component| {
        let (part, is_wanted) = if it.purl.starts_with("pkg:golang/") {
            (&prebuilt.system_root, present.iter().any(|found| found.is_same(it)))
        } else if is_kernel(it) {
            (&prebuilt.kernel, present.iter().all(|found| !is_kernel(found) || found.is_same(it)))
        } else if Part::Firmware.series().contains(&it.name.as_str()) {
            // The parts list these with the kernel of the metal flavour, unless they have only that flavour.
            (&prebuilt.kernel, !present.iter().any(|found| is_kernel(found)))
        } else if ["grub-pc-bin", "systemd-boot-efi", "orama-boot-loader"].contains(&it.name.as_str()) {
            (&prebuilt.boot_loader, true)
        } else {
            // SQLite is added again with what contains it.
            (&prebuilt.system_root, !it.purl.starts_with("pkg:generic/sqlite@"))
        };
        is_wanted && !is_foreign(part, prebuilt)
    };
    Ok(components(&document).filter(is_here).collect())
}

fn components(document: &Value) -> impl Iterator<Item = Component> {
    document["components"].as_array().into_iter().flatten().filter_map(Component::from_json)
}

/// Another build system may list only the toolchain that glibc came with. Static programs have the same one.
fn glibc(library: &Path) -> Result<Option<Component>, SbomError> {
    let bytes = fs::read(library).map_err(unreadable(library))?;
    let text = String::from_utf8_lossy(&bytes);
    let version = text.split_once(" release version ").and_then(|(_, rest)| rest.split([',', '\n']).next());
    Ok(version.map(|version| Component::new("generic", "glibc", version.trim_end_matches('.'))))
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> SbomError {
    move |source| SbomError::Read { path: path.into(), source }
}

#[cfg(test)]
mod tests;
