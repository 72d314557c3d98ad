//! Says which services have unshared data on this node, including those that no longer run here.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use orama_protocol::service_data::OwnData;

use crate::facts::Facts;

/// Returns `None` while the volume is closed. It opens the folder of each service that is not placed here.
pub fn own_data(facts: &Facts) -> Option<BTreeMap<String, OwnData>> {
    let policies = facts.profiles_in_use().into_keys().filter_map(|name| facts.policy(&name));
    let report = policies.filter(|policy| policy.has_unshared_data()).map(|policy| {
        let name = &policy.name;
        let has_copy =
            facts.runs_here(name) || policy.filesystem.writable.iter().any(|it| may_have_files(it));
        (name.clone(), OwnData::new(has_copy, facts.serving_node(name)))
    });
    let was_open = facts.node().volume_ready;
    Some(report.collect()).filter(|_| was_open && facts.node().volume_ready)
}

/// A folder that cannot be read counts as having files.
fn may_have_files(folder: &Path) -> bool {
    match std::fs::read_dir(folder) {
        Ok(mut names) => names.next().is_some(),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// Raises the alarm `left-SERVICE` for each copy whose service does not run here, since backups omit it.
pub(super) fn report_left_behind(facts: &Facts) {
    let Some((own, services)) = facts.variables().zip(own_data(facts)) else { return };
    for (name, data) in services {
        let text = (data.has_copy && !facts.runs_here(&name)).then(|| {
            let node_id = &own.node_id;
            format!(
                "{name} does not run here, so no new backup holds the data that it has left; run \
                 `orama service enable {name} --node {node_id}`, or give the data up with `orama service set-aside`"
            )
        });
        facts.report_alarm(&format!("left-{name}"), text);
    }
}
