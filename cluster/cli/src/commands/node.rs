//! The flags of `orama node` and the dispatch to its commands, each of which has its own file.

use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU16;
use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use orama_protocol::ENROLL_PORT;
use orama_protocol::agent::{Action, CommandRequest};

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::selection::{Node, node_id};
use crate::shared::wallet::WalletArgs;
use crate::text;

mod admission;
mod adopt;
mod adoption;
mod claim;
pub mod copies;
mod decide;
pub mod dismissal;
pub mod doctor;
mod enroll;
pub mod export;
mod follow;
mod genesis;
mod inspect;
mod invitation;
mod invite;
mod join;
mod label;
pub mod leave;
mod list;
pub mod logs;
mod manage;
pub mod outage;
pub mod probe;
mod reboot;
pub mod reconnect;
mod recovery;
mod refusals;
pub mod renewed;
pub mod replace;
mod role;
pub mod several;
mod signed;
mod status;
mod trust_disk;
#[cfg(target_os = "linux")]
mod unseal;
pub mod update;

#[derive(Subcommand)]
pub enum NodeCommand {
    /// Lists the nodes with their names, roles, addresses and versions.
    ///
    /// It exits with 0 whatever their health; `orama status --check` tests that.
    List(list::ListArgs),
    /// Creates a single-use invite token for one enrollment, or lists and withdraws unused ones.
    ///
    /// In a self-hosted cluster the owner's wallet signs it, so that whoever enrolls the node needs nothing else. That node is a worker, unless you give --control-plane or the owner enrolls it.
    #[command(args_conflicts_with_subcommands = true)]
    Invite {
        #[command(flatten)]
        args: invite::InviteArgs,
        #[command(subcommand)]
        open: Option<invite::OpenInvites>,
    },
    /// Enrolls nodes that are in enrollment mode, and waits until each is running.
    ///
    /// The owner needs no invite. If the command is interrupted or a node fails, run it again: it resumes.
    Enroll(Box<EnrollArgs>),
    /// Replaces a dead or reflashed node with a new machine.
    ///
    /// The machine gets the node's name, labels, role and services.
    /// If the command is interrupted, run it again on the same machine: it resumes.
    Replace(Box<replace::ReplaceArgs>),
    /// Fetches the recovery files that this machine lacks.
    ///
    /// It also stores encrypted copies of this machine's files in the cluster. It needs one of the owner's
    /// wallets.
    ExportRecovery(WalletArgs),
    /// Unlocks data volumes with the owner's wallet.
    ///
    /// It unlocks all that wait for the wallet after an outage, the genesis node's, or that of a recovery
    /// file.
    Unlock(genesis::UnlockArgs),
    /// Makes a node bootable again after its TPM or its Secure Boot settings changed.
    ///
    /// Use it also after the TPM was cleared. It needs cryptsetup.
    /// In a rescue system, copy the first 4 MiB of the partition `orama-data` to a file. Run this command on that file, on the machine that has your wallet. Write the file back, then delete it: it now holds the node's WireGuard key. At its next boot the node seals its early state to its current TPM.
    #[cfg(target_os = "linux")]
    Unseal(unseal::UnsealArgs),
    /// Linux only.
    #[cfg(not(target_os = "linux"))]
    Unseal(crate::commands::platform::AnyArgs),
    /// Shows a node's phase, key shares, services and WireGuard peers.
    ///
    /// It exits with 1 if the node is unhealthy.
    Status {
        #[command(flatten)]
        nodes: several::Nodes,
        /// Show its firewall rules and WireGuard peers instead.
        #[arg(long)]
        network: bool,
    },
    /// Shows, starts, pauses and follows OS updates. By default, nodes update automatically.
    Update(update::UpdateArgs),
    /// Returns nodes to their previous release.
    Rollback(update::rollback::RollbackArgs),
    /// Prints, searches and follows the service logs of one or more nodes.
    Logs(logs::LogsArgs),
    /// Checks a node's DNS, clock, update server and peers, and suggests fixes.
    ///
    /// If no gateway answers, it asks the node directly.
    Doctor(doctor::DoctorArgs),
    /// Shows a node's kernel log, processes, disk use or sockets.
    // Clap would name the nodes first.
    #[command(
        override_usage = "orama node inspect [OPTIONS] <WHAT> <NODE|--node-id <ID>|--wg-ip <IP>|--label <LABEL>|--all>"
    )]
    Inspect(inspect::InspectArgs),
    /// Lists the system calls that a node's profiles denied, with a patch for each profile.
    Refusals {
        #[command(flatten)]
        node: Node,
        /// Show only this service.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: Option<String>,
    },
    /// Starts, stops or reloads services, or powers a node off.
    ///
    /// It also takes `restart`, `reboot` and `status`, but prefer the commands with those names, which
    /// handle several nodes.
    // Clap would name the node first.
    #[command(override_usage = "orama node command [OPTIONS] <ACTION> <NODE|--node-id <ID>|--wg-ip <IP>>")]
    Command {
        /// What to do.
        #[arg(value_name = "ACTION", value_parser = action())]
        action: Action,
        #[command(flatten)]
        node: Node,
        /// The service to act on; without it, `start` and `stop` act on all services.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: Option<String>,
        /// Override the disruption budget, which keeps enough voters and key guardians online.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
        /// If the cluster has an owner, the owner's wallet must sign `poweroff`.
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Gives a node a name that other commands accept in place of its id.
    Name {
        /// Its id, mesh address or name.
        #[arg(value_parser = node_id)]
        node: String,
        /// Up to 32 characters of a-z 0-9 -; "" removes the name.
        name: String,
    },
    /// Reboots a node, or several one after another, and waits until each is healthy again.
    Reboot(reboot::RebootArgs),
    /// Shows and changes the labels by which `--label` selects nodes.
    Label(label::LabelArgs),
    /// Restarts one service, on one node or on several.
    Restart {
        #[command(flatten)]
        nodes: several::Nodes,
        /// The service.
        #[arg(long, value_name = "NAME", value_parser = service_name)]
        service: String,
        /// Wait this long for the service to be healthy on each node, and stop at the first node where it is not.
        #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "5m", value_parser = text::parse_span)]
        wait: Option<u64>,
        /// Override the disruption budget, which keeps enough voters and key guardians online.
        #[arg(long)]
        force: bool,
    },
    /// Makes a worker a control-plane node; needs the owner's wallet.
    ///
    /// A control-plane node holds the cluster secret and runs the registry.
    Promote(role::RoleArgs),
    /// Makes a control-plane node a worker; needs the owner's wallet.
    ///
    /// It then rotates the cluster secret.
    Demote {
        #[command(flatten)]
        args: role::RoleArgs,
        /// Override the disruption budget, and rotate without waiting for the node to leave its Raft groups.
        #[arg(long)]
        force: bool,
    },
    /// Hands the genesis node, which the owner's wallet enrolled, over to a gateway.
    Adopt(adopt::AdoptArgs),
    /// Releases the key shares that guardians are withholding from a node.
    ///
    /// Use it only if you expected the request.
    Approve {
        #[command(flatten)]
        node: Node,
        /// The public address to approve, if requests come from several or the node has yet to ask.
        #[arg(long, value_name = "IP")]
        address: Option<IpAddr>,
    },
    /// Shuts out a stolen or compromised node permanently.
    ///
    /// Its guardians delete its key shares and every peer drops it. Afterwards only a recovery file can
    /// unlock its data.
    Revoke {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        consent: Consent,
        /// In a self-hosted cluster, the owner's wallet must sign the revocation.
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Removes a node from the cluster and erases its key.
    ///
    /// The node leaves once other nodes have reshared the keys that it guards. It stops its services and
    /// erases its key, so its data cannot be recovered.
    Leave(LeaveArgs),
    /// Signs that the disks of removed nodes are erased or trusted.
    ///
    /// The cluster then asks for no rotation of its secret. It needs the owner's wallet.
    TrustDisk(trust_disk::TrustDiskArgs),
}

#[derive(Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    node: Node,
    /// Override the disruption budget and do not wait for the reshare; only for a dead node. A node with a key share on it may be unable to unlock after its next reboot.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    /// In a self-hosted cluster, the owner's wallet must sign the removal.
    #[command(flatten)]
    wallet: WalletArgs,
    /// After quorum is lost: notify a surviving node directly, using its file from nodes/ or recovery/ in the configuration folder. Repeat for each surviving node that has a file.
    #[arg(long, value_name = "FILE", requires = "force")]
    at: Vec<PathBuf>,
    /// Return once the gateway has accepted the request; the removal continues in the background.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait until the node has left.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

/// Where a machine that is to be enrolled is reached.
#[derive(Clone, Copy)]
pub struct Machine {
    ip: Ipv4Addr,
    /// The UDP port that a router forwards to its WireGuard port.
    forwarded_port: Option<NonZeroU16>,
}

#[derive(Args)]
pub struct EnrollArgs {
    /// Public IPv4 address or host name of each node. Behind NAT, PORT is the UDP port that is forwarded to its WireGuard port.
    #[arg(long, value_name = "HOST[:PORT]", required = true, num_args = 1.., value_delimiter = ',', value_parser = enroll::parse_machine)]
    node_ip: Vec<Machine>,
    /// The invite token. Other users of this machine can see arguments, so prefer --token-file.
    #[arg(long, value_name = "TOKEN", conflicts_with = "token_file")]
    token: Option<String>,
    /// File with the invite token; `-` reads it from stdin.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Port on which the node shows its registration code.
    #[arg(long, value_name = "PORT", default_value_t = ENROLL_PORT)]
    node_port: u16,
    /// The registration code from the node's console, instead of fetching it from the node.
    #[arg(long, value_name = "CODE", value_parser = enroll::parse_code)]
    code: Option<String>,
    /// The code on the console of a node that has no owner yet; without it, the CLI prompts.
    #[arg(long, value_name = "CODE", value_parser = orama_protocol::claim::parse_code, conflicts_with = "code")]
    console_code: Option<String>,
    /// Return once the gateway has accepted the node, without waiting for its data volume and services.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait for the node to run.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
    /// Also write the node's key, sealed to the owner's wallet, to this new recovery file. It unlocks the node if its guardians are lost.
    #[arg(long, value_name = "FILE", conflicts_with = "code")]
    recovery: Option<PathBuf>,
    /// Enroll a worker even where the owner's wallet is at hand, which otherwise makes a control-plane node.
    #[arg(long, conflicts_with_all = ["recovery", "genesis"])]
    worker: bool,
    #[command(flatten)]
    genesis: genesis::GenesisArgs,
}

pub fn run(
    command: NodeCommand,
    connection: &Connection,
    find_backups: replace::FindBackups,
    output: &Output,
) -> Result<(), Failure> {
    match command {
        NodeCommand::List(args) => list::run(&args, &connection.with_key()?.for_diagnosis(), output),
        NodeCommand::Invite { open: Some(command), .. } => {
            invite::open(&command, &connection.with_key()?, output)
        }
        NodeCommand::Invite { args, open: None } => invite::run(&args, &connection.with_key()?, output),
        NodeCommand::ExportRecovery(wallet) => export::run(&wallet, connection, output),
        NodeCommand::Enroll(args) => join::run(&args, connection, output),
        NodeCommand::Replace(args) => replace::run(&args, connection, find_backups, output),
        NodeCommand::Unlock(args) => genesis::unlock(args, connection, output),
        #[cfg(target_os = "linux")]
        NodeCommand::Unseal(args) => unseal::run(&args, output),
        #[cfg(not(target_os = "linux"))]
        NodeCommand::Unseal(_) => Err(crate::commands::platform::linux_only("node unseal")),
        NodeCommand::Status { nodes, network } => {
            let gateway = connection.with_key()?.for_diagnosis();
            nodes
                .each_result(&gateway, output, |node, output| manage::status(node, network, &gateway, output))
        }
        NodeCommand::Update(args) => update::run(&args, connection, output),
        NodeCommand::Rollback(args) => update::rollback::run(&args, &connection.with_key()?, output),
        NodeCommand::Logs(args) => logs::run(&args, &connection.with_key()?.for_diagnosis(), output)
            .map_err(|failure| outage::diagnose(failure, |_| {})),
        NodeCommand::Doctor(args) => doctor::run(&args, &connection.with_key()?.for_diagnosis(), output),
        NodeCommand::Inspect(args) => inspect::run(&args, &connection.with_key()?.for_diagnosis(), output),
        NodeCommand::Refusals { node, service } => {
            refusals::run(&node, service.as_deref(), &connection.with_key()?.for_diagnosis(), output)
        }
        NodeCommand::Command { action, service: None, .. } if action.needs_service() => {
            Err(Failure::new(Exit::Usage, format!("{action} needs a service")).next("give --service NAME"))
        }
        NodeCommand::Command { action, node, service, force, consent, wallet } => {
            let gateway = connection.with_key()?;
            let request = CommandRequest { service, force, ..action.into() };
            manage::confirm(&node, &request, consent)?;
            manage::command(&node, request, Some(&wallet), &gateway, output)
        }
        NodeCommand::Reboot(args) => reboot::run(&args, &connection.with_key()?, output),
        NodeCommand::Label(args) => label::run(&args, &connection.with_key()?, output),
        NodeCommand::Name { node, name } => {
            label::name(&Node::named(&node), name, &connection.with_key()?, output)
        }
        NodeCommand::Restart { nodes, service, wait, force } => {
            manage::restart(&nodes, &service, wait, force, &connection.with_key()?, output)
        }
        NodeCommand::Promote(args) => role::promote(&args, &connection.with_key()?, output),
        NodeCommand::Demote { args, force } => role::demote(&args, force, connection, output),
        NodeCommand::Adopt(args) => adopt::run(&args, connection, output),
        NodeCommand::Approve { node, address } => {
            decide::approve(&node, address, &connection.with_key()?, output)
        }
        NodeCommand::Revoke { node, consent, wallet } => {
            decide::revoke(&node, consent, &wallet, &connection.with_key()?, output)
        }
        NodeCommand::Leave(args) => leave::run(&args, &connection.with_key()?, output),
        NodeCommand::TrustDisk(args) => trust_disk::run(&args, &connection.with_key()?, output),
    }
}

/// Every action except `leave`, which is a command of its own.
fn action() -> impl TypedValueParser<Value = Action> {
    let names = Action::ALL.iter().filter(|action| **action != Action::Leave).map(|action| action.name());
    PossibleValuesParser::new(names).try_map(|name| name.parse::<Action>())
}

pub fn service_name(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if (1..=32).contains(&text.len()) && plain {
        Ok(text.to_owned())
    } else {
        Err("a service name has 1 to 32 lower-case letters, digits or `-`".to_owned())
    }
}
