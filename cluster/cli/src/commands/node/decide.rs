//! `orama node approve` and `orama node revoke`: the operator's responses to a guardian alarm.

use std::cell::OnceCell;
use std::net::IpAddr;

use orama_protocol::gateway::{Decision, DecisionRequest};
use orama_protocol::peers::Revocation;

use super::{dismissal, export, leave};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::rotate::{self, Cause};
use crate::shared::selection::Node;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text::printable;

pub fn approve(
    node: &Node,
    address: Option<IpAddr>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let doing = format!("cannot approve {node}");
    let address = address.map(|address| address.to_string());
    let request = DecisionRequest { node_id: leave::id(node, gateway)?, address, dismissal: None };
    show(gateway.post("/v1/node/approve", &request), &doing, output)
}

pub fn revoke(
    node: &Node,
    consent: Consent,
    wallet: &WalletArgs,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    // An earlier run in a terminal has revoked it, and was interrupted in the rotation that it offered.
    if let Some(connection) = Connection::of_this_run().filter(|_| !output.json())
        && let Some((rotated, new)) = rotate::resume(Cause::Revoked(node.to_id()), connection, output)?
    {
        // Another machine may have the id by now.
        if !leave::has_left(&node.to_id(), &new) {
            return revoke(node, consent, wallet, &new, output);
        }
        output.pass(b"", || format!("{node} is revoked\n{rotated}"));
        return Ok(());
    }
    consent.ask_or_warn(&format!(
        "{node} will be revoked permanently: its key shares are deleted, and only a recovery file can unlock its data"
    ))?;
    let doing = format!("cannot revoke {node} completely");
    let node_id = leave::id_or_former(node, gateway)?;
    let removal = crate::shared::removed::Removal::of(&node_id, gateway);
    // Every guardian writes to its disk before it answers.
    let give = |dismissal| {
        let request = DecisionRequest { node_id: node_id.clone(), address: None, dismissal };
        gateway.post("/v1/node/revoke", &request)
    };
    let opened = OnceCell::new();
    let signer = || Wallet::find_once(wallet, &opened);
    let answer = dismissal::order((node, &node_id), None, &signer, gateway, output, give)?;
    // A revocation is urgent, so the recovery files are exported after it. Even an incomplete revocation may
    // return keys to the wallet.
    if matches!(answer, Ok(_) | Err(CallError::Status { status: 409 | 503, .. })) {
        export::for_removal(&gateway.for_diagnosis(), &signer, output);
    }
    match answer {
        Err(error @ CallError::Status { status: 409, .. }) => {
            let next = "fix that and run this command again; `orama cluster rotate` need not wait for it";
            return Err(error.into_failure(&doing).next(next));
        }
        answer => show(answer, &doing, output)?,
    }
    removal.record(output);
    rotate::offer(&node_id, gateway, wallet, output)
}

fn show(answer: Result<Vec<u8>, CallError>, doing: &str, output: &Output) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure(doing);
    let body = answer.map_err(failed)?;
    let Revocation { decision, unreachable, .. } = gateway::decode("the gateway", &body).map_err(failed)?;
    output.pass(&body, || render(&decision));
    for node in unreachable {
        let (other, revoked) = (printable(&node.node_id, 64), printable(&decision.node_id, 64));
        output.warning(&format!(
            "{other} is unreachable and may still have {revoked} as a peer; when it is back, run this command again"
        ));
    }
    Ok(())
}

fn render(decision: &Decision) -> String {
    let done = decision.guardians.iter().filter(|answer| answer.done).count();
    let mut text = format!(
        "{} is {} at {done} of {} guardians",
        printable(&decision.node_id, 64),
        printable(&decision.status, 32),
        decision.guardians.len()
    );
    for answer in decision.guardians.iter().filter(|answer| !answer.done) {
        text.push_str(&format!("\n  {}: {}", printable(&answer.node_id, 64), printable(&answer.answer, 200)));
    }
    if decision.status == "revoked" && done < decision.guardians.len() {
        text.push_str("\nthe gateway retries the others until they confirm");
    }
    text
}
