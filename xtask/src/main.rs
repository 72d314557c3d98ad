//! All automation of this repository: set-up, demo, tests, image, benchmark.
//! Owns the command line and the exit code; the work is in one module per command.

#![forbid(unsafe_code)]

mod bench;
mod demo;
mod host;
mod image;
mod images;
mod setup;
mod test;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use orama_failure::chain;

/// Builds, boots, tests and measures OramaOS.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Boot a node in QEMU, enroll it, reboot it and manage it through the gateway.
    Demo(demo::Arguments),
    /// Run the tests of one tier, or of all (the default).
    Test(test::Arguments),
    /// Build the disk image of a node.
    Image(Box<image::ImageArguments>),
    /// Name and install the Debian packages that the other commands need.
    Setup(setup::Arguments),
    /// Measure.
    Bench(bench::Arguments),
}

fn main() -> ExitCode {
    let outcome: Result<bool, Box<dyn std::error::Error>> = match Arguments::parse().command {
        Command::Demo(arguments) => demo::run(&arguments).map_err(Into::into),
        Command::Test(arguments) => test::run(&arguments).map_err(Into::into),
        Command::Image(arguments) => build_image(*arguments).map(|()| true),
        Command::Setup(arguments) => setup::run(&arguments).map(|()| true).map_err(Into::into),
        Command::Bench(arguments) => bench::run(&arguments).map(|()| true).map_err(Into::into),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {}", chain(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}

fn build_image(arguments: image::ImageArguments) -> Result<(), Box<dyn std::error::Error>> {
    // Another build system brings its own tools, and need not run on Debian.
    if arguments.prebuilt.system_root.is_none() {
        setup::ensure(setup::For::Image)?;
    }
    let workspace = workspace::Workspace::find()?;
    Ok(image::run(&arguments.options(&workspace.root, &workspace.target))?)
}
