//! Writes the service directory for the node's gateway: which nodes run each service, and its ports and
//! public names. Only the release, the settings and the admitted nodes add to it, so a peer cannot attract
//! connections to a service that is not placed there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_actors::facts::Facts;
use orama_policy::Policy;
use orama_protocol::services::{Directory, Listing};
use orama_volume::vault::{ensure_directory, write_atomically};

/// Writes the file, and rewrites it whenever the cluster or a profile changes. It returns after a failed
/// write, so that its supervisor restarts it.
pub async fn keep(file: PathBuf, facts: Facts) {
    let (mut changes, mut placed, mut written) = (facts.watch(), facts.watch_profiles(), None);
    loop {
        let current = directory(&facts);
        if written.as_ref() != Some(&current) {
            if let Err(error) = write(&file, &current) {
                tracing::error!(
                    "cannot list the services for the gateway: {}",
                    orama_failure::chain(&*error)
                );
                return;
            }
            written = Some(current);
        }
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Ok(()) = placed.changed() => {}
            else => return,
        }
    }
}

fn write(file: &Path, directory: &Directory) -> Result<(), Box<dyn std::error::Error>> {
    ensure_directory(file.parent().unwrap_or(file), 0o755, None)?;
    Ok(write_atomically(file, &serde_json::to_vec(directory)?, 0o644)?)
}

fn directory(facts: &Facts) -> Directory {
    // Every node uses the same order, so that one instance gets all connections, including those of an ACME
    // authority.
    let nodes = facts.nodes_in_order();
    let list = |policy: Arc<Policy>| {
        let (service, mut listing) = (&policy.name, Listing::default());
        for (node_id, address) in nodes.iter().filter(|(node_id, _)| facts.runs_on(node_id, service)) {
            let list = if facts.serves(node_id, service) { &mut listing.nodes } else { &mut listing.others };
            list.push(*address);
        }
        listing.ports = policy.client_ports();
        let mapped = listing.ports.iter().filter(|_| policy.network().is_some());
        listing.node_ports = mapped.map(|port| (*port, policy.node_port(*port))).collect();
        if let Some(tls) = policy.tls() {
            (listing.names, listing.tls_port) = (tls.names.clone(), Some(tls.port));
            listing.proxy_protocol = tls.proxy_protocol;
        }
        (service.clone(), listing)
    };
    facts.policies().into_iter().map(list).collect()
}

#[cfg(test)]
#[path = "directory_tests.rs"]
mod tests;
