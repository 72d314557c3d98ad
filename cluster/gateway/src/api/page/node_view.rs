//! HTML of one node: services, resources, guardians, update and logs.

use bytesize::ByteSize;
use maud::{Html, html};
use orama_protocol::agent::{ServiceStatus, Status};
use orama_protocol::alarms::runbook_hint;
use orama_protocol::fleet::{is_well, key, profile, row, span};
use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_protocol::logs::{GREP_LIMIT_BYTES, LogExcerpt, LogQuery};
use orama_protocol::metrics::ServiceMetrics;
use orama_protocol::peers::CustodyHolder;

use super::node::Details;
use super::view;
use crate::registry::Operator;

const SERVICE_COLUMNS: [&str; 8] =
    ["STATE", "PROFILE", "UP", "RESTARTS", "MEMORY", "CPU TIME", "DISK", "DETAIL"];

pub fn show(
    operator: &Operator,
    report: &FleetReport,
    node: &NodeReport,
    details: &Details,
    query: &LogQuery,
) -> Html {
    let [name, state, ..] = row(node);
    let status = details.status.as_ref().ok();
    html! {
        div data-live {
            h1 { (name) " " span.good[is_well(node)].bad[!is_well(node)] { (state) } }
            p.faint {
                "Last seen " (view::last_seen(node, &report.at)) " · public address " (node.public_ip)
                " · mesh address " (node.wg_ip)
                @if !node.labels.is_empty() { " · labels " (node.labels.join(", ")) }
            }
            section aria-label="Needs attention" {
                @for alarm in report.alarms.iter().filter(|alarm| alarm.node_id == node.node_id) { (view::alarm(operator, alarm)) }
                @match &details.status {
                    Ok(status) => {
                        p.card { (status.reason) }
                        @for text in &status.alarms {
                            p.card.alarm { (text) @if let Some(name) = status.alarm_name(text) { br; (runbook_hint(name)) } }
                        }
                    }
                    Err(why) => p.card { (why) }
                }
            }
            @if let Some(status) = status { (services(status, &details.metrics)) }
            .panels {
                @if let Some(status) = status { (resources(status)) }
                (guardians(report, node, status))
                @if status.is_some() { (update(node)) }
            }
        }
        h2 { "Logs" }
        (log_filter(status, query))
        div data-live {
            @match &details.log {
                Ok(excerpt) => (log(excerpt)),
                Err(why) => p.bad { "Cannot read the log: " (why) }
            }
        }
        (view::footer(operator))
    }
}

fn services(status: &Status, metrics: &ServiceMetrics) -> Html {
    let cells = |name: &str, service: &ServiceStatus| {
        let metric = |metric| metrics.of_service(metric, name);
        let limit =
            metric("disk_limit_bytes").map(|limit| format!(" of {}", ByteSize(limit))).unwrap_or_default();
        [
            Some(service.state.to_string()),
            Some(profile(&service.seccomp, service.revision.as_deref())),
            service.uptime_seconds.map(span),
            Some(service.restarts.to_string()),
            metric("memory_bytes").map(|bytes| ByteSize(bytes).to_string()),
            metric("cpu_seconds_total").map(span),
            metric("disk_bytes").map(|used| ByteSize(used).to_string() + &limit),
            [&service.reason, &service.message].into_iter().find(|text| !text.is_empty()).cloned().or_else(
                || {
                    service
                        .last_restart
                        .as_ref()
                        .map(|last| format!("restarted at {}: {}", last.at, last.cause))
                },
            ),
        ]
    };
    html! {
        h2 { "Services" }
        table {
            thead { tr { @for name in ["SERVICE"].iter().chain(&SERVICE_COLUMNS) { th scope="col" { (name) } } } }
            tbody {
                @for (name, service) in &status.services {
                    tr.bad[!service.healthy] {
                        th scope="row" { (name) @if !service.healthy { " " small { "unhealthy" } } }
                        @for (cell, column) in cells(name, service).iter().zip(SERVICE_COLUMNS) {
                            td data-name=(column) { (format!("{:.300}", cell.as_deref().unwrap_or("-"))) }
                        }
                    }
                }
            }
        }
    }
}

fn resources(status: &Status) -> Html {
    html! {
        section {
            h2 { "Resources" }
            dl {
                dt { "Uptime" } dd { (span(status.uptime_seconds)) }
                dt { "Data volume" }
                dd {
                    @if let Some(percent) = status.disk_percent {
                        meter max="100" high="75" optimum="0" value=(percent) aria-hidden="true" {} " " (percent) "% full"
                    } @else if status.is_locked() { "locked" } @else { "unknown" }
                }
                dt { "Agent memory" } dd { (ByteSize(status.agent.rss_bytes)) }
                dt { "Secure Boot" } dd { @if status.secure_boot { "on" } @else { "off" } }
                @for (name, value) in [("TPM", &status.tpm), ("Clock", &status.clock)] {
                    @if !value.is_empty() { dt { (name) } dd { (value) } }
                }
            }
        }
    }
}

fn guardians(report: &FleetReport, node: &NodeReport, status: Option<&Status>) -> Html {
    let custody = status.and_then(|status| status.custody.as_ref());
    let unlock = status.filter(|status| status.is_locked()).and_then(|status| status.unlock.as_ref());
    let holder = |holder: &CustodyHolder| {
        let known = report.nodes.iter().find(|node| node.wg_ip == holder.wg_ip);
        let problem = match known {
            _ if holder.lost => Some("share lost"),
            Some(node) if node.reachable => None,
            Some(_) => Some("unreachable"),
            None => Some("not a member"),
        };
        let name = known.and_then(|node| node.name.as_ref()).unwrap_or(&holder.node_id);
        html! { li.bad[problem.is_some()] { (name) @if let Some(problem) = problem { ": " (problem) } } }
    };
    html! {
        section {
            h2 { "Guardians" }
            dl {
                dt { "Key" } dd { (node.custody.as_ref().map_or_else(|| "not reported yet".into(), key)) }
                @if let Some(custody) = custody {
                    dt { "Reshare" }
                    dd { (custody.state) ", generation " (custody.generation) @if let Some(why) = &custody.why { ": " (why) } }
                    @if !custody.holders.is_empty() { dt { "Held by" } dd { ul { @for each in &custody.holders { (holder(each)) } } } }
                }
                @if let Some(unlock) = unlock {
                    dt { "Unlock" }
                    dd {
                        (unlock.good) " of " (unlock.needed) " shares"
                        ul { @for guardian in &unlock.guardians { li { (guardian.node_id) ": " (guardian.answer) " " (guardian.detail) } } }
                    }
                }
                @if let Some(held) = status.and_then(|status| status.held.as_ref()) {
                    dt { "Guards" } dd { "shares of " (held.owners) " nodes" }
                }
            }
        }
    }
}

fn update(node: &NodeReport) -> Html {
    html! {
        section {
            h2 { "Update" }
            dl {
                dt { "Running" } dd { (node.version) }
                @if let Some(update) = &node.os_update {
                    dt { "Status" } dd { (update) }
                    @if let Some(newest) = &update.newest { dt { "Newest" } dd { (newest.version) } }
                    @if let Some(ago) = update.checked_seconds_ago { dt { "Checked" } dd { (span(ago)) " ago" } }
                    @if let Some(window) = &update.window { dt { "Window" } dd { (window) } }
                    @if let Some(back) = &update.rolled_back { dt { "Rolled back" } dd.bad { "from " (back.release.version) } }
                }
            }
        }
    }
}

fn log_filter(status: Option<&Status>, query: &LogQuery) -> Html {
    let services = status.into_iter().flat_map(|status| status.services.keys().map(String::as_str));
    html! {
        form #filter role="search" {
            label {
                "Service"
                select name="service" {
                    @for name in ["agent"].into_iter().chain(services) {
                        option selected[query.service.as_deref() == Some(name)] { (name) }
                    }
                }
            }
            label { "Search the log" input name="grep" type="search" maxlength=(GREP_LIMIT_BYTES) value=[&query.grep]; }
            noscript { button { "Apply" } }
        }
    }
}

fn log(excerpt: &LogExcerpt) -> Html {
    html! {
        p.bad { @if let Some(error) = &excerpt.error { (error) } }
        p.faint {
            @if excerpt.earlier > 0 { (excerpt.earlier) " earlier lines are not shown. " }
            @if excerpt.remaining > 0 { (excerpt.remaining) " later lines did not fit. " }
            @if excerpt.rotated { "Older lines may have been discarded by log rotation. " }
            @if excerpt.text.is_empty() { "No matching lines." }
        }
        .card.log tabindex="0" role="log" aria-live="off" aria-label="Log lines" hidden[excerpt.text.is_empty()] { pre { (excerpt.text) } }
    }
}
