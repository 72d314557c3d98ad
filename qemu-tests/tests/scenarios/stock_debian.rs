//! Our programs on an operator's host: Debian with its own kernel, systemd, systemd-networkd and nftables, in
//! QEMU. It runs the archive's units, a process node and the sandbox's host tests. The harness is its neighbour.

mod guest;

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_testing::not_checked;
use orama_testing::wait::blocking::until;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;

use self::guest::Guest;
use crate::laptop::debug_cli;

/// The address in the archive's guardian.toml.
const GUARDIAN: &str = "10.0.0.11:7500";
/// A packet that is not dropped is answered much sooner.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
const UNITS: &str = "orama-mesh orama-gateway vault-guardian";
/// What we must leave as we found it.
const NETWORK_STATE: &str = "ip -details rule; nft list ruleset; ls /sys/class/net";
/// docs/install/external-gateway.md, with the gateway and a guardian on one host.
const INSTALL: &str = r#"
    systemd-sysusers
    cd /usr/local/share/orama/examples
    install -D -m 644 -t /etc/orama mesh.toml gateway.toml guardian.toml
    sed -i 's|"10.0.0.1/24"|&, "10.0.0.11/24"|' /etc/orama/mesh.toml
    systemctl enable --now orama-gateway vault-guardian"#;
/// Each of these ends when networkd has finished with the interfaces.
const RESTART_NETWORKD: &str =
    "systemctl restart systemd-networkd; /lib/systemd/systemd-networkd-wait-online --any";
const ATTACH_A_CARD: &str = "ip link add spare type dummy
    /lib/systemd/systemd-networkd-wait-online --interface spare:carrier
    ip link delete spare";

pub struct Release {
    pub suite: &'static str,
    /// How `uname -r` begins.
    pub linux: &'static str,
    pub has_landlock_for_ports: bool,
}

pub fn check(release: &Release) {
    let artifacts = Artifacts::from_environment().or_fail();
    let tests = Vec::from_iter(std::env::split_paths(&variable("ORAMA_TEST_GUESTS")));
    let mut guest = Guest::boot(&artifacts, release.suite, &files(&artifacts, &tests));
    assert!(guest.run("uname -r").starts_with(release.linux));
    tests.iter().for_each(|test| host_test(&guest, test));
    let before = guest.run(NETWORK_STATE);
    units(&mut guest);
    assert_eq!(guest.run(NETWORK_STATE), before);
    process_node(&guest, release);
    assert_eq!(guest.run(NETWORK_STATE), before);
}

fn variable(name: &str) -> PathBuf {
    std::env::var_os(name).expect("set by `cargo xtask test`").into()
}

/// Files of this machine, each with its path in the guest.
fn files(artifacts: &Artifacts, tests: &[PathBuf]) -> Vec<(PathBuf, PathBuf)> {
    let (cli, exporter) = (debug_cli(artifacts), "usr/bin/prometheus-node-exporter");
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files = vec![
        (workspace.join("dist"), "/usr/local".into()),
        // The key derivation of a new keystore takes a minute under emulation.
        (workspace.join("tests/compatibility/5761bc7/external/wallet.json"), "/srv/wallet.json".into()),
        (artifacts.image(Image::Generic).or_fail(), "/srv/generic.img".into()),
        (variable("ORAMA_TEST_DEBIAN_12").join(exporter), Path::new("/").join(exporter)),
    ];
    for name in ["orama", "orama-gateway", "vault-guardian"] {
        files.push((cli.with_file_name(name), Path::new("/usr/local/bin").join(name)));
    }
    for name in ["policy-hostile", "sandbox-probe"] {
        files.push((variable("ORAMA_TEST_PROBES").join(name), Path::new("/srv").join(name)));
    }
    files.extend(tests.iter().map(|test| (test.clone(), test.clone())));
    files
}

fn units(guest: &mut Guest) {
    let route = ["route", "add", "10.0.0.0/24", "via", &guest.address().to_string()];
    assert!(guest.network.command("ip").args(route).status().or_fail().success());
    guest.run(INSTALL);
    serves_only_the_mesh(guest, "the start");
    assert!(guest.run("ip -details link show orama0").contains("wireguard"));
    let main_processes = format!("systemctl show --property MainPID {UNITS}");
    let started = guest.run(&main_processes);
    for event in [RESTART_NETWORKD, ATTACH_A_CARD, "systemctl reload nftables", "systemctl restart nftables"]
    {
        guest.run(event);
        serves_only_the_mesh(guest, event);
    }
    assert_eq!(guest.run(&main_processes), started, "a unit has restarted");

    // While our process is stopped, nothing restores its table. This shows that the table is what protects.
    guest.run("systemctl kill --signal STOP orama-mesh; systemctl reload nftables");
    until("the unprotected guardian's answer", || neighbour_reaches_the_guardian(guest));
    guest.run("systemctl kill --kill-whom main --signal KILL orama-mesh");
    guest.run(RESTART_NETWORKD);
    serves_only_the_mesh(guest, "a crash");

    guest.reboot();
    serves_only_the_mesh(guest, "a reboot");
    guest.run(&format!("systemctl disable --now {UNITS}; {RESTART_NETWORKD}"));
}

fn serves_only_the_mesh(guest: &Guest, after: &str) {
    guest.wait_until(&format!(
        "for unit in {UNITS}; do systemctl is-active $unit; done
        nft list table inet orama-mesh-orama0
        curl --silent --show-error --max-time 5 http://{GUARDIAN}/
        cd /var/lib/orama-gateway
        curl --silent --show-error --max-time 20 --fail --cacert gateway.crt --resolve gateway.example.com:443:127.0.0.1 \\
            --header \"Authorization: Bearer $(cat admin.key)\" https://gateway.example.com/v1/node/invite"
    ));
    assert!(!neighbour_reaches_the_guardian(guest), "after {after}");
}

fn neighbour_reaches_the_guardian(guest: &Guest) -> bool {
    let address: SocketAddr = GUARDIAN.parse().or_fail();
    guest.network.run(|| TcpStream::connect_timeout(&address, CONNECT_LIMIT)).is_ok()
}

fn process_node(guest: &Guest, release: &Release) {
    let printed = guest.run("orama dev up --detach --nodes 1 --image generic.img");
    assert_eq!(printed.contains("lacks tcp_bind"), !release.has_landlock_for_ports, "{printed}");
    let code = printed.split_once("console code ").and_then(|(_, rest)| rest.split_whitespace().next());
    guest.run(&format!(
        "echo development > password; export ORAMA_KEYSTORE=wallet.json ORAMA_PASSWORD_FILE=password
        orama node enroll --genesis --env stock --node-ip 10.77.0.101 --console-code {}",
        code.expect("a console code")
    ));
    guest.run(&format!("{RESTART_NETWORKD}; systemctl reload nftables; systemctl daemon-reload"));
    let status = guest.wait_until("orama status --check");
    assert!(status.contains("1 of 1 nodes healthy"), "{status}");
    guest.run("orama dev down");
    assert_eq!(guest.run("losetup --all; find /sys/fs/cgroup -name 'orama-machine-*'"), "");
}

fn host_test(guest: &Guest, test: &Path) {
    // The tests expect the CLI in the folder of cargo's profile. How far below it they are depends on cargo's version.
    let profile = test.ancestors().find(|folder| folder.ends_with("debug")).expect("a debug build");
    let printed = guest.run(&format!(
        "ln -sf /usr/local/bin/orama '{}'; ORAMA_TEST_PROBES=/srv '{}' --test-threads=1",
        profile.display(),
        test.display()
    ));
    assert!(printed.contains("test result: ok.") && !printed.contains("ok. 0 passed"), "{printed}");
    printed
        .lines()
        .filter_map(|line| line.split_once("not checked: "))
        .for_each(|(_, what)| not_checked(what));
}
