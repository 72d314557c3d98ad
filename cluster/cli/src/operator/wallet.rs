//! `orama operator wallet`: people who sign in with a wallet of their own.

use clap::Subcommand;
use orama_protocol::gateway::{
    CLUSTER_PATH, OperatorRole, OperatorWallet, WALLETS_PATH, WalletList, WithdrawnWallet,
};
use orama_wallet::Address;
use orama_wallet::statement::Appointment;

use super::Role;
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::login;
use crate::output::Output;
use crate::text::{printable, table};
use crate::wallet::{Wallet, WalletArgs};

#[derive(Subcommand)]
pub enum WalletCommand {
    /// Lets a wallet sign in, or changes its role. The owner's wallet signs that.
    Add {
        /// 0x and 40 hexadecimal digits.
        address: Address,
        /// What it may do.
        #[arg(long, value_enum)]
        role: Role,
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Lists the wallets and their roles.
    List,
    /// Withdraws a wallet; its sessions end at once.
    Withdraw {
        /// Its address, from the list.
        address: Address,
        #[command(flatten)]
        consent: Consent,
    },
}

pub fn run(command: WalletCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        WalletCommand::Add { address, role, wallet } => {
            add(address, role.into(), &Wallet::find(&wallet)?, gateway, output)?;
        }
        WalletCommand::List => {
            let failed = |error: CallError| error.into_failure("cannot list the wallets");
            let body = gateway.get(WALLETS_PATH).map_err(failed)?;
            let list: WalletList = gateway::decode(WALLETS_PATH, &body).map_err(failed)?;
            let rows =
                list.wallets.iter().map(|row| vec![printable(&row.address, 42), row.role.name().into()]);
            output.pass(&body, || table(&["WALLET", "ROLE"], &rows.collect::<Vec<_>>()));
        }
        WalletCommand::Withdraw { address, consent } => {
            consent.ask(&format!("{address} can no longer sign in"))?;
            let withdrawn = WithdrawnWallet { address: address.to_string() };
            let body = gateway.post(&format!("{WALLETS_PATH}/withdraw"), &withdrawn);
            let body = body.map_err(|error| error.into_failure(&format!("cannot withdraw {address}")))?;
            output.pass(&body, || {
                format!("{address} is withdrawn; keys that it made stay: `orama operator key list`")
            });
        }
    }
    Ok(())
}

fn add(
    address: Address,
    role: OperatorRole,
    wallet: &Wallet,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let failed = |error: CallError| error.into_failure(&format!("cannot add {address}"));
    let known = gateway::decode(CLUSTER_PATH, &gateway.get(CLUSTER_PATH).map_err(failed)?).map_err(failed)?;
    let (certificate, owner) = login::vouched(known)?;
    let certificate = gateway::fingerprint(certificate.as_bytes())?;
    if gateway.own().is_some_and(|(_, trusted)| trusted != certificate) {
        return Err(Failure::new(Exit::Unauthorized, "the gateway names the certificate of another cluster"));
    }
    output.progress(&format!("signing: {address} may {} this cluster", role.name()));
    let text = Appointment { wallet: address, role: role.name(), certificate }.to_string();
    let signature = wallet.sign_as(&owner, &text)?.to_string();
    let row = OperatorWallet { address: address.to_string(), role, signature };
    let body = gateway.post(WALLETS_PATH, &row).map_err(failed)?;
    output.pass(&body, || format!("{address} signs in with: orama login --gateway URL --owner {owner}"));
    Ok(())
}
