//! Commands for several nodes at once: by their names or labels, or all there are.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use clap::Args;
use orama_protocol::gateway::{FleetReport, NodeReport};

use super::{Node, node_id};
use crate::failure::{Exit, Failure};
use crate::fleet;
use crate::gateway::Gateway;
use crate::monitor;
use crate::output::Output;

/// Which nodes.
#[derive(Args)]
#[group(required = true, multiple = true)]
pub struct Nodes {
    /// Ids, names or mesh addresses.
    #[arg(value_name = "NODE", value_parser = node_id)]
    nodes: Vec<String>,
    /// A node's id, for example node-10.0.0.4.
    #[arg(long, value_name = "ID", value_parser = node_id)]
    node_id: Vec<String>,
    /// A node's mesh address, for example 10.0.0.4.
    #[arg(long, value_name = "IP")]
    wg_ip: Vec<Ipv4Addr>,
    /// The nodes with this label; given twice, those with both.
    #[arg(long, value_name = "LABEL", conflicts_with_all = ["nodes", "node_id", "wg_ip", "all"])]
    label: Vec<String>,
    /// All nodes of the cluster.
    #[arg(long, conflicts_with_all = ["nodes", "node_id", "wg_ip"])]
    all: bool,
}

impl Nodes {
    pub fn is_all(&self) -> bool {
        self.all
    }

    pub fn chosen(&self, gateway: &Gateway) -> Result<Vec<Node>, Failure> {
        self.among(|| list(gateway))
    }

    /// Names need no report.
    fn among(&self, report: impl FnOnce() -> Result<FleetReport, Failure>) -> Result<Vec<Node>, Failure> {
        if self.all || !self.label.is_empty() {
            let report = report()?;
            let labelled = fleet::nodes(&report)
                .filter(|node| self.label.iter().all(|label| node.labels.contains(label)));
            let all: Vec<Node> = labelled.map(|node| Node::named(&node.node_id)).collect();
            return match all.is_empty() {
                false => Ok(all),
                true if self.all => Err(Failure::new(Exit::NotFound, fleet::verdict(&report))),
                true => Err(Failure::new(
                    Exit::NotFound,
                    format!("no node has the label {}", self.label.join(" and ")),
                )
                .next("see `orama node label --all`")),
            };
        }
        let by_name = self.nodes.iter().chain(&self.node_id).map(|name| Node::named(name));
        Ok(by_name.chain(self.wg_ip.iter().map(|ip| Node::at(*ip))).collect())
    }

    /// What is known of each, once: a mistyped name is found before anything is done.
    pub fn reports(&self, gateway: &Gateway) -> Result<Vec<NodeReport>, Failure> {
        let report = list(gateway)?;
        let found = self.among(|| Ok(report.clone()))?.into_iter().map(|node| node.find(&report).cloned());
        let (mut found, mut seen) = (found.collect::<Result<Vec<_>, _>>()?, BTreeSet::new());
        found.retain(|node| seen.insert(node.node_id.clone()));
        Ok(found)
    }

    /// Does it for one after the other, also when one fails, and ends with what failed. `work` hears whether there are several.
    pub fn each(
        &self,
        gateway: &Gateway,
        output: &Output,
        mut work: impl FnMut(&Node, bool) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let chosen = self.chosen(gateway)?;
        if let [only] = &chosen[..] {
            return work(only, false);
        }
        let mut failed = Vec::new();
        for node in &chosen {
            if let Err(failure) = work(node, true) {
                output.failure(&failure);
                failed.push(node.to_string());
            }
        }
        if failed.is_empty() {
            return Ok(());
        }
        let what = format!("{} of {} nodes: {}", failed.len(), chosen.len(), failed.join(", "));
        Err(Failure::new(Exit::Failed, what).next("see above what each of them said"))
    }
}

fn list(gateway: &Gateway) -> Result<FleetReport, Failure> {
    Ok(monitor::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?.1)
}
