//! A release's software bill of materials (CycloneDX): the image builder's file, and the components that two releases differ in.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use orama_release::make::{Folder, SBOM_LIMIT_BYTES};
use orama_release::{Hash, Latest};
use serde_json::Value;

use super::changes::{self, Change};
use super::failed;
use crate::failure::{Exit, Failure};
use crate::text::printable;

/// Longest name that is shown; it comes from the SBOM.
const NAME_LIMIT_CHARS: usize = 300;

/// The SBOM in an image's output directory, if it has one.
pub fn of_image(folder: &Path, version: &str) -> Result<Option<String>, Failure> {
    let path = folder.join("sbom.cdx.json");
    let unusable = |why: String| Failure::new(Exit::Usage, format!("cannot use {}: {why}", path.display()));
    let text = path.is_file().then(|| orama_files::read_text(&path, SBOM_LIMIT_BYTES as u64)).transpose();
    let Some(text) = text.map_err(|error| unusable(error.to_string()))? else { return Ok(None) };
    let document: Value = serde_json::from_str(&text).unwrap_or_default();
    let image = &document["metadata"]["component"];
    if image["name"] == "oramaos" && image["version"] != version {
        return Err(
            unusable(format!("it describes another version than {version}")).next("build the image again")
        );
    }
    Ok(Some(text))
}

pub fn changes(folder: &Folder, old: &Latest, new: &Latest) -> Result<Vec<Change>, Failure> {
    Ok(changes::between(&components(folder, old)?, &components(folder, new)?))
}

/// The versions of each component, by a name such as `deb/libssl3`.
fn components(folder: &Folder, release: &Latest) -> Result<BTreeMap<String, String>, Failure> {
    let unusable = |why: &str| Failure::new(Exit::Failed, format!("release {} {why}", release.version));
    let bytes = folder.read_sbom(release).map_err(|error| failed(&error))?;
    let document: Value =
        serde_json::from_slice(&bytes.ok_or_else(|| unusable("has no SBOM"))?).unwrap_or_default();
    let listed =
        document["components"].as_array().ok_or_else(|| unusable("has an SBOM without components"))?;
    let mut versions: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for component in listed.iter().filter(|component| component["type"] != "operating-system") {
        let [purl, name, version] =
            ["purl", "name", "version"].map(|key| component[key].as_str().unwrap_or("unknown"));
        let kind = purl.trim_start_matches("pkg:").split('/').next().unwrap_or_default();
        // A patch changes a component but not its version. Its URL has its hash.
        let version = match &component["pedigree"]["patches"] {
            Value::Null => version.to_owned(),
            patches => format!(
                "{version} with patches {}",
                &Hash::of(patches.to_string().as_bytes()).to_string()[..12]
            ),
        };
        versions.entry(printable(&format!("{kind}/{name}"), NAME_LIMIT_CHARS)).or_default().insert(version);
    }
    Ok(versions.into_iter().map(|(name, all)| (name, Vec::from_iter(all).join(", "))).collect())
}
