//! How far the nodes are with the settings: after `apply` and `revert`, and for `status`.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_config::settings::{Change, Document};
use orama_protocol::statement::{
    Body as _, ClusterStatements, Delivery, NetworkChange, STATEMENTS_PATH, SettingsInUse,
};
use serde_json::json;

use super::revision::Sent;
use super::{document, members, sequence};
use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::wait::Wait;
use crate::{suggest, text};

/// Of one value that a node reports.
const VALUE_CHARS: usize = 300;
const PAUSE: Duration = Duration::from_secs(1);
/// For the next node to finish: it may wait three minutes for one that is down and ten for a quorum, and then try and revert.
const NODE_LIMIT: Duration = Duration::from_secs(16 * 60);

/// Why nodes have not changed their network in this revision; those that were cut off come first.
pub fn failures(state: &ClusterStatements, sequence: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for failure in [NetworkChange::Reverted, NetworkChange::Stopped] {
        for (id, node) in &state.nodes {
            if node.settings.progress.is_some_and(|at| (at.sequence, at.network) == (sequence, failure)) {
                let problems = node.settings.problems.join("; ");
                lines.push(text::printable(&format!("{id}: {problems}"), 1000));
            }
        }
    }
    lines
}

/// Whether a node that answers has yet to get the latest settings, or to change its network.
pub fn is_under_way(state: &ClusterStatements) -> bool {
    let mut progress = state.nodes.values().filter_map(|node| node.settings.progress);
    let mut held = state.nodes.values().map(|node| node.held.get(Document::KIND));
    progress.any(|at| at.sequence < sequence(state) || at.network == NetworkChange::Pending)
        || held.any(|head| head.map_or(0, |head| head.sequence) < sequence(state))
}

/// Waits until the nodes that have the settings use their networks, or are removed.
pub fn follow(gateway: &Gateway, delivery: &Delivery, output: &Output) -> Result<(), Failure> {
    let reached = delivery.nodes.iter().filter(|(_, receipt)| receipt.has);
    // With the last line about each.
    let mut open: BTreeMap<&String, Option<String>> = reached.map(|(id, _)| (id, None)).collect();
    wait(gateway, delivery.sequence, |state| {
        if let Some(first) = failures(state, delivery.sequence).first() {
            let revert = suggest::command(&["config", "revert"]);
            return Err(Failure::new(Exit::Failed, format!("cannot change the network of {first}"))
                .next(format!("the other settings apply; correct the file, or run `{revert}`")));
        }
        open.retain(|id, said| {
            let Some(node) = state.nodes.get(*id) else { return state.silent.contains_key(*id) };
            !is_finished(id, &node.settings, delivery.sequence, said, output)
        });
        Ok(open.keys().map(|id| (*id).clone()).collect())
    })
}

/// Polls until `unfinished_nodes` names none. The gateway may be on a node that is cut off for a while.
pub fn wait(
    gateway: &Gateway,
    revision: u64,
    unfinished_nodes: impl FnMut(&ClusterStatements) -> Result<Vec<String>, Failure>,
) -> Result<(), Failure> {
    wait_while_kept(gateway, revision, |_| false, unfinished_nodes)
}

/// Like [`wait`]. A change that is only in applications' records is not replaced by later settings.
pub fn wait_for(
    gateway: &Gateway,
    sent: &Sent,
    unfinished_nodes: impl FnMut(&ClusterStatements) -> Result<Vec<String>, Failure>,
) -> Result<(), Failure> {
    wait_while_kept(gateway, sent.delivery.sequence, |_| !sent.has_settings, unfinished_nodes)
}

/// Like [`wait`], and it goes on after a later revision that `is_kept` accepts.
pub fn wait_while_kept(
    gateway: &Gateway,
    revision: u64,
    is_kept: impl Fn(&ClusterStatements) -> bool,
    mut unfinished_nodes: impl FnMut(&ClusterStatements) -> Result<Vec<String>, Failure>,
) -> Result<(), Failure> {
    let next_node = || Wait::up_to(NODE_LIMIT).every(PAUSE);
    let (mut open, mut wait) = (Vec::new(), next_node());
    loop {
        let read = gateway.poll(STATEMENTS_PATH);
        match read.and_then(|body| gateway::decode::<ClusterStatements>(STATEMENTS_PATH, &body)) {
            Ok(state) if sequence(&state) > revision && !is_kept(&state) => {
                return Err(unfinished("another revision has replaced them"));
            }
            Ok(state) => {
                let (began, now) = (std::time::Instant::now(), unfinished_nodes(&state)?);
                if now.is_empty() {
                    return Ok(());
                }
                // The caller may have followed a long step itself, such as a task.
                if now.len() < open.len() || began.elapsed() > NODE_LIMIT / 8 {
                    wait = next_node();
                }
                open = now;
            }
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(error.into_failure("the settings are stored, but cannot be followed")),
        }
        if !wait.again(&format!("waiting for the nodes to use revision {revision}")) {
            let id = open.first().map_or("a node", String::as_str);
            return Err(unfinished(&format!("{} does not use them yet", text::printable(id, 64))));
        }
    }
}

/// Prints each step of a node once.
fn is_finished(
    id: &str,
    in_use: &SettingsInUse,
    sequence: u64,
    said: &mut Option<String>,
    output: &Output,
) -> bool {
    // A node that is starting reports no progress.
    let Some(at) = in_use.progress.filter(|at| at.sequence == sequence) else { return false };
    let step =
        next_step(in_use).or_else(|| said.as_ref().map(|_| format!("uses network {}", in_use.network)));
    if let Some(step) = step.filter(|step| said.as_ref() != Some(step)) {
        output.progress(&text::printable(&format!("{id} {step}"), VALUE_CHARS));
        *said = Some(step);
    }
    at.network != NetworkChange::Pending
}

fn next_step(in_use: &SettingsInUse) -> Option<String> {
    let next = in_use.next_network.as_ref()?;
    Some(match in_use.progress.map(|at| at.network) {
        Some(NetworkChange::Pending) => format!("tries network {next} after the nodes with lower addresses"),
        _ => format!("tries network {next} at its next reboot"),
    })
}

fn unfinished(why: &str) -> Failure {
    Failure::new(Exit::Unfinished, format!("the settings are stored, but {why}")).next(format!(
        "nodes catch up by themselves; check with `{}` and `{}`",
        suggest::command(&["config", "status"]),
        suggest::command(&["service", "status"])
    ))
}

/// `ended` is the result of changing networks and services.
pub fn report(
    changes: &[Change],
    delivery: Option<Delivery>,
    verdict: &str,
    ended: Result<(), Failure>,
    output: &Output,
) -> Result<(), Failure> {
    let (sequence, nodes) = delivery.map(|delivery| (delivery.sequence, delivery.nodes)).unwrap_or_default();
    let missing = nodes.iter().filter(|(_, receipt)| !receipt.has).map(|(id, receipt)| {
        text::printable(&format!("  {id}: {}", receipt.problem.as_deref().unwrap_or_default()), VALUE_CHARS)
    });
    let missing: Vec<String> = missing.collect();
    let (have, all) = (nodes.len() - missing.len(), nodes.len());
    let summary = match sequence {
        0 => verdict.to_owned(),
        _ => format!("{verdict}: {have} of {all} nodes have revision {sequence}"),
    };
    let json = json!({ "sequence": sequence, "changes": changes, "nodes": nodes });
    output.answer(&json, &[vec![summary], missing].concat().join("\n"));
    ended?;
    if have == all {
        return Ok(());
    }
    Err(unfinished("not every node has them yet"))
}

pub fn status(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let state = &statement::state(gateway)?;
    let receipts =
        state.latest(Document::KIND).map(|latest| state.delivery(latest).nodes).unwrap_or_default();
    let (mut rows, mut notes, mut nodes) = (Vec::new(), Vec::new(), serde_json::Map::new());
    for (id, node) in &state.nodes {
        let (in_use, revision) =
            (&node.settings, node.held.get(Document::KIND).map_or(0, |head| head.sequence));
        let or = |value: &Option<String>, absent: &str| value.clone().unwrap_or_else(|| absent.into());
        let row = [
            id.clone(),
            revision.to_string(),
            in_use.network.clone(),
            in_use.update_channel.clone(),
            or(&in_use.update_window, "always"),
            or(&in_use.update_url, "peers only"),
        ];
        rows.push(row.iter().map(|cell| text::printable(cell, VALUE_CHARS)).collect());
        let behind = receipts.get(id).and_then(|receipt| receipt.problem.clone());
        let next = next_step(in_use);
        let said = behind.iter().chain(&next).chain(&in_use.problems);
        notes.extend(said.map(|note| format!("{id}: {note}")));
        nodes.insert(id.clone(), json!({ "sequence": revision, "in_use": in_use, "problem": behind }));
    }
    for (id, why) in &state.silent {
        notes.push(format!("{id}: {why}"));
        nodes.insert(id.clone(), json!({ "sequence": null, "in_use": null, "problem": why }));
    }
    let signed = document(state)?;
    // Without the gateway's list of nodes, the rest is still worth showing.
    let relabelled = members(&signed, gateway).map(|now| signed.changes(&signed.clone().with_members(now)));
    let relabelled = relabelled.unwrap_or_default();
    notes.extend(
        relabelled.iter().map(|change| format!("labels have changed; apply the settings again: {change}")),
    );
    let table = text::table(&["NODE", "REVISION", "NETWORK", "CHANNEL", "WINDOW", "UPDATE URL"], &rows);
    let head =
        [format!("the cluster's settings are at revision {}", sequence(state)), table.trim_end().to_owned()];
    let lines: Vec<String> =
        head.into_iter().chain(notes.iter().map(|note| text::printable(note, 1000))).collect();
    output.answer(
        &json!({ "sequence": sequence(state), "nodes": nodes, "relabelled": relabelled }),
        &lines.join("\n"),
    );
    Ok(())
}
