//! The cluster's name in reports and alarms, and when nodes were last seen.

use orama_gateway::Config;
use orama_protocol::GUARDIAN_PORT;
use orama_protocol::cluster::CLUSTER_NAME_PATH;
use serde_json::{Value, json};

use crate::harness::agent::FakeAgent;
use crate::harness::member::Member;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually, held};

async fn restart_with_name(gateway: &mut Gateway, name: &str) {
    gateway.stop().await;
    let text = std::fs::read_to_string(gateway.folder.path().join("gateway.toml")).unwrap();
    gateway.config = Config::parse("gateway.toml", &format!("name = {name:?}\n{text}")).unwrap();
    gateway.run().await;
}

#[actix_web::test]
async fn the_id_never_changes_and_the_latest_name_wins() {
    let mut gateway = Gateway::start().await;
    let first = gateway.report().await.cluster.unwrap();
    assert_eq!(first.name, format!("cluster-{}", &first.id[..8]));
    assert_ne!(Gateway::start().await.report().await.cluster.unwrap().id, first.id);
    let named = |name| json!({ "name": name, "id": first.id });

    restart_with_name(&mut gateway, "devnet").await;
    assert_eq!(gateway.get(CLUSTER_NAME_PATH).await.1, named("devnet"));
    assert_eq!(gateway.post(CLUSTER_NAME_PATH, json!({ "name": "testnet" })).await.1, named("testnet"));
    restart_with_name(&mut gateway, "devnet").await;
    assert_eq!(json!(gateway.report().await.cluster), named("testnet"), "a restart undid the rename");
    restart_with_name(&mut gateway, "mainnet").await;
    assert_eq!(gateway.get(CLUSTER_NAME_PATH).await.1, named("mainnet"));

    for name in ["", "-x", "two words", "a\r\nBcc: x", &"a".repeat(33)] {
        assert_eq!(gateway.post(CLUSTER_NAME_PATH, json!({ "name": name })).await.0, 400, "{name}");
        let text = format!("name = {name:?}\n[local]\nlisten = \"127.0.0.1:0\"\n[store]\npath = \"/x/db\"");
        assert!(Config::parse("gateway.toml", &text).unwrap_err().to_string().contains("1 to 32"), "{name}");
    }
}

#[actix_web::test]
async fn an_alarm_names_the_cluster_and_the_node() {
    let (gateway, _guardians) = held::cluster().await;
    let node_id = format!("node-{}", gateway.overlay(4));
    gateway.post(CLUSTER_NAME_PATH, json!({ "name": "mainnet" })).await;
    gateway.post("/v1/node/name", json!({ "node_id": node_id, "name": "berlin" })).await;
    let hook = FakeAgent::start(gateway.overlay(99), GUARDIAN_PORT).await;
    let url = format!("http://{}:{GUARDIAN_PORT}/", gateway.overlay(99));
    gateway.post("/v1/alarms/target", json!({ "name": "hook", "form": "json", "url": url })).await;
    let [.., body] = eventually("the alarm", async || hook.heard().pop()).await;
    let body: Value = serde_json::from_str(&body).unwrap();
    assert!(body["text"].as_str().unwrap().starts_with(&format!("[mainnet] {node_id} (berlin) ")), "{body}");
    assert_eq!(body["cluster"]["name"], "mainnet");
}

#[actix_web::test]
async fn when_a_node_was_last_seen_survives_a_restart_of_the_gateway() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let (node_id, never) = (gateway.add_node(2, AGENT_TOKEN), gateway.add_node(3, AGENT_TOKEN));
    let member = Member::start(gateway.overlay(2), gateway.config.agent.port).await;
    let began = jiff::Timestamp::now().as_second();
    gateway.run().await;
    eventually("it is stored", async || gateway.registry().last_seen().unwrap().remove(&node_id)).await;
    gateway.stop().await;
    member.stop().await;
    gateway.run().await;
    let node = gateway.report_of(&node_id).await.unwrap();
    let seen: jiff::Timestamp = node.last_seen.unwrap().parse().unwrap();
    assert!(!node.reachable && seen.as_second() >= began);
    assert_eq!(gateway.report_of(&never).await.unwrap().last_seen, None);
}
