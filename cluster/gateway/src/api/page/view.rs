//! HTML of the fleet overview and of the forms. maud escapes all text from nodes and callers.
//! The script refreshes the elements marked `data-live`; each page has a fixed number of them.

use maud::{DOCTYPE, Html, html};
use orama_protocol::alarms::runbook_hint;
use orama_protocol::cluster::ClusterInfo;
use orama_protocol::errors::ErrorCode;
use orama_protocol::fleet::{COLUMNS, is_well, nodes, row, span, verdict};
use orama_protocol::gateway::{Alarm, Decision, FleetReport, LeaveWait, NodeReport, OperatorRole};
use orama_protocol::roles::NodeRole;
use orama_protocol::states::AlarmKind;
use orama_protocol::troubles::{self, Kind};
use orama_protocol::update::UpdateState;

use crate::registry::Operator;

/// `cluster` is `None` for callers who are not signed in.
pub fn frame(cluster: Option<&ClusterInfo>, content: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { @if let Some(cluster) = cluster { (cluster.name) " · " } "OramaOS fleet" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/page/style.css";
                script src="/page/script.js" defer {}
            }
            body {
                header {
                    a href="/" {
                        "OramaOS fleet"
                        @if let Some(cluster) = cluster { " / " strong title={ "Cluster id " (cluster.id) } { (cluster.name) } }
                    }
                }
                main { p #notice role="alert" {} (content) }
            }
        }
    }
}

pub fn sign_in(problem: &str) -> Html {
    html! {
        h1 { "Sign in" }
        p.bad role="alert" { (problem) }
        form.card method="post" action="/page/sign-in" {
            label { "API key" input name="key" type="password" autocomplete="current-password" required autofocus; }
            button { "Sign in" }
            button #wallet type="button" hidden { "Sign in with your wallet" }
        }
        p { (with_code("`orama operator key add NAME --role read` creates a read-only key.")) }
    }
}

pub fn failure(message: &str, code: ErrorCode) -> Html {
    html! {
        h1.bad { "The request failed" }
        p #problem { (with_code(message)) }
        p #next { "Next: " (with_code(code.next_step())) }
        a href="/" { "Back to the fleet" }
    }
}

pub fn home(operator: &Operator, report: &FleetReport, filter: &str, activity: &Html) -> Html {
    html! {
        div data-live { (summary(operator, report)) }
        form #filter role="search" {
            label { "Filter nodes" input name="q" type="search" value=(filter) placeholder="Name, address, label or state"; }
            noscript { button { "Apply" } }
        }
        div data-live { (table(report, filter)) }
        div data-live { (activity) }
        (footer(operator))
    }
}

pub fn footer(operator: &Operator) -> Html {
    html! {
        noscript { p { "Without JavaScript this page does not update itself: reload it." } }
        form method="post" action="/page/sign-out" {
            button { "Sign out" } "Signed in as " (operator.name) ", role " (operator.role.name())
        }
    }
}

pub fn summary(operator: &Operator, report: &FleetReport) -> Html {
    let mut problems = troubles::of(report);
    let is_calm = problems.is_empty();
    problems.retain(|(kind, _)| !kind.is_alarm());
    html! {
        h1.good[is_calm].bad[!is_calm] { (with_code(&verdict(report))) }
        @if let Some(sites) = orama_protocol::sites::verdict(&report.sites) { p.faint { (sites) } }
        @for data in &report.data_nodes { p.faint { (data.line()) } }
        @for age in &report.release_ages { p.card[age.old].faint[!age.old] { (age.line()) } }
        section aria-label="Needs attention" {
            @for each in &report.alarms { (alarm(operator, each)) }
            @for need in troubles::needs_in(report, &problems) { p.card { strong { (need.what) } br; (with_code(&need.next)) } }
            @if report.rollout.as_ref().is_some_and(|rollout| rollout.paused) { p.card { "Updates are paused." } }
        }
    }
}

pub fn table(report: &FleetReport, filter: &str) -> Html {
    let shown: Vec<_> = nodes(report).filter(|node| matches(node, filter)).collect();
    let all = nodes(report).count();
    let columns = [&[COLUMNS[0], "ADDRESS"][..], &COLUMNS[1..], &["UPDATE", "LAST SEEN"]].concat();
    html! {
        table {
            thead { tr { @for name in columns { th scope="col" { (name) } } } }
            tbody { @for node in &shown { (line(node, &report.at)) } }
        }
        p.faint {
            @if shown.len() < all { "Showing " (shown.len()) " of " (all) " nodes. " }
            "As of " time { (report.at) }
        }
    }
}

/// Every word of the filter must start a word of the node's row, so that `healthy` does not match `unhealthy`.
/// Parts of an id or a name match anywhere.
fn matches(node: &NodeReport, filter: &str) -> bool {
    let [name, state, _, version, ..] = row(node);
    let names = format!("{name} {}", node.public_ip).to_lowercase();
    let unhealthy = (!is_well(node)).then(|| "unhealthy".to_owned());
    let role = NodeRole::worker_if(node.worker).as_str().to_owned();
    let words = [&state, &version, &role]
        .into_iter()
        .chain(&unhealthy)
        .chain(&node.labels)
        .chain(&node.unhealthy_services);
    let words: Vec<_> = words.map(|word| word.to_lowercase()).collect();
    let is_found = |wanted: &str| names.contains(wanted) || words.iter().any(|word| word.starts_with(wanted));
    filter.to_lowercase().split_whitespace().all(is_found)
}

pub fn alarm(operator: &Operator, alarm: &Alarm) -> Html {
    html! {
        .card.alarm {
            p { strong { "Alarm: " } (with_code(&alarm.text)) br; (runbook_hint(alarm.kind.as_str())) }
            @if operator.role == OperatorRole::Own && troubles::of_alarm(alarm).0 == Kind::Key {
                form method="post" action={ "/page/approve/" (alarm.node_id) } {
                    @if alarm.kind == AlarmKind::Held {
                        input type="hidden" name="address" value=[&alarm.address];
                        button { "It was me: approve" }
                    }
                    a.button.danger href={ "/page/revoke/" (alarm.node_id) } { "Revoke…" }
                }
            }
        }
    }
}

fn line(node: &NodeReport, now: &str) -> Html {
    let [name, cells @ ..] = row(node);
    let update = node.os_update.as_ref().filter(|update| update.state != UpdateState::Idle);
    html! {
        tr.bad[!is_well(node)] {
            th scope="row" {
                a href={ "/page/node/" (node.node_id) } { (name) }
                @for label in &node.labels { " " small.faint { (label) } }
            }
            td data-name="ADDRESS" { span { (node.public_ip) br; small.faint { "mesh " (node.wg_ip) } } }
            @for (cell, name) in cells.iter().zip(&COLUMNS[1..]) { td data-name=(name) { (format!("{cell:.300}")) } }
            td data-name="UPDATE" { @if let Some(update) = update { (update) } @else { "-" } }
            td data-name="LAST SEEN" { (last_seen(node, now)) }
        }
    }
}

pub fn last_seen(node: &NodeReport, now: &str) -> Html {
    match &node.last_seen {
        _ if node.reachable => html! { "now" },
        Some(seen) => ago(seen, now),
        None => html! { "unknown" },
    }
}

/// Shows how long ago an RFC 3339 time was. `now` is the gateway's time, as the browser's clock may be wrong.
pub fn ago(then: &str, now: &str) -> Html {
    let seconds = |time: &str| time.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_second);
    match seconds(now).zip(seconds(then)).map(|(now, then)| u64::try_from(now - then).unwrap_or(0)) {
        Some(age) => html! { time datetime=(then) title=(then) { (span(age)) " ago" } },
        None => html! { "unknown" },
    }
}

pub fn revoke(node_id: &str, cluster: &str, statement: Option<String>) -> Html {
    html! {
        h1 { "Revoke " (node_id) " from " (cluster) "?" }
        p { "Its key shares are deleted and every peer drops it. Afterwards only a recovery key can unlock its data." }
        form.card method="post" {
            label { "Type " (node_id) " to confirm" input name="confirm" autocomplete="off" required autofocus; }
            @if let Some(statement) = statement {
                pre #statement { (statement) }
                label { "The owner's signature over this text" input name="signature" autocomplete="off" required; }
                button #wallet type="button" hidden { "Sign with your wallet" }
            }
            button.danger { "Revoke permanently" }
            a href="/" { "Cancel" }
        }
    }
}

pub fn decision(Decision { status, node_id, guardians }: &Decision, unreachable: &[LeaveWait]) -> Html {
    html! {
        h1 { (node_id) " is " (status) }
        ul { @for guardian in guardians { li.bad[!guardian.done] { (guardian.node_id) ": " (guardian.answer) } } }
        @for node in unreachable { p.bad { (node.node_id) " is unreachable, and drops it when it is back" } }
        a href="/" { "Back to the fleet" }
    }
}

/// Text in backticks is a command.
pub fn with_code(text: &str) -> Html {
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_needs_every_word_and_tells_healthy_from_unhealthy() {
        let node = NodeReport {
            node_id: "node-10.0.0.2".into(),
            name: Some("berlin".into()),
            labels: vec!["EU".into()],
            reachable: true,
            phase: "degraded".into(),
            unhealthy_services: vec!["rqlite".into()],
            ..NodeReport::default()
        };
        for filter in ["", " eu  BERL ", "0.0.2", "unhealthy", "degr rqlite", "control"] {
            assert!(matches(&node, filter), "{filter}");
        }
        for filter in ["healthy", "worker", "eu lisbon", ".*"] {
            assert!(!matches(&node, filter), "{filter}");
        }
    }
}
