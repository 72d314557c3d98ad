//! docs/operate/profiles.md with its own profiles and Debian's programs: Redis is added to the published image and goes
//! from audit to enforce. It keeps its data through a release that adds the node exporter, and through a restore.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::agent::Status;
use orama_protocol::gateway::ServiceSecret;
use orama_protocol::update::UpdateState;
use orama_wallet::SecretKey;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Request, send};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OWNER, OwnedCluster};
use qemu_tests::process::Process;
use qemu_tests::publisher::Publisher;
use qemu_tests::resp::{self, Answer};
use qemu_tests::vm::Start;
use serde_json::Value;

const TUTORIAL: &str = include_str!("../../../docs/operate/profiles.md");
const NODE: &str = "node-10.0.0.1";
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const UPDATE_URL: &str = "http://10.0.2.2:8480";
const PATIENCE: Duration = Duration::from_secs(60);
/// Fetching, writing and reading back a release, and the reboot.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);
/// Makes the backup larger than one piece of its way between agent and gateway.
const LARGE_BYTES: usize = orama_protocol::backup::FILES_PIECE_BYTES + 1;

const REDIS: &[&str] = &[
    "usr/bin/redis-server",
    "usr/lib/x86_64-linux-gnu/libatomic.so.1",
    "usr/lib/x86_64-linux-gnu/libjemalloc.so.2",
    "usr/lib/x86_64-linux-gnu/liblzf.so.1",
];

#[test]
fn debians_redis_is_shipped_and_enforced_and_keeps_its_data_through_an_update_and_a_restore() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "own-service", Image::Generic, 1).or_fail();
    let folder = owned.fleet.folder().to_owned();
    let path = |name: &str| folder.join(name).display().to_string();
    let owner = SecretKey::from_bytes(&OWNER).or_fail().public_key().address().to_string();
    let published = artifacts.image(Image::Generic).or_fail().display().to_string();
    let build = ["image", "build", "--from", &published, "--libraries", "/", "--service", &path("redis")];
    service(&folder, "redis", REDIS, "audit");
    service(&folder, "node-exporter", &["usr/bin/prometheus-node-exporter"], "enforce");

    let built: Value =
        owned.orama(&[&build[..], &["--version", "0.1.1", "--out", &path("1")]].concat()).or_fail();
    let customize = ["image", "customize", built["disk"].as_str().expect("a disk"), "--owner", &owner];
    let disk = path("customized.img");
    owned.orama::<Value>(&[&customize[..], &["--update-url", UPDATE_URL, "--out", &disk]].concat()).or_fail();
    owned.fleet.machine(0).reflash(disk.as_ref()).or_fail();
    owned.fleet.machine(0).start_from(Start::Firmware);
    owned.fleet.start_enrolling(0..1).or_fail();
    owned.begins().or_fail();
    assert_eq!(healthy(&owned, "0.1.1").services["redis"].seccomp, "audit");
    redis(&owned, &[&[b"SET", b"greeting", b"hello"], &[b"BGSAVE"]]);
    owned.told("Redis serves in audit mode");

    owned.with_wallet(&["service", "mode", "redis", "enforce", "--yes"]).or_fail();
    owned.told("its profile is enforced");

    let _server = Publisher::start(owned.fleet.network(), &artifacts, &folder).or_fail();
    let more = ["--service", &path("node-exporter"), "--version", "0.1.2", "--out", &path("2")];
    owned.orama::<Value>(&[&build[..], &more].concat()).or_fail();
    let release = ["release", "build", "--level", "1", "--from", &path("2"), "--to", &path("releases")];
    owned.orama::<Value>(&[&release[..], &["--signer", &owner]].concat()).or_fail();
    owned.with_wallet(&["release", "sign", &path("releases")]).or_fail();
    update(&mut owned, &artifacts, "0.1.2");
    assert_eq!(redis(&owned, &[&[b"GET", b"greeting"]]), [text("hello")]);
    assert!(metrics(&owned).contains("\nnode_memory_MemTotal_bytes "));
    owned.told("Redis has kept its data through a release that adds the node exporter");

    redis(&owned, &[&[b"SET", b"large", &vec![b'x'; LARGE_BYTES]]]);
    owned.with_wallet(&["backup", "init"]).or_fail();
    let backup = path("all.tar");
    let made: Value = owned.orama(&["backup", "create", "--output", &backup]).or_fail();
    assert!(made.to_string().contains("redis_10.0.0.1"), "{made}");
    healthy(&owned, "0.1.2");
    redis(&owned, &[&[b"FLUSHALL"], &[b"SET", b"later", b"lost"], &[b"BGREWRITEAOF"]]);
    let restore = ["backup", "restore", "--yes", "--file", &backup, "--only", "redis"];
    let refused = owned.with_wallet(&[&restore[..], &["--onto", "10.0.0.9"]].concat()).unwrap_err();
    assert!(refused.message().contains("no reachable node with that address"), "{refused}");
    owned.with_wallet(&restore).or_fail();
    let status = healthy(&owned, "0.1.2");
    let found = redis(&owned, &[&[b"GET", b"greeting"], &[b"STRLEN", b"large"], &[b"GET", b"later"]]);
    assert_eq!(found, [text("hello"), Answer::Number(LARGE_BYTES as i64), Answer::Nothing]);
    for service in ["redis", "node-exporter"].map(|name| &status.services[name]) {
        assert_eq!((&*service.seccomp, service.refusals), ("enforce", 0), "{service:?}");
    }
    owned.told("a restore has brought its data back");
}

/// A folder for `--service`: these files of Debian's packages, and the tutorial's last profile of this name.
fn service(folder: &Path, name: &str, files: &[&str], mode: &str) {
    let packages = PathBuf::from(std::env::var_os("ORAMA_TEST_PACKAGES").expect("set by `cargo xtask test`"));
    for file in files {
        let to = folder.join(name).join(file);
        fs::create_dir_all(to.with_file_name("")).or_fail();
        fs::copy(packages.join(file), to).or_fail();
    }
    let (_, rest) = TUTORIAL.rsplit_once(&format!("```toml\n# {name}.toml\n")).expect("its profile");
    let (profile, _) = rest.split_once("```").expect("the end of the block");
    let profile = profile.replace("mode = \"enforce\"", &format!("mode = \"{mode}\""));
    fs::write(folder.join(name).join(format!("{name}.toml")), profile).or_fail();
}

fn text(text: &str) -> Answer {
    Answer::Text(text.into())
}

fn redis(owned: &OwnedCluster, commands: &[&[&[u8]]]) -> Vec<Answer> {
    let ServiceSecret { secret } = owned.orama(&["secret", "redis"]).or_fail();
    let (_mesh, login) = (owned.overlay(NODE).or_fail(), [b"AUTH".as_slice(), secret.expose().as_bytes()]);
    let commands = [&[&login[..]][..], commands].concat();
    let answers =
        resp::ask(owned.fleet.network(), SocketAddr::from((ADDRESS, 6379)), &commands, PATIENCE).or_fail();
    assert!(!answers.iter().any(|answer| matches!(answer, Answer::Error(_))), "{answers:?}");
    answers[1..].into()
}

fn metrics(owned: &OwnedCluster) -> String {
    let (_mesh, address) = (owned.overlay(NODE).or_fail(), SocketAddr::from((ADDRESS, 9100)));
    send(owned.fleet.network(), address, &Request::get("/metrics"), PATIENCE).or_fail().text()
}

fn healthy(owned: &OwnedCluster, version: &str) -> Status {
    owned.wait(&format!("a healthy node past the trial of {version}"), || match owned.status(NODE) {
        Ok(status)
            if status.healthy
                && status.version == version
                && status.services.values().all(|service| service.healthy)
                && status.os_update.as_ref().is_some_and(|update| update.state == UpdateState::Idle) =>
        {
            Ok(status)
        }
        other => Err(format!("{other:?}")),
    })
}

/// The wallet keeps the key of a single node, so it reboots only on command, and waits to be unlocked.
fn update(owned: &mut OwnedCluster, artifacts: &Artifacts, to: &str) {
    // The command follows the node through its trial, so it runs beside the unlock.
    let mut orama = owned.fleet.network().command(artifacts.program("orama").or_fail());
    orama.args(["node", "update", NODE, "--now"]).env_clear().envs(owned.access.clone());
    let _orama = Process::start("orama", orama, &owned.fleet.folder().join("update.log")).or_fail();
    owned.fleet.machine(0).wait_for("orama: phase waiting-for-owner", UPDATE_LIMIT).or_fail();
    let public = owned.fleet.public_address(0).to_string();
    owned.with_wallet(&["node", "unlock", "--genesis", "--no-wait", "--node-ip", &public]).or_fail();
    healthy(owned, to);
}
