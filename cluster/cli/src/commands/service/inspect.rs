//! The `orama service` commands that change nothing: status, the profile, and the refusals of all nodes as one patch.

use std::collections::BTreeMap;

use orama_policy::{Call, Observed, Shape, Verdict, patch};
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::refusals::{REFUSAL_KINDS_MAX, Refusals};
use serde_json::json;

use super::{Cluster, ProfileFile};
use crate::clients::gateway;
use crate::commands::config;
use crate::commands::config::services::release_profile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::{printable, printable_lines, table};

pub fn status(cluster: &Cluster, only: Option<&str>, output: &Output) -> Result<(), Failure> {
    only.map(|name| cluster.holders(name)).transpose()?;
    let (state, sequence) = (&cluster.state, config::sequence(&cluster.state));
    let mut services = BTreeMap::<&str, BTreeMap<&str, ProfileInUse>>::new();
    let mut unknown = state.silent.clone();
    for (id, node) in &state.nodes {
        if node.profiles.is_empty() {
            unknown.insert(id.clone(), "it reports no profiles yet".into());
        }
        for (name, in_use) in node.profiles.iter().filter(|(name, _)| only.is_none_or(|only| only == *name)) {
            let change = if config::revision::is_current(state, name, in_use) {
                in_use.change
            } else {
                ProfileChange::Waiting
            };
            services.entry(name).or_default().insert(id, ProfileInUse { change, ..in_use.clone() });
        }
    }
    let rows = services.iter().flat_map(|(name, nodes)| nodes.iter().map(move |(id, it)| row(name, id, it)));
    let head = ["SERVICE", "NODE", "RUNS", "MODE", "REVISION", "ROLLOUT", "DETAIL"];
    let mut human = table(&head, &rows.collect::<Vec<_>>());
    human.extend(unknown.iter().map(|(id, why)| printable(&format!("{id}: {why}"), 300) + "\n"));
    output.answer(&json!({ "sequence": sequence, "services": services, "unknown": unknown }), &human);
    Ok(())
}

fn row(name: &str, id: &str, in_use: &ProfileInUse) -> Vec<String> {
    let runs = if in_use.run {
        "yes"
    } else if in_use.is_standby {
        "standby"
    } else {
        "no"
    };
    let revision = in_use.revision.as_deref().unwrap_or("release");
    let detail = in_use.detail.as_deref().unwrap_or_default();
    let cells = [name, id, runs, in_use.mode.as_str(), revision, in_use.change.as_str(), detail];
    cells.map(|cell| printable(cell, 300)).to_vec()
}

pub fn profile(cluster: &Cluster, name: &str, shipped: bool, output: &Output) -> Result<(), Failure> {
    let holders = cluster.holders(name)?;
    let id = holders[0].0;
    let release = release_profile(&cluster.gateway, id, name)?;
    let service = config::signed(&cluster.state)?.lenient().0.service_on(id, name);
    let revised = service.profile.as_ref().filter(|_| !shipped && service.base == Some(release.sha256()));
    let revision = revised.and_then(|_| service.resolve(&release, &cluster.state.cluster).ok()?.revision);
    if let Some((other, _)) = holders.iter().find(|(_, in_use)| !shipped && in_use.revision != revision) {
        let text = format!("{other} does not use this profile; see `orama service status {name}`");
        output.warning(&printable(&text, 300));
    }
    let text = revised.unwrap_or(&release.text);
    let json = json!({ "service": name, "revision": revision, "base": release.sha256(), "text": text });
    output.answer(&json, &printable_lines(text));
    Ok(())
}

/// Rules are written here from the numbers of the calls; no text of a node gets into the patch.
pub fn refusals(cluster: &Cluster, file: &ProfileFile<'_>, output: &Output) -> Result<(), Failure> {
    let (name, holders) = (&file.name, cluster.holders(&file.name)?);
    let policy = file.parse(&release_profile(&cluster.gateway, holders[0].0, name)?)?;
    let mut missing = cluster.state.silent.clone();
    missing.retain(|id, _| cluster.selected.contains(id));
    let (mut merged, mut nodes) = (BTreeMap::<Shape, Observed>::new(), BTreeMap::new());
    for (done, (id, _)) in holders.iter().enumerate() {
        output.bar(done, holders.len(), "nodes");
        let path = format!("/v1/node/refusals?node_id={id}&service={name}");
        let answer = match cluster.gateway.get(&path).and_then(|it| gateway::decode::<Refusals>(&path, &it)) {
            Ok(answer) => answer,
            Err(error) => {
                missing.insert((*id).clone(), orama_failure::chain(&error));
                continue;
            }
        };
        if let Some(calls) = answer.unlisted.get(name) {
            missing.insert((*id).clone(), format!("its list is full, and lacks {calls} calls"));
        }
        let mut kinds = 0;
        for refusal in answer.refusals.iter().filter(|it| it.service == *name).take(REFUSAL_KINDS_MAX) {
            let call = Call::new(refusal.number, refusal.args);
            if matches!(policy.seccomp.judge(&call), Verdict::Refused { .. } | Verdict::Foreign) {
                let seen = merged.entry(call.shape()).or_insert(Observed { call, count: 0 });
                seen.count = seen.count.saturating_add(refusal.count);
                kinds += 1;
            }
        }
        nodes.insert(printable(id, 64), kinds);
    }
    let patch = patch(&policy, &merged.into_values().collect::<Vec<_>>());
    // A node that saw more than the others may be compromised.
    let counts = nodes.iter().filter(|(_, kinds)| **kinds > 0);
    counts.for_each(|(id, kinds)| {
        output.progress(&format!("{id}: kinds of calls outside the profile: {kinds}"))
    });
    let human = if patch.is_empty() {
        output
            .progress(&format!("nothing to add: the profile allows all that {} nodes recorded", nodes.len()));
        String::new()
    } else {
        // The file that this is appended to may lack its last newline.
        format!("\n{patch}")
    };
    output.answer(&json!({ "service": name, "nodes": nodes, "missing": missing, "patch": patch }), &human);
    let Some((id, why)) = missing.first_key_value() else { return Ok(()) };
    let what = format!("the patch may be incomplete: {id}: {why}");
    Err(Failure::new(Exit::Unfinished, printable(&what, 500))
        .next("apply it in audit mode, and merge again when every node answers"))
}
