//! `orama owner add`, `remove`, `replace` and `set`: drafts a succession, collects its signatures and submits it.
//! Nothing changes before the last step, so an interrupted command can simply be run again.

use clap::Args;
use orama_config::statement::of_successions;
use orama_protocol::owner::{OWNER_SIGNED_PATH, SignedTexts};
use orama_wallet::Address;
use orama_wallet::owner::{Holder, Owner, OwnerError, Succession};

use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};
use crate::{statement, suggest};

const DOING: &str = "cannot change the owner";

#[derive(Args)]
pub struct ChangeArgs {
    /// How many of the wallets must sign from now on [default: as many as before].
    #[arg(long, value_name = "M")]
    threshold: Option<usize>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(
    args: &ChangeArgs,
    (removed, added): (Option<Address>, &[Holder]),
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let state = statement::state(gateway)?;
    let owner = statement::owner_of(&state)?.ok_or_else(super::no_owner)?;
    let refused = |why: String| {
        Failure::new(Exit::Usage, format!("{DOING}: {why}"))
            .next(format!("see `{}`", suggest::command(&["owner", "show"])))
    };
    if !gateway.uses_tls() {
        return Err(refused("this gateway is reached without TLS".into()).next("use its https URL"));
    }
    if let Some(stranger) = removed.filter(|wallet| !owner.has(wallet)) {
        return Err(refused(format!("{stranger} is not one of its wallets")));
    }
    let threshold = args.threshold.unwrap_or(owner.threshold());
    if removed.is_none() && added.is_empty() && threshold == owner.threshold() {
        return Err(
            refused(format!("the threshold is {threshold} already")).next("give another with --threshold")
        );
    }
    let signed: SignedTexts = gateway.read(OWNER_SIGNED_PATH, DOING)?;
    // The gateway can only omit a text: it cannot have one kept that a former owner has signed since.
    let kept = signed.texts.iter().filter(|it| owner.verify(&it.text, &it.signature).is_ok());

    let wallet = Wallet::find(&args.wallet)?;
    let mut holders = remaining(&owner, removed, &wallet, output)?;
    holders.extend(added);
    let summary = Vec::from_iter(holders.iter().map(|holder| holder.wallet.to_string())).join(", ");
    let can_lose_one = threshold < holders.len();
    let unusable = |error: OwnerError| match error {
        OwnerError::TooLong => refused(error.to_string())
            .next(format!("`{}` makes room", suggest::command(&["cluster", "checkpoint"]))),
        OwnerError::Threshold { .. } => refused(error.to_string()).next("give another with --threshold"),
        error => refused(error.to_string()),
    };
    let next =
        Succession::new((&owner, &state.cluster), (threshold, holders), kept.map(|it| it.text.as_str()));
    let next = next.map_err(unusable)?;
    if !can_lose_one {
        output.warning("every wallet must sign: if one is lost, nobody can change this cluster again");
    }
    args.consent.ask(&format!("the owner becomes {threshold} of {summary}, and open invites lapse"))?;
    output.progress(&format!(
        "signing succession {} for the cluster with id {}",
        owner.number() + 1,
        state.cluster
    ));
    let signatures = wallet.collect(&next.text(), &|signers| next.missing(signers))?;
    let successor = next.signed(&signatures).map_err(unusable)?;
    let spread = of_successions(&successor).ok_or(OwnerError::Format).map_err(unusable)?;
    let delivery =
        statement::send(gateway, &spread).map_err(|failure| match failure.what().contains(DOING) {
            true => failure.next("deal with that, then run the command again"),
            false => failure,
        })?;

    // The wallet that has just left can no longer open, or sign for, what follows.
    if signatures[0].recover(&next.text()).is_ok_and(|key| successor.has(&key.address())) {
        crate::cluster::follow_owner(gateway, &wallet, output);
    } else {
        let (export, check) =
            (suggest::command(&["node", "export-recovery"]), suggest::command(&["cluster", "check"]));
        output
            .warning(&format!("with a wallet of the new owner, run `orama login`, `{export}` and `{check}`"));
    }
    if owner.wallets().iter().any(|wallet| !successor.has(wallet)) {
        let rotate = suggest::command(&["cluster", "rotate"]);
        output
            .warning(&format!("the removed wallet may know the cluster secret and API keys: run `{rotate}`"));
    }
    let behind = delivery.nodes.into_iter().filter(|(_, receipt)| !receipt.has).map(|(id, _)| id);
    super::report(&successor, behind.collect(), output);
    Ok(())
}

/// No succession names the founder's sealing key, so a founder who stays proves it here.
fn remaining(
    owner: &Owner,
    removed: Option<Address>,
    wallet: &Wallet,
    output: &Output,
) -> Result<Vec<Holder>, Failure> {
    if owner.number() == 0 && removed.is_none() {
        return Ok(vec![super::holder(wallet, Some(&owner.founder()), output)?]);
    }
    Ok(owner.holders().iter().copied().filter(|holder| Some(holder.wallet) != removed).collect())
}
