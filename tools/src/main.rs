//! The automation that needs the product's crates: test images, the demo and the benchmarks. `cargo xtask` builds and runs
//! this program, and compiles beforehand the programs that go into test images.

#![forbid(unsafe_code)]

mod bench;
mod demo;
mod images;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use orama_failure::chain;
use orama_image as image;
use qemu_tests::artifacts::Image;
use xtask::{host, setup, workspace};

#[derive(Parser)]
#[command(name = "orama-tools", bin_name = "cargo xtask", arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Compile the Go services of these test images and print their paths.
    Services {
        #[arg(value_parser = images::named)]
        images: Vec<Image>,
        /// A further service, by the name of its program.
        #[arg(long, value_name = "NAME")]
        program: Vec<String>,
    },
    /// Assemble these test images from programs that are compiled already.
    Images {
        #[arg(value_parser = images::named)]
        images: Vec<Image>,
        /// Compile the programs of a release, and use those.
        #[arg(long)]
        optimised: bool,
    },
    /// Run the demo on finished images.
    Demo(xtask::demo::Arguments),
    /// Measure.
    Bench(bench::Arguments),
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {}", chain(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<bool, Box<dyn std::error::Error>> {
    match command {
        Command::Services { images, program } => {
            for path in images::services(&workspace::Workspace::find()?, &images, program)? {
                println!("{}", path.display());
            }
        }
        Command::Images { images, optimised } => {
            images::for_tests(&workspace::Workspace::find()?, &images, optimised)?;
        }
        Command::Demo(arguments) => return Ok(demo::run(&arguments)?),
        Command::Bench(arguments) => bench::run(&arguments)?,
    }
    Ok(true)
}
