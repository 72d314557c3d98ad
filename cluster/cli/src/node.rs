//! `orama node`: invites, enrollment, and what an operator does to an enrolled node through the gateway.
//! This file owns the flags; each command has its own file.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use orama_protocol::ENROLL_PORT;
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::gateway::{FleetReport, NodeReport};

use crate::connection::Connection;
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;
use crate::wallet::WalletArgs;

mod admission;
mod adopt;
mod agent;
mod decide;
mod dismissal;
mod enroll;
pub mod file;
mod follow;
mod genesis;
mod invite;
mod label;
mod leave;
pub mod logs;
mod manage;
mod reboot;
mod recovery;
mod refusals;
pub mod several;
mod signed;
mod status;
#[cfg(target_os = "linux")]
mod unseal;
pub mod update;

#[derive(Subcommand)]
pub enum NodeCommand {
    /// Makes a single-use invite token for one enrollment; lists and withdraws those that are open.
    #[command(args_conflicts_with_subcommands = true)]
    Invite {
        /// How long the token is good, for example 24h, 90m or 7d; 1m to 30d.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = text::parse_span)]
        expiry: u64,
        #[command(subcommand)]
        open: Option<invite::OpenInvites>,
    },
    /// Enrolls a node that is in enrollment mode, and follows it until it runs.
    Enroll(Box<EnrollArgs>),
    /// Opens the data volume of a node with its owner's wallet: the first node of a cluster, or by a recovery key.
    Unlock(genesis::UnlockArgs),
    /// Lets a node boot again whose TPM is gone or was cleared, or whose Secure Boot settings changed; needs cryptsetup.
    ///
    /// In a rescue system, copy the first 4 MiB of the partition `orama-data` into a file. Run this on the file where your wallet is, write
    /// it back, and delete it: it holds the node's WireGuard key now. The node then seals its early state to the TPM that it finds.
    #[cfg(target_os = "linux")]
    Unseal(unseal::UnsealArgs),
    /// Shows what a node is doing: phase, key shares, services, WireGuard peers; exits with 1 when it is not healthy.
    Status {
        #[command(flatten)]
        nodes: several::Nodes,
        /// Show what its packet filter lets through, and its WireGuard peers.
        #[arg(long)]
        network: bool,
    },
    /// Shows where nodes are with OS updates; looks for releases, pauses and follows them. Without orders nodes update by
    /// themselves.
    Update(update::UpdateArgs),
    /// Prints the last log lines of services, of one node or of several, and follows them.
    Logs(logs::LogsArgs),
    /// Lists the system calls that a node's profiles did not allow, with a patch for each profile.
    Refusals {
        #[command(flatten)]
        node: Node,
        /// One service; all of them when absent.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: Option<String>,
    },
    /// Sends a node a command.
    Command {
        /// What to do.
        #[arg(value_name = "ACTION", value_parser = action())]
        action: Action,
        #[command(flatten)]
        node: Node,
        /// The service to do it to; `start` and `stop` mean all of them without it.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: Option<String>,
        /// Reboot or power off although somebody's key would have too few guardians meanwhile.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
        /// Where the image names an owner, his wallet signs that the node powers off.
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Gives a node a name that other commands take in place of its id.
    Name {
        /// Its id, mesh address or name.
        #[arg(value_parser = node_id)]
        node: String,
        /// Up to 32 of a-z 0-9 -; "" takes the name away.
        name: String,
    },
    /// Reboots a node, or several one after another, and waits until each is healthy again.
    Reboot(reboot::RebootArgs),
    /// Shows and changes labels, by which `--label` chooses nodes.
    Label(label::LabelArgs),
    /// Restarts one service, on one node or on several.
    Restart {
        #[command(flatten)]
        nodes: several::Nodes,
        /// The service.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: String,
        /// Wait so long for it to be healthy on each node before the next, and stop at the first where it is not.
        #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "5m", value_parser = text::parse_span)]
        wait: Option<u64>,
    },
    /// Lets a gateway take over the first node of a cluster, which its owner's wallet enrolled.
    Adopt(adopt::AdoptArgs),
    /// Releases a held key to this node at once. Only if the request was yours.
    Approve {
        #[command(flatten)]
        node: Node,
        /// The public address to approve, when it asks from several; or where it will ask from.
        #[arg(long, value_name = "IP")]
        address: Option<IpAddr>,
    },
    /// Revokes a node for good: its guardians delete the shares of its key, and every peer drops it. Only a recovery key
    /// opens its data after that.
    Revoke {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        consent: Consent,
        /// Where the owner admits the cluster's nodes, his wallet signs that this one is revoked.
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Takes a node out of the cluster, after the shares it keeps for others were moved. It stops its services and erases
    /// its key: its data is not recoverable after that.
    Leave(LeaveArgs),
}

/// Which node.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Node {
    /// The node's id or mesh address; or its name, except to approve, revoke or leave.
    #[arg(value_name = "NODE", value_parser = node_id)]
    node: Option<String>,
    /// The node's id, for example node-10.0.0.4.
    #[arg(long, value_name = "ID", value_parser = node_id)]
    node_id: Option<String>,
    /// The node's mesh address, for example 10.0.0.4.
    #[arg(long, value_name = "IP")]
    wg_ip: Option<Ipv4Addr>,
}

impl Node {
    /// By its id or its mesh address.
    fn named(name: &str) -> Self {
        Self { node: Some(name.to_owned()), node_id: None, wg_ip: None }
    }

    fn at(wg_ip: Ipv4Addr) -> Self {
        Self { node: None, node_id: None, wg_ip: Some(wg_ip) }
    }

    fn address(&self) -> Option<Ipv4Addr> {
        self.wg_ip.or_else(|| self.node.as_ref()?.parse().ok())
    }

    /// None: named by its address.
    fn id(&self) -> Option<&str> {
        let named = self.node.as_deref().filter(|name| name.parse::<Ipv4Addr>().is_err());
        self.node_id.as_deref().or(named)
    }

    fn find<'a>(&self, report: &'a FleetReport) -> Result<&'a NodeReport, Failure> {
        let name =
            self.id().map(String::from).or(self.address().map(|ip| ip.to_string())).unwrap_or_default();
        crate::fleet::nodes(report).find(|node| node.is_called(&name)).ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("the gateway does not know {self}"))
                .next("see `orama status`")
        })
    }

    /// As a query; both values were checked to need no escaping.
    fn query(&self) -> String {
        match (self.id(), self.address()) {
            (Some(id), _) => format!("node_id={id}"),
            (None, Some(ip)) => format!("wg_ip={ip}"),
            (None, None) => String::new(),
        }
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.id(), self.address()) {
            (Some(id), _) => f.write_str(id),
            (None, Some(ip)) => write!(f, "the node at {ip}"),
            (None, None) => f.write_str("no node"),
        }
    }
}

#[derive(Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    node: Node,
    /// Do not wait for the others to move their shares: only for a dead node. A node whose key has a share there may stay
    /// locked for good after its next reboot.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    /// Where the owner admits the cluster's nodes, his wallet signs that this one leaves.
    #[command(flatten)]
    wallet: WalletArgs,
    /// File of a node that is left (nodes/ or recovery/ in the configuration folder), when so many are lost that no
    /// gateway answers any more: tells it directly. Once for each such node that has a file.
    #[arg(long, value_name = "FILE", requires = "force")]
    at: Vec<PathBuf>,
    /// Return when the gateway has taken the order; it goes on by itself.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait until the node has left.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

#[derive(Args)]
pub struct EnrollArgs {
    /// The node's public IPv4 address.
    #[arg(long, value_name = "IP")]
    node_ip: Ipv4Addr,
    /// The invite token. Other users of this machine can see arguments: prefer --token-file.
    #[arg(long, value_name = "TOKEN", required_unless_present_any = ["token_file", "genesis"], conflicts_with = "token_file")]
    token: Option<String>,
    /// File with the invite token; `-` reads it from stdin.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Port on which the node shows its registration code.
    #[arg(long, value_name = "PORT", default_value_t = ENROLL_PORT)]
    node_port: u16,
    /// The registration code from the node's console; then the node itself is not asked for it.
    #[arg(long, value_name = "CODE", value_parser = enroll::parse_code)]
    code: Option<String>,
    /// Return once the gateway has taken the node, without waiting for its data volume and services.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait for the node to run.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
    /// Also take the node's key, sealed to the owner's wallet, into this new file: it opens the node when its guardians
    /// are gone.
    #[arg(long, value_name = "FILE", conflicts_with = "code")]
    recovery: Option<PathBuf>,
    #[command(flatten)]
    genesis: genesis::GenesisArgs,
}

pub fn run(command: NodeCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        NodeCommand::Invite { open: Some(order), .. } => {
            invite::open(&order, &connection.with_key()?, output)
        }
        NodeCommand::Invite { expiry, open: None } => invite::run(expiry, &connection.with_key()?, output),
        NodeCommand::Enroll(args) if args.genesis.genesis => genesis::enroll(*args, output),
        NodeCommand::Enroll(args) => enroll::run(*args, &connection.without_need_of_key()?, output),
        NodeCommand::Unlock(args) => genesis::unlock(args, output),
        #[cfg(target_os = "linux")]
        NodeCommand::Unseal(args) => unseal::run(&args, output),
        NodeCommand::Status { nodes, network } => {
            let gateway = connection.with_key()?;
            nodes.each(&gateway, output, |node, _| manage::status(node, network, &gateway, output))
        }
        NodeCommand::Update(args) => update::run(&args, &connection.with_key()?, output),
        NodeCommand::Logs(args) => logs::run(&args, &connection.with_key()?, output),
        NodeCommand::Refusals { node, service } => {
            refusals::run(&node, service.as_deref(), &connection.with_key()?, output)
        }
        NodeCommand::Command { action, service: None, .. } if action.needs_service() => {
            Err(Failure::new(Exit::Usage, format!("{action} needs a service")).next("give --service NAME"))
        }
        NodeCommand::Command { action, node, service, force, consent, wallet } => {
            if action == Action::Poweroff {
                consent.ask(&format!(
                    "{node} powers off, and only its provider's console switches it on again"
                ))?;
            }
            if action == Action::Stop && service.is_none() {
                consent.ask(&format!(
                    "all services of {node} stop; `orama node command start` without a service brings them back"
                ))?;
            }
            manage::command(
                &node,
                CommandRequest { service, force, ..action.into() },
                Some(&wallet),
                &connection.with_key()?,
                output,
            )
        }
        NodeCommand::Reboot(args) => reboot::run(&args, &connection.with_key()?, output),
        NodeCommand::Label(args) => label::run(&args, &connection.with_key()?, output),
        NodeCommand::Name { node, name } => {
            label::name(&Node::named(&node), name, &connection.with_key()?, output)
        }
        NodeCommand::Restart { nodes, service, wait } => {
            manage::restart(&nodes, &service, wait, &connection.with_key()?, output)
        }
        NodeCommand::Adopt(args) if connection.names_gateway()? => {
            adopt::run(&args, &connection.with_key()?, output)
        }
        NodeCommand::Adopt(args) => adopt::by_itself(&args, output),
        NodeCommand::Approve { node, address } => {
            decide::approve(&node, address, &connection.with_key()?, output)
        }
        NodeCommand::Revoke { node, consent, wallet } => {
            decide::revoke(&node, consent, &wallet, &connection.with_key()?, output)
        }
        NodeCommand::Leave(args) => leave::run(&args, &connection.with_key()?, output),
    }
}

/// All but `leave`, which has a command and a way of its own.
fn action() -> impl TypedValueParser<Value = Action> {
    let names = Action::ALL.iter().filter(|action| **action != Action::Leave).map(|action| action.name());
    PossibleValuesParser::new(names).try_map(|name| name.parse::<Action>())
}

pub(crate) fn node_id(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if (1..=64).contains(&text.len()) && plain {
        Ok(text.to_owned())
    } else {
        Err("a node id has 1 to 64 letters, digits, `-`, `.` or `_`".to_owned())
    }
}

fn service_name(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if (1..=32).contains(&text.len()) && plain {
        Ok(text.to_owned())
    } else {
        Err("a service name has 1 to 32 lower-case letters, digits or `-`".to_owned())
    }
}
