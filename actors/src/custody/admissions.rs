//! Publishes the header's peers with their admissions, from which `roles` derives which secrets each may
//! have.

use std::collections::BTreeMap;
use std::path::Path;

use orama_volume::EarlyState;

use super::record::Record;
use super::{PUBLISHER, newcomers};
use crate::shared::facts::{ClusterMembership, Facts, Machine, ServicePlacement};
use crate::shared::record_problem::RecordProblem;
use crate::shared::roles::NodeRoles;

/// Publishes the peers and their admissions. Call this before WireGuard or anything else learns of new
/// members, so that a worker is never mistaken for a control-plane node.
pub async fn publish_machines(facts: &Facts, record: &Record) -> Result<(), RecordProblem> {
    publish_peers(&facts.membership, &facts.placement, &facts.into(), record).await
}

/// Like [`publish_machines`], with only the subjects that it needs.
pub(super) async fn publish_peers(
    membership: &ClusterMembership,
    placement: &ServicePlacement,
    roles: &NodeRoles,
    record: &Record,
) -> Result<(), RecordProblem> {
    let others = record.with_state(|volume, state| others(volume.root(), state)).await?;
    membership.publish_machines(PUBLISHER, others, record.door().await?);
    placement.publish_workers(PUBLISHER, roles.workers_among_machines());
    Ok(())
}

fn others(volume_root: &Path, state: &EarlyState) -> BTreeMap<String, Machine> {
    let admitted = newcomers::admitted(volume_root).into_iter();
    let mut admissions: BTreeMap<_, _> = admitted.map(|peer| (peer.public_key, peer.admission)).collect();
    let nodes = state.wireguard.peers.iter().filter(|peer| peer.node).filter_map(|peer| {
        let (public_key, admission) =
            (peer.public_key.clone(), admissions.remove(&peer.public_key).flatten());
        let is_dismissed = state.dismissed.iter().any(|machine| machine.public_key == public_key);
        Some((
            peer.node_id.clone()?,
            Machine { public_key, admission, is_leaving: peer.leaving, is_dismissed },
        ))
    });
    nodes.collect()
}
