//! `orama status`: the cluster in one look. In a terminal it stays and follows; elsewhere it is a text or JSON.

mod live;

use std::io::{IsTerminal as _, stdout};

use clap::Args;
use orama_protocol::fleet::COLUMNS;
use orama_protocol::gateway::{FleetReport, NodeReport};

use crate::failure::Failure;
use crate::fleet::{may_fail, needs, nodes, verdict};
use crate::gateway::Gateway;
use crate::monitor;
use crate::node::update::words;
use crate::output::Output;
use crate::text::{printable, table};

#[derive(Args)]
pub struct StatusArgs {
    /// Print it once, also in a terminal.
    #[arg(long)]
    once: bool,
}

pub fn run(args: &StatusArgs, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    if !args.once && !output.json() && stdout().is_terminal() {
        return live::run(gateway);
    }
    let failed = "cannot get the status of the cluster";
    let (_, report) = monitor::fetch(&gateway).map_err(|error| error.into_failure(failed))?;
    let needs: Vec<_> = needs(&report)
        .iter()
        .map(|need| serde_json::json!({ "what": need.what, "next": need.next }))
        .collect();
    let json = serde_json::json!({
        "verdict": verdict(&report), "may_fail": may_fail(&report), "needs": needs, "report": report,
    });
    output.answer(&json, &text(&report));
    Ok(())
}

fn text(report: &FleetReport) -> String {
    let mut text = format!("{}\n", verdict(report));
    for alarm in &report.alarms {
        text += &format!("\nALARM: {}\n", printable(&alarm.text, 400));
    }
    for need in needs(report) {
        text += &format!("\n{}\n  {}\n", need.what, need.next);
    }
    let rows: Vec<Vec<String>> = nodes(report).map(|node| row(node).to_vec()).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", table(&COLUMNS, &rows));
    }
    text + &words::behind(report)
}

fn row(node: &NodeReport) -> [String; 6] {
    orama_protocol::fleet::row(node).map(|cell| printable(&cell, 300))
}
