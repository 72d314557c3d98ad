//! `orama monitor`: the fleet as the gateway sees it.

use clap::Subcommand;
use orama_protocol::age::ReleaseAge;
use orama_protocol::gateway::{CustodyReport, FleetReport, NodeReport};
use orama_protocol::states::Keeper;

use crate::clients::gateway::Gateway;
use crate::commands::node::update::words;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet::{self, is_node, is_well, needs};
use crate::suggest;
use crate::text::{printable, span, table};

#[derive(Subcommand)]
pub enum MonitorCommand {
    /// Prints each node's health and key guardians. Exits with 1 if a node is unhealthy, if its key has no guardian to spare, or if there is an alarm.
    Report,
}

pub fn report(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let (body, report) =
        fleet::fetch(gateway).map_err(|error| error.into_failure("cannot get the fleet report"))?;
    let title = fleet::title(&report, gateway.cluster());
    output.pass_as::<FleetReport>(&body, || render(&report, &fleet::ages(&body), &title));
    match needs(&report).into_iter().next() {
        Some(need) => Err(Failure::new(Exit::Failed, need.what).next(need.next)),
        None => Ok(()),
    }
}

fn render(report: &FleetReport, ages: &[ReleaseAge], cluster: &str) -> String {
    if report.nodes.is_empty() {
        return format!(
            "{cluster} has no nodes; create an invite with `{}`",
            suggest::command(&["node", "invite"])
        );
    }
    let rows: Vec<Vec<String>> = report.nodes.iter().map(row).collect();
    let nodes = fleet::nodes(report).count();
    let healthy = fleet::nodes(report).filter(|node| is_well(node)).count();
    let keys: Vec<Vec<String>> = report
        .nodes
        .iter()
        .filter_map(|node| node.custody.as_ref().map(|custody| key_row(node, custody)))
        .collect();
    let keys = if keys.is_empty() {
        String::new()
    } else {
        let head = ["KEY OF", "HELD BY", "GENERATION", "THRESHOLD", "REACHABLE", "STATE", "WARNINGS"];
        format!("\n{}", table(&head, &keys))
    };
    let alarms: String =
        fleet::alarms(report).chain(fleet::named_alarms(report)).map(|alarm| alarm + "\n").collect();
    let reasons = report.nodes.iter().flat_map(|node| {
        node.service_reasons.iter().map(|(service, why)| {
            vec![printable(&node.node_id, 64), printable(service, 32), printable(why, 300)]
        })
    });
    let reasons = match reasons.collect::<Vec<_>>() {
        rows if rows.is_empty() => String::new(),
        rows => format!("\n{}", table(&["NODE", "UNHEALTHY SERVICE", "REASON"], &rows)),
    };
    let behind = match words::behind(report) + &fleet::finalization(report) + &fleet::age_lines(ages) {
        behind if behind.is_empty() => behind,
        behind => format!("\n{behind}"),
    };
    format!(
        "{alarms}{}{reasons}{keys}{behind}\n{healthy} of {nodes} nodes healthy at {} in {cluster}",
        table(
            &["NODE", "WG IP", "PUBLIC IP", "REACHABLE", "PHASE", "VERSION", "SERVICES", "UP", "DETAIL"],
            &rows
        ),
        printable(&report.at, 64)
    )
}

fn key_row(node: &NodeReport, custody: &CustodyReport) -> Vec<String> {
    let split = custody.keeper == Keeper::Guardians;
    let or_dash = |text: String| if split { text } else { "-".to_owned() };
    let mut warnings: Vec<String> = custody.warnings.iter().map(|warning| printable(warning, 200)).collect();
    if let Some(seen) = &custody.seen {
        warnings.push(format!("as of {}", printable(seen, 32)));
    }
    vec![
        printable(&node.node_id, 64),
        printable(&custody.keeper, 16),
        or_dash(custody.generation.to_string()),
        or_dash(format!("{} of {}", custody.k, custody.n)),
        or_dash(custody.reachable.to_string()),
        printable(&custody.state, 32),
        if warnings.is_empty() { "-".to_owned() } else { warnings.join("; ") },
    ]
}

fn row(node: &NodeReport) -> Vec<String> {
    let or_dash = |text: &str, limit| {
        let text = printable(text, limit);
        if text.is_empty() { "-".to_owned() } else { text }
    };
    let worker = if node.worker { ", worker" } else { "" };
    let leaving = if node.leaving { ", leaving" } else { "" };
    let phase = format!("{}{worker}{leaving}", or_dash(&node.phase, 32));
    let (phase, services) = match (is_node(node), node.unhealthy_services.as_slice()) {
        (false, _) if node.phase.is_empty() => ("no agent".to_owned(), "-".to_owned()),
        (false, _) => (or_dash(&node.phase, 32), "-".to_owned()),
        (true, []) if node.healthy => (phase, "all healthy".to_owned()),
        (true, []) => (phase, "-".to_owned()),
        (true, down) => (phase, format!("unhealthy: {}", printable(&down.join(", "), 100))),
    };
    vec![
        or_dash(&node.node_id, 64),
        or_dash(&node.wg_ip, 32),
        or_dash(&node.public_ip, 32),
        match (is_node(node), node.reachable) {
            (_, true) => "yes",
            (true, false) => "NO",
            // A host that nobody tried to reach has no reason for not being reached.
            (false, false) if node.detail.is_empty() => "-",
            (false, false) => "NO",
        }
        .to_owned(),
        phase,
        or_dash(&node.version, 32),
        services,
        node.uptime_seconds.map_or_else(|| "-".to_owned(), span),
        printable(&node.detail, 200),
    ]
}
