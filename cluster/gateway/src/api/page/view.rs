//! The fleet page's HTML. maud escapes all that nodes and callers say.

use maud::{DOCTYPE, Markup, html};
use orama_protocol::fleet::{COLUMNS, is_well, nodes, row, verdict};
use orama_protocol::gateway::{Alarm, Decision, FleetReport, NodeReport, OperatorRole};
use orama_protocol::troubles::{self, Kind};
use orama_protocol::update::UpdateState;

use crate::registry::Operator;

pub fn frame(content: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "OramaOS fleet" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/page/style.css";
                script src="/page/script.js" defer {}
            }
            body {
                header { a href="/" { "OramaOS fleet" } }
                main { p #notice role="alert" {} (content) }
            }
        }
    }
}

pub fn sign_in(problem: &str) -> Markup {
    html! {
        h1 { "Sign in" }
        p.bad role="alert" { (problem) }
        form.card method="post" action="/page/sign-in" {
            label { "API key" input name="key" type="password" autocomplete="current-password" required autofocus; }
            button { "Sign in" }
            button #wallet type="button" hidden { "Sign in with your wallet" }
        }
        p { (with_code("`orama operator key add NAME --role read` makes a key that can only look.")) }
    }
}

pub fn failure(message: &str) -> Markup {
    html! { h1.bad { "That did not work" } p { (with_code(message)) } a href="/" { "Back to the fleet" } }
}

pub fn home(operator: &Operator, report: &FleetReport) -> Markup {
    html! {
        #fleet { (fleet(operator, report)) }
        noscript { p { "Without JavaScript this page does not update itself: reload it." } }
        form method="post" action="/page/sign-out" {
            button { "Sign out" } "Signed in as " (operator.name) ", role " (operator.role.name())
        }
    }
}

/// Always these four parts: the script replaces those that changed.
pub fn fleet(operator: &Operator, report: &FleetReport) -> Markup {
    let mut there = troubles::of(report);
    let is_calm = there.is_empty();
    there.retain(|(kind, _)| !kind.is_alarm());
    html! {
        h1.good[is_calm].bad[!is_calm] { (with_code(&verdict(report))) }
        section aria-label="Needs attention" {
            @for alarm in &report.alarms {
                .card.alarm {
                    p { strong { "Alarm: " } (with_code(&alarm.text)) }
                    @if operator.role == OperatorRole::Own && troubles::of_alarm(alarm).0 == Kind::Key { (answers(alarm)) }
                }
            }
            @for need in troubles::needs(&there) { p.card { strong { (need.what) } br; (with_code(&need.next)) } }
            @if report.rollout.as_ref().is_some_and(|rollout| rollout.paused) { p.card { "Updates are paused." } }
        }
        table {
            thead { tr { @for name in COLUMNS.iter().chain(&["UPDATE"]) { th scope="col" { (name) } } } }
            tbody { @for node in nodes(report) { (line(node)) } }
        }
        p.faint { "As of " time { (report.at) } }
    }
}

fn answers(alarm: &Alarm) -> Markup {
    html! {
        form method="post" action={ "/page/approve/" (alarm.node_id) } {
            @if alarm.kind == "held" {
                input type="hidden" name="address" value=[&alarm.address];
                button { "It was me: approve" }
            }
            a.button.danger href={ "/page/revoke/" (alarm.node_id) } { "Revoke…" }
        }
    }
}

fn line(node: &NodeReport) -> Markup {
    let [name, cells @ ..] = row(node);
    let update = node.os_update.as_ref().filter(|update| update.state != UpdateState::Idle);
    html! {
        tr.bad[!is_well(node)] {
            th scope="row" { (name) @for label in &node.labels { " " small.faint { (label) } } }
            @for (cell, name) in cells.iter().zip(&COLUMNS[1..]) { td data-name=(name) { (format!("{cell:.300}")) } }
            td data-name="UPDATE" { @if let Some(update) = update { (update) } @else { "-" } }
        }
    }
}

pub fn revoke(node_id: &str, statement: Option<String>) -> Markup {
    html! {
        h1 { "Revoke " (node_id) "?" }
        p { "The shares of its key are deleted and every peer drops it. Only a recovery key opens its data after that." }
        form.card method="post" {
            label { "Type " (node_id) " to confirm" input name="confirm" autocomplete="off" required autofocus; }
            @if let Some(statement) = statement {
                pre #statement { (statement) }
                label { "The owner's signature over this text" input name="signature" autocomplete="off" required; }
                button #wallet type="button" hidden { "Sign with your wallet" }
            }
            button.danger { "Revoke for good" }
            a href="/" { "Cancel" }
        }
    }
}

pub fn decision(Decision { status, node_id, guardians }: &Decision) -> Markup {
    html! {
        h1 { (node_id) " is " (status) }
        ul { @for guardian in guardians { li.bad[!guardian.done] { (guardian.node_id) ": " (guardian.answer) } } }
        a href="/" { "Back to the fleet" }
    }
}

/// What stands in backticks is a command.
fn with_code(text: &str) -> Markup {
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}
