//! What an operator asks of an enrolled node, through the gateway: status, logs, commands.

use std::time::{Duration, Instant};

use orama_protocol::agent::{Action, CommandRequest, CommandResponse, Status};
use orama_wallet::statement::Deed;

use super::several::Nodes;
use super::signed::Signer;
use super::{Node, leave, status};
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::monitor;
use crate::output::Output;
use crate::text;
use crate::wallet::WalletArgs;

pub fn status(node: &Node, network: bool, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure(&format!("cannot get the status of {node}"));
    let path = format!("/v1/node/status?{}", node.query());
    let body = gateway.get(&path).map_err(failed)?;
    let status: Status = gateway::decode(&path, &body).map_err(failed)?;
    output.pass(&body, || if network { status::render_network(&status) } else { status::render(&status) });
    if !output.json() && !network {
        output.pass(b"", || format!("key      {}", key(&status, gateway)));
    }
    healthy(node, &status)
}

/// What `orama monitor report` says of the node's key: a node does not know who answers now.
fn key(status: &Status, gateway: &Gateway) -> String {
    match monitor::fetch(gateway) {
        Ok((_, report)) => {
            let mut nodes = report.nodes.into_iter();
            let found = nodes.find(|node| Some(&node.node_id) == status.node_id.as_ref());
            let custody = found.and_then(|node| node.custody);
            custody.map_or_else(
                || "the node did not say who keeps it".to_owned(),
                |custody| text::printable(&orama_protocol::fleet::key(&custody), 600),
            )
        }
        Err(error) => error.into_failure("not known").what().to_owned(),
    }
}

fn healthy(node: &Node, status: &Status) -> Result<(), Failure> {
    if status.healthy {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, format!("{node} is not healthy"))
        .next("see its phase, alarms and services"))
}

/// All else in such a request was checked before it left.
pub fn no_such_service(error: CallError, doing: &str) -> Failure {
    let unknown = matches!(error, CallError::Status { status: 400, .. });
    let mut failure = error.into_failure(doing);
    if unknown {
        failure.exit = Exit::NotFound;
    }
    failure
}

pub fn command(
    node: &Node,
    order: CommandRequest,
    wallet: Option<&WalletArgs>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let action = order.action;
    if action == Action::Status {
        return status(node, false, gateway, output);
    }
    let what = order.service.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    let doing = match &order.service {
        Some(name) => format!("cannot {action} {name} on {node}"),
        None => format!("cannot {action} {node}"),
    };
    let failed = |error: CallError| match action {
        Action::Reboot | Action::Poweroff => {
            let forced = "the nodes named above stay locked after a reboot until enough guardians are back";
            leave::refused(error, &doing, forced)
        }
        _ => error.into_failure(&doing),
    };
    let path = format!("/v1/node/command?{}", node.query());
    let give = |signature| gateway.post(&path, &CommandRequest { signature, ..order.clone() });
    let answer = match wallet.filter(|_| action == Action::Poweroff) {
        Some(wallet) => Signer::new(wallet).order(node, Deed::PowerOff, gateway, output, give)?,
        None => give(None),
    };
    let body = answer.map_err(failed)?;
    let response: CommandResponse = gateway::decode(&path, &body).map_err(failed)?;
    output.pass(&body, || format!("{node}:{what} {}", text::printable(&response.status, 200)));
    Ok(())
}

pub fn restart(
    nodes: &Nodes,
    service: &str,
    wait: Option<u64>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let order = |node: &Node| {
        command(
            node,
            CommandRequest { service: Some(service.into()), ..Action::Restart.into() },
            None,
            gateway,
            output,
        )
    };
    let Some(wait) = wait else { return nodes.each(gateway, output, |node, _| order(node)) };
    let nodes = nodes.reports(gateway)?;
    for (done, node) in nodes.iter().map(|node| Node::named(&node.node_id)).enumerate() {
        let look = || {
            gateway
                .read::<Status>(&format!("/v1/node/status?{}", node.query()), "")
                .ok()?
                .services
                .remove(service)
        };
        let (before, began) = (look().and_then(|service| service.pid), Instant::now());
        order(&node)?;
        while !look().is_some_and(|now| now.healthy && now.pid != before) {
            if began.elapsed().as_secs() >= wait {
                return Err(Failure::new(
                    Exit::Unfinished,
                    format!("{service} on {node} is not healthy after {}", text::span(wait)),
                )
                .next(format!(
                    "no further node was told; see `orama node logs {node} --service {service}`"
                )));
            }
            output.bar(done, nodes.len(), "nodes");
            std::thread::sleep(Duration::from_millis(500));
        }
        output.progress(&format!("{service} on {node} is healthy again"));
    }
    Ok(())
}
