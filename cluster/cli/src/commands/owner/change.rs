//! `orama owner add`, `remove`, `replace` and `set`: drafts a succession, collects its signatures and submits it.
//! Run again after an interruption, the command finds its succession and does only what follows it.

use clap::Args;
use orama_config::statement::of_successions;
use orama_protocol::errors::ErrorCode;
use orama_protocol::owner::{OWNER_SIGNED_PATH, SuccessionTerms};
use orama_protocol::statement::Delivery;
use orama_wallet::Address;
use orama_wallet::owner::{Holder, KIND, Owner, OwnerError, Succession};
use orama_wallet::statement::WireguardKey;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::{suggest, text};

const DOING: &str = "cannot change the owner";
const AFTERWARDS: &str = "deal with that, then run the command again";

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
    let is_done = |owner: &Owner| {
        owner.number() > 0
            && (removed.is_some() || !added.is_empty() || args.threshold.is_some())
            && removed.is_none_or(|wallet| {
                owner.former().contains(&wallet) || added.iter().any(|it| it.wallet == wallet)
            })
            && added.iter().all(|holder| owner.holders().contains(holder))
            && args.threshold.is_none_or(|threshold| threshold == owner.threshold())
    };
    let state = match statement::state(gateway) {
        // The sign-in of a removed wallet has ended, but the successions are public.
        Err(failure) if failure.exit == Exit::Unauthorized => {
            let owner =
                removed.and_then(|wallet| crate::shared::ownership::at_gateway(gateway, &wallet).ok());
            let owner = owner.filter(is_done).ok_or(failure)?;
            output.warning("cannot list the nodes that have yet to learn of the new owner: not signed in");
            finish((&owner, removed), None, None, gateway, output);
            return Ok(());
        }
        state => state?,
    };
    let owner = statement::owner_of(&state)?.ok_or_else(super::no_owner)?;
    let refused = |why: String| {
        Failure::new(Exit::Usage, format!("{DOING}: {why}"))
            .next(format!("see `{}`", suggest::command(&["owner", "show"])))
    };
    check_changeable(&state.cluster, gateway)?;
    if let Some(latest) = state.latest(KIND).filter(|_| is_done(&owner)) {
        output.progress("the owner has been changed already; finishing the remaining steps");
        let delivery = statement::send(gateway, latest)?;
        let wallet = Wallet::find(&args.wallet)?;
        let stays =
            removed.is_none() || super::holder(&wallet, None, output).is_ok_and(|it| owner.has(&it.wallet));
        finish((&owner, removed), Some(delivery), stays.then_some(&wallet), gateway, output);
        return Ok(());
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
    let SuccessionTerms { signed, obstacle, .. } = gateway.read(OWNER_SIGNED_PATH, DOING)?;
    if let Some(why) = obstacle {
        let what = format!("{DOING} now: {}", text::printable(&why, 300));
        return Err(Failure::new(Exit::Failed, what).next(AFTERWARDS));
    }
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
    let missing = |signers: &[Address]| next.missing(signers);
    wallet.check_cosigners(&owner, &missing)?;
    if !can_lose_one {
        output.warning("every wallet must sign: if one is lost, nobody can change this cluster again");
    }
    args.consent.ask(&format!("the owner becomes {threshold} of {summary}, and open invites lapse"))?;
    output.progress(&format!(
        "signing succession {} for the cluster with id {}",
        owner.number() + 1,
        state.cluster
    ));
    statement::check_may_sign(gateway)?;
    let signatures = wallet.collect(&next.text(), &missing)?;
    let successor = next.signed(&signatures).map_err(unusable)?;
    let spread = of_successions(&successor).ok_or(OwnerError::Format).map_err(unusable)?;
    let delivery = statement::send(gateway, &spread).map_err(|failure| match failure.code {
        Some(ErrorCode::SuccessionBlocked) => failure.next(AFTERWARDS),
        _ => failure,
    })?;

    let stays = signatures[0].recover(&next.text()).is_ok_and(|key| successor.has(&key.address()));
    finish((&successor, removed), Some(delivery), stays.then_some(&wallet), gateway, output);
    Ok(())
}

/// A succession names its cluster by the first node's WireGuard key. Nodes that an external gateway enrolls have no such id.
fn check_changeable(cluster: &str, gateway: &Gateway) -> Result<(), Failure> {
    let (why, next) = if cluster.parse::<WireguardKey>().is_err() {
        (
            "only a cluster that began self-hosted can, and this one began with an external gateway",
            "give others access with `orama operator key create NAME --role own`",
        )
    } else if !gateway.uses_tls() {
        ("this gateway is reached without TLS", "use its https URL")
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Usage, format!("{DOING}: {why}")).next(next))
}

/// What follows a succession. There is no `wallet` if it has just left, as it can no longer open or sign anything.
fn finish(
    (successor, removed): (&Owner, Option<Address>),
    delivery: Option<Delivery>,
    wallet: Option<&Wallet>,
    gateway: &Gateway,
    output: &Output,
) {
    if let Some(wallet) = wallet {
        crate::commands::cluster::follow_owner(gateway, wallet, output);
    } else {
        let (export, check) =
            (suggest::command(&["node", "export-recovery"]), suggest::command(&["cluster", "check"]));
        output
            .warning(&format!("with a wallet of the new owner, run `orama login`, `{export}` and `{check}`"));
    }
    if removed.is_some_and(|wallet| !successor.has(&wallet)) {
        let rotate = suggest::command(&["cluster", "rotate"]);
        output
            .warning(&format!("the removed wallet may know the cluster secret and API keys: run `{rotate}`"));
    }
    let receipts = delivery.into_iter().flat_map(|delivery| delivery.nodes);
    let behind = receipts.filter(|(_, receipt)| !receipt.has).map(|(id, _)| id);
    super::report(successor, behind.collect(), output);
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
