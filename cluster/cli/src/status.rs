//! `orama status`: an overview of the cluster. In a terminal it is a live view; otherwise it is printed once.

mod live;

use std::io::{IsTerminal as _, stdout};

use clap::Args;
use orama_protocol::fleet::COLUMNS;
use orama_protocol::gateway::{FleetReport, NodeReport};

use crate::failure::Failure;
use crate::fleet::{self, alarms, finalization, may_fail, needs, nodes, title, verdict};
use crate::gateway::Gateway;
use crate::node::update::words;
use crate::output::{Output, on_this_cluster};
use crate::text::{printable, table};

#[derive(Args)]
pub struct StatusArgs {
    /// Print the status once, even in a terminal.
    #[arg(long)]
    once: bool,
}

pub fn run(args: &StatusArgs, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    if !args.once && !output.json() && stdout().is_terminal() {
        return live::run(gateway);
    }
    let failed = "cannot get the status of the cluster";
    let (_, report) = fleet::fetch(&gateway).map_err(|error| error.into_failure(failed))?;
    let needs: Vec<_> = needs(&report)
        .iter()
        .map(|need| serde_json::json!({ "what": need.what, "next": need.next }))
        .collect();
    let json = serde_json::json!({
        "cluster": report.cluster, "verdict": verdict(&report), "may_fail": may_fail(&report), "needs": needs,        "report": output.complete::<FleetReport>(serde_json::json!(report)),
    });
    output.answer(&json, &text(&report, &gateway));
    Ok(())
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
