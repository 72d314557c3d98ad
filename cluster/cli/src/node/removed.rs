//! Remembers the nodes that this CLI has removed, so that no outage waits for them. Their recovery files
//! stay, as nothing else opens the disk of a node that was forced out.

use std::path::PathBuf;

use crate::connection::Connection;
use crate::environment::Environment;
use crate::gateway::Gateway;
use crate::local::write_private;
use crate::node_file::{self, NodeFile};
use crate::output::Output;

/// The marks to write once a removal has succeeded.
pub struct Removal(Vec<PathBuf>);

impl Removal {
    /// Call it before the removal: afterwards a new machine may have the id. Only a self-hosted cluster never
    /// admits a removed machine again.
    pub fn of(node_id: &str, gateway: &Gateway) -> Self {
        let selected = Connection::of_this_run().and_then(|connection| connection.target().ok()?.environment);
        let Some(environment) = selected.filter(|_| gateway.is_of_nodes()) else { return Self(Vec::new()) };
        let files = node_file::read_all(&environment.folder, ["recovery", "nodes"], |_| {});
        Self(
            files
                .iter()
                .filter(|(_, file)| file.node_id == node_id)
                .map(|(_, file)| mark(&environment, file))
                .collect(),
        )
    }

    pub fn record(self, output: &Output) {
        if let Err(failure) = self.0.iter().try_for_each(|path| write_private(path, b"")) {
            output.warning(failure.what());
        }
    }
}

pub fn is_removed(environment: &Environment, file: &NodeFile) -> bool {
    mark(environment, file).exists()
}

fn mark(environment: &Environment, file: &NodeFile) -> PathBuf {
    environment.folder.join("removed").join(orama_protocol::hex(file.wireguard_public_key.as_bytes()))
}
