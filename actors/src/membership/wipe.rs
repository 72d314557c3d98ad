//! Deletes the registry and the gateway's data from a demoted node. A power cut at any point leaves each
//! service all of its data or none, and the deletion is then repeated.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::CommonServices;
use crate::describe;
use crate::service::replicas::Record;
use crate::services::{ServicesActor, StartService, StopService};
use crate::shared::facts::GATEWAY;
use crate::shared::facts::REGISTRY;
use crate::shared::supervise::Link;

/// Returns whether the data directory still exists, or a partly deleted copy of it does.
pub(super) fn is_left(directory: &Path) -> bool {
    directory.exists() || aside(directory).exists()
}

pub(super) async fn control_plane(
    common: &CommonServices,
    services: &Link<ServicesActor>,
) -> Result<(), String> {
    let CommonServices { inputs, policies, volume_root, .. } = common;
    for name in [REGISTRY, GATEWAY] {
        let stopped = services.ask(StopService { name: name.into() }).await;
        stopped.map_err(|error| describe(&error))?.map_err(|error| describe(&error))?;
    }
    // Nothing is awaited from here on, so a promotion cannot start a service during the deletion.
    let is_promoted = inputs.placement.runs_here(REGISTRY);
    let data = |name: &str| policies.iter().find(|policy| policy.name == name)?.data_dir();
    // The registry's directory is deleted last, since its presence shows that the deletion is unfinished.
    let mut directories = [GATEWAY, REGISTRY].into_iter().filter_map(data).filter(|_| !is_promoted);
    let wiped = directories.try_for_each(|directory| {
        Record::remove(REGISTRY, volume_root)?;
        remove(directory)
    });
    for name in [REGISTRY, GATEWAY].into_iter().filter(|name| inputs.placement.runs_here(name)) {
        services.tell(StartService { name: name.into() }).map_err(|error| describe(&error))?;
    }
    wiped.map_err(|error| describe(&error))
}

fn aside(directory: &Path) -> PathBuf {
    directory.with_extension("removed")
}

/// Deletes the directory without following links. It is renamed first, so that a power cut never leaves
/// partial data under its real name.
fn remove(directory: &Path) -> io::Result<()> {
    let unless_absent = |outcome: io::Result<()>| match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    };
    let aside = aside(directory);
    unless_absent(std::fs::remove_dir_all(&aside))?;
    unless_absent(std::fs::rename(directory, &aside))?;
    directory.parent().map_or(Ok(()), |parent| std::fs::File::open(parent)?.sync_all())?;
    unless_absent(std::fs::remove_dir_all(&aside))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_removal_is_finished_and_follows_no_link() {
        let folder = tempfile::tempdir().unwrap();
        let [data, other] = ["registry", "rqlite"].map(|name| folder.path().join(name));
        for directory in [&data, &aside(&data), &other] {
            std::fs::create_dir(directory).unwrap();
            std::fs::write(directory.join("db"), "rows").unwrap();
        }
        std::os::unix::fs::symlink(&other, data.join("link")).unwrap();
        remove(&data).unwrap();
        remove(&data).unwrap();
        assert!(!data.exists() && !aside(&data).exists() && other.join("db").exists());
    }
}
