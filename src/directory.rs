//! Writes the service directory for the node's gateway: which nodes run each service, and its ports and
//! public names. Only the release, the settings and the admitted nodes add to it, so a peer cannot attract
//! connections to a service that is not placed there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_actors::shared::facts::Facts;
use orama_policy::Policy;
use orama_protocol::services::{Directory, Listing};
use orama_volume::vault::{ensure_directory, write_atomically};

/// While no instance is ready, a visitor waits for the old one's grace, up to the first of these, and for the next start.
const GRACE_WAITED_SECONDS: u64 = 60;
const START_WAITED_SECONDS: u64 = 30;

/// Writes the file, and rewrites it whenever the cluster or a profile changes. It returns after a failed
/// write, so that its supervisor restarts it.
pub async fn keep(file: PathBuf, facts: Facts) {
    let (mut changes, mut placed, mut written) = (facts.node.watch(), facts.profiles.watch(), None);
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

/// Returns the port on which this node's gateway redirects to HTTPS, if any name needs that and no service may take it.
pub fn redirect_port(facts: &Facts) -> Option<u16> {
    let policies = facts.profiles.policies();
    let is_taken = policies.iter().any(|it| it.may_take_port_80() && facts.placement.runs_here(&it.name));
    (!is_taken && policies.iter().any(|it| it.public_port().is_some())).then_some(80)
}

fn directory(facts: &Facts) -> Directory {
    // Every node uses the same order, so that one instance of a service that ends TLS itself gets all connections,
    // including those of an ACME authority.
    let (nodes, redirect_port) = (facts.placement.nodes_in_order(), redirect_port(facts));
    let list = |policy: Arc<Policy>| {
        let (service, mut listing) = (&policy.name, Listing::default());
        let mut placed = Vec::from_iter(nodes.iter().filter(|(id, _)| facts.placement.runs_on(id, service)));
        // Standbys stay listed, as the gateway's own probes may find a new instance first. It tries only so many nodes.
        placed.sort_by_cached_key(|(node_id, _)| !facts.placement.serves_now(node_id, service));
        for (node_id, address) in placed {
            let list = if facts.placement.serves(node_id, service) {
                &mut listing.nodes
            } else {
                &mut listing.others
            };
            list.push(*address);
        }
        listing.ports = policy.client_ports();
        let mapped = listing.ports.iter().filter(|_| policy.network().is_some());
        listing.node_ports = mapped.map(|port| (*port, policy.node_port(*port))).collect();
        if let Some(tls) = policy.tls() {
            (listing.tls_port, listing.proxy_protocol) = (Some(tls.port), tls.proxy_protocol);
        }
        if policy.public_port().is_some() {
            (listing.names, listing.https_port) = (policy.public_names().into(), policy.https_node_port());
            (listing.redirect_port, listing.grace_seconds) = (redirect_port, policy.stop.grace.as_secs());
            listing.wait_seconds = listing.grace_seconds.min(GRACE_WAITED_SECONDS) + START_WAITED_SECONDS;
        }
        (service.clone(), listing)
    };
    facts.profiles.policies().into_iter().map(list).collect()
}

#[cfg(test)]
#[path = "directory_tests.rs"]
mod tests;
