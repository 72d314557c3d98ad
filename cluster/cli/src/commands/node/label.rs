//! `orama node label` and `orama node name`. Both are stored in the registry.

use clap::Args;
use orama_protocol::cluster::{LABEL_CHANGE_PATH, LabelChange};
use orama_protocol::gateway::{NAME_PATH, NodeLabels, NodeName};

use super::leave;
use super::several::Nodes;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::selection::Node;
use crate::suggest;
use crate::text::{printable, table};

#[derive(Args)]
pub struct LabelArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// Labels to add, such as eu,rack-1.
    #[arg(long, value_name = "LABEL", value_delimiter = ',')]
    add: Vec<String>,
    /// Labels to remove.
    #[arg(long, value_name = "LABEL", value_delimiter = ',')]
    remove: Vec<String>,
}

pub fn run(args: &LabelArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let mut all = Vec::new();
    for node in args.nodes.reports(gateway)? {
        let mut now = NodeLabels { node_id: node.node_id, labels: node.labels };
        if !(args.add.is_empty() && args.remove.is_empty()) {
            let changed = change(&now.node_id, args, gateway)
                .map_err(|error| error.into_failure(&format!("cannot label {}", now.node_id)));
            now = changed.inspect_err(|failure| output.record(&now.node_id, None, Some(failure)))?;
        }
        output.record(&now.node_id, Some(&serde_json::json!(now)), None);
        all.push(now);
    }
    if output.lines() {
        return Ok(());
    }
    let rows: Vec<_> = all
        .iter()
        .map(|node| vec![printable(&node.node_id, 64), printable(&node.labels.join(" "), 300)])
        .collect();
    output.answer(&serde_json::json!({ "nodes": all }), &table(&["NODE", "LABELS"], &rows));
    Ok(())
}

/// The gateway applies the change atomically.
fn change(node_id: &str, args: &LabelArgs, gateway: &Gateway) -> Result<NodeLabels, CallError> {
    // A label in both lists is added.
    let remove = args.remove.iter().filter(|label| !args.add.contains(label)).cloned().collect();
    let change = LabelChange { node_id: node_id.to_owned(), add: args.add.clone(), remove };
    gateway::decode(LABEL_CHANGE_PATH, &gateway.post(LABEL_CHANGE_PATH, &change)?)
}

pub fn name(node: &Node, name: String, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let asked =
        NodeName { node_id: leave::id(node, gateway)?, name: Some(name).filter(|name| !name.is_empty()) };
    let body = gateway.post(NAME_PATH, &asked).map_err(|error| {
        let is_taken = matches!(error, CallError::Status { status: 409, .. });
        let failure = error.into_failure(&format!("cannot name {node}"));
        let Some(name) = asked.name.as_deref().filter(|_| is_taken) else { return failure };
        let free = suggest::command(&["node", "name", name, ""]);
        failure.next(format!("choose another name, or take it from that node with `{free}`"))
    })?;
    output.pass(&body, || {
        asked.name.map_or_else(
            || format!("{node} no longer has a name"),
            |name| format!("{node} is now named {name}"),
        )
    });
    Ok(())
}
