//! The agent on a machine made of processes. Packet filter, DHCP, sandbox, LUKS2 header, slots and services are the real
//! ones; WireGuard runs in userspace. What belongs to the host's kernel is left alone: clock, settings, watchdog, and the
//! limits of control groups and quotas.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use orama_actors::registry::ActorRegistry;
use orama_actors::service::SandboxLauncher;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Launcher};
use orama_agent::console::uptime_seconds;
use orama_agent::firewall::Firewall;
use orama_agent::image::{self, Image};
use orama_agent::pid1::orphans;
use orama_agent::platform::{
    Network, Platform, Settings, System, Visibility, Volume, addresses_of, bring_up_uplink,
};
use orama_agent::ports::Wireguard;
use orama_agent::slots::DiskSlots;
use orama_agent::timings::Timings;
use orama_agent::wiring::VOLUME_ROOT;
use orama_config::Config;
use orama_mesh::Backend;
use orama_policy::Policy;
use orama_slots::cmdline::{self, VerityRoot};
use orama_slots::disk::BootDisk;
use orama_slots::record::Record;
use orama_slots::verity::find_slot;
use orama_volume::LuksVolume;

use super::devices::{NAMES, VOLUME, boot_disk};
use super::volume::PlainVolume;
use super::{Boot, CARD, root};
use crate::{Failure, node};

const TIMINGS: Timings = Timings {
    // Each takes one of the 120 operations a minute that a guardian allows a node.
    heartbeat: Duration::from_secs(10),
    peer_check: Duration::from_secs(2),
    share_check: Duration::from_secs(20),
    sweep_pause: Duration::from_secs(5),
    member_check: Duration::from_secs(3),
    quorum_wait: Duration::from_secs(45),
    first_update_check: Duration::from_secs(2),
    trial_check: Duration::from_secs(1),
    network_trial: Duration::from_secs(15),
    profile_trial: Duration::from_secs(6),
};

struct Processes {
    image: Image,
    disk: BootDisk,
    root: VerityRoot,
    boot_id: String,
}

/// PID 1 of one boot. Returns the exit code.
pub fn boot(boot: &Boot) -> Result<u8, Failure> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    SigSet::empty().thread_set_mask()?;
    root::enter(boot)?;
    let screen = node::screen()?;
    let (disk, root) = (boot_disk(device), cmdline::parse(&boot.command_line)?);
    let (slot, boot_id) = (find_slot(&disk, &root)?, node::boot_id()?);
    screen.terminal.keep(Record::begin(disk.rootfs(slot), &boot_id)?);
    screen.line(&format!("agent {} is PID 1, slot {slot}, as a process", env!("CARGO_PKG_VERSION")));
    let platform = Processes { image: image::read_in(slot)?, disk, root, boot_id };
    Ok(node::run(&platform, settings(), &screen))
}

fn device(index: usize) -> PathBuf {
    Path::new("/dev").join(NAMES[index])
}

fn settings() -> Result<Settings, Failure> {
    Ok(Settings::of_image(orama_config::load(Path::new(orama_config::PATH))?))
}

impl Platform for Processes {
    fn attend(&self, _: &ActorRegistry) {
        actix_rt::spawn(orphans::keep_collecting());
    }

    fn system(&self) -> Result<System, Failure> {
        Ok(System {
            image: self.image.clone(),
            root_hash: self.root.root_hash.clone(),
            slots: Arc::new(DiskSlots::new(self.disk.clone(), self.image.slot, self.root.clone())),
            esp: Some(self.disk.esp.clone()),
            boot_id: self.boot_id.clone(),
            booted_seconds: uptime_seconds(),
        })
    }

    fn boot_disk(&self) -> Option<&BootDisk> {
        Some(&self.disk)
    }

    fn network(
        &self,
        config: &Config,
        policies: &[Arc<Policy>],
        facts: &Facts,
        console: &Arc<dyn Console>,
    ) -> Result<Network, Failure> {
        let firewall = Firewall::raise(policies)?;
        actix_rt::spawn(firewall.clone().close_after_enrollment(facts.clone()));
        let mesh = Arc::new(Wireguard::on(Backend::Userspace, firewall.clone()));
        let uplink = bring_up_uplink(config.network.clone(), &[CARD], &mesh, facts, console);
        let (mut leased, facts) = (uplink.status(), facts.clone());
        actix_rt::spawn(async move {
            if leased.wait_for(|status| status.lease().is_some()).await.is_ok() {
                facts.node.report_network_up();
            }
        });
        let addresses = addresses_of(uplink.status());
        Ok(Network { mesh, firewall, uplink: Some(uplink), addresses, clock: node::host_clock() })
    }

    fn volume(&self, _: &Config) -> Result<Volume, Failure> {
        let header = LuksVolume::new(&self.disk.data, VOLUME_ROOT);
        Ok(node::without_tpm(PlainVolume::new(header, device(VOLUME))))
    }

    fn launcher(&self, policies: &[Arc<Policy>], facts: &Facts) -> Result<Arc<dyn Launcher>, Failure> {
        let launcher = SandboxLauncher::new(policies.to_vec(), facts.clone(), VOLUME_ROOT.into())?;
        Ok(Arc::new(launcher.without_limits()))
    }

    fn visibility(&self) -> Visibility {
        Visibility::Namespaces
    }

    fn timings(&self) -> Timings {
        TIMINGS
    }
}
