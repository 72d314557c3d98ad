//! `orama node unlock --all`: unlocks each node of the environment that waits for its owner. All get their keys before
//! any is waited for, as none becomes healthy without a quorum.

use std::time::Duration;

use orama_protocol::states::NodePhase;
use orama_wallet::statement::UnlockKind;
use serde_json::json;

use super::{ASK_AGAIN, PATIENCE, UnlockArgs, send_key, silence};
use crate::clients::agent::TunnelMode;
use crate::commands::node::probe::{self, Probe, State};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::shared::wallet::Wallet;
use crate::wait::Wait;

pub(super) fn run(args: &UnlockArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let environment = match &connection.env {
        Some(name) => Some(Environment::named_or_new(name)?),
        None => connection.target()?.environment,
    };
    let probes =
        environment.as_ref().map(|found| settled(found, args.tunnel)).transpose()?.unwrap_or_default();
    let Some(environment) = environment.filter(|_| !probes.is_empty()) else {
        let what =
            "cannot unlock the cluster: this machine has no environment with its node or recovery files";
        return Err(Failure::new(Exit::NotFound, what).next(
            "select one with --env NAME, fetch the files with `orama backup export-recovery --file BACKUP`, or unlock each node with `orama node unlock --recovery FILE --node-ip IP`",
        ));
    };
    let (locked, others): (Vec<&Probe>, Vec<&Probe>) =
        probes.iter().partition(|probe| probe.state == State::Locked && !probe.is_disputed);
    let mut results: Vec<(&Probe, Result<&str, Failure>)> =
        others.into_iter().map(|probe| (probe, left_alone(probe))).collect();
    if !locked.is_empty() {
        // Nothing that the nodes said is signed, and a stolen one says the same as a member.
        let named = locked.iter().map(|probe| format!("{} at {}", probe.file.node_id, probe.file.node_ip));
        let named = Vec::from_iter(named).join(", ");
        args.consent
            .ask(&format!("these nodes get their volume keys, so none may be stolen or revoked: {named}"))?;
        connection.use_wallet_of(&environment);
        let wallet = Wallet::find(&args.wallet)?;
        for &probe in &locked {
            let kind = if probe.file.recovery.is_some() { UnlockKind::Recovery } else { UnlockKind::Genesis };
            let sent = send_key(kind, &probe.agent, &probe.file, &|| Ok(&wallet), output);
            results.push((probe, sent.map(|()| "unlocked")));
        }
    }
    // The other peers of an external gateway's nodes are hosts.
    let unasked = if environment.pin().is_some() { probe::without_file(&probes) } else { Default::default() };
    let may_wait = !args.no_wait && unasked.is_empty();
    if !unasked.is_empty() {
        output.warning(&format!(
            "this machine has no file for {}: if they are locked, run `orama node export-recovery` once a gateway \
             answers, then this command again",
            Vec::from_iter(unasked).join(", ")
        ));
    }
    report(results, output)?;
    for probe in locked.iter().filter(|_| may_wait) {
        let running = probe.agent.until_running(&probe.file.node_id, Duration::from_secs(args.wait));
        running.map_err(|failure| failure.next("see `orama status`"))?;
        output.progress(&format!("{} is running", probe.file.node_id));
    }
    Ok(())
}

/// Asks again while a node is booting and may yet wait for its owner.
fn settled(environment: &Environment, tunnel: TunnelMode) -> Result<Vec<Probe>, Failure> {
    let mut wait = Wait::up_to(PATIENCE).every(ASK_AGAIN);
    loop {
        let probes = probe::all(environment, tunnel)?;
        let is_booting = probes.iter().any(|probe| probe.state == State::Starting && !is_unlocked(probe));
        if !is_booting || !wait.again("waiting for nodes that are booting") {
            return Ok(probes);
        }
    }
}

fn is_unlocked(probe: &Probe) -> bool {
    let phase = probe.status.as_ref().map(|status| &status.phase);
    matches!(phase, Some(NodePhase::Mounting | NodePhase::StartingServices | NodePhase::Running))
}

/// No key goes to a node that may be revoked or whose guardians withhold their shares, unless the owner names it.
fn left_alone(probe: &Probe) -> Result<&'static str, Failure> {
    let failed =
        |why: &str| Failure::new(Exit::Failed, format!("cannot unlock {}: {why}", probe.file.node_id));
    match probe.state {
        _ if is_unlocked(probe) => Ok("already unlocked"),
        State::Removed => Ok("removed"),
        State::Locked => Err(failed("another node does not have it as a peer, so it may be revoked")
            .next(format!("if it is still a member, run `{}`", probe.unlock_command()))),
        State::NoAnswer | State::Unreachable if probe.file.recovery.is_some() => {
            let why = format!("{}, so it is cut off or this recovery file is outdated", probe.detail);
            Err(failed(&why).next(silence(&probe.file)))
        }
        _ => Err(failed(&probe.detail).next(probe.next_step())),
    }
}

/// Prints each node's result, and fails if one failed.
fn report(mut results: Vec<(&Probe, Result<&str, Failure>)>, output: &Output) -> Result<(), Failure> {
    results.sort_by_key(|(probe, _)| probe.file.wg_ip);
    let (mut nodes, mut shown, mut failed) = (Vec::new(), String::new(), Vec::new());
    for (probe, result) in &results {
        let (id, status) = (probe.file.node_id.as_str(), result.as_ref().map_or("failed", |status| *status));
        let node = json!({ "node_id": id, "status": status });
        output.record(id, Some(&node), result.as_ref().err());
        nodes.push(node);
        shown += &format!("{id}: {status}\n");
        if let Err(failure) = result {
            output.failure(failure);
            failed.push(id);
        }
    }
    if !output.lines() {
        output.answer(&json!({ "nodes": nodes }), &shown);
    }
    if failed.is_empty() {
        return Ok(());
    }
    let what = format!("cannot unlock {} of {} nodes: {}", failed.len(), results.len(), failed.join(", "));
    Err(Failure::new(Exit::Failed, what).next("follow the steps above, then run the command again"))
}
