//! Keeps the connections to a service with unshared data on one node. This loop stores which node that is, and
//! publishes it for the gateway's directory and the mesh names. `machine` makes the decisions. It starts, stops
//! and deletes nothing.
//!
//! Only the owner changes a stored choice. A node that has none, or has missed settings, asks the
//! control plane. A reply can only select among the nodes on which the settings place the service.

mod alarms;
mod inventory;
mod machine;
mod view;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::routes::{SERVING, SETTINGS};
use orama_protocol::statement::Progress;

pub use self::inventory::{close_if_empty, own_data};
use self::machine::{Decision, Replies};
use self::view::View;
use crate::describe;
use crate::shared::facts::origin::Origin;
use crate::shared::facts::placement::ServingNodes;
use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, LocalCopies, LocalNode, ServicePlacement, ServiceProfiles,
    Statements,
};
use crate::shared::peers;
use crate::shared::state_file::StateFile;

crate::shared::facts::claim_publisher!(Serving);

/// A node whose file is damaged asks the control plane, as a new node does.
const FILE: StateFile<ServingNodes> = StateFile {
    name: "serving.json",
    limit_bytes: SERVING.reply_limit_bytes,
    if_damaged: Some(ServingNodes::default),
};
/// The pause before the control plane is asked again, or a failed write is repeated. It doubles up to the second.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(16);
/// The time that a node gets to fetch the settings that its peers have. A peer's word delays it for no longer.
const SETTINGS_LIMIT: Duration = Duration::from_secs(60);

/// The subjects that the loop uses. It publishes the serving nodes in `placement`, and raises alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    statements: Statements,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, membership, statements, profiles, placement, copies, .. } = facts.clone();
        Self { node, alarms, membership, statements, profiles, placement, copies }
    }
}

/// Closes every service with unshared data to connections, and starts the loop that opens each on one node.
/// Call it once the settings actor has registered the profiles, and before anything reads [`ServicePlacement::serves`].
pub fn start(facts: &Facts, volume_root: &Path) {
    let closed = view::bound_services(&facts.profiles).into_iter().map(|service| (service, None));
    facts.placement.publish_serving(PUBLISHER, closed.collect(), BTreeSet::new());
    let (known, root) = (Inputs::from(facts), volume_root.to_owned());
    facts.tasks.forever("serving", async move || follow(&known, &root).await);
}

fn publish_destinations(placement: &ServicePlacement, record: &ServingNodes, view: &View) {
    placement.publish_serving(
        PUBLISHER,
        machine::destinations(record, view),
        view.services.keys().cloned().collect(),
    );
}

/// Returns if the file cannot be read, so that the supervisor starts it again.
async fn follow(inputs: &Inputs, volume_root: &Path) {
    let (mut node, mut profiles) = (inputs.node.watch(), inputs.profiles.watch());
    let (mut machines, mut statements) = (inputs.membership.watch_machines(), inputs.statements.changes());
    if node.wait_for(|node| node.volume_ready).await.is_err() {
        return;
    }
    let Some(stored) = on_volume(volume_root, |root| FILE.read(&root)).await else { return };
    let mut stored = stored.unwrap_or_default();
    // After a restart of this loop, the published record may be newer than a file that could not be written.
    let mut record = inputs.placement.serving_record().unwrap_or_else(|| stored.clone());
    record.proposed.clear();
    inputs.placement.publish_serving_record(PUBLISHER, record.clone());
    while view::bound_services(&inputs.profiles).is_empty() && profiles.changed().await.is_ok() {}
    wait_for_settings(inputs).await;
    let mut unknown_since = None;
    let mut failures = 0_u32;
    loop {
        let mut is_settled = true;
        if let Some(view) = View::of(inputs) {
            Decision { record, is_complete: is_settled } =
                decide(&inputs.placement, &record, &view, record_of).await;
            unknown_since = (!is_settled).then(|| unknown_since.unwrap_or_else(orama_runtime::now));
            let is_overdue = unknown_since.is_some_and(|it| orama_runtime::elapsed(it) > SETTINGS_LIMIT);
            for service in view.services.keys() {
                // No placement would help a service that is refused or removed.
                let may_run = inputs.profiles.origin(service).is_some_and(Origin::may_run);
                let text = alarms::text(service, &record, &view, is_overdue).filter(|_| may_run);
                inputs.alarms.raise_or_clear(AlarmPrefix::COPIES.of(service), text);
            }
        }
        let known = inputs.clone();
        let _ = orama_runtime::blocking(move || inventory::report_left_behind(&known)).await;
        // A write that is lost costs nothing, since the node then knows too little and asks again.
        if record != stored && inputs.node.get().volume_ready {
            let new = record.clone();
            match on_volume(volume_root, move |root| FILE.write(&root, &new)).await {
                Some(()) => stored = record.clone(),
                None => is_settled = false,
            }
        }
        let due = orama_failure::pause(FIRST_PAUSE, LAST_PAUSE, failures);
        failures = if is_settled { 0 } else { failures.saturating_add(1) };
        tokio::select! {
            _ = node.changed() => {}
            _ = profiles.changed() => {}
            _ = machines.changed() => {}
            // `set-aside` marks its statement done after it has moved the data, which ends `left-SERVICE`.
            _ = statements.changed() => {}
            () = tokio::time::sleep(due), if !is_settled => {}
        }
    }
}

/// Waits while a witness has later settings. While this node was off, the owner may have chosen another copy.
async fn wait_for_settings(inputs: &Inputs) {
    let _or_shutdown = inputs.node.watch().wait_for(|node| inputs.node.knows_members(node)).await.map(drop);
    let began = orama_runtime::now();
    while let Some(view) = View::of(inputs)
        && orama_runtime::elapsed(began) < SETTINGS_LIMIT
        && ask(&view.witnesses, record_of).await.iter().any(|reply| reply.revision > view.revision)
    {
        tokio::time::sleep(FIRST_PAUSE).await;
    }
}

/// Decides and publishes the record. It asks the witnesses only if it must, and then the other nodes only if it must.
async fn decide(
    placement: &ServicePlacement,
    record: &ServingNodes,
    view: &View,
    record_of: impl AsyncFn(Ipv4Addr) -> Option<ServingNodes> + Copy,
) -> Decision {
    let (record, mut replies) = (machine::with_proposals(record, view), Replies::default());
    let mut decision = machine::decide(&record, view, &replies);
    for (nodes, are_witnesses) in [(&view.witnesses, true), (&view.others, false)] {
        if decision.is_complete {
            break;
        }
        placement.publish_serving_record(PUBLISHER, record.clone());
        publish_destinations(placement, &record, view);
        let records = if are_witnesses { &mut replies.witnesses } else { &mut replies.others };
        records.extend(ask(nodes, record_of).await);
        decision = machine::decide(&record, view, &replies);
    }
    placement.publish_serving_record(PUBLISHER, machine::with_proposals(&decision.record, view));
    publish_destinations(placement, &decision.record, view);
    decision
}

/// Returns the replies of the nodes that answer.
async fn ask(
    nodes: &[Ipv4Addr],
    record_of: impl AsyncFn(Ipv4Addr) -> Option<ServingNodes>,
) -> Vec<ServingNodes> {
    join_all(nodes.iter().map(|node| record_of(*node))).await.into_iter().flatten().collect()
}

async fn record_of(node: Ipv4Addr) -> Option<ServingNodes> {
    let record = peers::request(node, SERVING).send::<ServingNodes>().await.ok()??;
    if !record.services.is_empty() {
        return Some(record);
    }
    // A node without any choice still reports which settings it has.
    let progress = peers::request(node, SETTINGS).send::<Progress>().await.ok()?;
    Some(ServingNodes { revision: progress.map_or(0, |it| it.sequence), ..record })
}

/// Runs `work` on a blocking thread, and logs its failure.
async fn on_volume<T: Send + 'static, E: std::error::Error + Send + 'static>(
    volume_root: &Path,
    work: impl FnOnce(PathBuf) -> Result<T, E> + Send + 'static,
) -> Option<T> {
    let root = volume_root.to_owned();
    let done = orama_runtime::blocking(move || work(root)).await.map_err(|error| describe(&error));
    done.and_then(|done| done.map_err(|error| describe(&error)))
        .inspect_err(|why| tracing::warn!("cannot keep the record of serving nodes: {why}"))
        .ok()
}

#[cfg(test)]
mod compatibility_tests;
#[cfg(test)]
mod tests;
