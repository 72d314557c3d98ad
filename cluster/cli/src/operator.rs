//! `orama operator`: who else may lead the cluster, and how far.

mod wallet;

use clap::{Subcommand, ValueEnum};
use orama_protocol::gateway::{KEYS_PATH, KeyList, KeyRequest, KeyResponse, OperatorRole, WithdrawnKey};

use crate::consent::Consent;
use crate::failure::Failure;
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;
use crate::text::{printable, table};

#[derive(Subcommand)]
pub enum OperatorCommand {
    /// Makes, lists and withdraws API keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Adds, lists and withdraws wallets that may sign in beside the owner's.
    #[command(subcommand)]
    Wallet(wallet::WalletCommand),
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Makes a key for a person or a program, and prints it. The gateway keeps its digest only.
    #[command(visible_alias = "add")]
    Create {
        /// Whose it is; stands in the audit log beside every order.
        #[arg(value_name = "NAME")]
        name: String,
        /// What it is good for.
        #[arg(long, value_enum)]
        role: Role,
    },
    /// Lists the keys there are.
    List,
    /// Withdraws a key; it opens nothing from then on.
    Withdraw {
        /// Its name, from the list.
        #[arg(value_name = "NAME")]
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Role {
    /// Sees status, reports, logs and metrics.
    Read,
    /// Also restarts services, reboots and updates nodes.
    Operate,
    /// May do everything: also invite, adopt and revoke nodes, approve that one gets its key, and make keys.
    Own,
}

impl From<Role> for OperatorRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Read => Self::Read,
            Role::Operate => Self::Operate,
            Role::Own => Self::Own,
        }
    }
}

pub fn run(command: OperatorCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        OperatorCommand::Key(command) => key(command, gateway, output),
        OperatorCommand::Wallet(command) => wallet::run(command, gateway, output),
    }
}

fn key(command: KeyCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        KeyCommand::Create { name, role } => {
            let failed = |error: CallError| error.into_failure(&format!("cannot make a key for {name}"));
            let request = KeyRequest { name: name.clone(), role: role.into() };
            let body = gateway.post(KEYS_PATH, &request).map_err(failed)?;
            let made: KeyResponse = gateway::decode(KEYS_PATH, &body).map_err(failed)?;
            output.progress("this key is shown once: keep it in a file, and name that in ORAMA_API_KEY_FILE");
            output.pass(&body, || made.key.expose().to_owned());
        }
        KeyCommand::List => {
            let failed = |error: CallError| error.into_failure("cannot list the keys");
            let body = gateway.get(KEYS_PATH).map_err(failed)?;
            let list: KeyList = gateway::decode(KEYS_PATH, &body).map_err(failed)?;
            output.pass(&body, || render(&list));
        }
        KeyCommand::Withdraw { name, consent } => {
            consent.ask(&format!("the key of {name} opens nothing from now on"))?;
            let failed = |error: CallError| error.into_failure(&format!("cannot withdraw the key of {name}"));
            let path = format!("{KEYS_PATH}/withdraw");
            let body = gateway.post(&path, &WithdrawnKey { name: name.clone() }).map_err(failed)?;
            output.pass(&body, || format!("the key of {name} is withdrawn"));
        }
    }
    Ok(())
}

fn render(list: &KeyList) -> String {
    let rows = list.keys.iter().map(|key| {
        [&key.name, key.role.name(), &key.made_by, &key.made_at].map(|text| printable(text, 64)).to_vec()
    });
    table(&["NAME", "ROLE", "MADE BY", "MADE AT"], &rows.collect::<Vec<_>>())
}
