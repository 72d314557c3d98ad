//! `orama mesh serve` for real, in network namespaces made here. Needs root and /dev/net/tun.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_mesh::control::{Client, ClientError};
use orama_protocol::mesh_control::{MeshPeer, MeshResponse};
use orama_testing::Process;
use orama_testing::wait::blocking::until;

/// RFC 7748 §6.1, Bob's public key: any valid one will do.
const PEER: &str = "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=";

/// This thread, and what it starts, gets a network of its own; the machine's stays as it is.
fn own_network() {
    assert!(nix::unistd::geteuid().is_root(), "this test makes network namespaces: run it as root");
    assert!(Path::new("/dev/net/tun").exists(), "this test needs /dev/net/tun");
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("a network namespace of our own");
}

fn serve(folder: &Path, interface: &str, port: u16) -> Child {
    Command::new(env!("CARGO_BIN_EXE_orama"))
        .args(["--json", "mesh", "serve", "--userspace", "--interface", interface, "--control", "mesh.sock"])
        .args(["--key-file", "wg.key", "--address", "10.0.0.1/24", "--address", "10.0.0.11/24"])
        .args(["--listen-port", &port.to_string()])
        .current_dir(folder)
        .env_clear()
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The links of this thread's network; `/proc/net` itself would be that of the main thread.
fn links() -> String {
    std::fs::read_to_string("/proc/thread-self/net/dev").unwrap()
}

/// Runs `ip` or `nft` in this thread's network, and returns its output.
fn run(line: &str) -> String {
    let mut words = line.split(' ');
    let output = Command::new(words.next().unwrap()).args(words).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The routing rules, each with its protocol.
fn rules() -> String {
    run("ip -details rule")
}

fn is_confined() -> bool {
    run("nft list ruleset").contains("ip daddr 10.0.0.0/24 drop")
}

/// A server that is ready, and is killed when it is dropped.
fn ready(folder: &Path, interface: &str) -> Process {
    let mut server = Process(serve(folder, interface, 51820));
    let mut line = String::new();
    BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.contains("ready"), "{:?}", std::io::read_to_string(server.0.stderr.take().unwrap()));
    server
}

fn wait(child: Child) -> (i32, String) {
    let (mut process, mut text) = (orama_testing::Process(child), String::new());
    let status =
        orama_testing::wait::blocking::until("the end of orama mesh serve", || process.0.try_wait().unwrap());
    process.0.stderr.take().unwrap().read_to_string(&mut text).unwrap();
    (status.code().expect("it exits, it is not killed"), text)
}

#[test]
fn peers_are_managed_over_the_socket_and_a_signal_removes_everything() {
    own_network();
    let rules_before = rules();
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let folder = tempfile::tempdir().unwrap();
        let mut child = serve(folder.path(), "oramatest0", 51820);
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let ready: serde_json::Value =
            serde_json::from_str(&line).expect("one line of JSON when it is ready");
        assert_eq!((ready["ready"].as_bool(), ready["listen_port"].as_u64()), (Some(true), Some(51820)));

        let client = Client::new(folder.path().join("mesh.sock"));
        let peer = MeshPeer {
            public_key: PEER.to_owned(),
            endpoint: Some("192.0.2.4:51820".to_owned()),
            allowed_ips: vec!["10.0.0.4/32".to_owned()],
            keepalive_seconds: 25,
        };
        client.set_peer(peer.clone()).unwrap();
        client.set_peer(peer.clone()).unwrap();
        let own = MeshPeer { allowed_ips: vec!["10.0.0.11/32".to_owned()], ..peer.clone() };
        assert!(matches!(client.set_peer(own), Err(ClientError::Refused(_))));
        let MeshResponse::Interface { name, public_key, addresses, peers, .. } = client.show().unwrap()
        else {
            panic!("show answers with the interface")
        };
        assert_eq!(
            (name.as_str(), public_key.as_str()),
            ("oramatest0", ready["public_key"].as_str().unwrap())
        );
        assert_eq!((addresses, peers), (vec!["10.0.0.1/24".into(), "10.0.0.11/24".into()], vec![peer]));
        client.remove_peer(PEER).unwrap();
        assert!(links().contains("oramatest0"));
        // What the table does is tested in crates/mesh.
        assert!(is_confined());
        assert_eq!(rules(), rules_before);

        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        let (code, text) = wait(child);
        assert_eq!(code, 0, "{signal}: {text}");
        assert!(!links().contains("oramatest0"), "{signal}: the interface goes");
        assert!(!folder.path().join("mesh.sock").exists(), "{signal}: the socket goes");
        assert_eq!(run("nft list ruleset"), "", "{signal}: the table goes");
        assert_eq!(rules(), rules_before);
        assert!(folder.path().join("wg.key").exists(), "the key stays");
    }
}

#[test]
fn a_port_or_a_name_in_use_is_an_error_and_leaves_nothing() {
    own_network();
    let folder = tempfile::tempdir().unwrap();
    let _taken = UdpSocket::bind("0.0.0.0:51821").unwrap();
    let (code, text) = wait(serve(folder.path(), "oramatest1", 51821));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("cannot set the key and port of oramatest1"), "{text}");
    assert!(!links().contains("oramatest1"));
    let (code, text) = wait(serve(folder.path(), "lo", 51822));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("lo exists and is not a WireGuard interface"), "{text}");
}

#[test]
fn what_a_firewall_or_a_network_manager_removes_is_restored() {
    own_network();
    let (folder, rules_before) = (tempfile::tempdir().unwrap(), rules());
    let server = ready(folder.path(), "oramatest2");
    let (ruleset, saved) = (run("nft list ruleset"), folder.path().join("nftables.conf"));
    std::fs::write(&saved, format!("flush ruleset\n{ruleset}")).unwrap();
    for change in [
        "nft flush ruleset",
        "nft flush table inet orama-mesh-oramatest2",
        "nft insert rule inet orama-mesh-oramatest2 prerouting accept",
        &format!("nft --file {}", saved.display()),
    ] {
        run(change);
        until(&format!("the table after `{change}`"), || run("nft list ruleset") == ruleset);
    }
    let routes = run("ip route");
    run("ip address flush dev oramatest2");
    until("the addresses", || run("ip address").contains("10.0.0.11/24") && run("ip route") == routes);
    run("ip link set oramatest2 down");
    until("the link", || run("ip route") == routes);
    drop(server);
    assert!(is_confined(), "the kernel's WireGuard outlives a crash, so the table must too");
    assert_eq!(rules(), rules_before);
}

#[test]
fn the_operators_routing_rules_are_kept() {
    let cases: [&[&str]; 2] = [&["4 lookup local"], &["0 iif lo lookup local", "32765 lookup local"]];
    for instead_of_rule_0 in cases {
        own_network();
        run("ip rule add priority 2 from 192.0.2.0/24 lookup 7");
        run("ip rule delete priority 0");
        for rule in instead_of_rule_0 {
            run(&format!("ip rule add priority {rule}"));
        }
        let expected = rules();
        let folder = tempfile::tempdir().unwrap();
        let _server = ready(folder.path(), "oramatest3");
        assert_eq!(rules(), expected, "{instead_of_rule_0:?}");
    }
}
