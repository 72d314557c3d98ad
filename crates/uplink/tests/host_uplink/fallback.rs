//! A seed's network that cannot be applied gives way to DHCP, and returns when it can.

use super::*;

fn start_seeded(config: UplinkConfig) -> (Uplink, ResolvConf) {
    let started = start(config.clone());
    started.0.set_seeded(vec![config]);
    started
}

#[test]
fn dhcp_is_tried_whatever_the_obstacle() {
    let via = |router| fixed("192.0.2.10/24", Some(router), &[]);
    let on = |name: &str, config| UplinkConfig { interface: Some(name.into()), ..config };
    let cases = [
        (on("52:54:00:12:34:56", via("192.0.2.1")), "there is no interface 52:54:00:12:34:56"),
        (on("eth7", UplinkConfig::default()), "there is no interface eth7"),
        (on("up1", via("192.0.2.1")), "no link on up1"),
        (on("up1", UplinkConfig::default()), "no DHCP answer on up1"),
        (via("192.0.2.255"), "cannot add the route"),
        (via("192.0.2.1"), "the router 192.0.2.1 does not answer on up0"),
        (via("192.0.2.10"), "the router 192.0.2.10 does not answer on up0"),
    ];
    let check = |config: UplinkConfig, why: &'static str| {
        in_namespace(async move || {
            let (mut server, other) = (Server::new("up0", &["203.0.113.1/24"]), Server::new("up1", &[]));
            server.serve("203.0.113.7", "1h", &[]);
            if !why.starts_with("no link") {
                other.ip("link set srv0 up");
            }
            let (uplink, _resolv_conf) = start_seeded(UplinkConfig { mtu: Some(9000), ..config });
            says(&uplink, "up0 has 203.0.113.7/24").await;
            let said = uplink.fallback().borrow().clone().unwrap();
            assert!(said.starts_with(why), "{why}: {said}");
            assert_eq!((addresses("up0"), mtu("up0")), (vec!["203.0.113.7/24".into()], 1500), "{why}");
            assert!(reaches(FAR), "{why}");
        });
    };
    std::thread::scope(|scope| {
        for (config, why) in cases {
            scope.spawn(move || check(config, why));
        }
    });
}

#[test]
fn the_static_address_returns_with_its_router_and_a_network_of_the_settings_gets_no_help() {
    in_namespace(async || {
        let mut server = Server::new("up0", &["203.0.113.1/24"]);
        server.serve("203.0.113.7", "1h", &[]);
        let config = fixed("192.0.2.10/24", Some("192.0.2.1"), &[]);
        let (uplink, _resolv_conf) = start_seeded(config.clone());
        says(&uplink, "up0 has 203.0.113.7/24").await;
        server.ip("address add 192.0.2.1/24 dev srv0");
        says(&uplink, "up0 has 192.0.2.10/24").await;
        assert_eq!(addresses("up0"), ["192.0.2.10/24"]);
        assert!(uplink.fallback().borrow().is_none() && reaches(FAR));

        // The fourth try comes after the time at which a seed's network would give way.
        uplink.apply(UplinkConfig { interface: Some("up7".into()), ..config });
        wait_for(&mut uplink.status(), |it| matches!(it, UplinkStatus::Retrying { tries: 4.., .. })).await;
        assert!(uplink.fallback().borrow().is_none() && addresses("up0").is_empty());
    });
}
