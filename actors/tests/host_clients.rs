//! Runs `redis-cli`, the `ipfs` CLI and curl against Olric, kubo, ipfs-cluster and rqlite under their enforced
//! profiles, in a network namespace without a route.

#[allow(dead_code, reason = "host_heavy_use uses the rest")]
#[path = "host_heavy_use/http.rs"]
mod http;
#[path = "../../services/program.rs"]
mod program;
#[allow(dead_code, reason = "host_heavy_use uses the rest")]
#[path = "host_heavy_use/service.rs"]
mod service;
#[path = "host_clients/session.rs"]
mod session;

use std::fs;
use std::process::Command;

use service::{ADDRESS, Service, at, built, secret_of};

/// Returns the amount of test data, from which the `service` module derives the disk quotas.
fn megabytes() -> u64 {
    10
}

#[test]
fn documented_commands_work_in_the_sandbox() {
    let (ipfs, folder) = (built("ipfs"), tempfile::tempdir().unwrap());
    // Build these before isolating the network, which compiling may need.
    drop(["olric", "ipfs-cluster", "rqlite"].map(built));
    orama_testing::isolate_network();

    let olric = Service::start("olric");
    olric.step("redis-cli", || session::olric(&[ADDRESS]));

    let path = |name| folder.path().join(name);
    fs::create_dir(path("site")).unwrap();
    fs::write(path("site/note"), "hello").unwrap();
    fs::write(path("site/large"), "0123456789".repeat(300_000)).unwrap();
    fs::write(path("node.json"), r#"{"answer":42}"#).unwrap();
    std::os::unix::fs::symlink("note", path("site/link")).unwrap();
    let client = |words: &[&str]| {
        let mut command = Command::new(if words[0] == "curl" { "curl".as_ref() } else { ipfs.as_os_str() });
        if words[0] == "curl" {
            command.args(["--silent", "--fail-with-body", "--noproxy", "*", "--max-time", "120"]);
        } else {
            command.args(["--timeout=120s", &format!("--api=/ip4/{ADDRESS}/tcp/5001")]).env_clear();
        }
        command.args(words[1..].iter().map(|word| word.replace("NODE", &ADDRESS.to_string())));
        command.current_dir(folder.path()).env("HOME", folder.path());
        command
    };
    let (kubo, cluster) = (Service::start("ipfs"), Service::start("ipfs-cluster"));
    kubo.step("ipfs", || session::run(include_str!("host_clients/ipfs.txt"), client));
    assert!(fs::read(path("copy/large")).unwrap() == fs::read(path("site/large")).unwrap());
    let metrics = || http::Request::get(at(9094), "/monitor/metrics/freespace").text().1;
    cluster.wait("a peer to pin on", || metrics().contains("\"valid\":true"));
    cluster.step("curl", || session::run(include_str!("host_clients/ipfs-cluster.txt"), client));
    kubo.step("serving ipfs-cluster", || ());

    let rqlite = Service::start("rqlite");
    fs::write(path("large.json"), format!(r#"[["INSERT INTO t VALUES (?)", "{}"]]"#, "x".repeat(3_000_000)))
        .unwrap();
    let script = include_str!("host_clients/rqlite.txt").replace("$PASSWORD", &secret_of("rqlite"));
    rqlite.step("curl", || session::run(&script, client));
}
