//! `orama backup create`: the gateway makes and encrypts the backup, so this needs no wallet.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_backup::TarWriter;
use orama_protocol::backup::{BACKUP_CREATE_PATH, CreateRequest, Summary};
use serde_json::json;

use super::commands::{check_complete, contents, follow};
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::{archive, text};

const DOING: &str = "cannot make a backup";

#[derive(Args)]
pub struct CreateArgs {
    /// Write a tar file on this machine instead of to the bucket.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Upload the content of every pin again. This repairs objects that `verify` rejects.
    #[arg(long, conflicts_with = "output")]
    full: bool,
}

pub fn run(args: &CreateArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let request = CreateRequest { download: args.output.is_some(), full: args.full };
    let (summary, place): (Summary, _) = match &args.output {
        Some(path) => (
            download(&archive::new_path(Some(path), "")?, request, gateway, output)?,
            path.display().to_string(),
        ),
        None => {
            (follow(gateway, (BACKUP_CREATE_PATH, &request), DOING, output, |_| Ok(()))?, "the bucket".into())
        }
    };
    let id = text::printable(&summary.id, 64);
    output.answer(&json!(summary), &format!("backup {id} is in {place}: {}", contents(&summary)));
    check_complete(&summary, output)
}

/// The file gets its name only when it is complete and synced.
fn download(
    path: &Path,
    request: CreateRequest,
    gateway: &Gateway,
    output: &Output,
) -> Result<Summary, Failure> {
    let failed = |error| {
        Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
            .next("check the folder and its free space")
    };
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let partial =
        tempfile::Builder::new().prefix(orama_files::TEMPORARY_PREFIX).tempfile_in(folder).map_err(failed)?;
    let mut tar = TarWriter::new(partial.as_file());
    let summary = follow(gateway, (BACKUP_CREATE_PATH, &request), DOING, output, |frame| {
        tar.write(frame).map_err(failed)
    })?;
    tar.finish().map_err(failed)?;
    partial.persist_noclobber(path).map_err(|error| failed(error.error))?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
    Ok(summary)
}
