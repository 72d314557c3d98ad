//! `orama node enroll`: takes its addresses one after another, with one opening of the wallet. With `--genesis` the first
//! begins the cluster that the others join.

use orama_protocol::errors::ErrorCode;
use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::enroll::Cluster;
use super::{EnrollArgs, Machine, genesis};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;

pub fn run(args: &EnrollArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    check(args)?;
    let opened = OnceCell::new();
    let (first, others) = match &args.node_ip[..] {
        [first, others @ ..] if args.genesis.genesis => (*first, others),
        all => return join(args, Cluster::connect(args, connection, &opened)?, all, output),
    };
    let mut name = String::new();
    for_machine(args, first, output, |output| {
        name = genesis::enroll((args, first), connection, &opened, output)?;
        Ok(())
    })?;
    if others.is_empty() {
        return Ok(());
    }
    join(args, Cluster::connect(args, &Connection::to_environment(name), &opened)?, others, output)
}

/// Goes on after a failure.
fn join(
    args: &EnrollArgs,
    mut cluster: Cluster,
    machines: &[Machine],
    output: &Output,
) -> Result<(), Failure> {
    let (mut failed, mut exit) = (Vec::new(), None::<Exit>);
    for &machine in machines {
        match for_machine(args, machine, output, |output| cluster.enroll(machine, output).map(drop)) {
            Ok(()) => {}
            Err(failure) if args.node_ip.len() == 1 => return Err(failure),
            Err(failure) => {
                output.failure(&failure);
                failed.push(machine.ip.to_string());
                exit =
                    Some(if exit.is_some_and(|it| it != failure.exit) { Exit::Failed } else { failure.exit });
            }
        }
    }
    let Some(exit) = exit else { return cluster.forget_invites() };
    let what =
        format!("cannot enroll {} of {} nodes: {}", failed.len(), args.node_ip.len(), failed.join(", "));
    Err(Failure::new(exit, what).next("see the errors above, then run the same command again: it resumes"))
}

/// With several addresses, JSON Lines have a record for each. A single one is printed as one result.
fn for_machine(
    args: &EnrollArgs,
    machine: Machine,
    output: &Output,
    work: impl FnOnce(&Output) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let work = |output: &Output| work(output).map_err(explain_clock);
    if args.node_ip.len() == 1 { work(output) } else { output.for_node(&machine.ip.to_string(), work) }
}

/// A node whose clock is wrong refuses a good signature as expired, or as valid for too long.
fn explain_clock(failure: Failure) -> Failure {
    if !matches!(failure.code, Some(ErrorCode::ClockMismatch | ErrorCode::StatementOutOfTime)) {
        return failure;
    }
    failure.next(format!(
        "the node's clock is wrong, or this machine's, which says {}: set the node's hardware clock to UTC and reboot \
         it; a single time server corrects at most 15 hours",
        jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ")
    ))
}

/// Refuses the flags that describe a single node.
fn check(args: &EnrollArgs) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    if let Some(twice) = args.node_ip.iter().find(|machine| !seen.insert(machine.ip)) {
        return Err(Failure::new(Exit::Usage, format!("cannot enroll {}: it is given twice", twice.ip))
            .next("enroll nodes that share an address one at a time, each with its --node-port"));
    }
    let flags = [
        ("an invite", args.token.is_some() || args.token_file.is_some()),
        ("--code", args.code.is_some()),
        ("--console-code", args.console_code.is_some()),
        ("--recovery", args.recovery.is_some()),
        ("--led-by-host", args.genesis.is_external()),
        ("--genesis --no-wait", args.genesis.genesis && args.no_wait),
    ];
    match flags.into_iter().find(|(_, is_given)| *is_given && args.node_ip.len() > 1) {
        Some((flag, _)) => Err(Failure::new(Exit::Usage, format!("cannot enroll several nodes with {flag}"))
            .next("enroll the nodes one at a time, or omit that")),
        None => Ok(()),
    }
}
