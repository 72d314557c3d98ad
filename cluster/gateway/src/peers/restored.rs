//! A backup knows nothing of who joined or was revoked after it. Its list of peers would cut the one off from the shares of its key, and let
//! the other in again: so it is told only once the nodes' own peers are the same, or an operator says so.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use orama_protocol::agent::WireguardStatus;

use super::{Cluster, VISIT_LIMIT};
use crate::agent::Agents;
use crate::api::{ApiError, store};
use crate::look;
use crate::state::State;

/// Differences that are named.
const NAMED: usize = 10;

/// Notes how they differ, or that they do not.
pub async fn compare(state: &Arc<State>, agents: &Agents) -> Result<(), ApiError> {
    // Anew: what the round read may be the empty registry from before the restore, with which nobody disagrees.
    let cluster = store(state, Cluster::read).await?;
    let mut no_members = store(state, |state| state.registry.operator_addresses()).await?;
    no_members.extend([state.config.overlay.address, state.config.overlay.network.operators()]);
    let looks = join_all(cluster.agents().map(|node| look::agent(agents, node, VISIT_LIMIT))).await;
    let views: Vec<WireguardStatus> = looks.into_iter().filter_map(|status| status.ok()?.wireguard).collect();
    let mut differences = BTreeSet::new();
    if views.len() < cluster.agents().count().min(cluster.agents().count() / 2 + 1) {
        differences.insert("too few nodes answer to compare".to_owned());
    }
    for view in &views {
        let unknown = view
            .peers
            .iter()
            .filter(|peer| cluster.nodes.iter().all(|node| node.public_key != peer.public_key));
        let addresses =
            unknown.flat_map(|peer| &peer.allowed_ips).filter_map(|ip| ip.strip_suffix("/32")?.parse().ok());
        differences
            .extend(addresses.filter(|ip| !no_members.contains(ip)).map(|ip| format!("{ip} joined later")));
        let has =
            |key: &String| view.public_key == *key || view.peers.iter().any(|peer| peer.public_key == *key);
        let gone = cluster.nodes.iter().filter(|node| !has(&node.public_key));
        differences.extend(gone.map(|node| format!("{} left or was revoked", node.node_id)));
    }
    let why = differences.into_iter().take(NAMED).reduce(|all, next| format!("{all}; {next}"));
    if why.is_none() {
        state.membership.notify_one();
    }
    store(state, move |state| state.registry.set_restored(why.as_deref())).await
}
