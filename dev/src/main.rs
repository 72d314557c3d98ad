//! Nodes as processes on a development machine; no image has this program. `up` is `orama dev up`: a cluster without root
//! or QEMU, with nothing encrypted or sandboxed. `machine` boots a disk image in namespaces, for the scenarios.

mod cluster;
mod launcher;
mod loopback;
mod machine;
mod node;
mod unprivileged;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser};
use ipnet::Ipv4Net;
use orama_wallet::{Keystore, SecretKey};

type Failure = Box<dyn std::error::Error>;

const GATEWAY_PORT: u16 = 8443;
const PASSWORD: &str = "development";

/// Runs a cluster for development on this machine.
#[derive(Parser)]
#[command(bin_name = "orama dev", version)]
enum Command {
    /// Starts a gateway, guardians and nodes, and runs until Ctrl-C. The next start finds their data.
    Up {
        /// How many nodes.
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=20))]
        nodes: u8,
        #[command(flatten)]
        place: Place,
    },
    /// One boot of one node.
    #[command(hide = true)]
    Node {
        number: u8,
        #[command(flatten)]
        place: Place,
    },
    /// Boots a disk image in namespaces, until it powers off or gets SIGTERM.
    #[command(hide = true)]
    Machine(machine::Machine),
    /// One boot of such a machine.
    #[command(hide = true)]
    Boot(machine::Boot),
}

#[derive(Args, Clone)]
struct Place {
    /// Where everything is kept; delete it to begin anew. Nodes run the profiles in its folder `policies`.
    #[arg(long, value_name = "DIR", default_value = "orama-dev")]
    folder: PathBuf,
    /// The mesh is 127.77.N.0/24: another number for another cluster beside it.
    #[arg(long, value_name = "N", default_value_t = 0)]
    network: u8,
}

impl Place {
    fn address(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 77, self.network, last)
    }

    fn mesh(&self) -> Ipv4Net {
        Ipv4Net::new_assert(self.address(0), 24)
    }

    /// What stands for a machine's public address.
    fn public(&self, number: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 78, self.network, number)
    }

    fn gateway(&self) -> String {
        format!("https://{}:{GATEWAY_PORT}", self.address(1))
    }

    fn certificate(&self) -> PathBuf {
        self.folder.join("gateway/gateway.crt")
    }

    fn machine(&self, number: u8) -> PathBuf {
        self.folder.join(format!("machine-{number}"))
    }

    fn wallet(&self) -> Result<SecretKey, Failure> {
        Ok(Keystore::parse(&std::fs::read(self.folder.join("wallet.json"))?)?.open(PASSWORD.as_bytes())?)
    }
}

/// Another program of this workspace.
fn beside(name: impl AsRef<std::ffi::OsStr>) -> PathBuf {
    std::env::current_exe().unwrap_or_default().with_file_name(name)
}

fn main() -> ExitCode {
    let _first = rustls::crypto::ring::default_provider().install_default();
    let ended = match Command::parse() {
        Command::Up { nodes, place } => actix_rt::System::new().block_on(cluster::up(nodes, place)),
        Command::Node { number, place } => unprivileged::boot(number, &place),
        Command::Machine(machine) => machine.run(),
        Command::Boot(boot) => machine::boot(&boot),
    };
    ended.unwrap_or_else(|error| {
        eprintln!("error: {}", orama_actors::describe(&*error));
        ExitCode::FAILURE
    })
}
