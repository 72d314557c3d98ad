//! The commands of `orama dev` as a program, for the scenarios, whose `orama` may lack them. `machine` needs no other
//! program; for the rest, `orama` must be in the same folder. Neither installed nor part of an image.

use std::process::ExitCode;

use clap::Parser;
use orama_dev::Failure;

/// Runs nodes as processes on this machine.
#[derive(Parser)]
#[command(version)]
enum Command {
    #[command(flatten)]
    Dev(orama_dev::AnyCommand),
}

fn run(Command::Dev(command): Command) -> Result<ExitCode, Failure> {
    Ok(command.run(std::env::current_exe()?.with_file_name("orama"))?.into())
}

fn main() -> ExitCode {
    let _first = orama_config::trust::provider().install_default();
    run(Command::parse()).unwrap_or_else(|error| {
        eprintln!("error: {}", orama_failure::chain(&*error));
        ExitCode::FAILURE
    })
}
