//! The process backend of the scenarios: `machine` boots a disk image in namespaces. It also accepts the commands of
//! `orama dev`, for which `orama` must be in the same folder. Neither installed nor part of an image.

mod machine;

use std::process::ExitCode;

use clap::Parser;
use orama_dev::Failure;

/// Runs nodes as processes on this machine.
#[derive(Parser)]
#[command(version)]
enum Command {
    #[command(flatten)]
    Dev(orama_dev::Command),
    /// Boots a disk image in namespaces, until it powers off or gets SIGTERM.
    #[command(hide = true)]
    Machine(machine::Machine),
    /// One boot of such a machine.
    #[command(hide = true)]
    Boot(machine::Boot),
}

fn run(command: Command) -> Result<ExitCode, Failure> {
    match command {
        Command::Dev(command) => Ok(command.run(std::env::current_exe()?.with_file_name("orama"))?.into()),
        Command::Machine(machine) => machine.run(),
        Command::Boot(boot) => machine::boot(&boot),
    }
}

fn main() -> ExitCode {
    let _first = rustls::crypto::ring::default_provider().install_default();
    run(Command::parse()).unwrap_or_else(|error| {
        eprintln!("error: {}", orama_actors::describe(&*error));
        ExitCode::FAILURE
    })
}
