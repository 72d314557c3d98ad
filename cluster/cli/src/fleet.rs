//! What a report of the fleet means: how many nodes may still fail, and what needs a person.

use orama_protocol::gateway::{FleetReport, Need, NodeReport};
use orama_protocol::peers::VOTERS;
use orama_protocol::troubles;

use crate::text::printable;

/// Hosts without an agent have no health of their own to report.
pub fn is_node(node: &NodeReport) -> bool {
    node.role != "peer"
}

pub fn is_well(node: &NodeReport) -> bool {
    node.reachable && node.healthy
}

/// Without those whose enrollment failed: there is no such node.
pub fn nodes(report: &FleetReport) -> impl Iterator<Item = &NodeReport> {
    report.nodes.iter().filter(|node| is_node(node) && node.phase != "failed")
}

/// `5 of 6 nodes healthy, any one may fail`
pub fn verdict(report: &FleetReport) -> String {
    let (all, well) = (nodes(report).count(), nodes(report).filter(|node| is_well(node)).count());
    let may_fail = match may_fail(report) {
        _ if all == 0 => return "no nodes yet; make an invite with `orama node invite`".into(),
        0 => "none may fail".into(),
        1 => "any one may fail".into(),
        more => format!("any {more} may fail"),
    };
    format!("{well} of {all} nodes healthy, {may_fail}")
}

/// So many more can be lost, whichever they are, and the services go on and every key is still there.
pub fn may_fail(report: &FleetReport) -> usize {
    let (all, well) = (nodes(report).count(), nodes(report).filter(|node| is_well(node)).count());
    let voters = all.min(VOTERS);
    // Whoever is down may be one that decides.
    let data = (voters + well).saturating_sub(all).saturating_sub(voters / 2 + 1);
    let keys = nodes(report).filter_map(|node| node.custody.as_ref()).filter(|key| key.keeper == "guardians");
    let keys = keys.map(|key| usize::from(key.reachable.saturating_sub(key.k)));
    keys.fold(data, usize::min)
}

/// What needs a person, the most urgent first.
pub fn needs(report: &FleetReport) -> Vec<Need> {
    let shown = |need: &Need| Need { what: printable(&need.what, 1000), next: printable(&need.next, 300) };
    troubles::needs(&troubles::of(report)).iter().map(shown).collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use serde_json::json;

    /// That many nodes with a key each, of whose guardians so many answer.
    pub fn report(all: usize, down: usize, answer: u8) -> FleetReport {
        let node = |number: usize| {
            let well = number >= down;
            json!({
                "node_id": format!("node-10.0.0.{number}"), "wg_ip": format!("10.0.0.{number}"),
                "public_ip": format!("192.0.2.{number}"), "role": "agent", "reachable": well, "healthy": well,
                "phase": "running", "version": "1.0.0", "uptime_seconds": 60, "unhealthy_services": [], "detail": "",
                "custody": { "keeper": "guardians", "generation": 1, "k": 3, "n": 5, "reachable": answer,
                    "state": "settled", "seen": null, "warnings": [] },
            })
        };
        let nodes: Vec<_> = (0..all).map(node).collect();
        serde_json::from_value(json!({ "at": "2026-12-23T08:00:00Z", "nodes": nodes })).unwrap()
    }

    #[test]
    fn the_verdict_counts_with_the_worst() {
        for (all, down, answer, expected) in [
            (0, 0, 0, "no nodes yet; make an invite with `orama node invite`"),
            (1, 0, 5, "1 of 1 nodes healthy, none may fail"),
            (2, 0, 5, "2 of 2 nodes healthy, none may fail"),
            (3, 0, 5, "3 of 3 nodes healthy, any one may fail"),
            (6, 0, 5, "6 of 6 nodes healthy, any 2 may fail"),
            (6, 1, 4, "5 of 6 nodes healthy, any one may fail"),
            (6, 0, 3, "6 of 6 nodes healthy, none may fail"),
            (6, 4, 1, "2 of 6 nodes healthy, none may fail"),
            (250, 0, 5, "250 of 250 nodes healthy, any 2 may fail"),
        ] {
            assert_eq!(verdict(&report(all, down, answer)), expected);
        }
    }
}
