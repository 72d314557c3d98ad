//! `orama status`: an overview of the cluster. In a terminal it is a live view; otherwise it is printed once.

mod live;

use std::io::{IsTerminal as _, stdout};

use clap::Args;
use orama_protocol::fleet::COLUMNS;
use orama_protocol::gateway::{CLUSTER_PATH, FleetReport, NodeReport};

use crate::clients::gateway::{CallError, Gateway};
use crate::commands::node::outage;
use crate::commands::node::update::words;
use crate::failure::{Exit, Failure};
use crate::output::{Output, on_this_cluster};
use crate::shared::fleet::{self, alarms, finalization, may_fail, needs, nodes, title, verdict};
use crate::text::{printable, table};

#[derive(Args)]
pub struct StatusArgs {
    /// Print the status once, even in a terminal. Exits with 0 whenever a gateway answers, even if no node is healthy.
    #[arg(long)]
    once: bool,
    /// Like --once, but exit with 1 if anything needs attention, the cluster is degraded or no node is healthy.
    #[arg(long)]
    check: bool,
}

pub fn run(args: &StatusArgs, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure("cannot get the status of the cluster");
    let directly = |failure: Failure| outage::diagnose(failure, |probes| outage::print(probes, output));
    if !args.once && !args.check && !output.json() && stdout().is_terminal() {
        return match gateway.get(CLUSTER_PATH).map_err(failed) {
            Err(failure) if failure.no_gateway.is_some() => Err(directly(failure)),
            Ok(_) | Err(_) => live::run(gateway),
        };
    }
    let (body, report) = fleet::fetch(&gateway).map_err(|error| directly(failed(error)))?;
    let needs: Vec<_> = needs(&report)
        .iter()
        .map(|need| serde_json::json!({ "what": need.what, "next": need.next }))
        .collect();
    let json = serde_json::json!({
        "cluster": report.cluster, "verdict": verdict(&report), "may_fail": may_fail(&report), "needs": needs,
        "report": output.complete::<FleetReport>(serde_json::json!(report)), "release_ages": fleet::ages(&body),
        "data_nodes": fleet::data_nodes(&body),
    });
    output.answer(&json, &(text(&report, &gateway) + &fleet::footer(&body)));
    if args.check { check(&report) } else { Ok(()) }
}

fn check(report: &FleetReport) -> Result<(), Failure> {
    match needs(report).into_iter().next() {
        Some(need) => Err(Failure::new(Exit::Failed, need.what).next(need.next)),
        None if report.degraded.is_some() => {
            Err(Failure::new(Exit::Failed, verdict(report)).next("see docs/runbooks/quorum-lost.md"))
        }
        None if nodes(report).next().is_none() => Err(Failure::new(Exit::Failed, verdict(report))),
        None => Ok(()),
    }
}

fn text(report: &FleetReport, gateway: &Gateway) -> String {
    let mut text = format!("{}\n{}\n", title(report, gateway.cluster()), on_this_cluster(&verdict(report)));
    if let Some(sites) = orama_protocol::sites::verdict(&report.sites) {
        text += &format!("{}\n", printable(&sites, 300));
    }
    for alarm in alarms(report) {
        text += &format!("\n{alarm}\n");
    }
    for need in needs(report) {
        text += &format!("\n{}\n  {}\n", need.what, need.next);
    }
    let rows: Vec<Vec<String>> = nodes(report).map(|node| row(node).to_vec()).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", table(&COLUMNS, &rows));
    }
    text + &words::behind(report) + &finalization(report)
}

fn row(node: &NodeReport) -> [String; 6] {
    orama_protocol::fleet::row(node).map(|cell| printable(&cell, 300))
}
