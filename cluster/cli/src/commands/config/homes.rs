//! Where each service's own data is, as the nodes report it, and the settings that give it another home. It also
//! refuses any other change of the settings that would run a service away from its data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orama_config::settings::homes::Home;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope, Settings};
use orama_policy::Policy;
use orama_protocol::agent::Status;
use orama_protocol::gateway::FleetReport;
use orama_protocol::service_data::OwnData;
use orama_protocol::statement::ClusterStatements;

use super::services::{holders, release_policies, resolve};
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet;
use crate::suggest;
use crate::text::printable;
use crate::wait::Wait;

/// The time in which a node that has got the settings must use them.
const SETTINGS_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

pub fn status(gateway: &Gateway, node_id: &str) -> Result<Status, Failure> {
    let doing = format!("cannot get the status of {}", printable(node_id, 64));
    gateway.read(&format!("/v1/node/status?node_id={node_id}"), &doing)
}

/// Returns what the first nodes that know it say of each service's home.
pub fn survey(gateway: &Gateway, state: &ClusterStatements) -> BTreeMap<String, OwnData> {
    const ASKED: usize = 3;
    let mut found = BTreeMap::<String, OwnData>::new();
    for services in state.nodes.keys().take(ASKED).filter_map(|id| status(gateway, id).ok()?.own_data) {
        for (name, data) in services {
            let rank = |data: &OwnData| (data.generation, data.home.is_some());
            if found.get(&name).is_none_or(|known| rank(known) < rank(&data)) {
                found.insert(name, data);
            }
        }
    }
    found
}

/// Returns the ids of the nodes that are leaving. The gateway refuses to send data to them.
pub fn leaving(report: &FleetReport) -> BTreeSet<String> {
    fleet::nodes(report).filter(|node| node.leaving).map(|node| node.node_id.clone()).collect()
}

/// Returns a record that names this node's machine. The generation is the sequence number of its settings.
pub fn record(gateway: &Gateway, node_id: &str, generation: u64) -> Result<Home, Failure> {
    let key = status(gateway, node_id)?.wireguard.map(|interface| interface.public_key);
    let lacking = || Failure::new(Exit::Failed, format!("cannot get the key of {node_id}")).next("try again");
    Ok(Home::new(node_id.into(), key.ok_or_else(lacking)?, generation))
}

/// Waits until the node uses a record of at least this generation.
pub fn await_record(
    gateway: &Gateway,
    (name, node_id): (&str, &str),
    generation: u64,
) -> Result<(), Failure> {
    let mut wait = Wait::up_to(SETTINGS_LIMIT).every(POLL);
    loop {
        let data = status(gateway, node_id).ok().and_then(|status| status.own_data?.remove(name));
        if data.is_some_and(|data| data.generation >= generation) {
            return Ok(());
        }
        if !wait.again(&format!("waiting for {node_id} to use the settings")) {
            return Err(Failure::new(
                Exit::Unfinished,
                format!("{node_id} does not use the new settings yet"),
            )
            .next("check `orama status`, then run the command again"));
        }
    }
}

/// Returns the profiles of the cluster's releases. One that cannot be read is left out with a warning.
pub fn policies(gateway: &Gateway, state: &ClusterStatements, output: &Output) -> Vec<Policy> {
    let names = BTreeSet::from_iter(state.nodes.values().flat_map(|node| node.profiles.keys()));
    // The profile of a declared service is its declaration, which spares a request for each.
    let declared = super::document(state).ok().and_then(|it| it.declarations().ok()).unwrap_or_default();
    let release = (!declared.is_empty()).then(|| super::declarations::release(gateway, state).ok()).flatten();
    let of_declaration = |name: &str| {
        let profile = declared.get(name)?.within(name, release.as_ref()?);
        let is_in_use = holders(state, name).iter().all(|(_, it)| it.base == profile.sha256());
        is_in_use.then(|| vec![resolve(&Service::default(), &profile, &state.cluster).map(|it| it.policy)])
    };
    let read = names
        .into_iter()
        .flat_map(|name| of_declaration(name).unwrap_or_else(|| release_policies(gateway, state, name)));
    read.filter_map(|policy| policy.map_err(|failure| output.warning(failure.what())).ok()).collect()
}

/// Returns whether the settings cannot turn the service off, because a replicated one needs it.
pub fn is_pinned(name: &str, policies: &[Policy]) -> bool {
    let off = Service { run: Some(false), ..Service::default() };
    policies.iter().any(|it| it.after.iter().any(|needed| needed == name) && off.check_placement(it).is_err())
}

pub fn set_run(document: Document, scope: &Scope, name: &str, run: bool) -> Result<Document, Failure> {
    let service = Service { run: Some(run), ..document.service(scope, name) };
    let changed = document.with_service(scope, name, &service);
    changed.map_err(|error| {
        Failure::new(Exit::Failed, printable(&format!("cannot place {name}: {error}"), 1000))
    })
}

/// Returns the settings that place the service on these nodes alone.
pub fn placed_on(
    mut document: Document,
    name: &str,
    nodes: &[&str],
    state: &ClusterStatements,
) -> Result<Document, Failure> {
    let (settings, members) = (document.lenient().0, state.nodes.keys().chain(state.silent.keys()));
    let others = members.filter(|id| !nodes.contains(&id.as_str()) && settings.assigns(id, name));
    let on = nodes.iter().map(|id| (Scope::Node((*id).into()), true));
    for (scope, run) in
        on.chain([(Scope::Cluster, false)]).chain(others.map(|id| (Scope::Node(id.clone()), false)))
    {
        document = set_run(document, &scope, name, run)?;
    }
    Ok(document)
}

/// A node that does not answer counts as control plane.
pub fn is_worker(state: &ClusterStatements, node_id: &str) -> bool {
    state
        .nodes
        .get(node_id)
        .and_then(|node| node.profiles.get("registry"))
        .is_some_and(|registry| !registry.run)
}

/// Returns whether the settings place the service on the node.
pub fn runs(settings: &Settings, state: &ClusterStatements, node_id: &str, name: &str) -> bool {
    match is_worker(state, node_id) {
        true => settings.assigns(node_id, name),
        false => settings.service_on(node_id, name).run != Some(false),
    }
}

/// Refuses settings that would leave a service's data behind. Those that record another home have named the loss.
pub(super) fn check(
    gateway: &Gateway,
    state: &ClusterStatements,
    documents: [&Document; 2],
) -> Result<(), Failure> {
    let is_placement = |key: &str| key.ends_with(".run") || key.starts_with("members.");
    if !documents[0].changes(documents[1]).iter().any(|change| is_placement(&change.key)) {
        return Ok(());
    }
    let (settings, [had, has]) = (documents.map(|it| it.lenient().0), documents.map(Document::homes));
    let mut services = survey(gateway, state).into_iter().filter(|(name, _)| had.get(name) == has.get(name));
    services.try_for_each(|(name, data)| match stranding(&name, &data, &settings, state) {
        None => Ok(()),
        Some((home, other)) => {
            let what = format!("cannot place {name} on {other}: its data is on {home}");
            let moved = suggest::command(&["service", "move", &name, "--to", &other]);
            let accepted = suggest::command(&["service", "accept", &name, "--node", &other]);
            let next = format!("take the data along with `{moved}`, or leave it behind with `{accepted}`");
            Err(Failure::new(Exit::Failed, printable(&what, 300)).next(printable(&next, 1000)))
        }
    })
}

/// Returns the home, and a node that the new settings would have run the service in its place.
fn stranding(
    name: &str,
    data: &OwnData,
    [before, after]: &[Settings; 2],
    state: &ClusterStatements,
) -> Option<(String, String)> {
    let home = data.home.as_ref().filter(|_| !data.is_home_gone)?;
    let mut others = state.nodes.keys().chain(state.silent.keys()).filter(|id| *id != home);
    let strands = |settings, id: &str| !runs(settings, state, home, name) && runs(settings, state, id, name);
    // Naming another node would have no effect on a service that runs only at home.
    let is_named = |id: &str| data.runs_only_at_home && after.assigns(id, name) && !before.assigns(id, name);
    let other = others.find(|id| is_named(id) || (strands(after, id) && !strands(before, id)))?;
    Some((home.clone(), other.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_nodes() -> ClusterStatements {
        let nodes = (1..=3).map(|last| (format!("node-10.0.0.{last}"), Default::default())).collect();
        ClusterStatements { nodes, ..ClusterStatements::default() }
    }

    #[test]
    fn settings_may_turn_a_service_off_or_keep_it_at_home_but_not_run_it_elsewhere() {
        const OFF: &str = "services.db.run = false\n";
        let on = |last: u8, run: bool| format!("node.'node-10.0.0.{last}'.services.db.run = {run}\n");
        for (before, after, is_exclusive, refused) in [
            (String::new(), OFF.to_owned(), true, None),
            (String::new(), OFF.to_owned() + &on(1, true), true, None),
            (String::new(), on(2, true), false, None),
            (String::new(), on(2, true), true, Some(2)),
            (String::new(), on(1, false), false, Some(2)),
            (on(3, true), OFF.to_owned() + &on(3, true), false, Some(3)),
            (OFF.to_owned(), OFF.to_owned() + &on(3, true), false, Some(3)),
            (on(1, false), on(1, false) + &on(2, false), false, None),
        ] {
            let mut data = OwnData::default();
            (data.home, data.runs_only_at_home) = (Some("node-10.0.0.1".into()), is_exclusive);
            let settings = [&before, &after].map(|text| Settings::parse(text).unwrap());
            let found = stranding("db", &data, &settings, &three_nodes()).map(|(_, other)| other);
            assert_eq!(found, refused.map(|last| format!("node-10.0.0.{last}")), "{before} to {after}");
            data.is_home_gone = true;
            assert_eq!(stranding("db", &data, &settings, &three_nodes()), None);
        }
    }

    #[test]
    fn a_node_that_a_label_or_its_own_table_names_beside_the_home_is_turned_off() {
        let text = "node.'node-10.0.0.3'.services.db.run = true\nlabel.eu.services.db.run = true";
        let members = [("eu".to_owned(), vec!["node-10.0.0.2".to_owned()])].into();
        let before = Document::parse(text, &Document::default()).unwrap().with_members(members);
        let (state, home) = (three_nodes(), "node-10.0.0.1");
        let after = placed_on(before, "db", &[home], &state).unwrap().lenient().0;
        assert_eq!(Vec::from_iter(state.nodes.keys().filter(|id| runs(&after, &state, id, "db"))), [home]);
        assert_eq!(after.members["eu"].len(), 1);
    }
}
