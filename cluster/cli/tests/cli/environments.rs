//! Several clusters on one machine: each command, credential and file stays with its own.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, Mutex};

use orama_mesh::PrivateKey;
use orama_wallet::keystore::Cost;
use orama_wallet::statement::Certificate;
use orama_wallet::{Keystore, SecretKey, SignIn};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::support::{API_KEY, FakeGateway, Orama, Ran, Request, fake_rw, ok};
use crate::tls::{Authority, REPORT, SELF_HOSTED};

const WALLET: &str = "--keystore owner.json --password-file password";

fn owner() -> SecretKey {
    SecretKey::from_bytes(&[0x11; 32]).unwrap()
}

fn operator() -> Orama {
    let orama = Orama::new();
    orama.file("owner.json", &Keystore::write(&owner(), b"secret", Cost::Cheap).unwrap());
    orama.file("password", "secret");
    orama.file("b.key", "key-of-b");
    orama
}

fn run(orama: &Orama, line: &str) -> Ran {
    orama.run(&line.split(' ').collect::<Vec<_>>(), "")
}

#[track_caller]
fn succeeds(orama: &Orama, line: &str) -> Value {
    let ran = run(orama, &format!("--json {line}"));
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    serde_json::from_str(&ran.out).unwrap()
}

#[track_caller]
fn fails(orama: &Orama, line: &str, code: i32, expected: &str) {
    let ran = run(orama, line);
    assert!(ran.code == code && ran.err.contains(expected), "{line}: {ran:?}");
}

fn gateway() -> FakeGateway {
    FakeGateway::answering(ok(REPORT))
}

fn exporting(orama: Orama, gateway: &FakeGateway) -> Orama {
    orama.variable("ORAMA_GATEWAY", gateway.url()).variable("ORAMA_API_KEY_FILE", "api.key")
}

/// A self-hosted cluster whose certificate the owner has signed.
struct Cluster {
    url: String,
    certificate: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Cluster {
    fn start(name: &str) -> Self {
        let authority = Authority::named(vec![SELF_HOSTED.into()]);
        let statement = Certificate(Sha256::digest(authority.der()).into()).to_string();
        let identity =
            json!({ "certificate": authority.pem(), "signature": owner().sign(&statement).to_string() });
        let report =
            json!({ "at": "2026-01-01T00:00:00Z", "nodes": [], "cluster": { "name": name, "id": "0" } });
        let (url, requests) = authority.gateway_with(SELF_HOSTED, move |request, _| {
            ok(&if request.line == "GET /v1/cluster" { &identity } else { &report }.to_string())
        });
        Self { url, certificate: authority.pem(), requests }
    }

    /// The credentials it has received since the last call.
    fn credentials(&self) -> Vec<String> {
        let requests = std::mem::take(&mut *self.requests.lock().unwrap());
        requests
            .iter()
            .filter_map(|request| request.authorization.strip_prefix("Bearer ").map(String::from))
            .collect()
    }
}

#[test]
fn a_stored_credential_goes_only_to_its_own_urls_or_to_its_pin() {
    let (orama, a, other) = (operator(), gateway(), gateway());
    succeeds(&orama, &format!("env add a {} --api-key-file api.key", a.url()));
    succeeds(&orama, &format!("--env a --gateway {}/ monitor report", a.url()));
    let elsewhere = format!("--env a --gateway {} monitor report", other.url());
    fails(&orama, &elsewhere, 0, "no credential is sent");

    let (own, stranger) = (Cluster::start("own"), Cluster::start("stranger"));
    orama.file("own.pem", &own.certificate);
    orama.file("stranger.pem", &stranger.certificate);
    succeeds(&orama, "env add own https://127.0.0.1:1 --ca own.pem --api-key-file b.key");
    succeeds(&orama, &format!("--env own --gateway {} monitor report", own.url));
    assert_eq!(own.credentials(), ["key-of-b"], "another node of the same cluster");
    fails(&orama, &format!("--env own --gateway {} monitor report", stranger.url), 3, "not trusted");
    let repinned = format!("--env own --gateway {} --ca stranger.pem monitor report", stranger.url);
    fails(&orama, &repinned, 0, "no credential is sent");
    assert_eq!(stranger.credentials(), [""; 0]);

    // Only ORAMA_GATEWAY has changed since a's variables were exported.
    let orama = exporting(orama, &other);
    for line in ["monitor report".into(), format!("--gateway {} monitor report", other.url())] {
        fails(&orama, &line, 4, "ORAMA_API_KEY_FILE was not used");
    }
    assert_eq!(other.only_request().authorization, "");
    succeeds(&orama, &format!("{elsewhere} --api-key-file api.key"));
}

#[test]
fn environments_are_added_selected_listed_and_removed() {
    let (orama, a, b) = (operator(), gateway(), gateway());
    succeeds(&orama, &format!("env add default {} --api-key-file api.key", a.url()));
    succeeds(&orama, &format!("env add b {} staging --api-key-file b.key", b.url()));
    succeeds(&orama, "monitor report");
    succeeds(&orama, "env use b");
    succeeds(&orama, "monitor report");
    assert_eq!(a.only_request().authorization, format!("Bearer {API_KEY}"));
    assert_eq!(b.only_request().authorization, "Bearer key-of-b");
    assert_eq!(succeeds(&orama, "env current")["gateway_url"], b.url());
    let list = succeeds(&orama, "env list");
    assert_eq!(
        (&list["active_environment"], &list["environments"][0]["description"]),
        (&json!("b"), &json!("staging"))
    );
    fails(&orama, "cluster resume", 2, &format!("cluster b ({})", b.url()));

    fails(&orama, &format!("env add b {}", a.url()), 2, "belongs to another cluster");
    fails(&orama, "env add ../x 127.0.0.1", 2, "cannot name an environment");
    fails(&orama, "env use c", 5, "choose one of: b, default");
    let recovery = orama.file(".config/orama/env/b/recovery/x.toml", "");
    succeeds(&orama, "env remove b");
    assert!(recovery.exists());
    fails(&orama, "monitor report", 2, "no gateway is given");
    fails(&orama, "env remove b", 5, "no environment");
}

#[test]
fn a_key_never_goes_to_another_cluster() {
    let (orama, a, b) = (operator(), gateway(), gateway());
    orama.file(".config/orama/config.toml", &format!("[env.profile]\ngateway = {:?}\n", b.url()));
    orama.file(
        ".orama/environments.json",
        &json!({ "environments": [{ "name": "imported", "gateway_url": b.url() }] }).to_string(),
    );
    succeeds(&orama, &format!("env add b {}", b.url()));
    succeeds(&orama, &format!("env add a {} --api-key-file api.key", a.url()));
    fails(&orama, "monitor report --api-key-file api.key", 2, "it is the key of environment a");
    fails(&orama, &format!("monitor report --env a --gateway {}", b.url()), 2, "belongs to another cluster");

    let selections = ["--env b", "--env profile", "--env imported", &format!("--gateway {}", b.url())];
    let orama = orama.variable("ORAMA_API_KEY_FILE", "api.key");
    fails(&orama, "monitor report", 4, "ORAMA_API_KEY_FILE was not used");
    selections.iter().for_each(|flag| fails(&orama, &format!("monitor report {flag}"), 4, "was not used"));
    succeeds(&orama, "env remove a");
    let orama = exporting(orama, &a);
    selections.iter().for_each(|flag| fails(&orama, &format!("monitor report {flag}"), 4, "was not used"));
    assert!(a.requests().is_empty() && b.requests().is_empty());
}

#[test]
fn variables_still_complete_a_profile_of_their_own_cluster() {
    let a = gateway();
    for (profile, url) in [
        (format!("gateway = {:?}", a.url()), String::new()),
        (format!("gateway = {:?}", a.url()), a.url() + "/"),
        (String::new(), a.url()),
    ] {
        let orama = operator().variable("ORAMA_API_KEY_FILE", "api.key").variable("ORAMA_GATEWAY", url);
        orama.file(".config/orama/config.toml", &format!("[env.a]\n{profile}\n"));
        succeeds(&orama, "monitor report --env a");
    }
    assert_eq!(a.requests().len(), 3);
}

#[test]
fn a_key_exported_beside_another_ca_does_not_complete_a_profile() {
    let b = Cluster::start("b");
    let orama = operator().variable("ORAMA_API_KEY_FILE", "api.key").variable("ORAMA_CA", "a.pem");
    orama.file("a.pem", &Authority::new().pem());
    orama.file("b.pem", &b.certificate);
    orama.file(".config/orama/config.toml", &format!("[env.b]\ngateway = {:?}\nca = '~/b.pem'\n", b.url));
    fails(&orama, "monitor report --env b", 4, "was not used");
    assert!(b.credentials().is_empty());
}

#[test]
fn an_exported_pin_covers_other_nodes_of_its_cluster_only() {
    let (a, b) = (Cluster::start("a"), Cluster::start("b"));
    let orama = exporting(operator(), &gateway()).variable("ORAMA_CA", "a.pem");
    orama.file("a.pem", &a.certificate);
    succeeds(&orama, &format!("monitor report --gateway {}", a.url));
    fails(&orama, &format!("monitor report --gateway {}", b.url), 3, "not trusted");
    assert_eq!((a.credentials(), b.credentials()), (vec![API_KEY.to_owned()], vec![]));
}

#[test]
fn after_signing_in_elsewhere_exported_variables_change_nothing() {
    let (a, b) = (gateway(), Cluster::start("b"));
    let orama = exporting(operator(), &a).variable("ORAMA_CA", "a.pem");
    orama.file("a.pem", &Authority::new().pem());
    let ran = run(&orama, &format!("login --gateway {} --env b {WALLET}", b.url));
    assert!(ran.code == 0 && ran.err.contains("unset ORAMA_GATEWAY"), "{ran:?}");
    fails(&orama, "node restart node-10.0.0.4 --service rqlite", 2, "two clusters are selected");
    fails(&orama, "monitor report", 0, &format!("ORAMA_GATEWAY selects {}", a.url()));
    assert!(a.requests().iter().all(|request| request.line.starts_with("GET")));
    succeeds(&orama, "cluster rename b2 --env b");
    succeeds(&orama, &format!("cluster rename a2 --gateway {}", a.url()));
    assert_eq!(a.requests().pop().unwrap().body, r#"{"name":"a2"}"#);
    assert!(b.credentials().iter().all(|credential| SignIn::is_credential(credential)));
}

#[test]
fn variables_set_after_the_selection_win_with_a_warning() {
    let (orama, a, b) = (operator(), gateway(), gateway());
    succeeds(&orama, &format!("env add b {} --api-key-file b.key", b.url()));
    fails(&exporting(orama, &a), "cluster rename a2", 0, "the active environment is b");
    assert_eq!((a.only_request().line.as_str(), b.requests().len()), ("POST /v1/cluster/name", 0));
}

#[test]
fn each_cluster_has_its_own_sign_in() {
    let (orama, a, b) = (operator(), Cluster::start("mainnet"), Cluster::start("devnet"));
    let login = |cluster: &Cluster| succeeds(&orama, &format!("login --gateway {} {WALLET}", cluster.url));
    assert_eq!(
        [&a, &b, &b].map(|cluster| login(cluster)["environment"].clone()),
        ["default", "devnet", "devnet"]
    );
    fails(
        &orama,
        &format!("login --gateway {} --env devnet {WALLET}", a.url),
        2,
        "belongs to another cluster",
    );
    let (of_a, of_b) = (a.credentials().pop().unwrap(), b.credentials().pop().unwrap());
    succeeds(&orama, "monitor report");
    succeeds(&orama, "logout");
    fails(&orama, "monitor report", 4, "orama --env devnet login");
    // What remains is the one file that the previous release wrote.
    for name in ["environment.toml", "active.toml"] {
        std::fs::remove_file(orama.folder.path().join(".config/orama").join(name)).unwrap();
    }
    succeeds(&orama, "monitor report");
    assert_eq!((a.credentials(), b.credentials()), (vec![of_a], vec![of_b]));
}

#[test]
fn a_saved_wallet_is_used_only_for_its_environment() {
    let orama = operator();
    let address = owner().public_key().address().to_string();
    succeeds(&orama, &format!("env add dev 127.0.0.1 {WALLET}"));
    for line in ["wallet", "owner key"] {
        assert_eq!(succeeds(&orama, line)["address"], address);
        fails(&orama, line, 0, "the wallet of environment dev");
    }
    let other = Cluster::start("other");
    fails(&orama, &format!("login --gateway {}", other.url), 2, "not in PATH");
    let port = other.url.rsplit(':').next().unwrap();
    fails(&orama, &format!("node enroll --genesis --node-ip 127.0.0.1 --node-port {port}"), 2, "not in PATH");
    succeeds(&orama, "env add b 127.0.0.2");
    succeeds(&orama, "env use b");
    fails(&orama, "wallet", 2, "not in PATH");
    assert_eq!(succeeds(&orama, "wallet --env dev")["address"], address);
}

#[test]
fn an_environment_with_an_api_key_learns_the_other_nodes_from_any_report() {
    let (orama, authority) = (operator(), Authority::named(vec![SELF_HOSTED.into()]));
    let node = json!({
        "node_id": "node-10.0.0.2", "wg_ip": "10.0.0.2", "public_ip": "127.0.0.2", "role": "agent", "reachable": true,
        "healthy": true, "phase": "running", "version": "1", "uptime_seconds": 1, "unhealthy_services": [], "detail": "",
    });
    let report = json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node] }).to_string();
    let (url, _) = authority.gateway_with(SELF_HOSTED, move |_, _| ok(&report));
    orama.file("ca.pem", &authority.pem());
    succeeds(&orama, &format!("env add a {url} --ca ca.pem --api-key-file api.key"));
    succeeds(&orama, "monitor report");
    let list = succeeds(&orama, "env list").to_string();
    assert!(list.contains(&format!("{url},https://127.0.0.2")), "{list}");
}

#[test]
fn a_copied_configuration_folder_keeps_its_wallet() {
    let (orama, cluster) = (operator(), Cluster::start("a"));
    let [old, new] = ["old", "new"].map(|name| orama.folder.path().join(name));
    std::fs::create_dir_all(old.join("orama")).unwrap();
    std::fs::rename(orama.folder.path().join("owner.json"), old.join("orama/owner.json")).unwrap();
    let orama = orama.variable("XDG_CONFIG_HOME", old.display().to_string());
    let wallet = WALLET.replace("owner.json", "old/orama/owner.json");
    succeeds(&orama, &format!("login --env a --gateway {} {wallet}", cluster.url));
    std::fs::rename(old, &new).unwrap();
    let orama = orama.variable("XDG_CONFIG_HOME", new.display().to_string());
    assert_eq!(succeeds(&orama, "wallet")["address"], owner().public_key().address().to_string());
}

#[test]
fn login_records_a_wallet_of_any_kind() {
    let (orama, cluster) = (operator(), Cluster::start("a"));
    let address = owner().public_key().address().to_string();
    succeeds(&orama, &format!("login --gateway {} {WALLET}", cluster.url));
    // Neither of these displaces the keystore or its password file.
    assert_eq!(orama.run(&["login", "--password-file", "-"], "secret").code, 0);
    assert_eq!(orama.run(&["login", "--rw", fake_rw()], "").code, 0);
    assert_eq!(succeeds(&orama, "wallet")["address"], address);
    std::fs::remove_file(orama.folder.path().join("owner.json")).unwrap();
    fails(&orama, "wallet", 2, "orama login --keystore FILE");
    assert_eq!(orama.run(&["login", "--rw", fake_rw()], "").code, 0);
    assert_eq!(succeeds(&orama, "wallet")["address"], address);
}

#[test]
fn an_owner_that_cannot_change_is_refused_before_a_wallet_is_needed() {
    let address = owner().public_key().address();
    let state = json!({ "cluster": "0123456789abcdef", "owner": address, "statements": [], "nodes": {}, "silent": {} });
    let gateway = FakeGateway::answering(ok(&state.to_string()));
    let key = SecretKey::from_bytes(&[0x22; 32]).unwrap().public_key();
    let ran = Orama::new().at(&gateway, &["owner", "add", &format!("{}:{key}", key.address()), "--yes"]);
    assert!(ran.code == 2 && ran.err.contains("began with an external gateway"), "{ran:?}");
}

/// Returns the node's WireGuard key.
fn node_file(orama: &Orama, name: &str, ip: &str) -> String {
    let key = PrivateKey::generate().public().to_string();
    let text = format!(
        "version = 1\nnode_id = \"node-10.0.0.1\"\nnode_ip = \"{ip}\"\nwg_ip = \"10.0.0.1\"\nwireguard_port = 51820\n\
         wireguard_public_key = \"{key}\"\nowner = \"{}\"\nagent_token = \"ab\"\n[operator]\n\
         wireguard_private_key = \"unusable\"\naddress = \"of {name}\"\n",
        owner().public_key().address(),
    );
    let path = orama.file(&format!(".config/orama/{name}"), &text);
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
    key
}

#[test]
fn unlock_takes_the_node_file_of_the_right_cluster() {
    let orama = operator();
    node_file(&orama, "nodes/node-10.0.0.1.toml", "127.0.0.2");
    node_file(&orama, "env/b/nodes/node-10.0.0.1.toml", "127.0.0.3");
    // The error about the invalid address shows which file was chosen.
    for (arguments, code, expected) in [
        ("127.0.0.2", 2, "of nodes/"),
        ("127.0.0.3", 2, "of env/b/"),
        ("127.0.0.3 --node-id node-10.0.0.1", 2, "of env/b/"),
        ("127.0.0.9 --node-id node-10.0.0.1 --env b", 2, "of env/b/"),
        ("127.0.0.9 --node-id node-10.0.0.1", 2, "more than one node file"),
        ("127.0.0.3 --env c", 5, "into environment c"),
    ] {
        fails(&orama, &format!("node unlock --genesis --node-ip {arguments}"), code, expected);
    }
    let genesis = "node enroll --genesis --node-ip 127.0.0.9 --env b";
    fails(&orama, genesis, 2, "environment b already has a genesis node");
}

#[test]
fn a_backup_holds_the_files_of_its_own_cluster_only() {
    let orama = operator();
    let own = ["nodes/node-10.0.0.1.toml", "env/a/recovery/second.toml"]
        .map(|name| node_file(&orama, name, "127.0.0.2"));
    for name in ["recovery/other.toml", "nodes/other.toml", "env/b/nodes/node-10.0.0.1.toml"] {
        node_file(&orama, name, "127.0.0.3");
    }
    for name in ["nodes/node-10.0.0.1.key", "nodes/other.key", "env/b/nodes/node-10.0.0.1.key"] {
        orama.file(&format!(".config/orama/{name}"), name);
    }
    let dump = json!({ "schema": 6, "certificate": "", "tables": { "nodes": own.map(|key| [key]) } });
    let files = [(orama_protocol::backup::DUMP_FILE.to_owned(), dump.to_string().into())].into();
    let archive = orama_wallet::archive::seal(&owner().public_key(), &files).unwrap();
    let gateway = FakeGateway::answering(ok(&json!({ "at": "now", "archive": archive }).to_string()));
    fails(
        &orama,
        &format!(
            "cluster backup --output backup --gateway {} --api-key-file api.key {WALLET}",
            gateway.url()
        ),
        0,
        "leaving out 3",
    );
    let unpacked = succeeds(&orama, &format!("unpack backup --into files {WALLET}"));
    let names = unpacked["files"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .filter(|name| name.contains('/'));
    assert_eq!(
        Vec::from_iter(names),
        ["nodes/node-10.0.0.1.key", "nodes/node-10.0.0.1.toml", "recovery/second.toml"]
    );
}

#[test]
fn an_empty_active_file_selects_no_cluster_and_a_login_repairs_it() {
    let (orama, cluster) = (operator(), Cluster::start("own"));
    succeeds(&orama, &format!("login --gateway {} {WALLET}", cluster.url));
    orama.file(".config/orama/active.toml", "");
    assert!(succeeds(&orama, "env list")["active_environment"].is_null());
    fails(&orama, "monitor report", 2, "env use NAME");
    succeeds(&orama, &format!("login {WALLET}"));
    succeeds(&orama, "monitor report");
}
