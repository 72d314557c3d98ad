//! `orama service set-aside`: gives one service on one node empty folders, and keeps its data as a copy.

use std::time::Duration;

use clap::Args;
use orama_protocol::agent::Status;
use orama_protocol::service_data::{DataAction, DataCommand};
use orama_protocol::statement::{Body as _, Delivery};

use crate::clients::gateway::Gateway;
use crate::commands::config;
use crate::commands::config::services::{release_profile, resolve};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::selection::Node;
use crate::shared::wallet::WalletArgs;
use crate::shared::{replicas, statement};
use crate::text::printable;
use crate::wait::Wait;

/// A command that the node has not begun by then is dropped. This includes the time to sign.
const BEGIN_WITHIN: Duration = Duration::from_secs(600);

#[derive(Args)]
pub struct AsideArgs {
    /// The name of the service.
    service: String,
    /// The node's id, name or mesh address.
    #[arg(long, value_name = "NODE")]
    node: String,
    /// Then put this copy in place of the data. The node's alarm `aside-SERVICE` lists the copies.
    #[arg(long, value_name = "COPY", conflicts_with = "delete")]
    restore: Option<String>,
    /// Only delete this copy, for good.
    #[arg(long, value_name = "COPY")]
    delete: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &AsideArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let (name, id) = (&args.service, Node::named(&args.node).find(&config::nodes(gateway)?)?.node_id.clone());
    let policy = resolve(&Default::default(), &release_profile(gateway, &id, name)?, "")?.policy;
    policy
        .check_data_command(args.delete.is_some())
        .map_err(|why| Failure::new(Exit::Usage, format!("cannot set the data of {name} aside: {why}")))?;
    let (action, effect) = match (&args.restore, &args.delete) {
        (Some(copy), _) => (DataAction::Restore(copy.clone()), format!("restart with its copy {copy}")),
        (None, Some(copy)) => (DataAction::Delete(copy.clone()), format!("lose its copy {copy} for good")),
        (None, None) => (DataAction::SetAside, "restart with empty folders".to_owned()),
    };
    args.consent.ask(&format!("{name} on {id} will {effect}"))?;
    let begin_before = replicas::survey(gateway, &id)?.now + BEGIN_WITHIN.as_secs();
    let command = DataCommand::new(id.clone(), name.clone(), action, begin_before);
    let Delivery { sequence, mut nodes, .. } = statement::submit(gateway, &command, &args.wallet, output)?;
    if let Some(problem) = nodes.remove(&id).and_then(|receipt| receipt.problem) {
        output.warning(&printable(&format!("{id} does not have the command yet: {problem}"), 500));
    }
    follow(gateway, &id, sequence, Wait::up_to(BEGIN_WITHIN + policy.stop.grace))?;
    let copy = args.delete.is_none().then(|| DataCommand::copy(sequence));
    let words = match &copy {
        Some(copy) => format!("the former data of {name} on {id} is now the copy {copy}"),
        None => "the copy is deleted".to_owned(),
    };
    output.answer(&serde_json::json!({ "node_id": id, "service": name, "copy": copy }), &words);
    Ok(())
}

fn follow(gateway: &Gateway, id: &str, sequence: u64, mut wait: Wait) -> Result<(), Failure> {
    let unknown = |exit, why: &str| {
        Failure::new(exit, format!("cannot tell whether {id} has carried out the command: {why}"))
            .next("see its alarms in `orama status`")
    };
    loop {
        let state = statement::state(gateway)?;
        match state.nodes.get(id).and_then(|node| node.held.get(DataCommand::KIND)) {
            Some(head) if head.sequence == sequence && head.done => break,
            Some(head) if head.sequence > sequence => {
                return Err(unknown(Exit::Failed, "another has replaced it"));
            }
            _ if wait.again("waiting for the node") => {}
            _ => return Err(unknown(Exit::Unfinished, "it has not finished")),
        }
    }
    let status: Status = gateway.read(&format!("/v1/node/status?node_id={id}"), "cannot get the result")?;
    match status.named_alarms.iter().find(|alarm| alarm.name == DataCommand::failure_alarm(sequence)) {
        Some(alarm) => Err(Failure::new(Exit::Failed, printable(&alarm.text, 1000))),
        None => Ok(()),
    }
}
