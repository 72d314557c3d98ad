//! A cluster whose guardians hold a node's key down.

use orama_protocol::{GUARDIAN_PORT, Redacted};
use serde_json::{Value, json};

use super::agent::FakeAgent;
use super::member::split;
use super::node::AGENT_TOKEN;
use super::{Gateway, eventually};

pub const TOKEN: &str = "a token of a guardian";

/// A gateway with three guardians, two of which it may ask; the node's key is asked for from a new address.
pub async fn cluster() -> (Gateway, [FakeAgent; 3]) {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    gateway.add_node(4, AGENT_TOKEN);
    let mut guardians = vec![];
    for last in [11, 12, 13] {
        let node_id = format!("node-{}", gateway.overlay(last));
        if last != 13 {
            assert!(gateway.registry().set_guardian_token(&node_id, &Redacted::new(TOKEN.into())).unwrap());
        }
        let guardian = FakeAgent::start(gateway.overlay(last), GUARDIAN_PORT).await;
        guardian.answers(200, says(&gateway, true).to_string());
        guardians.push(guardian);
    }
    gateway.run().await;
    (gateway, guardians.try_into().ok().unwrap())
}

/// The same, some time after the node told who keeps its key.
pub async fn settled_cluster() -> (Gateway, [FakeAgent; 3]) {
    let (mut gateway, guardians) = cluster().await;
    gateway.stop().await;
    let holders = [11, 12, 13].map(|last| gateway.overlay(last));
    let node_id = format!("node-{}", gateway.overlay(4));
    gateway.registry().see_custody(&node_id, &split(3, &holders), 1).unwrap();
    gateway.run().await;
    eventually("it is known who the node is", async || {
        (!gateway.registry().owners().unwrap().is_empty()).then_some(())
    })
    .await;
    (gateway, guardians)
}

/// One answer for all requests: what is held, and that a decision was carried out.
pub fn says(gateway: &Gateway, durable: bool) -> Value {
    let (owner, wg_ip) = ("a".repeat(64), gateway.overlay(4).to_string());
    json!({
        "holds": [{
            "owner": owner, "wg_ip": wg_ip, "address": "198.51.100.7", "usual_wg_ip": wg_ip,
            "usual_address": "203.0.113.4", "state": "held", "since": "2026-01-01T00:00:00Z",
            "until": "2026-01-01T00:10:00Z", "reason": "", "requests": 2
        }],
        "old_headers": [],
        "owners": [{ "owner": owner, "wg_ip": wg_ip, "present": false, "seen": null }],
        "status": "done", "durable": durable
    })
}

/// Decisions that a guardian heard since it was asked last, with their credentials.
pub fn decisions(guardian: &FakeAgent) -> Vec<(String, Value)> {
    let posts = guardian.heard().into_iter().filter(|[method, ..]| method == "POST");
    posts.map(|[_, _, token, body]| (token, serde_json::from_str(&body).unwrap())).collect()
}
