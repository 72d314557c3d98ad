//! `orama operator wallet`: manages operators who sign in with their own wallet.

use clap::Subcommand;
use orama_protocol::gateway::{
    CLUSTER_PATH, OperatorRole, OperatorWallet, WALLETS_PATH, WalletList, WithdrawnWallet,
};
use orama_wallet::Address;
use orama_wallet::statement::Appointment;

use super::Role;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::commands::login;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;
use crate::text::{printable, table};

#[derive(Subcommand)]
pub enum WalletCommand {
    /// Lets a wallet sign in, or changes its role. Needs the owner's signature.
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
    /// Withdraws a wallet; its sessions end immediately.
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
            consent.ask(&format!("{address} will no longer be able to sign in"))?;
            let withdrawn = WithdrawnWallet { address: address.to_string() };
            let body = gateway.post(&format!("{WALLETS_PATH}/withdraw"), &withdrawn);
            let body = body.map_err(|error| error.into_failure(&format!("cannot withdraw {address}")))?;
            output.pass(&body, || {
                let list = suggest::command(&["operator", "key", "list"]);
                format!("{address} is withdrawn; API keys that it created remain valid: see `{list}`")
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
    gateway.check_unambiguous().map_err(failed)?;
    let known = gateway::decode(CLUSTER_PATH, &gateway.get(CLUSTER_PATH).map_err(failed)?).map_err(failed)?;
    let (certificate, owner) = login::vouched(known)?;
    let certificate = gateway::fingerprint(certificate.as_bytes())?;
    let own = gateway.own();
    if own.is_some_and(|(_, trusted)| trusted != certificate) {
        return Err(Failure::new(
            Exit::Unauthorized,
            format!("cannot add {address}: the gateway sent the certificate of another cluster"),
        )
        .next("check that this is the gateway of your cluster"));
    }
    output.progress(&format!("signing the role {} for {address}", role.name()));
    let text = Appointment { wallet: address, role: role.name(), certificate }.to_string();
    let signature = wallet.sign_for(&owner, &text)?;
    let row = OperatorWallet { address: address.to_string(), role, signature };
    let body = gateway.post(WALLETS_PATH, &row).map_err(failed)?;
    let url = own.map_or("URL", |(url, _)| url);
    let login = suggest::local_command(&["login", "--gateway", url, "--owner", &owner.founder().to_string()]);
    output.pass(&body, || format!("{address} can now sign in with `{login}`"));
    Ok(())
}
