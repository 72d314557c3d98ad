//! What in a report of the fleet does not mend itself: node by node, so that each is told once, and in a few sentences for who looks. Pure.

use std::collections::BTreeSet;

use crate::gateway::{Alarm, CustodyReport, FleetReport, Need, NodeReport};

/// Below the 80 % at which a single service can write no more.
const NEARLY_FULL_PERCENT: u8 = 75;

/// The most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Somebody asks for a key from where it is not expected.
    Key,
    UpdateStopped,
    /// The registry is from a backup, and the nodes know other members.
    Restored,
    /// Too few guardians answer for its key.
    Locked,
    Unwell,
    /// One guardian fewer, and it does not open after a reboot.
    Scarce,
    RolledBack,
    Disk,
    /// That of the public name ends soon.
    Certificate,
}

impl Kind {
    pub const ALL: [Self; 9] = [
        Self::Key,
        Self::UpdateStopped,
        Self::Restored,
        Self::Locked,
        Self::Unwell,
        Self::Scarce,
        Self::RolledBack,
        Self::Disk,
        Self::Certificate,
    ];

    /// Whether it stands among a report's alarms, and cannot wait.
    pub const fn is_alarm(self) -> bool {
        matches!(self, Self::Key | Self::UpdateStopped)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::UpdateStopped => "update-stopped",
            Self::Restored => "restored",
            Self::Locked => "locked",
            Self::Unwell => "unwell",
            Self::Scarce => "scarce",
            Self::RolledBack => "rolled-back",
            Self::Disk => "disk",
            Self::Certificate => "certificate",
        }
    }

    fn need(self, nodes: &[&str]) -> Need {
        let (is, of) = (if let [_] = nodes { "is" } else { "are" }, nodes.join(", "));
        let (what, next) = match self {
            Self::Key => (
                format!("alarm about {of}"),
                "find out whether it was you; then `orama node approve ID` or `orama node revoke ID`",
            ),
            Self::UpdateStopped => (
                format!("the update to {of} was stopped"),
                "see `orama node update` for the nodes that fell back, and what they said last",
            ),
            Self::Restored => (
                format!(
                    "joining, leaving and updates wait, as the restored registry may be out of date: {of}"
                ),
                "restore a newer backup; or revoke again who was revoked, then `orama cluster resume`",
            ),
            Self::Locked => (
                format!("too few guardians answer for the key of {of}"),
                "bring the guardians back before anything reboots",
            ),
            Self::Unwell => {
                (format!("{of} {is} not healthy"), "see `orama node status --node-id ID` for the reason")
            }
            Self::RolledBack => (
                format!("{of} fell back from the newest release"),
                "`orama node update ID` says why; try again with --to VERSION, or give it up with --stop VERSION",
            ),
            Self::Disk => (
                format!("the disk of {of} is nearly full"),
                "delete data, or enroll a larger machine and then `orama node leave ID`",
            ),
            Self::Certificate => (
                format!("the certificate for {of} has expired or is about to"),
                "run `orama certificate` again; with --acme it says why the renewal fails",
            ),
            Self::Scarce => (
                format!("no guardian to spare for the key of {of}"),
                "bring one back or add one: with one fewer the node does not open after a reboot",
            ),
        };
        match nodes {
            // So that it can be pasted.
            [only] => Need { what, next: next.replace("ID", only.split(' ').next().unwrap_or(only)) },
            _ => Need { what, next: next.into() },
        }
    }
}

/// Each with what it is about: a node, as a rule.
pub type Troubles = BTreeSet<(Kind, String)>;

pub fn of_alarm(alarm: &Alarm) -> (Kind, String) {
    match &*alarm.kind {
        "update-stopped" => (Kind::UpdateStopped, alarm.node_id.clone()),
        // An old alarm about a node must not hide a new one.
        kind => {
            let from = alarm.address.as_ref().unwrap_or(&alarm.wg_ip);
            (Kind::Key, format!("{} ({kind}, from {from})", alarm.node_id))
        }
    }
}

pub fn of(report: &FleetReport) -> Troubles {
    // A host without an agent has no health, and an enrollment that failed left no node.
    let is_unwell = |node: &&NodeReport| {
        node.role != "peer" && node.phase != "failed" && !(node.reachable && node.healthy)
    };
    let unwell = report.nodes.iter().filter(is_unwell).map(|node| (Kind::Unwell, &node.node_id));
    let of_key = |custody: &CustodyReport| match custody {
        _ if custody.reachable < custody.k => Some(Kind::Locked),
        _ if custody.keeper == "guardians" && custody.reachable == custody.k => Some(Kind::Scarce),
        _ => None,
    };
    let keys = report.nodes.iter().filter_map(|node| Some((of_key(node.custody.as_ref()?)?, &node.node_id)));
    let name = report.expiring_certificate.iter().map(|name| (Kind::Certificate, name));
    let full = report.nodes.iter().filter(|node| node.disk_percent >= Some(NEARLY_FULL_PERCENT));
    let full = full.map(|node| (Kind::Disk, &node.node_id));
    let fell = report
        .nodes
        .iter()
        .filter(|node| fell_back(report, node))
        .map(|node| (Kind::RolledBack, &node.node_id));
    let others = unwell
        .chain(report.restored.iter().map(|why| (Kind::Restored, why)))
        .chain(fell)
        .chain(keys)
        .chain(full)
        .chain(name)
        .map(|(kind, node_id)| (kind, node_id.clone()));
    report.alarms.iter().map(of_alarm).chain(others).collect()
}

/// From a release that others still get: one that is stopped has an alarm of its own, or was given up by an operator.
fn fell_back(report: &FleetReport, node: &NodeReport) -> bool {
    let Some(update) = &node.os_update else { return false };
    let Some(failed) = update.rolled_back.as_ref().map(|back| &back.release) else { return false };
    let mut known = report.rollout.iter().flat_map(|rollout| &rollout.releases);
    update.newest.as_ref() == Some(failed)
        && node.version != failed.version
        && !known.any(|release| release.sha256 == failed.sha256 && release.stopped.is_some())
}

pub fn needs(troubles: &Troubles) -> Vec<Need> {
    let nodes = |kind: Kind| -> Vec<&str> {
        troubles.iter().filter(|(of, _)| *of == kind).map(|(_, node_id)| &**node_id).collect()
    };
    let needs = Kind::ALL.into_iter().map(|kind| (kind, nodes(kind))).filter(|(_, nodes)| !nodes.is_empty());
    needs.map(|(kind, nodes)| kind.need(&nodes)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(last: u8, is_well: bool, answer: u8) -> serde_json::Value {
        json!({
            "node_id": format!("node-10.0.0.{last}"), "wg_ip": format!("10.0.0.{last}"), "public_ip": "192.0.2.1",
            "role": "agent", "reachable": is_well, "healthy": is_well, "phase": "running", "version": "1.0.0",
            "uptime_seconds": 60, "unhealthy_services": [], "detail": "",
            "custody": { "keeper": "guardians", "generation": 1, "k": 3, "n": 5, "reachable": answer,
                "state": "settled", "seen": null, "warnings": [] },
        })
    }

    fn said(nodes: &[serde_json::Value]) -> Vec<String> {
        let report = json!({ "at": "2026-12-23T08:00:00Z", "nodes": nodes });
        let report: FleetReport = serde_json::from_value(report).unwrap();
        needs(&of(&report)).into_iter().map(|need| need.what).collect()
    }

    #[test]
    fn what_locks_nodes_comes_before_what_is_down() {
        assert_eq!(said(&[node(2, true, 5), node(3, true, 4)]), [""; 0]);
        assert_eq!(
            said(&[node(2, false, 2), node(3, true, 2), node(4, true, 3), node(5, false, 5)]),
            [
                "too few guardians answer for the key of node-10.0.0.2, node-10.0.0.3",
                "node-10.0.0.2, node-10.0.0.5 are not healthy",
                "no guardian to spare for the key of node-10.0.0.4",
            ]
        );
        let mut host = node(6, false, 5);
        host["role"] = "peer".into();
        let mut failed = node(7, false, 5);
        failed["phase"] = "failed".into();
        assert_eq!(said(&[host, failed]), [""; 0]);
    }
}
