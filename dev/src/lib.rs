//! `orama dev`: clusters of processes, without QEMU or encryption at rest. One runs on loopback without root or a sandbox
//! (`cluster`); the other boots a disk image in namespaces (`image_cluster`), on the `machine` of the scenarios.
//! The CLI links this library, and runs itself again for each node and each node's guardian. No image contains it.

#![deny(unsafe_code)]

mod background;
mod cluster;
mod host;
mod image_cluster;
mod launcher;
mod loopback;
mod machine;
mod node;
mod place;
mod segment;
mod unprivileged;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use crate::image_cluster::folder::is_marked;
use crate::place::Place;

pub type Failure = Box<dyn std::error::Error>;

/// Runs a development cluster on this machine.
#[derive(Parser)]
#[command(name = "orama dev", bin_name = "orama dev", version)]
pub enum AnyCommand {
    #[command(flatten)]
    Cluster(Command),
    /// Cuts or restores the power of machines that `up --image` started, or replaces their disks. Needs root.
    Power(image_cluster::Power),
    /// Boots a disk image in namespaces, until it powers off or gets SIGTERM.
    #[command(hide = true)]
    Machine(machine::Machine),
    /// One boot of such a machine.
    #[command(hide = true)]
    Boot(machine::Boot),
}

impl AnyCommand {
    /// As [`Command::of`].
    pub fn of(arguments: Vec<OsString>) -> Self {
        Self::parse_from(["orama dev".into()].into_iter().chain(arguments))
    }

    /// As [`Command::run`].
    pub fn run(self, cli: PathBuf) -> Result<u8, Failure> {
        match self {
            Self::Cluster(command) => command.run(cli),
            Self::Power(power) => power.run().map(|()| 0),
            Self::Machine(machine) => machine.run(&cli).map(|()| 0),
            Self::Boot(boot) => machine::boot(&boot),
        }
    }
}

/// Runs a development cluster on this machine.
#[derive(Parser)]
#[command(name = "orama dev", bin_name = "orama dev", version)]
pub enum Command {
    /// Starts a gateway, guardians and nodes, and selects the environment `dev`. State is kept between runs.
    ///
    /// With --image it instead boots blank machines with the image's services, for you to enroll.
    Up(cluster::Up),
    /// Stops the cluster, as a power outage would. Its state is kept, unless it was started with --image: then its disks
    /// and its folder are deleted.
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
            Self::Up(up) => match &up.image {
                Some(image) => image_cluster::run(image, up.nodes, &up.place, cli)?,
                None if is_marked(&up.place.folder) => {
                    let next = "use sudo and --image, or choose another --folder";
                    return Err(format!("cannot start the cluster: its folder is for --image; {next}").into());
                }
                None => actix_rt::System::new().block_on(cluster::run(up, cli))?,
            },
            Self::Down { folder } if is_marked(&folder) => image_cluster::remove(&folder)?,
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

/// One word of a shell.
fn quote(text: impl ToString) -> String {
    shlex::try_quote(&text.to_string()).expect("no path or address has a NUL").into_owned()
}

/// Prints a line. A detached cluster outlives the reader of its output, so a failed write is ignored.
fn say(line: &str) {
    use std::io::Write as _;
    let _reader_gone = writeln!(std::io::stdout(), "{line}");
}
