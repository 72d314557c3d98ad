//! `orama node reboot`: one node after another, each healthy before the next. The gateway's guard watches over the keys.

use std::time::{Duration, Instant};

use clap::Args;
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::gateway::{FleetReport, NodeReport};

use super::Node;
use super::several::Nodes;
use crate::failure::{Exit, Failure};
use crate::fleet::{self, is_well};
use crate::gateway::{CallError, Gateway};
use crate::output::Output;
use crate::{monitor, text};

const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct RebootArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// Needed for several nodes. It stops at the first that does not come back.
    #[arg(long)]
    rolling: bool,
    /// How long to wait until the cluster can spare a node, and again until that is back.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

pub fn run(args: &RebootArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let nodes = args.nodes.reports(gateway)?;
    if nodes.len() > 1 && !args.rolling {
        return Err(Failure::new(Exit::Usage, format!("these are {} nodes", nodes.len()))
            .next("give --rolling to reboot one after another"));
    }
    if let Some(NodeReport { node_id, .. }) =
        nodes.iter().find(|node| node.custody.as_ref().is_some_and(|key| key.keeper == "wallet"))
    {
        return Err(Failure::new(
            Exit::Failed,
            format!("only the owner's wallet opens {node_id} after a reboot"),
        )
        .next(format!("use `orama node command reboot {node_id}`, then `orama node unlock`")));
    }
    let ids: Vec<&str> = nodes.iter().map(|node| &*node.node_id).collect();
    for (done, id) in ids.iter().enumerate() {
        let watch = Watch { gateway, output, limit: Duration::from_secs(args.wait), done, of: ids.len() };
        watch.reboot(id).map_err(|failure| match ids[done + 1..].join(" ") {
            rest if rest.is_empty() => failure,
            rest => failure.next(format!(
                "see `orama node status {id}`; go on with `orama node reboot --rolling {rest}`"
            )),
        })?;
        output.progress(&format!("{id} is healthy again ({} of {})", done + 1, ids.len()));
    }
    output.answer(&serde_json::json!({ "rebooted": ids }), &format!("rebooted {}", ids.join(", ")));
    Ok(())
}

struct Watch<'a> {
    gateway: &'a Gateway,
    output: &'a Output,
    limit: Duration,
    done: usize,
    of: usize,
}

impl Watch<'_> {
    fn reboot(&self, id: &str) -> Result<(), Failure> {
        let (node, mut ordered) = (Node::named(id), Instant::now());
        let order = CommandRequest::from(Action::Reboot);
        self.until(|report| {
            if fleet::may_fail(report) == 0
                && fleet::nodes(report).any(|other| other.node_id != id && !is_well(other))
            {
                return Ok(Some(format!("cannot reboot {id} yet: {}", fleet::verdict(report))));
            }
            ordered = Instant::now();
            match self.gateway.post(&format!("/v1/node/command?{}", node.query()), &order) {
                Ok(_) => Ok(None),
                Err(error @ CallError::Status { status: 409, .. }) => {
                    Ok(Some(error.into_failure(&format!("cannot reboot {id} yet")).what().into()))
                }
                Err(error) => Err(error.into_failure(&format!("cannot reboot {id}"))),
            }
        })?;
        self.until(|report| {
            let now = node.find(report)?;
            // Right after the order it is still healthy.
            Ok(match now.uptime_seconds.is_some_and(|seconds| seconds <= ordered.elapsed().as_secs()) {
                true if is_well(now) => None,
                true => Some(format!("{id} is {}, and not healthy yet", text::printable(&now.phase, 32))),
                false => Some(format!("{id} is rebooting")),
            })
        })
    }

    /// Until `obstacle` names none. The gateway may be on the node that reboots.
    fn until(
        &self,
        mut obstacle: impl FnMut(&FleetReport) -> Result<Option<String>, Failure>,
    ) -> Result<(), Failure> {
        let (began, mut said) = (Instant::now(), String::new());
        loop {
            let why = match monitor::fetch(self.gateway) {
                Ok((_, report)) => obstacle(&report)?,
                Err(error) if error.is_transient() => Some("no gateway answers".into()),
                Err(error) => return Err(error.into_failure("cannot see the nodes")),
            };
            let Some(why) = why else { return Ok(()) };
            if began.elapsed() >= self.limit {
                return Err(Failure::new(
                    Exit::Unfinished,
                    format!("after {}: {why}", text::span(self.limit.as_secs())),
                )
                .next("see `orama status`"));
            }
            if why != said {
                self.output.progress(&why);
                said = why;
            }
            self.output.bar(self.done, self.of, "nodes");
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
