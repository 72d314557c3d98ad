//! `orama node leave`: gives the order and follows it until the node has left.

use std::thread;
use std::time::{Duration, Instant};

use orama_protocol::gateway::{LeaveProgress, LeaveRequest, LeaveResponse};
use serde_json::Value;

use super::{LeaveArgs, Node, dismissal};
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::monitor;
use crate::output::Output;
use crate::text;
use crate::wallet::Wallet;

const PATH: &str = "/v1/node/leave";
/// Between two looks: moving a share takes seconds.
const PAUSE: Duration = Duration::from_secs(2);
/// Nodes named in one line of progress; the rest are counted.
const NAMED: usize = 4;

pub fn run(args: &LeaveArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let node_id = match args.node.address() {
        // No gateway answers.
        Some(address) if !args.at.is_empty() => orama_protocol::node_id(address),
        _ => id(&args.node, gateway)?,
    };
    let failed = |error: CallError| {
        let forced = "a node named above may stay locked for good after its next reboot";
        refused(error, &format!("cannot take {node_id} out of the cluster"), forced)
    };
    args.consent.ask(&format!(
        "{node_id} leaves the cluster for good: its services stop, and its data is erased and cannot be recovered"
    ))?;
    let mut known = None;
    let end = Instant::now() + Duration::from_secs(args.wait);
    if !args.at.is_empty() {
        let wallet = Wallet::find(&args.wallet)?;
        for path in &args.at {
            known = dismissal::tell(path, &node_id, &wallet, output)?.or(known);
        }
        if args.no_wait {
            let json = serde_json::json!({ "status": "leaving", "node_id": node_id });
            output.answer(
                &json,
                &format!(
                    "without {node_id} from now on; give the same order without --at when a gateway answers"
                ),
            );
            return Ok(());
        }
        until_led(&node_id, end, gateway, output)?;
    }
    output.progress(&format!("asking the gateway to remove {node_id}"));
    let give = |dismissal| {
        let request = LeaveRequest { node_id: node_id.clone(), force: args.force, dismissal };
        gateway.post(PATH, &request)
    };
    let named = (&args.node, node_id.as_str());
    let order = || dismissal::order(named, known.clone(), &args.wallet, gateway, output, give);
    let mut answer = order()?;
    // A leader that has just lost its quorum still answers reads, and fails only at this write.
    while !args.at.is_empty()
        && matches!(answer, Err(CallError::Status { status: 503, .. }))
        && Instant::now() + PAUSE <= end
    {
        thread::sleep(PAUSE);
        until_led(&node_id, end, gateway, output)?;
        answer = order()?;
        if matches!(answer, Err(CallError::Status { status: 404, .. })) {
            // The write that failed was carried out after all.
            return follow(&node_id, None, Duration::from_secs(args.wait), gateway, output);
        }
    }
    let body = match answer {
        // The node that leaves may be the one whose gateway was asked: another one goes on with it.
        Err(CallError::Unreachable(..) | CallError::Timeout(_)) if !args.no_wait => {
            return follow(&node_id, None, Duration::from_secs(args.wait), gateway, output);
        }
        body => body.map_err(failed)?,
    };
    let answer: Value = gateway::decode(PATH, &body).map_err(failed)?;
    if answer["status"] != "leaving" {
        let left: LeaveResponse = gateway::decode(PATH, &body).map_err(failed)?;
        output.pass(&body, || {
            let status = text::printable(&left.status, 64);
            format!("{node_id} is {status} and takes no part in the cluster any more")
        });
        return Ok(());
    }
    let progress: LeaveProgress = gateway::decode(PATH, &body).map_err(failed)?;
    if args.no_wait {
        output.pass(&body, || format!("{node_id} leaves: {}", step(&progress)));
        return Ok(());
    }
    follow(&node_id, Some(progress), Duration::from_secs(args.wait), gateway, output)
}

/// Until there is a gateway again that can be told, too.
fn until_led(node_id: &str, end: Instant, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    output
        .progress("waiting for the gateway: without a majority its database begins anew after some minutes");
    while let Err(error) = gateway.get(&format!("{PATH}?node_id={node_id}")) {
        let late = Instant::now() + PAUSE > end;
        match &error {
            CallError::Status { status: 404, .. } => return Ok(()),
            CallError::Unreachable(..) | CallError::Timeout(_) | CallError::Status { status: 500.., .. }
                if !late =>
            {
                thread::sleep(PAUSE);
            }
            _ => {
                return Err(error
                    .into_failure(&format!("the nodes know that {node_id} is gone, the gateway does not")));
            }
        }
    }
    Ok(())
}

/// Until the gateway does not know the node any more.
fn follow(
    node_id: &str,
    begun: Option<LeaveProgress>,
    wait: Duration,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let end = Instant::now() + wait;
    let path = format!("{PATH}?node_id={node_id}");
    let mut last = String::new();
    let wg_ip =
        begun.as_ref().map_or(node_id.trim_start_matches("node-"), |progress| &progress.wg_ip).to_owned();
    say(output, &mut last, begun.as_ref().map_or("the gateway went away meanwhile".into(), step));
    while Instant::now() + PAUSE <= end {
        thread::sleep(PAUSE);
        let looked = gateway.get(&path).and_then(|body| gateway::decode::<LeaveProgress>(&path, &body));
        match looked {
            Ok(progress) if progress.status == "leaving" => say(output, &mut last, step(&progress)),
            Ok(_) => return Err(Failure::new(Exit::Failed, format!("{node_id} does not leave any more"))),
            Err(CallError::Status { status: 404, .. }) => {
                let json = serde_json::json!({ "status": "removed", "wg_ip": wg_ip });
                output.answer(
                    &json,
                    &format!("{node_id} is removed and takes no part in the cluster any more"),
                );
                return Ok(());
            }
            // The gateway may be restarting: it goes on with the leave, and so do we.
            Err(error) if error.is_transient() => {
                say(output, &mut last, Failure::because(Exit::Unreachable, &error).what().to_owned());
            }
            Err(error) => {
                return Err(error.into_failure(&format!("{node_id} leaves, but cannot be followed")));
            }
        }
    }
    let waited = text::span(wait.as_secs());
    let next = "the gateway goes on with it: give the order again to look, or with --force when a node that is \
                waited for is dead";
    Err(Failure::new(Exit::Unfinished, format!("{node_id} had not left after {waited}: {last}")).next(next))
}

fn step(progress: &LeaveProgress) -> String {
    if progress.waiting_for.is_empty() {
        return "nobody has shares with it any more; it is stopped and removed".to_owned();
    }
    let name = |wait: &orama_protocol::gateway::LeaveWait| {
        format!("{}: {}", text::printable(&wait.node_id, 64), text::printable(&wait.why, 200))
    };
    let named: Vec<String> = progress.waiting_for.iter().take(NAMED).map(name).collect();
    let more = match progress.waiting_for.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    format!("waiting for {}{more}", named.join("; "))
}

fn say(output: &Output, last: &mut String, step: String) {
    if *last != step {
        output.progress(&step);
        *last = step;
    }
}

/// A refusal for the sake of somebody's key has its own way out. `forced`: what `--force` does to the others.
pub fn refused(error: CallError, doing: &str, forced: &str) -> Failure {
    let guarded = matches!(error, CallError::Status { status: 409, .. });
    let failure = error.into_failure(doing);
    if guarded {
        failure.next(format!("bring the missing nodes back and try again; with --force {forced}"))
    } else {
        failure
    }
}

/// The gateway's leave takes an id only.
pub(super) fn id(node: &Node, gateway: &Gateway) -> Result<String, Failure> {
    if let Some(id) = node.id() {
        return Ok(id.to_owned());
    }
    let Some(address) = node.address() else { return Err(Failure::new(Exit::Usage, "no node is given")) };
    let wg_ip = address.to_string();
    let failed = |error: CallError| error.into_failure(&format!("cannot find the node at {wg_ip}"));
    let (_, report) = monitor::fetch(gateway).map_err(failed)?;
    let found = report.nodes.into_iter().find(|node| node.wg_ip == wg_ip && node.role == "agent");
    found.map(|node| node.node_id).ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("no node has the mesh address {wg_ip}"))
            .next("see `orama monitor report` for the nodes there are")
    })
}
