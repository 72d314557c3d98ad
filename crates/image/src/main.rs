//! The image builder as a program, which `cargo xtask image` and Buildroot's post-image script run. Installs nothing.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser;
use orama_failure::chain;
use orama_image::{Folders, ImageArguments};

/// Build the disk image of a node.
#[derive(Parser)]
#[command(name = "orama-image", bin_name = "cargo xtask image")]
struct Arguments {
    #[command(flatten)]
    image: ImageArguments,
}

fn main() -> ExitCode {
    match build(Arguments::parse().image) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", chain(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}

fn build(arguments: ImageArguments) -> Result<(), Box<dyn std::error::Error>> {
    let folders = Folders::find()?;
    Ok(orama_image::run(&arguments.options(&folders.root, &folders.target))?)
}
