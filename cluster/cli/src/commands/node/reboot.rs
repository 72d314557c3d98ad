//! `orama node reboot`: reboots one node at a time, and waits until it is healthy before the next.

use std::time::{Duration, Instant};

use clap::Args;
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::gateway::FleetReport;
use orama_protocol::states::Keeper;
use serde_json::json;

use super::several::{self, Nodes};
use crate::clients::gateway::{CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::fleet::{self, is_well};
use crate::shared::selection::Node;
use crate::wait::Wait;
use crate::{suggest, text};

const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct RebootArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// Required for several nodes. Stops at the first node that does not become healthy again.
    #[arg(long)]
    rolling: bool,
    /// How long to wait until the disruption budget allows a reboot, and again until the node is healthy.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
    /// Override the disruption budget, which keeps enough voters and key guardians online.
    #[arg(long)]
    force: bool,
}

pub fn run(args: &RebootArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let nodes = args.nodes.reports(gateway)?;
    if nodes.len() > 1 && !args.rolling {
        return Err(Failure::new(Exit::Usage, format!("cannot reboot {} nodes at once", nodes.len()))
            .next("add --rolling to reboot them one at a time"));
    }
    if let Some(node) =
        nodes.iter().find(|node| node.custody.as_ref().is_some_and(|key| key.keeper == Keeper::Wallet))
    {
        let reboot = suggest::command(&["node", "command", "reboot", &node.node_id]);
        let unlock = suggest::command(&["node", "unlock", "--all"]);
        let what =
            format!("cannot reboot {} unattended: only the owner's wallet can unlock it", node.node_id);
        return Err(Failure::new(Exit::Failed, what)
            .next(format!("run `{reboot}`, and once it has booted `{unlock}`")));
    }
    let ids: Vec<&str> = nodes.iter().map(|node| &*node.node_id).collect();
    for (done, id) in ids.iter().enumerate() {
        let limit = Duration::from_secs(args.wait);
        let watch = Watch { gateway, output, limit, force: args.force, done, of: ids.len() };
        let mut has_rebooted = false;
        let ended = watch.reboot(id, &mut has_rebooted).map_err(|failure| {
            let again = ["node", "reboot", "--rolling", "--wait", &format!("{}s", args.wait)];
            several::resume(failure, &again, &ids[done + usize::from(has_rebooted)..])
        });
        output.record(id, Some(&json!({ "rebooted": has_rebooted })), ended.as_ref().err());
        ended?;
        output.progress(&format!("{id} is healthy again ({} of {})", done + 1, ids.len()));
    }
    if !output.lines() {
        output.answer(&json!({ "rebooted": ids }), &format!("rebooted {}", ids.join(", ")));
    }
    Ok(())
}

struct Watch<'a> {
    gateway: &'a Gateway,
    output: &'a Output,
    limit: Duration,
    force: bool,
    done: usize,
    of: usize,
}

impl Watch<'_> {
    /// Sets `has_rebooted` only once the node's uptime proves it: an accepted command may still have no effect.
    fn reboot(&self, id: &str, has_rebooted: &mut bool) -> Result<(), Failure> {
        let node = Node::named(id);
        let mut ordered = Instant::now();
        let order = CommandRequest { force: self.force, ..Action::Reboot.into() };
        self.until(several::pause, |_| {
            ordered = Instant::now();
            match self.gateway.post(&format!("/v1/node/command?{}", node.query()), &order) {
                // The uptime shows whether a command without a response has arrived.
                Ok(_) | Err(CallError::Lost(_)) => Ok(None),
                // With 503 the command did not reach the node: the leader is changing, or the registry is down.
                Err(error @ CallError::Status { status: 409 | 503, .. }) => {
                    Ok(Some(error.into_failure(&format!("cannot reboot {id} yet")).what().into()))
                }
                Err(error) => Err(error.into_failure(&format!("cannot reboot {id}"))),
            }
        })?;
        self.until(
            |_| LOOK_EVERY,
            |report| {
                let now = node.find(report)?;
                // Right after the command it is still healthy.
                let is_new_boot =
                    now.uptime_seconds.is_some_and(|seconds| seconds <= ordered.elapsed().as_secs());
                *has_rebooted |= is_new_boot;
                if !is_new_boot {
                    return Ok(Some(format!("waiting for {id} to reboot")));
                }
                let phase = text::printable(&now.phase, 32);
                Ok((!is_well(now)).then(|| format!("{id} is {phase}, and not healthy yet")))
            },
        )
    }

    /// Polls until `obstacle` returns `None`. The gateway may be on the node that reboots.
    fn until(
        &self,
        pause: fn(Duration) -> Duration,
        mut obstacle: impl FnMut(&FleetReport) -> Result<Option<String>, Failure>,
    ) -> Result<(), Failure> {
        let mut wait = Wait::up_to(self.limit);
        loop {
            let why = match fleet::fetch(&self.gateway.with_patience(Duration::ZERO)) {
                Ok((_, report)) => obstacle(&report)?,
                Err(error) if error.is_transient() => Some("no gateway is reachable".into()),
                Err(error) => return Err(error.into_failure("cannot get the fleet report")),
            };
            let Some(why) = why else { return Ok(()) };
            wait.set_pause(pause(wait.elapsed()));
            self.output.bar(self.done, self.of, "nodes");
            if !wait.again(&why) {
                return Err(Failure::new(
                    Exit::Unfinished,
                    format!("timed out after {}: {why}", text::span(self.limit.as_secs())),
                )
                .next("see `orama status`"));
            }
        }
    }
}
