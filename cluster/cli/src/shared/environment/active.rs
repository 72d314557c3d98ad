//! The active environment: the one that commands use when no flag or variable selects a cluster.
//!
//! `ORAMA_GATEWAY` overrides it, because scripts rely on that. But an operator who activates an environment in a
//! shell that still exports another cluster has asked for both. That shell is remembered, and cannot make changes
//! until the operator picks one. Other shells and timers are not affected.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{DEFAULT, Environment, Exported, read_toml, remove_file, write_toml};
use crate::clients::gateway::url;
use crate::failure::Failure;
use crate::local::config_folder;
use crate::suggest;

#[derive(Serialize, Deserialize)]
struct Active {
    /// It is empty if none is active, as it is when the file is empty.
    #[serde(default)]
    name: String,
    overridden_in: Option<Shell>,
}

#[derive(Serialize, Deserialize, PartialEq)]
struct Shell {
    session_id: i32,
    /// Its `ORAMA_GATEWAY`.
    gateway: String,
}

impl Shell {
    fn this() -> Option<Self> {
        Some(Self {
            session_id: nix::unistd::getsid(None).ok()?.as_raw(),
            gateway: Exported::read().gateway?,
        })
    }
}

/// `ORAMA_GATEWAY` selects another cluster than the active environment.
pub struct Conflict {
    /// The conflict, and how to resolve it.
    pub text: String,
    /// The environment was activated from this shell, after the variable was set.
    pub blocks_changes: bool,
}

fn path() -> Result<PathBuf, Failure> {
    Ok(config_folder()?.join("active.toml"))
}

pub fn name() -> Result<String, Failure> {
    Ok(read_toml::<Active>(&path()?)?.map_or_else(|| DEFAULT.to_owned(), |active| active.name))
}

pub fn environment() -> Result<Option<Environment>, Failure> {
    if config_folder().is_err() {
        return Ok(None);
    }
    Environment::find(&name()?)
}

pub fn set(name: &str) -> Result<(), Failure> {
    write_toml(&path()?, &Active { name: name.to_owned(), overridden_in: Shell::this() })?;
    if let Some(conflict) = conflict() {
        crate::output::warn(&conflict.text);
    }
    Ok(())
}

/// Leaves none active: falling back to `default` would silently switch to another cluster.
pub fn forget(removed: &str) -> Result<(), Failure> {
    match name()? {
        active if active != removed => Ok(()),
        _ if removed == DEFAULT => remove_file(&path()?).map(drop),
        _ => write_toml(&path()?, &Active { name: String::new(), overridden_in: None }),
    }
}

pub fn conflict() -> Option<Conflict> {
    let exported = Exported::read();
    let (urls, active) = (exported.gateway.as_ref()?, environment().ok()??);
    if active.urls().is_none() || active.serves(urls, exported.certificate().as_deref()) {
        return None;
    }
    let shell = read_toml::<Active>(&path().ok()?).ok()?.and_then(|active| active.overridden_in);
    let (name, url) = (suggest::quote(&active.name), url::first(urls));
    let text = format!(
        "ORAMA_GATEWAY selects {url}, but the active environment is {name}; for {name}, run \
         `unset ORAMA_GATEWAY ORAMA_CA ORAMA_API_KEY_FILE` or add `--env {name}`; for the other, add `--gateway {}`",
        suggest::quote(urls)
    );
    Some(Conflict { text, blocks_changes: shell.is_some() && shell == Shell::this() })
}
