//! Environments that others define and the CLI only reads: profiles in config.toml, and the list that the Orama CLI
//! for Ubuntu nodes keeps in ~/.orama/environments.json.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{LIMIT_BYTES, Settings, read_toml};
use crate::failure::Failure;
use crate::local::{config_folder, variable};

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct ConfigFile {
    #[serde(default)]
    env: BTreeMap<String, Profile>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    gateway: Option<String>,
    ca: Option<PathBuf>,
    api_key_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct ImportedFile {
    environments: Vec<Imported>,
}

#[derive(Deserialize)]
struct Imported {
    name: String,
    gateway_url: String,
    description: Option<String>,
}

pub fn handwritten() -> Result<BTreeMap<String, Settings>, Failure> {
    let folder = config_folder()?;
    let file: ConfigFile = read_toml(&folder.join("config.toml"))?.unwrap_or_default();
    let settings = |profile: Profile| Settings {
        gateway: profile.gateway,
        ca: profile.ca.map(|path| resolve(&folder, path)),
        api_key_file: profile.api_key_file.map(|path| resolve(&folder, path)),
        ..Settings::default()
    };
    Ok(file.env.into_iter().map(|(name, profile)| (name, settings(profile))).collect())
}

/// Names and URLs only. The file is another program's, so one that does not parse is ignored.
pub fn imported() -> BTreeMap<String, Settings> {
    let path = variable("HOME").map(|home| Path::new(&home).join(".orama/environments.json"));
    let text = path.and_then(|path| orama_files::read_text(&path, LIMIT_BYTES).ok());
    let file = text.and_then(|text| serde_json::from_str::<ImportedFile>(&text).ok());
    let entry = |Imported { name, gateway_url, description }| {
        (name, Settings { gateway: Some(gateway_url), description, ..Settings::default() })
    };
    file.into_iter().flat_map(|file| file.environments).map(entry).collect()
}

/// `~/` is the home folder; other relative paths are relative to the file that names them.
fn resolve(folder: &Path, path: PathBuf) -> PathBuf {
    match (path.strip_prefix("~"), variable("HOME")) {
        (Ok(rest), Some(home)) => Path::new(&home).join(rest),
        _ => folder.join(path),
    }
}
