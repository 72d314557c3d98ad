//! `orama node update`: shows the state of OS updates and sends update commands.
//! `update/follow.rs` waits for nodes to finish; `update/words.rs` renders the text.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use orama_protocol::agent::{CommandResponse, Status};
use orama_protocol::gateway::{FleetReport, NodeReport, NodeUpdateRequest, RolloutReport};
use orama_protocol::states::{Keeper, NodePhase, NodeRole};
use orama_protocol::update::{UpdateOrder, UpdateRequest};
use orama_wallet::statement::Deed;
use serde_json::{Value, json};

use super::copies;
use super::genesis::Unlocker;
use super::several::Nodes;
use super::signed::Signer;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::fleet;
use crate::shared::selection::Node;
use crate::shared::wallet::WalletArgs;
use crate::text;
use follow::Follow;

mod direct;
mod follow;
pub mod rollback;
pub mod words;

#[derive(Args)]
#[command(mut_group("Nodes", |group| group.required(false)))]
pub struct UpdateArgs {
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    order: Order,
    /// Install this release instead of the latest, even if a node rolled back from it.
    #[arg(long, value_name = "VERSION", value_parser = version)]
    #[arg(conflicts_with_all = ["watch", "pause", "resume", "stop", "allow"])]
    to: Option<String>,
    /// Reboot even if that exceeds the disruption budget, or the release is stopped or unhealthy on other nodes.
    #[arg(long, requires = "now")]
    force: bool,
    /// With --now: use the owner's wallet to unlock each rebooted node that needs it, as in a small cluster.
    #[arg(long, requires = "now")]
    #[arg(conflicts_with_all = ["at", "check", "watch", "pause", "resume", "stop", "allow"])]
    unlock: bool,
    /// When no gateway works: reboot the node of this node or recovery file into the release that it has ready. Needs --now
    /// and --force.
    #[arg(long, value_name = "FILE", requires = "force")]
    #[arg(conflicts_with_all = ["Nodes", "to", "check", "watch", "pause", "resume", "stop", "allow"])]
    at: Option<PathBuf>,
    /// How long to wait with --watch and --now.
    #[arg(long, value_name = "TIME", default_value = "2h", value_parser = text::parse_span)]
    wait: u64,
    /// If the cluster has an owner, the owner's wallet must sign --to and --at.
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
#[group(multiple = false)]
struct Order {
    /// Check for a new release now.
    #[arg(long)]
    check: bool,
    /// Follow the update until it is complete.
    #[arg(long)]
    watch: bool,
    /// Stop downloading until --resume; with --all, pause the rollout's reboots instead.
    #[arg(long)]
    pause: bool,
    /// End a pause. A stopped release stays stopped: see --allow.
    #[arg(long)]
    resume: bool,
    /// Stop the rollout of this release. Newer releases still roll out.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with_all = ["nodes", "node_id", "wg_ip", "label"])]
    stop: Option<String>,
    /// Continue the rollout of a release that --stop or failing nodes stopped.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with_all = ["nodes", "node_id", "wg_ip", "label"])]
    allow: Option<String>,
    /// Check, download and reboot now, one node at a time. Ignores the maintenance window, but not the disruption budget.
    #[arg(long)]
    now: bool,
}

fn version(text: &str) -> Result<String, String> {
    orama_release::check_version(text).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

pub fn run(args: &UpdateArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let gateway = &connection.with_key()?;
    let Order { check, watch, pause, resume, ref stop, ref allow, now } = args.order;
    if let Some(path) = &args.at {
        return direct::apply(path, &args.wallet, output);
    }
    if let Some(version) = stop {
        return rollout(UpdateOrder::Pause, Some(version), gateway, output);
    }
    if let Some(version) = allow {
        return rollout(UpdateOrder::Resume, Some(version), gateway, output);
    }
    let order = match (pause, resume) {
        (true, _) => Some(UpdateOrder::Pause),
        (_, true) => Some(UpdateOrder::Resume),
        _ => (check || now || args.to.is_some()).then_some(UpdateOrder::Check),
    };
    let all = args.nodes.is_all();
    let chosen = if all { vec![] } else { args.nodes.chosen(gateway)? };
    let chosen: Vec<String> = chosen.iter().map(Node::name).collect();
    if order.is_some() && chosen.is_empty() && !all {
        return Err(Failure::new(Exit::Usage, "cannot update: no node is selected")
            .next("name the nodes, or add --all"));
    }
    if order.is_none() && !watch {
        return show(&chosen, gateway, output);
    }
    if let (Some(order), true) = (order, all && (pause || resume)) {
        return rollout(order, None, gateway, output);
    }
    let mut names = match chosen.as_slice() {
        [] => Fleet::look(&[], gateway)?.nodes.into_iter().map(|node| node.node_id).collect(),
        named => named.to_vec(),
    };
    let signer = Signer::new(&args.wallet);
    let environment = if args.unlock { connection.target()?.environment } else { None };
    let sync_files =
        || copies::sync_or_warn(gateway, environment.as_ref(), None, &|| signer.wallet(), output);
    let unlocker = if args.unlock {
        // Another machine may have enrolled a node or replaced a key since this one fetched its files.
        sync_files();
        unlocker(&names, &signer, environment.as_ref(), gateway)?
    } else {
        None
    };
    let since = Instant::now();
    let failed = order.and_then(|order| give(order, &mut names, args, &signer, gateway, output));
    let failed = failed.map_or(Ok(()), Err);
    if !(watch || now) || names.is_empty() {
        return failed;
    }
    // Reported now and again at the end, which may be hours away.
    if let Err(failure) = &failed {
        output.failure(failure);
    }
    let follow = Follow::new(names, args.to.clone(), now.then_some(args.force), since);
    follow.run(Duration::from_secs(args.wait), unlocker.as_ref(), gateway, output).and(failed)?;
    if args.unlock {
        // The previous release may have kept no copies of the recovery files.
        sync_files();
    }
    Ok(())
}

/// Returns `None` if guardians unlock all of these nodes.
fn unlocker<'a>(
    names: &[String],
    signer: &'a Signer<'_>,
    environment: Option<&Environment>,
    gateway: &Gateway,
) -> Result<Option<Unlocker<'a>>, Failure> {
    let needs_wallet =
        |node: &NodeReport| node.custody.as_ref().is_none_or(|key| key.keeper == Keeper::Wallet);
    let nodes = Fleet::look(names, gateway)?.nodes.into_iter().filter(needs_wallet);
    let ids = Vec::from_iter(nodes.map(|node| node.node_id));
    if ids.is_empty() {
        return Ok(None);
    }
    Unlocker::prepare(&ids, environment, signer.wallet()?).map(Some)
}

/// Sends the command to every node, even after a failure, and keeps in `names` those that accepted it. Returns the last failure, not yet printed.
fn give(
    order: UpdateOrder,
    names: &mut Vec<String>,
    args: &UpdateArgs,
    signer: &Signer<'_>,
    gateway: &Gateway,
    output: &Output,
) -> Option<Failure> {
    let (mut last, now) = (None, args.order.now);
    let told = |name: &str| {
        let give = |signature| {
            tell(name, UpdateRequest { order, version: args.to.clone(), signature }, false, gateway)
        };
        let answer = match &args.to {
            Some(version) => {
                signer.order(&Node::named(name), Deed::Install(version), gateway, output, give)?
            }
            None => give(None),
        };
        match answer {
            // It is on trial or paused, which following it will report.
            Err(CallError::Status { status: 409, error, .. }) if now => Ok(error),
            answer => answer
                .map_err(|error| error.into_failure(&format!("cannot send the {order} command to {name}"))),
        }
    };
    names.retain(|name| match told(name) {
        Ok(said) => {
            let result = json!({ "node": name, "status": said });
            match (now, output.lines()) {
                (false, false) => output.answer_line(&result, &format!("{name}: {said}")),
                (false, true) => output.record(name, Some(&result), None),
                (true, _) => {}
            }
            true
        }
        Err(failure) => {
            output.record(name, None, Some(&failure));
            last.replace(failure).iter().for_each(|failure| output.failure(failure));
            false
        }
    });
    last
}

/// Pauses or resumes the gateway's reboots, for one `version` or for all. Nodes keep downloading.
fn rollout(
    order: UpdateOrder,
    version: Option<&String>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let path = "/v1/fleet/update";
    let resumes = order == UpdateOrder::Resume;
    let what = match version {
        None => format!("cannot {order} the updates of all nodes"),
        Some(version) => format!("cannot {} release {version}", if resumes { "allow" } else { "stop" }),
    };
    let failed = |error: CallError| error.into_failure(&what);
    let body = gateway
        .post(path, &UpdateRequest { order, version: version.cloned(), signature: None })
        .map_err(failed)?;
    let report: RolloutReport = gateway::decode(path, &body).map_err(failed)?;
    let head = if resumes && !report.paused { "updates are not paused\n" } else { "" };
    output.pass(&body, || format!("{head}{}", words::rollout(&report)));
    Ok(())
}

fn tell(name: &str, request: UpdateRequest, force: bool, gateway: &Gateway) -> Result<String, CallError> {
    let path = format!("/v1/node/update?{}", Node::named(name).query());
    let request = NodeUpdateRequest { request, force };
    let body = gateway.post(&path, &request)?;
    let answer: CommandResponse = gateway::decode(&path, &body)?;
    Ok(text::printable(&answer.status, 200))
}

/// The nodes of one fleet report.
struct Fleet {
    nodes: Vec<NodeReport>,
    /// The newest version that any node knows.
    newest: Option<String>,
    rollout: Option<RolloutReport>,
}

impl Fleet {
    /// `names`: ids or addresses; none: all.
    fn look(names: &[String], gateway: &Gateway) -> Result<Self, Failure> {
        let (_, report) =
            fleet::fetch(gateway).map_err(|error| error.into_failure("cannot get the fleet report"))?;
        Self::of(names, report)
    }

    fn of(names: &[String], report: FleetReport) -> Result<Self, Failure> {
        let newest = words::newest(&report).map(|release| release.version.clone());
        let mut nodes = report.nodes;
        // The report also lists failed enrollments.
        nodes.retain(|node| node.role == NodeRole::Agent && node.phase != NodePhase::Failed);
        let is = |node: &NodeReport, name: &String| node.is_called(name);
        if let Some(name) = names.iter().find(|name| !nodes.iter().any(|node| is(node, name))) {
            return Err(Failure::new(
                Exit::NotFound,
                format!("cannot find {name}: the cluster has no such node"),
            )
            .next("`orama status` lists the nodes"));
        }
        nodes.retain(|node| names.is_empty() || names.iter().any(|name| is(node, name)));
        Ok(Self { nodes, newest, rollout: report.rollout })
    }
}

/// A table of all nodes, or the details of the named ones.
fn show(names: &[String], gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let fleet = Fleet::look(names, gateway)?;
    if names.is_empty() {
        let node = |node: &NodeReport| words::json(&node.node_id, &node.version, &node.os_update);
        if output.lines() {
            fleet.nodes.iter().for_each(|each| output.record(&each.node_id, Some(&node(each)), None));
            return Ok(());
        }
        let nodes: Vec<Value> = fleet.nodes.iter().map(node).collect();
        let rollout = fleet.rollout.as_ref().map(words::rollout).unwrap_or_default();
        let json = json!({ "newest": fleet.newest, "nodes": nodes, "rollout": fleet.rollout });
        output.answer(&json, &format!("{}{rollout}", words::table(&fleet.nodes)));
        return Ok(());
    }
    let mut last = None;
    for node in &fleet.nodes {
        if let Err(failure) = output.for_node(&node.node_id, |output| show_node(node, gateway, output)) {
            last.replace(failure).iter().for_each(|failure| output.failure(failure));
        }
    }
    last.map_or(Ok(()), Err)
}

fn show_node(node: &NodeReport, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let id = text::printable(&node.node_id, 64);
    let mut status: Status =
        gateway.read(&format!("/v1/node/status?node_id={id}"), &format!("cannot get the status of {id}"))?;
    // Only the gateway knows why a node that is ready must wait.
    let why = node.os_update.as_ref().and_then(|update| update.why.clone());
    status.os_update.iter_mut().for_each(|update| update.why = update.why.take().or(why.clone()));
    output.answer_line(&words::json(&id, &status.version, &status.os_update), &words::whole(&id, &status));
    Ok(())
}
