//! The agent in `orama dev up`, with the parts that need no root: a folder for the volume, loopback for WireGuard, plain
//! processes for the sandbox, and no slots.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use nix::sys::signal::{Signal, killpg};
use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Launcher, SlotFailure, Slots, StandbySlot};
use orama_agent::console::uptime_seconds;
use orama_agent::image::Image;
use orama_agent::platform::{Network, Platform, Settings, System, Volume};
use orama_agent::timings::Timings;
use orama_config::Config;
use orama_policy::Policy;
use orama_protocol::update::FailedBoot;
use orama_release::{Manifest, ReadAt};
use orama_slots::Slot;
use orama_volume::DirectoryVolume;

use crate::launcher::Unconfined;
use crate::loopback::Loopback;
use crate::place::Place;
use crate::{Failure, node};

/// So that nobody takes it for a real one.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "~dev");
/// Relative: the path of a socket has 108 bytes at most.
const RUN: &str = "run";

struct Unprivileged {
    folder: PathBuf,
    public: Ipv4Addr,
    cli: PathBuf,
}

/// One boot, in a process group of its own.
pub fn boot(number: u8, place: &Place, cli: PathBuf) -> Result<u8, Failure> {
    // However the cluster ends, it closes this pipe: the end of the node and its services.
    std::thread::spawn(|| {
        let _closed = std::io::stdin().read_line(&mut String::new());
        killpg(nix::unistd::getpid(), Signal::SIGKILL)
    });
    std::fs::create_dir_all(RUN)?;
    let platform = Unprivileged { folder: place.machine(number), public: place.public(number), cli };
    Ok(node::run(&platform, settings(place, platform.public), &node::screen()?))
}

fn settings(place: &Place, public: Ipv4Addr) -> Result<Settings, Failure> {
    let config = serde_json::json!({
        "gateway": { "url": place.gateway(), "ca": place.certificate() },
        "owner": { "wallet": place.wallet()?.public_key().address().to_string() },
    });
    Ok(Settings {
        config: serde_json::from_value(config)?,
        policies: place.folder.join("policies"),
        run: RUN.into(),
        mesh_network: place.mesh(),
        enrollment_address: public,
        // That port of this machine is not the node's.
        report_url: None,
    })
}

impl Platform for Unprivileged {
    fn attend(&self, _: &ActorRegistry) {}

    fn system(&self) -> Result<System, Failure> {
        Ok(System {
            image: Image { version: VERSION.into(), slot: Slot::A, date: UNIX_EPOCH, secure_boot: false },
            root_hash: String::new(),
            slots: Arc::new(NoSlots),
            esp: None,
            boot_id: node::boot_id()?,
            booted_seconds: uptime_seconds(),
        })
    }

    fn network(
        &self,
        _: &Config,
        _: &[Arc<Policy>],
        facts: &Facts,
        _: &Arc<dyn Console>,
    ) -> Result<Network, Failure> {
        facts.node.report_network_up();
        let public = self.public;
        Ok(Network {
            mesh: Arc::new(Loopback::default()),
            firewall: Default::default(),
            uplink: None,
            addresses: Arc::new(move || vec![public]),
            clock: node::host_clock(),
        })
    }

    fn volume(&self, _: &Config) -> Result<Volume, Failure> {
        Ok(node::without_tpm(DirectoryVolume::power_on(&self.folder)?))
    }

    fn launcher(&self, policies: &[Arc<Policy>], facts: &Facts) -> Result<Arc<dyn Launcher>, Failure> {
        let volume = self.folder.join("mounted");
        Ok(Arc::new(Unconfined {
            policies: policies.to_vec(),
            facts: facts.clone(),
            volume,
            cli: self.cli.clone(),
            run: RUN.into(),
        }))
    }

    fn service_user(&self, _: u32) -> u32 {
        nix::unistd::geteuid().as_raw()
    }

    fn timings(&self) -> Timings {
        Timings::standard()
    }
}

struct NoSlots;

impl Slots for NoSlots {
    fn slot_bytes(&self) -> u64 {
        0
    }

    fn on_trial(&self) -> bool {
        false
    }

    fn standby_boots(&self) -> Vec<FailedBoot> {
        vec![]
    }

    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure> {
        Err(SlotFailure("a development node has no image".into()))
    }

    fn standby(&self, _: &Manifest) -> Result<Box<dyn StandbySlot>, SlotFailure> {
        Err(SlotFailure("a development node has no slots".into()))
    }
}
