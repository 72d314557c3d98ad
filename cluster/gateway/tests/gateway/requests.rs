//! Mistyped, concurrent and forwarded requests do what they say, or nothing.

use futures_util::future::join_all;
use orama_gateway::api::{Access, PUBLIC_ROUTES};
use orama_protocol::backup::RESTORE_PATH;
use orama_protocol::cluster::LABEL_CHANGE_PATH;
use serde_json::json;

use crate::harness::agent::FakeAgent;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, Setting};

/// Without a mesh, so that the agent hears only what the test sends.
async fn one_node() -> (Gateway, String, FakeAgent) {
    let gateway = Gateway::start_with(Setting { mesh: false, ..Setting::default() }).await;
    let node_id = gateway.add_node(2, AGENT_TOKEN);
    let agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    (gateway, node_id, agent)
}

#[actix_web::test]
async fn a_mistyped_field_is_rejected_and_an_empty_service_still_means_all() {
    let (gateway, node_id, agent) = one_node().await;
    for (path, body, field) in [
        ("command", json!({ "action": "stop", "servce": "rqlite" }), "servce"),
        ("command", json!({ "action": "stop", "services": [] }), "services"),
        ("update", json!({ "order": "check", "verison": "1.2.3" }), "verison"),
    ] {
        let (status, answer) = gateway.post(&format!("/v1/node/{path}?node_id={node_id}"), body).await;
        assert!(status == 400 && answer["detail"].as_str().unwrap().contains(field), "{answer}");
    }
    assert!(agent.heard().is_empty());
    let outcome = gateway.registry().audit_after(0).unwrap().pop().unwrap();
    assert!(outcome.what.starts_with("400"), "{outcome:?}");
    for body in [
        json!({ "action": "stop" }),
        json!({ "action": "stop", "service": "" }),
        json!({ "action": "stop", "service": null }),
    ] {
        assert_eq!(gateway.post(&format!("/v1/node/command?node_id={node_id}"), body).await.0, 200);
    }
    assert_eq!(agent.heard().len(), 3);
}

#[actix_web::test]
async fn no_operator_route_ignores_an_unknown_field() {
    let gateway = Gateway::start().await;
    let routes = PUBLIC_ROUTES.iter().filter(|route| route.method == "POST" && route.path != RESTORE_PATH);
    for route in routes.filter(|route| matches!(route.access, Access::Key(_))) {
        let (status, answer) = gateway.post(route.path, json!({ "dry_run": true })).await;
        assert!(status == 400 && answer.to_string().contains("dry_run"), "{}: {answer}", route.path);
    }
}

#[actix_web::test]
async fn concurrent_label_changes_are_all_kept() {
    let (gateway, node_id, _agent) = one_node().await;
    let change = async |add: &[&str], remove: &[&str]| {
        gateway.post(LABEL_CHANGE_PATH, json!({ "node_id": node_id, "add": add, "remove": remove })).await
    };
    let labels = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let answers = join_all(labels.chunks(1).map(|label| change(label, &[]))).await;
    assert!(answers.iter().all(|(status, _)| *status == 200), "{answers:?}");
    assert_eq!(gateway.registry().labels().unwrap()[&node_id], labels);
    assert_eq!(change(&["ninth"], &[]).await.0, 400);
    assert_eq!(change(&["two words"], &["a"]).await.0, 400);
    assert_eq!(change(&["x", "h"], &labels[..7]).await.1["labels"], json!(["h", "x"]));
    assert_eq!(gateway.post(LABEL_CHANGE_PATH, json!({ "node_id": "nobody" })).await.0, 404);
}

#[actix_web::test]
async fn diagnosis_and_log_search_reach_the_agent_as_parsed() {
    let (gateway, node_id, agent) = one_node().await;
    let get = async |path: &str| gateway.get(&format!("/v1/node/{path}&node_id={node_id}")).await;
    for (asked, forwarded) in [
        ("diagnosis?topic=doctor", "/v1/agent/diagnosis?topic=doctor"),
        ("logs/search?grep=a%26b+c&lines=5&cursor=", "/v1/agent/logs/search?lines=5&grep=a%26b%20c"),
    ] {
        assert_eq!(get(asked).await.1, json!({ "from": "agent" }));
        assert_eq!(agent.heard().pop().unwrap()[1], forwarded);
    }
    for wrong in
        ["diagnosis?topic=shell", "logs/search?gerp=x", &format!("logs/search?grep={}", "x".repeat(257))]
    {
        assert_eq!(get(wrong).await.0, 400, "{wrong}");
    }
    assert!(agent.heard().is_empty());
    // An agent's refusal keeps its status.
    agent.answers(404, r#"{"error":"no such path"}"#);
    assert_eq!(get("diagnosis?topic=kernel").await.0, 404);
}
