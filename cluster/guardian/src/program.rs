//! The vault-guardian program: command line, log, signals. In the library, so that the CLI can run it too.

use std::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use crate::{FileConfig, Overrides, StorePlace, serve};

/// Largest configuration file, bytes.
const CONFIG_LIMIT_BYTES: u64 = 64 * 1024;

/// Stores secrets, such as Shamir shares of volume keys, for the nodes of an Orama cluster.
#[derive(Parser)]
#[command(version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Serve the V2 secrets API over HTTP until SIGTERM or SIGINT.
    ///
    /// Traffic is not encrypted, so listen on a WireGuard address. Logs go
    /// to standard error; RUST_LOG sets the level (default: info).
    #[command(after_help = "\
Examples:
  vault-guardian serve --listen 10.0.0.11:7500 --data /var/lib/vault-guardian
  vault-guardian serve --config /etc/orama/guardian.toml

Configuration file (TOML; flags take precedence):
  listen = \"10.0.0.11:7500\"
  data = \"/var/lib/vault-guardian\"
  listen_anywhere = false
  requests_per_minute = 120      # per client address
  window = \"15m\"                 # a node without a heartbeat for this long is absent
  hold_down = \"10m\"              # delay before an absent or moved node gets its shares; 0s disables it
  operator_token_sha256 = \"...\"  # hash of the token for approving and revoking
  mesh_control = \"/run/mesh.sock\" # source of the peers' public addresses")]
    Serve(Box<Serve>),
}

#[derive(clap::Args)]
struct Serve {
    /// Address to listen on; the port defaults to 7500
    #[arg(long, value_name = "ADDRESS[:PORT]")]
    listen: Option<String>,
    /// Data directory; created if missing, accessible only to this user
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// On an OramaOS node: the agent's socket; the agent stores the secrets instead of --data
    #[arg(long, value_name = "SOCKET", conflicts_with = "data")]
    agent: Option<PathBuf>,
    /// TOML file with the same settings
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Allow 0.0.0.0 and ::, which expose the API to every network
    #[arg(long)]
    listen_anywhere: bool,
    /// Rate limit for each client address; the default is 120
    #[arg(long, value_name = "COUNT")]
    requests_per_minute: Option<u32>,
    /// Time without a heartbeat after which a node counts as absent, such as 15m
    #[arg(long, value_name = "TIME")]
    window: Option<String>,
    /// Delay before shares are released to a node that was absent or has a new address, such as 10m
    #[arg(long, value_name = "TIME")]
    hold_down: Option<String>,
    /// SHA-256, in hex, of the operator token for listing, approving and revoking held requests
    #[arg(long, value_name = "HEX")]
    operator_token_sha256: Option<String>,
    /// Control socket of the WireGuard interface, such as that of `orama mesh serve`
    #[arg(long, value_name = "SOCKET", conflicts_with = "agent")]
    mesh_control: Option<PathBuf>,
}

/// For actix_http whatever a stranger sends is an error.
const LOG: &str = "info,actix_server=warn,actix_http=off";

/// Runs the guardian. The first argument is the name of the program.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(LOG));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_target(false)
        .init();
    let Command::Serve(arguments) = Arguments::parse_from(arguments).command;
    match run(*arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("vault-guardian: {}", orama_failure::chain(&*error));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Serve) -> Result<(), Box<dyn Error>> {
    let Serve { listen, data, agent, config, listen_anywhere, .. } = arguments;
    let place = data.map(StorePlace::Files).or(agent.map(StorePlace::Agent));
    let more = Overrides {
        window: arguments.window,
        hold_down: arguments.hold_down,
        operator_token_sha256: arguments.operator_token_sha256,
        mesh_control: arguments.mesh_control,
    };
    let mut file = match config {
        Some(path) => FileConfig::parse(&read_config(&path)?)?,
        None => FileConfig::default(),
    };
    file.requests_per_minute = arguments.requests_per_minute.or(file.requests_per_minute);
    let config = file.complete(listen, listen_anywhere, place, more)?;
    let kept = match &config.store {
        StorePlace::Files(data) => format!("in {}", data.display()),
        StorePlace::Agent(socket) => format!("by the agent at {}", socket.display()),
    };
    actix_rt::System::new().block_on(async move {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let (address, server) = serve(config)?;
        let handle = server.handle();
        tracing::info!(%address, kept, "listening");
        orama_runtime::spawn("signals", async move {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            };
            tracing::info!("{name}: finishing open requests, then stopping");
            handle.stop(true).await;
        });
        server.await?;
        tracing::info!("stopped");
        Ok(())
    })
}

fn read_config(path: &std::path::Path) -> Result<String, Box<dyn Error>> {
    let text = orama_files::read_text(path, CONFIG_LIMIT_BYTES);
    Ok(text.map_err(|error| format!("cannot read {}: {error}", path.display()))?)
}
