//! The figures of `cargo xtask bench deploy`, printed as words with their numbers.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use orama_testing::images::{Layer, archive, digest, noise};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Request, send};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::vm::Inside;
use serde_json::{Value, json};

use super::{PAGE, VERSION, deploy, version_on, words};
use crate::added_service::SHIPPED;
use crate::examples::kit::{self, NODE};

/// Each time for a change is the median of this many.
const CHANGES: usize = 5;
/// The files take their noise from a supply of this size, which is more than any pack holds.
const NOISE_BYTES: usize = 16 << 20;
/// A tar archive ends with two empty blocks.
const END_BYTES: usize = 1024;
const AGENT_PID: u32 = 1;
const PROBE_EVERY: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(1800);

pub struct Case {
    megabytes: usize,
    files: usize,
    /// Whether it also measures a change on three nodes.
    has_three_nodes: bool,
}

impl Case {
    pub fn from_environment(megabytes: &str) -> Self {
        Self {
            megabytes: megabytes.parse().or_fail(),
            files: std::env::var("ORAMA_FILES").or_fail().parse().or_fail(),
            has_three_nodes: std::env::var_os("ORAMA_THREE_NODES").is_some(),
        }
    }

    /// Adds the files to a layer. Each is distinct, and half of it can be compressed.
    fn fill(&self, layer: Layer) -> Layer {
        let half = (self.megabytes * 1_000_000 / self.files / 2).max(1);
        let supply = noise(0, NOISE_BYTES.max(half));
        (0..self.files).zip(supply.chunks_exact(half).cycle()).fold(layer, |layer, (it, noise)| {
            layer.file(
                &format!("lib/{}/{it}", it / 20),
                [&it.to_le_bytes(), noise, &vec![b' '; half]].concat(),
            )
        })
    }
}

/// An OCI archive that begins with the large layer, so that a new version rewrites only its end.
struct Versions {
    path: String,
    base: Value,
    base_end: u64,
}

fn configuration() -> Value {
    json!({ "Cmd": ["busybox", "httpd", "-f", "-p", "80", "-h", "/srv"], "ExposedPorts": { "80/tcp": {} } })
}

fn descriptor(kind: &str, blob: &[u8]) -> Value {
    json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest(blob), "size": blob.len() })
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().expect("a digest").replace(':', "/"))
}

impl Versions {
    fn create(path: String, layer: Vec<u8>) -> Self {
        let base = descriptor("layer.v1.tar", &layer);
        let head =
            Layer::at(0).folder("blobs").folder("blobs/sha256").file(&blob_path(&base), layer).finish();
        fs::write(&path, &head).or_fail();
        Self { path, base, base_end: (head.len() - END_BYTES) as u64 }
    }

    /// Makes it that version, and returns what that answers.
    fn change_to(&self, number: usize) -> String {
        let version = format!("version-{number}");
        let page = Layer::at(1).file(&format!("srv/item-{VERSION}"), &version).finish();
        let top = descriptor("layer.v1.tar", &page);
        let rootfs = json!({ "type": "layers", "diff_ids": [self.base["digest"], top["digest"]] });
        let config =
            json!({ "architecture": "amd64", "os": "linux", "config": configuration(), "rootfs": rootfs });
        let config = config.to_string().into_bytes();
        let of_config = descriptor("config.v1+json", &config);
        let manifest = json!({ "schemaVersion": 2, "config": of_config, "layers": [self.base, top] });
        let manifest = manifest.to_string().into_bytes();
        let mut named = descriptor("manifest.v1+json", &manifest);
        named["annotations"] = json!({ "org.opencontainers.image.ref.name": "test" });
        let tail = Layer::at(0)
            .file(&blob_path(&top), page)
            .file(&blob_path(&of_config), config)
            .file(&blob_path(&named), manifest)
            .file("index.json", json!({ "schemaVersion": 2, "manifests": [named] }).to_string())
            .file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#);
        let file = File::options().write(true).open(&self.path).or_fail();
        file.set_len(self.base_end).or_fail();
        file.write_all_at(&tail.finish(), self.base_end).or_fail();
        // No measurement pays for the writes of an earlier one.
        nix::unistd::sync();
        version
    }
}

fn median(mut samples: [f64; CHANGES]) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[CHANGES / 2]
}

pub fn run(artifacts: &Artifacts, case: &Case) {
    let machines = if case.has_three_nodes { 3 } else { 1 };
    let mut owned = OwnedCluster::prepare(artifacts, "deploy", Image::Published, machines).or_fail();
    let folder = owned.fleet.folder().to_owned();
    kit::unpack(&folder, &SHIPPED);
    kit::link_packages("bookworm", "busybox", &folder.join("base"));
    let published = artifacts.image(Image::Published).or_fail();
    kit::boot_with_room(&mut owned, &published, &SHIPPED, machines.into(), 2 + case.megabytes as u64 / 400);
    let [image, profile] = ["page.tar", "page.toml"].map(|it| kit::path(&folder, it));
    let command = ["deploy", &image, "--name", PAGE, "--profile", &profile, "--yes"].map(str::to_owned);
    // The profile is drafted from another image, so that the first version finds none of its layers in the cache.
    let busybox = || Layer::at(0).tree(&folder.join("base"));
    fs::write(&image, archive(&configuration(), &[busybox().finish()])).or_fail();
    owned.with_wallet(&[&words(&command)[..], &["--dry-run", "--instances", "all"]].concat()).or_fail();
    let versions = Versions::create(image, case.fill(busybox()).finish());

    let theirs = |number| podman(&owned, &versions.path, &versions.change_to(number));
    let their_first = theirs(0);
    let their_change = median(std::array::from_fn(|index| theirs(index + 1)));
    kit::output(podman_command(&owned).args(["rm", "--force", "--time", "0", PAGE])).unwrap();

    let inside = owned.fleet.machine(0).inside();
    let programs =
        [AGENT_PID, kit::healthy(&owned, NODE, &SHIPPED).services["gateway"].pid.expect("it runs")];
    let peaks = || programs.map(|pid| inside.peak_memory_kib(pid).or_fail() >> 10);
    programs.iter().for_each(|pid| inside.reset_peak_memory(*pid).or_fail());
    let before = peaks();
    let measure = |number| ours(&owned, &inside, &command, &versions.change_to(number));
    let (first, _) = measure(0);
    let changes: [_; CHANGES] = std::array::from_fn(|index| measure(index + 1));
    let rise = peaks().into_iter().zip(before).map(|(peak, before)| peak - before).max().unwrap_or(0);
    println!(
        "\nfirst-seconds {first:.2} podman-first-seconds {their_first:.2} change-seconds {:.2} \
         podman-change-seconds {their_change:.2} change-bytes {} rise-mib {rise}",
        median(changes.each_ref().map(|(seconds, _)| *seconds)),
        median(changes.each_ref().map(|(_, answer)| answer["sent_bytes"].as_f64().expect("a size"))),
    );

    if case.has_three_nodes {
        kit::grow(&mut owned, 3, &[PAGE]);
        versions.change_to(CHANGES + 1);
        let began = Instant::now();
        deploy(&owned, &command, None).unwrap();
        println!("\nthree-nodes-seconds {:.2}", began.elapsed().as_secs_f64());
    }
}

fn seconds_until(began: Instant, version: &str, ask: impl Fn() -> Result<String, String>) -> f64 {
    while ask().as_deref() != Ok(version) {
        assert!(began.elapsed() < LIMIT, "{version} does not answer");
        std::thread::sleep(PROBE_EVERY);
    }
    began.elapsed().as_secs_f64()
}

/// Returns the time until the version answers, and what the command prints once it has also watched it.
fn ours(owned: &OwnedCluster, node: &Inside, command: &[String], version: &str) -> (f64, Value) {
    std::thread::scope(|scope| {
        let (began, command) = (Instant::now(), scope.spawn(|| deploy(owned, command, None).unwrap()));
        let seconds = seconds_until(began, version, || {
            let has_ended = command.is_finished();
            version_on(owned, node).inspect_err(|why| assert!(!has_ended, "{why}"))
        });
        (seconds, command.join().expect("the command succeeds"))
    })
}

fn podman_command(owned: &OwnedCluster) -> std::process::Command {
    let folder = std::path::absolute(owned.fleet.folder()).or_fail();
    let mut podman = owned.fleet.network().command("/usr/bin/podman");
    podman.args(["--runtime", "runc", "--cgroup-manager", "cgroupfs", "--events-backend", "none"]);
    podman.args(["--root", &kit::path(&folder, "podman"), "--runroot", "/run/orama-bench-podman"]);
    podman
}

/// Returns the time of `podman load` and a restart, until the version answers.
fn podman(owned: &OwnedCluster, image: &str, version: &str) -> f64 {
    let began = Instant::now();
    let loaded = kit::output(podman_command(owned).args(["load", "--quiet", "--input", image])).unwrap();
    let name = loaded.split_whitespace().next_back().expect("the image's name");
    kit::output(podman_command(owned).args(["rm", "--force", "--ignore", "--time", "0", PAGE])).unwrap();
    let run = "run --detach --name page --network host --read-only --ulimit nofile=4096 --ulimit nproc=4096";
    kit::output(podman_command(owned).args(run.split(' ')).arg(name)).unwrap();
    let request = Request { method: "GET", path: &format!("/item-{VERSION}"), headers: &[], body: &[] };
    seconds_until(began, version, || {
        let answer =
            send(owned.fleet.network(), ([127, 0, 0, 1], 80).into(), &request, Duration::from_secs(10));
        answer.map(|it| it.text()).map_err(|error| error.to_string())
    })
}
