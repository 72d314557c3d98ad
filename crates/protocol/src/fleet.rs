//! Summarizes a fleet report for the CLI and the fleet page: which nodes are healthy, and how many more may fail.

use crate::alarms::one_line;
use crate::gateway::{CustodyReport, FleetReport, NodeReport};
use crate::peers::VOTERS;
use crate::quorum::Quorum;
use crate::states::{Keeper, NodePhase, NodeRole};

/// Hosts without an agent have no health of their own to report.
pub fn is_node(node: &NodeReport) -> bool {
    node.role != NodeRole::Peer
}

pub fn is_well(node: &NodeReport) -> bool {
    node.reachable && node.healthy
}

/// Excludes hosts and failed enrollments.
pub fn nodes(report: &FleetReport) -> impl Iterator<Item = &NodeReport> {
    report.nodes.iter().filter(|node| is_node(node) && node.phase != NodePhase::Failed)
}

/// `5 of 6 nodes healthy, any one may fail`
pub fn verdict(report: &FleetReport) -> String {
    let (all, well) = (nodes(report).count(), nodes(report).filter(|node| is_well(node)).count());
    let may_fail = match may_fail(report) {
        _ if all == 0 => return "no nodes yet; make an invite with `orama node invite`".into(),
        0 => "no redundancy: one failure can cause an outage".into(),
        1 => "any one may fail".into(),
        more => format!("any {more} may fail"),
    };
    match &report.degraded {
        // The outage has already begun, so how many more nodes may fail says nothing.
        Some(why) => format!("DEGRADED: {}; {well} of {all} nodes healthy", one_line(why)),
        // A key that is limited to some workers sees too little of the cluster to judge its redundancy.
        None if nodes(report).all(|node| node.worker) => format!("{well} of {all} nodes healthy"),
        None => format!("{well} of {all} nodes healthy, {may_fail}"),
    }
}

/// How many more nodes, whichever they are, can fail without losing quorum or any node's key.
pub fn may_fail(report: &FleetReport) -> usize {
    let control_plane = || nodes(report).filter(|node| !node.worker);
    let (all, well) = (control_plane().count(), control_plane().filter(|node| is_well(node)).count());
    let voters = all.min(VOTERS);
    // Assume that every unhealthy node is a voter.
    let data = (voters + well).saturating_sub(all).saturating_sub(Quorum::majority_of(voters));
    let keys =
        nodes(report).filter_map(|node| node.custody.as_ref()).filter(|key| key.keeper == Keeper::Guardians);
    let keys = keys.map(|key| usize::from(key.reachable.saturating_sub(key.k)));
    keys.fold(data, usize::min)
}

/// The warning if the registry cannot lose a node, and promoting workers would change that.
pub fn too_few_control_plane(nodes: &[NodeReport]) -> Option<String> {
    let staying =
        || nodes.iter().filter(|node| is_node(node) && node.phase != NodePhase::Enrolling && !node.leaving);
    let (all, control_plane) = (staying().count(), staying().filter(|node| !node.worker).count());
    (control_plane < 3 && all >= 3).then(|| {
        format!(
            "only {control_plane} of {all} nodes are control plane, so one failure stops the registry; promote {} that \
             you trust with `orama node promote NODE`",
            3 - control_plane
        )
    })
}

pub const COLUMNS: [&str; 6] = ["NODE", "STATE", "UP", "VERSION", "KEY", "SERVICES"];

/// The node's state in one word. It may be text from the node, which the caller must escape.
pub fn state(node: &NodeReport) -> &str {
    match node {
        _ if !node.reachable => "UNREACHABLE",
        _ if node.leaving => "leaving",
        _ if is_well(node) => "healthy",
        _ => node.phase.as_str(),
    }
}

/// Contains text from the node, which the caller must escape.
pub fn row(node: &NodeReport) -> [String; 6] {
    let name = node.name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
    let state = state(node);
    let state = if node.worker { format!("{state}, worker") } else { state.to_owned() };
    let mut services: String = match node.unhealthy_services.as_slice() {
        _ if !node.reachable => "-".into(),
        // A locked or booting node has not started its services, so it lists none as unhealthy.
        [] if !node.healthy && node.phase != NodePhase::Running => "-".into(),
        [] => "all healthy".into(),
        down => format!("unhealthy: {}", down.join(", ")),
    };
    for (name, it) in &node.profiles {
        services += &format!("; {name}: {}", profile(&it.mode, it.revision.as_deref()));
    }
    let key = match &node.custody {
        None => "-".into(),
        Some(custody) if custody.keeper == Keeper::Guardians && custody.warnings.is_empty() => {
            format!("{} of {}, {} needed", custody.reachable, custody.n, custody.k)
        }
        Some(custody) => key(custody),
    };
    let up = node.uptime_seconds.map_or_else(|| "-".into(), span);
    [format!("{}{name}", node.node_id), state, up, node.version.clone(), key, services]
}

/// `audit`, or `enforce, revision 0123456789ab`.
pub fn profile(mode: &str, revision: Option<&str>) -> String {
    revision.map_or_else(|| mode.to_owned(), |revision| format!("{mode}, revision {revision}"))
}

/// Who holds a node's key and how many of them are reachable, in one line.
pub fn key(CustodyReport { reachable, n, k, keeper, warnings, .. }: &CustodyReport) -> String {
    let answer =
        (*keeper == Keeper::Guardians).then(|| format!("{reachable} of {n} guardians reachable, {k} needed"));
    answer.into_iter().chain(warnings.iter().cloned()).collect::<Vec<_>>().join("; ")
}

/// `3d 4h`, `2h 5m`, `4m 10s`, `12s`.
pub fn span(seconds: u64) -> String {
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, minutes) => format!("{minutes}m {}s", seconds % 60),
        (0, hours, minutes) => format!("{hours}h {minutes}m"),
        (days, hours, _) => format!("{days}d {hours}h"),
    }
}
