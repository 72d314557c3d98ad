//! A network in which each node has its own link. A link can be cut in one or both directions, and its
//! traffic can be counted.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

const IP: &str = "/sbin/ip";
/// A MAC address that no interface has, so that frames sent to it are silently lost.
const NOWHERE: &str = "02:00:00:00:00:ff";
/// The last number of the test's own address in the network.
const TEST: u8 = 254;

#[derive(Clone, Copy, Debug)]
pub enum Cut {
    /// The node's outgoing packets are lost, but it still receives the others'.
    Outwards,
    Both,
}

pub struct Links {
    network: u8,
    nodes: u8,
}

impl Links {
    /// Creates the links of nodes 1 to `nodes`. Like the mounts, they are visible only to this thread and its
    /// children.
    pub fn new(network: u8, nodes: u8) -> Self {
        fs::create_dir_all("/run/netns").unwrap();
        mount(Some("netns"), "/run/netns", Some("tmpfs"), MsFlags::empty(), None::<&Path>).unwrap();
        unshare(CloneFlags::CLONE_NEWNET).expect("run as root: cargo xtask test host");
        let links = Self { network, nodes };
        ip("link set lo up");
        ip("link add switch type bridge forward_delay 0");
        ip(&format!("address add {}/24 dev switch", links.ip(TEST)));
        ip("link set switch up");
        for node in 1..=nodes {
            ip(&format!("netns add node{node}"));
            ip(&format!("link add port{node} type veth peer name eth0 netns node{node}"));
            ip(&format!("link set port{node} master switch up"));
            inside(node, "link set lo up");
            inside(node, &format!("address add {}/24 dev eth0", links.ip(node)));
            inside(node, "link set eth0 up");
        }
        links
    }

    pub fn ip(&self, node: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 80, self.network, node)
    }

    /// Returns a command that runs `program` in this node's network namespace.
    pub fn command(node: u8, program: &Path) -> Command {
        let mut command = Command::new(IP);
        command.args(["netns", "exec", &name(node)]).arg(program);
        command
    }

    pub fn cut(&self, node: u8, cut: Cut) {
        self.each_way(node, cut, |from, to| {
            inside(from, &format!("neigh replace {to} lladdr {NOWHERE} dev eth0 nud permanent"));
        });
    }

    pub fn mend(&self, node: u8, cut: Cut) {
        self.each_way(node, cut, |from, to| inside(from, &format!("neigh del {to} dev eth0")));
    }

    fn each_way(&self, node: u8, cut: Cut, change: impl Fn(u8, Ipv4Addr)) {
        for other in (1..=self.nodes).filter(|other| *other != node) {
            change(node, self.ip(other));
            if matches!(cut, Cut::Both) {
                change(other, self.ip(node));
            }
        }
    }
}

fn name(node: u8) -> String {
    format!("node{node}")
}

fn inside(node: u8, arguments: &str) {
    ip(&format!("netns exec {} {IP} {arguments}", name(node)));
}

fn ip(arguments: &str) {
    let status = Command::new(IP).args(arguments.split(' ')).stdin(Stdio::null()).status();
    assert!(status.expect("Debian's package iproute2").success(), "ip {arguments}");
}
