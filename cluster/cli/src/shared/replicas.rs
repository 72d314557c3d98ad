//! `orama cluster compare` and `orama cluster rebuild`: finds replicas that differ, and replaces one with a copy of the leader's.

use std::time::Duration;

use clap::Args;
use orama_protocol::replicas::{
    Group, NODE_COMPARE_PATH, NODE_REPLICAS_PATH, NoRebuild, REBUILD_PATH, Rebuild, RebuildRequest, Replica,
    ReplicaSurvey, Verdict,
};
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement, STATEMENTS_PATH};
use orama_protocol::states::NodeRole;
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::selection::Node;
use crate::shared::wallet::WalletArgs;
use crate::shared::{fleet, statement};
use crate::wait::Wait;
use crate::{suggest, text};

pub const FORK_RUNBOOK: &str = "docs/runbooks/restored-disk.md";
/// Between two surveys.
const PAUSE: Duration = Duration::from_secs(2);
/// A rebuild that the node has not begun by then is dropped. It includes the time to sign.
const BEGIN_WITHIN_SECONDS: u64 = 600;

#[derive(Args)]
pub struct CompareArgs {
    /// How long to wait for the result; each node reads its whole database.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

#[derive(Args)]
pub struct RebuildArgs {
    #[command(flatten)]
    node: Node,
    /// The service whose replica is replaced: rqlite or registry.
    #[arg(long, value_name = "NAME")]
    service: String,
    /// Copy from the leader although no majority confirms its copy, as with two nodes that differ.
    #[arg(long)]
    trust_leader: bool,
    /// Exceed the disruption budget. The node still refuses to endanger quorum.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
    /// How long to wait until the new replica has been compared with the others.
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = text::parse_span)]
    wait: u64,
}

pub fn survey(gateway: &Gateway, node_id: &str) -> Result<ReplicaSurvey, Failure> {
    gateway.read(
        &format!("{NODE_REPLICAS_PATH}?node_id={node_id}"),
        &format!("cannot ask {node_id} for the replicas"),
    )
}

/// Returns the id and the survey of the first control-plane node that passes `check` and gives one.
pub fn any_survey(
    gateway: &Gateway,
    check: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(String, ReplicaSurvey), Failure> {
    let (_, report) = fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
    let mut failure = Failure::new(Exit::Unreachable, "cannot list the replicas: no node is reachable")
        .next(format!("see `{}`", suggest::command(&["status"])));
    for node in
        report.nodes.iter().filter(|node| node.role == NodeRole::Agent && node.reachable && !node.worker)
    {
        match check(&node.node_id).and_then(|()| survey(gateway, &node.node_id)) {
            Ok(survey) => return Ok((node.node_id.clone(), survey)),
            Err(other) => failure = other,
        }
    }
    Err(failure)
}

pub fn describe(replica: &Replica) -> &'static str {
    match replica {
        Replica::Running(_) => "running",
        Replica::Down => "locked or stopped",
        Replica::Unsupported => "no report",
        Replica::Unreachable => "unreachable",
        Replica::Removed => "removed",
    }
}

/// The index of the last comparison that the leader had finished: while one is running, it starts no other.
fn last_compared(before: &ReplicaSurvey, service: &str) -> Option<u64> {
    let was = before.groups.iter().find(|was| was.service == service)?;
    let leaders = was.running().filter(|(node_id, _)| was.leader().is_none_or(|leader| leader == *node_id));
    leaders.filter_map(|(_, state)| Some(state.checks.last()?.index)).max()
}

/// Whether all replicas that the leader reaches have finished a comparison since `before`.
fn is_compared(group: &Group, before: &ReplicaSurvey) -> bool {
    let reached =
        group.running().filter(|(_, state)| state.leader.is_some() && state.epoch == group.epoch_number());
    let mut latest = reached.map(|(_, state)| state.checks.last().map(|check| check.index));
    let first = latest.next().flatten();
    group.leader().is_none()
        || first > last_compared(before, &group.service) && latest.all(|index| index == first)
}

/// An old digest says nothing about the data as it is now, whereas damage stays.
fn without_old_digests(mut now: ReplicaSurvey, before: &ReplicaSurvey) -> ReplicaSurvey {
    for group in &mut now.groups {
        let start = last_compared(before, &group.service);
        for replica in group.replicas.values_mut() {
            if let Replica::Running(state) = replica {
                state.checks.retain(|check| Some(check.index) > start || check.digest.is_none());
            }
        }
    }
    now
}

/// Has the replicas compared now. False if some had not finished in time.
fn compared(
    gateway: &Gateway,
    before: &ReplicaSurvey,
    wait: &mut Wait,
) -> Result<(ReplicaSurvey, bool), Failure> {
    let node_id = &before.node_id;
    let started = gateway.post(&format!("{NODE_COMPARE_PATH}?node_id={node_id}"), &json!({}));
    started.map_err(|error| error.into_failure("cannot compare the replicas"))?;
    loop {
        let has_time = wait.again("comparing the replicas");
        let now = survey(gateway, node_id)?;
        let is_complete = now.groups.iter().all(|group| is_compared(group, before));
        if is_complete || !has_time {
            return Ok((now, is_complete));
        }
    }
}

pub fn compare(args: &CompareArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let mut wait = Wait::up_to(Duration::from_secs(args.wait)).every(PAUSE);
    let (_, before) = any_survey(gateway, |_| Ok(()))?;
    let (now, is_complete) = compared(gateway, &before, &mut wait)?;
    let survey = without_old_digests(now, &before);
    let (mut rows, mut objects, mut worst) = (Vec::new(), Vec::new(), None);
    for group in &survey.groups {
        for (node_id, replica) in group.replicas.iter().filter(|(_, replica)| **replica != Replica::Removed) {
            let verdict = group.leader().and_then(|_| group.verdict(node_id));
            let result = match &verdict {
                Some(Verdict::Good) => "equal",
                Some(Verdict::Damaged(_)) => "damaged",
                Some(Verdict::Diverged) => "diverged",
                Some(Verdict::Disputed) => "disputed",
                None if is_forked(&survey, &group.service, node_id) => "forked",
                None if replica.state().is_some() => "not compared",
                None => describe(replica),
            };
            let is_bad = matches!(verdict, Some(Verdict::Damaged(_) | Verdict::Diverged));
            if verdict != Some(Verdict::Good) {
                // A bad leader is rebuilt first, as the others are copied from it.
                let rank = (is_bad, group.leader() == Some(node_id));
                worst = worst.max(Some((rank, node_id, &group.service, result)));
            }
            let check = replica.state().and_then(|state| state.checks.last());
            let (index, digest) =
                (check.map(|check| check.index), check.and_then(|check| check.digest.as_ref()));
            let role = role(group, node_id);
            let cells = [&group.service, node_id, role, &index.map_or("-".into(), |index| index.to_string())];
            let cells = cells.into_iter().chain([digest.map_or("-", String::as_str), result]);
            rows.push(cells.map(|cell| text::printable(cell, 64)).collect());
            objects.push(json!({
                "service": group.service, "node_id": node_id, "role": role, "index": index, "digest": digest, "result": result,
            }));
        }
    }
    let table = text::table(&["SERVICE", "NODE", "ROLE", "INDEX", "DIGEST", "RESULT"], &rows);
    output.answer(&json!({ "replicas": objects }), table.trim_end());
    if rows.is_empty() {
        let what =
            format!("cannot compare the replicas: {} reports none", text::printable(&survey.node_id, 64));
        return Err(Failure::new(Exit::Failed, what).next(format!(
            "check with `{}` that the cluster runs rqlite",
            suggest::command(&["service", "status"])
        )));
    }
    let Some(((is_bad, _), node_id, service, result)) = worst else { return Ok(()) };
    let what = text::printable(&format!("the replica of {service} on {node_id} is {result}"), 200);
    Err(match (is_bad, is_complete) {
        _ if is_forked(&survey, service, node_id) => {
            Failure::new(Exit::Failed, what).next(format!("see {FORK_RUNBOOK}"))
        }
        (true, _) => Failure::new(Exit::Failed, what).next(format!(
            "run `{}`",
            suggest::command(&["cluster", "rebuild", node_id, "--service", service])
        )),
        (false, true) => Failure::new(Exit::Failed, what).next("see docs/operate/replicas.md"),
        (false, false) => Failure::new(Exit::Unfinished, what).next("try again with a longer --wait"),
    })
}

fn is_forked(survey: &ReplicaSurvey, service: &str, node_id: &str) -> bool {
    survey.forks.get(service).is_some_and(|fork| fork.replicas.contains_key(node_id))
}

pub fn role(group: &Group, node_id: &String) -> &'static str {
    match (group.leader() == Some(node_id), group.voters().contains(node_id)) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "replica",
    }
}

fn group_of<'a>(survey: &'a ReplicaSurvey, service: &str) -> Result<&'a Group, Failure> {
    survey.groups.iter().find(|group| group.service == service).ok_or_else(|| {
        let names: Vec<&str> = survey.groups.iter().map(|group| group.service.as_str()).collect();
        Failure::new(
            Exit::NotFound,
            format!("cannot rebuild {}: it is not a Raft service", text::printable(service, 64)),
        )
        .next(format!("choose one of: {}", text::printable(&names.join(", "), 200)))
    })
}

pub fn rebuild(args: &RebuildArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let mut wait = Wait::up_to(Duration::from_secs(args.wait)).every(PAUSE);
    let service = &args.service;
    let path = format!("{NODE_REPLICAS_PATH}?{}", args.node.query());
    let before: ReplicaSurvey = gateway.read(&path, &format!("cannot ask {} for the replicas", args.node))?;
    group_of(&before, service)?;
    let (now, _) = compared(gateway, &before, &mut wait)?;
    let node_id = now.node_id.clone();
    let doing = format!("cannot rebuild {service} on {node_id}");
    group_of(&without_old_digests(now.clone(), &before), service)?
        .may_rebuild(&node_id, args.trust_leader)
        .map_err(|why| refusal(&doing, &why, service))?;
    let loss = if is_forked(&now, service, &node_id) { ", which lacks some of its writes" } else { "" };
    args.consent.ask(&format!(
        "the data of {service} on {node_id} will be replaced with a copy of the leader's{loss}"
    ))?;

    let body = Rebuild {
        node: node_id.clone(),
        service: service.clone(),
        trust_leader: args.trust_leader,
        begin_before: survey(gateway, &node_id)?.now + BEGIN_WITHIN_SECONDS,
    };
    let request = RebuildRequest {
        statement: statement::sign(gateway, &body, &args.wallet, output)?,
        force: args.force,
    };
    gateway.post(REBUILD_PATH, &request).map_err(|error| match error.is_over_budget() {
        true => error.into_failure(&doing).next("wait until the other nodes are healthy, or add --force"),
        false => error.into_failure(&doing),
    })?;
    let (gateway, mut step) = (&gateway.with_patience(Duration::ZERO), "waiting for the node to begin");
    while wait.again(step) {
        step = match progress(gateway, &request.statement, &body, &now) {
            Progress::Rebuilt => {
                let json = json!({ "status": "rebuilt", "node_id": node_id, "service": service });
                output.answer(
                    &json,
                    &format!("{service} on {node_id} is rebuilt and equals the other replicas"),
                );
                return Ok(());
            }
            Progress::Failed(why) => {
                let status = suggest::command(&["node", "status", &node_id]);
                return Err(
                    Failure::new(Exit::Failed, format!("{doing}: {why}")).next(format!("see `{status}`"))
                );
            }
            Progress::At(step) => step,
        };
    }
    let compare = suggest::command(&["cluster", "compare"]);
    Err(Failure::new(
        Exit::Unfinished,
        format!("{service} on {node_id} was not rebuilt after {}", text::span(args.wait)),
    )
    .next(format!("the node continues by itself; check with `{compare}`")))
}

fn refusal(doing: &str, why: &NoRebuild, service: &str) -> Failure {
    let next = match why {
        NoRebuild::NoLeader => "see docs/runbooks/quorum-lost.md".to_owned(),
        NoRebuild::OnlyVoter | NoRebuild::OnlyGoodCopy => {
            "if the data is bad, restore it from a backup".to_owned()
        }
        NoRebuild::Quorum(_) => "bring those nodes back, or remove them".to_owned(),
        NoRebuild::NotCompared => "try again when the other nodes are healthy".to_owned(),
        NoRebuild::BadLeader(leader) => {
            format!("first run `{}`", suggest::command(&["cluster", "rebuild", leader, "--service", service]))
        }
        NoRebuild::Disputed(_) => {
            "query each node with level=none to see which is right, and add --trust-leader".to_owned()
        }
    };
    Failure::new(Exit::Failed, format!("{doing}: {}", text::printable(&why.to_string(), 500))).next(next)
}

enum Progress {
    At(&'static str),
    Rebuilt,
    Failed(&'static str),
}

fn progress(
    gateway: &Gateway,
    statement: &OwnerStatement,
    body: &Rebuild,
    before: &ReplicaSurvey,
) -> Progress {
    // A gateway on that node loses its registry for a moment.
    let waiting = Progress::At("waiting for the gateway");
    let Ok(held) = gateway.read::<ClusterStatements>(STATEMENTS_PATH, "cannot follow the rebuild") else {
        return waiting;
    };
    if held.latest(Rebuild::KIND).is_some_and(|latest| latest.sequence > statement.sequence) {
        return Progress::Failed("another rebuild has been requested since");
    }
    if !held.delivery(statement).nodes.get(&body.node).is_some_and(|receipt| receipt.done) {
        return Progress::At("the node is leaving its Raft group");
    }
    let Ok(now) = survey(gateway, &body.node) else { return waiting };
    let (Ok(group), Ok(before)) = (group_of(&now, &body.service), group_of(before, &body.service)) else {
        return waiting;
    };
    let Some(state) = group.state(&body.node) else { return Progress::At("the service is starting") };
    if state.rebuilt != statement.sequence {
        let is_same_process = before
            .state(&body.node)
            .and_then(|was| was.checks.last())
            .is_some_and(|was| state.checks.iter().any(|check| check.index == was.index));
        return match is_same_process && state.leader.is_some() {
            true => Progress::Failed("the node refused, and its alarm says why"),
            false => Progress::At("the service is restarting"),
        };
    }
    match group.verdict(&body.node) {
        _ if !state.synced => Progress::At("copying the leader's data"),
        Some(Verdict::Good) => Progress::Rebuilt,
        Some(Verdict::Disputed | Verdict::Diverged | Verdict::Damaged(_)) => {
            Progress::Failed("its new copy differs from the others too")
        }
        None => Progress::At("comparing the new copy"),
    }
}
