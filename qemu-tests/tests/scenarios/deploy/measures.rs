//! The figures of `cargo xtask bench deploy`, printed as words with their numbers.

use std::fs;
use std::time::{Duration, Instant};

use orama_testing::images::{Layer, archive, noise};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Request, send};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::vm::Inside;
use serde_json::{Value, json};

use super::{PAGE, VERSION, deploy, version_on, words};
use crate::added_service::SHIPPED;
use crate::examples::kit::{self, NODE};

/// About the mean of an image with Python. Half of each file can be compressed.
const FILE_BYTES: usize = 20_000;
const AGENT_PID: u32 = 1;
const PROBE_EVERY: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(1800);

pub fn run(artifacts: &Artifacts, megabytes: usize) {
    let mut owned = OwnedCluster::prepare(artifacts, "deploy", Image::Published, 3).or_fail();
    let folder = owned.fleet.folder().to_owned();
    kit::unpack(&folder, &SHIPPED);
    kit::link_packages("bookworm", "busybox", &folder.join("base"));
    let published = artifacts.image(Image::Published).or_fail();
    kit::boot_with_room(&mut owned, &published, &SHIPPED, 3, 2 + megabytes as u64 / 400);
    let add = |layer: Layer, it: usize| {
        let content = [noise(it as u64, FILE_BYTES / 2), vec![b' '; FILE_BYTES / 2]].concat();
        layer.file(&format!("lib/{}/{it}", it / 20), content)
    };
    let base = (0..megabytes * 1_000_000 / FILE_BYTES).fold(Layer::at(0).tree(&folder.join("base")), add);
    let mut layers = [base.finish(), Vec::new()];
    let config = json!({ "Cmd": ["busybox", "httpd", "-f", "-p", "80", "-h", "/srv"], "ExposedPorts": { "80/tcp": {} } });
    let commands = ["one", "two", "three"].map(|version| {
        let [image, profile] =
            [format!("{version}.tar"), "page.toml".into()].map(|it| kit::path(&folder, &it));
        layers[1] = Layer::at(1).file(&format!("srv/item-{VERSION}"), version).finish();
        fs::write(&image, archive(&config, &layers)).or_fail();
        ["deploy", &image, "--name", PAGE, "--profile", &profile, "--yes"].map(str::to_owned)
    });
    owned.with_wallet(&[&words(&commands[0])[..], &["--dry-run"]].concat()).or_fail();
    nix::unistd::sync();
    let theirs = [("one", &commands[0][1]), ("two", &commands[1][1])]
        .map(|(version, image)| podman(&owned, image, version));
    kit::output(podman_command(&owned).args(["rm", "--force", "--time", "0", PAGE])).unwrap();
    nix::unistd::sync();

    let inside = owned.fleet.machine(0).inside();
    let programs =
        [AGENT_PID, kit::healthy(&owned, NODE, &SHIPPED).services["gateway"].pid.expect("it runs")];
    let peaks = || programs.map(|pid| inside.peak_memory_kib(pid).or_fail() >> 10);
    programs.iter().for_each(|pid| inside.reset_peak_memory(*pid).or_fail());
    let before = peaks();
    let (first, _) = ours(&owned, &inside, &commands[0], "one");
    let (change, answer) = ours(&owned, &inside, &commands[1], "two");
    let rise = peaks().into_iter().zip(before).map(|(peak, before)| peak - before).max().unwrap_or(0);

    kit::grow(&mut owned, 3, &[PAGE]);
    let began = Instant::now();
    deploy(&owned, &commands[2], None).unwrap();
    println!(
        "\nfirst-seconds {first:.2} podman-first-seconds {:.2} change-seconds {change:.2} podman-change-seconds {:.2} \
         change-bytes {} rise-mib {rise} three-nodes-seconds {:.2}",
        theirs[0],
        theirs[1],
        answer["sent_bytes"],
        began.elapsed().as_secs_f64()
    );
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
