//! The composition root, which starts the actors and gives them their dependencies on every platform. It
//! returns when the boot actor, or a supervisor that has given up, decides to reboot or power off.

mod actors;
mod loops;
mod settings;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_actors::custody::{Record, newcomers};
use orama_actors::enroll::preflight::{self, Conditions, Survey};
use orama_actors::enroll::{EnrollMode, EnrollSettings, Pin};
use orama_actors::health::HealthActor;
use orama_actors::registry::ActorRegistry;
use orama_actors::services::EARLY_SERVICE;
use orama_actors::settings::{Keeper, Seeded};
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Power, Slots};
use orama_actors::shared::seed::Ownership;
use orama_actors::shared::supervise::Outlet;
use orama_actors::update::{CHECK_EVERY, UpdateActor, UpdateSettings, serve_node};
use orama_actors::{secrets, statements};
use orama_config::{Config, EnrollmentMode, Gateway};
use orama_protocol::services::DIRECTORY_FILE;
use orama_slots::disk::BootDisk;
use orama_volume::Probe;
use orama_wallet::Address;
use tokio::sync::watch;

use self::actors::ActorParts;
use crate::api::{self, NodeContext};
use crate::diagnosis::Sources;
use crate::firewall::Firewall;
use crate::image::Image;
use crate::pid1::power::End;
use crate::platform::{Failure, Hardware, Network, Platform, Settings, System};
use crate::ports::{PowerSwitch, Screen};
use crate::settings::Esp;
use crate::timings::Timings;
use crate::{directory, names, roster, seed, shipping, trial, update_path};

/// Where the data volume is mounted.
pub const VOLUME_ROOT: &str = "/opt/orama/.orama";
/// The folder, on a tmpfs, for sockets and other files that last one boot.
pub const RUN: &str = "/run/orama";
/// The service that may change WireGuard peers, and its socket relative to [`RUN`]. Its profile must name the
/// same socket.
const GATEWAY_SERVICE: &str = "gateway";
const GATEWAY_SOCKET: &str = "gateway/agent.sock";
pub(crate) const ARCH: &str = "amd64";
/// The path of the hosts file, relative to [`RUN`].
const HOSTS: &str = "names/hosts";
/// The pause before binding a server is retried. The mesh address appears a moment after the interface.
const BIND_AGAIN: Duration = Duration::from_millis(500);

/// Runs a real node until it reboots or powers off.
pub async fn run(config: Config, image: Image, disk: BootDisk, screen: Arc<Screen>) -> Result<End, Failure> {
    run_on(&Hardware { image, disk }, Settings::of_image(config), screen).await
}

/// Runs a node on `platform` until it reboots or powers off.
pub async fn run_on(
    platform: &dyn Platform,
    mut settings: Settings,
    screen: Arc<Screen>,
) -> Result<End, Failure> {
    let (started, registry) = (orama_runtime::now(), ActorRegistry::default());
    let (facts, timings) = (&registry.facts, platform.timings());
    let (end, mut ended) = watch::channel(None);
    let console: Arc<dyn Console> = screen.clone();
    facts.tasks.add(screen.terminal.task.clone());
    platform.attend(&registry);

    let system = platform.system()?;
    facts.node.report_root_hash(&system.root_hash);
    let (disk, config) = (platform.boot_disk(), &mut settings.config);
    if let Some(disk) = disk
        && trial::booted(&disk.esp, &system.root_hash).is_some()
        && let Err(refusal) = update_path::check(disk, (system.image.slot, &system.root_hash))
    {
        // The boot loader has counted this try, and returns to the other slot after the last.
        console.line(&refusal.to_string());
        return Ok(End::Reboot);
    }
    let seeds = seed::read(disk.map(|disk| disk.esp.as_path()), platform.block_devices(), &*console);
    let mut seeded = Seeded::default();
    (seeded.network, seeded.has_dhcp_beside) = (seeds.configure(config), seeds.has_dhcp_beside);
    seeded.is_incomplete = seeds.is_incomplete;
    for network in seeded.network.iter_mut().chain([&mut config.network]) {
        orama_uplink::pin_card(network, Path::new("/sys"));
    }
    let (partition, record) = disk.map(|disk| Esp::of(disk).into()).unzip();
    let keeper = Keeper::boot(partition.as_deref(), config, &seeded, facts, &*console);
    let profiles = orama_policy::load_dir(&settings.policies)?;
    let (policies, roster) = roster::of(&profiles, facts);
    let network = platform.network(config, &policies, facts, &console)?;
    if let Some(uplink) = &network.uplink {
        uplink.set_dhcp_beside(keeper.beside_dhcp());
        uplink.set_seeded(keeper.seeded_networks());
    }
    let volume = platform.volume(config)?;
    let power: Arc<dyn Power> = Arc::new(PowerSwitch { end, screen: Arc::clone(&screen) });
    let mut ownership =
        record.map(|record| Ownership::of_image(config, &system.root_hash, record, Arc::clone(&power)));
    if let Some(ownership) = &mut ownership {
        let is_new = || matches!(volume.data.probe(), Ok(Probe::Blank | Probe::Unfinished { .. }));
        let claim =
            seed::claim::wait((settings.enrollment_address, orama_protocol::ENROLL_PORT).into(), &*console);
        ownership.settle(seeds, is_new, config, claim, &*console).await?;
    }
    let config = &settings.config;
    let owner = config.owner.as_ref().map(|owner| owner.wallet);
    let actors = ActorParts {
        registry: registry.clone(),
        record: Record::new(Arc::clone(&volume.data), owner),
        volume: Arc::clone(&volume.data),
        mesh: Arc::clone(&network.mesh),
        console,
        power,
        run: settings.run.clone(),
    };
    loops::watch_tasks(&actors, Arc::clone(&system.slots));
    loops::scrub_volume(&actors);
    loops::follow_data_commands(&actors);
    loops::discard_restore_leftovers(&actors);
    start_decisions(&actors, owner, &system, timings.member_check);
    let logs = actors.logs();
    loops::sync_logs(&actors, logs.clone());
    shipping::follow(config.logs.clone(), &logs, screen.log.clone(), facts.clone());
    let sources = Sources::new(platform, &settings, facts, logs.clone(), system.image.date);
    let launcher = platform.launcher(&policies, facts)?;
    let programs = orama_actors::service::programs::Programs::new(Arc::clone(&launcher), logs.clone());
    let common = actors.start_services(launcher, logs, &policies, &roster, timings)?;
    let (valid, rejected) = (roster.plans.len(), roster.refused.len());
    tracing::info!("{valid} services have a profile, {rejected} profiles were rejected");
    let shipped = roster::shipped(profiles, config.trust().as_ref());
    let release = actors.release_trial(&system, config, timings);
    actors.start_settings((keeper, partition), &shipped, network.uplink.clone(), release, timings);
    orama_actors::homes::start(facts, volume.data.root());
    orama_actors::images::start(facts, volume.data.root());
    orama_actors::serving::start(facts, volume.data.root());
    orama_actors::scheduler::start(facts);
    names::keep(&settings.run.join(HOSTS), facts)?;
    follow_placement(&actors, network.firewall.clone());
    let user_of = |service: &str| {
        roster.plans.iter().find(|plan| plan.name == service).map(|plan| platform.service_user(plan.uid))
    };
    if let Some(uid) = user_of(EARLY_SERVICE) {
        actors.serve_guardian(uid);
    }
    if let Some(uid) = user_of(GATEWAY_SERVICE) {
        serve_gateway(&actors, uid);
    }
    let enroll = enroll_settings(&settings, &system.image, &network)?;
    let survey = survey(platform, &network, facts.clone(), preflight::memory_needed(&policies));
    // Settings are derived from the statements, so they load second.
    let loading =
        (ownership.map(Arc::new), vec![Outlet::from(&registry.statements), Outlet::from(&registry.settings)]);
    actors.start_workers(enroll, loading, Some(survey), settings.mesh_network, config.guardian.port, timings);
    if let Some(url) = settings.report_url {
        let version = Arc::clone(&system.image.version);
        actors.start("health", &registry.health, move |it| {
            HealthActor::new(it.registry, url, &*version, started)
        });
    }

    let node = NodeContext {
        registry: registry.clone(),
        log: screen.log.clone(),
        version: Arc::clone(&system.image.version),
        slot: system.image.slot.letter(),
        common,
        firewall: network.firewall,
        clock: network.clock,
        secure_boot: system.image.secure_boot,
        tpm_use: volume.tpm_use,
        owner,
        boot_id: system.boot_id.clone(),
        booted_seconds: system.booted_seconds,
        volume_root: volume.data.root().into(),
        programs,
    };
    loops::start_api(&actors, node, sources);
    start_updates(&actors, config, system, timings);
    actors.boot(screen.log.clone());

    let end = ended.wait_for(Option::is_some).await?;
    end.ok_or_else(|| "cannot shut down: no reboot or power-off was requested".into())
}

/// Keeps the packet filter and the gateway's directory in line with the profiles and their placement.
fn follow_placement(actors: &ActorParts, firewall: Firewall) {
    let (facts, file) =
        (&actors.registry.facts, actors.run.join(GATEWAY_SOCKET).with_file_name(DIRECTORY_FILE));
    let known = facts.clone();
    facts.tasks.forever("directory", move || directory::keep(file.clone(), known.clone()));
    let known = facts.clone();
    let volume_root = actors.volume.root().to_owned();
    facts.tasks.until_done("firewall", move || firewall.clone().follow(known.clone(), volume_root.clone()));
}

/// Sets up finalizing, and starts the secrets and statements actors.
fn start_decisions(actors: &ActorParts, owner: Option<Address>, system: &System, pause: Duration) {
    let ActorRegistry { secrets, statements, services, facts, finalizer, restarts, .. } = &actors.registry;
    let (record, root) = (&actors.record, actors.volume.root());
    finalizer.set_up(&system.image.version, Arc::clone(&system.slots), root);
    secrets::start(secrets, facts, services, record.clone(), root, pause, restarts);
    statements::start(statements, facts, (record.clone(), owner), root, finalizer.clone(), pause, restarts);
}

/// Starts the update actor, the server for peers, and the loops that learn of new members from peers and copy
/// the owner's checkpoint into the header.
fn start_updates(actors: &ActorParts, config: &Config, system: System, timings: Timings) {
    let (registry, volume_root) = (&actors.registry, actors.volume.root());
    let settings = Arc::new(UpdateSettings {
        url: config.update.url.clone(),
        // Without a boot partition there is nothing to install a release on.
        trust: config.trust().filter(|_| system.esp.is_some()),
        arch: ARCH.into(),
        version: system.image.version.to_string(),
        root_hash: system.root_hash,
        boot_id: system.boot_id,
        volume_root: volume_root.into(),
        slots: Arc::clone(&system.slots),
        check_every: CHECK_EVERY,
        minimum_age: Duration::from_secs(3600 * u64::from(config.update.minimum_age_hours)),
        window: config.update.window,
    });
    let owner = config.owner.as_ref().map(|owner| owner.wallet);
    let signer = owner.filter(|_| config.update.signers.is_empty());
    let (flavour, channel) = (crate::image::flavour(), config.update.channel.clone());
    actors.start("update", &registry.update, move |it| {
        UpdateActor::new(it.registry, Arc::clone(&settings), it.console)
            .first_check_after(timings.first_update_check)
            .of_flavour(flavour.clone())
            .signed_by_owner(signer)
            .owned_by(owner)
            .on_channel(channel.clone())
    });
    let (tasks, all, root) = (&registry.facts.tasks, registry.clone(), volume_root.to_owned());
    tasks.forever("peer-server", move || serve_releases(all.clone(), root.clone(), system.slots.clone()));
    let all = registry.clone();
    tasks.forever("new-members", move || newcomers::ask(all.clone(), timings.member_check));
    let all = registry.clone();
    tasks.forever("checkpoint", move || orama_actors::custody::checkpoint::follow(all.clone()));
}

/// Runs the server for peers while the volume is open, since the pieces of releases are stored there.
async fn serve_releases(registry: ActorRegistry, volume_root: PathBuf, slots: Arc<dyn Slots>) {
    let mut facts = registry.facts.node.watch();
    loop {
        let open = facts.wait_for(|facts| facts.identity.is_some() && facts.volume_ready).await;
        let Some(identity) = open.ok().and_then(|facts| facts.identity.clone()) else { return };
        match serve_node(&volume_root, identity.wg_ip, registry.facts.clone(), Arc::clone(&slots)) {
            Ok(server) => tokio::select! {
                ended = loops::run_server(server) => return tracing::error!("the server for peers ended: {ended:?}"),
                _ = facts.wait_for(|facts| !facts.volume_ready) => {}
            },
            Err(error) => {
                tracing::debug!("cannot offer releases to other nodes yet: {error}");
                tokio::time::sleep(BIND_AGAIN).await;
            }
        }
    }
}

fn enroll_settings(settings: &Settings, image: &Image, network: &Network) -> Result<EnrollSettings, Failure> {
    let config = &settings.config;
    Ok(EnrollSettings {
        mode: match config.enrollment.mode {
            EnrollmentMode::Websocket => EnrollMode::Websocket,
            EnrollmentMode::SealedPush => EnrollMode::SealedPush,
        },
        gateway: config.gateway.as_ref().map(|own| pin(own).map(|pin| (own.url.clone(), pin))).transpose()?,
        owner: config.owner.as_ref().map(|owner| owner.wallet),
        listen: (settings.enrollment_address, orama_protocol::ENROLL_PORT).into(),
        wireguard_port: config.wireguard.port,
        version: image.version.to_string(),
        arch: ARCH.into(),
        addresses: Arc::clone(&network.addresses),
    })
}

/// Returns a function that reports the conditions that enrollment checks before it formats. Disk and memory
/// are measured once, so enlarging them takes effect after a reboot.
fn survey(platform: &dyn Platform, network: &Network, facts: Facts, memory_needed_bytes: u64) -> Survey {
    let (capacity, uplink) = (platform.capacity(), network.uplink.clone());
    Arc::new(move || Conditions {
        overlap: uplink.as_ref().and_then(|uplink| uplink.overlap()),
        clock_is_synchronized: facts.node.clock_fault().is_none(),
        capacity: capacity.clone(),
        memory_needed_bytes,
    })
}

/// Serves the socket through which this node's gateway, running as `uid`, changes WireGuard peers and gets
/// the cluster secret.
fn serve_gateway(actors: &ActorParts, uid: u32) {
    let (mesh, record) = (Arc::clone(&actors.mesh), actors.record.clone());
    let limit = orama_protocol::mesh_control::LINE_LIMIT_BYTES;
    let facts = actors.registry.facts.clone();
    actors.serve_socket(GATEWAY_SOCKET, uid, limit, async move |line: zeroize::Zeroizing<Vec<u8>>| {
        if facts.placement.forwards_only(GATEWAY_SERVICE) {
            return orama_actors::wg::refuse_line("a worker's gateway cannot change the mesh");
        }
        if let Some(answer) = secrets::answer_line(&facts, &line).await {
            return answer;
        }
        orama_actors::wg::answer_line(Arc::clone(&mesh), record.clone(), line).await
    });
}

/// Serves the agent's API, starting once the node has a mesh address and a token.
async fn serve_api(node: NodeContext, sources: Sources) {
    let mut facts = node.registry.facts.node.watch();
    let ready = facts.wait_for(|facts| facts.identity.is_some() && facts.api_token.is_some()).await;
    let Some(identity) = ready.ok().and_then(|facts| facts.identity.clone()) else { return };
    let mut said = false;
    loop {
        match api::serve(node.clone(), sources.clone(), identity.wg_ip) {
            Ok(server) => {
                tracing::info!("agent API listens on {}:{}", identity.wg_ip, orama_protocol::AGENT_PORT);
                said = false;
                if let Err(error) = loops::run_server(server).await {
                    tracing::error!("agent API ended: {error}; starting it again");
                }
            }
            Err(error) if !said => {
                tracing::info!("agent API is waiting for {}: {error}", identity.wg_ip);
                said = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(BIND_AGAIN).await;
    }
}

fn pin(gateway: &Gateway) -> Result<Pin, Failure> {
    match (&gateway.ca, &gateway.fingerprint) {
        (Some(file), None) => Ok(Pin::Authority(std::fs::read(file)?)),
        (None, Some(text)) => Ok(Pin::fingerprint(text)?),
        _ => Err("exactly one of gateway.ca and gateway.fingerprint is needed".into()),
    }
}

#[cfg(test)]
mod tests;
