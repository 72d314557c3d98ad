//! A public name from a real ACME authority: Pebble, which Let's Encrypt makes for tests. It refuses some good nonces on purpose.

mod harness;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::{Gateway, eventually, reaches, read, trusting};
use orama_protocol::troubles;
use orama_testing::Process;
use serde_json::json;

const NAME: &str = "orama.example.com";
const PORT: u16 = 5001;
const LIFE_SECONDS: u64 = 20;

fn start(program: &str, arguments: &[&str], folder: &Path) -> Process {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder).stdin(Stdio::null());
    Process(command.env("PEBBLE_VA_NOSLEEP", "1").spawn().expect("Debian's package pebble"))
}

/// The authority, a DNS in which every name is this machine's, and the certificate of the authority's web server.
fn pebble(folder: &Path) -> ([Process; 2], String) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let config = json!({ "pebble": {
        "listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000", "certificate": "pebble.crt",
        "privateKey": "pebble.key", "tlsPort": PORT, "certificateValidityPeriod": LIFE_SECONDS,
    }});
    let files =
        [("crt", own.cert.pem()), ("key", own.signing_key.serialize_pem()), ("json", config.to_string())];
    for (kind, text) in files {
        std::fs::write(folder.join("pebble").with_extension(kind), text).unwrap();
    }
    let dns =
        start("pebble-challtestsrv", &["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="], folder);
    let authority = start("pebble", &["-config", "pebble.json", "-dnsserver", "127.0.0.1:8053"], folder);
    ([dns, authority], own.cert.pem())
}

#[actix_web::test]
async fn a_certificate_is_ordered_missed_when_it_ends_and_renewed_by_the_next_gateway() {
    orama_testing::isolate_network();
    let mut gateway = Gateway::start().await;
    let (_servers, directory_ca) = pebble(gateway.folder.path());
    let client = trusting(&gateway.folder.path().join("pebble.crt"));
    let root =
        eventually("Pebble", async || client.get("https://127.0.0.1:15000/roots/0").send().await.ok()).await;
    let root = read(root).await.1.as_str().unwrap().to_owned();
    let order =
        json!({ "name": NAME, "directory": "https://127.0.0.1:14000/dir", "directory_ca": directory_ca });

    for (field, value, expected, why) in [
        ("name", json!("203.0.113.7"), 400, "is not a DNS name"),
        ("directory", json!("http://127.0.0.1:14000/dir"), 400, "not an https:// URL"),
        ("directory_ca", json!(null), 424, "UnknownIssuer"),
        // The gateway is at another port still.
        ("name", json!(NAME), 424, "must resolve to a gateway on port 443"),
    ] {
        let mut wrong = order.clone();
        wrong[field] = value;
        let (status, body) = gateway.post("/v1/cluster/acme", wrong).await;
        assert!(status == expected && body.to_string().contains(why), "{status} {body}, not {why}");
        assert_eq!(gateway.registry().public_certificate().unwrap(), None);
    }

    gateway.stop().await;
    gateway.config.public.as_mut().unwrap().listen.set_port(PORT);
    gateway.run().await;
    let (status, body) = gateway.post("/v1/cluster/acme", order).await;
    assert_eq!(status, 200, "{body}");
    assert!(reaches(&gateway, NAME, &root).await);
    assert_eq!(gateway.report().await.expiring_certificate, None);
    assert!(!gateway.registry().public_certificate().unwrap().unwrap().contains("key_pkcs8"));

    // The certificate expires in real time.
    tokio::time::sleep(Duration::from_secs(LIFE_SECONDS + 1)).await;
    assert!(!reaches(&gateway, NAME, &root).await);
    assert!(troubles::needs(&troubles::of(&gateway.report().await))[0].what.contains(NAME));
    gateway.stop().await;
    gateway.run().await;
    eventually("the renewal", async || reaches(&gateway, NAME, &root).await.then_some(())).await;
    assert_eq!(gateway.report().await.expiring_certificate, None);
    gateway.stop().await;
}
