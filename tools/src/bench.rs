//! `cargo xtask bench boot`: how long an enrolled node takes from power-on to all services, against the floor:
//! the same kernel on the same disk with an init that only opens the volume. Interleaved in one run, as only
//! ratios of numbers from one run mean anything. Prints the aims beside what was measured.

mod actors;
mod applications;
mod backup;
mod cluster;
mod customize;
mod debian;
mod deploy;
mod examples;
mod fleet;
mod https;
mod names;
mod postgres;
mod samples;
mod scale;
mod spawn;
mod unlock;
mod update;
mod writes;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_keyshare::{CombineError, Envelope, EnvelopeError, ShareSeal, combine};
use qemu_tests::artifacts::Image;
use qemu_tests::disk::{DiskError, Header};
use qemu_tests::guardian_client::{FetchError, fetch_all};
use qemu_tests::net::{RootlessError, again_in_user_namespace};
use qemu_tests::operator::OperatorError;
use qemu_tests::scenario::{BOOT_LIMIT, Enrolled, PROVISION_LIMIT, Scenario, ScenarioError};
use qemu_tests::vm::{MachineError, Start, uptime_seconds};

use crate::image::{self, ImageError};
use crate::images::{self, Built, ImagesError};
use crate::setup::{self, For, SetupError};
use crate::workspace::{Workspace, WorkspaceError, cargo};

use samples::{Samples, line};

/// The memory that the manual requires of a node. The kernel clears all of it at boot, so the size matters.
const NODE_MEMORY_MIB: u32 = 2048;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    what: What,
}

#[derive(clap::Subcommand)]
enum What {
    /// Agent start to all services spawned, against the whole boot and the floor; an answering agent against Debian's sshd.
    Boot {
        /// How often each kind of boot is measured.
        #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=50))]
        runs: u32,
        /// Only set these disk images against Debian, such as one out of Buildroot.
        #[arg(long, value_name = "FILE")]
        image: Vec<PathBuf>,
    },
    /// Starts in the sandbox against a bare process and other sandboxes; throughput of services inside and outside.
    Spawn(spawn::Arguments),
    /// nginx and PostgreSQL under their profiles, against a plain chroot. Needs root and wrk.
    Examples(examples::Arguments),
    /// Fetching shares from guardians 50 ms away; splitting and combining keys against vsss-rs. Fails when an aim is missed.
    Unlock(unlock::Arguments),
    /// The download for a small fix, or between two images, against zstd and bsdiff; installing against dd.
    Update(update::Arguments),
    /// Writes while leaders of the nodes' database die: how long a client waits, and that nothing is lost. Needs root.
    Cluster {
        /// How many are killed.
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        leaders: u32,
    },
    /// Status through the gateway, from the agent and from a bare handler; 250 nodes; an operator under load. Fails when an aim is missed.
    Fleet,
    /// Share writes per join, idle cost and a total power loss: processes at 25 nodes and more. Needs root.
    Scale {
        /// The larger size.
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u8).range(26..=100))]
        nodes: u8,
    },
    /// Writes per second of rqlited with our patches, against the released program. Needs root.
    Writes(writes::Arguments),
    /// A backup against `curl | age | rclone rcat`, and the gateway's peak memory. Fails when an aim is missed.
    Backup(backup::Arguments),
    /// PostgreSQL's backup under load against `pg_dumpall | age | rclone rcat`, its memory, and the stop of a move. Needs root.
    Postgres(postgres::Arguments),
    /// A container image and a change of it, against `podman load` and a restart. Needs root.
    Deploy(deploy::Arguments),
    /// A deployment and `orama ps` beside 250 applications, against the same beside none. Needs root.
    Applications(applications::Arguments),
    /// Connections for a service's public name, against HAProxy. Needs root, and fails when an aim is missed.
    Names,
    /// Requests for a service with `[https]`, against Caddy and HAProxy. Needs root, and fails when an aim is missed.
    Https,
    /// `orama image customize` against `cp`. Fails when it takes more than twice as long.
    Customize(customize::Arguments),
    /// Memory of idle ServiceActors; exit code 1 when one takes more than 30 kB.
    Actors {
        /// How many.
        #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(100..=10_000))]
        count: u32,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error("cannot set up this machine")]
    Setup(#[from] SetupError),
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
    #[error(transparent)]
    Spawn(#[from] spawn::SpawnError),
    #[error(transparent)]
    Unlock(#[from] unlock::UnlockError),
    #[error(transparent)]
    Update(#[from] update::UpdateError),
    #[error(transparent)]
    Actors(#[from] actors::ActorsError),
    #[error(transparent)]
    Cluster(#[from] cluster::ClusterError),
    #[error(transparent)]
    Writes(#[from] writes::WritesError),
    #[error(transparent)]
    Customize(#[from] customize::Error),
    #[error("cannot measure the examples")]
    Examples(#[source] examples::Error),
    #[error("an aim is missed: see above")]
    Missed,
    #[error("an aim is missed, or the measurement failed: see above")]
    Fleet,
    #[error("cannot prepare the image")]
    Images(#[from] ImagesError),
    #[error("cannot prepare the floor")]
    Floor(#[from] ImageError),
    #[error("a private network without root")]
    Rootless(#[from] RootlessError),
    #[error(transparent)]
    Scenario(#[from] ScenarioError),
    #[error(transparent)]
    Machine(#[from] MachineError),
    #[error(transparent)]
    Operator(#[from] OperatorError),
    #[error("the header's early state is not as documented")]
    EarlyState,
    #[error("cannot cut out the header")]
    Disk(#[from] DiskError),
    #[error("cannot fetch shares")]
    Shares(#[from] FetchError),
    #[error("cannot read a share")]
    Envelope(#[from] EnvelopeError),
    #[error("cannot put the key together")]
    Combine(#[from] CombineError),
    #[error("cannot use {path}")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot make a Debian to compare with; that needs root")]
    Debian(#[from] image::BackportsError),
    #[error(transparent)]
    Network(#[from] qemu_tests::net::NamespaceError),
    #[error("the machine does not answer: see {0}")]
    Silent(PathBuf),
    #[error("no time on the console line {0:?}")]
    NoTime(String),
    #[error("no rootfs_bytes_without_services in {0}")]
    Manifest(PathBuf),
}

/// Seconds of one boot of the node.
struct Boot {
    /// Power-on to all services spawned, on the clock of this machine.
    whole: f64,
    /// Kernel start to all services spawned, on the node's clock.
    uptime: f64,
    /// Agent start to all services spawned, on the node's clock.
    agent: f64,
    /// Power-on to a node whose services are all ready, on the clock of this machine.
    healthy: f64,
}

pub fn run(arguments: &Arguments) -> Result<(), BenchError> {
    match &arguments.what {
        What::Boot { runs, image } if image.is_empty() => boot(*runs),
        What::Boot { runs, image } => debian::compare(image, *runs),
        What::Spawn(arguments) => Ok(spawn::run(arguments)?),
        What::Examples(arguments) => {
            examples::run(arguments).map_err(BenchError::Examples)?.then_some(()).ok_or(BenchError::Missed)
        }
        What::Unlock(arguments) => Ok(unlock::run(arguments)?),
        What::Update(arguments) => Ok(update::run(arguments)?),
        What::Cluster { leaders } => Ok(cluster::run(&Workspace::find()?, *leaders)?),
        What::Fleet => fleet::run(&Workspace::find()?),
        What::Scale { nodes } => scale::run(&Workspace::find()?, *nodes),
        What::Writes(arguments) => Ok(writes::run(&Workspace::find()?, arguments)?),
        What::Backup(arguments) => {
            backup::run(&Workspace::find()?, arguments)?.then_some(()).ok_or(BenchError::Missed)
        }
        What::Postgres(arguments) => postgres::run(&Workspace::find()?, arguments)
            .map_err(BenchError::Examples)?
            .then_some(())
            .ok_or(BenchError::Missed),
        What::Applications(arguments) => applications::run(&Workspace::find()?, arguments)
            .map_err(BenchError::Examples)?
            .then_some(())
            .ok_or(BenchError::Missed),
        What::Deploy(arguments) => deploy::run(&Workspace::find()?, arguments)
            .map_err(BenchError::Examples)?
            .then_some(())
            .ok_or(BenchError::Missed),
        What::Https => https::run(&Workspace::find()?)?.then_some(()).ok_or(BenchError::Missed),
        What::Names => names::run(&Workspace::find()?)?.then_some(()).ok_or(BenchError::Missed),
        What::Customize(arguments) => customize::run(arguments)?.then_some(()).ok_or(BenchError::Missed),
        What::Actors { count } => Ok(actors::run(&Workspace::find()?, *count)?),
    }
}

fn boot(runs: u32) -> Result<(), BenchError> {
    setup::ensure(For::Demo)?;
    let built = images::for_bench(&Workspace::find()?, Image::Shipped)?;
    if let Some(status) = again_in_user_namespace(&[])? {
        println!("(measured in a user namespace: {status})");
        return Ok(());
    }
    let mut scenario = Scenario::prepare_in(&built.artifacts, "bench", Image::Shipped)?;
    scenario.machine.set_memory_mib(NODE_MEMORY_MIB);
    let node = enroll(&mut scenario)?;
    println!("rss, idle after enrollment: {}", rss(&scenario, &node)?);
    let floor = floor(&mut scenario, &built, &node)?;
    measure(&mut scenario, &node, &built, &floor, runs)?;
    println!("rootfs without services: {}", rootfs(&built)?);
    drop(scenario);
    debian::compare(&[built.image.disk], runs)
}

fn enroll(scenario: &mut Scenario) -> Result<Enrolled, BenchError> {
    scenario.machine.power_on()?;
    scenario.wait_enrollment_mode()?;
    let node = scenario.enroll()?;
    scenario.machine.wait_for("orama: all services spawned", PROVISION_LIMIT)?;
    scenario.wait_healthy(&node.node_id)?;
    Ok(node)
}

/// The agent releases the memory of its boot after 60 s. By the time of this measurement its loops have all run
/// again, and it has answered a request for its status.
fn rss(scenario: &Scenario, node: &Enrolled) -> Result<String, BenchError> {
    std::thread::sleep(Duration::from_secs(120));
    scenario.operator.status(&node.node_id)?;
    let bytes = scenario.operator.status(&node.node_id)?.agent.rss_bytes;
    Ok(limit(bytes, 15 << 20))
}

fn rootfs(built: &Built) -> Result<String, BenchError> {
    let path = built.image.folder.join("manifest.json");
    let text = std::fs::read(&path).map_err(|source| BenchError::File { path: path.clone(), source })?;
    let manifest: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
    let bytes = manifest["rootfs_bytes_without_services"].as_u64().ok_or(BenchError::Manifest(path))?;
    Ok(limit(bytes, image::ROOTFS_WITHOUT_SERVICES_LIMIT_BYTES))
}

fn limit(bytes: u64, limit: u64) -> String {
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let verdict = if bytes <= limit { "within" } else { "OVER" };
    format!("{:.1} MiB, {verdict} the limit of {:.0} MiB", mib(bytes), mib(limit))
}

/// An initramfs that carries the node's volume key, which is put together from shares for this.
fn floor(scenario: &mut Scenario, built: &Built, node: &Enrolled) -> Result<PathBuf, BenchError> {
    switch_off(scenario, node)?;
    let folder = scenario.cluster.folder().to_owned();
    let header = Header::cut_out(&scenario.machine.disk(), &folder.join("header"))?;
    let guardians: Vec<_> = scenario.cluster.guardians().iter().map(|guardian| guardian.socket()).collect();
    let state = header.early_state()?;
    let seal = share_seal(&state).ok_or(BenchError::EarlyState)?;
    let mut envelopes = Vec::new();
    for bytes in fetch_all(scenario.network(), &guardians, &state)? {
        envelopes.push(Envelope::decode_sealed(&bytes, &seal)?);
    }
    let needed = envelopes.first().map_or(0, |envelope| envelope.threshold.k());
    let key = combine(envelopes.iter().map(|envelope| &envelope.share), needed)?;
    let key_file = folder.join("volume.key");
    std::fs::write(&key_file, key.expose())
        .map_err(|source| BenchError::File { path: key_file.clone(), source })?;
    let initrd = folder.join("floor-initrd");
    image::floor_initrd(&built.options, &key_file, &initrd)?;
    Ok(initrd)
}

/// What opens the shares of the node whose header this is.
fn share_seal(early_state: &serde_json::Value) -> Option<ShareSeal> {
    let key = STANDARD.decode(early_state["wireguard"]["private_key"].as_str()?).ok()?;
    let volume = u128::from_str_radix(&early_state["volume_uuid"].as_str()?.replace('-', ""), 16).ok()?;
    Some(ShareSeal::new(&key.try_into().ok()?, volume.to_be_bytes()))
}

fn switch_off(scenario: &mut Scenario, node: &Enrolled) -> Result<(), BenchError> {
    let folder = &scenario.cluster.folder;
    qemu_tests::owned::write_wallets(folder)?;
    let [keystore, password] = ["owner", "password"].map(|name| folder.join(name).display().to_string());
    scenario.operator.run(&[
        "node",
        "command",
        "poweroff",
        &node.node_id,
        "--yes",
        "--keystore",
        &keystore,
        "--password-file",
        &password,
    ])?;
    scenario.machine.wait_off(Duration::from_secs(120))?;
    Ok(())
}

fn measure(
    scenario: &mut Scenario,
    node: &Enrolled,
    built: &Built,
    floor_initrd: &Path,
    runs: u32,
) -> Result<(), BenchError> {
    let kernel = |initrd: &Path| Start::Kernel {
        kernel: built.image.kernel.clone(),
        initrd: initrd.to_owned(),
        command_line: built.image.cmdline.clone(),
    };
    let mut samples = Samples::default();
    for run in 1..=runs {
        scenario.machine.start_from(Start::Firmware);
        let firmware = boot_node(scenario, node)?;
        scenario.machine.start_from(kernel(&built.image.initrd));
        let direct = boot_node(scenario, node)?;
        scenario.machine.start_from(kernel(floor_initrd));
        let floor = boot_floor(scenario)?;
        println!(
            "run {run}: with firmware {:.1} s; kernel directly {:.1} s; floor {floor:.1} s",
            firmware.whole, direct.whole
        );
        samples.whole.push(firmware.whole);
        samples.healthy.push(firmware.healthy);
        samples.share.push(firmware.agent / firmware.whole);
        samples.agent.push(firmware.agent);
        samples.direct_uptime.push(direct.uptime);
        samples.floor.push(floor);
        samples.ratio.push(direct.uptime / floor);
    }
    println!("\n{:<58} {:>8} {:>8} {:>8}", "", "least", "median", "most");
    println!("{}", line("power-on to all services, with firmware, s", &samples.whole));
    println!("{}", line("  to all of them ready, s", &samples.healthy));
    println!("{}", line("agent start to all services, s", &samples.agent));
    println!("{}", line("  its share of the whole boot", &samples.share));
    println!("{}", line("kernel start to all services, s", &samples.direct_uptime));
    println!("{}", line("floor: kernel start to volume open, s", &samples.floor));
    println!("{}", line("  node against floor (aim: at most 1.5)", &samples.ratio));
    Ok(())
}

/// A benchmark again, built in release mode: numbers of anything else are of no use.
fn as_shipped(workspace: &Workspace, arguments: &[&str]) -> std::io::Result<std::process::ExitStatus> {
    let mut command = cargo();
    command.current_dir(&workspace.root);
    command.args(["run", "--quiet", "--release", "--package", "orama-tools", "--", "bench"]);
    command.args(arguments).status()
}

fn boot_node(scenario: &mut Scenario, node: &Enrolled) -> Result<Boot, BenchError> {
    let power_on = Instant::now();
    scenario.machine.power_on()?;
    let agent = stamp(&scenario.machine.wait_for("is PID 1", BOOT_LIMIT)?)?;
    let spawned = stamp(&scenario.machine.wait_for("orama: all services spawned", BOOT_LIMIT)?)?;
    let whole = power_on.elapsed().as_secs_f64();
    scenario.wait_healthy(&node.node_id)?;
    let healthy = power_on.elapsed().as_secs_f64();
    switch_off(scenario, node)?;
    Ok(Boot { whole, uptime: spawned, agent: spawned - agent, healthy })
}

/// Seconds from the kernel's start to an open volume.
fn boot_floor(scenario: &mut Scenario) -> Result<f64, BenchError> {
    scenario.machine.power_on()?;
    let line = scenario.machine.wait_for("floor: volume open, uptime ", BOOT_LIMIT)?;
    scenario.machine.wait_off(Duration::from_secs(60))?;
    let seconds = line.split("uptime ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
    seconds.ok_or(BenchError::NoTime(line))
}

fn stamp(line: &str) -> Result<f64, BenchError> {
    uptime_seconds(line).ok_or_else(|| BenchError::NoTime(line.to_owned()))
}
