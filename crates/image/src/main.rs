//! `orama image` as a program of its own, which `cargo xtask image` runs because it compiles much sooner than the CLI.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser;
use orama_failure::chain;

/// Builds the disk image of a node.
#[derive(Parser)]
#[command(name = "orama-image", bin_name = "cargo xtask image")]
struct Arguments {
    #[command(flatten)]
    request: orama_image::Request,
}

fn main() -> ExitCode {
    match Arguments::parse().request.build() {
        Ok(image) => {
            print!("{}", image.summary());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {}", chain(&error));
            ExitCode::FAILURE
        }
    }
}
