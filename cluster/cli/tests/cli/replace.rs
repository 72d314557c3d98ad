//! `orama node replace`: what it checks before it removes anything. The scenario `replace` has real nodes.

use orama_protocol::claim::UNCLAIMED_STATUS;
use orama_testing::net::reserved_port;
use serde_json::json;

use crate::support::{FakeGateway, Orama, error, ok};

#[test]
fn nothing_is_removed_without_a_dead_node_a_waiting_machine_and_a_confirmation() {
    let node = |last: u8, is_up: bool| {
        json!({
            "node_id": format!("node-10.0.0.{last}"), "wg_ip": format!("10.0.0.{last}"), "role": "agent",
            "public_ip": format!("127.0.0.{last}"), "reachable": is_up, "healthy": is_up, "phase": "running",
            "version": "1", "uptime_seconds": 1, "unhealthy_services": [], "detail": "",
        })
    };
    let report = json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node(2, true), node(3, false)] });
    let gateway = FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => ok(&report.to_string()),
        "GET /v1/cluster/statements" => ok(r#"{"cluster":"a","statements":[],"nodes":{},"silent":{}}"#),
        _ => error(409, "not now"),
    });
    let machine = FakeGateway::answering(ok(r#"{"code":"7K3M9QXZ","expires":""}"#));
    let unowned = FakeGateway::answering(error(UNCLAIMED_STATUS, "this node has no owner"));
    let orama = Orama::new();
    assert_eq!(orama.run(&["env", "add", "a", &gateway.url(), "--api-key-file", "api.key"], "").code, 0);
    let replace = |node: &str, port: u16, more: &[&str]| {
        let words = ["node", "replace", node, "--node-ip", "127.0.0.1", "--node-port", &port.to_string()];
        orama.run(&[&words[..], more].concat(), "")
    };
    let open = machine.address.port();
    for (node, port, more, code, why) in [
        ("10.0.0.2", open, &["--yes"][..], 1, "is running"),
        ("10.0.0.9", open, &["--yes"], 5, "no such node"),
        ("10.0.0.3", reserved_port(), &["--yes"], 3, "no machine waits"),
        ("10.0.0.3", unowned.address.port(), &["--yes"], 2, "its console code is needed"),
        ("10.0.0.3", open, &[], 2, "not confirmed"),
    ] {
        let ran = replace(node, port, more);
        assert!(ran.code == code && ran.err.contains(why), "{ran:?}");
    }
    assert!(gateway.requests().iter().all(|request| request.line.starts_with("GET")));

    let ran = replace("10.0.0.3", open, &["--yes"]);
    assert!(ran.code == 1 && ran.err.contains("cannot remove node-10.0.0.3"), "{ran:?}");
    let last = gateway.requests().pop().unwrap();
    assert_eq!(last.body, r#"{"node_id":"node-10.0.0.3","force":true}"#, "nothing is enrolled");
}
