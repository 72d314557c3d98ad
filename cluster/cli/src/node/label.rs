//! `orama node label`: words on nodes, kept by the gateways.

use std::collections::BTreeSet;

use clap::Args;
use orama_protocol::gateway::{LABEL_PATH, NAME_PATH, NodeLabels, NodeName};

use super::several::Nodes;
use super::{Node, leave};
use crate::failure::Failure;
use crate::gateway::Gateway;
use crate::output::Output;
use crate::text::{printable, table};

#[derive(Args)]
pub struct LabelArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// Labels to put on them, such as eu,rack-1.
    #[arg(long, value_name = "LABEL", value_delimiter = ',')]
    add: Vec<String>,
    /// Labels to take off.
    #[arg(long, value_name = "LABEL", value_delimiter = ',')]
    remove: Vec<String>,
}

pub fn run(args: &LabelArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let mut all = Vec::new();
    for node in args.nodes.reports(gateway)? {
        let kept = node.labels.iter().filter(|label| !args.remove.contains(label));
        let labels = kept.chain(&args.add).cloned().collect::<BTreeSet<_>>();
        let now = NodeLabels { node_id: node.node_id, labels: labels.into_iter().collect() };
        if !(args.add.is_empty() && args.remove.is_empty()) {
            gateway
                .post(LABEL_PATH, &now)
                .map_err(|error| error.into_failure(&format!("cannot label {}", now.node_id)))?;
        }
        all.push(now);
    }
    let rows: Vec<_> = all
        .iter()
        .map(|node| vec![printable(&node.node_id, 64), printable(&node.labels.join(" "), 300)])
        .collect();
    output.answer(&serde_json::json!({ "nodes": all }), &table(&["NODE", "LABELS"], &rows));
    Ok(())
}

pub fn name(node: &Node, name: String, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let asked =
        NodeName { node_id: leave::id(node, gateway)?, name: Some(name).filter(|name| !name.is_empty()) };
    let body = gateway
        .post(NAME_PATH, &asked)
        .map_err(|error| error.into_failure(&format!("cannot name {node}")))?;
    output.pass(&body, || {
        asked
            .name
            .map_or_else(|| format!("{node} has no name now"), |name| format!("{node} is called {name} now"))
    });
    Ok(())
}
