//! `orama operator`: manages the API keys and wallets that have access to the cluster.

mod wallet;

use clap::{Subcommand, ValueEnum};
use orama_protocol::gateway::{KEYS_PATH, KeyList, KeyRequest, KeyResponse, OperatorRole, WithdrawnKey};
use orama_protocol::node_key::{NODE_KEY_PATH, NodeKeyRequest};

use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::suggest;
use crate::text::{printable, table};

#[derive(Subcommand)]
pub enum OperatorCommand {
    /// Creates, lists and withdraws API keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Adds, lists and withdraws wallets that may sign in besides the owner's.
    #[command(subcommand)]
    Wallet(wallet::WalletCommand),
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Creates an API key and prints it once. The gateway stores only its hash.
    #[command(visible_alias = "add")]
    Create {
        /// Who uses the key; the audit log records this name with every command.
        #[arg(value_name = "NAME")]
        name: String,
        /// What the key may do.
        #[arg(long, value_enum)]
        role: Role,
        /// Limit the key to this node, which it can then only see and, with `operate`, restart. Repeat for more nodes.
        #[arg(long = "node", value_name = "NODE", value_parser = crate::shared::selection::node_id)]
        nodes: Vec<String>,
    },
    /// Lists the API keys.
    List,
    /// Withdraws an API key, effective immediately.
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
    /// Reads status, reports, logs and metrics.
    Read,
    /// Also restarts services, reboots and updates nodes.
    Operate,
    /// Full access: also invites, adopts, approves and revokes nodes, and creates keys.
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
        KeyCommand::Create { name, role, nodes } => {
            let failed = |error: CallError| error.into_failure(&format!("cannot create a key for {name}"));
            let role = OperatorRole::from(role);
            let body = if nodes.is_empty() {
                gateway.post(KEYS_PATH, &KeyRequest { name: name.clone(), role })
            } else {
                gateway.post(NODE_KEY_PATH, &NodeKeyRequest { name: name.clone(), role, nodes })
            };
            let body = body.map_err(failed)?;
            let made: KeyResponse = gateway::decode(KEYS_PATH, &body).map_err(failed)?;
            let withdraw = suggest::command(&["operator", "key", "withdraw", &name]);
            let next = format!("the key cannot be shown again: run `{withdraw}`, then create a new one");
            output.secret(&body, || made.key.expose().to_owned(), "the new API key", &next)?;
            output
                .progress("this key is shown only once: save it to a file and pass that with --api-key-file");
        }
        KeyCommand::List => {
            let failed = |error: CallError| error.into_failure("cannot list the keys");
            let body = gateway.get(KEYS_PATH).map_err(failed)?;
            let list: KeyList = gateway::decode(KEYS_PATH, &body).map_err(failed)?;
            output.pass(&body, || render(&list));
        }
        KeyCommand::Withdraw { name, consent } => {
            consent.ask(&format!("the API key {name} will stop working"))?;
            let failed =
                |error: CallError| error.into_failure(&format!("cannot withdraw the API key {name}"));
            let path = format!("{KEYS_PATH}/withdraw");
            let body = gateway.post(&path, &WithdrawnKey { name: name.clone() }).map_err(failed)?;
            output.pass(&body, || format!("the API key {name} is withdrawn"));
        }
    }
    Ok(())
}

fn render(list: &KeyList) -> String {
    let rows = list.keys.iter().map(|key| {
        let nodes = if key.nodes.is_empty() { "all".to_owned() } else { key.nodes.join(" ") };
        let cells = [&key.name, key.role.name(), &key.made_by, &key.made_at].map(|text| printable(text, 64));
        [&cells[..], &[printable(&nodes, 300)]].concat()
    });
    table(&["NAME", "ROLE", "CREATED BY", "CREATED AT", "NODES"], &rows.collect::<Vec<_>>())
}
