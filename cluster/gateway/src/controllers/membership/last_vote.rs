//! Decides from the nodes' statuses whether a leave would take a service's only replica, or a Raft group's last vote.
//! Only a leader can promote a replica, so a group without a voter would never have a leader again. Pure.

use std::collections::BTreeSet;

use orama_keyshare::printable;
use orama_protocol::agent::{ServiceState, ServiceStatus, Status};
use orama_protocol::states::NodePhase;

use super::own_data::Loss;
use crate::controllers::budget::is_raft;

pub(super) struct Member<'a> {
    pub node_id: &'a str,
    /// The status, if the node has answered.
    pub status: Option<&'a Status>,
    /// The services of which it reports a replica. A replica that is starting reports no voters yet.
    pub replicas: &'a [String],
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

    fn service(&self, name: &str) -> Option<&'a ServiceStatus> {
        self.status?.services.get(name)
    }

    fn report(&self, service: &str) -> Option<&'a ServiceStatus> {
        self.service(service).filter(|report| !report.voters.is_empty())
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
    /// Returns the services that could be left without a replica or a voter if this node leaves.
    pub fn last_votes(&self) -> BTreeSet<&'a str> {
        let statuses = self.members.iter().filter_map(|member| member.status);
        let mut services =
            BTreeSet::from_iter(statuses.flat_map(|it| it.services.keys()).map(String::as_str));
        services.retain(|it| match self.staying(it).is_empty() {
            true => self.has_replica(it),
            false => self.votes_alone(it) || self.is_in_doubt(it),
        });
        services
    }

    /// Returns this node, if it may run the service.
    fn own(&self, service: &str) -> Option<&Member<'a>> {
        self.assigned(service).find(|it| it.node_id == self.node_id)
    }

    fn has_replica(&self, service: &str) -> bool {
        self.own_raft(service).is_some()
            || self.own(service).is_some_and(|own| own.replicas.iter().any(|it| it == service))
    }

    fn own_raft(&self, service: &str) -> Option<&'a ServiceStatus> {
        self.own(service)?.service(service).filter(|own| is_raft(service, own))
    }

    fn votes_alone(&self, service: &str) -> bool {
        // A worker's word does not count against the control plane, or it could hold up every leave.
        let is_worker = self.members.iter().any(|it| it.node_id == self.node_id && it.is_worker);
        let voters = self.voters(service, |_| true);
        self.voters(service, |witness| is_worker || !witness.is_worker).contains(self.node_id)
            && !self.staying(service).iter().any(|member| voters.contains(member.node_id))
    }

    /// Returns whether this node runs the Raft service and no replica is healthy. Every reported list of voters may
    /// then be out of date.
    fn is_in_doubt(&self, service: &str) -> bool {
        self.own_raft(service).is_some_and(|own| own.state != ServiceState::Stopped)
            && !self.assigned(service).filter_map(|it| it.service(service)).any(|it| it.healthy)
    }

    /// Returns whether a group that depended on this node no longer does. Missing reports prove nothing.
    pub fn is_handed_over(&self, service: &str) -> bool {
        match &self.staying(service)[..] {
            [] => !self.own(service).is_some_and(|own| own.may_have(service)),
            staying => staying.iter().any(|member| member.votes_and_is_healthy(service)),
        }
    }

    pub fn loss(&self, service: &str, has_begun: bool) -> Loss {
        let (name, is_alone) = (printable(service), self.staying(service).is_empty());
        let what = match is_alone {
            true => format!("has the only replica of {name}"),
            false => format!("may be the last voter of {name}: no node that stays is a healthy voter"),
        };
        // No replica joins through a node that is leaving, so waiting may not help once the leave has begun.
        let next = match (is_alone, has_begun) {
            (true, true) => "make a backup, then force it and lose what the backup lacks",
            (true, false) => {
                "give a node that stays a replica (a worker may need `orama node promote NODE`), or force it and lose the data"
            }
            (false, true) => {
                "if none becomes one, make a backup, force the leave, and follow docs/runbooks/quorum-lost.md"
            }
            (false, false) => {
                "wait until one is, or force it and lose quorum and what no other node has copied"
            }
        };
        Loss { what, next: next.into() }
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_worker_holds_up_the_leave_of_no_control_plane_node() {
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
                replicas: &[],
                is_leaving: false,
                is_worker: workers[index],
            };
            let members = ["a", "b"].into_iter().enumerate().map(member).collect();
            Leave { node_id: "a", members, may_run: |_: &str, _: &str| true }.last_votes().contains("db")
        };
        assert!(last_vote([false, false], [&[], &["a"]]));
        assert!(!last_vote([false, true], [&[], &["a"]]));
        assert!(last_vote([true, true], [&[], &["a"]]));
        assert!(!last_vote([true, true], [&["a"], &["a", "b"]]));
    }
}
