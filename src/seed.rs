//! Makes the published image one owner's node, from the seed on the boot partition, a provider's config drive, or a claim.
//! Seeds name the network at every boot, but owner, signers and gateway only until enrollment (see `trust`).
//! A seed that cannot be used is reported on the console and left out whole; the node boots whatever it holds.

mod claim;
mod cloud;
mod sources;
mod trust;
mod yaml;

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use orama_actors::describe;
use orama_actors::facts::Facts;
use orama_actors::ports::{Console, Power};
use orama_config::Config;
use orama_config::network::{Mode, UplinkConfig};
use orama_slots::Slot;
use orama_slots::disk::BootDisk;
use orama_volume::vault::{AGENT_DIRECTORY, read_bounded, write_atomically};

pub use self::sources::{Seeds, block_devices};
use self::trust::{Record, Trusted};
use crate::platform::Failure;

/// `trust-N.json` on the boot partition, and `trust.json` in the volume.
const RECORD: &str = "trust";
const VOLUME_FILE: &str = "trust.json";
const FILE_LIMIT_BYTES: usize = 64 * 1024;
const ALARM: &str = "owner-record";

impl Seeds {
    /// Puts network and update URL into `config`, and returns the network if a seed names one.
    /// User data comes first, as it is what an operator can change on a machine that is cut off.
    pub fn configure(&self, config: &mut Config) -> Option<UplinkConfig> {
        let seeds = [&self.user_data, &self.flashed];
        if let Some(url) = seeds.iter().find_map(|seed| seed.update.url.clone()) {
            config.update.url = Some(url);
        }
        let network = match (seeds.iter().find_map(|seed| seed.network.clone()), self.provided.clone()) {
            // Resolvers or an MTU alone do not discard the provider's address.
            (Some(UplinkConfig { interface: None, mode: Mode::Dhcp, dns, mtu }), Some(provided))
                if mtu.is_some() || !dns.is_empty() =>
            {
                UplinkConfig { dns, mtu: mtu.or(provided.mtu), ..provided }
            }
            (own, provided) => own.or(provided)?,
        };
        config.network = network.clone();
        Some(network)
    }
}

/// Whom this boot obeys.
pub struct Ownership {
    disk: BootDisk,
    slot: Slot,
    root_hash: String,
    image: Trusted,
    running: Trusted,
    /// Why the previous release's owner could not be read, if nothing else names one.
    import_failure: Option<String>,
}

impl Ownership {
    /// `running` is the slot and root hash of this release.
    pub fn of_image(config: &Config, disk: &BootDisk, running: (Slot, &str)) -> Self {
        let image = Trusted::of_image(config);
        Self {
            disk: disk.clone(),
            slot: running.0,
            root_hash: running.1.into(),
            running: image.clone(),
            image,
            import_failure: None,
        }
    }

    /// Puts owner, signers and gateway into `config`. A new node that has nobody waits at `listen` to be claimed.
    pub async fn settle(
        &mut self,
        seeds: Seeds,
        is_new: impl FnOnce() -> bool,
        config: &mut Config,
        listen: SocketAddr,
        console: &dyn Console,
    ) -> Result<(), Failure> {
        let named = [&seeds.flashed, &seeds.user_data].map(Trusted::of_seed);
        if self.image.owner.is_some() {
            // The verified image leaves nothing open.
        } else if is_new() {
            for seed in [seeds.flashed, seeds.user_data] {
                if self.running.owner.is_none() {
                    self.running = self.running.clone().or(Trusted::of_seed(&seed));
                    config.gateway = config.gateway.take().or(seed.gateway);
                }
            }
            if self.running.owner.is_none() && config.gateway.is_none() {
                self.running.owner = Some(claim::wait(listen, console).await?);
            }
            // An earlier enrollment of this disk may have left a record.
            let is_needed = self.running != self.image || self.on_esp() != Ok(None);
            let record = Record::default().with(&self.root_hash, self.running.clone());
            if is_needed && let Err(why) = self.keep(&record) {
                console.line(&format!("seed: {why}"));
            }
        } else {
            let recorded = self.on_esp().inspect_err(|why| console.line(&format!("seed: {why}")));
            let kept = match recorded.ok().flatten() {
                Some(record) => record.of(&self.root_hash),
                None if config.gateway.is_some() => Trusted::default(),
                None => match self.of_previous_release() {
                    Ok(previous) => previous.or(named[0].clone()),
                    Err(why) => {
                        console.line(&format!("seed: {why}"));
                        self.import_failure = named[0].owner.is_none().then_some(why);
                        named[0].clone()
                    }
                },
            };
            self.running = self.image.clone().or(kept);
        }
        if named.iter().any(|seed| seed.owner.is_some() && seed.owner != self.running.owner) {
            console.line("seed: ignoring another owner: use `orama owner`, or reflash");
        }
        if let Some(owner) = self.running.owner.filter(|_| self.image.owner.is_none()) {
            console.line(&format!("seed: the owner is {owner}"));
        }
        self.running.clone().put_into(config);
        Ok(())
    }

    /// Checks this boot against the volume's record as soon as that opens, before any service hears of it.
    pub fn verify_at_unlock(self, facts: &Facts, volume_root: &Path, power: Arc<dyn Power>) {
        let file = volume_root.join(AGENT_DIRECTORY).join(VOLUME_FILE);
        facts.on_volume_ready(move |facts| match self.verify(&file, &*power) {
            Ok(()) => facts.clear_alarm(ALARM),
            Err(why) => facts.set_alarm(ALARM, &format!("{why}; check the disk, then reboot the node")),
        });
    }

    fn verify(&self, file: &Path, power: &dyn Power) -> Result<(), String> {
        let bytes = read_bounded(file, FILE_LIMIT_BYTES).ok();
        let stored: Option<Record> = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        // A record without an owner would be permanent. The next boot reads again, and costs the trial one try.
        if let (None, Some(why)) = (&stored, &self.import_failure) {
            power.reboot(why);
            return Err(why.clone());
        }
        let recorded = stored.as_ref().map(|record| self.image.clone().or(record.of(&self.root_hash)));
        let trusted = recorded.unwrap_or_else(|| self.running.clone());
        let record = stored.clone().unwrap_or_default().with(&self.root_hash, trusted.clone());
        let kept = self.keep(&record);
        if trusted != self.running {
            let why = "the boot partition named another owner or other signers than the volume";
            match &kept {
                Ok(()) => power.reboot(&format!("{why}, and is corrected")),
                // Trusting nobody is safe, and a reboot would change nothing.
                Err(_) if self.running == self.image => {}
                Err(cause) => power.power_off(&format!("{why}; {cause}")),
            }
        }
        if stored.as_ref() != Some(&record) {
            write_atomically(file, &json(&record), 0o600)
                .map_err(|error| format!("cannot record the owner in the volume: {}", describe(&error)))?;
        }
        kept
    }

    fn on_esp(&self) -> Result<Option<Record>, String> {
        let read = || -> Result<_, Failure> {
            let bytes = orama_slots::kept::read_named(&File::open(&self.disk.esp)?, RECORD)?;
            Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
        };
        read().map_err(|error| format!("cannot read the record of the owner: {}", describe(&*error)))
    }

    fn keep(&self, record: &Record) -> Result<(), String> {
        let is_kept = || self.on_esp().ok().flatten().as_ref() == Some(record);
        if is_kept() {
            return Ok(());
        }
        let write = || -> Result<(), Failure> {
            let device = File::options().read(true).write(true).open(&self.disk.esp)?;
            orama_slots::kept::write_named(&device, RECORD, &json(record))?;
            // A reboot that relies on this write must not find the old record again.
            if is_kept() { Ok(()) } else { Err("it reads back differently".into()) }
        };
        write()
            .map_err(|error| format!("cannot record the owner on the boot partition: {}", describe(&*error)))
    }

    /// A release that recorded nothing has its owner only in its own verified root.
    fn of_previous_release(&self) -> Result<Trusted, String> {
        let read = || -> Result<Trusted, Failure> {
            let path = orama_config::PATH;
            let file = orama_slots::previous::read_file(&self.disk, (self.slot, &self.root_hash), path)?;
            let text = String::from_utf8(file.unwrap_or_default())?;
            Ok(Trusted::of_image(&orama_config::parse(Path::new(path), &text)?))
        };
        read().map_err(|error| format!("cannot read the previous release's owner: {}", describe(&*error)))
    }
}

fn json(record: &Record) -> Vec<u8> {
    serde_json::to_vec(record).expect("plain data is JSON")
}

#[cfg(test)]
mod tests;
