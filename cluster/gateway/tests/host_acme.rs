//! Public names from a real ACME authority: Pebble, which Let's Encrypt makes for tests. It refuses some good nonces on purpose.

mod harness;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::{Gateway, eventually, reaches, read, site, trusting};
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
async fn certificates_are_ordered_renewed_by_the_next_gateway_and_kept_while_the_authority_is_down() {
    orama_testing::isolate_network();
    let mut gateway = Gateway::start().await;
    let (servers, directory_ca) = pebble(gateway.folder.path());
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

    site::list(&gateway, &json!({ "shop": site::listing(&gateway, &[]) }));
    let authority = json!({ "directory": "https://127.0.0.1:14000/dir", "directory_ca": directory_ca });
    assert_eq!(gateway.post("/v1/cluster/acme/services", authority).await.0, 200);
    eventually("the service's certificate", async || {
        reaches(&gateway, site::NAME, &root).await.then_some(())
    })
    .await;

    // The certificates expire in real time.
    let stored = |gateway: &Gateway| {
        let registry = gateway.registry();
        [
            registry.public_certificate().unwrap().unwrap(),
            registry.site_certificates().unwrap()[site::NAME].clone(),
        ]
    };
    let first = stored(&gateway);
    gateway.stop().await;
    gateway.run().await;
    let is_renewed = async || stored(&gateway).iter().all(|it| !first.contains(it)).then_some(());
    eventually("both renewals", is_renewed).await;
    assert!(reaches(&gateway, NAME, &root).await && reaches(&gateway, site::NAME, &root).await);

    drop(servers);
    let (second, name) = (stored(&gateway), format!("certificate-{}", site::NAME));
    let is_named = async || {
        let report = gateway.report().await;
        let alarm = report
            .cluster_alarms
            .iter()
            .find(|it| it.name == name && it.text.contains("it is ordered again at"));
        (alarm.is_some() && report.expiring_certificate.is_some()).then_some(report)
    };
    let report = eventually("both alarms", is_named).await;
    assert!(troubles::needs(&troubles::of(&report)).iter().any(|it| it.what.contains(NAME)));
    assert_eq!(stored(&gateway), second);
    gateway.stop().await;
}

#[actix_web::test]
async fn the_certificate_of_a_service_that_ends_tls_itself_is_watched() {
    let gateway = Gateway::start().await;
    let (key, mut old) =
        (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new([NAME.into()]).unwrap());
    old.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let (chain, key) = (vec![old.self_signed(&key).unwrap().into()], key.serialize_der().try_into().unwrap());
    let config = rustls::ServerConfig::builder_with_provider(orama_config::trust::provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    let listener = tokio::net::TcpListener::bind((gateway.overlay(2), PORT)).await.unwrap();
    let instance = site::Instance::start(&gateway, 2).await;
    site::list(
        &gateway,
        &json!({ "shop": { "nodes": [gateway.overlay(2)], "names": [NAME], "ports": [PORT], "tls_port": PORT } }),
    );
    let (stream, _) =
        tokio::time::timeout(Duration::from_secs(300), listener.accept()).await.unwrap().unwrap();
    assert!(tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config)).accept(stream).await.is_err());
    let alarm = async || gateway.report().await.cluster_alarms.into_iter().find(|it| it.name.ends_with(NAME));
    assert!(
        eventually("the alarm", alarm)
            .await
            .text
            .contains("expired at 2020-01-01T00:00:00Z; shop ends TLS itself")
    );
    assert_eq!(instance.requests(), 0);
}
