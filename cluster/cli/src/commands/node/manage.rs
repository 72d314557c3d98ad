//! `orama node status`, `command` and `restart`: requests to an enrolled node, through the gateway.

use std::time::Duration;

use orama_protocol::age::ReleaseAge;
use orama_protocol::agent::{Action, CommandRequest, CommandResponse, ServiceStatus, Status};
use orama_protocol::errors::ErrorCode;
use orama_protocol::states::NodePhase;
use orama_wallet::statement::Deed;
use serde_json::Value;

use super::several::{self, Nodes};
use super::signed::Signer;
use super::{leave, status};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::fleet;
use crate::shared::selection::Node;
use crate::shared::wallet::WalletArgs;
use crate::wait::Wait;
use crate::{suggest, text};

/// How long a restart of several nodes waits for the disruption budget without `--wait`.
const BUDGET_WAIT_SECONDS: u64 = 300;

pub fn status(node: &Node, network: bool, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure(&format!("cannot get the status of {node}"));
    let path = format!("/v1/node/status?{}", node.query());
    let body = gateway.get(&path).map_err(failed)?;
    let status: Status = gateway::decode(&path, &body).map_err(failed)?;
    output.pass_as::<Status>(&body, || {
        if network { status::render_network(&status) } else { status::render(&status) }
    });
    if !output.json() && !network {
        if let Some(date) = serde_json::from_slice::<Value>(&body).unwrap_or_default()["source_date"].as_u64()
        {
            let age =
                ReleaseAge::new(&status.version, date, jiff::Timestamp::now().as_second().unsigned_abs());
            output.pass(b"", || format!("age      {}", fleet::age_lines(&[age])));
        }
        output.pass(b"", || format!("key      {}", key(&status, gateway)));
    }
    healthy(node, &status)
}

/// From the fleet report, as a node does not know which of its guardians are reachable now.
fn key(status: &Status, gateway: &Gateway) -> String {
    match fleet::fetch(gateway) {
        Ok((_, report)) => {
            let mut nodes = report.nodes.into_iter();
            let found = nodes.find(|node| Some(&node.node_id) == status.node_id.as_ref());
            let custody = found.and_then(|node| node.custody);
            custody.map_or_else(
                || "the node did not report its guardians".to_owned(),
                |custody| text::printable(&orama_protocol::fleet::key(&custody), 600),
            )
        }
        Err(error) => error.into_failure("unknown").what().to_owned(),
    }
}

fn healthy(node: &Node, status: &Status) -> Result<(), Failure> {
    if status.healthy {
        return Ok(());
    }
    let logs = suggest::command(&["node", "logs", &node.name()]);
    let next = match status.phase {
        NodePhase::WaitingForOwner => "it is locked: run `orama node unlock --all`".to_owned(),
        NodePhase::WaitingForPeers => "it is locked: see docs/runbooks/node-will-not-unlock.md".to_owned(),
        _ => format!("check its phase, alarms and services, then run `{logs}`"),
    };
    Err(Failure::new(Exit::Failed, format!("{node} is not healthy")).next(next))
}

/// Explains a failed request for logs or refusals. The CLI has validated all but the names of the node and
/// the service, so a 400 means that one of those does not exist.
pub fn cannot_read(error: CallError, doing: &str) -> Failure {
    let mut failure = error.into_failure(doing);
    if failure.code == Some(ErrorCode::BadRequest) {
        failure.exit = Exit::NotFound;
    }
    failure
}

/// Asks before a command that takes the whole node out of service.
pub fn confirm(node: &Node, request: &CommandRequest, consent: Consent) -> Result<(), Failure> {
    if request.action == Action::Poweroff {
        consent.ask_or_warn(&format!(
            "{node} will power off, and only its provider's console can start it again"
        ))?;
    }
    if request.action == Action::Stop && request.service.is_none() {
        let start = suggest::command(&["node", "command", "start", &node.name()]);
        consent.ask_or_warn(&format!("all services of {node} will stop until you run `{start}`"))?;
    }
    Ok(())
}

pub fn command(
    node: &Node,
    request: CommandRequest,
    wallet: Option<&WalletArgs>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    send(node, request, wallet, Duration::ZERO, gateway, output)
}

/// Waits up to `patience` for the disruption budget.
fn send(
    node: &Node,
    request: CommandRequest,
    wallet: Option<&WalletArgs>,
    patience: Duration,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let action = request.action;
    if action == Action::Status {
        return status(node, false, gateway, output);
    }
    let what = request.service.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    let doing = match &request.service {
        Some(name) => format!("cannot {action} {name} on {node}"),
        None => format!("cannot {action} {node}"),
    };
    let failed = |error: CallError| match action {
        Action::Reboot | Action::Poweroff if !error.is_over_budget() => {
            let forced = "the nodes named above cannot unlock after a reboot until enough guardians are back";
            leave::refused(error, &doing, forced)
        }
        _ => error.into_failure(&doing),
    };
    let path = format!("/v1/node/command?{}", node.query());
    let give = |signature| {
        let request = CommandRequest { signature, ..request.clone() };
        within_budget(patience, &doing, || gateway.post(&path, &request))
    };
    let answer = match wallet.filter(|_| action == Action::Poweroff) {
        Some(wallet) => Signer::new(wallet).order(node, Deed::PowerOff, gateway, output, give)?,
        None => give(None),
    };
    let body = answer.map_err(failed)?;
    let response: CommandResponse = gateway::decode(&path, &body).map_err(failed)?;
    output.pass(&body, || format!("{node}:{what} {}", text::printable(&response.status, 200)));
    Ok(())
}

/// Each refusal is an entry in the audit log, so the pauses grow.
fn within_budget(
    patience: Duration,
    doing: &str,
    post: impl Fn() -> Result<Vec<u8>, CallError>,
) -> Result<Vec<u8>, CallError> {
    let mut wait = Wait::up_to(patience);
    loop {
        wait.set_pause(several::pause(wait.elapsed()));
        match post() {
            Err(error) if error.is_over_budget() && wait.again(&format!("{doing} yet: {error}")) => {}
            answer => return answer,
        }
    }
}

pub fn restart(
    nodes: &Nodes,
    service: &str,
    wait: Option<u64>,
    force: bool,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let request = CommandRequest { service: Some(service.into()), force, ..Action::Restart.into() };
    let patience = wait.or(nodes.may_be_several().then_some(BUDGET_WAIT_SECONDS)).unwrap_or_default();
    let patience = Duration::from_secs(patience);
    let restart = |node: &Node, output: &Output| send(node, request.clone(), None, patience, gateway, output);
    let Some(wait) = wait else { return nodes.each_result(gateway, output, restart) };
    let nodes = nodes.reports(gateway)?;
    let ids: Vec<&str> = nodes.iter().map(|node| &*node.node_id).collect();
    for (done, id) in ids.iter().enumerate() {
        let node = Node::named(id);
        let look = |gateway: &Gateway| {
            let status = gateway.read::<Status>(&format!("/v1/node/status?{}", node.query()), "");
            status.ok()?.services.remove(service)
        };
        // A job has no process between two runs, so its restart shows only in the count or in its health.
        let run_of = |it: &ServiceStatus| (it.pid, (it.healthy && it.pid.is_none()).then_some(it.restarts));
        let before = look(gateway).as_ref().map(run_of).unwrap_or_default();
        let mut is_restarted = false;
        let ended = output.for_node(id, |output| {
            restart(&node, output)?;
            let mut waiting = Wait::up_to(Duration::from_secs(wait));
            loop {
                let now = look(&gateway.with_patience(Duration::ZERO)).filter(|now| run_of(now) != before);
                is_restarted |= now.is_some();
                if now.is_some_and(|now| now.healthy) {
                    return Ok(());
                }
                output.bar(done, ids.len(), "nodes");
                if !waiting.again(&format!("waiting for {service} on {id}")) {
                    let what = format!("{service} on {id} is not healthy after {}", text::span(wait));
                    let logs = suggest::command(&["node", "logs", id, "--service", service]);
                    return Err(Failure::new(Exit::Unfinished, what).next(format!("see `{logs}`")));
                }
            }
        });
        ended.map_err(|failure| {
            let again = ["node", "restart", "--service", service, "--wait", &format!("{wait}s")];
            several::resume(failure, &again, &ids[done + usize::from(is_restarted)..])
        })?;
        output.progress(&format!("{service} on {id} is healthy again"));
    }
    Ok(())
}
