//! The `orama` CLI. This file is the composition root: it parses the command line, runs one command and turns its
//! failure into an exit code. Imports point from `commands` to `shared` to `clients`, and from all three to the
//! modules beside this file.

#![forbid(unsafe_code)]

mod clients;
mod commands;
mod shared;

// Tests that this machine has what other tests need.
#[cfg(all(test, target_os = "linux"))]
mod prerequisites;

// The terminal and the operator's files.
mod bounded;
mod failure;
mod local;
mod output;
mod suggest;
mod text;
mod wait;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::commands::{
    alarms, audit, backup, bundle, certificate, cluster, config, connect, dev, env, help, image, login, logs,
    mesh, monitor, node, operator, owner, policy, ps, release, secret, service, status, task, unpack, wallet,
};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection;

/// Manages OramaOS clusters.
#[derive(Parser)]
#[command(name = "orama", version, after_help = failure::EXIT_CODES_HELP)]
struct Cli {
    /// Print JSON: the result on stdout; progress and errors on stderr, one object per line.
    #[arg(long, global = true)]
    json: bool,
    /// Print JSON Lines: one object per line, with the same shape for one node or many.
    #[arg(long, global = true)]
    json_lines: bool,
    #[command(flatten)]
    connection: connection::Connection,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Shows the cluster's health and what needs attention.
    ///
    /// In a terminal, it refreshes until you quit.
    Status(status::StatusArgs),
    /// Lists, enrolls, updates, unlocks and removes nodes, and reads their logs.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Manages environments: named clusters such as mainnet, devnet and testnet.
    ///
    /// A command uses the cluster selected by the first of: --gateway, --env, ORAMA_GATEWAY, the active environment.
    #[command(subcommand)]
    Env(env::EnvCommand),
    /// Configures where alarms go: email, Slack, ntfy or any webhook.
    #[command(subcommand)]
    Alarms(alarms::AlarmsCommand),
    /// Shows the audit log, and verifies it against the nodes.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Shows and changes the cluster's settings.
    ///
    /// They cover the network, time, logs, updates, holds, quotas and backups.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Places services on nodes, and rolls out their profiles without a release.
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Runs a container image as a service, or rolls out its next version. No node reboots.
    ///
    /// The first run writes NAME.toml, the service's profile. Later runs use that file, and send only the files that have
    /// changed. A version that fails on one node is withdrawn.
    Deploy(service::DeployArgs),
    /// Lists the applications: the versions that run, instances, health, address, CPU, memory and disk.
    Ps,
    /// Prints, searches and follows the log of an application, merged from all its instances.
    Logs(logs::LogsArgs),
    /// Runs the tasks that a service's profile declares, and shows their schedules and results.
    #[command(subcommand)]
    Task(task::TaskCommand),
    /// Backs up and restores the registry and the data of services.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Collects status, logs and metrics into one file encrypted to your wallet.
    Bundle(bundle::BundleArgs),
    /// Repairs the cluster: recover quorum, rotate the secret, check keys, rebuild a replica.
    ///
    /// It also renames the cluster. Its `backup` and `restore` cover only the registry, so prefer
    /// `orama backup create`, which includes the data of services.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Decrypts a bundle or a backup with your wallet.
    Unpack(unpack::UnpackArgs),
    /// Shows your wallet's address and public key; `wallet new` creates a wallet.
    ///
    /// The address is for `image customize --owner`, and the public key for gateway.toml and `bundle --to`.
    Wallet(wallet::WalletCommand),
    /// Runs a development cluster on this machine, without QEMU.
    #[command(disable_help_flag = true)]
    Dev {
        /// See `orama dev up --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Sets the gateways' certificate for a public name.
    ///
    /// It is your own, or one that is obtained and renewed with ACME.
    Certificate(certificate::CertificateArgs),
    /// Prints the secret of a service, such as rqlite's password.
    ///
    /// `orama secret rqlite` is the password of the rqlite user `client`.
    Secret(secret::SecretArgs),
    /// Forwards a local port to a healthy node that runs a service.
    ///
    /// It runs until Ctrl-C, and needs the role own.
    Connect(connect::ConnectArgs),
    /// Manages operators: API keys, wallets and their roles.
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Shows and changes the owner: which wallets, and how many of them, must sign.
    #[command(subcommand)]
    Owner(owner::OwnerCommand),
    /// Signs in with your wallet for 12 hours.
    ///
    /// It also activates the cluster's environment, creating it if necessary.
    Login(login::LoginArgs),
    /// Removes the sign-in of the active environment, or of --env, from this machine.
    Logout,
    /// Prints a longer health report; prefer `status`.
    #[command(subcommand)]
    Monitor(monitor::MonitorCommand),
    /// Runs WireGuard on this machine.
    #[command(subcommand)]
    Mesh(mesh::MeshCommand),
    /// Writes, checks, tests and compares service profiles; needs no node.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Builds the disk image of a node, or customizes a published one (Linux only).
    Image(Box<image::ImageArgs>),
    /// Builds, signs and verifies OramaOS releases; needs no node.
    #[command(subcommand)]
    Release(release::ReleaseCommand),
    /// Prints the completion script for a shell: `source <(orama completion bash)`.
    Completion {
        /// Your shell.
        shell: clap_complete::Shell,
    },
    /// Writes a manual page for each command.
    Man {
        /// The folder to write to, such as ~/.local/share/man/man1.
        folder: std::path::PathBuf,
    },
}

fn main() -> ExitCode {
    // rustls refuses to choose if the build has more than one provider.
    if orama_config::trust::provider().install_default().is_err() {
        output::stderr_line("error: a TLS provider was installed twice");
        return ExitCode::FAILURE;
    }
    let (output, result) = match help::grouped(command())
        .try_get_matches()
        .and_then(|matches| Cli::from_arg_matches(&matches))
    {
        Ok(Cli { json, json_lines, connection, command }) => {
            let output = if json_lines { Output::json_lines() } else { Output::new(json) };
            let result = run(command, connection.install(), &output).map_err(node::outage::explain);
            (output, result)
        }
        Err(error) => {
            let output = Output::new(output::wants_json());
            let result = usage(&error, &output);
            (output, result)
        }
    };
    output.finish(result).unwrap_or_else(|failure| {
        output.failure(&failure);
        ExitCode::from(failure.exit as u8)
    })
}

/// Prints help, or reports what is wrong with the command line.
fn usage(error: &clap::Error, output: &Output) -> Result<ExitCode, Failure> {
    let text = error.render().to_string();
    match error.use_stderr() {
        true if output.json() => {}
        false if !std::io::stdout().is_terminal() => {
            output.write(&text);
            return Ok(ExitCode::SUCCESS);
        }
        _ => error.exit(),
    }
    let what = match error.kind() {
        clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "the command is not complete",
        // Usage and hints follow an empty line.
        _ => text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: "),
    };
    Err(Failure::new(Exit::Usage, what.split_whitespace().collect::<Vec<_>>().join(" ")).next("see --help"))
}

/// The command line, with the gateway flags hidden in the help of commands that do not use them.
fn command() -> clap::Command {
    let command = Cli::command();
    let hidden: Vec<clap::Arg> = command
        .get_arguments()
        .filter(|argument| argument.get_help_heading() == Some(connection::HEADING))
        .map(|argument| argument.clone().hide(true))
        .collect();
    let offline = |group: clap::Command| {
        // `learn` can ask a gateway for a node's denied system calls.
        group.mut_subcommands(|sub| if sub.get_name() == "learn" { sub } else { sub.args(&hidden) })
    };
    command.mut_subcommands(|sub| match sub.get_name() {
        "policy" | "release" => offline(sub),
        "image" => sub.args(&hidden),
        _ => sub,
    })
}

fn run(chosen: Command, connection: &connection::Connection, output: &Output) -> Result<ExitCode, Failure> {
    match chosen {
        Command::Node(command) => node::run(command, connection, backup::find_last, output)?,
        Command::Env(command) => env::run(command, connection, output)?,
        Command::Monitor(monitor::MonitorCommand::Report) => {
            monitor::report(&connection.with_key()?.for_diagnosis(), output)?
        }
        Command::Status(args) => status::run(&args, connection.with_key()?.for_diagnosis(), output)?,
        Command::Alarms(command) => alarms::run(command, &connection.with_key()?, output)?,
        Command::Certificate(args) => certificate::run(&args, &connection.with_key()?, output)?,
        Command::Connect(args) => connect::run(&args, &connection.with_key()?, output)?,
        Command::Secret(args) => secret::run(&args, &connection.with_key()?, output)?,
        Command::Login(args) => login::run(&args, connection, output)?,
        Command::Logout => login::end(connection, output)?,
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut dev::documented(command()), "orama", &mut script);
            output.write(&String::from_utf8_lossy(&script));
        }
        Command::Man { folder } => {
            let written = std::fs::create_dir_all(&folder)
                .and_then(|()| clap_mangen::generate_to(dev::documented(command()), &folder));
            written.map_err(|error| {
                Failure::new(Exit::Usage, format!("cannot write to {}: {error}", folder.display()))
            })?;
        }
        Command::Audit(command) => audit::run(command, &connection.with_key()?, output)?,
        Command::Bundle(args) => bundle::run(&args, &connection.with_key()?.for_diagnosis(), output)?,
        Command::Config(command) => config::run(command, connection, output)?,
        Command::Service(command) => service::run(command, connection, output)?,
        Command::Deploy(args) => service::deploy(args, connection, output)?,
        Command::Ps => ps::run(&connection.with_key()?.for_diagnosis(), output)?,
        Command::Logs(args) => logs::run(&args, &connection.with_key()?.for_diagnosis(), output)?,
        Command::Backup(command) => backup::run(command, connection, output)?,
        Command::Cluster(command) => cluster::run(command, connection, output)?,
        Command::Unpack(args) => unpack::run(&args, output)?,
        Command::Wallet(args) => wallet::run(&args, output)?,
        Command::Dev { arguments } => dev::run(arguments)?,
        Command::Image(args) => image::run(*args, output)?,
        Command::Operator(command) => operator::run(command, &connection.with_key()?, output)?,
        Command::Owner(command) => owner::run(command, connection, output)?,
        Command::Mesh(command) => mesh::run(command, output)?,
        Command::Release(command) => release::run(command, output)?,
        Command::Task(command) => return task::run(command, &connection.with_key()?, output),
        Command::Policy(command) => return policy::run(command, connection, output),
    }
    Ok(ExitCode::SUCCESS)
}
