//! Fetches the fleet report and summarizes it: which cluster it describes, and what needs an operator.

use orama_protocol::age::ReleaseAge;
use orama_protocol::alarms::runbook_hint;
pub use orama_protocol::fleet::{is_node, is_well, may_fail, nodes, verdict};
use orama_protocol::gateway::{CustodyReport, FleetReport, Need, NodeReport};
use orama_protocol::keys::RETURN_STEPS;
use orama_protocol::peers::VOTERS;
use orama_protocol::service_data::DataNode;
use orama_protocol::states::{Keeper, NodePhase};
use orama_protocol::troubles::{self, Kind, Troubles};

use crate::clients::gateway::{self, CallError, Gateway, url};
use crate::output::on_this_cluster;
use crate::shared::connection::Connection;
use crate::text::printable;

const REPORT_PATH: &str = "/v1/fleet/report";
/// The fewest nodes that give each key a guardian to spare.
pub const GUARDED_NODES_MIN: usize = 5;

/// The report as received, and parsed. The gateway waits for each unreachable node to time out.
pub fn fetch(gateway: &Gateway) -> Result<(Vec<u8>, FleetReport), CallError> {
    let body = gateway.get(REPORT_PATH)?;
    let report = gateway::decode(REPORT_PATH, &body)?;
    remember_gateways(&report, gateway);
    Ok((body, report))
}

/// Adds the nodes' addresses to the selected environment of a self-hosted cluster, so that the CLI still
/// finds a gateway when the first node is lost. The pinned certificate ensures that no other host receives
/// the credential.
fn remember_gateways(report: &FleetReport, gateway: &Gateway) {
    let selected = gateway.is_of_nodes().then(Connection::selected_environment).flatten();
    let Some(environment) = selected.filter(|found| {
        !found.is_profile && found.folder.join(crate::shared::environment::SETTINGS_FILE).exists()
    }) else {
        return;
    };
    let pin = environment.pin().and_then(|pem| gateway::pin(&pem));
    let is_same = pin.is_some_and(|pin| orama_protocol::hex(&pin) == gateway.cluster_name());
    let Some(known) = environment.settings.gateway.as_ref().filter(|_| is_same) else { return };
    let mut urls = known.clone();
    for node in
        nodes(report).filter(|node| node.reachable && !node.leaving).take(orama_protocol::peers::PEERS_MAX)
    {
        node.public_ip.parse().into_iter().for_each(|ip| url::add_node(&mut urls, ip));
    }
    if urls != *known {
        // A read-only configuration folder is no reason to fail or to warn on every run.
        let _best_effort = environment.save(|saved| saved.gateway = saved.gateway.as_ref().map(|_| urls));
    }
}

/// The ages of the running releases, from a report as received.
pub fn ages(body: &[u8]) -> Vec<ReleaseAge> {
    #[derive(serde::Deserialize)]
    struct Ages {
        release_ages: Vec<ReleaseAge>,
    }
    serde_json::from_slice::<Ages>(body).map(|found| found.release_ages).unwrap_or_default()
}

/// One line for each.
pub fn age_lines(ages: &[ReleaseAge]) -> String {
    ages.iter().map(|age| printable(&age.line(), 300) + "\n").collect()
}

/// The nodes that serve unreplicated data, from a report as received.
pub fn data_nodes(body: &[u8]) -> Vec<DataNode> {
    #[derive(serde::Deserialize)]
    struct Data {
        data_nodes: Vec<DataNode>,
    }
    serde_json::from_slice::<Data>(body).map(|found| found.data_nodes).unwrap_or_default()
}

/// The lines below the table of nodes: which of them may not fail, and how old their releases are.
pub fn footer(body: &[u8]) -> String {
    let data: String = data_nodes(body).iter().map(|data| printable(&data.line(), 300) + "\n").collect();
    data + &age_lines(&ages(body))
}

/// The cluster's own name, if the report has it, and how this machine reaches it.
pub fn title(report: &FleetReport, route: &str) -> String {
    match &report.cluster {
        Some(cluster) => format!("cluster {} via {route}", printable(&cluster.name, 64)),
        None => format!("cluster {route}"),
    }
}

/// The alarms, one line each, with commands that act on this cluster.
pub fn alarms(report: &FleetReport) -> impl Iterator<Item = String> {
    report.alarms.iter().map(|alarm| format!("ALARM: {}", on_this_cluster(&printable(&alarm.text, 1000))))
}

/// The alarms of agents and of the gateway, one line each. [`needs`] has them too.
pub fn named_alarms(report: &FleetReport) -> impl Iterator<Item = String> {
    let mut named = troubles::of(report);
    named.retain(|(kind, _)| kind.is_named());
    troubles::needs_in(report, &named)
        .into_iter()
        .map(|need| format!("ALARM: {}", on_this_cluster(&printable(&need.what, 1000))))
}

/// Whether the running release is final, as one line.
pub fn finalization(report: &FleetReport) -> String {
    let line = |state: String| format!("{}\n", on_this_cluster(&printable(&state, 300)));
    report.finalization.as_ref().map(ToString::to_string).map(line).unwrap_or_default()
}

/// What needs an operator, most urgent first.
pub fn needs(report: &FleetReport) -> Vec<Need> {
    let all = troubles::of(report);
    let mut needs = Vec::new();
    for kind in Kind::ALL {
        let some: Troubles = all.iter().filter(|(of, _)| *of == kind).cloned().collect();
        let step = match kind {
            Kind::Unwell => step_for_unhealthy(report),
            Kind::Scarce => step_for_too_few(report),
            _ => None,
        };
        let step = step.map(|step| format!("{step}; {}", runbook_hint(kind.name())));
        needs.extend(troubles::needs_in(report, &some).iter().map(|need| Need {
            what: on_this_cluster(&printable(&need.what, 1000)),
            next: on_this_cluster(&printable(step.as_ref().unwrap_or(&need.next), 500)),
        }));
    }
    needs
}

/// Returns the node that the unreachable `old` may have become by a reflash: the only running node at its
/// address, if that node has no name. It may also be another machine behind the same NAT, so the operator
/// must decide.
pub fn successor<'a>(report: &'a FleetReport, old: &NodeReport) -> Option<&'a NodeReport> {
    let is_there = |node: &&NodeReport| node.reachable && !node.leaving && node.public_ip == old.public_ip;
    match Vec::from_iter(nodes(report).filter(is_there))[..] {
        [only] if !old.reachable && only.name.is_none() => Some(only),
        _ => None,
    }
}

/// What to do about a node that has a [`successor`].
pub fn step_for_reflashed(old: &NodeReport, new: &NodeReport) -> String {
    let (old, ip, new) = (&old.node_id, &old.public_ip, &new.node_id);
    format!("if {new} is the machine of {old} after a reflash, run `orama node replace {old} --node-ip {ip}`")
}

/// Returns the next step if all nodes are reachable, but too few to give each key a guardian to spare.
pub fn step_for_too_few(report: &FleetReport) -> Option<String> {
    let all = nodes(report).count();
    let is_scarce = |key: &CustodyReport| key.keeper == Keeper::Guardians && usize::from(key.n) + 1 == all;
    let is_stuck = all < GUARDED_NODES_MIN
        && nodes(report).all(|node| node.reachable)
        && nodes(report).filter_map(|node| node.custody.as_ref()).any(is_scarce);
    is_stuck.then(|| format!("add a node, or if the cluster is self-hosted, {RETURN_STEPS}"))
}

/// The status of a node that is locked or unreachable has nothing to add.
fn step_for_unhealthy(report: &FleetReport) -> Option<String> {
    if nodes(report).any(|node| node.reachable && node.phase == NodePhase::WaitingForOwner) {
        return Some("run `orama node unlock --all` for those that wait for the owner's wallet".into());
    }
    if report.degraded.is_some() {
        return step_for_degraded(report);
    }
    let node = nodes(report).find(|node| !is_well(node)).filter(|node| !node.reachable)?;
    let (id, ip) = (&node.node_id, &node.public_ip);
    if node.phase == NodePhase::Enrolling {
        let role = if node.worker { " --worker" } else { "" };
        return Some(format!(
            "{id} is being enrolled; if that was interrupted, whoever began it must repeat their own command, \
             such as `orama node enroll --node-ip {ip}{role}`; if the machine has rebooted since, see docs/operate/add-node.md"
        ));
    }
    if let Some(new) = successor(report, node) {
        return Some(format!(
            "{}; otherwise see docs/runbooks/node-unreachable.md",
            step_for_reflashed(node, new)
        ));
    }
    Some(format!(
        "check at its provider that {id} is on, at {ip}; if it is permanently lost, run \
         `orama node replace {id} --node-ip IP` with a new machine, which restores its services' data, \
         or `orama node leave {id} --force`, which does not; see docs/runbooks/node-unreachable.md"
    ))
}

/// A degraded gateway reports every node as unhealthy and removes none, so only unreachable voters matter.
fn step_for_degraded(report: &FleetReport) -> Option<String> {
    let control_plane = || nodes(report).filter(|node| !node.worker && node.phase != NodePhase::Enrolling);
    let unreachable = Vec::from_iter(control_plane().filter(|node| !node.reachable));
    let NodeReport { node_id: id, public_ip: ip, .. } = unreachable.first()?;
    let check = format!("check at their providers that the unreachable nodes are on, {id} at {ip}");
    Some(match 2 * unreachable.len() >= control_plane().count().min(VOTERS) {
        true => format!(
            "{check}; if they are permanently lost, run `orama cluster recover`; see docs/runbooks/quorum-lost.md"
        ),
        false => format!("{check}; see docs/runbooks/node-unreachable.md"),
    })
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
    fn a_cluster_that_has_shrunk_too_far_is_told_how_to_return_its_keys() {
        for (all, down, guardians, is_told) in
            [(4, 0, 3, true), (4, 1, 3, false), (5, 0, 4, false), (2, 0, 3, false)]
        {
            let mut report = report(all, down, 3);
            report.nodes.iter_mut().flat_map(|node| &mut node.custody).for_each(|key| key.n = guardians);
            let next = needs(&report).pop().unwrap().next;
            assert_eq!(next.contains(RETURN_STEPS), is_told, "{all} nodes, {down} down: {next}");
        }
    }

    #[test]
    fn a_dead_node_is_named_with_its_address_and_an_enrolling_one_is_not_forced_out() {
        let mut report = report(3, 1, 5);
        let next = step_for_unhealthy(&report).unwrap();
        assert!(next.contains("192.0.2.0") && next.contains("--force"), "{next}");
        report.nodes[0].phase = NodePhase::Enrolling;
        let next = step_for_unhealthy(&report).unwrap();
        assert!(next.contains("enroll --node-ip 192.0.2.0") && !next.contains("--force"), "{next}");
        report.nodes[0].worker = true;
        assert!(step_for_unhealthy(&report).unwrap().contains("192.0.2.0 --worker`"));
    }

    #[test]
    fn a_cluster_without_quorum_is_sent_to_the_recovery_and_promises_nothing() {
        for (all, down, is_lost) in [(3, 1, false), (3, 2, true), (2, 1, true), (6, 2, false), (6, 3, true)] {
            let mut report = report(all, down, 5);
            // A degraded gateway marks its report in this way. The dead nodes need not be the first.
            report.degraded = Some("no leader".into());
            report.nodes.iter_mut().for_each(|node| node.healthy = false);
            report.nodes.reverse();
            let next = step_for_unhealthy(&report).unwrap();
            assert_eq!(
                (next.contains("cluster recover"), next.contains("--force")),
                (is_lost, false),
                "{down} of {all}"
            );
            assert_eq!(verdict(&report), format!("DEGRADED: no leader; 0 of {all} nodes healthy"));
        }
    }

    #[test]
    fn only_a_single_unnamed_node_at_a_dead_one_s_address_may_be_its_reflashed_machine() {
        let is_suggested =
            |report: &FleetReport| step_for_unhealthy(report).unwrap().contains("after a reflash");
        let mut report = report(3, 1, 5);
        assert!(!is_suggested(&report));
        report.nodes[1].public_ip = "192.0.2.0".into();
        assert!(is_suggested(&report));
        report.nodes[1].name = Some("paris".into());
        assert!(!is_suggested(&report));
        (report.nodes[1].name, report.nodes[2].public_ip) = (None, "192.0.2.0".into());
        assert!(!is_suggested(&report));
    }

    #[test]
    fn workers_do_not_carry_the_registry() {
        for (all, workers, may, warns) in
            [(2, 1, 0, false), (6, 0, 2, false), (6, 3, 1, false), (6, 4, 0, true)]
        {
            let mut report = report(all, 0, 5);
            report.nodes.iter_mut().take(workers).for_each(|node| node.worker = true);
            let warning = orama_protocol::fleet::too_few_control_plane(&report.nodes);
            assert_eq!((may_fail(&report), warning.is_some()), (may, warns), "{workers} of {all}");
            let [_, state, ..] = orama_protocol::fleet::row(&report.nodes[0]);
            assert_eq!(state, if workers > 0 { "healthy, worker" } else { "healthy" });
        }
    }

    #[test]
    fn a_report_of_only_workers_says_nothing_about_redundancy() {
        let mut report = report(1, 0, 5);
        report.nodes[0].worker = true;
        assert_eq!(verdict(&report), "1 of 1 nodes healthy");
    }

    #[test]
    fn the_services_of_a_locked_node_are_not_called_healthy() {
        let mut node = report(1, 0, 5).nodes.remove(0);
        assert_eq!(orama_protocol::fleet::row(&node)[5], "all healthy");
        (node.healthy, node.phase) = (false, NodePhase::WaitingForPeers);
        assert_eq!(orama_protocol::fleet::row(&node)[5], "-");
    }

    #[test]
    fn the_verdict_counts_with_the_worst() {
        for (all, down, answer, expected) in [
            (0, 0, 0, "no nodes yet; make an invite with `orama node invite`"),
            (1, 0, 5, "1 of 1 nodes healthy, no redundancy: one failure can cause an outage"),
            (2, 0, 5, "2 of 2 nodes healthy, no redundancy: one failure can cause an outage"),
            (3, 0, 5, "3 of 3 nodes healthy, any one may fail"),
            (6, 0, 5, "6 of 6 nodes healthy, any 2 may fail"),
            (6, 1, 4, "5 of 6 nodes healthy, any one may fail"),
            (6, 0, 3, "6 of 6 nodes healthy, no redundancy: one failure can cause an outage"),
            (6, 4, 1, "2 of 6 nodes healthy, no redundancy: one failure can cause an outage"),
            (250, 0, 5, "250 of 250 nodes healthy, any 2 may fail"),
        ] {
            assert_eq!(verdict(&report(all, down, answer)), expected);
        }
    }
}
