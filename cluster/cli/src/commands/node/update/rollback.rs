//! `orama node rollback`: the owner signs once for all chosen nodes, and they reboot into their previous release one at a
//! time. Each node checks the statement and its other slot itself.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use orama_protocol::agent::Status;
use orama_protocol::states::{Keeper, NodePhase};
use orama_protocol::update::{AGENT_ROLLBACK_PATH, ROLLBACK_PATH, Rollback, RollbackRequest, UpdateStatus};
use orama_release::version::compare;
use serde_json::json;

use crate::clients::agent::{self, NodeAgent, TunnelMode};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file;
use crate::commands::node::several::{self, Nodes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::wait::Wait;
use crate::{suggest, text};

const LOOK_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
#[command(mut_group("Nodes", |group| group.required(false)))]
pub struct RollbackArgs {
    #[command(flatten)]
    nodes: Nodes,
    /// The release to leave; nodes that run another one are skipped. Default: the newest that a chosen node runs.
    #[arg(long, value_name = "VERSION", value_parser = super::version)]
    from: Option<String>,
    /// Reboot even if that exceeds the disruption budget.
    #[arg(long)]
    force: bool,
    /// When no gateway works: roll back the node of this node or recovery file; repeatable. Needs --force.
    #[arg(long, value_name = "FILE", requires = "force", conflicts_with = "Nodes")]
    #[arg(required_unless_present = "Nodes")]
    at: Vec<PathBuf>,
    /// How long to wait until a node may reboot, and again until it is back.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

enum Route<'a> {
    Gateway(&'a Gateway),
    Direct(Box<NodeAgent>),
}

struct Target<'a> {
    id: String,
    route: Route<'a>,
    /// Before the rollback.
    status: Status,
}

pub fn run(args: &RollbackArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let (targets, mut failed) = find(args, gateway, output)?;
    let from = leaving(args, &targets)?;
    let (targets, skipped): (Vec<_>, Vec<_>) = targets.into_iter().partition(|it| it.status.version == from);
    for target in &skipped {
        let version = text::printable(&target.status.version, 32);
        output.progress(&format!("skipping {}: it runs {version}", target.id));
    }
    if targets.is_empty() {
        return Err(Failure::new(Exit::NotFound, format!("cannot roll back: no chosen node runs {from}"))
            .next("`orama node update` shows what each node runs"));
    }
    let mut done = roll_back(args, targets, &from, &mut failed, gateway, output)?;
    // The rollout may have sent one into the release before that was stopped.
    let mut late = vec![];
    for target in skipped.into_iter().filter(|target| target.is_offered(&from)) {
        match target.until_up(args) {
            Ok(status) => late.extend((status.version == from).then_some(Target { status, ..target })),
            Err(failure) => failed.push(failure),
        }
    }
    if !late.is_empty() {
        output.progress(&format!("the rollout has brought more nodes to {from}"));
        done.extend(roll_back(args, late, &from, &mut failed, gateway, output)?);
    }
    conclude(&from, &done, failed, output)
}

/// With one confirmation and one signature. Adds the nodes' refusals to `failed`.
fn roll_back(
    args: &RollbackArgs,
    mut targets: Vec<Target<'_>>,
    from: &str,
    failed: &mut Vec<Failure>,
    gateway: &Gateway,
    output: &Output,
) -> Result<Vec<serde_json::Value>, Failure> {
    // Rebooting an unhealthy node costs the cluster least.
    targets.sort_by_key(|target| target.status.healthy);
    let ids: Vec<&str> = targets.iter().map(|target| target.id.as_str()).collect();
    args.consent
        .ask(&format!("{} will reboot from release {from} into the previous release", ids.join(", ")))?;
    authorize(args, &targets, from, gateway, output)?;
    let mut done = vec![];
    for (index, target) in targets.iter().enumerate() {
        output.bar(index, targets.len(), "nodes");
        let resume = |failure| match target.route {
            Route::Gateway(_) => {
                several::resume(failure, &["node", "rollback", "--from", from], &ids[index..])
            }
            Route::Direct(_) => failure,
        };
        let outcome = match target.command(args, output).map_err(resume)? {
            Ok(()) => Ok(target.until_back(args).map_err(resume)?),
            // It stays up, so the others can go on.
            Err(refusal) => Err(refusal),
        };
        let result = outcome.as_ref().ok().map(|version| json!({ "node": target.id, "version": version }));
        output.record(&target.id, result.as_ref(), outcome.as_ref().err());
        done.extend(result);
        match outcome {
            Ok(version) => output.progress(&format!("{} runs {version}", target.id)),
            Err(refusal) => failed.push(refusal),
        }
    }
    Ok(done)
}

fn conclude(
    from: &str,
    done: &[serde_json::Value],
    mut failed: Vec<Failure>,
    output: &Output,
) -> Result<(), Failure> {
    if let Some(last) = failed.pop() {
        failed.iter().for_each(|failure| output.failure(failure));
        return Err(last);
    }
    if !output.lines() {
        let ids: Vec<&str> = done.iter().filter_map(|node| node["node"].as_str()).collect();
        output.answer(
            &json!({ "from": from, "nodes": done }),
            &format!("rolled back {} from {from}", ids.join(", ")),
        );
    }
    Ok(())
}

/// The nodes that answer, and a failure for each other one.
fn find<'a>(
    args: &RollbackArgs,
    gateway: &'a Gateway,
    output: &Output,
) -> Result<(Vec<Target<'a>>, Vec<Failure>), Failure> {
    let mut routes = vec![];
    for path in &args.at {
        let file = node_file::read_path(path)?;
        let agent = NodeAgent::of(&file, TunnelMode::Auto)?;
        routes.push((orama_protocol::node_id(file.wg_ip), Route::Direct(Box::new(agent))));
    }
    if args.at.is_empty() {
        let nodes = args.nodes.reports(gateway)?.into_iter();
        routes.extend(nodes.map(|node| (text::printable(&node.node_id, 64), Route::Gateway(gateway))));
    }
    let (mut targets, mut failed) = (Vec::<Target<'a>>::new(), vec![]);
    for (id, route) in routes {
        match route.status(&id) {
            Ok(_) if targets.iter().any(|target| target.id == id) => {}
            Ok(status) => targets.push(Target { id, route, status }),
            Err(error) => {
                let failure = route.failure(error, &format!("cannot roll back {id}"));
                output.record(&id, None, Some(&failure));
                failed.push(failure);
            }
        }
    }
    match failed.pop_if(|_| targets.is_empty()) {
        Some(failure) => Err(failure),
        None => Ok((targets, failed)),
    }
}

/// The version to leave. A repeated command must not take nodes that were never updated back by another release.
fn leaving(args: &RollbackArgs, targets: &[Target<'_>]) -> Result<String, Failure> {
    if let Some(from) = &args.from {
        return Ok(from.clone());
    }
    let versions = targets.iter().map(|target| target.status.version.as_str());
    let newest = text::printable(versions.max_by(|one, other| compare(one, other)).unwrap_or_default(), 32);
    let left = targets.iter().filter_map(|target| target.status.os_update.as_ref()?.rolled_back.as_ref());
    match left.map(|back| &back.release.version).find(|left| compare(left, &newest).is_gt()) {
        None => Ok(newest),
        Some(left) => {
            let left = text::printable(left, 32);
            Err(Failure::new(
                Exit::Failed,
                format!("nothing to roll back: no chosen node runs {left} any more"),
            )
            .next(format!("to leave {newest} too, add --from {newest}")))
        }
    }
}

fn authorize(
    args: &RollbackArgs,
    targets: &[Target<'_>],
    from: &str,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let nodes = targets.iter().map(|target| (target.id.clone(), text::printable(&target.status.boot_id, 64)));
    let body = Rollback { from_release: from.to_owned(), nodes: nodes.collect() };
    let agents = targets.iter().filter_map(|target| match &target.route {
        Route::Direct(agent) => Some(&**agent),
        Route::Gateway(_) => None,
    });
    let agents: Vec<&NodeAgent> = agents.collect();
    if agents.is_empty() {
        return statement::submit(gateway, &body, &args.wallet, output).map(drop);
    }
    let signed = statement::sign_for(&agents, &body, &Wallet::find(&args.wallet)?, output)?;
    let delivered = agents.iter().try_for_each(|agent| statement::deliver(agent, &signed));
    delivered.map_err(|error| agent::failure(error, "cannot deliver the rollback statement"))
}

impl Route<'_> {
    fn status(&self, id: &str) -> Result<Status, CallError> {
        match self {
            Self::Direct(agent) => agent.status(),
            Self::Gateway(gateway) => {
                let path = format!("/v1/node/status?node_id={id}");
                gateway::decode(&path, &gateway.for_diagnosis().get(&path)?)
            }
        }
    }

    fn failure(&self, error: CallError, doing: &str) -> Failure {
        match self {
            Self::Direct(_) => agent::failure(error, doing),
            Self::Gateway(_) => error.into_failure(doing),
        }
    }
}

impl Target<'_> {
    fn is_offered(&self, version: &str) -> bool {
        let is_it = |update: &UpdateStatus| {
            update.target.iter().chain(&update.newest).any(|it| it.version == version)
        };
        self.status.os_update.as_ref().is_some_and(is_it)
    }

    /// Its status once it is not in the middle of a reboot.
    fn until_up(&self, args: &RollbackArgs) -> Result<Status, Failure> {
        let is_up = |now: &Status| {
            now.phase != NodePhase::Rebooting && (now.version == self.status.version || !now.is_locked())
        };
        let waiting = || format!("waiting for {} to answer", self.id);
        until(args, || Ok(self.route.status(&self.id).ok().filter(is_up).ok_or_else(waiting)))
    }

    /// The inner error is the node's refusal.
    fn command(&self, args: &RollbackArgs, output: &Output) -> Result<Result<(), Failure>, Failure> {
        let (id, request) = (&self.id, RollbackRequest { force: args.force });
        let doing = format!("cannot roll back {id}");
        output.progress(&format!("{id} verifies its other slot"));
        // Said first: if the node takes the gateway with it, the command waits here until it is unlocked.
        if self.status.custody.as_ref().is_some_and(|custody| custody.keeper == Keeper::Wallet) {
            output.progress(&format!(
                "{id} must be unlocked after its reboot: run `orama node unlock --all` in another terminal"
            ));
        }
        let was_lost = std::cell::Cell::new(false);
        until(args, || {
            // The command may have arrived although its answer did not.
            let is_under_way =
                |now: Status| now.version != self.status.version || now.phase == NodePhase::Rebooting;
            if was_lost.get() && self.route.status(id).is_ok_and(is_under_way) {
                return Ok(Ok(Ok(())));
            }
            let answer = match &self.route {
                Route::Direct(agent) => agent.post(AGENT_ROLLBACK_PATH, &request),
                // Each attempt must follow the check above.
                Route::Gateway(gateway) => gateway
                    .with_patience(Duration::ZERO)
                    .post(&format!("{ROLLBACK_PATH}?node_id={id}"), &request),
            };
            let refusal = |error: CallError| {
                if error.code().is_some_and(|code| !code.is_general() && code.exit() == Exit::Failed) {
                    return Ok(Err(error.into_failure(&doing)));
                }
                let next = format!("see `{}`", suggest::command(&["node", "update", id]));
                Ok(Err(error.with_next(&doing, Exit::Failed, &next)))
            };
            let is_locked = |now: Status| now.is_locked() && now.version == self.status.version;
            Ok(match answer {
                // It may reboot, and take the gateway with it, before the answer arrives.
                Ok(_) | Err(CallError::Timeout(_) | CallError::Status { status: 502, .. }) => Ok(Ok(())),
                Err(CallError::Lost(cause)) if matches!(*cause, CallError::Timeout(_)) => Ok(Ok(())),
                // Waiting for it would keep the other nodes on the release.
                Err(error @ CallError::Status { status: 503, .. })
                    if self.route.status(id).is_ok_and(is_locked) =>
                {
                    refusal(error)
                }
                Err(error) if error.is_over_budget() || error.is_transient() => {
                    was_lost.set(was_lost.get() || error.is_transient());
                    Err(self.route.failure(error, &format!("{doing} yet")).what().to_owned())
                }
                Err(error @ CallError::Status { status: 403 | 409 | 501, .. }) => refusal(error),
                Err(error) => return Err(self.route.failure(error, &doing)),
            })
        })
    }

    /// The version that it then runs. A node that was healthy must be healthy again.
    fn until_back(&self, args: &RollbackArgs) -> Result<String, Failure> {
        let (id, before) = (&self.id, &self.status);
        until(args, || {
            let Ok(now) = self.route.status(id) else {
                return Ok(Err(format!("waiting for {id} to answer")));
            };
            let (version, phase) = (text::printable(&now.version, 32), text::printable(&now.phase, 32));
            if now.boot_id == before.boot_id {
                Ok(Err(format!("waiting for {id} to reboot")))
            } else if now.version == before.version {
                Err(Failure::new(Exit::Failed, format!("cannot roll back {id}: it booted {version} again"))
                    .next(format!("see `{}`", suggest::command(&["node", "status", id]))))
            } else if now.phase == NodePhase::Running && (now.healthy || !before.healthy) {
                Ok(Ok(version))
            } else {
                Ok(Err(format!("{id} runs {version} in phase {phase}, and is not healthy yet")))
            }
        })
    }
}

/// Polls until `look` gives a value instead of what it waits for.
fn until<T>(
    args: &RollbackArgs,
    look: impl Fn() -> Result<Result<T, String>, Failure>,
) -> Result<T, Failure> {
    let mut wait = Wait::up_to(Duration::from_secs(args.wait)).every(LOOK_EVERY);
    loop {
        let why = match look()? {
            Ok(value) => return Ok(value),
            Err(why) => why,
        };
        if !wait.again(&why) {
            let what = format!("timed out after {}: {why}", text::span(args.wait));
            return Err(Failure::new(Exit::Unfinished, what).next("see `orama status`"));
        }
    }
}
