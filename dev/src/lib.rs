//! `orama dev`: a cluster of plain processes on loopback, without root, QEMU, encryption at rest or a sandbox.
//! The CLI links this library, and runs itself again for each node and each node's guardian. No image contains it.

#![forbid(unsafe_code)]

mod background;
mod cluster;
mod host;
mod launcher;
mod loopback;
pub mod node;
mod place;
mod unprivileged;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use crate::place::Place;

pub type Failure = Box<dyn std::error::Error>;

/// Runs a development cluster on this machine.
#[derive(Parser)]
#[command(name = "orama dev", bin_name = "orama dev", version)]
pub enum Command {
    /// Starts a gateway, guardians and nodes, and selects the environment `dev`. State is kept between runs.
    Up(cluster::Up),
    /// Stops the cluster, as a power outage would. Its state is kept.
    Down {
        /// The folder that was given to `up`.
        #[arg(long, value_name = "DIR", default_value = place::DEFAULT_FOLDER)]
        folder: PathBuf,
    },
    /// One boot of one node.
    #[command(hide = true)]
    Node {
        number: u8,
        #[command(flatten)]
        place: Place,
    },
    /// The program vault-guardian.
    #[command(hide = true, disable_help_flag = true)]
    Guardian {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
}

impl Command {
    /// Parses what follows `orama dev`. Prints help or a usage error and exits, as clap does.
    pub fn of(arguments: Vec<OsString>) -> Self {
        Self::parse_from(["orama dev".into()].into_iter().chain(arguments))
    }

    /// Returns the exit code. `cli` is the path of the program `orama`.
    pub fn run(self, cli: PathBuf) -> Result<u8, Failure> {
        match self {
            Self::Up(up) if up.detach => background::start(&up, &cli)?,
            Self::Up(up) => actix_rt::System::new().block_on(cluster::run(up, cli))?,
            Self::Down { folder } => background::stop(&folder)?,
            Self::Node { number, place } => return unprivileged::boot(number, &place, cli),
            Self::Guardian { arguments } => {
                let words = ["vault-guardian".into()].into_iter().chain(arguments);
                return Ok((vault_guardian::program::main(words) != ExitCode::SUCCESS).into());
            }
        }
        Ok(0)
    }
}

/// Prints a line. A detached cluster outlives the reader of its output, so a failed write is ignored.
fn say(line: &str) {
    use std::io::Write as _;
    let _reader_gone = writeln!(std::io::stdout(), "{line}");
}
