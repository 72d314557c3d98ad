//! Resolves this node's settings, and keeps its network, update URL, window and channel through updates and rollbacks.
//! What is needed before unlock is on the boot partition, which earlier releases leave alone. That copy is not
//! authenticated; after unlock, the volume corrects it. `follow` runs all this, and `trial` changes the network.

mod follow;
mod kept;
mod trial;

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_actors::describe;
use orama_actors::facts::Facts;
use orama_actors::ports::Console;
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_config::settings::{Document, Settings};
use orama_protocol::statement::{Body as _, NetworkChange, Progress, SettingsInUse};
use orama_slots::Slot;
use orama_slots::disk::BootDisk;
use orama_volume::vault::{read_bounded, write_atomically};

use self::kept::{Kept, Next, describe_network};
use self::trial::{Change, Outcome};

const VOLUME_FILE: &str = "settings.json";
const FILE_LIMIT_BYTES: usize = 64 * 1024;
/// A node whose peers do not answer on a new network by then goes back to the old one.
pub const NETWORK_TRIAL: Duration = Duration::from_secs(60);

pub struct Keeper {
    /// The boot partition. Without one nothing is kept.
    esp: Option<PathBuf>,
    image: Kept,
    /// What the seed names in this boot.
    seed: Option<UplinkConfig>,
    /// The network in use.
    running: UplinkConfig,
    /// The network to try if no peer answers before unlock.
    other: Option<UplinkConfig>,
    next: Option<Next>,
    /// The network to try when it is this node's turn.
    pending: Option<Change>,
    /// The revision whose network is not tried, and the node that is the reason.
    stopped: Option<(u64, Ipv4Addr)>,
    /// As this boot began, and then as the volume has it.
    kept: Kept,
    /// What each file is known to hold.
    on_esp: Option<Kept>,
    in_volume: Option<Kept>,
}

impl Keeper {
    /// Before the network starts: puts the node's own values into `config`. `running` is the slot and root hash of
    /// this release, and `seed` the network that a seed names. Whatever fails here, the node boots.
    pub fn boot(
        disk: Option<&BootDisk>,
        running: (Slot, &str),
        config: &mut Config,
        seed: Option<&UplinkConfig>,
        facts: &Facts,
        console: &dyn Console,
    ) -> Self {
        let (image, esp) = (Kept::of_image(config), disk.map(|disk| disk.esp.clone()));
        let mut on_esp = esp.as_deref().and_then(|esp| {
            read_esp(esp).inspect_err(|why| console.line(&format!("settings: {why}"))).ok().flatten()
        });
        let imported = || {
            import(disk?, running, console).unwrap_or_else(|why| {
                let next = "check `orama config status`, and set what differs with `orama config apply`";
                let text = format!("cannot import the previous release's settings: {why}; {next}");
                facts.set_alarm_for("settings-import", &text, Duration::from_secs(24 * 3600));
                None
            })
        };
        let mut kept = on_esp.clone().or_else(imported).unwrap_or_else(|| image.clone()).or_image(&image);
        let mut trying = kept.count_boot();
        if let Some(esp) = esp.as_deref().filter(|_| kept.next.as_ref().is_some_and(|next| !next.failed)) {
            match write_esp(esp, &kept) {
                Ok(()) => on_esp = Some(kept.clone()),
                // A try that is not counted would be repeated at every boot.
                Err(why) => {
                    console.line(&format!("settings: {why}"));
                    trying = None;
                }
            }
        }
        // The way back in. A node that kept nothing yet either has the seed's network, or was updated and keeps its own.
        let trying = on_esp.as_ref().and_then(|kept| kept.changed_seed(seed)).or(trying);
        let other = match &trying {
            Some(_) => Some(kept.network.clone()),
            None => kept.next.as_ref().map(|next| next.network.clone()),
        };
        let source = if trying.is_some() { "trying the new network" } else { "keeping this node's network" };
        let running = trying.unwrap_or_else(|| kept.network.clone());
        if running != config.network || running != kept.network {
            console.line(&format!("settings: {source}, {}", describe_network(&running)));
        }
        config.network = running.clone();
        if on_esp.is_none() {
            kept.seed = seed.cloned();
        }
        // The channel decides which signed releases count, so it never comes from the boot partition.
        kept.update_channel.clone_from(&image.update_channel);
        facts.set_settings(kept.before_unlock(config));
        Self {
            esp,
            image,
            seed: seed.cloned(),
            other: other.filter(|other| *other != running),
            running,
            next: kept.next.clone(),
            pending: None,
            stopped: None,
            kept,
            on_esp,
            in_volume: None,
        }
    }

    /// Before unlock: returns the other network, which is in use from now on.
    fn alternate(&mut self) -> UplinkConfig {
        if let Some(other) = &mut self.other {
            std::mem::swap(other, &mut self.running);
        }
        self.running.clone()
    }

    fn load(&mut self, file: &Path, facts: &Facts) {
        let bytes = self.esp.as_ref().and_then(|_| read_bounded(file, FILE_LIMIT_BYTES).ok());
        self.in_volume = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let kept = self.in_volume.clone().unwrap_or_else(|| self.kept.clone());
        self.kept = Kept { next: None, time: None, hold_down_seconds: None, ..kept }.or_image(&self.image);
        if let Some(seed) = self.kept.changed_seed(self.seed.as_ref()) {
            if seed == self.running {
                (self.kept.network, self.kept.original) = (seed.clone(), None);
            }
            self.kept.seed = Some(seed);
        }
        self.resolve(facts);
    }

    /// Publishes the settings with all layers applied. Returns their revision, 0 for none, and what is wrong with them.
    fn resolve(&self, facts: &Facts) -> (u64, Vec<String>) {
        let statement = facts.statements().statement(Document::KIND);
        let (settings, problems) = match statement.as_ref().map(Document::of) {
            Some(Ok(document)) => document.lenient(),
            Some(Err(error)) => (Settings::default(), vec![describe(&error)]),
            None => Default::default(),
        };
        let node_id = facts.node().identity.map(|identity| identity.node_id).unwrap_or_default();
        facts.set_settings(settings.for_node(&node_id, self.kept.update()));
        (statement.map_or(0, |statement| statement.sequence), problems)
    }

    /// Takes in how a trial ended. [`Self::apply`] stores and reports it.
    fn conclude(&mut self, Change { sequence, new, .. }: Change, outcome: Outcome) {
        let next = Next { network: new, sequence, boots: 0, failed: false, why: None };
        match outcome {
            Outcome::Confirmed => {
                self.kept.confirm(&next.network);
                (self.running, self.next) = (next.network, None);
            }
            Outcome::Reverted(why) => self.next = Some(Next { failed: true, why: Some(why), ..next }),
            Outcome::Stopped(node) => (self.stopped, self.next) = (Some((sequence, node)), None),
            Outcome::Alone => self.next = Some(next),
        }
    }

    /// Compares the network in use with the one that the settings ask for.
    fn plan(&mut self, sequence: u64, wanted: UplinkConfig, problems: &mut Vec<String>) -> NetworkChange {
        let is_new = wanted != self.running;
        self.next.take_if(|next| !is_new || next.network != wanted || next.sequence != sequence);
        self.pending = None;
        if !is_new {
            self.kept.confirm(&wanted);
            return NetworkChange::Done;
        }
        let [new, old] = [&wanted, &self.running].map(describe_network);
        if let Some(next) = self.next.as_mut().filter(|next| next.failed || next.boots > 0) {
            (next.failed, next.boots) = (true, 0);
            let why = next.why.as_deref().unwrap_or("the node did not unlock");
            problems.push(format!("with network {new}, {why}; the node went back to {old}"));
            return NetworkChange::Reverted;
        }
        if let Some((_, node)) = self.stopped.filter(|(stopped, _)| *stopped == sequence) {
            problems.push(format!("network {new} is not tried, because the change failed at node-{node}"));
            return NetworkChange::Stopped;
        }
        self.pending = Some(Change { sequence, old: self.running.clone(), new: wanted });
        if self.next.is_some() { NetworkChange::NextBoot } else { NetworkChange::Pending }
    }

    /// Resolves, stores and reports. False if it has to be repeated. Blocks.
    fn apply(&mut self, file: &Path, facts: &Facts) -> bool {
        let ((sequence, mut problems), settings) = (self.resolve(facts), facts.settings());
        let own = self.kept.own_network();
        let wanted = match settings.network.as_ref().map(|keys| keys.over(own)) {
            Some(_) if self.esp.is_none() => {
                Err("ignoring [network]: a development node uses the host's".into())
            }
            // Settings that are lost, or not understood in full, are no reason to change the network.
            _ if sequence == 0 || !problems.is_empty() => Ok(self.kept.network.clone()),
            Some(wanted) => wanted,
            None => Ok(own.clone()),
        };
        let wanted = wanted.unwrap_or_else(|problem| {
            problems.push(problem);
            self.kept.network.clone()
        });
        let network = self.plan(sequence, wanted, &mut problems);
        let stored = self.store(file, &self.kept.for_next_boot(&self.running, self.next.clone(), &settings));
        problems.extend(stored.clone().err());
        match problems.first() {
            Some(problem) => facts.set_alarm("settings", &format!("{problem}; see `orama config status`")),
            None => facts.clear_alarm("settings"),
        }
        facts.set_settings_in_use(SettingsInUse {
            network: describe_network(&self.running),
            next_network: self.pending.as_ref().map(|change| describe_network(&change.new)),
            update_url: settings.update.url(None),
            update_window: settings.update.window(None).map(|window| window.to_string()),
            update_channel: settings.update.channel(orama_release::DEFAULT_CHANNEL),
            problems,
            progress: Some(Progress { sequence, network }),
        });
        stored.is_ok()
    }

    /// Tries both files: with a full volume, the next boot still needs its network.
    fn store(&mut self, file: &Path, early: &Kept) -> Result<(), String> {
        let Some(esp) = &self.esp else { return Ok(()) };
        let mut result = Ok(());
        if self.in_volume.as_ref() != Some(&self.kept) {
            let written = write_atomically(file, &json(&self.kept), 0o600);
            result = written.map_err(|error| format!("cannot store the settings: {}", describe(&error)));
            self.in_volume = result.is_ok().then(|| self.kept.clone());
        }
        if self.on_esp.as_ref() != Some(early) {
            write_esp(esp, early)?;
            self.on_esp = Some(early.clone());
        }
        result
    }
}

/// The first boot after a release that kept nothing: its values are only in its own `agent.toml`.
/// Nothing that grants trust is imported.
fn import(disk: &BootDisk, running: (Slot, &str), console: &dyn Console) -> Result<Option<Kept>, String> {
    let file = orama_slots::previous::read_file(disk, running, orama_config::PATH);
    let Some(bytes) = file.map_err(|error| describe(&error))? else { return Ok(None) };
    let text = String::from_utf8(bytes).map_err(|error| describe(&error))?;
    let previous =
        orama_config::parse(Path::new(orama_config::PATH), &text).map_err(|error| describe(&error))?;
    console.line(&format!("settings: imported from slot {}, verified", running.0.standby()));
    Ok(Some(Kept::of_image(&previous)))
}

fn read_esp(esp: &Path) -> Result<Option<Kept>, String> {
    let failed =
        |error: &dyn std::error::Error| format!("cannot read the kept settings: {}", describe(error));
    let device = File::open(esp).map_err(|error| failed(&error))?;
    let bytes = orama_slots::kept::read(&device).map_err(|error| failed(&error))?;
    bytes.map(|bytes| serde_json::from_slice(&bytes).map_err(|error| failed(&error))).transpose()
}

fn write_esp(esp: &Path, kept: &Kept) -> Result<(), String> {
    let failed = |error: &dyn std::error::Error| format!("cannot keep the settings: {}", describe(error));
    let device = File::options().read(true).write(true).open(esp).map_err(|error| failed(&error))?;
    orama_slots::kept::write(&device, &json(kept)).map_err(|error| failed(&error))
}

fn json(kept: &Kept) -> Vec<u8> {
    serde_json::to_vec(kept).expect("plain data is JSON")
}

#[cfg(test)]
mod tests;
