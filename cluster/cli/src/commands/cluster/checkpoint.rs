//! `orama cluster checkpoint`: the owner signs the list of all removed machines. It holds only what the owner has signed
//! before, as a dismissal or in the last checkpoint, so a gateway cannot have a member put on it.

use std::collections::BTreeSet;

use clap::Args;
use orama_config::statement::{Authority, body, draft};
use orama_protocol::checkpoint::{
    CHECKPOINT_MACHINES_MAX, Checkpoint, DISMISSALS_PATH, INVITE_SECONDS_MAX, OpenDismissals,
};
use orama_protocol::peers;
use orama_protocol::statement::{Body as _, OwnerStatement};
use orama_wallet::owner::Owner;
use orama_wallet::statement::{Admission, Dismissal};
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::environment::session;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text::printable;

const DOING: &str = "cannot make a checkpoint";

#[derive(Args)]
pub struct CheckpointArgs {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(args: &CheckpointArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let state = statement::state(gateway)?;
    let OpenDismissals { dismissals } = gateway.read(DISMISSALS_PATH, DOING)?;
    let (sequence, owner) = statement::position(&state, Checkpoint::KIND)?;
    let Some(owner) = owner.filter(|_| !dismissals.is_empty()) else {
        output.answer(&json!({ "added": 0 }), "no dismissal is waiting for a checkpoint");
        return Ok(());
    };
    let void_until = session::now()?.unix_seconds() + INVITE_SECONDS_MAX;
    let last = state.latest(Checkpoint::KIND);
    let (checkpoint, added) = extended((&owner, &state.cluster), last, &dismissals, void_until, output)?;
    let ids: Vec<String> =
        BTreeSet::from_iter(added.iter().map(|id| printable(id, 64))).into_iter().collect();
    let (added, machines) = (added.len(), checkpoint.machines());
    args.consent
        .ask(&format!("{added} removed machines can never join again: the former {}", ids.join(", ")))?;
    let unsigned = draft(&state.cluster, sequence, &checkpoint).map_err(statement::unwritable)?;
    let signed = statement::signed(unsigned, &Wallet::find(&args.wallet)?, &owner, Some(gateway), output)?;
    statement::send(gateway, &signed)?;
    output.answer(
        &json!({ "added": added, "machines": machines, "sequence": sequence }),
        &format!(
            "checkpoint {sequence} lists {machines} removed machines; invites may reuse their ids in 30 days"
        ),
    );
    Ok(())
}

/// The last checkpoint with the genuine dismissals added, and the node id of each.
fn extended<'a>(
    (owner, cluster): (&Owner, &str),
    last: Option<&OwnerStatement>,
    dismissals: &'a [peers::Dismissal],
    void_until: u64,
    output: &Output,
) -> Result<(Checkpoint, Vec<&'a str>), Failure> {
    let refuse = |why: String, next: &str| Failure::new(Exit::Failed, format!("{DOING}: {why}")).next(next);
    let suspect = "check that this is the gateway of your cluster";
    let mut checkpoint = Checkpoint::default();
    if let Some(last) = last {
        let verified = Authority::of(Some(owner.clone()), Some(cluster)).verify(last);
        verified.map_err(|why| refuse(format!("the last one is not valid: {why}"), suspect))?;
        checkpoint = body(last).map_err(statement::unwritable)?;
    }
    let mut added = Vec::new();
    for peers::Dismissal { node_id, public_key, signature } in dismissals {
        let machine = || {
            let (node, wireguard) = (node_id.parse().ok()?, public_key.parse().ok()?);
            Some(Dismissal(Admission { node, wireguard, cluster: cluster.parse().ok()? }))
        };
        if !machine().is_some_and(|machine| machine.is_signed(signature, owner)) {
            output.warning(&format!(
                "ignoring a dismissal of {} that the owner did not sign",
                printable(node_id, 64)
            ));
        } else if !checkpoint.covers(node_id, public_key) && checkpoint.machines() < CHECKPOINT_MACHINES_MAX {
            checkpoint.add(node_id, public_key, void_until);
            added.push(node_id.as_str());
        }
    }
    match (added.is_empty(), checkpoint.machines() < CHECKPOINT_MACHINES_MAX) {
        (false, _) => Ok((checkpoint, added)),
        (true, true) => Err(refuse("the gateway sent no new dismissal of the owner".into(), suspect)),
        (true, false) => Err(refuse(
            format!("it is full at {CHECKPOINT_MACHINES_MAX} machines"),
            "restore a backup into a new cluster; until then, new nodes do not learn of all removals",
        )),
    }
}

#[cfg(test)]
mod tests {
    use orama_wallet::SecretKey;
    use orama_wallet::statement::WireguardKey;

    use super::*;

    #[test]
    fn only_what_the_owner_has_signed_gets_into_a_checkpoint() {
        let [wallet, gateway] = [7, 8].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let (owner, cluster) =
            (Owner::from(wallet.public_key().address()), WireguardKey::from_bytes([1; 32]));
        let dismissal = |last: u8, by: &SecretKey| {
            let (node_id, wireguard) = (format!("node-10.0.0.{last}"), WireguardKey::from_bytes([last; 32]));
            let text =
                Dismissal(Admission { node: node_id.parse().unwrap(), wireguard, cluster }).to_string();
            peers::Dismissal {
                node_id,
                public_key: wireguard.to_string(),
                signature: by.sign(&text).to_string(),
            }
        };
        let (id, output) = (cluster.to_string(), Output::new(false));
        let offered = [dismissal(2, &wallet), dismissal(3, &gateway), dismissal(4, &wallet)];
        let (first, added) = extended((&owner, &id), None, &offered[..2], 100, &output).ok().unwrap();
        assert_eq!(added, ["node-10.0.0.2"]);
        let last = |by: &SecretKey| {
            let unsigned = draft(&id, 1, &first).unwrap();
            OwnerStatement { signatures: vec![by.sign(&unsigned.text()).to_string()], ..unsigned }
        };
        assert!(extended((&owner, &id), Some(&last(&gateway)), &offered, 200, &output).is_err());
        assert!(extended((&owner, &id), Some(&last(&wallet)), &offered[..2], 200, &output).is_err());
        let (second, _) = extended((&owner, &id), Some(&last(&wallet)), &offered, 200, &output).ok().unwrap();
        let times = Vec::from_iter(second.removed.iter().map(|(id, (until, _))| (id.as_str(), *until)));
        assert_eq!(
            times,
            [("node-10.0.0.2", 100), ("node-10.0.0.4", 200)],
            "a repeated dismissal voids nothing"
        );
    }
}
