//! Remembers the nodes that this CLI has removed, so that no outage waits for them. Their recovery files
//! stay, as nothing else opens the disk of a node that was forced out.

pub mod proof;

use std::path::PathBuf;

use orama_mesh::PublicKey;

use crate::clients::gateway::Gateway;
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::local::write_private;
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;

/// The marks to write once a removal has succeeded.
pub struct Removal(Vec<PathBuf>);

impl Removal {
    /// Call it before the removal: afterwards a new machine may have the id. Only a self-hosted cluster never
    /// admits a removed machine again.
    pub fn of(node_id: &str, gateway: &Gateway) -> Self {
        let selected = Connection::selected_environment();
        let Some(environment) = selected.filter(|_| gateway.is_of_nodes()) else { return Self(Vec::new()) };
        let files = node_file::read_all(&environment.folder, ["recovery", "nodes"], |_| {});
        Self(
            files
                .iter()
                .filter(|(_, file)| file.node_id == node_id)
                .map(|(_, file)| mark(&environment, file.wireguard_public_key))
                .collect(),
        )
    }

    /// For a node whose WireGuard key is known, which no other machine has.
    pub fn of_key(key: &str, gateway: &Gateway) -> Self {
        let selected = Connection::selected_environment().filter(|_| gateway.is_of_nodes());
        Self(
            selected
                .zip(key.parse().ok())
                .map(|(environment, key)| mark(&environment, key))
                .into_iter()
                .collect(),
        )
    }

    pub fn record(self, output: &Output) {
        if let Err(failure) = self.0.iter().try_for_each(|path| write_private(path, b"")) {
            output.warning(failure.what());
        }
    }
}

/// Reads the files in these subfolders of the environment, without those of removed nodes. A node that was
/// forced out may still run and answer, with an outdated view of the cluster.
pub fn remaining_files(
    environment: &Environment,
    kinds: [&str; 2],
    warn: impl Fn(&str),
) -> Result<Vec<(PathBuf, NodeFile)>, Failure> {
    let mut remaining = Vec::new();
    for (path, file) in node_file::read_all(&environment.folder, kinds, warn) {
        if !is_removed(environment, file.wireguard_public_key)? {
            remaining.push((path, file));
        }
    }
    Ok(remaining)
}

/// Fails if the marks cannot be read, since a removed node must never pass for a member.
pub fn is_removed(environment: &Environment, node: PublicKey) -> Result<bool, Failure> {
    mark(environment, node).try_exists().map_err(|error| {
        let what = format!(
            "cannot tell which nodes were removed: cannot read {}: {error}",
            folder(environment).display()
        );
        Failure::new(Exit::Usage, what).next("make it a folder that this user can read")
    })
}

fn folder(environment: &Environment) -> PathBuf {
    environment.folder.join("removed")
}

fn mark(environment: &Environment, node: PublicKey) -> PathBuf {
    folder(environment).join(orama_protocol::hex(node.as_bytes()))
}
