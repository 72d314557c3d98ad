//! Says which services have unshared data on this node, including those that no longer run here.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::service_data::OwnData;

use super::{Inputs, PUBLISHER};
use crate::shared::facts::origin::Origin;
use crate::shared::facts::placement::Holder;
use crate::shared::facts::{ClosedToData, ClusterMembership, Facts};

/// Returns `None` while the volume is closed. It opens the folder of each service that is not placed here.
pub fn own_data(facts: &Facts) -> Option<BTreeMap<String, OwnData>> {
    list_copies(&facts.into())
}

/// Makes sure that erasing this node destroys no unshared data, for as long as the caller keeps the result. Fails with
/// the reason if the node has some, or cannot tell.
pub fn close_if_empty(facts: &Facts) -> Result<ClosedToData, String> {
    let has_data = |service: String| format!("this node has data of {service} that no other node has");
    let closed = facts.placement.close(PUBLISHER).map_err(has_data)?;
    let copies =
        own_data(facts).ok_or("this node's volume is not open, and may have data that no other node has")?;
    copies
        .into_iter()
        .find(|(_, data)| data.has_copy)
        .map_or(Ok(closed), |(service, _)| Err(has_data(service)))
}

fn list_copies(inputs: &Inputs) -> Option<BTreeMap<String, OwnData>> {
    let policies = inputs.profiles.in_use().into_keys().filter_map(|name| inputs.profiles.policy(&name));
    let report = policies.filter(|policy| policy.has_unshared_data()).map(|policy| {
        let name = &policy.name;
        let has_copy = inputs.placement.runs_here(name)
            || policy.filesystem.writable.iter().any(|it| may_have_files(it));
        let (mut data, holder) =
            (OwnData::new(has_copy, inputs.placement.serving_node(name)), inputs.placement.holder(name));
        data.is_home_gone = holder.as_ref().is_some_and(|holder| !is_member(&inputs.membership, holder));
        (data.home, data.runs_only_at_home) =
            (holder.map(|it| it.node_id), inputs.placement.runs_only_at_home(name));
        data.generation = inputs.placement.home(name).map_or(0, |home| home.generation);
        (data.held, data.bytes) =
            (inputs.copies.hold(name), inputs.copies.data_bytes(name).filter(|_| has_copy));
        data.awaits_data = crate::homes::awaits_data(&inputs.copies, name);
        (name.clone(), data)
    });
    let was_open = inputs.node.get().volume_ready;
    let report = report.collect();
    (was_open && inputs.node.get().volume_ready).then_some(report)
}

fn is_member(membership: &ClusterMembership, Holder { node_id, public_key }: &Holder) -> bool {
    let machines = membership.machines();
    [machines.own_key.clone(), machines.key_of(node_id)].contains(&Some(public_key.clone()))
}

/// A folder that cannot be read counts as having files.
fn may_have_files(folder: &Path) -> bool {
    match std::fs::read_dir(folder) {
        Ok(mut names) => names.next().is_some(),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// Raises the alarm `left-SERVICE` for each copy whose service does not run here, since backups omit it.
pub(super) fn report_left_behind(inputs: &Inputs) {
    let Some((own, services)) = inputs.node.variables().zip(list_copies(inputs)) else { return };
    for (name, data) in services {
        let is_left = data.has_copy
            && !inputs.placement.runs_here(&name)
            && !crate::homes::is_setting_aside(&inputs.node, &inputs.placement, &inputs.copies, &name);
        let text = is_left.then(|| {
            let node_id = &own.node_id;
            let give_up = format!("`orama service set-aside {name} --node {node_id}`");
            let next = match data.home.as_ref().is_none_or(|home| home == node_id) {
                true if inputs.profiles.origin(&name).is_some_and(Origin::is_refused) => {
                    format!("this node refuses its profile; see `orama service status {name}`")
                }
                true => format!(
                    "run `orama service enable {name} --node {node_id}`, or give the data up with {give_up}"
                ),
                false => format!("this is not the copy that clients use, so give it up with {give_up}"),
            };
            format!("{name} does not run here, so no new backup holds the data that it has left; {next}")
        });
        inputs.alarms.raise_or_clear(AlarmPrefix::LEFT.of(name), text);
    }
}
