//! The `orama` command: what an operator does to nodes, through the gateway. This file is the composition
//! root: it reads the command line, runs one command and turns its failure into an exit code.

#![forbid(unsafe_code)]

mod alarms;
mod archive;
mod audit;
mod backup;
mod bounded;
mod bundle;
mod certificate;
mod connection;
mod consent;
mod failure;
mod fleet;
mod gateway;
mod login;
mod mesh;
mod monitor;
mod node;
mod operator;
mod output;
mod policy;
mod release;
mod secret;
mod status;
mod text;
mod tunnel;
mod wallet;

use std::os::unix::process::CommandExt as _;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Manages OramaOS nodes through their gateway.
#[derive(Parser)]
#[command(name = "orama", version, after_help = failure::EXIT_CODES_HELP)]
struct Cli {
    /// Print JSON: the answer on stdout; progress and errors on stderr, one object a line.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    connection: connection::Connection,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Shows the cluster in one look, and what needs attention; in a terminal it stays and follows.
    Status(status::StatusArgs),
    /// Invites, enrolls and manages nodes.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Sends alarms by mail, or to webhooks: Slack, ntfy, or a program of yours.
    #[command(subcommand)]
    Alarms(alarms::AlarmsCommand),
    /// Shows who ordered what, and checks with the nodes that nobody changed the record.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Collects status, logs and metrics of nodes into one file that only your wallet opens.
    Bundle(bundle::BundleArgs),
    /// Backs up what the gateways know, and restores it.
    #[command(subcommand)]
    Cluster(backup::ClusterCommand),
    /// Opens a bundle or a backup with your wallet.
    Unpack(archive::UnpackArgs),
    /// Prints your wallet's address, for agent.toml, and its public key, for gateway.toml and `bundle --to`.
    Wallet(wallet::WalletArgs),
    /// Runs a cluster for development on this machine, without root or QEMU: `orama dev up`.
    #[command(disable_help_flag = true)]
    Dev {
        /// See `orama dev up --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Gives the gateways a certificate for a public name: yours, or one that they get and renew by ACME.
    Certificate(certificate::CertificateArgs),
    /// Prints a secret of the cluster's services; `orama secret rqlite` is the password of rqlite's user `client`.
    Secret {
        /// A service, or what a profile names in `secret_of`.
        name: String,
    },
    /// Manages who may lead the cluster.
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Signs in with your wallet: for 12 hours no command needs --gateway, --ca or an API key.
    Login(login::LoginArgs),
    /// Forgets the sign-in on this machine.
    Logout,
    /// Watches the fleet.
    #[command(subcommand)]
    Monitor(monitor::MonitorCommand),
    /// WireGuard on this machine.
    #[command(subcommand)]
    Mesh(mesh::MeshCommand),
    /// Writes, checks, tries and compares service profiles; needs no node.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Makes, signs and checks releases of OramaOS; needs no node.
    #[command(subcommand)]
    Release(release::ReleaseCommand),
    /// Prints the completion script for a shell: `source <(orama completion bash)`.
    Completion {
        /// Your shell.
        shell: clap_complete::Shell,
    },
    /// Writes a manual page for each command.
    Man {
        /// Such as ~/.local/share/man/man1.
        folder: std::path::PathBuf,
    },
}

fn main() -> ExitCode {
    // With more than one provider in the build rustls would refuse to choose.
    if rustls::crypto::ring::default_provider().install_default().is_err() {
        eprintln!("error: a TLS provider was installed twice");
        return ExitCode::FAILURE;
    }
    let cli = match command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => return usage(&error),
    };
    let output = Output::new(cli.json);
    match run(cli, &output) {
        Ok(code) => code,
        Err(failure) => {
            output.failure(&failure);
            ExitCode::from(failure.exit as u8)
        }
    }
}

/// Help, or what is wrong with the command line: as JSON when that is asked for, by a flag that was not read yet.
fn usage(error: &clap::Error) -> ExitCode {
    let json =
        std::env::args_os().take_while(|argument| argument != "--").any(|argument| argument == "--json");
    if !json || !error.use_stderr() {
        error.exit();
    }
    let text = error.render().to_string();
    let what = match error.kind() {
        clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "the command is not complete",
        // Usage and hints follow after an empty line.
        _ => text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: "),
    };
    let what = what.split_whitespace().collect::<Vec<_>>().join(" ");
    Output::new(true).failure(&Failure::new(Exit::Usage, what).next("see --help"));
    ExitCode::from(Exit::Usage as u8)
}

/// The command line, with what is about the gateway out of the help of commands that have no use for one.
fn command() -> clap::Command {
    let command = Cli::command();
    let about_gateway: Vec<clap::Arg> = command
        .get_arguments()
        .filter(|argument| argument.get_help_heading() == Some(connection::HEADING))
        .map(|argument| argument.clone().hide(true))
        .collect();
    let without = |group: clap::Command| {
        let hidden = |sub: clap::Command| match sub.get_name() {
            "learn" => sub,
            _ => sub.args(&about_gateway),
        };
        let names: Vec<String> = group.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
        // `learn` asks one for what a node has refused. The group's own list must not hide it there.
        names.into_iter().fold(group, |group, name| group.mut_subcommand(name, hidden))
    };
    command.mut_subcommand("policy", without).mut_subcommand("release", without)
}

fn run(cli: Cli, output: &Output) -> Result<ExitCode, Failure> {
    match cli.command {
        Command::Node(command) => node::run(command, &cli.connection, output)?,
        Command::Monitor(monitor::MonitorCommand::Report) => {
            monitor::report(&cli.connection.with_key()?, output)?;
        }
        Command::Status(args) => status::run(&args, cli.connection.with_key()?, output)?,
        Command::Alarms(command) => alarms::run(command, &cli.connection.with_key()?, output)?,
        Command::Certificate(args) => certificate::run(&args, &cli.connection.with_key()?, output)?,
        Command::Secret { name } => secret::run(&name, &cli.connection.with_key()?, output)?,
        Command::Login(args) => login::run(&args, &cli.connection, output)?,
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "orama", &mut script);
            output.pass(&script, || String::from_utf8_lossy(&script).into());
        }
        Command::Man { folder } => {
            let written =
                std::fs::create_dir_all(&folder).and_then(|()| clap_mangen::generate_to(command(), &folder));
            written.map_err(|error| {
                Failure::new(Exit::Usage, format!("cannot write to {}: {error}", folder.display()))
            })?;
        }
        Command::Audit(command) => audit::run(command, &cli.connection.with_key()?, output)?,
        Command::Bundle(args) => bundle::run(&args, &cli.connection.with_key()?, output)?,
        Command::Cluster(command) => backup::run(command, &cli.connection, output)?,
        Command::Unpack(args) => archive::unpack(&args, output)?,
        Command::Wallet(args) => wallet::show(&args, output)?,
        Command::Dev { arguments } => {
            let program = std::env::current_exe()
                .unwrap_or_else(|_| "/usr/bin/orama".into())
                .with_file_name("orama-dev");
            let error = std::process::Command::new(&program).args(arguments).exec();
            return Err(Failure::new(Exit::NotFound, format!("cannot start {}: {error}", program.display()))
                .next(
                    "no release has it: run `cargo build` in the sources, then target/debug/orama dev up",
                ));
        }
        Command::Logout => login::end(output)?,
        Command::Operator(command) => operator::run(command, &cli.connection.with_key()?, output)?,
        Command::Mesh(command) => mesh::run(command, output)?,
        Command::Release(command) => release::run(command, output)?,
        Command::Policy(command) => return policy::run(command, &cli.connection, output),
    }
    Ok(ExitCode::SUCCESS)
}
