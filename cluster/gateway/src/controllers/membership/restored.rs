//! The hold after a restore. A backup does not know who joined or was revoked later, so its peer list could cut a node off from
//! its shares or readmit a stolen one. No list is sent until the nodes' own peers match, or an operator resumes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures_util::future::join_all;
use orama_protocol::agent::WireguardStatus;
use orama_protocol::peers::Dismissal;

use super::Membership;
use super::visit::VISIT_LIMIT;
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::registry::{Blocking as _, Node};

/// Differences that are named.
const NAMED: usize = 10;

impl Membership {
    /// Notes how they differ, or that they do not.
    pub(super) async fn compare_restored(self: &Arc<Self>, agents: &Agents) -> Result<(), SqlError> {
        // Anew: what the round read may be the empty registry from before the restore, with which nobody disagrees.
        let cluster = self.store(Self::cluster).await?;
        let mut no_members = self.store(|this| this.registry.operator_addresses()).await?;
        no_members.extend([self.overlay.address, self.overlay.network.operators()]);
        let looks =
            join_all(cluster.agents().map(|node| status::with_peers(agents, node, VISIT_LIMIT))).await;
        let views: Vec<WireguardStatus> =
            looks.into_iter().filter_map(|status| status.ok()?.wireguard).collect();
        let mut differences = BTreeSet::new();
        if views.len() < cluster.agents().count().min(cluster.agents().count() / 2 + 1) {
            differences.insert("too few nodes answer to compare".to_owned());
        }
        differences.extend(
            views.iter().flat_map(|view| compare(&cluster.nodes, &cluster.dismissals, &no_members, view)),
        );
        let why = differences.into_iter().take(NAMED).reduce(|all, next| format!("{all}; {next}"));
        if why.is_none() {
            self.changed.notify_one();
        }
        self.store(move |this| this.registry.set_restored(why.as_deref())).await
    }
}

/// How one node's peers differ from the registry's members. A dismissed node stays a peer while it holds a share.
fn compare(
    members: &[Node],
    dismissals: &[Dismissal],
    no_members: &[Ipv4Addr],
    view: &WireguardStatus,
) -> Vec<String> {
    let is_known = |key: &String| {
        members.iter().any(|node| node.public_key == *key)
            || dismissals.iter().any(|it| it.public_key == *key)
    };
    let unknown = view.peers.iter().filter(|peer| !is_known(&peer.public_key));
    let addresses =
        unknown.flat_map(|peer| &peer.allowed_ips).filter_map(|ip| ip.strip_suffix("/32")?.parse().ok());
    let joined = addresses.filter(|ip| !no_members.contains(ip)).map(|ip| format!("{ip} joined later"));
    let has = |key: &String| view.public_key == *key || view.peers.iter().any(|peer| peer.public_key == *key);
    let gone = members.iter().filter(|node| !has(&node.public_key));
    joined.chain(gone.map(|node| format!("{} left or was revoked", node.node_id))).collect()
}

#[cfg(test)]
mod tests;
