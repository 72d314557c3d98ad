//! The routes with a registry whose actors were never started: what is refused must be refused without them.

use actix_web::http::{Method, StatusCode};
use actix_web::{App, test};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_actors::shared::facts::{ApiToken, Scope};
use orama_policy::{Call, Consequence};
use orama_protocol::refusals::Refusals;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

mod diagnosis;

const TOKEN: &str = "0123456789abcdef";
/// One character more than a service name may have.
const NAME_OVER: usize = 65;

fn rows() -> impl Iterator<Item = &'static routes::Route> {
    routes::ALL.iter().filter(|route| route.port == Port::Agent)
}

pub(crate) fn node() -> NodeContext {
    let (registry, log, common) = Default::default();
    NodeContext {
        registry,
        log,
        version: "1.0.0".into(),
        slot: 'a',
        common,
        firewall: Default::default(),
        clock: tokio::sync::watch::channel(String::new()).1,
        secure_boot: false,
        tpm_use: std::sync::Arc::new(String::new),
        owner: None,
        boot_id: "this boot".into(),
        booted_seconds: 0.0,
        volume_root: PathBuf::new(),
        programs: Default::default(),
    }
}

async fn call(
    node: &NodeContext,
    method: &str,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> (StatusCode, serde_json::Value) {
    let (node, sources) = (node.clone(), Sources::with_rqlite(&node.volume_root));
    let app = App::new().wrap(from_fn(check_token)).configure(|config| routes(config, node, sources));
    let app = test::init_service(app).await;
    let mut request = test::TestRequest::with_uri(path)
        .method(Method::from_bytes(method.as_bytes()).unwrap())
        .set_payload(body.to_owned());
    if let Some(token) = token {
        request = request.insert_header(("Authorization", format!("Bearer {token}")));
    }
    let response = test::call_service(&app, request.to_request()).await;
    let status = response.status();
    let body = test::read_body(response).await;
    let body: serde_json::Value =
        serde_json::from_slice(&body).unwrap_or_else(|error| panic!("{method} {path}: {error}: {body:?}"));
    if !status.is_success() {
        let code = ErrorCode::ALL.iter().find(|code| body["code"] == code.name());
        assert_eq!(code.map(|code| code.status()), Some(status.as_u16()), "{method} {path}: {body}");
    }
    (status, body)
}

#[actix_web::test]
async fn nothing_is_answered_without_a_token() {
    let node = node();
    for (method, path) in
        rows().map(|route| (route.method, route.path)).chain([("GET", "/"), ("DELETE", "/v1/agent/status")])
    {
        for token in [None, Some(""), Some("0000")] {
            let (status, body) = call(&node, method, path, token, "{}").await;
            assert_eq!(status, 401, "{method} {path} {token:?}");
            assert!(body["error"].is_string());
        }
    }
}

fn node_with_token(scope: Scope) -> NodeContext {
    let node = node();
    let digest = Sha256::digest(TOKEN).into();
    node.registry.facts.set_api_token(ApiToken { digest, scope });
    node
}

async fn check(node: &NodeContext, method: &str, path: &str, body: &str, expect: u16, says: &str) {
    let (status, answer) = call(node, method, path, Some(TOKEN), body).await;
    assert_eq!(status.as_u16(), expect, "{method} {path} {body}: {answer}");
    assert!(answer.to_string().contains(says), "{method} {path} {body}: {answer} does not say {says:?}");
}

#[actix_web::test]
async fn every_row_has_a_handler_and_a_locked_node_serves_only_those_for_the_token() {
    let (locked, open) = (node_with_token(Scope::ReadOnly), node_with_token(Scope::Full));
    for route in rows() {
        for (node, is_served) in [(&locked, route.caller == Caller::Token), (&open, true)] {
            let (node, sources) = (node.clone(), Sources::with_rqlite(&node.volume_root));
            let app = App::new().wrap(from_fn(check_token)).configure(|config| routes(config, node, sources));
            let app = test::init_service(app.default_service(web::to(HttpResponse::ImATeapot))).await;
            let request = test::TestRequest::with_uri(route.path).method(route.method.parse().unwrap());
            let request = request.insert_header(("Authorization", format!("Bearer {TOKEN}"))).to_request();
            let response = test::call_service(&app, request).await;
            assert!(![405, 418].contains(&response.status().as_u16()), "{route:?}");
            let body = test::read_body(response).await;
            assert_eq!(
                !String::from_utf8_lossy(&body).contains("a locked node only"),
                is_served,
                "{route:?}"
            );
        }
    }
}

#[actix_web::test]
async fn paths_methods_and_bodies_are_checked() {
    let node = node_with_token(Scope::Full);
    check(&node, "GET", "/v1/agent/nothing", "", 404, "no such path").await;
    check(&node, "POST", "/v1/agent/files?service=../a&step=pack", "", 409, "no such service").await;
    for route in rows() {
        check(&node, "DELETE", route.path, "", 405, "not a method").await;
    }
    let command = "/v1/agent/command";
    for (body, says) in [
        ("", "not the JSON"),
        ("{", "not the JSON"),
        ("[]", "not the JSON"),
        (r#"{"service":"rqlite"}"#, "not the JSON"),
        (r#"{"action":"stop","servce":"rqlite"}"#, "unknown field `servce`"),
        (r#"{"action":"start","Service":"rqlite"}"#, "unknown field `Service`"),
        (r#"{"action":"restart"}"#, "needs a service"),
        (r#"{"action":"reload"}"#, "needs a service"),
        (r#"{"action":"reboot","service":"rqlite"}"#, "takes no service"),
        (r#"{"action":"restart","service":""}"#, "restart needs a service"),
        (r#"{"action":"format"}"#, "unknown action `format`, known are restart, start, stop"),
    ] {
        check(&node, "POST", command, body, 400, says).await;
    }
    let long = format!(r#"{{"action":"restart","service":"{}"}}"#, "x".repeat(NAME_OVER));
    check(&node, "POST", command, &long, 400, "at most").await;
    let huge = format!(r#"{{"action":"{}"}}"#, "x".repeat(BODY_LIMIT_BYTES));
    check(&node, "POST", command, &huge, 413, "over 65536 bytes").await;
}

#[actix_web::test]
async fn log_names_come_from_the_list_and_lines_are_capped() {
    let node = node_with_token(Scope::ReadOnly);
    for line in 0..1500 {
        node.log.push(format!("line {line}"));
    }
    for name in ["../agent", "AGENT", "mkfs", "agent%00"] {
        check(&node, "GET", &format!("/v1/agent/logs?service={name}"), "", 400, "service must be one of")
            .await;
    }
    for lines in ["-1", "0", "x"] {
        let path = format!("/v1/agent/logs?lines={lines}");
        check(&node, "GET", &path, "", 400, "lines is not a positive number").await;
    }
    for (query, lines) in
        [("service=agent", 100), ("service=agent&lines=3", 3), ("lines=5000", 1000), ("service=&lines=", 100)]
    {
        let (status, body) = call(&node, "GET", &format!("/v1/agent/logs?{query}"), Some(TOKEN), "").await;
        assert_eq!(status, 200, "{query}: {body}");
        let text = body["agent"].as_str().unwrap();
        assert_eq!(text.lines().count(), lines, "{query}");
        assert!(text.ends_with("line 1499\n"));
    }
}

#[actix_web::test]
async fn refusals_are_read_by_name_or_all_at_once() {
    let node = node_with_token(Scope::ReadOnly);
    let refusals = &node.registry.facts.refusals;
    for (service, domain) in [("rqlite", 16), ("rqlite", 16), ("olric", 17)] {
        refusals.record(service, Call::new(41, [domain, 3, 0, 0, 0, 0]), Consequence::Errno(1));
    }
    let path = "/v1/agent/refusals";
    for name in ["../agent", "agent", "mkfs", "rqlite%00"] {
        check(&node, "GET", &format!("{path}?service={name}"), "", 400, "service must be one of").await;
    }
    for (query, services) in [
        ("", vec!["olric", "rqlite"]),
        ("?service=all", vec!["olric", "rqlite"]),
        ("?service=", vec!["olric", "rqlite"]),
        ("?service=olric", vec!["olric"]),
    ] {
        let (status, body) = call(&node, "GET", &format!("{path}{query}"), Some(TOKEN), "").await;
        assert_eq!(status, 200, "{body}");
        let answer: Refusals = serde_json::from_value(body).unwrap();
        let named: Vec<&str> = answer.refusals.iter().map(|refusal| &*refusal.service).collect();
        assert_eq!(named, services, "{query}");
    }
    let (_, body) = call(&node, "GET", &format!("{path}?service=rqlite"), Some(TOKEN), "").await;
    let seen = &body["refusals"][0];
    assert_eq!((&seen["syscall"], &seen["count"]), (&"socket".into(), &2.into()), "{body}");
    assert_eq!(seen["action"], "errno EPERM");
    check(&node, "GET", &format!("{path}?service=gateway"), "", 200, r#""refusals":[]"#).await;
}

#[actix_web::test]
async fn metrics_are_text_with_bounded_labels() {
    let node = node_with_token(Scope::ReadOnly);
    for number in 0..10_000 {
        let refusals = &node.registry.facts.refusals;
        refusals.record("rqlite", Call::new(number, [0; 6]), Consequence::Killed);
    }
    let app = App::new()
        .wrap(from_fn(check_token))
        .configure(|config| routes(config, node.clone(), Sources::of_volume(&node.volume_root)));
    let app = test::init_service(app).await;
    let request = test::TestRequest::with_uri("/v1/agent/metrics")
        .insert_header(("Authorization", format!("Bearer {TOKEN}")));
    let response = test::call_service(&app, request.to_request()).await;
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers().get("content-type").unwrap(), "text/plain; version=0.0.4; charset=utf-8");
    let text = String::from_utf8(test::read_body(response).await.to_vec()).unwrap();
    for line in [
        "orama_agent_info{version=\"1.0.0\"} 1",
        "orama_node_phase{phase=\"starting\"} 1",
        "# TYPE orama_service_refusals_total counter",
        "orama_service_refusals_total{service=\"rqlite\",syscall=\"socket\",action=\"killed\"} 1",
    ] {
        assert!(text.lines().any(|found| found == line), "no {line} in {text}");
    }
    let other = "syscall=\"other\",action=\"killed\"} 9872";
    assert!(text.contains(other), "what has no counter of its own is counted together");
    assert!(text.lines().count() < 200, "{}", text.lines().count());
}

#[actix_web::test]
async fn before_the_volume_is_open_nothing_can_be_changed() {
    let node = node_with_token(Scope::ReadOnly);
    for action in ["restart", "stop", "reload", "start", "leave"] {
        let body = format!(r#"{{"action":"{action}"}}"#);
        check(&node, "POST", "/v1/agent/command", &body, 503, "volume is not open").await;
    }
    // A locked node may be switched off, as its power button would allow too.
    for action in ["reboot", "poweroff"] {
        let body = format!(r#"{{"action":"{action}"}}"#);
        check(&node, "POST", "/v1/agent/command", &body, 503, "the actor is not running").await;
    }
}

#[actix_web::test]
async fn lists_of_peers_are_bounded_and_need_an_open_volume() {
    let peers = "/v1/agent/peers";
    let list = r#"{"revision":1,"peers":[]}"#;
    check(&node_with_token(Scope::ReadOnly), "PUT", peers, list, 503, "volume is not open").await;
    let node = node_with_token(Scope::Full);
    check(&node, "PUT", peers, r#"{"peers":[]}"#, 400, "missing field `revision`").await;
    check(&node, "PUT", peers, r#"{"revision":-1,"peers":[]}"#, 400, "not the JSON").await;
    check(&node, "PUT", peers, list, 503, "not running").await;
    // This body exceeds the general limit, but not the limit of its route.
    let filled = format!("{}{list}", " ".repeat(2 * BODY_LIMIT_BYTES));
    check(&node, "PUT", peers, &filled, 503, "not running").await;
    let huge = format!("{}{list}", " ".repeat(orama_protocol::BODY_LIMIT_BYTES));
    check(&node, "PUT", peers, &huge, 413, "over 1048576 bytes").await;
}

#[actix_web::test]
async fn what_is_no_key_or_no_answer_of_an_owner_is_refused() {
    let node = node_with_token(Scope::Full);
    let unlock = "/v1/agent/unlock";
    check(&node, "POST", unlock, "{}", 400, "not the JSON").await;
    check(&node, "POST", unlock, r#"{"key":"!"}"#, 400, "not base64").await;
    check(&node, "POST", unlock, r#"{"key":"AAAA"}"#, 400, "3 bytes instead of 32").await;
    let key = STANDARD.encode([7; 32]);
    let with = |rest: &str| format!(r#"{{"key":"{key}"{rest}}}"#);
    check(&node, "POST", unlock, &with(r#","challenge":"00""#), 400, "64 lowercase hex").await;
    let challenge = "0a".repeat(32);
    let unsigned = with(&format!(r#","challenge":"{challenge}","signature":"0x12""#));
    check(&node, "POST", unlock, &unsigned, 400, "signature").await;
}

#[actix_web::test]
async fn an_actor_that_is_not_there_is_said_and_not_a_crash() {
    let node = node_with_token(Scope::Full);
    for (method, path, body) in [
        ("GET", "/v1/agent/status", ""),
        ("GET", "/v1/agent/health", ""),
        ("POST", "/v1/agent/command", r#"{"action":"restart","service":"rqlite"}"#),
        ("POST", "/v1/agent/command", r#"{"action":"stop"}"#),
        ("POST", "/v1/agent/command", r#"{"action":"stop","service":""}"#),
        ("POST", "/v1/agent/command", r#"{"action":"stop","service":null,"force":true}"#),
        ("POST", "/v1/agent/command", r#"{"action":"start"}"#),
        ("GET", "/v1/agent/genesis-key", ""),
    ] {
        check(&node, method, path, body, 503, "not running").await;
    }
}

#[actix_web::test]
async fn no_member_of_the_mesh_keeps_the_gateway_out() {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let server = actix_web::rt::spawn(
        listen(node_with_token(Scope::Full), Sources::of_volume(&PathBuf::new()), socket).unwrap(),
    );
    let connect = async |from: [u8; 4]| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        socket.connect(address).await.unwrap()
    };
    let mut crowd = Vec::new();
    for _ in 0..3 * CONNECTIONS {
        crowd.push(connect([127, 0, 0, 9]).await);
    }
    let mut gateway = connect([127, 0, 0, 2]).await;
    let request =
        format!("GET /v1/agent/nothing HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {TOKEN}\r\n\r\n");
    gateway.write_all(request.as_bytes()).await.unwrap();
    let mut answer = [0; 12];
    let read = tokio::time::timeout(orama_testing::wait::LIMIT, gateway.read_exact(&mut answer)).await;
    assert!(read.is_ok_and(|read| read.is_ok()) && answer == *b"HTTP/1.1 404", "{answer:?}");
    let first = crowd[0].read(&mut answer).await;
    assert!(!matches!(first, Ok(1..)), "it was not evicted, but timed out");
    server.abort();
}

#[actix_web::test]
async fn a_locked_node_takes_endpoints_and_nothing_else_of_its_peers() {
    let (path, node) = ("/v1/agent/endpoints", node_with_token(Scope::ReadOnly));
    let key = STANDARD.encode([1; 32]);
    let endpoint = |key: &str, endpoint: &str| format!(r#"{{"public_key":"{key}","endpoint":"{endpoint}"}}"#);
    let good = endpoint(&key, "203.0.113.7:51820");
    // The request reaches the actor, which does not run in this test.
    check(&node, "PUT", path, &format!(r#"{{"endpoints":[{good}]}}"#), 503, "not running").await;
    for bad in [endpoint("x", "203.0.113.7:51820"), endpoint(&key, "example.org:51820")] {
        check(&node, "PUT", path, &format!(r#"{{"endpoints":[{good},{bad}]}}"#), 400, "endpoints[1]").await;
    }
    let many = vec![good; 251].join(",");
    check(&node, "PUT", path, &format!(r#"{{"endpoints":[{many}]}}"#), 400, "at most 250").await;
}

#[actix_web::test]
async fn the_owner_alone_powers_off_and_forces_a_release_and_for_one_boot() {
    let [owner, other] = [1, 2].map(|byte| orama_wallet::SecretKey::from_bytes(&[byte; 32]).unwrap());
    let node = NodeContext { owner: Some(owner.public_key().address()), ..node_with_token(Scope::Full) };
    for (path, fields, deed) in [
        ("/v1/agent/command", r#""action":"poweroff""#, Deed::PowerOff),
        ("/v1/agent/update", r#""order":"check","version":"2""#, Deed::Install("2")),
    ] {
        check(&node, "POST", path, &format!("{{{fields}}}"), 403, NEEDS_OWNER).await;
        let right = Order { node: "", boot: "this boot", deed };
        for (wallet, order, status) in [
            (&other, right.clone(), 403),
            (&owner, Order { boot: "the last", ..right }, 403),
            (&owner, Order { node: "another", ..right }, 403),
            (&owner, Order { deed: Deed::Install("3"), ..right }, 403),
            // The request reaches the actor, which does not run in this test.
            (&owner, right, 503),
        ] {
            let body = format!(r#"{{{fields},"signature":"{}"}}"#, wallet.sign(&order.to_string()));
            check(&node, "POST", path, &body, status, "").await;
        }
    }
}
