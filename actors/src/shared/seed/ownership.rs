//! Determines the node's owner and release signers for this boot. They are settled before any actor starts,
//! and checked against the volume's record once the volume is unlocked.

use std::path::Path;
use std::sync::Arc;

use orama_config::Config;
use orama_protocol::alarms::AlarmName;
use orama_wallet::Address;

use super::Seeds;
use super::trust::{Record, Trusted};
use crate::describe;
use crate::shared::facts::{AlarmBook, Facts};
use crate::shared::ports::{BootPartition, Console, Power};
use crate::shared::state_file::StateFile;

/// A damaged record is written again, like a missing one.
const FILE: StateFile<Option<Record>> =
    StateFile { name: "trust.json", limit_bytes: 64 * 1024, if_damaged: Some(|| None) };

pub struct Ownership {
    partition: Arc<dyn BootPartition>,
    power: Arc<dyn Power>,
    /// The root hash of the running release.
    root_hash: String,
    image: Trusted,
    running: Trusted,
}

impl Ownership {
    pub fn of_image(
        config: &Config,
        root_hash: &str,
        partition: Arc<dyn BootPartition>,
        power: Arc<dyn Power>,
    ) -> Self {
        let (image, root_hash) = (Trusted::of_image(config), root_hash.into());
        Self { partition, power, root_hash, running: image.clone(), image }
    }

    /// Sets the owner, signers and gateway in `config`. A new node with neither owner nor gateway waits for
    /// `claim`.
    pub async fn settle<E>(
        &mut self,
        seeds: Seeds,
        is_new: impl FnOnce() -> bool,
        config: &mut Config,
        claim: impl Future<Output = Result<Address, E>>,
        console: &dyn Console,
    ) -> Result<(), E> {
        let named = [&seeds.flashed, &seeds.user_data].map(Trusted::of_seed);
        let say = |text: &String| console.line(&format!("seed: {text}"));
        if self.image.owner.is_some() {
            // The verified image names an owner, which no seed or record can override.
        } else if is_new() {
            for seed in [seeds.flashed, seeds.user_data] {
                if self.running.owner.is_none() {
                    self.running = self.running.clone().or(Trusted::of_seed(&seed));
                    config.gateway = config.gateway.take().or(seed.gateway);
                }
            }
            if self.running.owner.is_none() && config.gateway.is_none() {
                self.running.owner = Some(claim.await?);
            }
            // Also overwrite a record that an earlier enrollment of this disk may have left.
            let is_needed = self.running != self.image || self.on_partition() != Ok(None);
            let record = Record::default().with(&self.root_hash, self.running.clone());
            if is_needed && let Err(why) = self.keep(&record) {
                say(&why);
            }
        } else {
            let kept = match self.on_partition().inspect_err(say).ok().flatten() {
                Some(record) => record.of(&self.root_hash),
                None if config.gateway.is_some() => Trusted::default(),
                None => named[0].clone(),
            };
            self.running = self.image.clone().or(kept);
        }
        if named.iter().any(|seed| seed.owner.is_some() && seed.owner != self.running.owner) {
            console.line("seed: ignoring another owner: use `orama owner`, or reflash");
        }
        if let Some(owner) = self.running.owner.filter(|_| self.image.owner.is_none()) {
            say(&format!("the owner is {owner}"));
        }
        self.running.clone().put_into(config);
        Ok(())
    }

    /// Checks this boot's owner against the volume's record, and returns whether statements may be accepted
    /// and services started. After `false`, either the node is shutting down or the check should be repeated.
    /// This call blocks.
    pub fn verify(&self, volume_root: &Path, facts: &Facts) -> bool {
        self.verify_and_report(volume_root, &facts.alarms)
    }

    /// Like [`Self::verify`], with only the subjects that it needs.
    pub(crate) fn verify_and_report(&self, volume_root: &Path, alarms: &AlarmBook) -> bool {
        let (may_run, outcome) = match FILE.read(volume_root) {
            Ok(stored) => self.compare(stored.flatten(), volume_root),
            // Without the record, the node may run only if it trusts exactly what the verified image names.
            Err(error) => (self.running == self.image, Err(describe(&error))),
        };
        alarms.raise_or_clear(
            AlarmName::OWNER_RECORD,
            outcome.err().map(|why| format!("{why}; check the disk, then reboot the node")),
        );
        may_run
    }

    fn compare(&self, stored: Option<Record>, volume_root: &Path) -> (bool, Result<(), String>) {
        let recorded = stored.as_ref().map(|record| self.image.clone().or(record.of(&self.root_hash)));
        let trusted = recorded.unwrap_or_else(|| self.running.clone());
        let record = stored.clone().unwrap_or_default().with(&self.root_hash, trusted.clone());
        let kept = self.keep(&record);
        // If the boot partition cannot be corrected, a reboot would change nothing. The node may then still
        // run, provided that it trusts only what the verified image names, which is safe.
        let may_run = trusted == self.running || kept.is_err() && self.running == self.image;
        let why = "the boot partition named another owner or other signers than the volume";
        match &kept {
            _ if may_run => {}
            Ok(()) => self.power.reboot(&format!("{why}, and is corrected")),
            Err(cause) => self.power.power_off(&format!("{why}; {cause}")),
        }
        let record = Some(record);
        let written = if stored == record { Ok(()) } else { FILE.write(volume_root, &record) };
        let failed = |error| format!("cannot record the owner in the volume: {}", describe(&error));
        (may_run, written.map_err(failed).and(kept))
    }

    fn on_partition(&self) -> Result<Option<Record>, String> {
        let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(|error| describe(&error));
        let read = self.partition.read().and_then(|bytes| bytes.map(parse).transpose());
        read.map_err(|why| format!("cannot read the record of the owner: {why}"))
    }

    fn keep(&self, record: &Record) -> Result<(), String> {
        let is_kept = || self.on_partition().ok().flatten().as_ref() == Some(record);
        if is_kept() {
            return Ok(());
        }
        let written = self.partition.write(&serde_json::to_vec(record).expect("plain data is JSON"));
        // Read the record back, since a reboot that relies on this write must not find the old one.
        let checked =
            written.and_then(|()| is_kept().then_some(()).ok_or("it reads back differently".into()));
        checked.map_err(|why| format!("cannot record the owner on the boot partition: {why}"))
    }
}
