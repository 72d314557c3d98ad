//! The settings that differ between two releases, and which of those differences are usually a mistake.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::contents::{NO_PROGRAM, Settings};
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

impl Change {
    /// Whether it can strand running nodes, take them from their owner or stop their updates.
    pub fn is_dangerous(&self) -> bool {
        match self.key.as_str() {
            "owner.wallet" | "update.channel" | "flavour" | "secure_boot" => self.old.is_some(),
            "update.url" => self.new.is_none(),
            _ => self.old.is_some() && self.new.as_deref() == Some(NO_PROGRAM),
        }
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
