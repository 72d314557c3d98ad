//! Genesis of two clusters from one machine. The fake nodes need ports 443 and 9999, hence the network namespace.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use orama_mesh::PrivateKey;
use orama_policy::{Common, Policy, Sets, Variables};
use orama_protocol::genesis::{GenesisConfiguration, GenesisRequest};
use orama_wallet::keystore::Cost;
use orama_wallet::statement::OneTimeKey;
use orama_wallet::{Keystore, SecretKey, seal, seal_key, sealed_to_text};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};

use crate::support::{Answer, Orama, Request, error, ok, serve};

/// Both genesis nodes have this mesh address, and so the same node id.
const MESH_IP: &str = "127.1.0.1";

type Log = Arc<Mutex<Vec<Request>>>;

fn owner() -> SecretKey {
    SecretKey::from_bytes(&[0x11; 32]).unwrap()
}

fn listen(
    address: (&str, u16),
    tls: Option<Arc<rustls::ServerConfig>>,
    answer: impl Fn(&Request, usize) -> Answer + Send + 'static,
) -> Log {
    let (listener, log) = (TcpListener::bind(address).unwrap(), Log::default());
    let seen = Arc::clone(&log);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            match tls.clone().map(|config| rustls::ServerConnection::new(config).unwrap()) {
                Some(connection) => serve(rustls::StreamOwned::new(connection, stream), &answer, &seen),
                None => serve(stream, &answer, &seen),
            }
        }
    });
    log
}

/// The agent of either node. Its cluster secret is its token. That of `d`s has an unhealthy added service.
fn start_agent() {
    listen((MESH_IP, 9998), None, |request, _| {
        let service =
            json!({ "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "" });
        let healthy = !request.authorization.ends_with('d');
        let mut added = service.clone();
        added["healthy"] = healthy.into();
        let body = match request.line.as_str() {
            "GET /v1/agent/status" => json!({
                "version": "1", "phase": "running", "reason": "", "healthy": healthy, "uptime_seconds": 1, "slot": "a",
                "alarms": [], "services": { "gateway": service, "registry": service, "web": added }, "update": "",
                "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} },
            }),
            "GET /v1/agent/cluster-secret" => {
                json!({ "cluster_secret": request.authorization["Bearer ".len()..] })
            }
            "PUT /v1/agent/peers" => json!({ "status": "accepted", "revision": 1 }),
            _ => json!({
                "sealed_key": seal_key(&owner().public_key(), &[1; 32]).unwrap(),
                "node_id": format!("node-{MESH_IP}"), "volume": "v",
            }),
        };
        ok(&body.to_string())
    });
}

/// The key and certificate that a node derives for its gateway.
fn gateway_tls(secret: &str) -> Arc<rustls::ServerConfig> {
    let profile = "version = 1\nname = 'gateway'\nbinary = '/g'\nuser.uid = 2000\nfilesystem.writable = ['/data/g']\n\
                   seccomp = { mode = 'enforce', sets = [] }\n\
                   [[file]]\npath = '${data}/tls'\ntext = '${tls_key}${tls_certificate}'\n";
    let policy = Policy::parse("gateway.toml", profile, &Sets::default()).unwrap();
    let variables = Variables { node_id: String::new(), wg_ip: MESH_IP.parse().unwrap(), joins: None };
    let (_, pem) = policy.expand_files(&variables, &Common::new(secret, Vec::new())).next().unwrap();
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(orama_config::trust::provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap());
    Arc::new(config.unwrap())
}

/// Returns the log of the node's gateway.
fn start_node(ip: &str, token: String) -> Log {
    let (tls, key) = (gateway_tls(&token), PrivateKey::generate().public().to_string());
    let has_receipt = AtomicBool::new(false);
    listen((ip, 9999), None, move |request, _| match request.line.as_str() {
        "GET /" => ok(&json!({
            "code": "7K3M9QXZ", "expires": "", "wireguard_public_key": key,
            "genesis": {
                "one_time_key": OneTimeKey::from_bytes(&[7; 32]).unwrap().to_string(),
                "owner": owner().public_key().address().to_string(),
            },
        })
        .to_string()),
        "POST /v1/agent/enroll/genesis" => {
            let signed: GenesisRequest = serde_json::from_str(&request.body).unwrap();
            let configuration: GenesisConfiguration = serde_json::from_str(&signed.configuration).unwrap();
            assert_eq!(configuration.wireguard_address, format!("{MESH_IP}/24"));
            let sealed = seal(&configuration.token_key.parse().unwrap(), token.as_bytes()).unwrap();
            ok(&json!({ "status": "", "wg_public_key": key, "agent_token_sealed": sealed_to_text(&sealed) })
                .to_string())
        }
        // The port closes once the CLI has stored the token.
        "GET /v1/agent/enroll/progress?token=stored" if !has_receipt.swap(true, Ordering::Relaxed) => {
            ok(r#"{"state":"enrolling","steps":[],"why":null}"#)
        }
        _ => Answer::Raw(Vec::new()),
    });
    // Its registry has no leader when it is first asked for each of these.
    let unavailable = Mutex::new(BTreeSet::from(["POST /v1/node/adopt", "POST /v1/cluster/certificate"]));
    listen((ip, 443), Some(tls), move |request, _| match request.line.as_str() {
        line if unavailable.lock().unwrap().remove(line) => error(503, "the registry has no leader"),
        "POST /v1/node/adopt" => ok(r#"{"status":"adopted","list":{"revision":1,"peers":[]}}"#),
        "POST /v1/node/enroll" => {
            ok(r#"{"status":"enrolled","node_id":"node-127.1.0.2","wg_ip":"127.1.0.2"}"#)
        }
        "GET /v1/node/recovery/copies" => ok(r#"{"writable":false,"nodes":[]}"#),
        "POST /v1/node/invite" => error(403, "no invites here"),
        _ => ok(r#"{"at":"2026-01-01T00:00:00Z","nodes":[]}"#),
    })
}

#[test]
fn genesis_behind_a_router_completes_without_an_added_service_and_keeps_its_wallet() {
    crate::own_network();
    start_agent();
    let (gateway, orama) = (start_node("127.0.0.2", "d".repeat(64)), Orama::new());
    orama.file("owner.json", &Keystore::write(&owner(), b"secret", Cost::Cheap).unwrap());
    let line = format!(
        "--json node enroll --genesis --address {MESH_IP}/24 --tunnel never --wait 10s \
         --node-ip 127.0.0.2:51821 127.0.0.3 --keystore owner.json --password-file -"
    );
    let ran = orama.run(&Vec::from_iter(line.split(' ')), "secret");
    assert!(ran.err.contains("the service web is unhealthy"), "{ran:?}");
    let answer: Value = serde_json::from_str(&ran.out).unwrap();
    let recovery = std::fs::read_to_string(answer["recovery"].as_str().unwrap()).unwrap();
    assert!(recovery.contains("wireguard_port = 51821") && answer["healthy"] == false);
    assert!(gateway.lock().unwrap().iter().any(|request| request.body.contains("127.0.0.2:51821")));
    // The second address came as far as its invite, although stdin had the password only once.
    assert!(ran.err.contains("no invites here") && ran.err.contains("1 of 2 nodes: 127.0.0.3"), "{ran:?}");

    let ran = orama.run(&["wallet", "--password-file", "-"], "secret");
    assert!(ran.out.contains(&owner().public_key().address().to_string()), "{ran:?}");
}

#[test]
fn each_genesis_creates_an_environment_that_needs_no_variables() {
    crate::own_network();
    start_agent();
    let orama =
        Orama::new().variable("ORAMA_KEYSTORE", "owner.json").variable("ORAMA_PASSWORD_FILE", "password");
    orama.file("owner.json", &Keystore::write(&owner(), b"secret", Cost::Cheap).unwrap());
    orama.file("password", "secret");
    let run = |line: &str| -> Value {
        let ran = orama.run(&format!("--json {line}").split_whitespace().collect::<Vec<_>>(), "");
        assert!(ran.code == 0 && !ran.err.contains("warning"), "{line}: {ran:?}");
        serde_json::from_str(&ran.out).unwrap()
    };
    let genesis = |flags: &str| {
        run(&format!("node enroll --genesis --address {MESH_IP}/24 --tunnel never --node-ip {flags}"))
    };
    let gateways = [("127.0.0.2", "a"), ("127.0.0.3", "b"), ("127.0.0.4", "c")]
        .map(|(ip, digit)| start_node(ip, digit.repeat(64)));

    let first = genesis("127.0.0.2");
    assert!(first["file"].as_str().unwrap().ends_with("/orama/nodes/node-127.1.0.1.toml"), "{first}");
    assert!(
        genesis("127.0.0.3 --env devnet")["recovery"].as_str().unwrap().contains("/env/devnet/recovery/")
    );
    // An interrupted genesis is finished by the node itself, not by the active environment.
    let third = genesis("127.0.0.4 --no-wait");
    assert_eq!(run("env current")["name"], "devnet");
    run(&format!("node adopt {} --tunnel never", third["file"].as_str().unwrap()));

    let names = gateways.each_ref().map(|log| {
        let log = log.lock().unwrap();
        log.iter().find(|request| request.line == "POST /v1/cluster/name").map(|request| request.body.clone())
    });
    assert_eq!((&names[0], names[1].as_deref()), (&None, Some(r#"{"name":"devnet"}"#)));
    for ((name, digit), log) in
        [("default", "a"), ("devnet", "b"), ("cluster-127.0.0.4", "c")].iter().zip(&gateways)
    {
        run(&format!("monitor report --env {name}"));
        let key = format!("Bearer {}", *Common::new(&digit.repeat(64), Vec::new()).secret_of("operator"));
        let log = log.lock().unwrap();
        assert!(log.iter().all(|request| request.authorization == key));
        assert_eq!(log.last().unwrap().line, "GET /v1/fleet/report");
    }

    run("node enroll --env devnet --node-ip 127.0.0.5 --code 7K3M9QXZ --token abc --no-wait");
    assert_eq!(run("env current --env devnet")["gateway_url"], "https://127.0.0.3,https://127.0.0.5");
}
