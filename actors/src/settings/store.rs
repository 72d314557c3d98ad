//! Reads and writes the settings files on the boot partition and the volume. Every function here blocks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use orama_config::Config;
use orama_volume::vault::AGENT_DIRECTORY;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::PUBLISHER;
use super::change::Stored;
use super::keeper::Keeper;
use super::kept::{Kept, Seeded, describe_network};
use crate::describe;
use crate::shared::facts::Facts;
use crate::shared::ports::{BootPartition, Console};
use crate::shared::state_file::{self, StateFile};
use crate::shared::supervise::lock;

pub(super) const KEPT_FILE: &str = "settings.json";
/// The size limit of a file, which holds a part of the settings and of their secrets.
const FILE_LIMIT_BYTES: usize = orama_protocol::statement::STATEMENT_LIMIT_BYTES;

impl Keeper {
    /// Loads the node's stored values, and puts the network to use into `config`. Call it before the network
    /// starts. No failure here prevents the boot.
    pub fn boot(
        partition: Option<&dyn BootPartition>,
        config: &mut Config,
        seed: &Seeded,
        facts: &Facts,
        console: &dyn Console,
    ) -> Self {
        let image = Kept::of_image(config);
        let say = |text: &String| console.line(&format!("settings: {text}"));
        let stored = partition.and_then(|it| read_partition(it).inspect_err(say).ok().flatten());
        let stored = stored.map(|mut kept| kept.actual.take().map_or(kept, |it| *it));
        let new = || Kept {
            seed: seed.network.clone(),
            seen: Some(seed.clone()).filter(|it| !it.is_incomplete),
            beside_dhcp: seed.beside_dhcp(),
            ..image.clone()
        };
        let mut kept = stored.unwrap_or_else(new).or_image(&image);
        let mut trying = kept.count_boot();
        if let Some(partition) = partition
            && kept.next.as_ref().is_some_and(|next| !next.failed)
            && write_partition(partition, &kept).inspect_err(say).is_err()
        {
            // The boot could not be counted, so skip the trial, or every boot would repeat it.
            trying = None;
        }
        // A changed seed takes precedence, since it is how an operator regains access to a node.
        let changed = kept.changed_seed(seed);
        let doubtful = kept.doubtful_seed(seed).filter(|it| trying.is_none() && *it != kept.network);
        let other_beside_dhcp =
            if doubtful.is_some() { seed.beside_dhcp() } else { kept.beside_dhcp.clone() };
        if changed.is_some() {
            kept.beside_dhcp = seed.beside_dhcp();
        }
        let trying = changed.or(trying);
        let other = match &trying {
            Some(_) => Some(kept.network.clone()),
            None => doubtful.or(kept.next.as_ref().map(|next| next.network.clone())),
        };
        let source = if trying.is_some() { "trying the new network" } else { "keeping this node's network" };
        let running = trying.unwrap_or_else(|| kept.network.clone());
        if running != config.network || running != kept.network {
            say(&format!("{source}, {}", describe_network(&running)));
        }
        config.network = running.clone();
        // The channel decides which signed releases are accepted, so it is never taken from the
        // unauthenticated boot partition.
        kept.update_channel.clone_from(&image.update_channel);
        facts.decisions.publish_settings(PUBLISHER, kept.before_unlock(config));
        Self {
            is_durable: partition.is_some(),
            image,
            seed: seed.clone(),
            other: other.filter(|other| *other != running || other_beside_dhcp != kept.beside_dhcp),
            other_beside_dhcp,
            running,
            next: kept.next.clone(),
            stopped: None,
            kept,
        }
    }
}

fn read_partition(partition: &dyn BootPartition) -> Result<Option<Kept>, String> {
    let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(|error| describe(&error));
    let read = partition.read().and_then(|bytes| bytes.map(parse).transpose());
    read.map_err(|why| format!("cannot read the kept settings: {why}"))
}

/// Writes the boot partition's copy, unless it is unchanged.
pub(super) fn write_partition(partition: &dyn BootPartition, kept: &Kept) -> Result<(), String> {
    if read_partition(partition).is_ok_and(|stored| stored.as_ref() == Some(kept)) {
        return Ok(());
    }
    let bytes = serde_json::to_vec(kept).expect("plain data is JSON");
    partition.write(&bytes).map_err(|why| format!("cannot keep the settings: {why}"))
}

pub(super) fn profile_file(service: &str) -> String {
    format!("profile-{service}.json")
}

/// The settings files on the volume.
pub(super) struct Files {
    root: PathBuf,
    /// The files that could not be read at the unlock, each with its error. They are never written in this
    /// boot, since that would overwrite content that was not loaded.
    unread: Mutex<BTreeMap<String, String>>,
}

impl Files {
    pub fn new(root: &Path) -> Self {
        Self { root: root.into(), unread: Mutex::default() }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Reads a file, or returns the default if it is missing, damaged or unreadable. The node then starts
    /// with its image's values, and tries the settings again.
    pub fn load<T: Serialize + DeserializeOwned + Default>(&self, name: &str) -> T {
        let read = file(name).read(&self.root).inspect_err(|error| {
            lock(&self.unread)
                .insert(name.into(), format!("{} (check the disk and reboot)", describe(error)));
        });
        read.ok().flatten().unwrap_or_default()
    }

    /// Clears the files of declared services that are no longer listed, which a power cut during a removal can leave with
    /// their credentials. The file of another release's service stays, for a rollback.
    pub fn clear_removed(&self, is_listed: impl Fn(&str) -> bool) -> Result<(), String> {
        for entry in std::fs::read_dir(self.root.join(AGENT_DIRECTORY)).map_err(|error| describe(&error))? {
            let name = entry.map_err(|error| describe(&error))?.file_name().to_string_lossy().into_owned();
            let service = name.strip_prefix("profile-").and_then(|rest| rest.strip_suffix(".json"));
            if let Some(service) = service.filter(|service| !is_listed(service))
                && self.load::<Stored>(&name).approval.is_some()
            {
                self.forget_job(service)?;
                self.write(&name, &Stored::default())?;
            }
        }
        Ok(())
    }

    /// Deletes the record of a removed service's job, which a later service of that name must not continue.
    pub fn forget_job(&self, service: &str) -> Result<(), String> {
        match std::fs::remove_file(state_file::path(&self.root, &state_file::job_file(service))) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(describe(&error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Writes a file, unless it is unchanged.
    pub fn write<T>(&self, name: &str, value: &T) -> Result<(), String>
    where
        T: Serialize + DeserializeOwned + Default + PartialEq,
    {
        lock(&self.unread).get(name).cloned().map_or(Ok(()), Err)?;
        let written = file::<T>(name).read(&self.root).and_then(|stored| {
            if stored.unwrap_or_default() == *value { Ok(()) } else { file(name).write(&self.root, value) }
        });
        written.map_err(|error| describe(&error))
    }
}

fn file<T: Default>(name: &str) -> StateFile<T, &str> {
    StateFile { name, limit_bytes: FILE_LIMIT_BYTES, if_damaged: Some(T::default) }
}
