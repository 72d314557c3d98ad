//! Command line of the gateway: `serve`, and the commands that change its store beside it.

#![forbid(unsafe_code)]

mod peer;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use orama_gateway::config::rqlite_address;
use orama_gateway::store::rqlite::Rqlite;
use orama_gateway::store::sqlite::Sqlite;
use orama_gateway::{Config, admin_key, listener, open_registry, store};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

/// The Orama gateway: the operator API over HTTPS, node enrollment, and access to the agents.
#[derive(Parser)]
#[command(name = "orama-gateway", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Serve until SIGINT or SIGTERM
    Serve(ConfigFile),
    /// Manage the first API key
    #[command(subcommand)]
    AdminKey(AdminKey),
    /// Manage hosts that are not enrolled, such as guardians and Ubuntu nodes
    #[command(subcommand)]
    Peer(peer::Peer),
    /// Manage the registry's SQL store
    #[command(subcommand)]
    Store(Store),
}

#[derive(Args)]
struct ConfigFile {
    /// Configuration, TOML (docs/reference/configuration.md)
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

#[derive(Subcommand)]
enum AdminKey {
    /// Create a new key; the old one stops working immediately
    Rotate(ConfigFile),
}

#[derive(Subcommand)]
enum Store {
    /// Copy the registry from its SQLite file into an unused RQLite cluster. Stop the gateway first
    Copy {
        #[command(flatten)]
        file: ConfigFile,
        /// Address of one RQLite node, such as http://10.0.0.2:4001
        #[arg(long, value_name = "URL")]
        to: String,
    },
}

/// For actix_http whatever a stranger sends is an error.
const LOG: &str = "info,actix_server=warn,actix_http=off";

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    // First of all: rustls panics at its first use when it has to guess the provider.
    if orama_config::trust::provider().install_default().is_err() {
        eprintln!("orama-gateway: another cryptography provider is installed already");
        return ExitCode::FAILURE;
    }
    match run(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("orama-gateway: {}", orama_failure::chain(&*error));
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> Result<(), Failure> {
    match cli.command {
        Command::Serve(file) => serve(&file),
        Command::AdminKey(AdminKey::Rotate(file)) => {
            let config = Config::load(&file.config)?;
            let path = admin_key::rotate(&open_registry(&config)?, config.data_folder())?;
            println!("{}", path.display());
            Ok(())
        }
        Command::Peer(command) => peer::run(command),
        Command::Store(Store::Copy { file, to }) => {
            let config = Config::load(&file.config)?;
            let address =
                rqlite_address(&to, config.overlay.network).map_err(|why| format!("--to: {why}"))?;
            let to = Rqlite::new(vec![address], config.overlay.address);
            let rows = store::copy(&Sqlite::open(&config.store)?, &to)?;
            println!("{rows} rows are copied");
            Ok(())
        }
    }
}

fn serve(file: &ConfigFile) -> Result<(), Failure> {
    // Before anything else opens a descriptor.
    let inherited = listener::activated(&listener::Activation::from_environment())?;
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(LOG)))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        // It would report a broken stderr on stderr, and panic over that: who reads our log may come and go.
        .log_internal_errors(false)
        .init();
    let config = Config::load(&file.config)?;
    actix_web::rt::System::new().block_on(async move {
        // Before it serves, an external gateway may wait for its registry.
        let (mut terminated, mut interrupted) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        let running = tokio::select! {
            running = orama_gateway::start(config, inherited) => running?,
            _ = terminated.recv() => return Ok(()),
            _ = interrupted.recv() => return Ok(()),
        };
        running.finish().await?;
        Ok(())
    })
}
