//! `cargo xtask sim`: compiles the simulation and the programs that it runs. Its options are the runner's own.

use std::ffi::OsString;
use std::process::Command;

use xtask::build::{self, BuildError};
use xtask::workspace::Workspace;

const PROGRAMS: [&str; 5] = ["orama-sim", "orama-sim-guest", "orama", "orama-gateway", "vault-guardian"];
const OPTIMISED: &str = "--optimised";

pub fn command(workspace: &Workspace, arguments: &[OsString]) -> Result<Command, BuildError> {
    let is_optimised = arguments.iter().any(|word| word == OPTIMISED);
    let mut command =
        Command::new(build::programs_folder(workspace, &PROGRAMS, is_optimised)?.join(PROGRAMS[0]));
    command.args(arguments.iter().filter(|word| *word != OPTIMISED));
    Ok(command)
}
