//! The filter in this machine's kernel: a node and its neighbour, each in a network namespace, with a public link and one that stands
//! for the mesh.

#[path = "host_firewall/networks.rs"]
mod networks;

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{Uid, setfsuid};
use orama_firewall::{Limit, Opening, ROOT, Refusal, apply, apply_limited, apply_with_networks};

const WEB: u32 = 2001;
const RESOLVER: u32 = 2002;
const CLOSED: u32 = 2003;
/// The kernel delivers over these links at once; this is for a neighbour that must be looked up first.
const PATIENCE: Duration = Duration::from_millis(1500);

/// The address of a host on one of the links.
type Link = fn(u8) -> IpAddr;
const PUBLIC: [Link; 2] = [
    |host| Ipv4Addr::new(192, 0, 2, host).into(),
    |host| Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, host.into()).into(),
];
const MESH: Link = |host| Ipv4Addr::new(10, 0, 0, host).into();

struct Host {
    network: File,
    number: u8,
}

/// Where, as whom, and at which port.
type End<'a> = (&'a Host, u32, u16);

impl Host {
    /// Sockets stay where they were made, and whose they are.
    fn run<T>(&self, uid: u32, work: impl FnOnce() -> T) -> T {
        setns(&self.network, CloneFlags::CLONE_NEWNET).unwrap();
        setfsuid(Uid::from_raw(uid));
        let done = work();
        setfsuid(Uid::from_raw(ROOT));
        done
    }

    fn ip(&self, arguments: &str) {
        let status = self.run(ROOT, || Command::new("/sbin/ip").args(arguments.split(' ')).status());
        assert!(status.unwrap().success(), "ip {arguments}");
    }
}

fn node_and_neighbour() -> [Host; 2] {
    let hosts = [1, 2].map(|number| {
        unshare(CloneFlags::CLONE_NEWNET).expect("run as root: cargo xtask test host");
        Host { network: File::open("/proc/thread-self/ns/net").unwrap(), number }
    });
    let there = format!("/proc/{}/fd/{}", std::process::id(), hosts[1].network.as_raw_fd());
    for name in ["eth0", "mesh0"] {
        hosts[0].ip(&format!("link add {name} type veth peer name {name} netns {there}"));
    }
    for host in &hosts {
        host.ip(&format!("address add {}/24 dev eth0", PUBLIC[0](host.number)));
        host.ip(&format!("address add {}/64 dev eth0 nodad", PUBLIC[1](host.number)));
        host.ip(&format!("address add {}/24 dev mesh0", MESH(host.number)));
        ["lo", "eth0", "mesh0"].iter().for_each(|name| host.ip(&format!("link set {name} up")));
    }
    for link in [PUBLIC[0], PUBLIC[1], MESH] {
        assert!(
            (0..10).any(|_| connects(link, (&hosts[1], ROOT), (&hosts[0], CLOSED, 4001))),
            "without a filter"
        );
    }
    hosts
}

fn connects(link: Link, (client, user): (&Host, u32), (server, owner, port): End<'_>) -> bool {
    let address = (link(server.number), port).into();
    let _listener = server.run(owner, || TcpListener::bind(address)).unwrap();
    client.run(user, || TcpStream::connect_timeout(&address, PATIENCE)).is_ok()
}

fn arrives(link: Link, from: End<'_>, to: End<'_>) -> bool {
    let [from, to] = [from, to]
        .map(|(host, uid, port)| host.run(uid, || UdpSocket::bind((link(host.number), port))).unwrap());
    to.set_read_timeout(Some(PATIENCE)).unwrap();
    from.send_to(b"x", to.local_addr().unwrap()).is_ok() && to.recv(&mut [0]).is_ok()
}

#[test]
fn only_what_is_opened_passes_and_only_for_its_user() {
    let [node, neighbour] = &node_and_neighbour();
    let openings = [
        (ROOT, Opening::PublicTcp(9999)),
        (ROOT, Opening::Wireguard(51820)),
        (WEB, Opening::PublicTcp(443)),
        (WEB, Opening::PublicUdp(443)),
        (RESOLVER, Opening::OutboundTcp),
        (RESOLVER, Opening::OutboundUdp(53)),
    ];
    node.run(ROOT, || apply("mesh0", &openings)).unwrap();
    for link in PUBLIC {
        // Root's answers always leave, so this is the way in alone.
        let open = (1..=u16::MAX).filter(|port| connects(link, (neighbour, ROOT), (node, ROOT, *port)));
        assert_eq!(open.collect::<Vec<_>>(), [443, 9999]);
        for (uid, answers, calls) in
            [(ROOT, true, true), (WEB, true, false), (RESOLVER, true, true), (CLOSED, false, false)]
        {
            assert_eq!(connects(link, (neighbour, ROOT), (node, uid, 443)), answers, "{uid} at 443");
            assert_eq!(connects(link, (node, uid), (neighbour, ROOT, 80)), calls, "{uid} calls");
        }
        for (uid, own, other, comes, goes) in [
            (WEB, 443, 7, true, true),
            (CLOSED, 443, 7, true, false),
            (CLOSED, 51820, 7, true, true),
            (RESOLVER, 40000, 53, true, true),
            (RESOLVER, 40000, 7, false, false),
            (CLOSED, 3322, 53, false, false),
        ] {
            let (here, there) = ((node, uid, own), (neighbour, ROOT, other));
            assert_eq!(
                (arrives(link, there, here), arrives(link, here, there)),
                (comes, goes),
                "{uid}: {own}, {other}"
            );
        }
    }
    assert!(
        connects(MESH, (neighbour, ROOT), (node, CLOSED, 4001))
            && connects(MESH, (node, CLOSED), (neighbour, ROOT, 4001))
    );
    assert!(connects(MESH, (node, CLOSED), (node, WEB, 6001)), "to itself");

    let enrolls = || connects(PUBLIC[0], (neighbour, ROOT), (node, ROOT, 9999));
    assert!(node.run(ROOT, || apply(&"x".repeat(100), &openings[1..])).is_err());
    assert!(enrolls(), "what the kernel refuses changes nothing");
    let many: Vec<_> = (1..2000).map(|port| (WEB, Opening::PublicUdp(port))).collect();
    node.run(ROOT, || apply("mesh0", &many)).unwrap();
    assert!(!enrolls());
}

#[test]
fn a_limited_peer_has_one_port_or_all_but_one() {
    let [node, peer] = &node_and_neighbour();
    let limit = |last, limit| {
        let limits = [(Ipv4Addr::new(10, 0, 0, last), limit)];
        node.run(ROOT, || apply_limited("mesh0", &[], &limits)).unwrap();
    };
    // Inwards and outwards.
    let passes =
        |port| [(peer, node), (node, peer)].map(|(from, to)| connects(MESH, (from, ROOT), (to, ROOT, port)));
    let listener = node.run(ROOT, || TcpListener::bind((MESH(1), 4002))).unwrap();
    let mut raft = peer.run(ROOT, || TcpStream::connect((MESH(1), 4002))).unwrap();
    let (mut accepted, _) = listener.accept().unwrap();
    accepted.set_read_timeout(Some(PATIENCE)).unwrap();

    limit(2, Limit::OnlyTcp(7500));
    assert_eq!([7500, 4001, 443].map(passes), [[true; 2], [false; 2], [false; 2]]);
    assert!(!arrives(MESH, (peer, ROOT, 7500), (node, ROOT, 7500)));
    assert!(!arrives(MESH, (node, ROOT, 3322), (peer, ROOT, 3322)));
    raft.write_all(b"x").unwrap();
    assert!(accepted.read_exact(&mut [0]).is_err(), "a connection from before goes on");

    limit(2, Limit::NotTcp(7500));
    assert_eq!([7500, 4001].map(passes), [[false; 2], [true; 2]]);
    limit(3, Limit::OnlyTcp(7500));
    assert_eq!(passes(4001), [true; 2], "another peer is limited");

    let ports = |last: u8| (5001..5014).map(move |port| (Ipv4Addr::new(10, 0, 0, last), port));
    let closed: Vec<_> = (2..=251).flat_map(ports).collect();
    node.run(ROOT, || orama_firewall::apply_closed("mesh0", &[], &[], &closed)).unwrap();
    assert_eq!([5001, 7500].map(passes), [[false, true], [true; 2]], "closed inwards only");
    node.run(ROOT, || orama_firewall::apply_closed("mesh0", &[], &[], &closed[13..])).unwrap();
    assert_eq!(passes(5001), [true; 2], "closed to other peers");
}

#[test]
fn a_refused_user_loses_one_port_of_the_mesh_and_nothing_else() {
    let [node, peer] = &node_and_neighbour();
    let refuse = |refusals: &[Refusal]| {
        let openings = [(CLOSED, Opening::OutboundTcp)];
        node.run(ROOT, || apply_with_networks("mesh0", &openings, &[], &[], refusals, None)).unwrap();
    };
    // On its own node and on another.
    let reaches = |uid, port| [node, peer].map(|server| connects(MESH, (node, uid), (server, WEB, port)));
    refuse(&[]);
    assert_eq!(reaches(CLOSED, 5001), [true; 2]);
    let listener = peer.run(WEB, || TcpListener::bind((MESH(2), 3320))).unwrap();
    let mut client = node.run(CLOSED, || TcpStream::connect((MESH(2), 3320))).unwrap();
    let (mut accepted, _) = listener.accept().unwrap();
    accepted.set_read_timeout(Some(PATIENCE)).unwrap();

    refuse(&[3320, 5001].map(|port| Refusal { uid: CLOSED, mesh: Ipv4Addr::new(10, 0, 0, 1), port }));
    assert_eq!(reaches(CLOSED, 5001), [false; 2]);
    let mapped: Link = |host| Ipv4Addr::new(10, 0, 0, host).to_ipv6_mapped().into();
    assert!(connects(mapped, (node, WEB), (peer, WEB, 5001)));
    assert!(!connects(mapped, (node, CLOSED), (peer, WEB, 5001)), "through an IPv6 socket");
    client.write_all(b"x").unwrap();
    assert!(accepted.read_exact(&mut [0]).is_err(), "a connection from before goes on");

    assert_eq!([reaches(CLOSED, 4001), reaches(RESOLVER, 5001), reaches(ROOT, 5001)], [[true; 2]; 3]);
    assert!(connects(|_| Ipv4Addr::LOCALHOST.into(), (node, CLOSED), (node, CLOSED, 5001)), "on loopback");
    assert!(connects(PUBLIC[0], (node, CLOSED), (peer, ROOT, 5001)), "outside");
    assert!(connects(MESH, (peer, CLOSED), (node, CLOSED, 5001)), "as a server");
}
