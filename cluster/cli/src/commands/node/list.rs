//! `orama node list`: which nodes the cluster has, and their addresses. `orama status` judges their health.

use clap::Args;
use orama_protocol::fleet::state;
use orama_protocol::gateway::NodeReport;
use orama_protocol::roles::NodeRole;
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::Failure;
use crate::output::{Output, on_this_cluster};
use crate::shared::fleet;
use crate::text::{printable, table};

const COLUMNS: [&str; 8] = ["NODE", "NAME", "ROLE", "STATE", "MESH IP", "PUBLIC IP", "VERSION", "LABELS"];

#[derive(Args)]
pub struct ListArgs {
    /// List only the nodes with this label; if repeated, the nodes with all of the labels.
    #[arg(long, value_name = "LABEL")]
    label: Vec<String>,
}

pub fn run(args: &ListArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let (_, report) = fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
    let has_labels = |node: &&NodeReport| args.label.iter().all(|label| node.labels.contains(label));
    let nodes = Vec::from_iter(fleet::nodes(&report).filter(has_labels));
    if output.lines() {
        for node in nodes {
            output.record(&node.node_id, Some(&output.complete::<NodeReport>(json!(node))), None);
        }
        return Ok(());
    }
    let text = match (nodes.is_empty(), args.label.is_empty()) {
        (false, _) => table(&COLUMNS, &Vec::from_iter(nodes.iter().copied().map(row))),
        (true, true) => on_this_cluster(&fleet::verdict(&report)),
        (true, false) => format!("no node has the label {}", args.label.join(" and ")),
    };
    output.answer(&json!({ "nodes": nodes }), &text);
    Ok(())
}

fn row(node: &NodeReport) -> Vec<String> {
    let cells: [&str; 8] = [
        &node.node_id,
        node.name.as_deref().unwrap_or_default(),
        NodeRole::worker_if(node.worker).as_str(),
        state(node),
        &node.wg_ip,
        &node.public_ip,
        &node.version,
        &node.labels.join(","),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { printable(cell, 300) }).into()
}
