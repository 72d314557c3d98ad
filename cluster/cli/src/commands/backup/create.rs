//! `orama backup create`: the gateway makes and encrypts the backup, so this needs no wallet.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use clap::Args;
use nix::fcntl::{AT_FDCWD, AtFlags};
use orama_backup::TarWriter;
use orama_protocol::agent::LOG_SERVICES;
use orama_protocol::backup::{BACKUP_CREATE_PATH, CreateRequest, Summary};
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::commands::config;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::backup_client::{check_complete, contents, follow};
use crate::shared::{archive, statement};
use crate::text;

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
            download(&archive::new_path(Some(path), "tar")?, request, gateway, output)?,
            path.display().to_string(),
        ),
        None => {
            (follow(gateway, (BACKUP_CREATE_PATH, &request), DOING, output, |_| Ok(()))?, "the bucket".into())
        }
    };
    let id = text::printable(&summary.id, 64);
    output.answer(&json!(summary), &format!("backup {id} is in {place}: {}", contents(&summary)));
    if let Err(failure) = warn_of_left_out(&gateway.for_diagnosis(), output) {
        output.warning(&format!("cannot tell whether every service has a backup: {}", failure.what()));
    }
    check_complete(&summary, output)
}

/// Warns of each added service whose profile has data but no `[backup]`.
fn warn_of_left_out(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let state = statement::state(gateway)?;
    let mut running = BTreeMap::new();
    for (node_id, node) in &state.nodes {
        running.extend(node.profiles.iter().filter(|(_, it)| it.run).map(|(name, _)| (name, node_id)));
    }
    for (name, node_id) in running.into_iter().filter(|(name, _)| !LOG_SERVICES.contains(&name.as_str())) {
        // No revision can change `[backup]` or the writable paths, so the release's profile decides.
        let release = config::services::release_profile(gateway, node_id, name)?;
        if config::services::resolve(&Default::default(), &release, &state.cluster)?.policy.lacks_backup() {
            let name = text::printable(name, 64);
            output.warning(&format!("the backup leaves out the data of {name}: add [backup] to its profile"));
        }
    }
    Ok(())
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
    let partial = Partial::new(folder).map_err(failed)?;
    let mut tar = TarWriter::new(&partial.file);
    let summary = follow(gateway, (BACKUP_CREATE_PATH, &request), DOING, output, |frame| {
        tar.write(frame).map_err(failed)
    })?;
    tar.finish().map_err(failed)?;
    partial.persist(path).map_err(failed)?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
    Ok(summary)
}

/// A download in progress. It has no name where the system allows that, so that no signal or crash leaves it behind.
struct Partial {
    file: File,
    name: Option<tempfile::TempPath>,
}

fn proc_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

impl Partial {
    fn new(folder: &Path) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        {
            use std::os::unix::fs::OpenOptionsExt as _;
            let flags = nix::fcntl::OFlag::O_TMPFILE.bits();
            let opened = File::options().write(true).mode(0o600).custom_flags(flags).open(folder);
            if let Some(file) = opened.ok().filter(|file| proc_path(file).exists()) {
                return Ok(Self { file, name: None });
            }
        }
        // Not hidden, as it may be large.
        let named =
            tempfile::Builder::new().prefix("orama-backup-").suffix(".partial").tempfile_in(folder)?;
        let (file, name) = named.into_parts();
        Ok(Self { file, name: Some(name) })
    }

    /// Fails if `path` exists.
    fn persist(self, path: &Path) -> io::Result<()> {
        let Some(name) = self.name else {
            let from = proc_path(&self.file);
            return Ok(nix::unistd::linkat(AT_FDCWD, &from, AT_FDCWD, path, AtFlags::AT_SYMLINK_FOLLOW)?);
        };
        name.persist_noclobber(path).map_err(|error| error.error)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_download_leaves_nothing_until_it_is_complete_and_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("all.tar");
        let [first, second] = ["first", "second"].map(|text| {
            let mut partial = Partial::new(folder.path()).unwrap();
            partial.file.write_all(text.as_bytes()).unwrap();
            partial
        });
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        first.persist(&path).unwrap();
        assert_eq!(second.persist(&path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "first");
    }
}
