//! `orama node update`: where nodes are with their OS updates, and what they are told of them. Following them until they
//! run the release is in `update/follow.rs`, how an update is put into words in `update/words.rs`.

use std::time::{Duration, Instant};

use clap::Args;
use orama_protocol::agent::{CommandResponse, Status};
use orama_protocol::gateway::{FleetReport, NodeReport, NodeUpdateRequest, RolloutReport};
use orama_protocol::update::{UpdateOrder, UpdateRequest};
use orama_wallet::statement::Deed;
use serde_json::{Value, json};

use super::Node;
use super::several::Nodes;
use super::signed::Signer;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::monitor;
use crate::output::Output;
use crate::text;
use crate::wallet::WalletArgs;
use follow::Follow;

mod follow;
pub mod words;

#[derive(Args)]
#[command(mut_group("Nodes", |group| group.required(false)))]
pub struct UpdateArgs {
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    order: Order,
    /// This release instead of the latest, also one that a node fell back from.
    #[arg(long, value_name = "VERSION", value_parser = version)]
    #[arg(conflicts_with_all = ["watch", "pause", "resume", "stop", "allow"])]
    to: Option<String>,
    /// Reboot although somebody's key would have too few guardians meanwhile, or the release is stopped.
    #[arg(long, requires = "now")]
    force: bool,
    /// How long to follow with --watch and --now.
    #[arg(long, value_name = "TIME", default_value = "2h", value_parser = text::parse_span)]
    wait: u64,
    /// Where the image names an owner, his wallet signs --to.
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
#[group(multiple = false)]
struct Order {
    /// Look for a release now.
    #[arg(long)]
    check: bool,
    /// Follow until it is done.
    #[arg(long)]
    watch: bool,
    /// Fetch nothing until --resume; with --all: no node is rebooted for an update until then.
    #[arg(long)]
    pause: bool,
    /// End a pause. A release that is stopped stays so: see --allow.
    #[arg(long)]
    resume: bool,
    /// Give up this release: no more nodes are rebooted into it. A newer one goes out as always.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with_all = ["nodes", "node_id", "wg_ip", "label"])]
    stop: Option<String>,
    /// Go on with this release after it was stopped, by --stop or because nodes failed on it.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with_all = ["nodes", "node_id", "wg_ip", "label"])]
    allow: Option<String>,
    /// Look, fetch, and reboot into the release as soon as it is ready, one node after another. This waits for no
    /// maintenance window, but for every key that needs the node.
    #[arg(long)]
    now: bool,
}

fn version(text: &str) -> Result<String, String> {
    orama_release::check_version(text).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

pub fn run(args: &UpdateArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let Order { check, watch, pause, resume, ref stop, ref allow, now } = args.order;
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
    let chosen: Vec<String> = chosen
        .iter()
        .map(|node| node.address().map_or_else(|| node.to_string(), |ip| ip.to_string()))
        .collect();
    if order.is_some() && chosen.is_empty() && !all {
        return Err(Failure::new(Exit::Usage, "no node is given").next("name the nodes, or give --all"));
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
    let since = Instant::now();
    let failed = order.and_then(|order| give(order, &mut names, args, gateway, output));
    let failed = failed.map_or(Ok(()), Err);
    if !(watch || now) || names.is_empty() {
        return failed;
    }
    // Said now, and once more at the end: that may be hours away.
    if let Err(failure) = &failed {
        output.failure(failure);
    }
    let follow = Follow::new(names, args.to.clone(), now.then_some(args.force), since);
    follow.run(Duration::from_secs(args.wait), gateway, output).and(failed)
}

/// Every node gets the order, whatever others answer. Only those that took it stay in `names`; the last failure is not told
/// yet.
fn give(
    order: UpdateOrder,
    names: &mut Vec<String>,
    args: &UpdateArgs,
    gateway: &Gateway,
    output: &Output,
) -> Option<Failure> {
    let (mut last, mut signer, now) = (None, Signer::new(&args.wallet), args.order.now);
    let mut told = |name: &str| {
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
            // It is on trial, or paused: following it says so.
            Err(CallError::Status { status: 409, error, .. }) if now => Ok(error),
            answer => answer
                .map_err(|error| error.into_failure(&format!("cannot give {name} the order to {order}"))),
        }
    };
    names.retain(|name| match told(name) {
        Ok(said) => {
            if !now {
                output.answer_line(&json!({ "node": name, "status": said }), &format!("{name}: {said}"));
            }
            true
        }
        Err(failure) => {
            last.replace(failure).iter().for_each(|failure| output.failure(failure));
            false
        }
    });
    last
}

/// The reboots of all nodes are the gateway's; each goes on fetching. `version`: only those into this release. To resume
/// without one ends a pause, and the answer tells what is stopped all the same.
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

/// Nodes with an agent, of one look.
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
            monitor::fetch(gateway).map_err(|error| error.into_failure("cannot get the fleet report"))?;
        Self::of(names, report)
    }

    fn of(names: &[String], report: FleetReport) -> Result<Self, Failure> {
        let newest = words::newest(&report).map(|release| release.version.clone());
        let mut nodes = report.nodes;
        // An enrollment that failed is in the report as well, and no node.
        nodes.retain(|node| node.role == "agent" && node.phase != "failed");
        let is = |node: &NodeReport, name: &String| node.is_called(name);
        if let Some(name) = names.iter().find(|name| !nodes.iter().any(|node| is(node, name))) {
            return Err(Failure::new(Exit::NotFound, format!("no node {name}"))
                .next("see `orama monitor report` for the nodes there are"));
        }
        nodes.retain(|node| names.is_empty() || names.iter().any(|name| is(node, name)));
        Ok(Self { nodes, newest, rollout: report.rollout })
    }
}

/// All nodes in a table, or all that is known of those that are named.
fn show(names: &[String], gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let fleet = Fleet::look(names, gateway)?;
    if names.is_empty() {
        let node = |node: &NodeReport| words::json(&node.node_id, &node.version, &node.os_update);
        let nodes: Vec<Value> = fleet.nodes.iter().map(node).collect();
        let rollout = fleet.rollout.as_ref().map(words::rollout).unwrap_or_default();
        let json = json!({ "newest": fleet.newest, "nodes": nodes, "rollout": fleet.rollout });
        output.answer(&json, &format!("{}{rollout}", words::table(&fleet.nodes)));
        return Ok(());
    }
    for node in &fleet.nodes {
        let id = text::printable(&node.node_id, 64);
        let path = format!("/v1/node/status?node_id={id}");
        let status = gateway.get(&path).and_then(|body| gateway::decode::<Status>(&path, &body));
        let mut status =
            status.map_err(|error| error.into_failure(&format!("cannot get the status of {id}")))?;
        // The gateway knows why a node that is ready must wait.
        let why = node.os_update.as_ref().and_then(|update| update.why.clone());
        status.os_update.iter_mut().for_each(|update| update.why = update.why.take().or(why.clone()));
        let json = words::json(&id, &status.version, &status.os_update);
        output.answer_line(&json, &words::whole(&id, &status));
    }
    Ok(())
}
