//! The settings or components that differ between two releases, and which of those differences are usually a mistake.

use std::collections::BTreeSet;
use std::fmt;

use orama_release::make::Folder;
use serde::Serialize;

use super::contents::{self, NO_PROGRAM, Settings};
use super::failed;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Longest value that is shown; it comes from the image.
const VALUE_LIMIT_CHARS: usize = 300;

#[derive(Serialize)]
pub struct Change {
    key: String,
    old: Option<String>,
    new: Option<String>,
}

pub fn between(old: &Settings, new: &Settings) -> Vec<Change> {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change =
        |key: &String| Change { key: key.clone(), old: old.get(key).cloned(), new: new.get(key).cloned() };
    keys.into_iter().map(change).filter(|change| change.old != change.new).collect()
}

/// The changes since the newest published release that a node could load, and its version.
pub fn since_published(
    folder: &Folder,
    new: &Settings,
    output: &Output,
) -> Result<Option<(String, Vec<Change>)>, Failure> {
    for release in folder.releases().map_err(|error| failed(&error))? {
        let content = folder.content(&release.manifest).map_err(|error| failed(&error))?;
        let version = release.manifest.version;
        match contents::of(&content) {
            Ok(old) => {
                let changes = between(&old, new);
                for name in changes.iter().filter_map(Change::dropped_service) {
                    output.progress(&format!(
                        "warning: this release drops the service {name}, which {version} has"
                    ));
                }
                return Ok(Some((version, changes)));
            }
            Err(why) => output.progress(&format!("warning: cannot compare with {version}: {}", why.what())),
        }
    }
    Ok(None)
}

impl Change {
    /// Whether it can strand running nodes, take them from their owner, or stop their updates or a service.
    pub fn is_dangerous(&self) -> bool {
        match self.key.as_str() {
            "owner.wallet" | "update.channel" | "flavour" | "secure_boot" => self.old.is_some(),
            "update.url" => self.new.is_none(),
            _ => self.dropped_service().is_some(),
        }
    }

    /// The service that stops running: its profile or its program is gone.
    fn dropped_service(&self) -> Option<&str> {
        let runs = |state: &Option<String>| state.as_deref().is_some_and(|state| state != NO_PROGRAM);
        self.key.strip_prefix("service.").filter(|_| runs(&self.old) && !runs(&self.new))
    }
}

impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] = [&self.old, &self.new].map(|value| {
            value.as_deref().map_or("(none)".into(), |value| text::printable(value, VALUE_LIMIT_CHARS))
        });
        write!(out, "{}: {old} -> {new}", self.key)
    }
}
