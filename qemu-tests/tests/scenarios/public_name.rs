//! Debian's Caddy with the profile of docs/operate/profiles.md. It gets a certificate from Pebble, a local ACME authority,
//! through port 443 of a node that is not its own, and answers on its name at every node.

use std::fs;
use std::path::Path;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::vm::Start;
use serde_json::{Value, json};

use crate::examples::kit;
use crate::own_service::{debian_12, service};

const NAME: &str = "app.example.com";
const NODES: usize = 3;
/// This machine, as nodes see it.
const HOST: &str = "10.0.2.2";

#[test]
fn caddy_gets_a_certificate_and_answers_on_its_name_at_every_node() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "public-name", Image::Published, NODES as u8).or_fail();
    let folder = owned.fleet.folder().to_owned();
    let path = |name: &str| folder.join(name).display().to_string();
    let profile = caddy(&folder);
    let published = artifacts.image(Image::Published).or_fail().display().to_string();
    let (source, out) = (path("caddy"), path("image"));
    let build = [
        "image",
        "build",
        "--from",
        &published,
        "--libraries",
        &debian_12(),
        "--service",
        &source,
        "--out",
        &out,
    ];
    let on_443 = profile.replace("[firewall]", "[firewall]\npublic_tcp = [443]");
    fs::write(path("caddy/caddy.toml"), &on_443).or_fail();
    let refused = owned.orama::<Value>(&build).unwrap_err();
    assert!(refused.message().contains("gateway has TCP port 443"), "{refused}");
    fs::write(path("caddy/caddy.toml"), &profile).or_fail();
    let built: Value = owned.orama(&build).or_fail();

    let owner = kit::owner();
    let (image, disk) = (built["disk"].as_str().expect("a disk"), path("customized.img"));
    owned.orama::<Value>(&["image", "customize", image, "--owner", &owner, "--out", &disk]).or_fail();
    for machine in 0..NODES {
        owned.fleet.machine(machine).reflash(disk.as_ref()).or_fail();
        owned.fleet.machine(machine).start_from(Start::Firmware);
    }
    let _pebble = pebble(&owned, &folder);
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    kit::grow(&mut owned, NODES, &[]);

    let root = ["--cacert", &path("pebble.crt"), "https://127.0.0.1:15000/roots/0"];
    fs::write(path("root.crt"), owned.wait("Pebble", || curl(&owned, &root))).or_fail();
    let get = |name: &str, machine: usize| {
        let at = format!("{name}:443:{}", owned.fleet.public_address(machine));
        curl(&owned, &["--cacert", &path("root.crt"), "--resolve", &at, &format!("https://{name}/")])
    };
    assert_eq!(owned.wait("a certificate", || get(NAME, 0)), "hello from node-10.0.0.1");
    for machine in 1..NODES {
        assert_eq!(get(NAME, machine).as_deref(), Ok("hello from node-10.0.0.1"));
    }
    assert!(get("other.example.com", 0).unwrap_err().contains("certificate"));

    for (revised, port) in [(on_443, 443), (profile.replace("${wg_ip}:8443", "${wg_ip}:4011"), 4011)] {
        fs::write(path("revised.toml"), revised).or_fail();
        let refused = owned.with_wallet(&["service", "apply", &path("revised.toml"), "--yes"]).unwrap_err();
        assert!(refused.message().contains(&format!("has TCP port {port}")), "{refused}");
    }
    owned.with_wallet(&["service", "disable", "caddy", "--node", "node-10.0.0.1", "--yes"]).or_fail();
    assert_eq!(owned.wait("the other instance", || get(NAME, 0)), "hello from node-10.0.0.2");
}

/// Makes the folder for `--service` and Pebble's own certificate. Returns the profile, changed to trust that authority.
fn caddy(folder: &Path) -> String {
    service(folder, "caddy", &["usr/bin/caddy"], "audit");
    let own = rcgen::generate_simple_self_signed([HOST.to_owned(), "127.0.0.1".to_owned()]).or_fail();
    fs::write(folder.join("pebble.crt"), own.cert.pem()).or_fail();
    fs::write(folder.join("pebble.key"), own.signing_key.serialize_pem()).or_fail();
    let issuer = format!("issuer acme {{\ndir https://{HOST}:14000/dir\ntrusted_roots ${{data}}/pebble.crt");
    let profile =
        fs::read_to_string(folder.join("caddy/caddy.toml")).or_fail().replace("issuer acme {", &issuer);
    format!("{profile}\n[[file]]\npath = '${{data}}/pebble.crt'\ntext = '''\n{}'''\n", own.cert.pem())
}

/// The authority, and a DNS in which every name is the second node's.
fn pebble(owned: &OwnedCluster, folder: &Path) -> [Process; 2] {
    let config = json!({ "pebble": {
        "listenAddress": "0.0.0.0:14000", "managementListenAddress": "127.0.0.1:15000", "certificate": "pebble.crt",
        "privateKey": "pebble.key", "tlsPort": 443,
    }});
    fs::write(folder.join("pebble.json"), config.to_string()).or_fail();
    let start = |program: &str, arguments: &[&str]| {
        let mut command = owned.fleet.network().command(program);
        command.args(arguments).current_dir(folder).env("PEBBLE_VA_NOSLEEP", "1");
        Process::start(program, command, &folder.join(format!("{program}.log"))).or_fail()
    };
    let second = format!("-defaultIPv4={}", owned.fleet.public_address(1));
    [
        start("pebble-challtestsrv", &["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=", &second]),
        start("pebble", &["-config", "pebble.json", "-dnsserver", "127.0.0.1:8053"]),
    ]
}

fn curl(owned: &OwnedCluster, arguments: &[&str]) -> Result<String, String> {
    let mut curl = owned.fleet.network().command("/usr/bin/curl");
    let output = curl.env_clear().args(["-sSf", "--max-time", "60"]).args(arguments).output().or_fail();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
