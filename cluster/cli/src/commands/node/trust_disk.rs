//! `orama node trust-disk`: the owner signs that the disks of removed nodes are erased or trusted, instead of rotating
//! the cluster secret. Nothing checks that claim.

use std::collections::BTreeSet;

use clap::Args;
use orama_protocol::rotate::{ROTATION_PATH, RotationState, TrustedDisks};
use serde_json::json;

use super::leave;
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::selection::{Node, node_id};
use crate::shared::statement;
use crate::shared::wallet::WalletArgs;
use crate::text::printable;

const DOING: &str = "cannot trust the disks";

#[derive(Args)]
pub struct TrustDiskArgs {
    /// The id or mesh address of each removed node.
    #[arg(value_name = "NODE", required = true, value_parser = node_id)]
    nodes: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &TrustDiskArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let named = BTreeSet::from_iter(args.nodes.iter().map(|node| Node::named(node).to_id()));
    let mut state: RotationState = gateway.read(ROTATION_PATH, DOING)?;
    named.iter().try_for_each(|node_id| check(node_id, &state, gateway))?;
    let nodes = named.iter().filter(|node_id| state.exposed.contains(node_id)).cloned().collect();
    let trusted = TrustedDisks { epoch: state.epoch, nodes };
    if !trusted.nodes.is_empty() {
        args.consent.ask(&format!(
            "the cluster keeps its secret, so whoever can still open the volume of {} controls the cluster",
            Vec::from_iter(trusted.nodes.iter().cloned()).join(", ")
        ))?;
        statement::submit(gateway, &trusted, &args.wallet, output)?;
        state = gateway.read(ROTATION_PATH, DOING)?;
    }
    if let Some(node_id) = named.iter().find(|node_id| state.exposed.contains(node_id)) {
        let what = format!("{DOING}: the gateway still asks for a rotation because of {node_id}");
        return Err(Failure::new(Exit::Failed, what).next(
            "let a running rotation finish, then run the command again; \
             otherwise run `orama cluster rotate`",
        ));
    }
    let said = match &state.exposed[..] {
        [] => "no rotation is due".to_owned(),
        others => format!("a rotation is still due because of {}", printable(&others.join(", "), 1000)),
    };
    output.answer(&json!({ "trusted": named, "exposed": state.exposed }), &said);
    Ok(())
}

/// Fails unless the node has been removed. A demoted node still runs with its volume unlocked, so it needs a
/// rotation.
fn check(node_id: &String, state: &RotationState, gateway: &Gateway) -> Result<(), Failure> {
    let doing = format!("cannot trust the disk of {node_id}");
    if state.nodes.iter().any(|node| node.node_id == *node_id) {
        return Err(Failure::new(Exit::Failed, format!("{doing}: it is still a member"))
            .next("let its removal finish; after a demotion, run `orama cluster rotate`"));
    }
    if state.exposed.contains(node_id) || leave::has_left(node_id, gateway) {
        return Ok(());
    }
    Err(Failure::new(Exit::NotFound, format!("{doing}: no such node was removed"))
        .next("give an id from the alarm that `orama status` shows"))
}
