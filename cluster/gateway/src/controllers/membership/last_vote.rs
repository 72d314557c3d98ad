//! Decides from the nodes' statuses whether a leave would take a Raft group's last vote while replicas stay. Only a
//! leader can promote a replica, so the group would never have one again. Pure.

use std::collections::BTreeSet;

use orama_keyshare::printable;
use orama_protocol::agent::{ServiceStatus, Status};
use orama_protocol::states::NodePhase;

use super::own_data::Loss;

pub(super) struct Member<'a> {
    pub node_id: &'a str,
    /// The status, if the node has answered.
    pub status: Option<&'a Status>,
    pub is_leaving: bool,
}

impl Member<'_> {
    /// A node that is unreachable or still booting may have any service.
    fn may_have(&self, service: &str) -> bool {
        self.status.is_none_or(|status| {
            !matches!(status.phase, NodePhase::Running | NodePhase::Degraded)
                || status.services.contains_key(service)
        })
    }
}

/// Only nodes that `may_run` a service describe its group, so that a worker cannot hold up every leave.
pub(super) fn lost_with(
    node_id: &str,
    members: &[Member],
    may_run: impl Fn(&str, &str) -> bool,
) -> Option<Loss> {
    let statuses = members.iter().filter_map(|member| member.status);
    let services: BTreeSet<&String> = statuses.flat_map(|status| status.services.keys()).collect();
    services.into_iter().find_map(|service| {
        let assigned = || members.iter().filter(|member| may_run(member.node_id, service));
        let voters = voters(assigned().filter_map(|member| member.status?.services.get(service)));
        let stays = |it: &&Member| it.node_id != node_id && !it.is_leaving && it.may_have(service);
        let staying = Vec::from_iter(assigned().filter(stays).map(|member| member.node_id));
        let is_last = voters.contains(node_id) && !staying.iter().any(|other| voters.contains(other));
        let replica = staying.first().filter(|_| is_last)?;
        Some(Loss {
            what: format!("is the last voter of {}, as {replica} does not vote yet", printable(service)),
            next: "keep both nodes running until it votes, or force it and lose quorum".into(),
        })
    })
}

/// Returns every node that is reported as a voter. An unhealthy replica may be behind, so its report counts only
/// if there is no other.
fn voters<'a>(reports: impl Iterator<Item = &'a ServiceStatus>) -> BTreeSet<&'a str> {
    let mut reports = Vec::from_iter(reports.filter(|report| !report.voters.is_empty()));
    if reports.iter().any(|report| report.healthy) {
        reports.retain(|report| report.healthy);
    }
    reports.iter().flat_map(|report| &report.voters).map(String::as_str).collect()
}
