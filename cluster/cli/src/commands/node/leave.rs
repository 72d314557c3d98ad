//! `orama node leave`: requests a node's removal and waits until it is complete.

pub(super) mod preview;

use std::cell::OnceCell;
use std::path::PathBuf;
use std::time::Duration;

use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{FleetReport, LeaveProgress, LeaveRequest, LeaveResponse};
use orama_protocol::states::{NodePhase, NodeRole};
use serde_json::Value;

use super::{LeaveArgs, copies, dismissal, export};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::fleet;
use crate::shared::removed::Removal;
use crate::shared::selection::Node;
use crate::shared::wallet::Wallet;
use crate::wait::Wait;
use crate::{suggest, text};

const PATH: &str = "/v1/node/leave";
/// Between two polls: a reshare takes seconds.
const PAUSE: Duration = Duration::from_secs(2);
/// Nodes named in one line of progress; the rest are counted.
const NAMED: usize = 4;

pub fn run(args: &LeaveArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let node_id = match args.node.address() {
        // No gateway is reachable.
        Some(address) if !args.at.is_empty() => orama_protocol::node_id(address),
        _ => id_or_former(&args.node, gateway)?,
    };
    if args.at.is_empty() {
        let show = if gateway.is_of_nodes() { preview::show } else { preview::show_external };
        show(&node_id, gateway, output);
    }
    args.consent.ask(&format!(
        "{node_id} will leave the cluster permanently: its services stop, and its data is erased"
    ))?;
    let opened = OnceCell::new();
    confirmed(node_id, args, &|| Wallet::find_once(&args.wallet, &opened), gateway, output)
}

/// Removes the node, and keeps this machine's files in step.
pub(super) fn confirmed<'a>(
    node_id: String,
    args: &LeaveArgs,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let brief = gateway.for_diagnosis();
    let has_files = args.at.is_empty() && export::for_removal(&brief, wallet, output);
    if !has_files && !args.force && preview::returns_keys(&node_id, gateway)? {
        // A key returns only if the cluster has a copy of its file, so those copies are enough.
        let environment = Connection::selected_environment();
        if let Err(failure) = copies::sync_without(&node_id, gateway, environment.as_ref(), wallet, output) {
            output.warning(failure.what());
            let what =
                format!("cannot remove {node_id}: each other node would need its recovery file to unlock");
            let export = suggest::command(&["node", "export-recovery"]);
            return Err(
                Failure::new(Exit::Failed, what).next(format!("run `{export}`, then this command again"))
            );
        }
    }
    let removal = Removal::of(&node_id, gateway);
    let removed = remove(node_id, args, wallet, gateway, output);
    // A node that is still leaving may need an unlock to finish, so it is not recorded as removed yet.
    if removed.is_ok() && (args.force || !args.no_wait) {
        removal.record(output);
    }
    // The removal also continues after `--no-wait`, a timeout or a lost connection.
    if !has_files && gateway.was_reached() {
        export::for_removal(&brief, wallet, output);
    }
    removed
}

fn remove<'a>(
    node_id: String,
    args: &LeaveArgs,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let failed = |error: CallError| {
        let forced = "a node named above may never unlock after its next reboot";
        let report = error.is_over_budget().then(|| report(gateway)).flatten();
        let step =
            report.and_then(|it| step_for_dead(&it, &node_id).or_else(|| fleet::step_for_too_few(&it)));
        step.into_iter().fold(refused(error, &format!("cannot remove {node_id}"), forced), Failure::next)
    };
    let mut known = None;
    let limit = Duration::from_secs(args.wait);
    let mut wait = Wait::up_to(limit).every(PAUSE);
    if !args.at.is_empty() {
        let others = files_of_others(args, &node_id)?;
        for path in &others {
            known = dismissal::tell(path, &node_id, wallet()?, output)?.or(known);
        }
        if args.no_wait {
            let json = serde_json::json!({ "status": "leaving", "node_id": node_id });
            output.answer(
                &json,
                &format!(
                    "the nodes have dropped {node_id}; once a gateway is reachable, run `{}`",
                    forced_leave(&node_id)
                ),
            );
            return Ok(());
        }
        crate::shared::recover::after_dismissals(&others, wallet, output)?;
        until_led(&node_id, &mut wait, gateway)?;
    }
    output.progress(&format!("asking the gateway to remove {node_id}"));
    let give = |dismissal| {
        let request = LeaveRequest { node_id: node_id.clone(), force: args.force, dismissal };
        gateway.post(PATH, &request)
    };
    let named = (&args.node, node_id.as_str());
    let order = || dismissal::order(named, known.clone(), wallet, gateway, output, give);
    let mut answer = order()?;
    // A leader that has just lost its quorum still answers reads, and a recovery takes longer than an election.
    while !args.at.is_empty()
        && matches!(answer, Err(CallError::Status { status: 503, .. }))
        && wait.again_quietly()
    {
        until_led(&node_id, &mut wait, gateway)?;
        answer = order()?;
    }
    let body = match answer {
        // An earlier run or attempt has removed it.
        Err(CallError::Status { status: 404, .. }) if has_left(&node_id, gateway) => {
            report_removed(&node_id, None, output);
            return Ok(());
        }
        // The gateway may have been on the leaving node; another one continues the removal.
        Err(CallError::Unreachable(..) | CallError::Timeout(_)) if !args.no_wait && gateway.was_reached() => {
            return follow(&node_id, None, limit, gateway, output);
        }
        body => body.map_err(failed)?,
    };
    let answer: Value = gateway::decode(PATH, &body).map_err(failed)?;
    if answer["status"] != "leaving" {
        let left: LeaveResponse = gateway::decode(PATH, &body).map_err(failed)?;
        output.pass(&body, || {
            let status = text::printable(&left.status, 64);
            format!("{node_id} is {status} and no longer part of the cluster")
        });
        return Ok(());
    }
    let progress: LeaveProgress = gateway::decode(PATH, &body).map_err(failed)?;
    if args.no_wait {
        output.pass(&body, || format!("{node_id} is leaving: {}", step(&progress)));
        return Ok(());
    }
    follow(&node_id, Some(progress), limit, gateway, output)
}

/// Returns the files given with `--at` without those of the leaving node, which cannot drop itself.
fn files_of_others(args: &LeaveArgs, leaver: &str) -> Result<Vec<PathBuf>, Failure> {
    let mut others = Vec::new();
    for path in &args.at {
        if node_file::read_path(path)?.node_id != leaver {
            others.push(path.clone());
        }
    }
    // With `--no-wait` no gateway is asked either, so nothing would be removed.
    if others.is_empty() && args.no_wait {
        let what = format!("cannot remove {leaver}: --at names only that node's own file");
        return Err(Failure::new(Exit::Usage, what).next("give the files of the nodes that stay"));
    }
    Ok(others)
}

/// Waits until a gateway accepts requests again.
fn until_led(node_id: &str, wait: &mut Wait, gateway: &Gateway) -> Result<(), Failure> {
    while let Err(error) = gateway.poll(&format!("{PATH}?node_id={node_id}")) {
        let may_pass = error.is_transient() || matches!(error, CallError::Status { status: 500.., .. });
        match &error {
            CallError::Status { status: 404, .. } => return Ok(()),
            _ if may_pass && wait.again("waiting for the gateway") => {}
            _ => {
                let doing =
                    format!("the nodes have dropped {node_id}, but cannot remove it from the registry");
                return Err(error
                    .into_failure(&doing)
                    .and_then(&format!("then run `{}`", forced_leave(node_id))));
            }
        }
    }
    Ok(())
}

/// Waits until the gateway no longer knows the node.
fn follow(
    node_id: &str,
    begun: Option<LeaveProgress>,
    limit: Duration,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let mut wait = Wait::up_to(limit).every(PAUSE);
    let path = format!("{PATH}?node_id={node_id}");
    let mut last = begun.as_ref().map_or("lost the connection to the gateway".into(), step);
    while wait.again(&last) {
        let looked = gateway.poll(&path).and_then(|body| gateway::decode::<LeaveProgress>(&path, &body));
        match looked {
            Ok(progress) if progress.status == "leaving" => last = step(&progress),
            Ok(_) => {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("cannot remove {node_id}: it is no longer leaving"),
                )
                .next("see `orama status`"));
            }
            Err(CallError::Status { status: 404, .. }) => {
                report_removed(node_id, begun.as_ref(), output);
                return Ok(());
            }
            // A gateway that restarts continues the removal.
            Err(error) if error.is_transient() => {
                last = orama_failure::chain(&error);
            }
            Err(error) => {
                return Err(error.into_failure(&format!("{node_id} is leaving, but cannot be followed")));
            }
        }
    }
    let waited = text::span(limit.as_secs());
    let step = report(gateway).and_then(|report| step_for_dead(&report, node_id));
    let step = step
        .unwrap_or_else(|| format!("`{}` follows it again", suggest::command(&["node", "leave", node_id])));
    Err(Failure::new(Exit::Unfinished, format!("{node_id} had not left after {waited}: {last}"))
        .next(format!("the removal continues in the background; {step}")))
}

fn report(gateway: &Gateway) -> Option<FleetReport> {
    fleet::fetch(&gateway.for_diagnosis()).ok().map(|(_, report)| report)
}

/// Only an unreachable node is suggested for `--force`, and the leaving one last. Forcing out a healthy one would cost
/// each key a second guardian.
fn step_for_dead(report: &FleetReport, leaver: &str) -> Option<String> {
    let down = fleet::nodes(report).filter(|node| !node.reachable && node.phase != NodePhase::Enrolling);
    let down = text::printable(&down.min_by_key(|node| node.node_id == leaver)?.node_id, 64);
    Some(format!("bring {down} back, or if it is permanently lost, run `{}`", forced_leave(&down)))
}

fn forced_leave(node_id: &str) -> String {
    suggest::command(&["node", "leave", node_id, "--force"])
}

fn step(progress: &LeaveProgress) -> String {
    if progress.waiting_for.is_empty() {
        return "it holds no more key shares, and is being stopped and removed".to_owned();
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

fn report_removed(node_id: &str, begun: Option<&LeaveProgress>, output: &Output) {
    let wg_ip = begun.map_or(node_id.trim_start_matches("node-"), |progress| &progress.wg_ip);
    let json = serde_json::json!({ "status": "removed", "wg_ip": wg_ip });
    output.answer(&json, &format!("{node_id} is removed and no longer part of the cluster"));
}

/// Tells a former node from a mistyped id: only the route for dismissals still knows it.
pub(super) fn has_left(node_id: &str, gateway: &Gateway) -> bool {
    matches!(gateway.get(&format!("{PATH}?node_id={node_id}")), Err(CallError::Status { status: 404, .. }))
        && gateway.get(&format!("/v1/node/dismissal?node_id={node_id}")).is_ok()
}

/// Like [`id`], but also for the address of a node that an interrupted command has removed.
pub(super) fn id_or_former(node: &Node, gateway: &Gateway) -> Result<String, Failure> {
    id(node, gateway).or_else(|failure| {
        let former = node.address().map(orama_protocol::node_id);
        former.filter(|id| failure.exit == Exit::NotFound && has_left(id, gateway)).ok_or(failure)
    })
}

/// Explains a refusal that protects the keys of other nodes. `forced` is what `--force` would do to other nodes.
pub fn refused(error: CallError, doing: &str, forced: &str) -> Failure {
    let failure = error.into_failure(doing);
    match failure.code {
        Some(code @ ErrorCode::KeysAtRisk) => {
            failure.next(format!("{}; with --force {forced}", code.next_step()))
        }
        // The budget also protects quorums, and the code does not say whether a key is at risk.
        Some(ErrorCode::OverBudget) => failure.next(format!(
            "see `orama status`, and try again when the budget allows it; --force overrides the budget, at \
             the risk of an outage; if the message says that a key would have too few guardians, {forced}"
        )),
        _ => failure,
    }
}

/// The gateway's leave takes an id only.
pub(super) fn id(node: &Node, gateway: &Gateway) -> Result<String, Failure> {
    if let Some(id) = node.id() {
        return Ok(id.to_owned());
    }
    let Some(address) = node.address() else { return Err(Failure::new(Exit::Usage, "no node is selected")) };
    let wg_ip = address.to_string();
    let failed = |error: CallError| error.into_failure(&format!("cannot find the node at {wg_ip}"));
    let (_, report) = fleet::fetch(gateway).map_err(failed)?;
    let found = report.nodes.iter().find(|it| it.wg_ip == wg_ip && it.role == NodeRole::Agent);
    found.map(|it| it.node_id.clone()).ok_or_else(|| node.not_found(&report, "no node has this mesh address"))
}
