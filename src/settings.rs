//! Resolves this node's settings, and keeps its network, update URL, window and channel through updates and rollbacks.
//! They are on the boot partition, which is readable before unlock and which earlier releases leave alone. That copy is
//! not authenticated, so it only brings up the network; after unlock, the copy in the volume corrects it.

mod kept;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use orama_actors::boot::ShutDown;
use orama_actors::boot::machine::Exit;
use orama_actors::describe;
use orama_actors::facts::Facts;
use orama_actors::ports::Console;
use orama_actors::registry::Registry;
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_config::settings::{Document, Settings};
use orama_protocol::statement::{Body as _, SettingsInUse};
use orama_slots::Slot;
use orama_slots::disk::BootDisk;
use orama_volume::vault::{AGENT_DIRECTORY, read_bounded, write_atomically};

use self::kept::{Kept, describe_network};

const VOLUME_FILE: &str = "settings.json";
const FILE_LIMIT_BYTES: usize = 64 * 1024;
/// A node that has not unlocked with a new network by then reboots with the old one.
const NETWORK_TRIAL: Duration = Duration::from_secs(15 * 60);
/// After a write that failed.
const STORE_AGAIN: Duration = Duration::from_secs(60);

pub struct Keeper {
    /// The boot partition. Without one nothing is kept.
    esp: Option<PathBuf>,
    image: Kept,
    /// The network of this boot.
    running: UplinkConfig,
    is_trying: bool,
    /// As this boot began, and then as the volume has it.
    kept: Kept,
    /// What each file is known to hold.
    on_esp: Option<Kept>,
    in_volume: Option<Kept>,
    /// Of the owner's settings.
    problems: Vec<String>,
}

impl Keeper {
    /// Before the network starts: puts the node's own values into `config`. `running` is the slot and root hash of
    /// this release. Whatever fails here, the node boots.
    pub fn boot(
        disk: Option<&BootDisk>,
        running: (Slot, &str),
        config: &mut Config,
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
        let (is_trying, running) = (trying.is_some(), trying.unwrap_or_else(|| kept.network.clone()));
        if running != config.network {
            let source = if is_trying { "trying the new network" } else { "keeping this node's network" };
            console.line(&format!("settings: {source}, {}", describe_network(&running)));
        }
        config.network = running.clone();
        // The channel decides which signed releases count, so it never comes from the boot partition.
        kept.update_channel.clone_from(&image.update_channel);
        facts.set_settings(Settings { update: kept.update(), ..Settings::default() });
        Self { esp, image, running, is_trying, kept, on_esp, in_volume: None, problems: Vec::new() }
    }

    /// Follows the owner's settings for as long as the agent lives.
    pub fn start(self, registry: &Registry, volume_root: &Path) {
        if self.is_trying {
            actix_rt::spawn(revert_unless_unlocked(registry.clone()));
        }
        let (file, facts) = (volume_root.join(AGENT_DIRECTORY).join(VOLUME_FILE), registry.facts.clone());
        let keeper = Arc::new(Mutex::new(self));
        let (loader, loaded) = (Arc::clone(&keeper), file.clone());
        facts.on_volume_ready(move |facts| lock(&loader).load(&loaded, facts));
        actix_rt::spawn(async move {
            let mut changes = facts.statements().changes();
            while facts.watch().wait_for(|node| node.volume_ready).await.is_ok() {
                changes.mark_unchanged();
                let (keeper, file, facts) = (Arc::clone(&keeper), file.clone(), facts.clone());
                let stored = tokio::task::spawn_blocking(move || lock(&keeper).apply(&file, &facts)).await;
                tokio::select! {
                    _ = changes.changed() => {}
                    () = tokio::time::sleep(STORE_AGAIN), if !stored.unwrap_or(false) => {}
                }
            }
        });
    }

    fn load(&mut self, file: &Path, facts: &Facts) {
        let bytes = self.esp.as_ref().and_then(|_| read_bounded(file, FILE_LIMIT_BYTES).ok());
        self.in_volume = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let kept = self.in_volume.clone().unwrap_or_else(|| self.kept.clone());
        self.kept = Kept { next: None, ..kept }.or_image(&self.image);
        self.resolve(facts);
    }

    /// Publishes the settings with all layers applied.
    fn resolve(&mut self, facts: &Facts) {
        let document = facts.statements().statement(Document::KIND).map(|statement| Document::of(&statement));
        let (settings, problems) = match document {
            Some(Ok(document)) => document.lenient(),
            Some(Err(error)) => (Settings::default(), vec![describe(&error)]),
            None => Default::default(),
        };
        let node_id = facts.node().identity.map(|identity| identity.node_id).unwrap_or_default();
        facts.set_settings(settings.for_node(&node_id, self.kept.update()));
        self.problems = problems;
    }

    /// Resolves, stores and reports. False if it has to be repeated. Blocks.
    fn apply(&mut self, file: &Path, facts: &Facts) -> bool {
        self.resolve(facts);
        let (settings, mut problems) = (facts.settings(), self.problems.clone());
        let set = settings.node.values().find_map(|own| own.network.as_ref());
        let before = self.on_esp.as_ref().and_then(|kept| kept.next.as_ref());
        let early = self.kept.unlocked(&self.running, set, before);
        let stored = self.store(file, &early);
        problems.extend(stored.clone().err());
        let next = early.next.filter(|_| self.esp.is_some());
        if set.is_some() && self.esp.is_none() {
            problems.push("ignoring [network]: a development node uses the host's".into());
        }
        if let Some(next) = next.as_ref().filter(|next| next.failed) {
            let [new, old] = [&next.network, &self.running].map(describe_network);
            problems.push(format!("the node did not unlock with network {new}, and went back to {old}"));
        }
        match problems.first() {
            Some(problem) => facts.set_alarm("settings", &format!("{problem}; see `orama config status`")),
            None => facts.clear_alarm("settings"),
        }
        facts.set_settings_in_use(SettingsInUse {
            network: describe_network(&self.running),
            next_network: next.filter(|next| !next.failed).map(|next| describe_network(&next.network)),
            update_url: settings.update.url(None),
            update_window: settings.update.window(None).map(|window| window.to_string()),
            update_channel: settings.update.channel(orama_release::DEFAULT_CHANNEL),
            problems,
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

async fn revert_unless_unlocked(registry: Registry) {
    let mut facts = registry.facts.watch();
    if tokio::time::timeout(NETWORK_TRIAL, facts.wait_for(|node| node.volume_ready)).await.is_err() {
        let why = "the node did not unlock with its new network; going back to the old one".into();
        if !matches!(registry.boot.ask(ShutDown { exit: Exit::Reboot, why }).await, Ok(Ok(()))) {
            tracing::error!("cannot reboot to go back to the old network; power-cycle the node");
        }
    }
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

fn lock(keeper: &Mutex<Keeper>) -> MutexGuard<'_, Keeper> {
    keeper.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
