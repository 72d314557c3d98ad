//! Renders the state of OS updates for `orama node update`, `orama node status` and `orama monitor report`.

use orama_protocol::agent::Status;
use orama_protocol::gateway::{FleetReport, NodeReport, RolloutRelease, RolloutReport};
use orama_protocol::states::NodeRole;
use orama_protocol::update::{Progress, Release, RolledBack, UpdateState, UpdateStatus};
use serde_json::{Value, json};

use crate::output::on_this_cluster;
use crate::suggest;
use crate::text::{self, printable, size, span};

/// Longest word or sentence of a node that is shown, in characters.
const WORDS: usize = 300;

/// Said of a node whose update actor did not answer in time for the status.
pub const UNREPORTED: &str = "it has not reported the state of its update";

/// The newest release that any node knows.
pub fn newest(report: &FleetReport) -> Option<&Release> {
    let known = report.nodes.iter().filter_map(|node| node.os_update.as_ref()?.newest.as_ref());
    known.max_by_key(|release| release.sequence)
}

pub fn json(node_id: &str, version: &str, update: &Option<UpdateStatus>) -> Value {
    json!({ "node_id": node_id, "version": version, "os_update": update })
}

/// `fetching 1.1.0, 40 %, 2m 3s left: no source answers`
pub fn line(update: &UpdateStatus) -> String {
    let target = update.target.as_ref().map_or_else(|| "a release".to_owned(), version);
    let mut said = match update.state {
        UpdateState::Idle => match (&update.rolled_back, &update.newest) {
            (Some(back), _) if back.is_by_owner() => {
                format!("rolled back from {} by the owner", version(&back.release))
            }
            (Some(back), _) => format!("rolled back from {}", version(&back.release)),
            (None, Some(newest)) => format!("newest known is {}", version(newest)),
            (None, None) => "no release known".to_owned(),
        },
        UpdateState::Checking => "checking for a release".to_owned(),
        UpdateState::Fetching => format!("fetching {target}"),
        UpdateState::Verifying => format!("verifying {target} on disk"),
        UpdateState::Ready => format!("{target} is ready for the next reboot"),
        UpdateState::Trial => format!("{target} is on trial"),
        UpdateState::Paused => "paused".to_owned(),
        UpdateState::Unknown => "in a state that this CLI does not know".to_owned(),
    };
    if let (UpdateState::Fetching, Some(progress)) = (update.state, &update.progress) {
        said.push_str(&format!(", {} %", percent(progress)));
        if let Some(seconds) = progress.seconds_left {
            said.push_str(&format!(", {} left", span(seconds)));
        }
    }
    if let Some(why) = &update.why {
        said.push_str(&format!(": {}", on_this_cluster(&printable(why, WORDS))));
    }
    said
}

fn version(release: &Release) -> String {
    printable(&release.version, 32)
}

fn percent(progress: &Progress) -> u64 {
    progress.chunks_done.min(progress.chunks).saturating_mul(100) / progress.chunks.max(1)
}

/// Like [`line`], with progress rounded to 10 %, so that following an update prints few lines.
pub fn step(node: &NodeReport) -> String {
    let Some(mut update) = node.os_update.clone() else {
        let phase = printable(&node.phase, 32);
        let detail = printable(&node.detail, WORDS);
        return if phase.is_empty() || !node.reachable { format!("unreachable: {detail}") } else { phase };
    };
    if let Some(progress) = &mut update.progress {
        let tenths = percent(progress) / 10;
        *progress = Progress { chunks_done: tenths, chunks: 10, ..Progress::default() };
    }
    let said = line(&update);
    if node.healthy { said } else { format!("{}; {said}", printable(&node.phase, 32)) }
}

pub fn table(nodes: &[NodeReport]) -> String {
    let row = |node: &NodeReport| {
        let said = match &node.os_update {
            Some(update) => line(update),
            None if node.reachable => UNREPORTED.to_owned(),
            None => format!("unreachable: {}", printable(&node.detail, WORDS)),
        };
        let runs = if node.version.is_empty() { "-".to_owned() } else { printable(&node.version, 32) };
        let state = node.os_update.as_ref().map_or("-", |update| update.state.name());
        vec![printable(&node.node_id, 64), runs, state.to_owned(), said]
    };
    text::table(&["NODE", "VERSION", "STATE", "UPDATE"], &nodes.iter().map(row).collect::<Vec<_>>())
}

/// The progress of the gateway's rollouts.
pub fn rollout(report: &RolloutReport) -> String {
    let mut said = String::new();
    for release in &report.releases {
        let RolloutRelease { updated, failed, down, of, .. } = release;
        let version = printable(&release.version, 32);
        said.push_str(&format!(
            "{version}: {updated} of {of} nodes updated, {down} rebooting, {failed} failed\n"
        ));
        if let Some(why) = &release.stopped {
            let why = printable(why, 2 * WORDS);
            said.push_str(&format!(
                "{version} is stopped: {why}; to continue, run `orama node update --allow {version}`\n"
            ));
        }
    }
    said.push_str(match (report.paused, said.is_empty()) {
        (true, _) => "updates are paused; to resume, run `orama node update --all --resume`\n",
        (false, true) => "no node is waiting to reboot into a new release\n",
        (false, false) => "",
    });
    on_this_cluster(&said)
}

/// Nodes that do not run the newest release, each with the reason, for the fleet report.
pub fn behind(report: &FleetReport) -> String {
    let Some(newest) = newest(report) else { return String::new() };
    let late = report.nodes.iter().filter(|node| {
        node.role == NodeRole::Agent && !node.version.is_empty() && node.version != newest.version
    });
    let said = late.map(|node| {
        let why = node.os_update.as_ref().map_or_else(|| UNREPORTED.to_owned(), line);
        let (id, runs) = (printable(&node.node_id, 64), printable(&node.version, 32));
        format!("{id} runs {runs}, not {}: {why}\n", version(newest))
    });
    said.collect()
}

/// The details of one node's update.
pub fn whole(node_id: &str, status: &Status) -> String {
    let runs = format!("{node_id} runs {}", printable(&status.version, 32));
    let Some(update) = &status.os_update else {
        return format!("{runs}\n  {UNREPORTED}\n");
    };
    let mut shown = format!("{runs}\n  {}\n", line(update));
    if let Some(progress) = &update.progress {
        let (fetched, saved) = (size(progress.fetched_bytes), size(progress.saved_bytes));
        shown.push_str(&format!("  {fetched} fetched, {saved} reused from the running release\n"));
        for source in &progress.sources {
            let out = source.left_out.as_ref();
            let out =
                out.map_or_else(String::new, |why| format!(", no longer used: {}", printable(why, WORDS)));
            shown.push_str(&format!("  {} from {}{out}\n", size(source.bytes), printable(&source.from, 100)));
        }
    }
    if let Some(seconds) = update.checked_seconds_ago {
        shown.push_str(&format!("  checked for releases {} ago\n", span(seconds)));
    }
    if let Some(error) = update.server.as_ref().and_then(|server| server.error.as_ref()) {
        shown.push_str(&format!("  cannot use the update server: {}\n", printable(error, WORDS)));
    }
    if let Some(back) = &update.rolled_back {
        shown.push_str(&failed_boots(node_id, back));
    }
    shown
}

fn failed_boots(node_id: &str, back: &RolledBack) -> String {
    let mut shown = format!(
        "  to retry it, run `{}`\n",
        suggest::command(&["node", "update", node_id, "--to", &version(&back.release)])
    );
    for (boot, number) in back.boots.iter().zip(1..) {
        shown.push_str(&format!("  boot {number} ended in phase {}\n", printable(&boot.phase, 32)));
        for last in &boot.last_lines {
            shown.push_str(&format!("    | {}\n", printable(last, WORDS)));
        }
    }
    shown
}
