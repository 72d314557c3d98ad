//! The uplink against a real kernel and a real DHCP server, in network namespaces that each test makes itself.
//! Needs root and dnsmasq; fails when either is missing.

#[path = "host_uplink/fallback.rs"]
mod fallback;
#[path = "host_uplink/providers.rs"]
mod providers;
#[path = "host_uplink/server.rs"]
mod server;

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, unshare};
use orama_config::network::{Mode, StaticConfig, UplinkConfig};
use orama_uplink::{Uplink, UplinkStatus, bring_up};
use server::{FAR, Server, ip, reaches};
use tokio::sync::watch;

const CARDS: [&str; 2] = ["up0", "up1"];

/// Runs a test on a thread in a new network namespace, on a current_thread runtime as actix has it.
fn in_namespace(test: impl AsyncFnOnce() + Send + 'static) {
    assert!(nix::unistd::geteuid().is_root(), "this test makes network namespaces: run it as root");
    let thread = std::thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNET).expect("cannot make a network namespace");
        // As on a node.
        std::fs::write("/proc/sys/net/ipv4/conf/all/rp_filter", "1").unwrap();
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test());
    });
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

struct ResolvConf(tempfile::TempDir);

impl ResolvConf {
    fn servers(&self) -> Vec<String> {
        after(&std::fs::read_to_string(self.0.path().join("resolv.conf")).unwrap(), "nameserver")
    }
}

fn start(config: UplinkConfig) -> (Uplink, ResolvConf) {
    let folder = tempfile::tempdir().unwrap();
    let (task, uplink) = Uplink::start(config, folder.path().join("resolv.conf"), &CARDS);
    tokio::spawn(task);
    (uplink, ResolvConf(folder))
}

/// The words that follow `key`.
fn after(text: &str, key: &str) -> Vec<String> {
    let words: Vec<_> = text.split_whitespace().collect();
    words.windows(2).filter(|pair| pair[0] == key).map(|pair| pair[1].to_owned()).collect()
}

fn is_up(name: &str) -> bool {
    !ip(&format!("link show dev {name} up")).is_empty()
}

fn mtu(name: &str) -> u16 {
    after(&ip(&format!("link show dev {name}")), "mtu")[0].parse().unwrap()
}

/// `address/prefix` of every IPv4 address of an interface.
fn addresses(name: &str) -> Vec<String> {
    after(&ip(&format!("-4 address show dev {name}")), "inet")
}

/// `destination via gateway` of every IPv4 route of the main table that has a gateway, sorted.
fn routes() -> Vec<String> {
    let route = |line: &str| {
        let destination = line.split(' ').next()?.replace("default", "0.0.0.0/0");
        let prefix = if destination.contains('/') { "" } else { "/32" };
        Some(format!("{destination}{prefix} via {}", after(line, "via").first()?))
    };
    let mut routes: Vec<_> = ip("-4 route show").lines().filter_map(route).collect();
    routes.sort();
    routes
}

/// Waits for a status that passes, 40 s at most.
async fn wait_for(
    status: &mut watch::Receiver<UplinkStatus>,
    passes: impl Fn(&UplinkStatus) -> bool,
) -> UplinkStatus {
    let wait = async { status.wait_for(|status| passes(status)).await.unwrap().clone() };
    match tokio::time::timeout(Duration::from_secs(40), wait).await {
        Ok(found) => found,
        Err(_) => panic!("still: {}", *status.borrow()),
    }
}

async fn says(uplink: &Uplink, text: &str) {
    wait_for(&mut uplink.status(), |status| status.to_string().starts_with(text)).await;
}

/// Waits until the server has given or renewed a lease so many more times.
async fn acknowledged(server: &Server, times: usize) {
    let (deadline, mut seen) = (Instant::now() + Duration::from_secs(40), 0);
    while seen < times {
        assert!(Instant::now() < deadline, "the lease was not renewed");
        tokio::time::sleep(Duration::from_millis(50)).await;
        seen += server.acknowledgements();
    }
}

fn fixed(address: &str, gateway: Option<&str>, dns: &[&str]) -> UplinkConfig {
    let mode = Mode::Static(StaticConfig {
        address: address.parse().unwrap(),
        gateway: gateway.map(|gateway| gateway.parse().unwrap()),
        dns: dns.iter().map(|server| server.parse().unwrap()).collect(),
    });
    UplinkConfig { interface: Some("up0".into()), mode, ..Default::default() }
}

#[test]
fn a_static_address_is_applied_and_replaced() {
    in_namespace(async || {
        let folder = tempfile::tempdir().unwrap();
        let resolv_conf = folder.path().join("orama/resolv.conf");
        ip("link add up0 type veth peer name far0");
        ip("link set far0 up");
        assert!(!is_up("lo"));
        let (task, mut status) = bring_up(
            fixed("192.0.2.10/24", Some("192.0.2.1"), &["192.0.2.53", "9.9.9.9"]),
            resolv_conf.clone(),
        );
        let task = tokio::spawn(task);
        let up = wait_for(&mut status, |status| matches!(status, UplinkStatus::Up(_))).await;
        assert_eq!(up.to_string(), "up0 has 192.0.2.10/24, gateway 192.0.2.1");
        assert!(is_up("lo"));
        assert_eq!(addresses("up0"), ["192.0.2.10/24"]);
        assert_eq!(routes(), ["0.0.0.0/0 via 192.0.2.1"]);
        let resolver = std::fs::read_to_string(&resolv_conf).unwrap();
        assert!(resolver.ends_with("nameserver 192.0.2.53\nnameserver 9.9.9.9\n"), "{resolver}");

        // A restart finds its own work and does not stumble over it; a gateway outside the network is on the link.
        task.abort();
        let (task, mut status) = bring_up(fixed("192.0.2.10/24", Some("198.51.100.1"), &[]), resolv_conf);
        tokio::spawn(task);
        wait_for(&mut status, |status| matches!(status, UplinkStatus::Up(_))).await;
        assert_eq!(addresses("up0"), ["192.0.2.10/24"]);
        assert_eq!(routes(), ["0.0.0.0/0 via 198.51.100.1"]);
    });
}

#[test]
fn what_is_missing_is_reported_and_tried_again() {
    in_namespace(async || {
        let folder = tempfile::tempdir().unwrap();
        // Virtual interfaces are no uplink unless they are named.
        ip("link add eth0 type veth peer name eth1");
        let (task, mut status) = bring_up(UplinkConfig::default(), folder.path().join("a"));
        tokio::spawn(task);
        let retrying = wait_for(&mut status, |status| matches!(status, UplinkStatus::Retrying { .. })).await;
        assert_eq!(retrying.to_string(), "there is no ethernet interface after 1 try, next in 1 s");

        let (task, mut status) = bring_up(fixed("192.0.2.10/24", None, &[]), folder.path().join("b"));
        tokio::spawn(task);
        let retrying = wait_for(&mut status, |status| matches!(status, UplinkStatus::Retrying { .. })).await;
        assert_eq!(retrying.to_string(), "there is no interface up0 after 1 try, next in 1 s");
        ip("link add up0 type veth peer name far0");
        wait_for(&mut status, |status| status.to_string().starts_with("no link on up0")).await;
        ip("link set far0 up");
        wait_for(&mut status, |status| matches!(status, UplinkStatus::Up(_))).await;
        assert_eq!(addresses("up0"), ["192.0.2.10/24"]);
    });
}

#[test]
fn a_lease_is_waited_for_taken_renewed_and_changed() {
    in_namespace(async || {
        let mut server = Server::new("up0", &["10.99.0.1/24"]);
        let (uplink, resolv_conf) = start(UplinkConfig::default());
        let mut status = uplink.status();
        // The other end is down: no link, so there is nobody to ask.
        let retrying = wait_for(&mut status, |status| matches!(status, UplinkStatus::Retrying { .. })).await;
        assert_eq!(retrying.to_string(), "no link on up0 after 1 try, next in 1 s");

        // A server that answers nobody: the link comes up, the answer does not.
        server.serve("10.99.0.50", "static", &[]);
        says(&uplink, "no DHCP answer on up0 after ").await;

        let router = "option:router,10.99.0.9";
        let classless = "option:classless-static-route,0.0.0.0/0,10.99.0.1,198.51.100.0/24,10.99.0.2";
        server.serve(
            "10.99.0.50",
            "2m",
            &[router, "option:dns-server,10.99.0.53", "option:mtu,1450", classless],
        );
        wait_for(&mut status, |status| matches!(status, UplinkStatus::Up(_))).await;
        assert_eq!(addresses("up0"), ["10.99.0.50/24"]);
        assert_eq!(routes(), ["0.0.0.0/0 via 10.99.0.1", "198.51.100.0/24 via 10.99.0.2"]);
        assert_eq!(resolv_conf.servers(), ["10.99.0.53"]);
        let lease = status.borrow_and_update().lease().cloned().unwrap();
        assert_eq!((lease.gateway, lease.mtu), (Some(Ipv4Addr::new(10, 99, 0, 1)), Some(1450)));

        // The lease and two renewals, the first of which has been dealt with.
        acknowledged(&server, 3).await;
        assert!(!status.has_changed().unwrap(), "a renewal without a change was reported as one");

        // The same server gives the same address, with another way out and no MTU.
        server.serve("10.99.0.50", "2m", &[router]);
        says(&uplink, "up0 has 10.99.0.50/24, gateway 10.99.0.9").await;
        assert_eq!(routes(), ["0.0.0.0/0 via 10.99.0.9"]);
        assert_eq!((addresses("up0"), mtu("up0")), (vec!["10.99.0.50/24".into()], 1500));
    });
}

#[test]
fn a_lease_follows_a_new_address_and_a_new_server() {
    in_namespace(async || {
        let mut server = Server::new("up0", &["203.0.113.1/24"]);
        server.serve("203.0.113.7", "2m", &[]);
        let (uplink, _resolv_conf) = start(UplinkConfig::default());
        says(&uplink, "up0 has 203.0.113.7/24").await;

        server.serve("203.0.113.8", "2m", &[]);
        says(&uplink, "up0 has 203.0.113.8/24").await;
        assert_eq!(addresses("up0"), ["203.0.113.8/24"]);
        assert!(reaches(FAR));

        // Renewals go to a machine that is gone. The lease would outlast the wait, so this is a rebinding.
        server.ip("link set srv0 address 02:00:00:00:bb:02");
        server.serve("203.0.113.8", "2m", &["option:router,203.0.113.2"]);
        says(&uplink, "up0 has 203.0.113.8/24, gateway 203.0.113.2").await;
    });
}

#[test]
fn an_infinite_lease_is_checked_when_the_link_returns() {
    in_namespace(async || {
        let mut server = Server::new("up0", &["203.0.113.1/24"]);
        server.serve("203.0.113.7", "infinite", &[]);
        let (uplink, _resolv_conf) = start(UplinkConfig::default());
        says(&uplink, "up0 has 203.0.113.7/24").await;
        // The uplink does not run meanwhile, and never sees the link down.
        server.ip("link set srv0 down");
        server.serve("203.0.113.8", "infinite", &[]);
        says(&uplink, "up0 has 203.0.113.8/24").await;
        assert_eq!(addresses("up0"), ["203.0.113.8/24"]);
        assert!(reaches(FAR));
    });
}

#[test]
fn a_public_lease_takes_over_from_a_providers_private_address() {
    in_namespace(async || {
        let private = Server::new("up0", &["192.168.5.1/24"]);
        private.ip("link set srv0 up");
        let mut public = Server::new("up1", &["203.0.113.1/24"]);
        let config = fixed("192.168.5.2/24", Some("192.168.5.1"), &[]);
        let (uplink, _resolv_conf) = start(config.clone());
        uplink.set_dhcp_beside(Some(config.clone()));
        says(&uplink, "up0 has 192.168.5.2/24").await;
        public.serve("203.0.113.7", "1h", &[]);
        says(&uplink, "up1 has 203.0.113.7/24").await;
        let routed =
            ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"].map(|it| format!("{it} via 192.168.5.1"));
        assert_eq!(routes(), [&["0.0.0.0/0 via 203.0.113.1".to_owned()][..], &routed[..]].concat());
        assert!(reaches(FAR) && reaches(Ipv4Addr::new(192, 168, 5, 1)));

        uplink.set_dhcp_beside(None);
        says(&uplink, "up0 has 192.168.5.2/24").await;
        assert_eq!((addresses("up1"), routes()), (vec![], vec!["0.0.0.0/0 via 192.168.5.1".to_owned()]));
        uplink.set_dhcp_beside(Some(config));
        says(&uplink, "up1 has 203.0.113.7/24").await;
    });
}

#[test]
fn a_configuration_is_replaced_while_it_runs_and_leaves_nothing_behind() {
    in_namespace(async || {
        let mut server = Server::new("up0", &["203.0.113.1/24"]);
        server.serve("203.0.113.7", "1h", &["option:dns-server,192.0.2.53"]);
        let (uplink, resolv_conf) = start(UplinkConfig::default());
        let same_subnet = fixed("203.0.113.8/24", Some("203.0.113.1"), &["192.0.2.54"]);
        let tuned =
            UplinkConfig { mtu: Some(1300), dns: vec![[192, 0, 2, 55].into()], ..same_subnet.clone() };
        for (config, address, bytes, resolver) in [
            (UplinkConfig::default(), "203.0.113.7/24", 1500, "192.0.2.53"),
            (same_subnet.clone(), "203.0.113.8/24", 1500, "192.0.2.54"),
            (tuned, "203.0.113.8/24", 1300, "192.0.2.55"),
            (
                fixed("203.0.113.9/24", Some("203.0.113.1"), &["192.0.2.54"]),
                "203.0.113.9/24",
                1500,
                "192.0.2.54",
            ),
            (UplinkConfig::default(), "203.0.113.7/24", 1500, "192.0.2.53"),
        ] {
            uplink.apply(config);
            says(&uplink, "up0 has ").await;
            assert_eq!((addresses("up0"), mtu("up0")), (vec![address.into()], bytes));
            assert_eq!(resolv_conf.servers(), [resolver]);
            assert!(reaches(FAR), "{address}");
        }

        // The old address must not make a configuration look good that the node could not boot with.
        uplink.apply(UplinkConfig { interface: Some("up7".into()), ..same_subnet });
        says(&uplink, "there is no interface up7").await;
        assert_eq!((addresses("up0"), routes()), (vec![], vec![]));
    });
}
