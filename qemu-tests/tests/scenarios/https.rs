//! docs/operate/https.md: nginx is deployed with a name and a `.env` file. Under load it gets new versions on one node and on
//! three, one that cannot start, one that answers only 500, new credentials, reboots and an OS update, and no request is lost.
//! One that fails only some visitors is reverted. Its SIGTERM cuts all connections.
//! `ORAMA_DEPLOYS` sets the number of versions for each size of the cluster.

pub mod load;

use std::fs;

use orama_testing::images::{Layer, archive};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::{Value, json};

use self::load::{Load, Visitor};
use crate::added_service::{self, SHIPPED, change};
use crate::examples::kit;

pub const NAME: &str = "shop.example.com";
/// This version answers every request with 500, although its port is open and its health check passes.
const BROKEN: &str = "broken";
/// This one fails only a page that no probe asks for.
const PARTLY_BROKEN: &str = "partly-broken";
/// It listens on the address of its host name, as Next.js does.
const ENTRY_SCRIPT: &str = r#"#!/bin/busybox sh
/bin/busybox sed "s/HOST/$HOSTNAME/; s/SECRETS/$TOKEN $V299 ${#LARGE}/" /etc/nginx/nginx.conf >/run/nginx.conf
exec nginx -e /dev/stderr -c /run/nginx.conf -g 'daemon off;'
"#;
const NGINX_CONF: &str = "pid /run/nginx.pid; error_log /dev/stderr; events {} http { access_log off;
    client_body_temp_path /tmp/b; proxy_temp_path /tmp/p; fastcgi_temp_path /tmp/f; uwsgi_temp_path /tmp/u; scgi_temp_path /tmp/s;
    server { listen HOST:80; root /srv; limit_rate 1000;
        location = /cart { limit_rate 0; return 200 'empty'; }
        location = / { limit_rate 0; return 200 'VERSION SECRETS $http_x_forwarded_proto $http_x_forwarded_for'; } } }";

#[test]
fn a_site_loses_no_request_through_any_planned_change() {
    let artifacts = Artifacts::from_environment().or_fail();
    let deploys: usize = std::env::var("ORAMA_DEPLOYS").map_or(3, |it| it.parse().or_fail());
    let (published, mut owned) =
        (artifacts.image(Image::Published).or_fail(), added_service::boot(&artifacts, "https", 4));
    let _server =
        qemu_tests::publisher::Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder())
            .or_fail();
    kit::link_packages("bookworm", "nginx,busybox", &owned.fleet.folder().join("base"));
    let mut visitor = first_version(&owned);
    let load = Load::start(&owned, &visitor);
    (0..deploys).for_each(|number| deploy(&owned, "shop", &format!("a{number}"), &[]).unwrap());
    load.lost_nothing(&owned, "new versions on one node");
    assert!(deploy(&owned, "shop", "' bad", &[]).unwrap_err().contains("it is withdrawn"));
    load.lost_nothing(&owned, "a bad version");
    let refusal = deploy(&owned, "shop", BROKEN, &[]).unwrap_err();
    let answer = format!("(Host: {NAME}) answered 500: 500 Internal Server Error");
    assert!(refusal.contains(&answer) && refusal.contains("it is withdrawn"), "{refusal}");
    load.lost_nothing(&owned, "a version that answers only 500");
    kit::grow(&mut owned, 3, &["shop"]);
    load.lost_nothing(&owned, "two joins");
    load.stop();

    visitor.addresses = Vec::from_iter((0..3).map(|machine| owned.fleet.public_address(machine)));
    let load = Load::of_paths(&owned, &visitor, ["/", "/cart"]);
    load.lost_nothing(&owned, "three nodes");
    let refusal = deploy(&owned, "shop", PARTLY_BROKEN, &[]).unwrap_err();
    assert!(
        refusal.contains("visitors get 500 for GET /cart") && refusal.contains("it is withdrawn"),
        "{refusal}"
    );
    load.stop();
    owned.wait("the previous version", || {
        page(&owned, &visitor, 0).and_then(|it| if it.starts_with(PARTLY_BROKEN) { Err(it) } else { Ok(()) })
    });
    let load = Load::start(&owned, &visitor);
    (0..deploys).for_each(|number| deploy(&owned, "shop", &format!("b{number}"), &[]).unwrap());
    load.lost_nothing(&owned, "new versions on three nodes");
    change(
        &owned,
        &["credential", "shop", "--env-file", &write(&owned, "new.env", "TOKEN=second\nV299='last'\n")],
    );
    load.lost_nothing(&owned, "new credentials");
    let expected = format!("b{} second last 65536 https ", deploys - 1);
    assert!(page(&owned, &visitor, 0).unwrap().starts_with(&expected));
    for machine in 0..3 {
        reboot_during_a_long_request(&mut owned, &visitor, machine);
        load.lost_nothing(&owned, &format!("the reboot of machine {machine}"));
    }
    for command in ["disable", "enable"] {
        change(&owned, &[command, "shop", "--node", "node-10.0.0.1"]);
        load.lost_nothing(&owned, command);
    }
    kit::update(&owned, &published, &SHIPPED);
    load.lost_nothing(&owned, "an update");
    load.stop();
    // The node that rebooted last has had no visitor since, as they all keep their connections.
    for node in 1..=3 {
        let metrics = owned.get(0, &format!("/v1/node/metrics?node_id=node-10.0.0.{node}")).unwrap();
        let failures = Vec::from_iter(metrics.lines().filter(|it| it.starts_with("orama_http_failures")));
        assert_eq!(failures, ["orama_http_failures_total{service=\"shop\"} 0"], "node {node}");
    }

    let (invite, address) =
        (owned.with_wallet(&["node", "invite", "--signed"]).or_fail(), owned.fleet.public_address(3));
    let token = invite["token"].as_str().expect("a token");
    owned
        .with_wallet(&["node", "enroll", "--worker", "--node-ip", &address.to_string(), "--token", token])
        .or_fail();
    // Until the worker has the settings, it forwards a visitor as it does an operator, under its own address.
    let direct = page(&owned, &visitor, 0);
    owned.wait("the visitor's address through the worker", || {
        let forwarded = page(&owned, &visitor, 3);
        if forwarded.is_ok() && forwarded == direct { Ok(()) } else { Err(forwarded) }
    });
    owned.fleet.power_cut_of(&[0, 1]).or_fail();
    owned.fleet.machine(2).power_cut().and_then(|()| owned.fleet.machine(2).power_on()).or_fail();
    crate::providers::unlock(&mut owned, 2, "node-10.0.0.3");
    for machine in [2, 3] {
        assert!(
            owned
                .wait("an answer without a quorum", || page(&owned, &visitor, machine))
                .starts_with(&expected)
        );
    }
}

fn write(owned: &OwnedCluster, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = kit::path(owned.fleet.folder(), name);
    fs::write(&path, content).or_fail();
    path
}

pub fn deploy(owned: &OwnedCluster, name: &str, version: &str, flags: &[&str]) -> Result<(), String> {
    let mut nginx_conf = NGINX_CONF.replace("VERSION", version);
    if version == BROKEN {
        nginx_conf = nginx_conf.replace("root /srv;", "return 500;");
    }
    if version == PARTLY_BROKEN {
        nginx_conf = nginx_conf.replace("return 200 'empty'", "return 500");
    }
    let top = Layer::at(1_700_000_000)
        .program("entry.sh", ENTRY_SCRIPT)
        .file("etc/nginx/nginx.conf", nginx_conf)
        .file("srv/slow", "x".repeat(3000))
        .file("srv/long", "x".repeat(20_000));
    let layers = [Layer::at(0).tree(&owned.fleet.folder().join("base")).finish(), top.finish()];
    // The health check passes only if it sees the service's own /run and network.
    let check = "test -s /run/nginx.pid && /bin/busybox nc ${HOSTNAME} 80 </dev/null";
    let config = json!({
        "Cmd": ["/entry.sh"], "ExposedPorts": { "22/tcp": {}, "80/tcp": {} },
        "Shell": ["/bin/busybox", "sh", "-c"], "Healthcheck": { "Test": ["CMD-SHELL", check] },
    });
    let image = write(owned, "image.tar", archive(&config, &layers));
    let profile = kit::path(owned.fleet.folder(), &format!("{name}.toml"));
    let command = [&["deploy", &image, "--name", name, "--profile", &profile, "--yes"], flags].concat();
    owned.with_wallet(&command).map(drop).map_err(|error| error.to_string())
}

pub fn page(owned: &OwnedCluster, visitor: &Visitor, machine: usize) -> Result<String, String> {
    let mut visitor = visitor.clone();
    visitor.addresses = vec![owned.fleet.public_address(machine)];
    owned.fleet.network().run(|| visitor.get(&mut None, "/", || ())).map_err(|error| error.to_string())
}

/// Returns a visitor who trusts the certificate that the owner installs in the end.
fn first_version(owned: &OwnedCluster) -> Visitor {
    let many = String::from_iter((0..300).map(|number| format!("V{number}=value-{number:0100}\n")));
    let variables = write(owned, ".env", format!("TOKEN=first\n{many}LARGE={}\n", "x".repeat(65_536)));
    deploy(owned, "shop", "one", &["--domain", NAME, "--env-file", &variables, "--instances", "all"])
        .unwrap();
    let address = owned.fleet.public_address(0);
    let curl = |url: &str| {
        let mut curl = owned.fleet.network().command("/usr/bin/curl");
        kit::output(curl.env_clear().args([
            "-fsSLk",
            "--max-time",
            "30",
            "--connect-to",
            &format!("::{address}:"),
            url,
        ]))
    };
    let answer = owned.wait("the redirect", || curl(&format!("http://{NAME}/")));
    assert!(answer.starts_with(&format!("one first value-{:0100} 65536 https ", 299)), "{answer}");
    owned.wait_report("the missing certificate", |report| {
        report.cluster_alarms.iter().any(|it| it.text.contains(NAME))
    });
    assert!(deploy(owned, "other", "one", &["--domain", NAME]).unwrap_err().contains("shop has the name"));

    let visitor = install_certificate(owned);
    owned.wait_report("the end of the alarm", |report| {
        report.cluster_alarms.iter().all(|it| !it.text.contains(NAME))
    });
    let profile = owned.fleet.folder().join("shop.toml");
    fs::write(&profile, format!("stop.grace_seconds = 30\n{}", fs::read_to_string(&profile).or_fail()))
        .or_fail();
    visitor
}

/// Returns a visitor of the first machine who trusts that certificate.
pub fn install_certificate(owned: &OwnedCluster) -> Visitor {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).or_fail();
    let (chain, key) = (
        write(owned, "chain.pem", made.cert.pem()),
        write(owned, "key.pem", made.signing_key.serialize_pem()),
    );
    owned.orama::<Value>(&["certificate", "--name", NAME, "--chain", &chain, "--key", &key]).or_fail();
    Visitor::new(made.cert.der().clone(), vec![owned.fleet.public_address(0)])
}

/// The request takes 20 s, and the profile's grace is 30 s.
fn reboot_during_a_long_request(owned: &mut OwnedCluster, visitor: &Visitor, machine: usize) {
    let (mut visitor, (events, heard)) = (visitor.clone(), std::sync::mpsc::channel());
    visitor.addresses.rotate_left(machine);
    let request = move || {
        let answer = visitor.get(&mut None, "/long", || drop(events.send(Ok(0))));
        drop(events.send(answer.map(|body| body.len())));
    };
    owned.fleet.network().spawn("visitor", request).or_fail();
    assert_eq!(heard.recv().or_fail().or_fail(), 0);
    kit::reboot(owned, machine);
    assert_eq!(heard.recv().or_fail().or_fail(), 20_000);
    owned.wait_healthy(3);
}
