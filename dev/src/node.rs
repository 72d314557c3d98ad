//! One boot of one node: the agent's actors and API in a process group of its own.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use orama_actors::custody::Record;
use orama_actors::enroll::{EnrollMode, EnrollSettings, Pin};
use orama_actors::ports::{SlotFailure, Slots, StandbySlot};
use orama_actors::registry::Registry;
use orama_actors::update::{CHECK_EVERY, UpdateActor, UpdateSettings};
use orama_agent::agent_log::{self, AgentLog, LogLayer};
use orama_agent::console::{Terminal, uptime_seconds};
use orama_agent::pid1::power::End;
use orama_agent::ports::{PowerSwitch, Screen};
use orama_agent::wiring::{Actors, serve_api};
use orama_agent::{api, roster};
use orama_protocol::update::FailedBoot;
use orama_protocol::{ENROLL_PORT, GUARDIAN_PORT, WIREGUARD_PORT};
use orama_release::{Manifest, ReadAt};
use orama_volume::{DataVolume as _, DirectoryVolume};
use tokio::sync::watch;
use tracing_subscriber::prelude::*;

use crate::launcher::Unconfined;
use crate::loopback::Loopback;
use crate::{Failure, Place};

/// The exit code of a node that wants to be started again.
pub const REBOOT: u8 = 75;
/// So that nobody takes it for a real one.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "~dev");

pub async fn run(number: u8, place: &Place) -> Result<ExitCode, Failure> {
    // However the cluster ends, it closes this pipe: a power cut for the node and its services.
    std::thread::spawn(|| {
        let _closed = std::io::stdin().read_line(&mut String::new());
        killpg(nix::unistd::getpid(), Signal::SIGKILL)
    });
    let terminal = Arc::new(Terminal::on(vec![File::from(std::io::stderr().as_fd().try_clone_to_owned()?)])?);
    let log = AgentLog::default();
    let layer = LogLayer { log: log.clone(), terminal: Arc::clone(&terminal) };
    tracing_subscriber::registry().with(layer.with_filter(agent_log::filter())).init();
    let screen = Arc::new(Screen { terminal, log: log.clone() });

    let (registry, (end, mut ended)) = (Registry::default(), watch::channel(None));
    let (owner, public) = (Some(place.wallet()?.public_key().address()), place.public(number));
    let volume = Arc::new(DirectoryVolume::power_on(&place.machine(number))?);
    let actors = Actors {
        registry: registry.clone(),
        record: Record::new(volume.clone(), owner),
        volume: volume.clone(),
        mesh: Arc::new(Loopback::default()),
        console: screen.clone(),
        power: Arc::new(PowerSwitch { end, screen: Arc::clone(&screen) }),
        // Relative: the path of a socket has 108 bytes at most.
        run: "run".into(),
    };
    registry.facts.set_network_up();
    let (policies, roster) = roster::load(&place.folder.join("policies"), &registry.facts)?;
    let launcher = Unconfined {
        policies: policies.clone(),
        facts: registry.facts.clone(),
        volume: volume.root().into(),
        run: actors.run.clone(),
    };
    let common = actors.start_services(Arc::new(launcher), actors.logs(), &policies, &roster)?;
    actors.serve_guardian(nix::unistd::geteuid().as_raw());
    let enroll = EnrollSettings {
        mode: EnrollMode::Websocket,
        gateway: Some((place.gateway(), Pin::Authority(std::fs::read(place.certificate())?))),
        owner,
        listen: (public, ENROLL_PORT).into(),
        wireguard_port: WIREGUARD_PORT,
        version: VERSION.into(),
        arch: "amd64".into(),
        addresses: Arc::new(move || vec![public]),
    };
    actors.start_workers(enroll, place.mesh(), GUARDIAN_PORT);
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().to_owned();
    start_without_updates(&actors, boot_id.clone());
    actix_rt::spawn(serve_api(api::Node {
        registry,
        log: log.clone(),
        version: VERSION.into(),
        slot: 'a',
        common,
        firewall: Default::default(),
        clock: watch::channel("that of this machine".into()).1,
        secure_boot: false,
        tpm_use: Arc::new(|| "none".into()),
        owner,
        boot_id,
        booted_seconds: uptime_seconds(),
        volume_root: volume.root().into(),
    }));
    actors.boot(log);

    let end = *ended.wait_for(Option::is_some).await?;
    // Until the answer to the order is out.
    tokio::time::sleep(Duration::from_millis(200)).await;
    screen.terminal.finish();
    Ok(if matches!(end, Some(End::Reboot)) { REBOOT.into() } else { ExitCode::SUCCESS })
}

/// As in an image that names nobody who signs releases.
fn start_without_updates(actors: &Actors, boot_id: String) {
    let settings = Arc::new(UpdateSettings {
        url: None,
        trust: None,
        arch: "amd64".into(),
        version: VERSION.into(),
        root_hash: String::new(),
        boot_id,
        volume_root: actors.volume.root().into(),
        slots: Arc::new(NoSlots),
        check_every: CHECK_EVERY,
        minimum_age: Duration::ZERO,
        window: None,
    });
    actors.start("update", &actors.registry.update, move |it| {
        UpdateActor::new(it.registry, Arc::clone(&settings), it.console)
    });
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
