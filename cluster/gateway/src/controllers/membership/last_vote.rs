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
    pub is_worker: bool,
}

impl<'a> Member<'a> {
    /// A node that is unreachable or still booting may have any service.
    fn may_have(&self, service: &str) -> bool {
        self.status.is_none_or(|status| {
            !matches!(status.phase, NodePhase::Running | NodePhase::Degraded)
                || status.services.contains_key(service)
        })
    }

    fn report(&self, service: &str) -> Option<&'a ServiceStatus> {
        self.status?.services.get(service).filter(|report| !report.voters.is_empty())
    }

    fn votes_and_is_healthy(&self, service: &str) -> bool {
        self.report(service).is_some_and(|it| it.healthy && it.voters.iter().any(|id| id == self.node_id))
    }
}

/// The nodes of a cluster that `node_id` leaves, and a function that says whether a node may run a service.
pub(super) struct Leave<'a, F> {
    pub node_id: &'a str,
    pub members: Vec<Member<'a>>,
    pub may_run: F,
}

impl<'a, F: Fn(&str, &str) -> bool> Leave<'a, F> {
    /// Returns a service in which this node votes, and none of those that stay.
    pub fn last_vote(&self) -> Option<&'a str> {
        let statuses = self.members.iter().filter_map(|member| member.status);
        let services: BTreeSet<&String> = statuses.flat_map(|status| status.services.keys()).collect();
        services.into_iter().map(String::as_str).find(|service| {
            // Another worker's word does not count here, or it could hold up every leave.
            let votes = self.voters(service, |it| !it.is_worker || it.node_id == self.node_id);
            let (voters, staying) = (self.voters(service, |_| true), self.staying(service));
            votes.contains(self.node_id)
                && !staying.is_empty()
                && !staying.iter().any(|member| voters.contains(member.node_id))
        })
    }

    /// Returns whether a group that depended on this node no longer does. Missing reports prove nothing.
    pub fn is_handed_over(&self, service: &str) -> bool {
        let staying = self.staying(service);
        staying.is_empty() || staying.iter().any(|member| member.votes_and_is_healthy(service))
    }

    fn assigned(&self, service: &str) -> impl Iterator<Item = &Member<'a>> {
        self.members.iter().filter(move |member| (self.may_run)(member.node_id, service))
    }

    fn staying(&self, service: &str) -> Vec<&Member<'a>> {
        let stays = |it: &&Member| it.node_id != self.node_id && !it.is_leaving && it.may_have(service);
        self.assigned(service).filter(stays).collect()
    }

    /// Returns every node that a `witness` reports as a voter. An unhealthy replica may be behind, so its report counts
    /// only if there is no other.
    fn voters(&self, service: &str, witness: impl Fn(&&Member) -> bool) -> BTreeSet<&'a str> {
        let mut reports =
            Vec::from_iter(self.assigned(service).filter(witness).filter_map(|it| it.report(service)));
        if reports.iter().any(|report| report.healthy) {
            reports.retain(|report| report.healthy);
        }
        reports.into_iter().flat_map(|report| &report.voters).map(String::as_str).collect()
    }
}

pub(super) fn loss(service: &str, has_begun: bool) -> Loss {
    let next = match has_begun {
        // The replicas no longer join through a node that is leaving, so waiting rarely helps.
        true => "make a backup, force the leave, and then follow docs/runbooks/quorum-lost.md",
        false => "keep the nodes running until another one votes, or force it and lose quorum",
    };
    let what = format!("is the last voter of {}: no node that stays votes yet", printable(service));
    Loss { what, next: next.into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_worker_holds_up_no_leave_but_its_own() {
        let status = |voters: &[&str]| -> Status {
            let db = json!({ "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "",
                "voters": voters });
            let status = json!({ "version": "1", "phase": "running", "reason": "", "healthy": true, "slot": "a",
                "uptime_seconds": 1, "alarms": [], "services": { "db": db }, "update": "",
                "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
            serde_json::from_value(status).unwrap()
        };
        let last_vote = |workers: [bool; 2], reports: [&[&str]; 2]| {
            let statuses = reports.map(status);
            let member = |(index, node_id): (usize, &'static str)| Member {
                node_id,
                status: Some(&statuses[index]),
                is_leaving: false,
                is_worker: workers[index],
            };
            let members = ["a", "b"].into_iter().enumerate().map(member).collect();
            Leave { node_id: "a", members, may_run: |_: &str, _: &str| true }.last_vote().is_some()
        };
        assert!(last_vote([false, false], [&[], &["a"]]));
        assert!(!last_vote([false, true], [&[], &["a"]]));
        assert!(last_vote([true, true], [&["a"], &[]]));
        assert!(!last_vote([true, true], [&["a"], &["a", "b"]]));
    }
}
