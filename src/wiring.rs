//! The composition root: the only place where actors are started and given what they need. Ends when the boot actor
//! (or a supervisor that gave up) has decided how the machine ends.

mod actors;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_actors::boot::ShutDown;
use orama_actors::boot::machine::Exit;
use orama_actors::custody::{Record, newcomers};
use orama_actors::enroll::{EnrollMode, EnrollSettings};
use orama_actors::health::{HealthActor, REPORT_URL};
use orama_actors::ports::{Console, Mesh, Power};
use orama_actors::registry::Registry;
use orama_actors::service::SandboxLauncher;
use orama_actors::services::{EARLY_SERVICE, Roster};
use orama_actors::socket::AgentSocket;
use orama_actors::update::{CHECK_EVERY, UpdateActor, UpdateSettings};
use orama_config::{Config, EnrollmentMode, Gateway};
use orama_slots::disk::BootDisk;
use orama_uplink::UplinkStatus;
use orama_volume::LuksVolume;
use tokio::sync::watch;

pub use self::actors::Actors;
use crate::api::{self, Node};
use crate::clock::Clock;
use crate::firewall::Firewall;
use crate::image::Image;
use crate::pid1::orphans::{self, Orphans};
use crate::pid1::power::End;
use crate::pid1::watchdog::{FEED_EVERY, Watchdog};
use crate::ports::{KernelMesh, PowerSwitch, Screen};
use crate::slots::DiskSlots;
use crate::{names, roster, shipping, trial};

/// Where the data volume is mounted.
pub const VOLUME_ROOT: &str = "/opt/orama/.orama";
/// In memory.
pub const RUN: &str = "/run/orama";
/// The service that may change WireGuard peers, and where; its profile names the same.
const GATEWAY_SERVICE: &str = "gateway";
const GATEWAY_SOCKET: &str = "/run/orama/gateway/agent.sock";
/// Number of the data partition: the last of the image's four.
const DATA_PARTITION: u32 = 4;
/// Only a TPM 2.0 has it.
const TPM: &str = "/dev/tpmrm0";
const ARCH: &str = "amd64";
/// A name that the kernel makes for each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const POLICIES: &str = "/etc/orama/policies";
const RESOLV_CONF: &str = "/run/orama/names/resolv.conf";
const HOSTS: &str = "/run/orama/names/hosts";
/// Pause before the API is bound again: its address appears a moment after the interface.
const BIND_AGAIN: Duration = Duration::from_millis(500);

type Failure = Box<dyn std::error::Error>;

pub async fn run(config: Config, image: Image, disk: BootDisk, screen: Arc<Screen>) -> Result<End, Failure> {
    let started = Instant::now();
    let registry = Registry::default();
    let (end, mut ended) = watch::channel(None);
    let power: Arc<dyn Power> = Arc::new(PowerSwitch { end, screen: Arc::clone(&screen) });
    let console: Arc<dyn Console> = screen.clone();
    guard_machine(&registry);

    let (policies, roster) = roster::load(Path::new(POLICIES), &registry.facts)?;
    let firewall = Firewall::raise(&policies)?;
    actix_rt::spawn(firewall.clone().close_after_enrollment(registry.facts.clone()));
    let mesh = Arc::new(KernelMesh::behind(firewall.clone()));
    let uplink = bring_up_network(&config, &console);
    let (state, clock) = watch::channel("not synchronized yet".to_owned());
    let keeper = Clock {
        servers: config.time.servers.clone(),
        nts: config.time.nts,
        floor: image.date,
        mesh: Arc::clone(&mesh),
        state,
    };
    actix_rt::spawn(keeper.keep(uplink.clone(), registry.facts.clone(), Arc::clone(&console)));
    let luks = LuksVolume::new(&disk.data, VOLUME_ROOT).growing(&disk.disk, DATA_PARTITION);
    let luks = Arc::new(luks.with_tpm(TPM, config.tpm.seal));
    let owner = config.owner.as_ref().map(|owner| owner.wallet);
    let actors = Actors {
        registry: registry.clone(),
        record: Record::new(luks.clone(), owner),
        volume: luks.clone(),
        mesh,
        console,
        power,
        run: RUN.into(),
    };
    let logs = actors.logs();
    if let Some(config) = config.logs.clone() {
        shipping::start(config, &logs, screen.log.clone(), registry.facts.clone());
    }
    let launcher = SandboxLauncher::new(policies.clone(), registry.facts.clone(), VOLUME_ROOT.into())?;
    let common = actors.start_services(Arc::new(launcher), logs, &policies, &roster)?;
    tracing::info!("{} services have a policy, {} were refused", roster.plans.len(), roster.refused.len());
    let services = roster.plans.iter().map(|plan| plan.name.clone()).collect();
    actix_rt::spawn(names::keep(Path::new(HOSTS), &registry.facts, services)?);
    if let Some(guardian) = roster.plans.iter().find(|plan| plan.name == EARLY_SERVICE) {
        actors.serve_guardian(guardian.uid);
    }
    serve_gateway(&registry, &roster, (Arc::clone(&actors.mesh), actors.record.clone()));
    actors.start_workers(
        enroll_settings(&config, &image, uplink)?,
        orama_mesh::MESH_NETWORK,
        config.guardian.port,
    );
    let version = Arc::clone(&image.version);
    actors.start("health", &registry.health, move |it| {
        HealthActor::new(it.registry, REPORT_URL, &*version, started)
    });

    let boot_id = std::fs::read_to_string(BOOT_ID)?.trim().to_owned();
    actix_rt::spawn(serve_api(Node {
        registry: registry.clone(),
        log: screen.log.clone(),
        version: Arc::clone(&image.version),
        slot: image.slot.letter(),
        common,
        firewall,
        clock,
        secure_boot: image.secure_boot,
        tpm_use: Arc::new(move || luks.tpm_use()),
        owner,
        boot_id: boot_id.clone(),
        booted_seconds: 0.0,
        volume_root: VOLUME_ROOT.into(),
    }));
    start_updates(&actors, &config, &image, &disk, boot_id)?;
    actors.boot(screen.log.clone());

    let end = ended.wait_for(Option::is_some).await?;
    end.ok_or_else(|| "the end of the machine was not decided".into())
}

/// Keeps the operating system new, and tells the others what this node has of it.
fn start_updates(
    actors: &Actors,
    config: &Config,
    image: &Image,
    disk: &BootDisk,
    boot_id: String,
) -> Result<(), Failure> {
    let registry = &actors.registry;
    let root = orama_slots::cmdline::read()?;
    let settings = Arc::new(UpdateSettings {
        url: config.update.url.clone(),
        trust: config.trust(),
        arch: ARCH.into(),
        version: image.version.to_string(),
        root_hash: root.root_hash.clone(),
        boot_id,
        volume_root: VOLUME_ROOT.into(),
        slots: Arc::new(DiskSlots::new(disk.clone(), image.slot, root)),
        check_every: CHECK_EVERY,
        minimum_age: Duration::from_secs(3600 * u64::from(config.update.minimum_age_hours)),
        window: config.update.window,
    });
    actors.start("update", &registry.update, move |it| {
        UpdateActor::new(it.registry, Arc::clone(&settings), it.console)
    });
    actix_rt::spawn(serve_releases(registry.clone()));
    actix_rt::spawn(newcomers::ask(registry.clone(), newcomers::ASK_EVERY));
    actix_rt::spawn(trial::await_good(registry.clone(), disk.esp.clone(), config.update.trial()));
    Ok(())
}

/// While the volume is open, as the pieces are in there.
async fn serve_releases(registry: Registry) {
    let mut facts = registry.facts.watch();
    loop {
        let open = facts.wait_for(|facts| facts.identity.is_some() && facts.volume_ready).await;
        let Some(identity) = open.ok().and_then(|facts| facts.identity.clone()) else { return };
        match orama_actors::update::serve(Path::new(VOLUME_ROOT), identity.wg_ip) {
            Ok(server) => {
                let handle = server.handle();
                actix_rt::spawn(server);
                let _ = facts.wait_for(|facts| !facts.volume_ready).await;
                handle.stop(false).await;
            }
            Err(error) => {
                tracing::debug!("cannot offer releases to other nodes yet: {error}");
                tokio::time::sleep(BIND_AGAIN).await;
            }
        }
    }
}

fn enroll_settings(
    config: &Config,
    image: &Image,
    uplink: watch::Receiver<UplinkStatus>,
) -> Result<EnrollSettings, Failure> {
    Ok(EnrollSettings {
        mode: match config.enrollment.mode {
            EnrollmentMode::Websocket => EnrollMode::Websocket,
            EnrollmentMode::SealedPush => EnrollMode::SealedPush,
        },
        gateway: config
            .gateway
            .as_ref()
            .map(|own| Ok::<_, Failure>((own.url.clone(), pin(own)?)))
            .transpose()?,
        owner: config.owner.as_ref().map(|owner| owner.wallet),
        listen: (Ipv4Addr::UNSPECIFIED, orama_protocol::ENROLL_PORT).into(),
        wireguard_port: config.wireguard.port,
        version: image.version.to_string(),
        arch: ARCH.into(),
        addresses: Arc::new(move || {
            uplink.borrow().lease().map(|lease| lease.address.addr()).into_iter().collect()
        }),
    })
}

/// Where this node's gateway, if it has one, asks for WireGuard peers.
fn serve_gateway(registry: &Registry, roster: &Roster, (mesh, record): (Arc<dyn Mesh>, Record)) {
    let Some(gateway) = roster.plans.iter().find(|plan| plan.name == GATEWAY_SERVICE) else { return };
    let limit = orama_protocol::mesh_control::LINE_LIMIT_BYTES;
    match AgentSocket::bind(Path::new(GATEWAY_SOCKET), gateway.uid) {
        Ok(socket) => {
            let answer = async move |line| {
                orama_actors::wg::answer_line(Arc::clone(&mesh), record.clone(), line).await
            };
            drop(actix_rt::spawn(socket.serve(limit, answer)));
        }
        Err(error) => registry.facts.raise_alarm(&orama_actors::describe(&error)),
    }
}

/// Starts the uplink and narrates it. Nobody waits for it: an enrolled node reads its header meanwhile.
fn bring_up_network(config: &Config, console: &Arc<dyn Console>) -> watch::Receiver<UplinkStatus> {
    let (task, status) = orama_uplink::bring_up(config.network.clone(), PathBuf::from(RESOLV_CONF));
    actix_rt::spawn(task);
    let (mut told, console) = (status.clone(), Arc::clone(console));
    actix_rt::spawn(async move {
        while told.changed().await.is_ok() {
            let line = format!("network: {}", *told.borrow_and_update());
            console.line(&line);
        }
    });
    status
}

/// Listens once the node has a WireGuard address and a token, and not before.
pub async fn serve_api(node: Node) {
    let mut facts = node.registry.facts.watch();
    let ready = facts.wait_for(|facts| facts.identity.is_some() && facts.api_token.is_some()).await;
    let Some(identity) = ready.ok().and_then(|facts| facts.identity.clone()) else { return };
    let mut said = false;
    loop {
        match api::serve(node.clone(), identity.wg_ip) {
            Ok(server) => {
                tracing::info!("agent API listens on {}:{}", identity.wg_ip, orama_protocol::AGENT_PORT);
                said = false;
                if let Err(error) = server.await {
                    tracing::error!("agent API ended: {error}; starting it again");
                }
            }
            Err(error) if !said => {
                tracing::info!("agent API waits for {}: {error}", identity.wg_ip);
                said = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(BIND_AGAIN).await;
    }
}

/// Watchdog, orphans and Ctrl-Alt-Del: what PID 1 owes the machine while the actors work.
fn guard_machine(registry: &Registry) {
    actix_rt::spawn(async {
        let mut watchdog = match Watchdog::arm(Path::new("/dev/watchdog")) {
            Ok(watchdog) => watchdog,
            Err(error) => return tracing::warn!("no watchdog guards this node: {error}"),
        };
        loop {
            if let Err(error) = watchdog.feed() {
                tracing::error!("cannot feed the watchdog: {error}");
            }
            tokio::time::sleep(FEED_EVERY).await;
        }
    });
    actix_rt::spawn(async {
        let mut known = Orphans::default();
        loop {
            tokio::time::sleep(orphans::SCAN_EVERY).await;
            orphans::collect(&mut known, Path::new("/proc"), 1);
        }
    });
    let boot = registry.boot.clone();
    actix_rt::spawn(async move {
        use tokio::signal::unix::{SignalKind, signal};
        let Ok(mut pressed) = signal(SignalKind::interrupt()) else { return };
        while pressed.recv().await.is_some() {
            let _ = boot.ask(ShutDown { exit: Exit::Reboot, why: "Ctrl-Alt-Del".into() }).await;
        }
    });
}

fn pin(gateway: &Gateway) -> Result<orama_actors::enroll::Pin, Failure> {
    use orama_actors::enroll::Pin;
    match (&gateway.ca, &gateway.fingerprint) {
        (Some(file), None) => Ok(Pin::Authority(std::fs::read(file)?)),
        (None, Some(text)) => Ok(Pin::fingerprint(text)?),
        (Some(_), Some(_)) | (None, None) => {
            Err("exactly one of gateway.ca and gateway.fingerprint is needed".into())
        }
    }
}
