//! A node's uplink and mesh, wired as on a machine, across a path that loses large packets and all fragments.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Mesh};
use orama_agent::firewall::Firewall;
use orama_agent::platform::bring_up_uplink;
use orama_agent::ports::Wireguard;
use orama_mesh::{Backend, Interface, PeerConfig, PrivateKey, PublicKey, WgConfig};
use orama_testing::wait::until;

const PATIENCE: Duration = Duration::from_secs(30);

struct Stdout;

impl Console for Stdout {
    fn line(&self, text: &str) {
        println!("{text}");
    }
}

fn run(line: &str) -> String {
    let mut words = line.split(' ');
    let output = Command::new(words.next().unwrap()).args(words).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn new_network() -> File {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    File::open("/proc/thread-self/ns/net").unwrap()
}

/// Machine `own` is 203.0.113.`own`, and 10.0.0.`own` in the mesh.
fn config(key: PrivateKey, own: u8, peer: u8, public_key: PublicKey) -> WgConfig {
    let endpoint = Some(([203, 0, 113, peer], 51820).into());
    let allowed_ips = vec![format!("10.0.0.{peer}/32").parse().unwrap()];
    WgConfig {
        private_key: Some(key),
        addresses: vec![format!("10.0.0.{own}/24").parse().unwrap()],
        listen_port: Some(51820),
        peers: vec![PeerConfig { public_key, endpoint, allowed_ips, keepalive_seconds: 0 }],
    }
}

fn lose_above(bytes: u16) {
    run("nft add table ip path");
    for hook in ["prerouting", "postrouting"] {
        run(&format!("nft add chain ip path {hook} {{ type filter hook {hook} priority -450 ; }}"));
        for lost in [&format!("ip length > {bytes}"), "ip frag-off & 0x3fff != 0"] {
            run(&format!("nft add rule ip path {hook} ip daddr 203.0.113.0/24 {lost} drop"));
        }
    }
}

fn exchange(listener: &TcpListener) {
    let near = TcpStream::connect_timeout(&listener.local_addr().unwrap(), PATIENCE).unwrap();
    let far = listener.accept().unwrap().0;
    for (mut from, mut to) in [(&near, &far), (&far, &near)] {
        to.set_read_timeout(Some(PATIENCE)).unwrap();
        from.write_all(&[7; 8000]).unwrap();
        to.read_exact(&mut [0; 8000]).expect("a large message was lost");
    }
}

#[test]
fn the_mesh_fits_the_path_and_an_overlap_raises_an_alarm() {
    // The resolver file and boringtun's sockets go to a /run of this test's own.
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    mount(Some("tmpfs"), "/run", Some("tmpfs"), MsFlags::empty(), none).unwrap();
    let (node_key, host_key) = (PrivateKey::generate(), PrivateKey::generate());
    let (node_public, host_public) = (node_key.public(), host_key.public());

    // The peer has the larger MTU of a host or an earlier release.
    let (node, _host) = (new_network(), new_network());
    let there = format!("/proc/{}/fd/{}", std::process::id(), node.as_raw_fd());
    run(&format!("ip link add far0 type veth peer name eth0 netns {there}"));
    run("ip address add 203.0.113.1/24 dev far0");
    run("ip link set far0 up");
    let _peer = Interface::up("far-wg", &config(host_key, 1, 7, node_public), Backend::Userspace).unwrap();
    let listener = TcpListener::bind("10.0.0.1:0").unwrap();

    setns(&node, CloneFlags::CLONE_NEWNET).unwrap();
    actix_rt::System::new().block_on(async {
        let network =
            |keys: &str| toml::from_str(&format!("{keys}\nmode.static.address = '203.0.113.7/24'")).unwrap();
        let (facts, console) = (Facts::default(), Arc::new(Stdout) as Arc<dyn Console>);
        let mesh = Arc::new(Wireguard::on(Backend::Userspace, Firewall::default()));
        let uplink = bring_up_uplink(network("dns = ['10.0.0.2']"), &["eth0"], &mesh, &facts, &console);
        until("the alarm", || facts.alarms.active().iter().any(|alarm| alarm.name == "network-overlap"))
            .await;

        // As on Azure, where the link's MTU is 1500.
        lose_above(1400);
        mesh.up(&config(node_key, 7, 1, host_public)).unwrap();
        exchange(&listener);

        lose_above(1300);
        uplink.apply(network("mtu = 1300"));
        until("the lower MTU", || run("ip link show orama0").contains(" mtu 1240 ")).await;
        exchange(&listener);
        assert!(facts.alarms.active().is_empty());
    });
}
