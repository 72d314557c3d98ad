//! One row for each provider: its network as its documentation or its users describe it, imitated with dnsmasq.

use orama_config::network::UplinkConfig;
use orama_uplink::UplinkStatus;

use crate::server::{FAR, Server, ip, reaches};
use crate::{CARDS, addresses, in_namespace, mtu, routes, start, wait_for};

#[derive(Clone, Copy)]
struct Network {
    /// The router's addresses.
    router: &'static [&'static str],
    /// The address to lease and the lease's time. `None`: there is no DHCP server.
    lease: Option<(&'static str, &'static str)>,
    options: &'static [&'static str],
    /// What the card must have in the end.
    address: Option<&'static str>,
    mtu: u16,
}

#[derive(Clone, Copy)]
struct Row {
    provider: &'static str,
    /// In the order of the cards.
    networks: &'static [Network],
    /// The `[network]` table, as a seed or a config drive gives it.
    config: &'static str,
    status: &'static str,
    routes: &'static [&'static str],
    resolver: &'static str,
    /// How the reason to refuse enrollment begins.
    overlap: Option<&'static str>,
}

const DNS: &str = "option:dns-server,192.0.2.53";
const HOST_MASK: &str = "option:netmask,255.255.255.255";
const NO_ROUTER: &str = "option:router";

const PUBLIC: Network = Network {
    router: &["203.0.113.1/24"],
    lease: Some(("203.0.113.7", "1h")),
    options: &[DNS],
    address: Some("203.0.113.7/24"),
    mtu: 1500,
};
const AWS: Network = Network {
    router: &["10.0.1.1/24"],
    lease: Some(("10.0.1.7", "1h")),
    options: &["option:dns-server,10.0.0.2", "option:mtu,9001"],
    address: Some("10.0.1.7/24"),
    mtu: 9001,
};
const PLAIN: Row = Row {
    provider: "Linode",
    networks: &[PUBLIC],
    config: "",
    status: "up0 has 203.0.113.7/24, gateway 203.0.113.1",
    routes: &["0.0.0.0/0 via 203.0.113.1"],
    resolver: "192.0.2.53",
    overlap: None,
};
const IN_VPC: Row = Row {
    provider: "AWS, in 10.0.0.0/16",
    networks: &[AWS],
    config: "",
    status: "up0 has 10.0.1.7/24, gateway 10.0.1.1",
    routes: &["0.0.0.0/0 via 10.0.1.1"],
    resolver: "10.0.0.2",
    overlap: Some("the resolver 10.0.0.2 of up0"),
};

const ROWS: [Row; 11] = [
    PLAIN,
    Row {
        provider: "Hetzner Cloud, with a private network in 10.0.0.0/16",
        networks: &[
            Network {
                router: &["203.0.113.1/24", "172.31.1.1/32"],
                options: &[DNS, HOST_MASK, "option:router,172.31.1.1"],
                address: Some("203.0.113.7/32"),
                ..PUBLIC
            },
            Network {
                router: &["10.0.0.1/24"],
                lease: Some(("10.0.0.2", "1h")),
                options: &[
                    HOST_MASK,
                    NO_ROUTER,
                    "option:mtu,1450",
                    "121,10.0.0.1/32,0.0.0.0,10.0.0.0/16,10.0.0.1",
                ],
                address: None,
                mtu: 1500,
            },
        ],
        status: "up0 has 203.0.113.7/32, gateway 172.31.1.1",
        routes: &["0.0.0.0/0 via 172.31.1.1"],
        ..PLAIN
    },
    Row {
        provider: "Vultr, with the private card first",
        networks: &[
            Network {
                router: &["10.1.96.1/20"],
                lease: Some(("10.1.96.7", "1h")),
                options: &[NO_ROUTER, "option:mtu,1450", "option:dns-server,10.1.96.1"],
                address: Some("10.1.96.7/20"),
                mtu: 1450,
            },
            PUBLIC,
        ],
        status: "up1 has 203.0.113.7/24, gateway 203.0.113.1",
        ..PLAIN
    },
    Row {
        provider: "DigitalOcean, with a private card that nobody serves",
        networks: &[PUBLIC, Network { router: &[], lease: None, address: None, ..PUBLIC }],
        ..PLAIN
    },
    Row {
        provider: "OVH, a dedicated server whose config drive names the second card",
        networks: &[
            Network { router: &[], lease: None, address: None, ..PUBLIC },
            Network {
                router: &["203.0.113.1/24", "100.64.0.1/32"],
                lease: None,
                address: Some("203.0.113.7/32"),
                ..PUBLIC
            },
        ],
        config: "interface = '02:00:00:00:AA:01'\n\
                 mode.static = { address = '203.0.113.7/32', gateway = '100.64.0.1', dns = ['192.0.2.53'] }",
        status: "up1 has 203.0.113.7/32, gateway 100.64.0.1",
        routes: &["0.0.0.0/0 via 100.64.0.1"],
        ..PLAIN
    },
    Row {
        provider: "Contabo, with an address from cloud-init",
        networks: &[Network { lease: None, ..PUBLIC }],
        config: "mode.static = { address = '203.0.113.7/24', gateway = '203.0.113.1', dns = ['192.0.2.53'] }",
        ..PLAIN
    },
    IN_VPC,
    Row {
        provider: "AWS, with another resolver",
        config: "dns = ['192.0.2.53']",
        resolver: "192.0.2.53",
        overlap: None,
        ..IN_VPC
    },
    Row {
        provider: "Google Cloud",
        networks: &[Network {
            router: &["10.128.0.1/20"],
            lease: Some(("10.128.0.7", "1h")),
            options: &[DNS, HOST_MASK, "option:mtu,1460", "121,10.128.0.1/32,0.0.0.0,0.0.0.0/0,10.128.0.1"],
            address: Some("10.128.0.7/32"),
            mtu: 1460,
        }],
        status: "up0 has 10.128.0.7/32, gateway 10.128.0.1",
        routes: &["0.0.0.0/0 via 10.128.0.1"],
        ..PLAIN
    },
    Row {
        provider: "Azure",
        networks: &[Network {
            router: &["10.1.0.1/24"],
            lease: Some(("10.1.0.4", "infinite")),
            options: &[DNS, "121,0.0.0.0/0,10.1.0.1,192.0.2.53/32,10.1.0.1"],
            address: Some("10.1.0.4/24"),
            mtu: 1500,
        }],
        status: "up0 has 10.1.0.4/24, gateway 10.1.0.1",
        routes: &["0.0.0.0/0 via 10.1.0.1", "192.0.2.53/32 via 10.1.0.1"],
        ..PLAIN
    },
    Row {
        provider: "Azure, in its default subnet",
        networks: &[Network {
            router: &["10.0.0.1/24"],
            lease: Some(("10.0.0.4", "infinite")),
            address: Some("10.0.0.4/24"),
            ..PUBLIC
        }],
        status: "up0 has 10.0.0.4/24, gateway 10.0.0.1",
        routes: &["0.0.0.0/0 via 10.0.0.1"],
        overlap: Some("the address 10.0.0.4 of up0"),
        ..PLAIN
    },
];

#[test]
fn each_providers_network_works_or_is_refused_in_words() {
    for row in ROWS {
        println!("{}", row.provider);
        in_namespace(async move || check(row).await);
    }
}

#[test]
fn a_private_network_that_answers_first_leaves_nothing_behind() {
    let row = ROWS.into_iter().find(|row| row.provider.ends_with("private network in 10.0.0.0/16")).unwrap();
    in_namespace(async move || {
        let serve = |number: usize| {
            let Network { router, lease, options, .. } = row.networks[number];
            let (mut server, (address, time)) = (Server::new(CARDS[number], router), lease.unwrap());
            server.serve(address, time, options);
            server
        };
        let private = serve(1);
        let (uplink, _resolv_conf) = start(UplinkConfig::default());
        crate::acknowledged(&private, 2).await;
        assert_eq!(mtu(CARDS[1]), 1450);
        let _public = serve(0);
        wait_for(&mut uplink.status(), |status| status.to_string() == row.status).await;
        assert_eq!((addresses(CARDS[1]), mtu(CARDS[1])), (Vec::new(), 1500));
        assert_eq!(routes(), row.routes);
    });
}

async fn check(row: Row) {
    let mut servers = Vec::new();
    for (number, (card, network)) in CARDS.iter().zip(row.networks).enumerate() {
        let mut server = Server::new(card, network.router);
        ip(&format!("link set {card} address 02:00:00:00:aa:0{number}"));
        match network.lease {
            Some((address, time)) => server.serve(address, time, network.options),
            None => server.ip("link set srv0 up"),
        }
        servers.push(server);
    }
    let (uplink, resolv_conf) = start(toml::from_str::<UplinkConfig>(row.config).unwrap());
    let up = wait_for(&mut uplink.status(), |status| matches!(status, UplinkStatus::Up(_))).await;
    assert_eq!(up.to_string(), row.status);
    // A second acknowledgement is a renewal, so each card's first lease has been dealt with by then.
    for (server, _) in servers.iter().zip(row.networks).skip(1).filter(|(_, it)| it.lease.is_some()) {
        crate::acknowledged(server, 2).await;
    }
    for (card, network) in CARDS.iter().zip(row.networks) {
        assert_eq!(
            (addresses(card), mtu(card)),
            (Vec::from_iter(network.address.map(String::from)), network.mtu)
        );
    }
    assert_eq!(routes(), row.routes);
    assert!(reaches(FAR));
    assert_eq!(resolv_conf.servers(), [row.resolver]);
    match (uplink.overlap(), row.overlap) {
        (Some(said), Some(expected)) => assert!(said.starts_with(expected), "{said}"),
        (said, expected) => assert_eq!(said.as_deref(), expected),
    }
}
