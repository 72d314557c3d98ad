//! Two nodes with services in networks of their own. `WEB` and `RESOLVER` both listen on port 80 of the first, and `CLOSED` on
//! port 80 of the second.

use std::net::{SocketAddr, SocketAddrV4};

use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};
use orama_firewall::networks::{GATEWAY, Instance, Networks, Side, instance_address, name_address};
use orama_firewall::{apply_with_networks, confinement};
use orama_uplink::own_network;

use super::*;

const SHARED_PORT: u16 = 4001;
const LINK_LOCAL: Link = |host| Ipv4Addr::new(169, 254, 7, host).into();

fn mesh(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, number)
}

fn node_port(uid: u32) -> u16 {
    20_000 + uid as u16
}

fn name(uid: u32) -> SocketAddrV4 {
    SocketAddrV4::new(name_address(uid, 0), 80)
}

/// Only `WEB` may reach anything: itself, `CLOSED` and one port of the mesh.
fn networks(number: u8) -> Networks {
    let mut networks = Networks::new(mesh(number));
    for (uid, home) in [(WEB, 1), (RESOLVER, 1), (CLOSED, 2)] {
        let mut target = SocketAddrV4::new(mesh(home), node_port(uid));
        if home == number {
            let mut instance = Instance::new(uid, Side::A);
            instance.ports = vec![(node_port(uid), 80)];
            if uid == WEB {
                (instance.names, instance.mesh_ports) = (vec![name(WEB), name(CLOSED)], vec![SHARED_PORT]);
            }
            networks.instances.push(instance);
            target = SocketAddrV4::new(instance_address(uid, Side::A), 80);
        }
        networks.names.push((name(uid), target));
    }
    networks
}

/// Returns the two nodes, and the three services. The second node's public ports stand for the internet.
fn cluster() -> ([Host; 2], [Host; 3]) {
    let nodes = node_and_neighbour();
    let of_first = [
        (WEB, Opening::PublicTcp(80)),
        (RESOLVER, Opening::OutboundTcp),
        (RESOLVER, Opening::OutboundUdp(53)),
    ];
    let of_second =
        [(ROOT, Opening::PublicTcp(81)), (ROOT, Opening::PublicUdp(53)), (ROOT, Opening::PublicUdp(54))];
    for (node, openings) in nodes.iter().zip([of_first, of_second]) {
        node.ip(&format!("address add {}/24 dev eth0", LINK_LOCAL(node.number)));
        node.run(ROOT, || {
            std::fs::write("/proc/sys/net/ipv4/conf/all/rp_filter", "1").unwrap();
            confinement::apply("mesh0", [10, 0, 0]).unwrap();
            apply_with_networks("mesh0", &openings, &[], &[], &[], Some(&networks(node.number))).unwrap();
            own_network::prepare_node().unwrap();
        });
    }
    let services = [(WEB, 0), (RESOLVER, 0), (CLOSED, 1)].map(|(uid, node)| {
        // The second replaces the first, as at a restart.
        let [_, network] =
            [(); 2].map(|()| nodes[node].run(ROOT, || own_network::create(uid, Side::A, 1420)).unwrap());
        Host { network: network.into(), number: 0 }
    });
    (nodes, services)
}

/// Returns the address that the server has seen, if a megabyte has passed in each direction.
fn reaches(client: &Host, address: impl Into<SocketAddr>, (server, port): (&Host, u16)) -> Option<IpAddr> {
    let listener = server.run(ROOT, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))).unwrap();
    let near = client.run(CLOSED, || TcpStream::connect_timeout(&address.into(), PATIENCE)).ok()?;
    let (far, peer) = listener.accept().unwrap();
    for (mut from, mut to) in [(&near, &far), (&far, &near)] {
        to.set_read_timeout(Some(10 * PATIENCE)).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(move || from.write_all(&vec![7; 1 << 20]).unwrap());
            to.read_exact(&mut vec![0; 1 << 20]).unwrap();
        });
    }
    Some(peer.ip())
}

fn tracked(node: &Host) -> u32 {
    let count = node.run(ROOT, || std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count"));
    count.unwrap().trim().parse().unwrap()
}

#[test]
fn clients_reach_each_service_at_its_own_port_80() {
    let ([first, second], [web, resolver, closed]) = &cluster();
    for (uid, service, home) in [(WEB, web, 1), (RESOLVER, resolver, 1), (CLOSED, closed, 2)] {
        for client in [first, second] {
            assert!(
                reaches(client, name(uid), (service, 80)).is_some(),
                "{uid} by name from {}",
                client.number
            );
            let seen = reaches(client, (mesh(home), node_port(uid)), (service, 80));
            assert_eq!(seen, Some(MESH(client.number)), "{uid}");
        }
    }
    assert_eq!(
        reaches(first, (instance_address(WEB, Side::A), 81), (web, 81)),
        None,
        "a port that is not listed"
    );
    let listener = closed.run(ROOT, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))).unwrap();
    first.run(ROOT, || {
        let socket = socket(AddressFamily::Inet, SockType::Stream, SockFlag::empty(), None).unwrap();
        bind(socket.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(mesh(1), 0))).unwrap();
        connect(socket.as_raw_fd(), &SockaddrIn::from(name(CLOSED))).expect("a client on the mesh address");
    });
    drop(listener);
    assert_eq!(reaches(first, (name_address(WEB, 0), 81), (first, 81)), None, "a name without that port");

    // The visitor is root, whom the second node's filter lets out.
    let visit = |address: IpAddr, port, service: &Host| {
        let listener = service.run(ROOT, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))).unwrap();
        let _open =
            second.run(ROOT, || TcpStream::connect_timeout(&(address, port).into(), PATIENCE)).ok()?;
        Some(listener.accept().unwrap().1.ip())
    };
    assert_eq!(visit(PUBLIC[0](1), 80, web), Some(PUBLIC[0](2)));
    assert_eq!(visit(PUBLIC[0](1), node_port(RESOLVER), resolver), None);
    second.ip(&format!("route add {}/32 via {}", instance_address(RESOLVER, Side::A), PUBLIC[0](1)));
    assert_eq!(visit(instance_address(RESOLVER, Side::A).into(), 80, resolver), None);

    let (at, networks) = ((mesh(1), node_port(WEB)), networks(1));
    for (limits, closed) in
        [(&[(mesh(2), Limit::OnlyTcp(7500))][..], &[][..]), (&[], &[(mesh(2), node_port(WEB))])]
    {
        first.run(ROOT, || apply_with_networks("mesh0", &[], limits, closed, &[], Some(&networks))).unwrap();
        assert!(reaches(second, at, (web, 80)).is_none() && reaches(first, at, (web, 80)).is_some());
    }
}

#[test]
fn a_service_reaches_only_what_it_names() {
    let ([first, second], [web, resolver, closed]) = &cluster();
    let at = |address: IpAddr, port: u16| SocketAddr::new(address, port);
    for (address, server, by_web, by_resolver) in [
        (name(WEB).into(), (web, 80), true, false),
        (name(CLOSED).into(), (closed, 80), true, false),
        (name(RESOLVER).into(), (resolver, 80), false, false),
        (at(MESH(1), SHARED_PORT), (first, SHARED_PORT), true, false),
        (at(MESH(2), SHARED_PORT), (second, SHARED_PORT), true, false),
        (at(MESH(1), 9998), (first, 9998), false, false),
        (at(MESH(2), node_port(CLOSED)), (closed, 80), false, false),
        (at(GATEWAY.into(), SHARED_PORT), (first, SHARED_PORT), false, false),
        (at(PUBLIC[0](1), SHARED_PORT), (first, SHARED_PORT), false, false),
        (at(PUBLIC[0](2), 81), (second, 81), false, true),
        (at(LINK_LOCAL(2), 81), (second, 81), false, false),
    ] {
        let found = [web, resolver].map(|client| reaches(client, address, server).is_some());
        assert_eq!(found, [by_web, by_resolver], "{address}");
    }
    assert_eq!(reaches(resolver, (instance_address(WEB, Side::A), 80), (web, 80)), None);
    assert_eq!(reaches(resolver, (PUBLIC[0](2), 81), (second, 81)), Some(PUBLIC[0](1)));

    for (client, link, port, is_answered) in [
        (resolver, PUBLIC[0], 53, true),
        (resolver, PUBLIC[0], 54, false),
        (resolver, MESH, 53, false),
        (web, PUBLIC[0], 53, false),
    ] {
        let [near, far] = [(client, 0), (second, port)].map(|(host, port)| {
            let socket = host.run(ROOT, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))).unwrap();
            socket.set_read_timeout(Some(PATIENCE)).map(|()| socket).unwrap()
        });
        near.send_to(b"?", (link(2), port)).unwrap();
        let answered = far
            .recv_from(&mut [0])
            .and_then(|(_, from)| far.send_to(b"!", from))
            .and_then(|_| near.recv(&mut [0]));
        assert_eq!(answered.is_ok(), is_answered, "{}:{port}", link(2));
    }
}

#[test]
fn no_other_traffic_is_tracked_and_a_connection_outlasts_new_rules() {
    let ([first, second], [web, _, closed]) = &cluster();
    for (client, server) in [(first, second), (second, first), (first, first)] {
        assert!(reaches(client, (mesh(server.number), SHARED_PORT), (server, SHARED_PORT)).is_some());
    }
    assert!(
        connects(PUBLIC[0], (first, ROOT), (second, ROOT, 81))
            && arrives(MESH, (second, ROOT, 7), (first, ROOT, 7))
    );
    let _listener = web.run(ROOT, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))).unwrap();
    first
        .run(ROOT, || TcpStream::connect_timeout(&(instance_address(WEB, Side::A), 80).into(), PATIENCE))
        .expect("a probe");
    assert_eq!([first, second].map(tracked), [0, 0]);

    let listener = closed.run(ROOT, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))).unwrap();
    let mut near = web.run(WEB, || TcpStream::connect_timeout(&name(CLOSED).into(), PATIENCE)).unwrap();
    let mut far = listener.accept().unwrap().0;
    for node in [first, second] {
        node.run(ROOT, || apply_with_networks("mesh0", &[], &[], &[], &[], Some(&networks(node.number))))
            .unwrap();
    }
    far.set_read_timeout(Some(PATIENCE))
        .and_then(|()| near.write_all(b"x"))
        .and_then(|()| far.read_exact(&mut [0]))
        .unwrap();
    assert_eq!([first, second].map(tracked), [1, 1]);
}

#[test]
fn an_instance_that_is_down_refuses_at_once() {
    let ([first, second], [web, ..]) = &cluster();
    second.ip(&format!("link delete {}", orama_firewall::networks::interface(CLOSED, Side::A)));
    for client in [first, second, web] {
        let refused =
            client.run(CLOSED, || TcpStream::connect_timeout(&name(CLOSED).into(), PATIENCE)).unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused, "{}", client.number);
    }
}
