//! How the command line selects several nodes (by name, by label or all), and running a command on each.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use clap::Args;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{FleetReport, NodeReport};

use crate::clients::gateway::{CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet;
use crate::shared::selection::{Node, node_id};
use crate::{suggest, text};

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
    /// The nodes with this label; if repeated, the nodes with all of the labels.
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

    pub fn may_be_several(&self) -> bool {
        self.nodes.len() + self.node_id.len() + self.wg_ip.len() != 1
    }

    /// As far as is known without a gateway, which has the names and labels.
    pub fn has(&self, wg_ip: Ipv4Addr) -> bool {
        let called = [wg_ip.to_string(), orama_protocol::node_id(wg_ip)];
        let mut names = self.nodes.iter().chain(&self.node_id);
        self.all || self.wg_ip.contains(&wg_ip) || names.any(|name| called.contains(name))
    }

    pub fn chosen(&self, gateway: &Gateway) -> Result<Vec<Node>, Failure> {
        self.among(|| list(gateway))
    }

    /// Fetches the report only for `--all` and `--label`.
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
                .next("`orama node label --all` lists the labels")),
            };
        }
        let by_name = self.nodes.iter().chain(&self.node_id).map(|name| Node::named(name));
        Ok(by_name.chain(self.wg_ip.iter().map(|ip| Node::at(*ip))).collect())
    }

    /// Each node's report, without duplicates. A mistyped name fails here, before anything is changed.
    pub fn reports(&self, gateway: &Gateway) -> Result<Vec<NodeReport>, Failure> {
        let report = list(gateway)?;
        let found = self.among(|| Ok(report.clone()))?.into_iter().map(|node| node.find(&report).cloned());
        let (mut found, mut seen) = (found.collect::<Result<Vec<_>, _>>()?, BTreeSet::new());
        found.retain(|node| seen.insert(node.node_id.clone()));
        Ok(found)
    }

    /// Runs `work` on each node in turn, even after a failure. Its second argument says whether the output must name the node.
    pub fn each(
        &self,
        gateway: &Gateway,
        output: &Output,
        work: impl FnMut(&Node, bool) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        each_of(&self.chosen(gateway)?, output, work)
    }

    /// Like [`Self::each`], for work with one result per node: see [`Output::for_node`].
    pub fn each_result(
        &self,
        gateway: &Gateway,
        output: &Output,
        mut work: impl FnMut(&Node, &Output) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.each(gateway, output, |node, _| output.for_node(&node.name(), |output| work(node, output)))
    }
}

/// Like [`Nodes::each`], for nodes that are already chosen.
pub fn each_of(
    chosen: &[Node],
    output: &Output,
    mut work: impl FnMut(&Node, bool) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if let [only] = chosen {
        return work(only, output.lines());
    }
    let (mut failed, mut no_gateway) = (Vec::new(), None);
    for node in chosen {
        if let Err(failure) = work(node, true) {
            output.failure(&failure);
            failed.push(node.to_string());
            no_gateway = failure.no_gateway;
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    let what =
        format!("the command failed on {} of {} nodes: {}", failed.len(), chosen.len(), failed.join(", "));
    let mut failure = Failure::new(Exit::Failed, what).next("see the errors above");
    failure.no_gateway = no_gateway;
    Err(failure)
}

/// Asks each node in a thread of its own, so that a slow one delays no other. The results have the order of `nodes`.
pub fn concurrently<N: Sync, T: Send>(nodes: &[N], ask: impl Fn(&N) -> T + Sync) -> Vec<T> {
    let ask = &ask;
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(nodes.iter().map(|node| scope.spawn(move || ask(node))));
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

/// Before a command is repeated that has been refused for this long.
pub fn pause(waited: Duration) -> Duration {
    (waited / 4).clamp(Duration::from_secs(1), Duration::from_secs(15))
}

/// Adds to the failure of a rolling operation the command that finishes it: `words`, then the remaining nodes.
pub fn resume(failure: Failure, words: &[&str], remaining: &[&str]) -> Failure {
    if remaining.is_empty() {
        return failure;
    }
    let command = suggest::command(&[words, remaining].concat());
    let first = failure.to_json()["next"].as_str().map(|next| format!("{next}; then ")).unwrap_or_default();
    failure.next(format!("{first}resume with `{command}`"))
}

/// For following a change: a degraded report may lack a node or the rollout, so it counts as a failure that passes.
pub fn current_report(gateway: &Gateway) -> Result<FleetReport, CallError> {
    let (_, report) = fleet::fetch(&gateway.with_patience(Duration::ZERO))?;
    let Some(why) = &report.degraded else { return Ok(report) };
    Err(CallError::Status {
        url: gateway.cluster().into(),
        status: 503,
        code: ErrorCode::Unavailable,
        error: text::printable(why, 200),
    })
}

fn list(gateway: &Gateway) -> Result<FleetReport, Failure> {
    Ok(fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?.1)
}
