//! The registry, backup, configuration and command line of earlier releases, with today's code.

use std::path::Path;
use std::time::Duration;

use orama_gateway::registry::{Node, Registry, Seal};
use orama_gateway::{Config, open_registry, token};
use orama_protocol::backup::DUMP_FILE;
use orama_testing::command_line;
use orama_testing::releases::{OLDEST, PASSWORD, Release, V0_3, V0_4, V0_5, V0_6, compare};
use orama_wallet::invite::SignedInvite;
use orama_wallet::owner::Owner;
use orama_wallet::{Keystore, SecretKey, archive};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

const PROGRAM: &str = env!("CARGO_BIN_EXE_orama-gateway");

fn owner() -> SecretKey {
    Keystore::parse(&OLDEST.bytes("wallet.json")).unwrap().open(PASSWORD.as_bytes()).unwrap()
}

/// Opens the registry as the gateway of the fixtures would, had it been moved to this folder.
fn open(folder: &Path) -> Registry {
    let text =
        OLDEST.text("gateway/gateway.toml").replace("/srv/orama-dev/gateway", folder.to_str().unwrap());
    open_registry(&Config::parse("gateway.toml", &text).unwrap()).unwrap()
}

fn import(release: Release, dump: &str, folder: &Path) {
    let store = rusqlite::Connection::open(folder.join("gateway.db")).unwrap();
    store.execute_batch(&release.text(dump)).unwrap();
}

/// Everything that both the registry and a backup of it hold.
fn content(registry: &Registry) -> Vec<String> {
    let mut lines = Vec::new();
    for node in registry.nodes().unwrap() {
        let token = node.agent_token.as_ref().map(|token| token.expose());
        lines.push(format!(
            "node {} {} {} {}:{} {:?} {} guardian={} confirmed={:?} token={token:?}",
            node.node_id,
            node.wg_ip,
            node.public_key,
            node.public_ip,
            node.wg_port,
            node.role,
            node.phase,
            node.guardian,
            node.confirmed_at,
        ));
    }
    let tokens = registry.guardian_tokens().unwrap();
    lines.extend(tokens.iter().map(|(node, token)| format!("guardian token {node} {}", token.expose())));
    let keys = registry.operator_keys().unwrap();
    lines.extend(
        keys.iter().map(|key| format!("key {} {:?} {:?} {:?}", key.name, key.role, key.made_by, key.made_at)),
    );
    let wallets = registry.operator_wallets().unwrap();
    lines.extend(wallets.iter().map(|it| format!("wallet {} {:?} {}", it.address, it.role, it.signature)));
    let targets = registry.alarm_targets().unwrap();
    lines.extend(targets.iter().map(|it| format!("alarms {} {:?} {}", it.name, it.form, it.url.expose())));
    let revoked = registry.revocations().unwrap();
    lines.extend(revoked.iter().map(|it| format!("revoked {} {}", it.node_id, it.owner)));
    lines.extend([
        format!("names {:?}", registry.names().unwrap()),
        format!("labels {:?}", registry.labels().unwrap()),
        format!("expelled {:?}", registry.expelled().unwrap()),
        format!("gone {:?}", registry.gone().unwrap()),
        format!("data begins on {:?}", registry.begins().unwrap()),
        format!("cluster secret {}", registry.cluster_secret().unwrap().expose()),
        format!("updates paused {}", registry.rollout().unwrap().paused),
    ]);
    for key in ["gateway/admin.key", "gateway/reader.key"] {
        lines.push(format!("{key} is {:?}", operator(registry, key)));
    }
    lines
}

/// Name and role of the API key in this fixture.
fn operator(registry: &Registry, key: &str) -> (String, String) {
    let key = orama_protocol::Redacted::new(OLDEST.text(key).trim().to_owned());
    let operator = registry.operator(&token::digest(&key)).unwrap().expect("a key that is accepted");
    (operator.name, format!("{:?}", operator.role))
}

#[test]
fn the_registry_opens_with_everything_in_it() {
    let folder = tempfile::tempdir().unwrap();
    import(OLDEST, "gateway/registry.sql", folder.path());
    let registry = open(folder.path());
    OLDEST.assert_content("registry", &content(&registry));

    // What a backup leaves out.
    let audit = registry.audit_after(0).unwrap();
    let entries =
        audit.iter().map(|it| format!("audit {} {} {} {} {}", it.number, it.at, it.who, it.what, it.hash));
    let mut lines: Vec<String> = entries.collect();
    let invite =
        token::digest(&orama_protocol::Redacted::new(OLDEST.text("gateway/invite").trim().to_owned()));
    lines.push(format!("invite {:?}", registry.check_invite(&invite, 0).unwrap()));
    lines.push(format!("custody known of {:?}", registry.custody_seen().unwrap().keys().collect::<Vec<_>>()));
    lines.push(format!("revision {}", registry.peers_revision().unwrap()));
    OLDEST.assert_content("registry-history", &lines);
}

/// The gateways of a self-hosted cluster seal tokens and keys with their TLS key.
#[test]
fn the_secrets_of_a_sealed_registry_open() {
    let folder = tempfile::tempdir().unwrap();
    import(OLDEST, "sealed-gateway/registry.sql", folder.path());
    let key = PrivateKeyDer::from_pem_slice(&OLDEST.bytes("sealed-gateway/tls.key")).unwrap();
    let registry = open(folder.path()).sealed(Seal::of(&key));
    let token = OLDEST.text("sealed-gateway/guardian.token");
    assert!(!OLDEST.text("sealed-gateway/registry.sql").contains(token.trim()));
    assert_eq!(registry.guardian_tokens().unwrap()["guardian-1"].expose(), token.trim());
    assert_eq!(operator(&registry, "sealed-gateway/admin.key"), ("first".into(), "Own".into()));
}

#[test]
fn a_registry_after_a_rotation_and_a_succession_has_its_secrets_statements_and_invite() {
    for (release, invited, credential) in [
        (V0_3, "node-127.77.112.3", None),
        (V0_4, "node-127.77.114.4", None),
        (V0_5, "node-127.77.116.4", Some("the second credential of release 0.5")),
        (V0_6, "node-127.77.118.4", Some("the second credential of release 0.6")),
    ] {
        let folder = tempfile::tempdir().unwrap();
        import(release, "sealed-gateway/registry.sql", folder.path());
        let key = PrivateKeyDer::from_pem_slice(&release.bytes("sealed-gateway/tls.key")).unwrap();
        let registry = open(folder.path()).sealed(Seal::of(&key));
        let digest = |text: &str| token::digest(&orama_protocol::Redacted::new(text.trim().to_owned()));
        assert!(registry.operator(&digest(&release.text("sealed-gateway/admin.key"))).unwrap().is_some());
        assert_eq!(registry.rotated().unwrap().epoch, 1);
        assert!(registry.finalization().unwrap().unwrap().finalized);

        // What the two nodes had at that time.
        let agents = release.json("expected/self-hosted.json");
        let token = |node: Node| node.agent_token.unwrap().expose().to_owned();
        let tokens = Vec::from_iter(registry.nodes().unwrap().into_iter().map(token));
        assert_eq!(json!(tokens), json!([agents[0]["token"], agents[1]["token"]]));
        let (statements, at_node) = (registry.statements().unwrap(), &agents[0]["responses"]["statements"]);
        for (kind, held) in at_node["held"].as_object().unwrap() {
            assert_eq!(
                *held,
                json!({ "sequence": statements[kind].sequence, "sha256": statements[kind].sha256() })
            );
        }

        if let Some(credential) = credential {
            let secrets = statements["settings"].secret.as_ref().unwrap().expose();
            assert!(secrets.contains(credential));
        }

        let founder = at_node["owner"].as_str().unwrap().parse().unwrap();
        let owner = Owner::of(founder, Some(&statements["owner"].body)).unwrap();
        assert_eq!((owner.threshold(), owner.wallets().len()), (1, 2));
        let invite = &registry.signed_invites(0).unwrap()[invited].invite;
        assert!(release.text("invite").contains(&format!("orama-invite-1.{invite}.")));
        invite.parse::<SignedInvite>().unwrap().verify(owner).unwrap();
    }
}

/// Opens the registry of the cluster with a deployed service.
fn deployed(folder: &Path) -> Registry {
    import(V0_6, "deployed/registry.sql", folder);
    let key = PrivateKeyDer::from_pem_slice(&V0_6.bytes("deployed/tls.key")).unwrap();
    open(folder).sealed(Seal::of(&key))
}

#[test]
fn tasks_keep_their_terms_runs_and_spent_times() {
    let folder = tempfile::tempdir().unwrap();
    let records = deployed(folder.path()).task_records().unwrap();
    let expected = V0_6.json("expected/deployed.json");
    let listed = expected["tasks"].as_array().unwrap();
    assert_eq!(records.len(), listed.len());
    for (((_, task), (text, record)), listed) in records.iter().zip(listed) {
        // A record that cannot be read counts as an empty one.
        let stored: Value = serde_json::from_str(text).unwrap();
        assert_eq!(compare(task, &stored, &json!(record)), Ok(()));
        assert_eq!(listed["task"], record.terms.task);
        let runs = Vec::from_iter(record.runs.iter().map(|run| &run.shown));
        assert_eq!(compare(task, &listed["runs"], &json!(runs)), Ok(()));
    }
}

#[test]
fn the_registry_has_the_deployers_revision_and_the_time_of_the_last_backup() {
    let folder = tempfile::tempdir().unwrap();
    let registry = deployed(folder.path());
    let at_node = V0_6.json("deployed/machine-2/agent/statements/settings.json");
    let settings = json!(registry.statements().unwrap()["settings"]);
    assert_eq!(compare("settings", &at_node["statement"], &settings), Ok(()));
    let expected = V0_6.json("expected/deployed.json");
    assert_eq!(expected["data_nodes"][0]["backed_up_at"], registry.backup_times().unwrap()["shop_10.0.0.2"]);
}

#[test]
fn the_backup_restores_the_same_registry() {
    let backup = OLDEST.text("cluster.backup");
    let sealed = orama_wallet::sealed_from_text(archive::sealed_key(&backup).unwrap()).unwrap();
    let key = orama_wallet::opened_key(&orama_wallet::open(&owner(), &sealed).unwrap()).unwrap();
    let files = archive::open(&backup, &key).unwrap();
    // As `orama cluster restore --into` leaves it.
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(DUMP_FILE), &*files[DUMP_FILE]).unwrap();
    let registry = open(folder.path());
    assert!(registry.restored().unwrap().is_some());
    OLDEST.assert_content("registry", &content(&registry));
}

#[test]
fn every_key_of_gateway_toml_keeps_its_meaning() {
    let config = Config::load(&OLDEST.path("gateway.toml")).unwrap();
    let (public, mesh) = (config.public.unwrap(), config.mesh.unwrap());
    assert_eq!(public.listen.to_string(), "0.0.0.0:8443");
    assert_eq!(public.identity, Some(("/etc/orama/tls.crt".into(), "/etc/orama/tls.key".into())));
    assert_eq!(public.names, ["gateway.example.org"]);
    assert_eq!(public.first_key, Some("/etc/orama/first.key".into()));
    assert_eq!(config.local.unwrap().to_string(), "127.0.0.1:6001");
    assert_eq!(config.store, Path::new("/var/lib/orama/gateway.db"));
    assert_eq!(config.rqlite, ["10.1.0.2:4001".parse().unwrap(), "10.1.0.3:4001".parse().unwrap()]);
    assert_eq!(config.rqlite_password, Some("/etc/orama/rqlite.secret".into()));
    assert_eq!(config.overlay.network.to_string(), "10.1.0.0/24");
    assert_eq!(config.overlay.address.to_string(), "10.1.0.1");
    assert_eq!(
        (mesh.control, mesh.endpoint),
        ("/run/orama/mesh.sock".into(), "203.0.113.7:51820".parse().ok())
    );
    assert_eq!((config.agent.port, config.agent.timeout), (9000, Duration::from_secs(20)));
    let updates = config.updates;
    assert_eq!(updates.window, "sat,sun 01:30-05:00".parse().unwrap());
    assert_eq!((updates.minimum_age, updates.wave_pause, updates.failures), (48 * 3600, 30 * 60, 10));
    assert_eq!(config.owner.unwrap().address().to_string(), "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A");
}

/// Images get this file when their gateway profile reads /etc/orama/gateway.toml.
#[test]
fn the_configuration_for_older_gateway_profiles_is_accepted() {
    let config = Config::parse("gateway.toml", include_str!("../../../../image/gateway.toml")).unwrap();
    assert_eq!(config.local.unwrap().to_string(), "127.0.0.1:6001");
}

#[test]
fn no_command_or_flag_has_disappeared() {
    command_line::assert_nothing_disappeared("orama-gateway", PROGRAM);
    assert_eq!(command_line::exit_code(PROGRAM, &["serve", "--config", "/nonexistent"]), Some(1));
    assert_eq!(command_line::exit_code(PROGRAM, &["serve"]), Some(2));
}
