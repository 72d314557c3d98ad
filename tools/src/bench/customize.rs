//! `cargo xtask bench customize`: `orama image customize` against `cp` of the same image, in turns. Neither syncs.

use std::path::{Path, PathBuf};
use std::time::Instant;

use orama_image::tool::{run as run_tool, tool};
use orama_image::{Customize, CustomizeError};

use super::samples::{aim, busy, line, median};

const RATIO_LIMIT: f64 = 2.0;

#[derive(clap::Args)]
pub struct Arguments {
    /// Raw or qcow2 images, such as those of `cargo xtask image --format qcow2`.
    #[arg(required = true, value_name = "FILE")]
    images: Vec<PathBuf>,
    /// How often each is measured.
    #[arg(long, value_name = "N", default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=50))]
    runs: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot make a folder beside the image")]
    Folder(#[from] std::io::Error),
    #[error(transparent)]
    Copy(#[from] orama_image::tool::ToolError),
    #[error(transparent)]
    Customize(#[from] CustomizeError),
}

/// Whether the aim is met for all images.
pub fn run(arguments: &Arguments) -> Result<bool, Error> {
    busy();
    println!("{:<58} {:>8} {:>8} {:>8}", "milliseconds", "least", "median", "most");
    let mut missed = Vec::new();
    for image in &arguments.images {
        let (mut ours, mut copies) = (Vec::new(), Vec::new());
        let address = Some("203.0.113.7/24".to_owned());
        let customize = Customize { image: image.clone(), address, ..Customize::default() };
        for _ in 0..arguments.runs {
            copies.push(timed(image, |out| Ok(run_tool(tool("cp").arg(image).arg(out)).map(drop)?))?);
            ours.push(timed(image, |out| {
                Ok(Customize { out: Some(out), ..customize.clone() }.run().map(drop)?)
            })?);
        }
        let (name, ratio) =
            (image.file_name().unwrap_or_default().display(), median(&ours) / median(&copies));
        println!("{}\n{}", line(&format!("{name}: customize"), &ours), line("  cp", &copies));
        aim(&mut missed, format!("{ratio:.2} times a copy, at most {RATIO_LIMIT}"), ratio <= RATIO_LIMIT);
    }
    Ok(missed.is_empty())
}

/// Milliseconds to write a new file beside the image.
fn timed(image: &Path, write: impl FnOnce(PathBuf) -> Result<(), Error>) -> Result<f64, Error> {
    let folder = tempfile::tempdir_in(std::path::absolute(image)?.with_file_name(""))?;
    let began = Instant::now();
    write(folder.path().join("copy"))?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}
