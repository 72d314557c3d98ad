//! The key of an operator who runs some of the nodes.

use actix_web::http::{Method, StatusCode};
use orama_gateway::api::{Access, PUBLIC_ROUTES};
use orama_protocol::node_key::NODE_KEY_PATH;
use serde_json::{Value, json};

use crate::harness::agent::FakeAgent;
use crate::harness::{Gateway, read};

/// What such a key may do with its own node.
const ALLOWED: [&str; 7] = [
    "GET /v1/node/status",
    "POST /v1/node/command",
    "GET /v1/node/logs",
    "GET /v1/node/logs/search",
    "GET /v1/node/diagnosis",
    "GET /v1/node/refusals",
    "GET /v1/node/metrics",
];
const WITHOUT_A_NODE: [&str; 2] = ["GET /v1/cluster/name", "GET /v1/fleet/report"];

async fn create(gateway: &Gateway, name: &str, role: &str, nodes: &[&str]) -> (StatusCode, Value) {
    gateway.post(NODE_KEY_PATH, json!({ "name": name, "role": role, "nodes": nodes })).await
}

async fn call(gateway: &Gateway, key: &Value, request: &str, body: &Value) -> (StatusCode, Value) {
    let (method, path) = request.split_once(' ').unwrap();
    let request = gateway.client.request(Method::from_bytes(method.as_bytes()).unwrap(), gateway.url(path));
    read(request.bearer_auth(key["key"].as_str().unwrap()).send_json(body).await.unwrap()).await
}

#[actix_web::test]
async fn on_every_route_it_reaches_its_own_nodes_or_nothing() {
    let gateway = Gateway::start().await;
    let (own, other) = (gateway.add_node(2, "own"), gateway.add_node(3, "other"));
    let (_, key) = create(&gateway, "ada", "operate", &[&own]).await;
    let mut allowed = Vec::new();
    for route in PUBLIC_ROUTES.iter().filter(|route| route.access != Access::Anyone) {
        let request = format!("{} {}", route.method, route.path);
        for node in [&own, &other] {
            let query =
                if route.access == Access::Invite { String::new() } else { format!("?node_id={node}") };
            let (status, body) =
                call(&gateway, &key, &format!("{request}{query}"), &json!({ "action": "status" })).await;
            if ![401, 403, 429].contains(&status.as_u16()) && !WITHOUT_A_NODE.contains(&&*request) {
                assert_eq!(node, &own, "{request}: {status} {body}");
                allowed.push(request.clone());
            }
        }
    }
    assert_eq!(allowed, ALLOWED);

    let (_, report) = call(&gateway, &key, "GET /v1/fleet/report", &Value::Null).await;
    assert_eq!(report["nodes"][0]["node_id"], own, "{report}");
    assert!(report["nodes"][1].is_null() && !report.to_string().contains(&other), "{report}");
    let page = gateway.client.post(gateway.url("/page/sign-in")).insert_header(("Origin", gateway.url("")));
    let signed_in = page.send_body(format!("key={}", key["key"].as_str().unwrap())).await.unwrap();
    assert_eq!(signed_in.status(), 401, "the page shows every node");
}

#[actix_web::test]
async fn it_restarts_without_force_until_it_is_withdrawn() {
    let gateway = Gateway::start().await;
    let (own, other) = (gateway.add_node(2, "own"), gateway.add_node(3, "other"));
    let agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    let (_, key) = create(&gateway, "ada", "operate", &[&gateway.overlay(2).to_string()]).await;
    let (_, reader) = create(&gateway, "bob", "read", &[&own]).await;
    let restart = json!({ "action": "restart", "service": "olric" });
    for (key, query, command, expected) in [
        (&key, format!("node_id={own}"), restart.clone(), 200),
        (&key, format!("wg_ip={}", gateway.overlay(2)), json!({ "action": "reboot" }), 200),
        (&reader, format!("node_id={own}"), restart.clone(), 403),
        (&key, format!("node_id={own}"), json!({ "action": "reboot", "force": true }), 403),
        (&key, format!("node_id={own}"), json!({ "action": "stop" }), 403),
        (&key, format!("node_id={own}"), json!({ "action": "poweroff" }), 403),
        (&key, format!("node_id=&wg_ip={}", gateway.overlay(3)), restart.clone(), 403),
        (&key, "node_id=nobody".into(), restart.clone(), 403),
        (&key, format!("node_id={own}&wg_ip={}", gateway.overlay(3)), restart.clone(), 400),
        (&key, format!("node_id={own}&node_id={other}"), restart.clone(), 400),
    ] {
        let (status, body) = call(&gateway, key, &format!("POST /v1/node/command?{query}"), &command).await;
        assert_eq!(status, expected, "{query} {command}: {body}");
        let sent = agent.heard().iter().filter(|[_, path, ..]| path == "/v1/agent/command").count();
        assert_eq!(sent, usize::from(expected == 200), "{query} {command}");
    }

    for (name, role, nodes, expected) in [
        ("ada", "read", &[&*other][..], 409),
        ("eve", "own", &[&*own][..], 400),
        ("eve", "read", &[][..], 400),
        ("eve", "read", &["nobody"][..], 404),
    ] {
        assert_eq!(create(&gateway, name, role, nodes).await.0, expected, "{name} {role} {nodes:?}");
    }
    assert_eq!(gateway.get("/v1/operator/key").await.1["keys"][1]["nodes"], json!([own]));
    assert_eq!(gateway.post("/v1/operator/key/withdraw", json!({ "name": "ada" })).await.0, 200);
    assert_eq!(call(&gateway, &key, "GET /v1/fleet/report", &Value::Null).await.0, 401);
}
