//! One restore. The CLI decrypts, so that no node ever holds the identity. Each part is staged and checked against the
//! hash that the owner signed; nothing changes until all are. The switch then replaces them one by one, each atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Error, ErrorKind, Read, Result, Seek as _};

use orama_backup::pins::Pin;
use orama_backup::{Checked, context};
use orama_protocol::backup::{
    DUMP_LIMIT_BYTES, Dump, EXPORT_FORMAT, FILES_FORMAT, Part, REGISTRY_PART, Restore, Restored,
    split_format, split_part,
};
use zeroize::Zeroizing;

use super::Backups;
use super::job::Job;
use super::pins::{self, StagedPins};
use super::services::{Driver, Services};
use crate::clients::backup::files::Folder;
use crate::clients::backup::rqlite::Database;
use crate::clients::backup::{Endpoint, LONG_PATIENCE, first_of};
use crate::registry::RestoreError;

/// In the order of the switch: what only adds comes first, and the registry, which may replace the operator's key, last.
enum Staged {
    Pins(StagedPins),
    Http { nodes: Vec<Endpoint>, export: String, import: String, file: File },
    Files(Folder),
    Rqlite(Database),
    Registry(Dump),
}

impl Staged {
    fn rank(&self) -> u8 {
        match self {
            Self::Pins(_) => 0,
            Self::Http { .. } | Self::Files(_) => 1,
            Self::Rqlite(_) => 2,
            Self::Registry(_) => 3,
        }
    }
}

pub struct Session {
    order: Restore,
    services: Services,
    staged: BTreeMap<String, Staged>,
}

fn refused(why: String) -> Error {
    Error::new(ErrorKind::InvalidInput, why)
}

/// Returns `None` for a part that is not a service's data on one node.
fn folder_of(part: &str, format: &str, services: &Services) -> Option<Result<Folder>> {
    match split_format(format) {
        (FILES_FORMAT | EXPORT_FORMAT, false) => Some(services.folder(part)),
        (FILES_FORMAT | EXPORT_FORMAT, true) => Some(services.unplaced_folder(part)),
        _ => None,
    }
}

impl Session {
    pub fn new(order: Restore, services: Services) -> Result<Self> {
        if order.parts.is_empty() {
            return Err(refused("the statement names no part".into()));
        }
        for Part { name, format, .. } in order.parts.iter().filter(|part| part.name != REGISTRY_PART) {
            if let Some(folder) = folder_of(name, format, &services) {
                folder.map_err(context(format!("cannot restore {name}")))?;
                continue;
            }
            let driver = services.driver(name, format).map_err(context(format!("cannot restore {name}")))?;
            let differing = services.by_name[name].differing;
            if matches!(driver, Driver::Rqlite(_)) && differing > 0 {
                return Err(Error::other(format!(
                    "cannot restore {name}: {differing} nodes declare its backup differently, and might ignore the \
                     restore; finish the update first"
                )));
            }
        }
        Ok(Self { order, services, staged: BTreeMap::new() })
    }

    /// Stages a part or, with `pin`, the content of a pin in a list that is staged already.
    pub fn stage(
        &mut self,
        job: &Job,
        backups: &Backups,
        name: &str,
        pin: Option<Pin>,
        data: impl Read,
    ) -> Result<()> {
        let mut data = job.watch(name, data);
        let part = self.order.parts.iter().find(|part| part.name == name);
        let part = part.ok_or_else(|| refused("the owner's statement has no such part".into()))?;
        if let Some(pin) = pin {
            let Some(Staged::Pins(pins)) = self.staged.get_mut(name) else {
                return Err(refused("its list of pins is not staged".into()));
            };
            return pins.stage(&pin, &mut data);
        }
        self.staged.remove(name);
        let mut data = Checked::new(data, part);
        let staged = if name == REGISTRY_PART {
            if part.bytes > DUMP_LIMIT_BYTES {
                return Err(refused(format!("it is over {} MiB", DUMP_LIMIT_BYTES >> 20)));
            }
            let mut text = Zeroizing::new(Vec::with_capacity(part.bytes as usize + 1));
            data.read_to_end(&mut text)?;
            let dump = serde_json::from_slice(&text).map_err(|_| refused("it is not a registry".into()))?;
            backups.rehearse(&dump, self.order.from_other_cluster).map_err(|error| match error {
                RestoreError::Store(error) if error.is_outage() => Error::other(error),
                error => refused(error.to_string()),
            })?;
            Staged::Registry(dump)
        } else if let Some(folder) = folder_of(name, &part.format, &self.services).transpose()? {
            folder.stage(part, data, &|| job.check()).map(|()| Staged::Files(folder))?
        } else {
            match self.services.driver(split_part(name).0, &part.format)? {
                Driver::Files(_) => unreachable!("by its format"),
                Driver::Rqlite(database) => database.stage(&mut data).map(|()| Staged::Rqlite(database))?,
                Driver::Ipfs(peers) => Staged::Pins(StagedPins::new(job, peers, data)?),
                Driver::Http { nodes, export, import } => {
                    let mut file = job.scratch()?;
                    std::io::copy(&mut data, &mut std::io::BufWriter::new(&mut file))?;
                    file.rewind()
                        .and_then(|()| drain(Checked::new(&file, part)))
                        .map_err(context("cannot store it on the gateway's disk"))?;
                    Staged::Http { nodes, export, import, file }
                }
            }
        };
        self.staged.insert(name.into(), staged);
        Ok(())
    }

    pub fn backup(&self) -> &str {
        &self.order.backup
    }

    pub fn check_complete(&self) -> Result<()> {
        self.order.parts.iter().try_for_each(|Part { name, .. }| match self.staged.get(name) {
            None => Err(refused(format!("{name} is not staged"))),
            Some(Staged::Pins(pins)) if pins.missing() > 0 => {
                Err(refused(format!("{} pins of {name} are not staged", pins.missing())))
            }
            Some(_) => Ok(()),
        })
    }

    pub fn switch(&mut self, job: &Job, backups: &Backups) -> Result<Restored> {
        let mut staged = Vec::from_iter(std::mem::take(&mut self.staged));
        staged.sort_by_key(|(_, staged)| staged.rank());
        let mut restored = Restored::new();
        for (name, staged) in staged {
            job.say(format!("switching {name}"));
            let part = self.order.parts.iter().find(|part| part.name == name).expect("it was staged");
            let switched = job.check().and_then(|()| self.switch_part(job, backups, part, staged));
            let done = Vec::from_iter(restored.keys().map(String::as_str)).join(", ");
            let done = if done.is_empty() { "no other part".into() } else { done };
            restored.insert(
                name,
                switched.map_err(context(format!("cannot switch {}, after restoring {done}", part.name)))?,
            );
        }
        Ok(restored)
    }

    /// Returns how the result was verified.
    fn switch_part(&self, job: &Job, backups: &Backups, part: &Part, staged: Staged) -> Result<String> {
        match staged {
            Staged::Pins(mut pins) => pins.switch(job),
            Staged::Http { nodes, export, import, mut file } => {
                // Only a node that answers is sent the data, and only once.
                let node = first_of(&nodes, |node| node.call("GET", &export)?.body().map(|_| node))?;
                let node = node.with_patience(LONG_PATIENCE);
                file.rewind()?;
                node.post(&import, "application/octet-stream", &mut file)?.text()?;
                let exported =
                    drain(Checked::new(job.watch("verifying", node.call("GET", &export)?.body()?), part));
                exported.map_err(context("it accepted the data, but its export is not the backup"))?;
                Ok(format!("{} bytes, read back identical", part.bytes))
            }
            Staged::Files(folder) => {
                folder.switch(part).map(|()| format!("{} bytes, their hash checked on the node", part.bytes))
            }
            Staged::Rqlite(database) => {
                database.switch(part)?;
                let how = match drain(Checked::new(job.watch("verifying", database.export()?), part)) {
                    Ok(()) => "read back identical",
                    // Every replica has checked the hash at the switch.
                    Err(error) if error.kind() == ErrorKind::InvalidData => {
                        "identical at the switch, written to since"
                    }
                    Err(error) => return Err(context("it has switched, but cannot be read back")(error)),
                };
                let (settled, nodes) = (database.settle(), self.services.nodes);
                Ok(format!("{} bytes, {how}; applied on {settled} of {nodes} nodes", part.bytes))
            }
            Staged::Registry(dump) => {
                backups.replace(&dump, self.order.from_other_cluster).map_err(Error::other)
            }
        }
    }
}

fn drain(mut input: impl Read) -> Result<()> {
    std::io::copy(&mut input, &mut std::io::sink()).map(drop)
}

/// Removes what any earlier restore has staged in the services, and for the `unplaced` parts.
pub fn discard(job: &Job, services: &Services, unplaced: &BTreeSet<String>) -> Result<()> {
    let discard = |(name, service): (&String, &super::services::Service)| match services
        .driver(name, service.format())
    {
        Ok(Driver::Rqlite(database)) => database.discard(),
        Ok(Driver::Ipfs(peers)) => {
            Vec::from_iter(peers.iter().map(|peer| pins::discard(job, peer))).into_iter().collect()
        }
        Ok(Driver::Files(folders)) => {
            Vec::from_iter(folders.iter().map(Folder::discard)).into_iter().collect()
        }
        Ok(Driver::Http { .. }) | Err(_) => Ok(()),
    };
    let unplaced = unplaced.iter().filter_map(|part| services.any_folder(part)).map(|it| it.discard());
    let results: Vec<_> = services.by_name.iter().map(discard).chain(unplaced).collect();
    let all_asked =
        if services.unreachable > 0 { Err(Error::other("a node is unreachable")) } else { Ok(()) };
    results.into_iter().chain([all_asked]).collect()
}
