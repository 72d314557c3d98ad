//! `orama mesh`: connects an external host, such as a gateway or guardian, to the WireGuard mesh. This file owns the flags.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use ipnet::Ipv4Net;

use crate::failure::Failure;
use crate::output::Output;

mod key_file;
#[cfg(target_os = "linux")]
mod serve;

#[derive(Subcommand)]
pub enum MeshCommand {
    /// Creates a WireGuard interface and lets a gateway manage its peers (Linux only).
    ///
    /// Runs in the foreground and needs CAP_NET_ADMIN. On SIGINT or SIGTERM it removes the interface and exits.
    Serve(ServeArgs),
    /// Prints the public key for a key file, creating the file (mode 0600) if it does not exist.
    Key {
        /// File with the WireGuard private key, in base64.
        #[arg(long, value_name = "FILE")]
        key_file: PathBuf,
    },
}

#[derive(Args)]
pub struct ServeArgs {
    /// TOML file to use instead of the other flags. Keys: interface, backend, control, control_gid, key_file,
    /// addresses, listen_port.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["interface", "kernel", "userspace", "control",
        "control_gid", "key_file", "address", "listen_port"])]
    config: Option<PathBuf>,
    /// Name of the interface [default: orama0].
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Require kernel WireGuard [default: use it if available, otherwise userspace].
    #[arg(long, conflicts_with = "userspace")]
    kernel: bool,
    /// Run WireGuard in userspace, inside this process.
    #[arg(long)]
    userspace: bool,
    /// Unix socket through which the gateway changes peers.
    #[arg(long, value_name = "SOCKET", required_unless_present = "config")]
    control: Option<PathBuf>,
    /// Group that may use the control socket, in addition to root.
    #[arg(long, value_name = "GID")]
    control_gid: Option<u32>,
    /// File with the WireGuard private key; created with mode 0600 if it does not exist.
    #[arg(long, value_name = "FILE", required_unless_present = "config")]
    key_file: Option<PathBuf>,
    /// Address of the interface, such as 10.0.0.1/24. Repeatable; the first is the source address.
    #[arg(long, value_name = "IP/PREFIX", required_unless_present = "config")]
    #[arg(value_parser = orama_protocol::with_prefix::<Ipv4Net>)]
    address: Vec<Ipv4Net>,
    /// UDP port [default: 51820].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    listen_port: Option<u16>,
}

pub fn run(command: MeshCommand, output: &Output) -> Result<(), Failure> {
    match command {
        #[cfg(target_os = "linux")]
        MeshCommand::Serve(args) => serve::run(args, output),
        #[cfg(not(target_os = "linux"))]
        MeshCommand::Serve(_) => Err(crate::commands::platform::linux_only("mesh serve")),
        MeshCommand::Key { key_file } => {
            let key = key_file::load_or_make(&key_file)?;
            let public = key.public().to_string();
            output.answer(&serde_json::json!({ "public_key": public }), &public);
            Ok(())
        }
    }
}
