//! /etc/orama of an image: the agent's and the gateway's configuration, and the service profiles.
//! Users' files are installed as UTF-8 with LF, however their editor saved them.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use super::inputs::{ImageOptions, Purpose};

const GATEWAY_TOML: &str = "/etc/orama/gateway.toml";
const DEFAULT_GATEWAY_TOML: &str = include_str!("../../../image/gateway.toml");
const CONTAINER_SET: &str = include_str!("../../../policies/sets/container.toml");
const GATEWAY_PROGRAM: &str = "/opt/orama/bin/orama-gateway";
/// Larger than any file that the agent accepts.
const FILE_LIMIT_BYTES: u64 = 4 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ConfigurationError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot parse {}", path.display())]
    Parse { path: PathBuf, source: Box<toml::de::Error> },
}

/// Fills etc/orama below `root`, whose folders exist.
pub fn install(options: &ImageOptions, root: &Path) -> Result<(), ConfigurationError> {
    let orama = root.join("etc/orama");
    write(&orama.join("agent.toml"), &read(&options.agent_toml_file())?)?;
    if let Some(authority) = &options.gateway_ca {
        write(&orama.join("gateway-ca.pem"), &read(authority)?)?;
    }
    if options.purpose == Purpose::Release {
        // The next release refuses to update a node whose image lacks this set. The user's own replaces it below.
        write(&orama.join("policies/sets/container.toml"), CONTAINER_SET.as_bytes())?;
    }
    for (from, to) in [("", "policies"), ("sets", "policies/sets")] {
        for path in toml_files(&options.policies_folder().join(from))? {
            write(&orama.join(to).join(path.file_name().unwrap_or_default()), &read(&path)?)?;
        }
    }
    install_gateway_toml(options.gateway_toml.as_deref(), &orama)
}

fn install_gateway_toml(given: Option<&Path>, orama: &Path) -> Result<(), ConfigurationError> {
    let (to, profiles) = (orama.join("gateway.toml"), profiles(orama));
    let reads_it = |profile: &Table| named_paths(profile).any(|path| path == GATEWAY_TOML);
    let Some(given) = given else {
        let is_needed = profiles.iter().any(|(_, profile)| reads_it(profile));
        return if is_needed { write(&to, DEFAULT_GATEWAY_TOML.as_bytes()) } else { Ok(()) };
    };
    let text = read(given)?;
    toml::from_slice::<Table>(&text)
        .map_err(|error| ConfigurationError::Parse { path: given.into(), source: error.into() })?;
    write(&to, &text)?;
    for (path, mut profile) in profiles {
        if profile.get("binary").and_then(Value::as_str) == Some(GATEWAY_PROGRAM) && !reads_it(&profile) {
            profile.insert("arguments".into(), vec!["serve", "--config", GATEWAY_TOML].into());
            let filesystem = profile.entry("filesystem").or_insert(Table::new().into()).as_table_mut();
            let readable = filesystem.map(|table| table.entry("readable").or_insert(Value::Array(vec![])));
            if let Some(Value::Array(readable)) = readable {
                readable.push(GATEWAY_TOML.into());
            }
            write(&path, profile.to_string().as_bytes())?;
        }
    }
    Ok(())
}

/// What the builder should know about the configuration below `root`.
pub fn notes(options: &ImageOptions, root: &Path) -> Vec<String> {
    let mut notes = Vec::new();
    for (file, profile) in profiles(&root.join("etc/orama")) {
        let name = file.file_name().unwrap_or_default().display();
        let missing = named_paths(&profile).filter(|path| !root.join(&path[1..]).exists());
        notes.extend(missing.map(|path| format!("profile {name} names {path}, which is not in the image")));
    }
    notes.dedup();
    if options.gateway_toml.is_some() {
        notes.push("--gateway-toml replaces the self-hosted configuration of the node's gateway".into());
    }
    notes
}

/// Paths below /etc/orama in a profile's arguments, environment and readable paths.
fn named_paths(profile: &Table) -> impl Iterator<Item = &str> {
    let lists = [profile.get("arguments"), profile.get("filesystem").and_then(|table| table.get("readable"))];
    let environment =
        profile.get("environment").and_then(Value::as_table).into_iter().flat_map(Table::values);
    let values = lists.into_iter().flatten().filter_map(Value::as_array).flatten().chain(environment);
    let paths = values.filter_map(Value::as_str).filter_map(|text| Some(&text[text.find("/etc/orama/")?..]));
    paths.filter(|path| !path.contains('$'))
}

/// The installed profiles that are TOML. The agent reports the others.
fn profiles(orama: &Path) -> Vec<(PathBuf, Table)> {
    let parsed = |path: PathBuf| Some((path.clone(), fs::read_to_string(path).ok()?.parse().ok()?));
    toml_files(&orama.join("policies")).into_iter().flatten().filter_map(parsed).collect()
}

/// Sorted. A folder that does not exist has none.
pub fn toml_files(folder: &Path) -> Result<Vec<PathBuf>, ConfigurationError> {
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|source| ConfigurationError::Read { path: folder.into(), source })?,
    };
    paths.retain(|path| path.is_file() && path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    Ok(paths)
}

/// A file as UTF-8 with LF, or unchanged if it is not text: its reader on the node reports that.
pub fn text(path: &Path) -> io::Result<Vec<u8>> {
    match orama_files::read_text(path, FILE_LIMIT_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => fs::read(path),
        read => read.map(String::into_bytes),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, ConfigurationError> {
    text(path).map_err(|source| ConfigurationError::Read { path: path.into(), source })
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), ConfigurationError> {
    fs::write(path, bytes)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o644)))
        .map_err(|source| ConfigurationError::Write { path: path.into(), source })
}

#[cfg(test)]
mod tests;
