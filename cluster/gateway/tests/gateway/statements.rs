//! The owner's statements through the gateway, to agents that apply the nodes' own rules.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use orama_config::settings::Document;
use orama_config::statement::{Authority, draft};
use orama_protocol::finalize::{AGENT_FINALIZE_PATH, Finalize, FinalizeCommand, FinalizeStep, NodeRelease};
use orama_protocol::previous_release::SIGNING_PATH;
use orama_protocol::recovery::SEALING_KEY_PATH;
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::statement::*;
use orama_wallet::SecretKey;
use orama_wallet::keystore::Cost;
use orama_wallet::sealing::{PassphraseKey, Recipient};
use serde_json::{Value, json};

use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually};

mod homes;

const SETTINGS: &str = "[backup]\nendpoint = 'https://s3.example'\nbucket = 'b'\n\
                        access_key_id = 'id'\nsecret_access_key = 'hunter2'\n";

type Held = Arc<Mutex<(BTreeMap<String, OwnerStatement>, NodeRelease)>>;

fn wallet(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).unwrap()
}

fn signed(mut statement: OwnerStatement, wallets: &[u8]) -> Value {
    statement.signatures =
        wallets.iter().map(|number| wallet(*number).sign(&statement.text()).to_string()).collect();
    json!(statement)
}

fn settings(text: &str, cluster: &str, sequence: u64) -> OwnerStatement {
    Document::parse(text, &Document::default()).unwrap().draft(cluster, sequence, &[7; 32]).unwrap()
}

fn answer(held: &Held, authority: &Authority, request: &HttpRequest, body: &[u8]) -> HttpResponse {
    let (held, release) = &mut *held.lock().unwrap();
    match request.path() {
        AGENT_STATEMENTS_PATH => {
            let head = |it: &OwnerStatement| StatementHead {
                sequence: it.sequence,
                sha256: it.sha256(),
                done: false,
            };
            release.needs_no_soak = held.contains_key(Finalize::KIND);
            return HttpResponse::Ok().json(NodeStatements {
                owner: authority.wallet().map(|wallet| wallet.to_string()),
                held: held.iter().map(|(kind, it)| (kind.clone(), head(it))).collect(),
                // Also unasked, which must not reach a reader.
                statements: held.values().cloned().collect(),
                release: Some(release.clone()),
                ..NodeStatements::default()
            });
        }
        AGENT_STATEMENT_PATH => {
            let statement: OwnerStatement = serde_json::from_slice(body).unwrap();
            if let Err(refusal) = authority.admit_without_secret(held, &statement) {
                return HttpResponse::Conflict().json(json!({ "error": refusal.to_string() }));
            }
            held.insert(statement.kind.clone(), statement);
        }
        AGENT_FINALIZE_PATH => match serde_json::from_slice::<FinalizeCommand>(body).unwrap().step {
            FinalizeStep::Disarm => release.can_roll_back = false,
            FinalizeStep::Commit => release.finalized = !release.can_roll_back,
        },
        _ => return HttpResponse::NotFound().finish(),
    }
    HttpResponse::Ok().json(json!({}))
}

pub fn start_agent(gateway: &Gateway, last: u8, owner: Option<u8>) -> Held {
    let release = NodeRelease { version: "2".into(), can_roll_back: true, ..NodeRelease::default() };
    let held = Arc::new(Mutex::new((BTreeMap::new(), release)));
    let authority = Authority::of_node(owner.map(|number| wallet(number).public_key().address()), None);
    let shared = Arc::clone(&held);
    let server = HttpServer::new(move || {
        let (held, authority) = (Arc::clone(&shared), authority.clone());
        App::new().default_service(web::to(move |request: HttpRequest, body: web::Bytes| {
            std::future::ready(answer(&held, &authority, &request, &body))
        }))
    });
    let address = (gateway.overlay(last), gateway.config.agent.port);
    actix_web::rt::spawn(server.workers(1).disable_signals().bind(address).unwrap().run());
    held
}

async fn state(gateway: &Gateway) -> ClusterStatements {
    serde_json::from_value(gateway.get(STATEMENTS_PATH).await.1).unwrap()
}

#[actix_web::test]
async fn nothing_stands_against_signing_a_summary_even_if_the_registry_is_damaged() {
    let gateway = Gateway::start().await;
    gateway.add_node(5, AGENT_TOKEN);
    let store = rusqlite::Connection::open(&gateway.config.store).unwrap();
    store.execute_batch("DROP TABLE wireguard_peers").unwrap();
    let (status, body) = gateway.get(SIGNING_PATH).await;
    assert_eq!((status.as_u16(), body), (200, json!({ "obstacle": null })));
}

#[actix_web::test]
async fn a_worker_is_sent_no_secret() {
    let gateway = Gateway::start().await;
    let ids = [5, 6].map(|last| gateway.add_node(last, AGENT_TOKEN));
    let agents = [5, 6].map(|last| start_agent(&gateway, last, Some(1)));
    let (cluster, mut roles) = (state(&gateway).await.cluster, Roles::default());
    let worker = gateway.registry().nodes().unwrap().into_iter().find(|node| node.node_id == ids[1]).unwrap();
    roles.set(&worker.node_id, &worker.public_key, NodeRole::Worker);
    for statement in [draft(&cluster, 1, &roles).unwrap(), settings(SETTINGS, &cluster, 1)] {
        let (status, delivery) = gateway.post(STATEMENT_PATH, signed(statement, &[1])).await;
        assert_eq!(status, 200, "{delivery}");
    }
    let has_secret = agents.map(|held| held.lock().unwrap().0[Document::KIND].secret.is_some());
    assert_eq!(has_secret, [true, false]);
}

#[actix_web::test]
async fn a_node_that_is_being_revoked_is_sent_no_statement() {
    let gateway = Gateway::start().await;
    let ids = [5, 6].map(|last| gateway.add_node(last, AGENT_TOKEN));
    let agents = [5, 6].map(|last| start_agent(&gateway, last, Some(1)));
    let statement = settings(SETTINGS, &state(&gateway).await.cluster, 1);
    gateway.registry().begin_leaving(&ids[1], orama_gateway::registry::Leave::Revoked, 1).unwrap();
    assert_eq!(gateway.post(STATEMENT_PATH, signed(statement, &[1])).await.0, 200);
    assert_eq!(agents.map(|held| held.lock().unwrap().0.len()), [1, 0]);
}

#[actix_web::test]
async fn settings_need_the_owner_and_reach_a_node_that_was_off() {
    let mut gateway = Gateway::start().await;
    let ids = [5, 6].map(|last| gateway.add_node(last, AGENT_TOKEN));
    start_agent(&gateway, 5, Some(1));
    let cluster = state(&gateway).await.cluster;
    let (status, delivery) =
        gateway.post(STATEMENT_PATH, signed(settings(SETTINGS, &cluster, 2), &[1])).await;
    assert_eq!(status, 200, "{delivery}");
    assert_eq!(delivery["nodes"][&ids[0]]["has"], true);
    assert_eq!(delivery["nodes"][&ids[1]]["problem"], "unreachable");

    let unknown = OwnerStatement { body: "[colour]".into(), ..settings("", &cluster, 3) };
    for (statement, expect, why) in [
        (signed(settings("", &cluster, 3), &[]), 403, "0 of the 1 signatures"),
        (signed(settings("", &cluster, 3), &[2]), 403, "not the owner's"),
        (signed(settings("", &cluster, 3), &[1, 1]), 403, "signed it twice"),
        (signed(settings("", "another", 3), &[1]), 403, "for cluster another"),
        (signed(settings("", &cluster, 1), &[1]), 409, "below 2"),
        (signed(settings("", &cluster, 2), &[1]), 409, "a different statement"),
        (signed(unknown, &[1]), 400, "unknown field `colour`"),
    ] {
        let (status, body) = gateway.post(STATEMENT_PATH, statement).await;
        assert!(status == expect && body.to_string().contains(why), "{why}: {status} {body}");
    }
    for path in [STATEMENTS_PATH, "/v1/audit"] {
        assert!(!gateway.get(path).await.1.to_string().contains("hunter2"), "{path}");
    }
    assert!(gateway.post(STATEMENT_SECRETS_PATH, json!({})).await.1.to_string().contains("hunter2"));
    assert_eq!(gateway.registry().settings().unwrap().backup.unwrap().secret_access_key.expose(), "hunter2");

    let late = start_agent(&gateway, 6, Some(1));
    gateway.stop().await;
    gateway.run().await;
    let got =
        eventually("the node catches up", || async { late.lock().unwrap().0.get("settings").cloned() }).await;
    assert!(got.secret.unwrap().expose().contains("hunter2"));
}

#[actix_web::test]
async fn the_history_has_the_latest_revisions_and_no_secret() {
    let gateway = Gateway::start().await;
    let (cluster, last) = (state(&gateway).await.cluster, REVISIONS_MAX as u64 + 3);
    // A statement that was stored without a revision.
    gateway.registry().set_record("statement:settings", &settings("", &cluster, 1)).unwrap();
    for sequence in 2..=last {
        assert_eq!(
            gateway.post(STATEMENT_PATH, signed(settings(SETTINGS, &cluster, sequence), &[])).await.0,
            200
        );
        let history = gateway.get(SETTINGS_HISTORY_PATH).await.1;
        assert!(!history.to_string().contains("hunter2"));
        let revisions = serde_json::from_value::<SettingsHistory>(history).unwrap().revisions;
        let listed = revisions.iter().map(|it| (it.statement.sequence, it.at.is_some()));
        let kept = (1..=sequence).filter(|number| sequence - number < REVISIONS_MAX as u64);
        assert_eq!(Vec::from_iter(listed), Vec::from_iter(kept.map(|number| (number, number > 1))));
    }
    let stored = gateway.registry().records::<Revision>("revision:").unwrap();
    assert_eq!(stored.len(), REVISIONS_MAX + 1);
    assert!(stored.values().all(|revision| revision.statement.secret.is_none()));
}

#[actix_web::test]
async fn the_gateway_learns_from_a_node_only_what_its_known_owner_signed() {
    let mut gateway = Gateway::start().await;
    gateway.add_node(5, AGENT_TOKEN);
    let node = start_agent(&gateway, 5, Some(1));
    let cluster = state(&gateway).await.cluster;
    let direct = serde_json::from_value(signed(settings("", &cluster, 4), &[1])).unwrap();
    node.lock().unwrap().0.insert("settings".into(), direct);
    assert!(state(&gateway).await.statements.is_empty());
    gateway.stop().await;
    gateway.config.owner = Some(wallet(1).public_key());
    gateway.run().await;
    assert_eq!(state(&gateway).await.latest("settings").unwrap().sequence, 4);
}

#[actix_web::test]
async fn without_an_owner_the_operators_key_finalizes_the_release() {
    let gateway = Gateway::start().await;
    let nodes = [5, 6].map(|last| {
        gateway.add_node(last, AGENT_TOKEN);
        start_agent(&gateway, last, None)
    });
    let statement = draft(&state(&gateway).await.cluster, 1, &Finalize { release: "2".into() }).unwrap();
    assert_eq!(gateway.post(STATEMENT_PATH, signed(statement, &[])).await.0, 200);
    eventually("the release is final", || async {
        state(&gateway).await.finalization.filter(|it| it.finalized)
    })
    .await;
    assert!(nodes.iter().all(|node| node.lock().unwrap().1.finalized));
}

#[actix_web::test]
async fn another_wallet_does_not_replace_the_owners_sealing_key() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    gateway.config.owner = Some(wallet(1).public_key());
    gateway.run().await;
    let (inner, [owner, other]) = (wallet(3), [1, 2].map(|number| wallet(number).public_key().address()));
    let signature = wallet(1).sign(&PassphraseKey::certificate(&owner, &inner.public_key()));
    let key = PassphraseKey::write(&inner, (b"phrase", Cost::Cheap), (&owner, &signature)).unwrap();
    for (choice, status, has_passphrase) in [
        (json!({ "key": key }), 200, true),
        (json!({ "key": null, "wallet": other.to_string() }), 403, true),
        (json!({ "key": null, "wallet": "0x12" }), 400, true),
        (json!({ "key": null, "wallet": owner.to_string() }), 200, false),
    ] {
        assert_eq!(gateway.post(SEALING_KEY_PATH, choice.clone()).await.0, status, "{choice}");
        let recipient = gateway.registry().recipient(gateway.config.owner).unwrap();
        assert_eq!(matches!(recipient, Some(Recipient::Passphrase(_))), has_passphrase, "{choice}");
    }
}
