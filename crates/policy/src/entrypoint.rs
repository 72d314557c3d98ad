//! What a container image says about its start, and how a profile overrides that.

use std::path::{Path, PathBuf};

use crate::{Policy, Variables};

/// Docker and Podman set this if the image does not.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entrypoint {
    /// The words of `ENTRYPOINT`.
    pub program: Vec<String>,
    /// The words of `CMD`.
    pub arguments: Vec<String>,
    /// Each is `NAME=VALUE`.
    pub environment: Vec<String>,
    /// It is empty for the root folder.
    pub working_directory: String,
}

impl Entrypoint {
    /// Returns the program and its arguments. As with `docker run`, the profile's `arguments` replace `CMD`, and its
    /// `binary` replaces both.
    pub fn command(&self, policy: &Policy, variables: &Variables) -> Vec<String> {
        let own = policy.expand_args(variables);
        match policy.binary.to_str().filter(|binary| !binary.is_empty()) {
            Some(binary) => [vec![binary.to_owned()], own].concat(),
            None if own.is_empty() => [&self.program[..], &self.arguments].concat(),
            None => [&self.program[..], &own].concat(),
        }
    }

    /// Returns the variables that the profile does not set itself.
    pub fn variables(&self, policy: &Policy) -> Vec<(String, String)> {
        let home = self.directory(policy).to_string_lossy().into_owned();
        let defaults = [("PATH", DEFAULT_PATH), ("HOME", &home), ("HOSTNAME", &policy.hostname)];
        let listed =
            defaults.into_iter().chain(self.environment.iter().filter_map(|pair| pair.split_once('=')));
        let mut all = std::collections::BTreeMap::new();
        all.extend(listed.filter(|(name, _)| !policy.env.contains_key(*name)));
        all.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
    }

    pub fn directory(&self, policy: &Policy) -> PathBuf {
        let own = policy.own_root().and_then(|root| root.working_directory.clone());
        own.unwrap_or_else(|| Path::new("/").join(&self.working_directory))
    }
}

#[cfg(test)]
#[path = "entrypoint_tests.rs"]
mod tests;
