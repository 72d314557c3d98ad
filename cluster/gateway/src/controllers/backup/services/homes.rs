//! Which services have a home whose data every backup needs, from the nodes' statuses. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_config::settings::Settings;
use orama_protocol::agent::Status;
use orama_protocol::backup::REGISTRY_PART;
use orama_protocol::service_data::OwnData;

use super::{SERVICES_MAX, is_placed};
use crate::node::Node;
use crate::registry::may_run;

/// The node with the copy of a service's data that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Home {
    /// `None` if that machine has left the cluster.
    pub address: Option<Ipv4Addr>,
    /// No other node runs the service.
    pub is_exclusive: bool,
    /// Why its data cannot be exported, as the rest of a sentence about the home.
    pub obstacle: Option<&'static str>,
}

/// Leaves out the services that are turned off, and those that are known to declare no backup.
pub fn find(
    (settings, workers): (&Settings, &BTreeSet<String>),
    nodes: &[(&Node, Option<&Status>)],
) -> BTreeMap<String, Home> {
    let statuses = || nodes.iter().filter_map(|(node, status)| Some((&node.node_id, (*status)?)));
    // A worker is believed only about its own services, and only if the control plane says nothing of them.
    let mut reports = BTreeMap::<&String, (_, &OwnData)>::new();
    for (id, status) in statuses() {
        for (name, data) in status.own_data.iter().flatten().take(SERVICES_MAX) {
            let rank = (!workers.contains(id), data.generation, data.home.is_some(), data.is_home_gone);
            let is_usable = name != REGISTRY_PART && orama_backup::is_part_name(name);
            let is_better = reports.get(name).is_none_or(|(best, _)| rank > *best);
            if is_usable && is_better && may_run(settings, workers, id, name) {
                reports.insert(name, (rank, data));
            }
        }
    }
    let home = |name: &String, data: &OwnData| {
        let home = data.home.as_ref()?;
        let is_off = settings.service_on(home, name).run == Some(false)
            && !nodes.iter().any(|(node, _)| is_placed(settings, workers, &node.node_id, name));
        let listed = Vec::from_iter(statuses().filter_map(|(_, status)| status.services.get(name)));
        if is_off || (!listed.is_empty() && listed.iter().all(|service| service.backup.is_none())) {
            return None;
        }
        let found = nodes.iter().find(|(node, _)| node.node_id == *home && !data.is_home_gone);
        let obstacle = match found {
            None => Some("has left the cluster"),
            Some((_, None)) => Some("is unreachable"),
            Some((_, Some(own))) if own.is_locked() => Some("is locked"),
            Some((_, Some(own))) if is_held(own, name) => Some("does not start it"),
            Some((_, Some(own))) => (!own.services.contains_key(name)).then_some("does not run it"),
        };
        let address = found.map(|(node, _)| node.wg_ip);
        Some((name.clone(), Home { address, is_exclusive: data.runs_only_at_home, obstacle }))
    };
    reports.into_iter().filter_map(|(name, (_, data))| home(name, data)).take(SERVICES_MAX).collect()
}

/// Whether the node doubts its copy, which may be empty or old and must not pass for the service's data.
pub fn is_held(status: &Status, name: &str) -> bool {
    status.own_data.as_ref().and_then(|services| services.get(name)).is_some_and(|data| data.held.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn status(own_data: Value, backup: Option<Value>) -> Option<Status> {
        let service = |backup| json!({ "db": { "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "", "backup": backup } });
        let status = json!({ "node_id": "n", "version": "", "phase": "running", "reason": "", "healthy": true,
            "uptime_seconds": 1, "slot": "a", "alarms": [], "services": backup.map_or(json!({}), service), "update": "",
            "agent": { "version": "", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} },
            "own_data": { "db": own_data } });
        Some(serde_json::from_value(status).unwrap())
    }

    #[test]
    fn the_home_is_needed_unless_the_service_is_off_or_has_no_backup() {
        let nodes = [2, 3].map(Node::example);
        let (home, files) = (&nodes[0].node_id, Some(json!({ "format": "files", "port": 0 })));
        let obstacle = |settings: &str, statuses: [Option<Status>; 2]| {
            let nodes = Vec::from_iter(nodes.iter().zip(statuses.iter().map(Option::as_ref)));
            find((&Settings::parse(settings).unwrap(), &BTreeSet::new()), &nodes)
                .remove("db")
                .map(|it| it.obstacle)
        };
        let other = || status(json!({ "home": home }), None);
        let at_home = |own_data, backup| obstacle("", [status(own_data, backup), other()]);
        assert_eq!(at_home(json!({ "home": home }), files.clone()), Some(None));
        assert_eq!(at_home(json!({ "held": "why" }), files.clone()), Some(Some("does not start it")));
        assert_eq!(at_home(json!({}), None), Some(Some("does not run it")));
        assert_eq!(at_home(json!({}), Some(Value::Null)), None);
        // A later machine has the home's id.
        let gone = json!({ "home": home, "is_home_gone": true });
        assert_eq!(at_home(gone, files.clone()), Some(Some("has left the cluster")));
        assert_eq!(obstacle("", [None, other()]), Some(Some("is unreachable")));
        assert_eq!(obstacle("services.db.run = false", [None, other()]), None);
        // The former home has missed the move.
        let moved = status(json!({ "home": "node-10.0.0.9", "generation": 2 }), None);
        let stale = status(json!({ "home": home, "generation": 1 }), files);
        assert_eq!(obstacle("", [stale, moved]), Some(Some("has left the cluster")));
    }
}
