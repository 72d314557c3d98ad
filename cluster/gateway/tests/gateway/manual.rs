//! The requests, fields, error codes and command lines that the manual of release 0.6 shows, with today's gateway.

use actix_web::http::Method;
use orama_gateway::api::{Access, PUBLIC_ROUTES};
use orama_protocol::errors::ErrorCode;
use orama_testing::manual::{self, Page};
use serde_json::Value;

use crate::harness::agent::FakeAgent;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, Setting, read};
use crate::openapi::places;

/// Parts of the requests that are not sent here, because another server answers them.
const FOR_OTHER_SERVERS: [&str; 7] = [
    "/v1/agent/",          // the agent, called by the gateway in every scenario
    "/v1/wallet/",         // the desktop wallet, which the CLI's tests play
    "/loki/",              // the operator's log receiver
    "http://HOST:",        // the shipped services, called by `host_clients`
    "//guestbook.test",    // the tutorial's application, called by `tutorial_0_6`
    "counter.example.com", // the application of the scenario `built_in`
    "shop.test",           // the reader's own application
];

const ON_LOOPBACK: [&str; 3] = ["/healthz", "/readyz", "/v1/node/health"];

/// The fields that the manual names in sentences or selects with jq, by route.
const FIELDS: [(&str, &[&str]); 2] = [
    (
        "/v1/fleet/report",
        &[
            ".alarms",
            ".cluster_alarms",
            ".nodes [] .alarms",
            ".nodes [] .custody .reachable",
            ".nodes [] .custody .seen",
            ".nodes [] .phase",
            ".nodes [] .public_ip",
            ".nodes [] .role",
            ".nodes [] .worker",
        ],
    ),
    (
        "/v1/node/refusals",
        &[".refusals [] .action", ".refusals [] .patch", ".refusals [] .rule", ".unlisted"],
    ),
];

/// The rows of the API reference with this many cells: two for a route, and three for an error code.
fn table(cells: usize) -> Vec<Vec<String>> {
    let page = manual::frozen_page("reference/api");
    let rows = manual::rows(&page.text).filter(|row| row.len() == cells);
    rows.map(|row| row.into_iter().map(String::from).collect()).collect()
}

/// The method and the target of a curl line, a route or a path. A path alone has the method of its first route.
fn request(shown: &str) -> Option<(&str, &str)> {
    match shown.split_once(' ') {
        Some(("curl", arguments)) => {
            let (_, target) = arguments.split_once("https://gateway.orama.internal").expect(shown);
            Some(("GET", target.trim_end_matches('"')))
        }
        Some((method @ ("GET" | "POST" | "PUT"), target)) => Some((method, target)),
        None if shown.starts_with('/') => {
            let route = PUBLIC_ROUTES.iter().find(|route| route.path == shown);
            Some((route.map_or("GET", |route| route.method), shown))
        }
        Some(_) | None => None,
    }
}

/// The manual shows no request body, so a handler may refuse the empty one. A request with a query is complete.
#[actix_web::test]
async fn every_request_reaches_its_handler() {
    let gateway = Gateway::start_with(Setting { mesh: false, ..Setting::default() }).await;
    let node_id = gateway.add_node(2, AGENT_TOKEN);
    let _agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    let mut examples = Vec::from_iter(manual::frozen().iter().flat_map(Page::code));
    let all = examples.len();
    examples.retain(|code| !FOR_OTHER_SERVERS.iter().any(|part| code.text.contains(part)));
    assert_eq!(all - examples.len(), 21);
    let requests = Vec::from_iter(examples.iter().filter_map(|code| request(&code.text)));
    assert_eq!(requests.len(), 123);
    for (method, target) in requests {
        let url = match target.split_once("?node_id=") {
            Some((path, _)) => gateway.url(&format!("{path}?node_id={node_id}")),
            None if ON_LOOPBACK.contains(&target) => gateway.local_url(target),
            None => gateway.url(target),
        };
        let call = gateway.client.request(Method::from_bytes(method.as_bytes()).unwrap(), url);
        let (status, body) = read(call.bearer_auth(&gateway.admin_key).send_body("").await.unwrap()).await;
        let is_routed = body["code"] != "unknown_path" && body["code"] != "method_not_allowed";
        assert!(is_routed && (status == 200 || !target.contains('?')), "{method} {target}: {status} {body}");
    }
}

#[test]
fn every_route_takes_the_same_credential() {
    let today = Vec::from_iter(PUBLIC_ROUTES.iter().map(|route| {
        let credential = match route.access {
            Access::Key(role) => role.name(),
            Access::Invite => "an invite",
            Access::Anyone => "none",
        };
        vec![format!("{} {}", route.method, route.path), credential.to_owned()]
    }));
    let mut routes = table(2);
    assert_eq!(routes.len(), 101);
    routes.retain(|route| !today.contains(route));
    assert!(routes.is_empty(), "{routes:?}");
}

#[test]
fn every_error_code_keeps_its_http_status_and_exit_code() {
    let today = Vec::from_iter(ErrorCode::ALL.iter().map(|code| {
        vec![code.name().to_owned(), code.status().to_string(), (code.exit() as u8).to_string()]
    }));
    let mut codes = table(3);
    assert_eq!(codes.len(), 60);
    codes.retain(|code| !today.contains(code));
    assert!(codes.is_empty(), "{codes:?}");
}

#[actix_web::test]
async fn every_field_is_still_in_its_response() {
    let gateway = Gateway::start().await;
    let described = places(&gateway.get("/v1/openapi.json").await.1);
    for (path, fields) in FIELDS {
        for field in fields {
            assert!(
                described.contains(&format!("get {path} 200 application/json {field}")),
                "{path} {field}"
            );
        }
    }
    let page = manual::frozen_page("reference/api");
    let (_, blocks) = manual::prose_and_blocks(&page.text);
    let shown = blocks.iter().find_map(|block| block.strip_prefix("json")).unwrap();
    let shown: serde_json::Map<String, Value> = serde_json::from_str(shown).unwrap();
    assert_eq!(shown.len(), 2);
    let (_, refusal) = gateway.get("/v1/node/status?node_id=node-10.0.0.9").await;
    assert!(shown.keys().all(|field| refusal[field].is_string()), "{refusal}");
}

#[test]
fn every_command_line_is_accepted() {
    manual::assert_command_lines_are_accepted("orama-gateway", env!("CARGO_BIN_EXE_orama-gateway"), 5);
}
