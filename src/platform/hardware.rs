//! The platform of a real node: the boot disk, dm-crypt, the kernel's WireGuard, the sandbox, the clock and
//! the watchdog.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_actors::boot::GetStatus;
use orama_actors::enroll::preflight::Capacity;
use orama_actors::registry::ActorRegistry;
use orama_actors::registry::power_button::press_power_button;
use orama_actors::service::SandboxLauncher;
use orama_actors::shared::facts::{ClockFault, Facts};
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::{Exit, Phase};
use orama_actors::shared::ports::{Console, Launcher};
use orama_config::Config;
use orama_failure::chain as describe;
use orama_policy::Policy;
use orama_slots::disk::BootDisk;
use orama_uplink::UplinkStatus;
use orama_volume::{LuksVolume, room_for_data};
use tokio::sync::watch;

use super::{Failure, Network, Platform, System, Visibility, Volume, addresses_of, bring_up_uplink};
use crate::clock::{Clock, NOT_SYNCHRONIZED};
use crate::firewall::Firewall;
use crate::image::Image;
use crate::pid1::power::{self, End};
use crate::pid1::watchdog::{FEED_EVERY, Watchdog};
use crate::pid1::{button, memory, orphans};
use crate::ports::Wireguard;
use crate::slots::DiskSlots;
use crate::timings::Timings;
use crate::wiring::VOLUME_ROOT;

/// Number of the data partition: the last of the image's four.
const DATA_PARTITION: u32 = 4;
/// The TPM's resource manager device, which exists only for a TPM 2.0.
const TPM: &str = "/dev/tpmrm0";
/// The random id that the kernel generates for each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// How long after spawning the services the agent unmaps the code of its boot. By then the services are
/// usually ready and the key has been reshared. Any code that runs later is mapped again.
const BOOT_SETTLES_WITHIN: Duration = Duration::from_secs(60);

pub struct Hardware {
    pub image: Image,
    pub disk: BootDisk,
}

impl Platform for Hardware {
    fn attend(&self, registry: &ActorRegistry) {
        attend(registry, Path::new("/dev/watchdog"), Path::new(button::DEVICES));
        orama_runtime::spawn("boot-memory", release_memory_after_boot(registry.facts.clone()));
    }

    fn system(&self) -> Result<System, Failure> {
        let root = orama_slots::cmdline::read()?;
        Ok(System {
            image: self.image.clone(),
            root_hash: root.root_hash.clone(),
            slots: Arc::new(DiskSlots::new(self.disk.clone(), self.image.slot, root)),
            esp: Some(self.disk.esp.clone()),
            boot_id: std::fs::read_to_string(BOOT_ID)?.trim().to_owned(),
            booted_seconds: 0.0,
        })
    }

    fn boot_disk(&self) -> Option<&BootDisk> {
        Some(&self.disk)
    }

    fn block_devices(&self) -> Vec<PathBuf> {
        crate::seed::block_devices()
    }

    /// Starts the packet filter before any interface is up, and has the clock set before WireGuard starts.
    fn network(
        &self,
        config: &Config,
        policies: &[Arc<Policy>],
        facts: &Facts,
        console: &Arc<dyn Console>,
    ) -> Result<Network, Failure> {
        let firewall = Firewall::raise(policies)?;
        let mesh = Arc::new(Wireguard::behind(firewall.clone()));
        let uplink = bring_up_uplink(config.network.clone(), &[], &mesh, facts, console);
        let (state, clock) = watch::channel(format!("{NOT_SYNCHRONIZED} yet"));
        facts.node.report_clock_fault(Some(ClockFault::Unanswered));
        let keeper = Clock {
            servers: config.time.servers.clone(),
            nts: config.time.nts,
            floor: self.image.date,
            mesh: Arc::clone(&mesh),
            state,
        };
        follow_network(firewall.clone(), keeper, uplink.status(), facts, console);
        Ok(Network { mesh, firewall, addresses: addresses_of(uplink.status()), uplink: Some(uplink), clock })
    }

    fn volume(&self, config: &Config) -> Result<Volume, Failure> {
        let luks = LuksVolume::new(&self.disk.data, VOLUME_ROOT).growing(&self.disk.disk, DATA_PARTITION);
        let luks = Arc::new(luks.with_tpm(TPM, config.tpm.seal));
        Ok(Volume { data: luks.clone(), tpm_use: Arc::new(move || luks.tpm_use()) })
    }

    fn capacity(&self) -> Option<Capacity> {
        let data_bytes = room_for_data(&self.disk.disk, DATA_PARTITION, &self.disk.data);
        Some(Capacity {
            memory_bytes: nix::sys::sysinfo::sysinfo().ok()?.ram_total(),
            data_bytes: data_bytes.map_err(|error| describe(&error)),
        })
    }

    fn launcher(&self, policies: &[Arc<Policy>], facts: &Facts) -> Result<Arc<dyn Launcher>, Failure> {
        Ok(Arc::new(SandboxLauncher::new(policies.to_vec(), facts.clone(), VOLUME_ROOT.into())?))
    }

    fn timings(&self) -> Timings {
        Timings::standard()
    }

    fn visibility(&self) -> Visibility {
        Visibility::Machine
    }
}

/// Starts the tasks of PID 1: the watchdog, reaping orphans, the power button and Ctrl-Alt-Del.
fn attend(registry: &ActorRegistry, watchdog: &'static Path, buttons: &'static Path) {
    let (tasks, all) = (&registry.facts.tasks, registry.clone());
    tasks.until_done("watchdog", async move || {
        let mut watchdog = match Watchdog::arm(watchdog) {
            Ok(watchdog) => watchdog,
            Err(error) => return tracing::warn!("cannot arm the watchdog: {error}"),
        };
        loop {
            if let Err(error) = watchdog.feed() {
                tracing::error!("cannot feed the watchdog: {error}");
            }
            tokio::time::sleep(FEED_EVERY).await;
        }
    });
    tasks.forever("orphans", orphans::keep_collecting);
    tasks.until_done("power-button", move || attend_power_button(all.clone(), buttons));
    let boot = registry.boot.clone();
    tasks.until_done("ctrl-alt-del", async move || {
        use tokio::signal::unix::{SignalKind, signal};
        let Ok(mut pressed) = signal(SignalKind::interrupt()) else { return };
        while pressed.recv().await.is_some() {
            let _ = boot.ask(ShutDown { exit: Exit::Reboot, why: "Ctrl-Alt-Del".into() }).await;
        }
    });
}

async fn release_memory_after_boot(facts: Facts) {
    if facts.node.watch().wait_for(|node| node.phase == Phase::Running).await.is_err() {
        return;
    }
    tokio::time::sleep(BOOT_SETTLES_WITHIN).await;
    if let Err(error) = memory::release_boot_pages() {
        tracing::warn!("cannot release the memory that the boot used: {error}");
    }
}

fn follow_network(
    firewall: Firewall,
    clock: Clock,
    uplink: watch::Receiver<UplinkStatus>,
    facts: &Facts,
    console: &Arc<dyn Console>,
) {
    let (tasks, known) = (&facts.tasks, facts.clone());
    tasks.until_done("enrollment-port", move || firewall.clone().close_after_enrollment(known.clone()));
    let (facts, console) = (facts.clone(), Arc::clone(console));
    tasks.forever("clock", async move || clock.keep(uplink.clone(), facts.clone(), console.clone()).await);
}

async fn attend_power_button(registry: ActorRegistry, devices: &Path) {
    if let Err(error) = button::pressed(devices).await {
        return tracing::info!("cannot watch the power button: {error}");
    }
    // A node that is still waiting to be claimed has no actors and nothing to close, so it powers off
    // directly.
    if registry.facts.node.get().phase == Phase::Starting && registry.boot.ask(GetStatus).await.is_err() {
        tracing::error!("cannot power off: {}", power::end(End::PowerOff));
    }
    press_power_button(&registry).await;
}

#[cfg(test)]
#[path = "hardware_tests.rs"]
mod tests;
